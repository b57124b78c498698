//! Initial data of a new cluster: none, that of another cluster at some time, which may have been deleted, or an RDB file.
//! A time or record that certainly cannot be restored is refused, with the allowed range. The snapshotter checks
//! everything that only the object store and the log know.

use std::collections::BTreeMap;

use tenure_admin::CreateCluster;
use tenure_control_model::{
    Beginning, Cluster, ClusterState, DeletedCluster, DeletedShard, Lock, Lowered, Moment, Origin, Shard, SlotRange,
    Tenant, common_slots, size, slots_of,
};
use tenure_log::StreamStatus;
use tenure_types::{ClusterSpec, Lsn, StreamId, WallTime};

use super::streams::ask_log;
use crate::service::formats::IMPORTS;
use crate::service::{ApiError, Call};
use crate::snapshots::{first_moment, restorable_lineage};
use crate::text::{time, time_of};
use crate::view::View;

/// Time that excludes all records, so that only the LSN decides.
const BEFORE_ALL_RECORDS: WallTime = WallTime::from_unix_millis(0);

/// Slots and initial data of a new shard.
pub(super) type ShardPlan = (Vec<SlotRange>, Beginning);

/// Newest record of each source stream, for a restore to the current state or to LSNs. Otherwise empty.
pub(super) type Tails = BTreeMap<StreamId, Option<Lsn>>;

/// Cluster whose data is restored.
pub(super) struct Source {
    pub(super) name: String,
    pub(super) spec: ClusterSpec,
    pub(super) port: Option<u16>,
    /// Names and versions.
    pub(super) plugins: Vec<(String, String)>,
    /// Oldest engine version that can read the data.
    pub(super) engine_min: u16,
    lowered: Option<Lowered>,
    /// Earliest time that can be restored.
    first: WallTime,
    shards: Vec<SourceShard>,
    /// The cluster before each of its reshardings, newest first.
    ancestors: Vec<Self>,
}

struct SourceShard {
    name: String,
    stream: StreamId,
    slots: Vec<SlotRange>,
    /// Last moment and last record, if it was deleted.
    end: Option<(WallTime, Option<Lsn>)>,
    /// Time before which its slots were in other shards.
    began_at: Option<WallTime>,
}

impl Source {
    fn live(view: &View, cluster: &Cluster) -> Self {
        let shards = || view.shards_of(cluster.id);
        let shard = |shard: &Shard| SourceShard {
            name: shard.name.clone(),
            stream: shard.stream,
            slots: shard.slots.clone(),
            end: None,
            began_at: shard.lineage.began_at,
        };
        let ancestors = view.ancestors(cluster.id, restorable_lineage(view, cluster), view.now);
        Self {
            name: cluster.name.to_string(),
            spec: cluster.spec,
            port: cluster.port,
            lowered: cluster.lowered,
            plugins: view.plugins_of(cluster.id),
            engine_min: shards().map(|shard| view.engine_needed(shard)).max().unwrap_or(0),
            first: first_moment(view, cluster, shards(), view.now),
            shards: shards().map(shard).collect(),
            ancestors: Vec::new(),
        }
        .after(&ancestors)
    }

    fn after(self, ancestors: &[DeletedCluster<'_>]) -> Self {
        let ancestors = Vec::from_iter(ancestors.iter().map(Self::deleted));
        Self {
            first: ancestors.last().map_or(self.first, |oldest| oldest.first),
            ancestors,
            ..self
        }
    }

    fn deleted(DeletedCluster { first, shards }: &DeletedCluster<'_>) -> Self {
        let (removal, snapshot) = *first;
        let shard = |(removal, snapshot): &DeletedShard<'_>| SourceShard {
            name: removal.shard.clone(),
            stream: removal.stream,
            slots: snapshot.slots.clone(),
            end: Some((snapshot.restorable.to, Lsn::new(snapshot.lsn))),
            began_at: snapshot.lineage.began_at,
        };
        Self {
            name: removal.cluster.clone(),
            spec: snapshot.spec,
            port: snapshot.port,
            lowered: snapshot.lowered,
            plugins: snapshot.plugins.clone(),
            engine_min: shards
                .iter()
                .map(|(_, snapshot)| snapshot.engine_min)
                .max()
                .unwrap_or(0),
            first: snapshot.restorable.from,
            shards: shards.iter().map(shard).collect(),
            ancestors: Vec::new(),
        }
    }

