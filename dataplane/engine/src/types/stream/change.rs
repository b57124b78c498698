//! Changes of streams. None depends on how entries are divided into nodes.

use std::sync::Arc;

use super::id::Id;
use super::value::{Activity, COUNTER_MAX, Counters, Cut, Fields, Group, Pending, Progress};
use crate::collections::memory::class_bytes;
use crate::effect::{encoded, in_memory};
use crate::event::Event;
use crate::types::ApplyChange;
use crate::{Applied, Stream};

encoded! {
    /// Change of a stream or of one of its consumer groups. Changes within a group that doesn't exist do nothing.
    pub enum StreamChange<'a> {
        /// Appends an entry.
        Add {
            /// Its ID. Nothing happens unless it is above the last ID.
            id: Id,
            /// Names of its fields, each preceded by its length.
            names: &'a [u8],
            /// Values of its fields, each preceded by its length.
            values: &'a [u8],
        } = 1,
        /// Removes entries.
        Delete {
            /// Their IDs.
            ids: Vec<Id>,
        } = 2,
        /// Removes the oldest entries.
        Trim {
            /// Number of entries, or all if the stream has fewer.
            count: u64,
        } = 3,
        /// Replaces the counters. Nothing happens if the last ID would be below that of an entry.
        SetCounters {
            /// The new counters.
            counters: Counters,
        } = 4,
        /// Creates a group, or moves it to another position.
        SetGroup {
            /// Name of the group.
            group: &'a [u8],
            /// The position.
            progress: Progress,
        } = 5,
        /// Removes a group.
        RemoveGroup {
            /// Name of the group.
            group: &'a [u8],
        } = 6,
        /// Records that a consumer has read or claimed entries, possibly none. Creates the consumer if it is new.
        Deliver {
            /// Name of the group.
            group: &'a [u8],
            /// Position of the group afterwards.
            progress: Progress,
            /// Name of the consumer.
            consumer: &'a [u8],
            /// Times of the consumer afterwards.
            activity: Activity,
            /// Time of the delivery, in milliseconds since 1970.
            delivered_at: u64,
            /// Entries that are pending for the consumer afterwards, each with its number of deliveries.
            deliveries: Vec<(Id, u64)>,
        } = 7,
        /// Removes a consumer with its pending entries.
        RemoveConsumer {
            /// Name of the group.
            group: &'a [u8],
            /// Name of the consumer.
            consumer: &'a [u8],
        } = 8,
        /// Removes pending entries from a group.
        Acknowledge {
            /// Name of the group.
            group: &'a [u8],
            /// IDs of the entries.
            ids: Vec<Id>,
        } = 9,
    }
}

/// Parts of a stream that a change replaced.
#[derive(Debug, Default)]
pub(crate) struct Replaced {
    counters: Counters,
    added: Option<Id>,
    removed: Vec<Cut>,
    /// Name and old state of a group.
    group: Option<(Box<[u8]>, OldGroup)>,
}

#[derive(Debug)]
enum OldGroup {
    /// `None`: the group didn't exist.
    Whole(Option<Box<Group>>),
    Parts(OldParts),
}

/// Parts of a group that a change replaced. `None` stands for a consumer or pending entry that didn't exist.
#[derive(Debug, Default)]
struct OldParts {
    progress: Progress,
    consumer: Option<(Arc<[u8]>, Option<Activity>)>,
    pending: Vec<(Id, Option<Pending>)>,
}

impl ApplyChange for Stream {
    type Change<'a> = StreamChange<'a>;
    type Undo = Replaced;

    /// Counts entries as added and removed, and pending entries as removed.
    fn apply(&mut self, change: &StreamChange<'_>, _: u64, undo: Option<&mut Replaced>) -> Applied {
        let old = self.replace(change);
        let pending = match &old.group {
            Some((_, OldGroup::Parts(parts))) => parts.pending.iter().filter(|(_, old)| old.is_some()).count(),
            Some((_, OldGroup::Whole(_))) | None => 0,
        };
        let applied = Applied {
            added: old.added.is_some().into(),
            removed: old.removed.iter().map(Cut::len).sum::<usize>() + pending,
        };
        if let Some(undo) = undo {
            *undo = old;
        }
        applied
    }

    fn event(change: &StreamChange<'_>) -> Event {
        Event::stream(match change {
            StreamChange::Add { .. } => "xadd",
            StreamChange::Delete { .. } => "xdel",
            StreamChange::Trim { .. } => "xtrim",
            StreamChange::SetCounters { .. } => "xsetid",
            StreamChange::SetGroup { .. } => "xgroup-setid",
            StreamChange::RemoveGroup { .. } => "xgroup-destroy",
            StreamChange::Deliver { .. } => "xgroup-createconsumer",
            StreamChange::RemoveConsumer { .. } => "xgroup-delconsumer",
            // Redis has no such event, so commands write this change quietly.
            StreamChange::Acknowledge { .. } => "xack",
        })
    }

