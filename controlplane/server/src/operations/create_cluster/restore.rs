//! Initial data of a new cluster: none, that of another cluster at some time, which may have been deleted, or an RDB file.
//! A time or record that certainly cannot be restored is refused, with the allowed range. The snapshotter checks
//! everything that only the object store and the log know.

use std::collections::BTreeMap;

use tenure_admin::CreateCluster;
use tenure_control_model::{
    Beginning, Cluster, ClusterState, DeletedCluster, DeletedShard, Lowered, Origin, Shard, SlotRange, Tenant, size,
    slots_of,
};
use tenure_log::StreamStatus;
use tenure_types::{ClusterSpec, Lsn, StreamId, WallTime};

use super::body::IMPORTS;
use super::streams::ask_log;
use crate::service::{ApiError, Call};
use crate::show::{time, time_of};
use crate::snapshots::first_moment;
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
}

struct SourceShard {
    name: String,
    stream: StreamId,
    slots: Vec<SlotRange>,
    /// Last moment and last record, if it was deleted.
    end: Option<(WallTime, Option<Lsn>)>,
}

impl Source {
    fn live(view: &View, cluster: &Cluster) -> Self {
        let shards = || view.shards_of(cluster.id);
        let shard = |shard: &Shard| SourceShard {
            name: shard.name.clone(),
            stream: shard.stream,
            slots: shard.slots.clone(),
            end: None,
        };
        Self {
            name: cluster.name.to_string(),
            spec: cluster.spec,
            port: cluster.port,
            lowered: cluster.lowered,
            plugins: view.plugins_of(cluster.id),
            engine_min: shards().map(|shard| view.engine_needed(shard)).max().unwrap_or(0),
            first: first_moment(view, cluster, view.now),
            shards: shards().map(shard).collect(),
        }
    }

    fn deleted(DeletedCluster { first, shards }: &DeletedCluster<'_>) -> Self {
        let (removal, snapshot) = *first;
        let shard = |(removal, snapshot): &DeletedShard<'_>| SourceShard {
            name: removal.shard.clone(),
            stream: removal.stream,
            slots: snapshot.slots.clone(),
            end: Some((snapshot.restorable.to, Lsn::new(snapshot.lsn))),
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
        }
    }

    /// Returns the cluster with this id, or the newest one with this name.
    fn find(view: &View, tenant: &Tenant, name: &str) -> Result<Self, ApiError> {
        let id = name.parse().ok();
        let live = id.map_or_else(|| view.cluster_named(tenant.id, name), |id| view.cluster(id));
        match live.filter(|cluster| cluster.tenant == tenant.id) {
            Some(cluster) if cluster.state == ClusterState::Active => Ok(Self::live(view, cluster)),
            Some(cluster) => Err(ApiError::not_active(
                cluster,
                "wait until it is, or until its deletion is complete",
            )),
            None => {
                let is_it = |cluster: &&DeletedCluster<'_>| {
                    cluster.first.0.cluster == name || Some(cluster.first.1.cluster) == id
                };
                let deleted = view.deleted_clusters(tenant.number, view.now);
                let found = deleted.iter().rfind(is_it).map(Self::deleted);
                found.ok_or_else(|| ApiError::not_found("cluster", name))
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
    if let Some(shards) = requested.shards.filter(|shards| *shards != source.spec.shards) {
        let rule = format!(
            "{}, as the cluster {name:?} has, or absent: not {shards}",
            source.spec.shards
        );
        return Err(ApiError::invalid_field("/shards", rule));
    }
    // The data is loaded regardless of the limit, so at least as much memory has to be reserved.
    let needed = source.spec.memory_bytes;
    if requested.memory_bytes.is_some_and(|bytes| bytes < needed) {
        let rule = format!(
            "at least {} ({needed} bytes), as the cluster {name:?} has",
            size(needed)
        );
        return Err(ApiError::invalid_field("/memory_bytes", rule));
    }
    // Only the default: the data may have been smaller. The snapshotter checks that it fits.
    let at = restore.at.as_deref().and_then(time_of);
    if let Some(lowered) = source.lowered.filter(|lowered| at.is_some_and(|at| at < lowered.at)) {
        source.spec.memory_bytes = lowered.from_bytes.max(needed);
    }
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
    let at = requested_at.map_or(Ok(cluster.created_at), |text| moment(source, text, cluster.created_at))?;
    let lsns = restore.and_then(|restore| restore.lsns.as_ref());
    if let Some(lsns) = lsns {
        check_names(&source.shards, lsns)?;
    }
    let shard_plan = |shard: &SourceShard| {
        let stream = shard.stream;
        let tail = shard.end.map(|(_, tail)| tail).or(tails.get(&stream).copied());
        let (at, upto) = match (shard.end, requested_at, tail, lsns) {
            (_, _, Some(tail), Some(lsns)) => (BEFORE_ALL_RECORDS, record_of(shard, lsns, tail)?),
            // Nothing has changed since the deletion.
            (Some((last, tail)), ..) if requested_at.is_none() || at >= last => (last, tail),
            (_, Some(_), ..) => (at, None),
            (_, None, Some(tail), None) => (at, tail),
            // The source was replaced by another cluster with the same name since the log was read.
            (_, None, None, _) => return Err(ApiError::conflict()),
        };
        let origin = Origin::Moment { stream, at, upto };
        Ok((shard.slots.clone(), Beginning::Restoring(origin)))
    };
    source.shards.iter().map(shard_plan).collect()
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
fn moment(source: &Source, text: &str, now: WallTime) -> Result<WallTime, ApiError> {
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
