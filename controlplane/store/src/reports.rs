//! Latest reports of the data nodes. Their replicas are in pages, of which a new report writes only those that differ.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use tenure_control_model::{Loading, NodeReport, PluginSeen, Refusal, ReplicaSeen, Standing, Table};
use tenure_types::{
    Check, Epoch, FailedCheck, Incarnation, Lsn, NodeId, Portion, StreamId, TenantId, TenantLoad, WallTime,
};

use crate::StoreError;
use crate::column::List;
use crate::sql::{Row, SqlError, Transaction, read, values};

/// Number of consecutive streams in a page.
const PAGE_STREAMS: u64 = 32;

const PAGES: &str = "
SELECT node, replicas
FROM report_pages
ORDER BY node, page";

const PUT_PAGE: &str = "
INSERT INTO report_pages (node, page, replicas)
VALUES ($1, $2, $3)
ON CONFLICT (node, page) DO UPDATE
SET replicas = excluded.replicas";

const DELETE_PAGE: &str = "
DELETE FROM report_pages
WHERE node = $1 AND page = $2";

const ALL: &str = "
SELECT
    node,
    at,
    generation,
    applied_generation,
    forwarded_clients,
    refusals,
    plugins,
    loads,
    failed_checks
FROM node_reports";

const PUT: &str = "
INSERT INTO node_reports (
    node,
    at,
    generation,
    applied_generation,
    forwarded_clients,
    refusals,
    plugins,
    loads,
    failed_checks
)
SELECT id, $2, $3, $4, $5, $6, $7, $8, $9
FROM nodes
WHERE id = $1
ON CONFLICT (node) DO UPDATE
SET
    at = excluded.at,
    generation = excluded.generation,
    applied_generation = excluded.applied_generation,
    forwarded_clients = excluded.forwarded_clients,
    refusals = excluded.refusals,
    plugins = excluded.plugins,
    loads = excluded.loads,
    failed_checks = excluded.failed_checks";

const DELETE: &str = "
DELETE FROM node_reports
WHERE node = $1";

/// Returns all reports, ordered by node.
pub(crate) async fn all(sql: &mut dyn Transaction) -> Result<Vec<NodeReport>, StoreError> {
    let mut replicas = BTreeMap::<NodeId, Vec<_>>::new();
    for row in sql.rows(PAGES, values![]).await? {
        let (List(page), all) = (row.get("replicas")?, replicas.entry(row.get("node")?).or_default());
        for stored in page {
            all.push(StoredReplica::seen(stored).ok_or_else(|| SqlError::invalid("replicas"))?);
        }
    }
    let mut reports = read(&sql.rows(ALL, values![]).await?, report)?;
    for report in &mut reports {
        report.replicas = replicas.remove(&report.node).unwrap_or_default().into();
    }
    reports.sort_by_key(|report| report.node);
    Ok(reports)
}

/// Replaces a report, which has the replicas `stored`. Ignores a node that does not exist.
pub(crate) async fn put(
    sql: &mut dyn Transaction,
    report: &NodeReport,
    stored: &Table<ReplicaSeen>,
) -> Result<(), StoreError> {
    let values = values![
        report.node,
        report.at,
        report.generation,
        report.applied_generation,
        report.forwarded_clients,
        List(report.refusals.iter().map(StoredRefusal::of).collect()),
        List(report.plugins.iter().map(StoredPlugin::of).collect()),
        List(report.loads.iter().copied().collect()),
        List(report.failed_checks.iter().map(StoredCheck::of).collect()),
    ];
    if sql.change(PUT, values).await? == 0 {
        return Ok(());
    }
    let page_of = |seen: &ReplicaSeen| seen.stream.to_bits() / PAGE_STREAMS;
    let changed = report.replicas.differences(stored, |seen| seen.stream);
    for page in BTreeSet::from_iter(changed.into_iter().map(page_of)) {
        let earlier = report.replicas.partition_point(|seen| page_of(seen) < page);
        let replicas = report
            .replicas
            .iter()
            .skip(earlier)
            .take_while(|seen| page_of(seen) == page);
        match Vec::from_iter(replicas.map(StoredReplica::of)) {
            replicas if replicas.is_empty() => sql.change(DELETE_PAGE, values![report.node, page]).await?,
            replicas => sql.change(PUT_PAGE, values![report.node, page, List(replicas)]).await?,
        };
    }
    Ok(())
}