    fn undo(&mut self, old: Replaced, _: u64) {
        *self.counters_mut() = old.counters;
        if let Some(id) = old.added {
            self.entries.remove(id);
        }
        old.removed.into_iter().rev().for_each(|cut| self.entries.restore(cut));
        match old.group {
            Some((name, OldGroup::Whole(group))) => drop(self.set_group(&name, group)),
            Some((name, OldGroup::Parts(parts))) => drop(self.change_group(&name, |group| parts.restore(group))),
            None => {}
        }
    }

    fn undo_bytes(old: &Replaced) -> usize {
        let group_bytes = old.group.as_ref().map_or(0, |(name, group)| {
            let bytes = match group {
                OldGroup::Whole(group) => group.as_deref().map_or(0, Group::memory_bytes),
                OldGroup::Parts(parts) => {
                    let consumer = parts.consumer.as_ref().map_or(0, |(name, _)| name.len());
                    consumer + parts.pending.capacity() * size_of::<(Id, Option<Pending>)>()
                }
            };
            class_bytes(name.len()) + bytes
        });
        size_of::<Replaced>() + old.removed.iter().map(Cut::memory_bytes).sum::<usize>() + group_bytes
    }
}

impl Stream {
    /// Applies a change, and returns what it replaced.
    fn replace(&mut self, change: &StreamChange<'_>) -> Replaced {
        let mut old = Replaced {
            counters: self.counters(),
            ..Replaced::default()
        };
        match *change {
            StreamChange::Add { id, names, values } if id > old.counters.last_id => {
                self.entries.push(id, Fields { names, values });
                let counters = self.counters_mut();
                counters.last_id = id;
                counters.entries_added = COUNTER_MAX.min(counters.entries_added.saturating_add(1));
                old.added = Some(id);
            }
            StreamChange::Add { .. } => {}
            StreamChange::Delete { ref ids } => {
                for id in ids {
                    let Some(cut) = self.entries.remove(*id) else { continue };
                    old.removed.push(cut);
                    let counters = self.counters_mut();
                    counters.max_deleted_id = counters.max_deleted_id.max(*id);
                }
            }
            StreamChange::Trim { count } => {
                let mut left = in_memory(count);
                while let Some(cut) = self.entries.remove_oldest(left) {
                    left -= cut.len();
                    old.removed.push(cut);
                }
            }
            StreamChange::SetCounters { counters } => {
                if self.entries.last().is_none_or(|entry| entry.id <= counters.last_id) {
                    *self.counters_mut() = counters;
                }
            }
            StreamChange::SetGroup { group, progress } => {
                old.group = self.replace_parts(group, |group, _| group.progress = progress);
                if old.group.is_none() {
                    old.group = Some(self.replace_group(group, Some(Group::new(progress))));
                }
            }
            StreamChange::RemoveGroup { group } => old.group = Some(self.replace_group(group, None)),
            StreamChange::Deliver {
                group,
                progress,
                consumer,
                activity,
                delivered_at,
                ref deliveries,
            } => {
                old.group = self.replace_parts(group, |group, old| {
                    group.progress = progress;
                    let (consumer, _) = old.consumer.insert(group.set_consumer(consumer, activity));
                    old.pending.extend(deliveries.iter().map(|&(id, deliveries)| {
                        let pending = Pending {
                            consumer: Arc::clone(consumer),
                            delivered_at,
                            deliveries,
                        };
                        (id, group.set_pending(id, Some(pending)))
                    }));
                });
            }
            StreamChange::RemoveConsumer { group, consumer } => {
                old.group = self.replace_parts(group, |group, old| {
                    let activity = group.remove_consumer(consumer, |id, pending| old.pending.push((id, pending)));
                    old.consumer = Some((consumer.into(), activity));
                });
            }
            StreamChange::Acknowledge { group, ref ids } => {
                old.group = self.replace_parts(group, |group, old| {
                    old.pending = ids.iter().map(|id| (*id, group.set_pending(*id, None))).collect();
                });
            }
        }
        old
    }

    fn replace_group(&mut self, name: &[u8], group: Option<Box<Group>>) -> (Box<[u8]>, OldGroup) {
        (name.into(), OldGroup::Whole(self.set_group(name, group)))
    }

    /// Changes a group by a function that notes what it replaces. Returns `None` if the group doesn't exist.
    fn replace_parts(
        &mut self,
        name: &[u8],
        change: impl FnOnce(&mut Group, &mut OldParts),
    ) -> Option<(Box<[u8]>, OldGroup)> {
        self.change_group(name, |group| {
            let mut old = OldParts {
                progress: group.progress,
                ..OldParts::default()
            };
            change(group, &mut old);
            (name.into(), OldGroup::Parts(old))
        })
    }
}

impl OldParts {
    fn restore(self, group: &mut Group) {
        group.progress = self.progress;
        // The consumer first: pending entries need it.
        match self.consumer {
            Some((name, Some(activity))) => drop(group.set_consumer(&name, activity)),
            Some((name, None)) => drop(group.remove_consumer(&name, |_, _| {})),
            None => {}
        }
        for (id, pending) in self.pending.into_iter().rev() {
            group.set_pending(id, pending);
        }
    }
}
