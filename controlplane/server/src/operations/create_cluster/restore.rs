//! Initial data of a new cluster: none, that of another cluster at some time, or an RDB file.
//! A time or record that certainly cannot be restored is refused, with the allowed range. The snapshotter checks
//! everything that only the object store and the log know.

use std::collections::BTreeMap;

use tenure_admin::{CreateCluster, Restore};
use tenure_control_model::{
    Beginning, Cluster, ClusterState, Moments, Origin, Shard, SlotRange, Tenant, World, slots_of,
};
use tenure_log::StreamStatus;
use tenure_types::{Lsn, StreamId, WallTime};

use super::body::IMPORTS;
use super::streams::ask_log;
use crate::service::{ApiError, Call};
use crate::show::{time, time_of};

/// Time that excludes all records, so that only the LSN decides.
const BEFORE_ALL_RECORDS: WallTime = WallTime::from_unix_millis(0);

/// Slots and initial data of a new shard.
pub(super) type ShardPlan = (Vec<SlotRange>, Beginning);

/// Newest record of each source stream, for a restore to the current state or to LSNs. Otherwise empty.
pub(super) type Tails = BTreeMap<StreamId, Option<Lsn>>;

/// Returns the cluster whose data is restored, if any.
pub(super) fn source<'a>(
    world: &'a World,
    tenant: &Tenant,
    requested: &CreateCluster,
) -> Result<Option<&'a Cluster>, ApiError> {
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
        (None, Some(_)) => return Ok(None),
        (None, None) | (Some(_), Some(_)) => {
            return Err(ApiError::invalid_field("/restore", "either cluster or rdb_file"));
        }
    };
    if restore.at.is_some() && restore.lsns.is_some() {
        let rule = "either at or lsns, not both";
        return Err(ApiError::invalid_field("/restore/lsns", rule));
    }
    let source = world
        .cluster_named(tenant.id, name)
        .ok_or_else(|| ApiError::not_found("cluster", name))?;
    if source.state != ClusterState::Active {
        return Err(ApiError::not_active(source, "no cluster can be restored from it"));
    }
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
        let rule = format!("at least {needed}, as the cluster {name:?} has, or absent");
        return Err(ApiError::invalid_field("/memory_bytes", rule));
    }
    Ok(Some(source))
}

/// Returns the newest records of the source. They are read after the request arrived, so that all writes acknowledged
/// before it are included, whatever the clocks of the writers said.
pub(super) async fn tails(call: &Call, source: Option<&Cluster>, requested: &CreateCluster) -> Result<Tails, ApiError> {
    let is_now = requested.restore.as_ref().is_some_and(|restore| restore.at.is_none());
    let Some(source) = source.filter(|_| is_now) else {
        return Ok(Tails::new());
    };
    let shards = call.view.shards_of(source.id);
    let streams = shards.map(|shard| shard.stream).collect();
    let known = ask_log(call, streams, "which records the shards have").await?;
    let tail = |stream: Option<StreamStatus>| stream.and_then(|stream| stream.description.tail);
    Ok(known.into_iter().map(|(stream, known)| (stream, tail(known))).collect())
}

/// Returns the shards of a new cluster, ordered by name. A restore to the current state uses the creation time of the new cluster.
pub(super) fn shard_plans(
    world: &World,
    tenant: &Tenant,
    requested: &CreateCluster,
    cluster: &Cluster,
    tails: &Tails,
) -> Result<Vec<ShardPlan>, ApiError> {
    let source = source(world, tenant, requested)?;
    let restore = requested.restore.as_ref();
    let Some(source) = source else {
        let file = restore.and_then(|restore| restore.rdb_file.clone());
        let import = |file| Beginning::Restoring(Origin::RdbFile(format!("{IMPORTS}{}/{file}", tenant.name)));
        let beginning = file.map_or(Beginning::Empty, import);
        let slots = slots_of(cluster.spec.shards).into_iter();
        return Ok(slots.map(|slots| (slots, beginning.clone())).collect());
    };
    let shards: Vec<&Shard> = world.shards_of(source.id).collect();
    let requested_at = restore.and_then(|restore: &Restore| restore.at.as_deref());
    let at = match requested_at {
        Some(text) => moment(world, source, &shards, text, cluster.created_at)?,
        None => cluster.created_at,
    };
    let lsns = restore.and_then(|restore| restore.lsns.as_ref());
    if let Some(lsns) = lsns {
        check_names(&shards, lsns)?;
    }
    let shard_plan = |shard: &Shard| {
        let stream = shard.stream;
        let (at, upto) = match (requested_at, tails.get(&stream)) {
            (Some(_), _) => (at, None),
            (None, Some(tail)) => match lsns {
                Some(lsns) => (BEFORE_ALL_RECORDS, record_of(shard, lsns, *tail)?),
                None => (at, *tail),
            },
            // The source was replaced by another cluster with the same name since the log was read.
            (None, None) => return Err(ApiError::conflict()),
        };
        let origin = Origin::Moment { stream, at, upto };
        Ok((shard.slots.clone(), Beginning::Restoring(origin)))
    };
    shards.into_iter().map(shard_plan).collect()
}