    /// Returns the cluster with this id, or the newest one with this name.
    fn find(view: &View, tenant: &Tenant, name: &str) -> Result<Self, ApiError> {
        let id = name.parse().ok();
        let live = id.map_or_else(|| view.cluster_named(tenant.id, name), |id| view.cluster(id));
        match live.filter(|cluster| cluster.tenant == tenant.id) {
            Some(cluster) if cluster.state == ClusterState::Active => {
                // From the seal on, acknowledged writes are in shards that have no snapshot yet.
                let is_switching = cluster
                    .resharding
                    .is_some_and(|resharding| resharding.phase.has_sealed());
                match view.holder_of(&Lock::cluster(cluster.id)).filter(|_| is_switching) {
                    Some(resharding) => Err(ApiError::in_progress(resharding)),
                    None => Ok(Self::live(view, cluster)),
                }
            }
            Some(cluster) => Err(ApiError::not_active(
                cluster,
                "wait until it is, or until its deletion is complete",
            )),
            None => {
                let is_it = |cluster: &&DeletedCluster<'_>| {
                    cluster.first.0.cluster == name || Some(cluster.first.1.cluster) == id
                };
                let deleted = view.deleted_clusters(tenant.number, view.now);
                let found = deleted.iter().rfind(is_it);
                let found = found.ok_or_else(|| ApiError::not_found("cluster", name))?;
                Ok(Self::deleted(found).after(&view.ancestors(found.first.1.cluster, found.lineage(), view.now)))
            }
        }
    }
}

/// Returns the cluster whose data is restored, if any.
pub(super) fn source(view: &View, tenant: &Tenant, requested: &CreateCluster) -> Result<Option<Source>, ApiError> {
    let Some(restore) = &requested.restore else {
        return Ok(None);
    };
    let name = match (&restore.cluster, &restore.rdb_file) {
        (Some(name), None) => name,
        (None, Some(_)) if restore.at.is_some() => {
            let rule = "only with cluster: a file has no history";
            return Err(ApiError::invalid_field("/restore/at", rule));
        }
        (None, Some(_)) if restore.lsns.is_some() => {
            let rule = "only with cluster: a file has no records";
            return Err(ApiError::invalid_field("/restore/lsns", rule));
        }
        (None, Some(_)) if restore.plugins == Some(true) => {
            let rule = "only with cluster: a file has no plugins";
            return Err(ApiError::invalid_field("/restore/plugins", rule));
        }
        (None, Some(_)) => return Ok(None),
        (None, None) | (Some(_), Some(_)) => {
            return Err(ApiError::invalid_field("/restore", "either cluster or rdb_file"));
        }
    };
    if restore.at.is_some() && restore.lsns.is_some() {
        let rule = "either at or lsns, not both";
        return Err(ApiError::invalid_field("/restore/lsns", rule));
    }
    let mut source = Source::find(view, tenant, name)?;
    // The data is loaded regardless of the limit, so at least as much memory has to be reserved.
    let shards = u64::from(requested.settings.shards.unwrap_or(source.spec.shards));
    let per_shard = |spec: &ClusterSpec| spec.memory_bytes.saturating_mul(spec.shards.into()).div_ceil(shards);
    let needed = per_shard(&source.spec);
    let (field, highest) = match requested.settings.memory_bytes_max {
        Some(max @ 1..) => ("/memory_bytes_max", Some(max)),
        // A limit that changes by itself begins with the memory of the source.
        None if source.spec.memory_bytes_max.is_some() => ("", None),
        Some(0) | None => ("/memory_bytes", requested.settings.memory_bytes),
    };
    if highest.is_some_and(|bytes| bytes < needed) {
        let rule = format!(
            "at least {} ({needed} bytes), for as much memory as the cluster {name:?} has",
            size(needed)
        );
        return Err(ApiError::invalid_field(field, rule));
    }
    // Only the default: the data may have been smaller. The snapshotter checks that it fits.
    let at = restore.at.as_deref().and_then(time_of);
    let is_after = |time: WallTime| at.is_some_and(|at| at < time);
    let had_it = |ancestor: &&Source| {
        ancestor
            .shards
            .iter()
            .any(|shard| shard.end.is_some_and(|(last, _)| is_after(last)))
    };
    let earlier = source
        .ancestors
        .iter()
        .rfind(had_it)
        .map(|ancestor| per_shard(&ancestor.spec));
    let lowered = source
        .lowered
        .filter(|lowered| is_after(lowered.at))
        .map(|lowered| ClusterSpec {
            memory_bytes: lowered.from_bytes,
            ..source.spec
        });
    let earlier = earlier.max(lowered.as_ref().map(per_shard)).unwrap_or(0);
    source.spec.memory_bytes = source.spec.memory_bytes.max(needed).max(earlier);
    source.spec.memory_bytes_max = source
        .spec
        .memory_bytes_max
        .map(|max| max.max(source.spec.memory_bytes));
    Ok(Some(source))
}

