//! Changes of sorted sets.

use std::ops::Range;

use crate::effect::{encoded, in_memory};
use crate::event::Event;
use crate::types::{ApplyChange, OldElements};
use crate::{Applied, Score, SortedSet};

encoded! {
    /// Change of some elements of a sorted set.
    pub enum SortedSetChange<'a> {
        /// Sets the scores of members, and adds those that are new.
        Add {
            /// Scores and members.
            elements: Vec<(Score, &'a [u8])>,
        } = 1,
        /// Removes members.
        Remove {
            /// The members.
            members: Vec<&'a [u8]>,
        } = 2,
        /// Removes the elements of some ranks. Their names could be far longer than the command was.
        RemoveRange {
            /// Ranks from 0. Ranks after the last element are ignored.
            ranks: Range<u64>,
        } = 3,
    }
}

impl ApplyChange for SortedSet {
    type Change<'a> = SortedSetChange<'a>;
    type Undo = OldElements<Score>;

    fn apply(&mut self, change: &SortedSetChange<'_>, seed: u64, mut undo: Option<&mut Self::Undo>) -> Applied {
        let mut note = |set: &Self, member: &[u8]| {
            if let Some(undo) = &mut undo {
                undo.note(member, set.score(member), 0);
            }
        };
        match change {
            SortedSetChange::Add { elements } => {
                let add = |(score, member): &&(Score, &[u8])| {
                    note(self, member);
                    self.add(member, *score, seed)
                };
                Applied::added(elements.iter().filter(add).count())
            }
            SortedSetChange::Remove { members } => {
                let remove = |member: &&&[u8]| {
                    note(self, member);
                    self.remove(member)
                };
                Applied::removed(members.iter().filter(remove).count())
            }
            SortedSetChange::RemoveRange { ranks } => {
                let ranks = in_memory(ranks.start)..in_memory(ranks.end);
                if let Some(undo) = undo {
                    for (score, member) in self.range(ranks.clone()) {
                        undo.note(member, Some(score), 0);
                    }
                }
                Applied::removed(self.remove_range(ranks))
            }
        }
    }

    fn elements_added(change: &SortedSetChange<'_>) -> Option<usize> {
        match change {
            SortedSetChange::Add { elements } => Some(elements.len()),
            SortedSetChange::Remove { .. } | SortedSetChange::RemoveRange { .. } => None,
        }
    }

    fn new_in_tables(&self, change: &SortedSetChange<'_>) -> Vec<usize> {
        let SortedSetChange::Add { elements } = change else {
            return Vec::new();
        };
        let new = elements.iter().filter(|(_, member)| self.score(member).is_none());
        new.map(|(_, member)| member.len()).collect()
    }

    fn event(change: &SortedSetChange<'_>) -> Event {
        Event::sorted_set(match change {
            SortedSetChange::Add { .. } => "zadd",
            SortedSetChange::Remove { .. } => "zrem",
            SortedSetChange::RemoveRange { .. } => "zremrangebyrank",
        })
    }

    fn undo(&mut self, undo: Self::Undo, seed: u64) {
        for (member, score) in undo.newest_first() {
            match score {
                Some(score) => self.add(&member, score, seed),
                None => self.remove(&member),
            };
        }
    }

    fn undo_bytes(undo: &Self::Undo) -> usize {
        undo.bytes()
    }
}
