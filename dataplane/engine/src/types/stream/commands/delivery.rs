//! Deliveries to a consumer. A command collects them while it writes its reply, and writes them once nothing can fail.

use super::check_name;
use crate::image::Events;
use crate::types::stream::id::Id;
use crate::types::stream::value::{Activity, Group, Progress};
use crate::{CommandError, Effect, Image, StreamChange, StreamError};

/// Precision of the time at which a consumer was last seen, in milliseconds. A consumer that polls an idle stream writes to the log at most
/// once in this interval.
const SEEN_INTERVAL_MILLIS: u64 = 100;

/// Maximum number of entries that XREADGROUP and XAUTOCLAIM deliver at once. Their IDs usually fit into one record of the log.
pub(super) const ENTRIES_MAX: usize = 10_000;

/// Result of a request of one consumer on one stream.
pub(super) struct Delivery<'a> {
    key: &'a [u8],
    group: &'a [u8],
    consumer: &'a [u8],
    /// Position of the group before the request, and the consumer's times if it existed.
    old: (Progress, Option<Activity>),
    pub(super) progress: Progress,
    pub(super) activity: Activity,
    pub(super) delivered_at: u64,
    deliveries: Vec<(Id, u64)>,
}

impl<'a> Delivery<'a> {
    /// Creates a delivery without entries. The names are those of the key, the group and the consumer.
    pub(super) fn new(names: [&'a [u8]; 3], group: &Group, now: u64) -> Result<Self, StreamError> {
        let [key, group_name, consumer] = names;
        check_name(consumer)?;
        let old = group.consumers().get(consumer).map(|consumer| consumer.activity);
        Ok(Self {
            key,
            group: group_name,
            consumer,
            old: (group.progress, old),
            progress: group.progress,
            activity: Activity {
                seen_at: now,
                active_at: old.and_then(|old| old.active_at),
            },
            delivered_at: now,
            deliveries: Vec::new(),
        })
    }

    /// Makes an entry pending for the consumer, with this number of deliveries.
    pub(super) fn add(&mut self, id: Id, deliveries: u64) {
        self.deliveries.push((id, deliveries));
    }

    /// Notes that the consumer got entries that it didn't have.
    pub(super) fn activate(&mut self) {
        self.activity.active_at = Some(self.activity.seen_at);
    }

    /// Writes all deliveries, or none.
    pub(super) fn write_all(deliveries: Vec<Self>, image: &mut Image) -> Result<(), CommandError> {
        image.write_all_with(deliveries.into_iter().filter_map(Self::effect))
    }

    /// Returns the effect, if there is anything to write.
    fn effect(self) -> Option<(Events, Effect<'a>)> {
        let (old_progress, old_activity) = self.old;
        let is_unchanged = self.deliveries.is_empty() && self.progress == old_progress;
        let is_recent = |old: Activity| old.seen_at.abs_diff(self.activity.seen_at) < SEEN_INTERVAL_MILLIS;
        if is_unchanged && old_activity.is_some_and(is_recent) {
            return None;
        }
        let change = StreamChange::Deliver {
            group: self.group,
            progress: self.progress,
            consumer: self.consumer,
            activity: self.activity,
            delivered_at: self.delivered_at,
            deliveries: self.deliveries,
        };
        let events = old_activity.map_or(Events::Usual, |_| Events::None);
        Some((events, Effect::change(self.key, change)))
    }
}