pub(crate) async fn delete(sql: &mut dyn Transaction, node: NodeId) -> Result<(), StoreError> {
    sql.change(DELETE, values![node]).await?;
    Ok(())
}

fn report(row: &Row) -> Result<NodeReport, SqlError> {
    let List(refusals) = row.get("refusals")?;
    let List(plugins) = row.get("plugins")?;
    let loads: Option<List<TenantLoad>> = row.get("loads")?;
    let failed_checks: Option<List<StoredCheck>> = row.get("failed_checks")?;
    let failed_checks = failed_checks.into_iter().flat_map(|List(stored)| stored);
    Ok(NodeReport {
        node: row.get("node")?,
        at: row.get("at")?,
        generation: row.get("generation")?,
        applied_generation: row.get("applied_generation")?,
        forwarded_clients: row.get("forwarded_clients")?,
        replicas: Table::default(),
        refusals: refusals.into_iter().map(StoredRefusal::refusal).collect(),
        plugins: plugins.into_iter().map(StoredPlugin::plugin).collect(),
        loads: loads.into_iter().flat_map(|List(loads)| loads).collect(),
        failed_checks: failed_checks.filter_map(StoredCheck::failed).collect(),
    })
}

#[derive(Serialize, Deserialize)]
struct StoredCheck {
    check: String,
    target: u64,
    reason: String,
}

impl StoredCheck {
    fn of(failed: &FailedCheck) -> Self {
        let (check, target) = failed.check.to_parts();
        Self {
            check: check.to_owned(),
            target,
            reason: failed.reason.clone(),
        }
    }

    fn failed(self) -> Option<FailedCheck> {
        Some(Check::from_parts(&self.check, self.target)?.failed(self.reason))
    }
}

#[derive(Serialize, Deserialize)]
struct StoredReplica {
    /// Bits of the stream id.
    stream: u64,
    standing: StoredStanding,
    incarnation: u64,
    epoch: u64,
    lsn: Option<u64>,
    /// Loaded bytes, and total bytes to load.
    loading: Option<(u64, u64)>,
    keys: u64,
    memory_bytes: u64,
    #[serde(default)]
    requested_bytes: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    limit_bytes: Option<u64>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    portions: Vec<Portion>,
    clients: u64,
    /// In milliseconds since the Unix epoch.
    slots_crossed_at: Option<u64>,
    /// In milliseconds since the Unix epoch.
    snapshot_due_at: Option<u64>,
    access_digest: Option<u64>,
}

impl StoredReplica {
    fn of(seen: &ReplicaSeen) -> Self {
        Self {
            stream: seen.stream.to_bits(),
            standing: StoredStanding::of(seen.standing),
            incarnation: seen.incarnation.get(),
            epoch: seen.epoch.get(),
            lsn: seen.lsn.map(Lsn::get),
            loading: seen.loading.map(|loading| (loading.loaded_bytes, loading.total_bytes)),
            keys: seen.keys,
            memory_bytes: seen.memory_bytes,
            requested_bytes: seen.requested_bytes,
            limit_bytes: seen.limit_bytes,
            portions: seen.portions.clone(),
            clients: seen.clients,
            slots_crossed_at: seen.slots_crossed_at.map(WallTime::as_unix_millis),
            access_digest: seen.access_digest,
            snapshot_due_at: seen.snapshot_due_at.map(WallTime::as_unix_millis),
        }
    }

