//! Changes of hashes.

use crate::effect::encoded;
use crate::event::Event;
use crate::types::{ApplyChange, OldElements};
use crate::{Applied, Hash};

encoded! {
    /// Change of some fields of a hash.
    pub enum HashChange<'a> {
        /// Sets fields.
        Set {
            /// Fields with their values.
            pairs: Vec<(&'a [u8], &'a [u8])>,
        } = 1,
        /// Removes fields.
        Remove {
            /// The fields.
            fields: Vec<&'a [u8]>,
        } = 2,
    }
}

impl ApplyChange for Hash {
    type Change<'a> = HashChange<'a>;
    type Undo = OldElements<Box<[u8]>>;

    fn apply(&mut self, change: &HashChange<'_>, seed: u64, mut undo: Option<&mut Self::Undo>) -> Applied {
        let mut note = |hash: &Self, field: &[u8]| {
            if let Some(undo) = &mut undo {
                let value = hash.get(field);
                undo.note(field, value.map(Into::into), value.map_or(0, <[u8]>::len));
            }
        };
        match change {
            HashChange::Set { pairs } => {
                let set = |(field, value): &&(&[u8], &[u8])| {
                    note(self, field);
                    self.set(field, value, seed)
                };
                Applied::added(pairs.iter().filter(set).count())
            }
            HashChange::Remove { fields } => {
                let remove = |field: &&&[u8]| {
                    note(self, field);
                    self.remove(field)
                };
                Applied::removed(fields.iter().filter(remove).count())
            }
        }
    }

    fn event(change: &HashChange<'_>) -> Event {
        Event::hash(match change {
            HashChange::Set { .. } => "hset",
            HashChange::Remove { .. } => "hdel",
        })
    }

    fn undo(&mut self, undo: Self::Undo, seed: u64) {
        for (field, value) in undo.newest_first() {
            match value {
                Some(value) => self.set(&field, &value, seed),
                None => self.remove(&field),
            };
        }
    }

    fn undo_bytes(undo: &Self::Undo) -> usize {
        undo.bytes()
    }
}
