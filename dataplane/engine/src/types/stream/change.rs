//! Changes of streams. None depends on how entries are divided into nodes.

use std::sync::Arc;

use super::id::Id;
use super::value::{Activity, COUNTER_MAX, Counters, Cut, Fields, Group, Pending, Progress};
use crate::collections::memory::class_bytes;
use crate::effect::{encoded, encoded_choice, in_memory};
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
        /// Removes pending entries from all groups.
        AcknowledgeInAll {
            /// IDs of the entries.
            ids: Vec<Id>,
        } = 10,
        /// Removes the oldest entries.
        TrimThrough {
            /// ID of the last one.
            last: Id,
            /// Treatment of those that are pending.
            references: References,
        } = 11,
    }
}

/// Treatment of entries that are to be removed while groups refer to them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum References {
    /// KEEPREF: they are removed, but stay pending.
    #[default]
    Keep,
    /// DELREF: they are removed from the groups too.
    Delete,
    /// ACKED: they stay until all groups have read and acknowledged them.
    Acknowledged,
}

encoded_choice!(References { Keep = 0, Delete = 1, Acknowledged = 2 });

impl References {
    pub(super) fn named(option: &[u8]) -> Option<Self> {
        let names = [
            ("KEEPREF", Self::Keep),
            ("DELREF", Self::Delete),
            ("ACKED", Self::Acknowledged),
        ];
        let named = names
            .into_iter()
            .find(|(name, _)| option.eq_ignore_ascii_case(name.as_bytes()));
        named.map(|(_, references)| references)
    }
}

/// Parts of a stream that a change replaced.
#[derive(Debug, Default)]
pub(crate) struct Replaced {
    counters: Counters,
    added: Option<Id>,
    removed: Vec<Cut>,
    /// Names and old states of groups.
    groups: Vec<(Box<[u8]>, OldGroup)>,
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

    /// Counts entries as added and removed. If it removes none, it counts pending entries as removed.
    fn apply(&mut self, change: &StreamChange<'_>, _: u64, undo: Option<&mut Replaced>) -> Applied {
        let old = self.replace(change);
        let pending = old.groups.iter().map(|(_, group)| match group {
            OldGroup::Parts(parts) => parts.pending.iter().filter(|(_, old)| old.is_some()).count(),
            OldGroup::Whole(_) => 0,
        });
        let applied = Applied {
            added: old.added.is_some().into(),
            removed: match old.removed.as_slice() {
                [] => pending.sum(),
                cuts => cuts.iter().map(Cut::len).sum(),
            },
        };
        if let Some(undo) = undo {
            *undo = old;
        }
        applied
    }

    fn elements_added(change: &StreamChange<'_>) -> Option<usize> {
        match change {
            StreamChange::Add { .. } | StreamChange::SetCounters { .. } | StreamChange::SetGroup { .. } => Some(1),
            StreamChange::Deliver { deliveries, .. } => Some(1 + deliveries.len()),
            StreamChange::Delete { .. }
            | StreamChange::Trim { .. }
            | StreamChange::TrimThrough { .. }
            | StreamChange::RemoveGroup { .. }
            | StreamChange::RemoveConsumer { .. }
            | StreamChange::Acknowledge { .. }
            | StreamChange::AcknowledgeInAll { .. } => None,
        }
    }

    fn event(change: &StreamChange<'_>) -> Event {
        Event::stream(match change {
            StreamChange::Add { .. } => "xadd",
            StreamChange::Delete { .. } => "xdel",
            StreamChange::Trim { .. } | StreamChange::TrimThrough { .. } => "xtrim",
            StreamChange::SetCounters { .. } => "xsetid",
            StreamChange::SetGroup { .. } => "xgroup-setid",
            StreamChange::RemoveGroup { .. } => "xgroup-destroy",
            StreamChange::Deliver { .. } => "xgroup-createconsumer",
            StreamChange::RemoveConsumer { .. } => "xgroup-delconsumer",
            // Redis has no such event, so commands write these changes quietly.
            StreamChange::Acknowledge { .. } | StreamChange::AcknowledgeInAll { .. } => "xack",
        })
    }

    fn undo(&mut self, old: Replaced, _: u64) {
        *self.counters_mut() = old.counters;
        if let Some(id) = old.added {
            self.entries.remove(id);
        }
        old.removed.into_iter().rev().for_each(|cut| self.entries.restore(cut));
        for (name, group) in old.groups {
            match group {
                OldGroup::Whole(group) => drop(self.set_group(&name, group)),
                OldGroup::Parts(parts) => drop(self.change_group(&name, |group| parts.restore(group))),
            }
        }
    }