/// Returns the oldest engine version that can read the initial data. Every engine can read imported files.
pub(super) fn engine_needed(world: &World, shard_plans: &[ShardPlan]) -> u16 {
    let source = |(_, beginning): &ShardPlan| match beginning {
        Beginning::Restoring(Origin::Moment { stream, .. }) => world.shard_of(*stream),
        Beginning::Restoring(Origin::RdbFile(_)) | Beginning::Empty | Beginning::Restored => None,
    };
    let sources = shard_plans.iter().filter_map(source);
    sources.map(|shard| world.engine_needed(shard)).max().unwrap_or(0)
}

/// Checks that each shard has an LSN, and that there are no others. A mix of old and current shards would be a state that never existed.
fn check_names(shards: &[&Shard], lsns: &BTreeMap<String, u64>) -> Result<(), ApiError> {
    let names: Vec<&str> = shards.iter().map(|shard| shard.name.as_str()).collect();
    if lsns.keys().map(String::as_str).eq(names.iter().copied()) {
        return Ok(());
    }
    let rule = format!("the LSN of each shard, and of no other: {}", names.join(", "));
    Err(ApiError::invalid_field("/restore/lsns", rule))
}

/// Returns the last record to restore of a shard. `None` restores none.
fn record_of(shard: &Shard, lsns: &BTreeMap<String, u64>, tail: Option<Lsn>) -> Result<Option<Lsn>, ApiError> {
    let upto = lsns.get(&shard.name).copied().and_then(Lsn::new);
    if upto <= tail {
        return Ok(upto);
    }
    let (name, newest) = (&shard.name, Lsn::count(tail));
    let rule = format!("the newest record of shard {name} has LSN {newest}");
    Err(ApiError::invalid_field("/restore/lsns", rule))
}

/// Returns the requested time, unless it certainly cannot be restored.
fn moment(world: &World, source: &Cluster, shards: &[&Shard], text: &str, now: WallTime) -> Result<WallTime, ApiError> {
    let refused = |rule: String| ApiError::invalid_field("/restore/at", rule);
    let at = time_of(text).ok_or_else(|| refused("an RFC 3339 time".to_owned()))?;
    if at > now {
        return Err(refused(format!("not in the future: it is {}", time(now))));
    }
    let first = first_moment(world, source, shards, now);
    if at < first {
        let (name, first, now) = (source.name.as_str(), time(first), time(now));
        return Err(refused(format!(
            "the cluster {name:?} can be restored to any time from {first} to {now}"
        )));
    }
    Ok(at)
}

/// Returns the earliest time that can be restored. A cluster that began empty and is younger than its restore window
/// has all its records, unless its archive was full. Without a report of a snapshotter the creation time is assumed.
fn first_moment(world: &World, source: &Cluster, shards: &[&Shard], now: WallTime) -> WallTime {
    let age_millis = now.as_unix_millis().saturating_sub(source.created_at.as_unix_millis());
    let has_all_records = |shard: &&Shard| {
        shard.beginning == Beginning::Empty && world.saved_of(shard.stream).is_none_or(|saved| !saved.is_truncated)
    };
    let is_complete = age_millis / 1000 < source.spec.restore_window_seconds && shards.iter().all(has_all_records);
    if is_complete {
        return source.created_at;
    }
    let reported = shards
        .iter()
        .filter_map(|shard| world.saved_of(shard.stream)?.restorable);
    reported
        .map(|moments: Moments| moments.from)
        .fold(source.created_at, WallTime::max)
}