    /// Converts to the model. Returns `None` if the incarnation or the position is 0, which is invalid.
    fn seen(self) -> Option<ReplicaSeen> {
        Some(ReplicaSeen {
            stream: StreamId::from_bits(self.stream),
            standing: self.standing.standing(),
            incarnation: Incarnation::new(self.incarnation)?,
            epoch: Epoch::new(self.epoch),
            lsn: match self.lsn {
                Some(lsn) => Some(Lsn::new(lsn)?),
                None => None,
            },
            loading: self.loading.map(|(loaded_bytes, total_bytes)| Loading {
                loaded_bytes,
                total_bytes,
            }),
            keys: self.keys,
            memory_bytes: self.memory_bytes,
            requested_bytes: self.requested_bytes,
            limit_bytes: self.limit_bytes,
            portions: self.portions,
            clients: self.clients,
            slots_crossed_at: self.slots_crossed_at.map(WallTime::from_unix_millis),
            access_digest: self.access_digest,
            snapshot_due_at: self.snapshot_due_at.map(WallTime::from_unix_millis),
        })
    }
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum StoredStanding {
    Loading,
    Primary,
    Replica,
    Lapsed,
    Broken,
    Outdated,
    Sealed,
    Asleep,
    Waking,
}

impl StoredStanding {
    fn of(standing: Standing) -> Self {
        match standing {
            Standing::Loading => Self::Loading,
            Standing::Primary => Self::Primary,
            Standing::Replica => Self::Replica,
            Standing::Lapsed => Self::Lapsed,
            Standing::Broken => Self::Broken,
            Standing::Outdated => Self::Outdated,
            Standing::Sealed => Self::Sealed,
            Standing::Asleep => Self::Asleep,
            Standing::Waking => Self::Waking,
        }
    }

    fn standing(self) -> Standing {
        match self {
            Self::Loading => Standing::Loading,
            Self::Primary => Standing::Primary,
            Self::Replica => Standing::Replica,
            Self::Lapsed => Standing::Lapsed,
            Self::Broken => Standing::Broken,
            Self::Outdated => Standing::Outdated,
            Self::Sealed => Standing::Sealed,
            Self::Asleep => Standing::Asleep,
            Self::Waking => Standing::Waking,
        }
    }
}

#[derive(Serialize, Deserialize)]
struct StoredRefusal {
    /// Bits of the stream id.
    stream: Option<u64>,
    /// Number of the tenant. 0 in reports that were stored before this field existed; the node's next report replaces them within a second.
    #[serde(default)]
    tenant: u64,
    cluster: String,
    reason: String,
    plugin: Option<String>,
}

impl StoredRefusal {
    fn of(refusal: &Refusal) -> Self {
        Self {
            stream: refusal.stream.map(StreamId::to_bits),
            tenant: refusal.tenant.get(),
            cluster: refusal.cluster.clone(),
            reason: refusal.reason.clone(),
            plugin: refusal.plugin.clone(),
        }
    }

    fn refusal(self) -> Refusal {
        Refusal {
            stream: self.stream.map(StreamId::from_bits),
            tenant: TenantId::new(self.tenant),
            cluster: self.cluster,
            reason: self.reason,
            plugin: self.plugin,
        }
    }
}

#[derive(Serialize, Deserialize)]
struct StoredPlugin {
    tenant: u64,
    cluster: String,
    name: String,
    sha256: [u8; 32],
    quarantined: Option<String>,
}

impl StoredPlugin {
    fn of(seen: &PluginSeen) -> Self {
        Self {
            tenant: seen.tenant.get(),
            cluster: seen.cluster.clone(),
            name: seen.name.clone(),
            sha256: seen.sha256,
            quarantined: seen.quarantined.clone(),
        }
    }

    fn plugin(self) -> PluginSeen {
        PluginSeen {
            tenant: TenantId::new(self.tenant),
            cluster: self.cluster,
            name: self.name,
            sha256: self.sha256,
            quarantined: self.quarantined,
        }
    }
}
