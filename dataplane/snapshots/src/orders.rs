//! Orders of the control plane, converted from their messages. Invalid parts are ignored for each stream separately, so they do not affect
//! other streams.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use tenure_engine::SLOTS;
use tenure_types::{Epoch, Lsn, StreamId, TenantId, WallTime};
use tenure_wire::control_v1 as wire;

use crate::retention::ARCHIVED_SNAPSHOTS_MAX;

/// Restore window that began before the Unix epoch.
const FOREVER: Duration = Duration::from_secs(1000 * 365 * 24 * 3600);

/// Latest orders.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Orders {
    /// Whether this snapshotter is the active one.
    pub(crate) works: bool,
    /// Reason why this snapshotter may not become active, unless another one is.
    pub(crate) refusal: Option<String>,
    /// Id of the platform. Present if a store without a name may become the platform's object store.
    pub(crate) platform: Option<String>,
    /// Random number that identifies the control plane's process.
    pub(crate) control_process: u64,
    /// Number that the control plane has given them. 0 if they differ from what it has sent.
    pub(crate) number: u64,
    pub(crate) streams: Arc<BTreeMap<StreamId, Arc<Order>>>,
}

impl Orders {
    /// Returns the orders after an answer. A partial one has to be a change of these orders.
    pub(crate) fn after(&self, mut answer: wire::SnapshotterOrders) -> Self {
        if !answer.is_partial {
            return answer.into();
        }
        let mut streams = Arc::clone(&self.streams);
        for stream in answer.withdrawn.drain(..) {
            Arc::make_mut(&mut streams).remove(&StreamId::from_bits(stream));
        }
        let changed = Self::from(answer);
        for (stream, order) in changed.streams.iter() {
            Arc::make_mut(&mut streams).insert(*stream, Arc::clone(order));
        }
        Self { streams, ..changed }
    }

    /// Returns the orders without anything that removes files. Without a control plane, nobody knows which of them a restore will need.
    pub(crate) fn removing_nothing(mut self) -> Self {
        let streams = Arc::make_mut(&mut self.streams);
        streams.retain(|_, order| !order.remove);
        self.number = 0;
        for order in streams.values_mut().map(Arc::make_mut) {
            (order.window, order.archive_bytes_max, order.stored_bytes_max) = (FOREVER, None, None);
            order.archived_snapshots_max = None;
            // Nobody would tell that it has woken.
            order.asleep_in = None;
        }
        self
    }
}

/// Order for one stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Order {
    pub(crate) stream: StreamId,
    pub(crate) tenant: TenantId,
    pub(crate) cluster: String,
    pub(crate) shard: String,
    pub(crate) slots: Vec<RangeInclusive<u16>>,
    /// Length of the restore window.
    pub(crate) window: Duration,
    /// Earliest acceptable start time of the newest snapshot.
    pub(crate) begun_from: WallTime,
    pub(crate) origin: Option<Origin>,
    /// Whether to remove all data of the stream.
    pub(crate) remove: bool,
    /// Whether the stream began with data, so that its records alone cannot reproduce its contents.
    pub(crate) begins_with_data: bool,
    /// Memory limit of the shard's keys; `None` if there is no limit.
    pub(crate) memory_bytes_max: Option<u64>,
    /// Maximum size of the files that only the restore window needs; `None` if there is no limit.
    pub(crate) archive_bytes_max: Option<u64>,
    /// Maximum number of snapshots among them; `None` if there is no limit. A job lowers it to the stream's share of its tenant's.
    pub(crate) archived_snapshots_max: Option<usize>,
    /// Size of all files from which those are removed, too; `None` if there is no limit.
    pub(crate) stored_bytes_max: Option<u64>,
    /// Newest epoch that the replicas know, if all of them are asleep.
    pub(crate) asleep_in: Option<Epoch>,
}

impl Order {
    /// Returns the other streams whose snapshots are loaded for the order, one after the other.
    pub(crate) fn sources(&self) -> impl Iterator<Item = StreamId> {
        let sources = match &self.origin {
            Some(Origin::Moments(sources) | Origin::Parents(sources)) => &sources[..],
            Some(Origin::RdbFile(_) | Origin::Unknown) | None => &[],
        };
        sources.iter().map(|(moment, _)| moment.stream)
    }