/// Returns the newest records of the source. They are read after the request arrived, so that all writes acknowledged
/// before it are included, whatever the clocks of the writers said.
pub(super) async fn tails(call: &Call, source: Option<&Source>, requested: &CreateCluster) -> Result<Tails, ApiError> {
    let is_now = requested.restore.as_ref().is_some_and(|restore| restore.at.is_none());
    let Some(source) = source.filter(|_| is_now) else {
        return Ok(Tails::new());
    };
    let live = source.shards.iter().filter(|shard| shard.end.is_none());
    let streams = live.map(|shard| shard.stream).collect();
    let known = ask_log(call, streams, "which records the shards have").await?;
    let tail = |stream: Option<StreamStatus>| stream.and_then(|stream| stream.description.tail);
    Ok(known.into_iter().map(|(stream, known)| (stream, tail(known))).collect())
}

/// Returns the shards of a new cluster, ordered by name. A restore to the current state uses the creation time of the new cluster.
pub(super) fn shard_plans(
    tenant: &Tenant,
    requested: &CreateCluster,
    source: Option<&Source>,
    cluster: &Cluster,
    tails: &Tails,
) -> Result<Vec<ShardPlan>, ApiError> {
    let restore = requested.restore.as_ref();
    let Some(source) = source else {
        let file = restore.and_then(|restore| restore.rdb_file.clone());
        let import = |file| Beginning::Restoring(Origin::RdbFile(format!("{IMPORTS}{}/{file}", tenant.name)));
        let beginning = file.map_or(Beginning::Empty, import);
        let slots = slots_of(cluster.spec.shards).into_iter();
        return Ok(slots.map(|slots| (slots, beginning.clone())).collect());
    };
    let requested_at = restore.and_then(|restore| restore.at.as_deref());
    let at = requested_at.map_or(Ok(cluster.created_at), |text| {
        requested_time(source, text, cluster.created_at)
    })?;
    let lsns = restore.and_then(|restore| restore.lsns.as_ref());
    if let Some(lsns) = lsns {
        check_names(&source.shards, lsns)?;
    }
    let moment = |shard: &SourceShard, slots| {
        let stream = shard.stream;
        let tail = shard.end.map(|(_, tail)| tail).or(tails.get(&stream).copied());
        let (at, upto) = match (shard.end, requested_at, tail, lsns) {
            (_, _, Some(tail), Some(lsns)) => (BEFORE_ALL_RECORDS, record_of(shard, lsns, tail)?),
            // Nothing has changed since the deletion.
            (Some((last, tail)), ..) if requested_at.is_none() || at >= last => (last, tail),
            (_, Some(_), ..) => (at, None),
            (_, None, Some(tail), None) => (at, tail),
            // The source was resharded, or replaced by another cluster with the same name, since the log was read.
            (_, None, None, _) => return Err(ApiError::conflict()),
        };
        Ok(Moment {
            stream,
            at,
            upto,
            slots,
        })
    };
    let shard_plan = |slots: Vec<SlotRange>| {
        let holders = source.holders(&slots, requested_at.and(Some(at)));
        let moments = holders.into_iter().map(|(shard, part)| {
            let count = |ranges: &[SlotRange]| ranges.iter().map(|range| range.last - range.first + 1).sum::<u16>();
            let is_all = count(&part) == count(&common_slots(&shard.slots, &slots));
            moment(shard, if is_all { Vec::new() } else { part })
        });
        let origin = Origin::Moments(moments.collect::<Result<_, ApiError>>()?);
        Ok((slots, Beginning::Restoring(origin)))
    };
    slots_of(cluster.spec.shards).into_iter().map(shard_plan).collect()
}

