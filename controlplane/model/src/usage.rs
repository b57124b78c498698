//! Usage: what tenants are billed for, by stream and hour.
//! Data nodes count requests, traffic, processor time, and the memory of clusters that can sleep. Other memory and stored bytes are counted
//! here, by sweeps over the world. Guarantees that each moment of each stream is in one sweep, whichever control plane continues it, and however late.

use std::collections::BTreeMap;
use std::time::Duration;

use tenure_types::{StreamId, WallTime};

use crate::{Change, ClusterId, ClusterState, Expect, Name, Revision, TenantKey, World, Write};

const HOUR_MILLIS: u64 = 3_600_000;

/// Minimum length of a sweep, in milliseconds.
const SWEEP_MILLIS_MIN: u64 = 10_000;

/// Length that each shard adds to a sweep of a large platform, in milliseconds. So sweeps write at most 20 rows per second.
const SWEEP_MILLIS_OF_SHARD: u64 = 50;

/// Maximum number of streams in one change.
const STREAMS_OF_CHANGE_MAX: usize = 200;

/// Hour in UTC, counted from the Unix epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Hour(u32);

impl Hour {
    /// Creates the hour with this number.
    pub const fn new(number: u32) -> Self {
        Self(number)
    }

    /// Returns the hour that contains a time.
    pub fn of(at: WallTime) -> Self {
        Self(u32::try_from(at.as_unix_millis() / HOUR_MILLIS).unwrap_or(u32::MAX))
    }

    /// Returns the first hour that begins at a time or after it.
    pub fn from_on(at: WallTime) -> Self {
        let hour = Self::of(at);
        hour.plus((hour.begin() < at).into())
    }

    /// Returns the number.
    pub const fn get(self) -> u32 {
        self.0
    }

    /// Returns the first moment.
    pub fn begin(self) -> WallTime {
        WallTime::from_unix_millis(u64::from(self.0) * HOUR_MILLIS)
    }

    /// Returns a later hour.
    #[must_use]
    pub const fn plus(self, hours: u32) -> Self {
        Self(self.0.saturating_add(hours))
    }
}

/// Amounts of usage.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Usage {
    /// Memory limits of all replicas, including primaries, multiplied by the time that they were awake.
    pub memory_byte_hours: u64,
    /// Size of the files in the object store, multiplied by time.
    pub stored_byte_hours: u64,
    /// Processor time on data nodes.
    pub processor_micros: u64,
    /// Requests of clients.
    pub requests: u64,
    /// Bytes from clients.
    pub input_bytes: u64,
    /// Bytes to clients.
    pub output_bytes: u64,
    /// Bytes that requests have written to the log.
    pub log_bytes: u64,
}

/// Usage of a stream in one hour.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StreamUsage {
    /// Stream of a shard, which may have been deleted.
    pub stream: StreamId,
    /// Hour of the usage.
    pub hour: Hour,
    /// Amounts.
    pub usage: Usage,
}

/// Usage of a tenant or a cluster in one period. Both may have been deleted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UsageSum {
    /// Id and name of the tenant.
    pub tenant: (TenantKey, Name),
    /// Id and name of the cluster. `None` for the sum of all clusters of the tenant.
    pub cluster: Option<(ClusterId, Name)>,
    /// First hour of the period.
    pub from: Hour,
    /// Amounts.
    pub usage: Usage,
}

/// Newest sweep. A sweep adds the memory and the stored bytes of all streams for a time that lies within one hour.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Sweep {
    /// Beginning of that time, which is the end of the sweep before.
    pub from: WallTime,
    /// End of that time.
    pub to: WallTime,
    /// Lowest stream that is left. `None` if the sweep is complete.
    pub next: Option<StreamId>,
    /// Revision of the row.
    pub revision: Revision,
}

