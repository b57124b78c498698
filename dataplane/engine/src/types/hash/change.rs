//! Changes of hashes. None depends on the time: an expired field is changed like any other.

use tenure_types::WallTime;

use crate::effect::encoded;
use crate::event::Event;
use crate::types::{ApplyChange, OldElements};
use crate::{Applied, Hash, HashField};

encoded! {
    /// Change of some fields of a hash.
    pub enum HashChange<'a> {
        /// Sets fields, which then have no expiry.
        Set {
            /// Fields with their values.
            pairs: Vec<(&'a [u8], &'a [u8])>,
        } = 1,
        /// Removes fields.
        Remove {
            /// The fields.
            fields: Vec<&'a [u8]>,
        } = 2,
        /// Sets fields with an expiry.
        SetExpiring {
            /// Fields with their values.
            pairs: Vec<(&'a [u8], &'a [u8])>,
            /// Expiry of all of them.
            at: WallTime,
        } = 3,
        /// Sets fields. Those that exist keep their expiries.
        SetKeepingExpiries {
            /// Fields with their values.
            pairs: Vec<(&'a [u8], &'a [u8])>,
        } = 4,
        /// Sets or removes the expiry of fields that exist.
        SetExpiry {
            /// The fields.
            fields: Vec<&'a [u8]>,
            /// Expiry of all of them; `None`: they don't expire.
            at: Option<WallTime>,
        } = 5,
    }
}

/// Field before a change.
#[derive(Debug)]
pub(crate) struct OldField {
    /// `None`: only the expiry was changed.
    value: Option<Box<[u8]>>,
    expires_at: Option<WallTime>,
}

impl ApplyChange for Hash {
    type Change<'a> = HashChange<'a>;
    type Undo = OldElements<OldField>;

    fn apply(&mut self, change: &HashChange<'_>, seed: u64, mut undo: Option<&mut Self::Undo>) -> Applied {
        let mut note = |hash: &Self, name: &[u8], with_value: bool| {
            let Some(undo) = &mut undo else { return };
            let old = hash.get(name).map(|field| OldField {
                value: with_value.then(|| field.value.into()),
                expires_at: field.expires_at,
            });
            let bytes = old.as_ref().and_then(|old| old.value.as_deref()).map_or(0, <[u8]>::len);
            undo.note(name, old, bytes);
        };
        let mut set = |pairs: &[(&[u8], &[u8])], expiry: &dyn Fn(&Self, &[u8]) -> Option<WallTime>| {
            let set = |&&(name, value): &&(&[u8], &[u8])| {
                note(self, name, true);
                let expires_at = expiry(self, name);
                self.set(
                    HashField {
                        name,
                        value,
                        expires_at,
                    },
                    seed,
                )
            };
            Applied::added(pairs.iter().filter(set).count())
        };
        match change {
            HashChange::Set { pairs } => set(pairs, &|_, _| None),
            HashChange::SetExpiring { pairs, at } => set(pairs, &|_, _| Some(*at)),
            HashChange::SetKeepingExpiries { pairs } => set(pairs, &|hash, name| {
                hash.next_expiry().and_then(|_| hash.get(name)?.expires_at)
            }),
            HashChange::SetExpiry { fields, at } => {
                for field in fields {
                    note(self, field, false);
                    self.set_expiry(field, *at);
                }
                Applied::default()
            }
            HashChange::Remove { fields } => {
                let remove = |field: &&&[u8]| {
                    note(self, field, true);
                    self.remove(field)
                };
                Applied::removed(fields.iter().filter(remove).count())
            }
        }
    }

    fn elements_added(change: &HashChange<'_>) -> Option<usize> {
        match change {
            HashChange::Set { pairs }
            | HashChange::SetExpiring { pairs, .. }
            | HashChange::SetKeepingExpiries { pairs } => Some(pairs.len()),
            HashChange::SetExpiry { fields, at } => at.map(|_| fields.len()),
            HashChange::Remove { .. } => None,
        }
    }

    fn new_in_tables(&self, change: &HashChange<'_>) -> Vec<usize> {
        let (HashChange::Set { pairs }
        | HashChange::SetExpiring { pairs, .. }
        | HashChange::SetKeepingExpiries { pairs }) = change
        else {
            return Vec::new();
        };
        let new = pairs.iter().filter(|(name, _)| self.get(name).is_none());
        new.map(|(name, value)| name.len() + value.len()).collect()
    }

    fn event(change: &HashChange<'_>) -> Event {
        Event::hash(match change {
            HashChange::Set { .. } | HashChange::SetExpiring { .. } | HashChange::SetKeepingExpiries { .. } => "hset",
            HashChange::Remove { .. } => "hdel",
            HashChange::SetExpiry { at: Some(_), .. } => "hexpire",
            HashChange::SetExpiry { at: None, .. } => "hpersist",
        })
    }

    fn undo(&mut self, undo: Self::Undo, seed: u64) {
        for (name, old) in undo.newest_first() {
            let name = &name;
            match old {
                Some(OldField { value, expires_at }) => match &value {
                    Some(value) => drop(self.set(
                        HashField {
                            name,
                            value,
                            expires_at,
                        },
                        seed,
                    )),
                    None => self.set_expiry(name, expires_at),
                },
                None => drop(self.remove(name)),
            }
        }
    }

    fn undo_bytes(undo: &Self::Undo) -> usize {
        undo.bytes()
    }
}