impl Source {
    /// Returns the shards that had these slots at a time, each with its part, in the order of the slots. `None`: the newest shards.
    fn holders(&self, slots: &[SlotRange], at: Option<WallTime>) -> Vec<(&SourceShard, Vec<SlotRange>)> {
        let (mut open, mut holders) = (slots.to_vec(), Vec::new());
        for (depth, source) in [self].into_iter().chain(&self.ancestors).enumerate() {
            let wanted = std::mem::take(&mut open);
            for shard in &source.shards {
                let part = common_slots(&shard.slots, &wanted);
                if depth < self.ancestors.len() && at.is_some_and(|at| Some(at) < shard.began_at) {
                    open.extend(part);
                } else if !part.is_empty() {
                    holders.push((shard, part));
                }
            }
        }
        holders.sort_by_key(|(_, part)| part.first().copied());
        holders
    }
}

/// Checks that each shard has an LSN, and that there are no others. A mix of old and current shards would be a state that never existed.
fn check_names(shards: &[SourceShard], lsns: &BTreeMap<String, u64>) -> Result<(), ApiError> {
    let names: Vec<&str> = shards.iter().map(|shard| shard.name.as_str()).collect();
    if lsns.keys().map(String::as_str).eq(names.iter().copied()) {
        return Ok(());
    }
    let rule = format!("the LSN of each shard, and of no other: {}", names.join(", "));
    Err(ApiError::invalid_field("/restore/lsns", rule))
}

/// Returns the last record to restore of a shard. `None` restores none.
fn record_of(shard: &SourceShard, lsns: &BTreeMap<String, u64>, tail: Option<Lsn>) -> Result<Option<Lsn>, ApiError> {
    let upto = lsns.get(&shard.name).copied().and_then(Lsn::new);
    if upto <= tail {
        return Ok(upto);
    }
    let (name, newest) = (&shard.name, Lsn::count(tail));
    let rule = format!("the newest record of shard {name} has LSN {newest}");
    Err(ApiError::invalid_field("/restore/lsns", rule))
}

/// Returns the requested time, unless it certainly cannot be restored.
fn requested_time(source: &Source, text: &str, now: WallTime) -> Result<WallTime, ApiError> {
    let refused = |rule: String| ApiError::invalid_field("/restore/at", rule);
    let at = time_of(text).ok_or_else(|| refused("an RFC 3339 time".to_owned()))?;
    if at > now {
        return Err(refused(format!("must not be in the future: now is {}", time(now))));
    }
    if at < source.first {
        let (name, first, now) = (source.name.as_str(), time(source.first), time(now));
        return Err(refused(format!(
            "the cluster {name:?} can be restored to any time from {first} to {now}"
        )));
    }
    Ok(at)
}