    /// Returns an upper bound of the memory that the order needs for the data of its shard. The ceiling of a shard is at most twice its
    /// memory limit.
    pub(crate) fn data_bytes_max(&self) -> u64 {
        self.memory_bytes_max.map_or(u64::MAX, |bytes| bytes.saturating_mul(2))
    }
}

/// Initial data of a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Origin {
    /// Other streams at some moment.
    Moments(Vec<Source>),
    /// The same for the parents in a resharding, up to their seals.
    Parents(Vec<Source>),
    /// RDB file that a user has put into the object store.
    RdbFile(String),
    /// Kind of initial data that only later versions support.
    Unknown,
}

/// Stream at some moment, with the slots to take from it.
pub(crate) type Source = (Moment, Vec<RangeInclusive<u16>>);

/// State of a stream at some moment: all records that were written up to then, and all records up to a position.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Moment {
    pub(crate) stream: StreamId,
    pub(crate) at: WallTime,
    /// Tail of the stream when "now" was chosen as the moment. Includes acknowledged records whose timestamps lie in the future because of
    /// clock skew. `None` for an earlier moment.
    pub(crate) upto: Option<Lsn>,
    /// Whether that stream began with data.
    pub(crate) begins_with_data: bool,
}

impl Moment {
    /// Returns whether a record with this position and time is included. The initial data of the stream always is, whatever its time.
    pub(crate) fn includes(&self, lsn: Option<Lsn>, written_at: WallTime) -> bool {
        lsn.is_none() || written_at <= self.at || (self.upto.is_some() && lsn <= self.upto)
    }
}

impl From<wire::SnapshotterOrders> for Orders {
    fn from(orders: wire::SnapshotterOrders) -> Self {
        let streams = orders.streams.into_iter().map(Order::from);
        Self {
            works: orders.works,
            refusal: orders.refusal,
            platform: orders.platform,
            control_process: orders.control_process,
            number: orders.number,
            streams: Arc::new(streams.map(|order| (order.stream, Arc::new(order))).collect()),
        }
    }
}

impl From<wire::StreamOrder> for Order {
    fn from(order: wire::StreamOrder) -> Self {
        Self {
            stream: StreamId::from_bits(order.stream),
            tenant: TenantId::new(order.tenant),
            cluster: order.cluster,
            shard: order.shard,
            slots: order.slots.into_iter().filter_map(range).collect(),
            window: Duration::from_secs(order.restore_window_seconds),
            begun_from: WallTime::from_unix_millis(order.begun_from_millis),
            origin: order.origin.map(Origin::from),
            remove: order.remove,
            begins_with_data: order.begins_with_snapshot,
            memory_bytes_max: Some(order.memory_bytes).filter(|bytes| *bytes > 0),
            archive_bytes_max: Some(order.archive_bytes_max).filter(|bytes| *bytes > 0),
            archived_snapshots_max: Some(ARCHIVED_SNAPSHOTS_MAX),
            stored_bytes_max: Some(order.stored_bytes_max).filter(|bytes| *bytes > 0),
            asleep_in: order.asleep_in_epoch.map(Epoch::new),
        }
    }
}

impl From<wire::Origin> for Origin {
    fn from(origin: wire::Origin) -> Self {
        match origin.origin {
            Some(wire::origin::Origin::Moments(wire::Moments { moments, are_parents })) => {
                let source = |moment: wire::Moment| {
                    let slots = match moment.slots.is_empty() {
                        true => vec![0..=SLOTS - 1],
                        false => moment.slots.into_iter().filter_map(range).collect(),
                    };
                    let moment = Moment {
                        stream: StreamId::from_bits(moment.stream),
                        at: WallTime::from_unix_millis(if are_parents { u64::MAX } else { moment.at_millis }),
                        upto: Lsn::new(moment.upto_lsn),
                        begins_with_data: moment.begins_with_snapshot,
                    };
                    (moment, slots)
                };
                let kind = if are_parents { Self::Parents } else { Self::Moments };
                kind(moments.into_iter().map(source).collect())
            }
            Some(wire::origin::Origin::RdbFile(name)) => Self::RdbFile(name),
            None => Self::Unknown,
        }
    }
}

/// Converts a range of slots. Returns `None` if it contains invalid slots.
fn range(range: wire::SlotRange) -> Option<RangeInclusive<u16>> {
    let slot = |number: u32| u16::try_from(number).ok().filter(|slot| *slot < SLOTS);
    Some(slot(range.first)?..=slot(range.last)?)
}
