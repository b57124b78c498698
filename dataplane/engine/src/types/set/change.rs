//! Changes of sets.

use crate::effect::{encoded, in_memory};
use crate::event::Event;
use crate::types::{ApplyChange, OldElements};
use crate::{Applied, Set};

encoded! {
    /// Change of some members of a set.
    pub enum SetChange<'a> {
        /// Adds members.
        Add {
            /// The members.
            members: Vec<&'a [u8]>,
        } = 1,
        /// Removes members.
        Remove {
            /// The members.
            members: Vec<&'a [u8]>,
        } = 2,
        /// Removes random members. The seed decides which, alike on every node: their names could be far longer than the command was.
        RemoveRandom {
            /// Number of members, or all if the set has fewer.
            count: u64,
            /// The seed.
            seed: u64,
        } = 3,
    }
}

impl ApplyChange for Set {
    type Change<'a> = SetChange<'a>;
    type Undo = OldElements<()>;

    fn apply(&mut self, change: &SetChange<'_>, _: u64, mut undo: Option<&mut Self::Undo>) -> Applied {
        let is_undoable = undo.is_some();
        let mut note = |set: &Self, member: &[u8]| {
            if let Some(undo) = &mut undo {
                undo.note(member, set.contains(member).then_some(()), 0);
            }
        };
        match change {
            SetChange::Add { members } => {
                let add = |member: &&&[u8]| {
                    note(self, member);
                    self.add(member)
                };
                Applied::added(members.iter().filter(add).count())
            }
            SetChange::Remove { members } => {
                let remove = |member: &&&[u8]| {
                    note(self, member);
                    self.remove(member)
                };
                Applied::removed(members.iter().filter(remove).count())
            }
            SetChange::RemoveRandom { count, seed } => {
                let count = in_memory(*count);
                if is_undoable {
                    self.drawn(count, *seed).iter().for_each(|member| note(self, member));
                }
                Applied::removed(self.remove_drawn(count, *seed))
            }
        }
    }

    fn elements_added(change: &SetChange<'_>) -> Option<usize> {
        match change {
            SetChange::Add { members } => Some(members.len()),
            SetChange::Remove { .. } | SetChange::RemoveRandom { .. } => None,
        }
    }

    fn new_in_tables(&self, change: &SetChange<'_>) -> Vec<usize> {
        let SetChange::Add { members } = change else {
            return Vec::new();
        };
        let new = members.iter().filter(|member| !self.contains(member));
        new.map(|member| member.len()).collect()
    }

    fn event(change: &SetChange<'_>) -> Event {
        Event::set(match change {
            SetChange::Add { .. } => "sadd",
            SetChange::Remove { .. } => "srem",
            SetChange::RemoveRandom { .. } => "spop",
        })
    }

    fn undo(&mut self, undo: Self::Undo, _: u64) {
        for (member, was_in) in undo.newest_first() {
            match was_in {
                Some(()) => self.add(&member),
                None => self.remove(&member),
            };
        }
    }

    fn undo_bytes(undo: &Self::Undo) -> usize {
        undo.bytes()
    }
}