    fn undo_bytes(old: &Replaced) -> usize {
        let group_bytes = old.groups.iter().map(|(name, group)| {
            let bytes = match group {
                OldGroup::Whole(group) => group.as_deref().map_or(0, Group::memory_bytes),
                OldGroup::Parts(parts) => {
                    let consumer = parts.consumer.as_ref().map_or(0, |(name, _)| name.len());
                    consumer + parts.pending.capacity() * size_of::<(Id, Option<Pending>)>()
                }
            };
            class_bytes(name.len()) + bytes
        });
        size_of::<Replaced>()
            + old.groups.capacity() * size_of::<(Box<[u8]>, OldGroup)>()
            + old
                .removed
                .iter()
                .map(Cut::memory_bytes)
                .chain(group_bytes)
                .sum::<usize>()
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
            StreamChange::Trim { count } => self.trim(in_memory(count), &mut old),
            StreamChange::TrimThrough { last, references } => self.trim_through(last, references, &mut old),
            StreamChange::SetCounters { counters } => {
                if self.entries.last().is_none_or(|entry| entry.id <= counters.last_id) {
                    *self.counters_mut() = counters;
                }
            }
            StreamChange::SetGroup { group, progress } => {
                if !self.replace_parts(group, &mut old, |group, _| group.progress = progress) {
                    self.replace_group(group, Some(Group::new(progress)), &mut old);
                }
            }
            StreamChange::RemoveGroup { group } => self.replace_group(group, None, &mut old),
            StreamChange::Deliver {
                group,
                progress,
                consumer,
                activity,
                delivered_at,
                ref deliveries,
            } => {
                self.replace_parts(group, &mut old, |group, old| {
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
                self.replace_parts(group, &mut old, |group, old| {
                    let activity = group.remove_consumer(consumer, |id, pending| old.pending.push((id, pending)));
                    old.consumer = Some((consumer.into(), activity));
                });
            }
            StreamChange::Acknowledge { group, ref ids } => self.acknowledge(group, ids, &mut old),
            StreamChange::AcknowledgeInAll { ref ids } => self.acknowledge_in_all(&mut old, |_, group| {
                ids.iter()
                    .copied()
                    .filter(|id| group.pending().contains_key(id))
                    .collect()
            }),
        }
        old
    }

    fn trim(&mut self, mut count: usize, old: &mut Replaced) {
        while let Some(cut) = self.entries.remove_oldest(count) {
            count -= cut.len();
            old.removed.push(cut);
        }
    }

    fn trim_through(&mut self, last: Id, references: References, old: &mut Replaced) {
        let ids = self.first_id().min(last)..=last;
        if references == References::Delete {
            self.acknowledge_in_all(old, |stream, group| {
                let pending = group.pending().range(ids.clone()).map(|(id, _)| *id);
                pending.filter(|id| stream.entries.get(*id).is_some()).collect()
            });
        }
        let is_removed = |id: &Id| references != References::Acknowledged || self.pending_in(*id) == 0;
        let mut ids = self.entries.range(ids).map(|entry| entry.id);
        let oldest = ids.by_ref().take_while(is_removed).count();
        let others: Vec<_> = ids.filter(is_removed).collect();
        self.trim(oldest, old);
        old.removed
            .extend(others.into_iter().filter_map(|id| self.entries.remove(id)));
    }

    fn acknowledge(&mut self, group: &[u8], ids: &[Id], old: &mut Replaced) {
        self.replace_parts(group, old, |group, old| {
            old.pending = ids.iter().map(|id| (*id, group.set_pending(*id, None))).collect();
        });
    }

    /// Removes the pending entries that a function selects in each group.
    fn acknowledge_in_all(&mut self, old: &mut Replaced, select: impl Fn(&Self, &Group) -> Vec<Id>) {
        let selected = self.groups().map(|(name, group)| (name, select(self, group)));
        let selected = selected.filter(|(_, ids)| !ids.is_empty());
        for (name, ids) in selected.map(|(name, ids)| (name.to_vec(), ids)).collect::<Vec<_>>() {
            self.acknowledge(&name, &ids, old);
        }
    }

    fn replace_group(&mut self, name: &[u8], group: Option<Box<Group>>, old: &mut Replaced) {
        old.groups
            .push((name.into(), OldGroup::Whole(self.set_group(name, group))));
    }

    /// Changes a group by a function that notes what it replaces. Returns whether the group exists.
    fn replace_parts(
        &mut self,
        name: &[u8],
        old: &mut Replaced,
        change: impl FnOnce(&mut Group, &mut OldParts),
    ) -> bool {
        let changed = self.change_group(name, |group| {
            let mut parts = OldParts {
                progress: group.progress,
                ..OldParts::default()
            };
            change(group, &mut parts);
            old.groups.push((name.into(), OldGroup::Parts(parts)));
        });
        changed.is_some()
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