/// Returns the next step of the sweeps, if one is due. Time that is longer ago than `retention` is skipped.
pub fn sweep(world: &World, now: WallTime, retention: Duration) -> Option<Change> {
    let Some(last) = world.sweep else {
        let (from, to, next, revision) = (now, now, None, Revision::FIRST);
        return Some(
            Write::PutSweep(
                Sweep {
                    from,
                    to,
                    next,
                    revision,
                },
                Expect::Absent,
            )
            .into(),
        );
    };
    let (from, to, first) = if let Some(next) = last.next {
        (last.from, last.to, next)
    } else {
        let length = SWEEP_MILLIS_MIN.max(SWEEP_MILLIS_OF_SHARD * world.shards.len() as u64);
        if now.as_unix_millis().saturating_sub(last.to.as_unix_millis()) < length {
            return None;
        }
        let from = last.to.max(oldest_usage(now, retention).begin());
        (from, now.min(Hour::of(from).plus(1).begin()), StreamId::from_bits(0))
    };
    let mut streams = holdings(world, first, from).into_iter();
    let usage = |(stream, held): (StreamId, Held)| {
        let usage = Usage {
            memory_byte_hours: byte_hours(held.memory_bytes, held.since, to),
            stored_byte_hours: byte_hours(held.stored_bytes, held.since, to),
            ..Usage::default()
        };
        let hour = Hour::of(from);
        (usage != Usage::default()).then_some(Write::AddUsage(StreamUsage { stream, hour, usage }))
    };
    let writes = Vec::from_iter(streams.by_ref().take(STREAMS_OF_CHANGE_MAX).filter_map(usage));
    let next = streams.next().map(|(stream, _)| stream);
    let put = Write::PutSweep(Sweep { from, to, next, ..last }, Expect::Revision(last.revision));
    Some(Change { writes }.with(put))
}

/// Returns the oldest hour whose usage is retained.
pub fn oldest_usage(now: WallTime, retention: Duration) -> Hour {
    let millis = u64::try_from(retention.as_millis()).unwrap_or(u64::MAX);
    Hour::of(WallTime::from_unix_millis(now.as_unix_millis().saturating_sub(millis)))
}

/// Resources that a stream holds.
struct Held {
    memory_bytes: u64,
    stored_bytes: u64,
    /// Beginning of the sweep, or the later creation of the cluster.
    since: WallTime,
}

/// Returns what the streams from `first` on hold. Has more of them than a change takes, if there are more.
fn holdings(world: &World, first: StreamId, from: WallTime) -> BTreeMap<StreamId, Held> {
    let deleted = world.removals.iter().filter(|removal| removal.stream >= first);
    let deleted = deleted.take(STREAMS_OF_CHANGE_MAX + 1).map(|removal| {
        let held = Held {
            memory_bytes: 0,
            stored_bytes: removal.stored_bytes,
            since: from,
        };
        (removal.stream, held)
    });
    let shards = world.shards_from(first).take(STREAMS_OF_CHANGE_MAX + 1);
    let shards = shards.filter_map(|shard| {
        let cluster = world.cluster(shard.cluster)?;
        let spec = cluster.spec_of_nodes();
        let held = Held {
            memory_bytes: match cluster.state {
                ClusterState::Active
                    if shard.lineage.stage == crate::Stage::Current && spec.sleep_after().is_none() =>
                {
                    spec.memory_bytes.saturating_mul(u64::from(spec.replicas) + 1)
                }
                ClusterState::Active | ClusterState::Creating | ClusterState::Deleting => 0,
            },
            stored_bytes: world.saved_of(shard.stream).map_or(0, |saved| saved.stored_bytes),
            since: from.max(cluster.created_at),
        };
        Some((shard.stream, held))
    });
    // A shard replaces the removal that it already has while it is deleted.
    let mut holdings = BTreeMap::from_iter(deleted);
    holdings.extend(shards);
    holdings
}

/// Multiplies bytes by a time. Rounds such that adjoining times add up exactly.
fn byte_hours(bytes: u64, from: WallTime, to: WallTime) -> u64 {
    let until = |at: WallTime| u128::from(bytes) * u128::from(at.as_unix_millis()) / u128::from(HOUR_MILLIS);
    u64::try_from(until(to).saturating_sub(until(from))).unwrap_or(u64::MAX)
}
