//! Deletion of expired keys that no command looks up.
//! Guarantees that only a primary deletes, that each deletion is an effect, and that a call does a bounded amount of work.

use tenure_types::WallTime;

use super::{Image, Mode};
use crate::Effect;
use crate::event::Event;
use crate::keyspace::Position;

/// Maximum number of table leaves that a call reads. Each takes some ten microseconds.
const LEAVES_MAX: usize = 16;

impl Image {
    /// Lower bound of the expiries of all keys. `None` if no key has an expiry. Takes constant time.
    pub fn next_expiry(&self) -> Option<WallTime> {
        self.keyspace.earliest_expiry()
    }

    /// Deletes up to `keys_max` expired keys. Returns their number. There may be more if [`Image::next_expiry`] is still in the past.
    pub fn expire_some(&mut self, keys_max: usize) -> usize {
        if self.mode != Mode::Primary {
            return 0;
        }
        let mut removed = 0;
        for _ in 0..LEAVES_MAX {
            if removed >= keys_max {
                break;
            }
            let mut due: Vec<Box<[u8]>> = Vec::new();
            let mut note = |entry: &crate::Entry| due.push(entry.key().into());
            let from = self.expire_from;
            let next = self.keyspace.visit_due(from, self.now, keys_max - removed, &mut note);
            self.expire_from = next.unwrap_or(Position::FIRST);
            if next.is_none() && from == Position::FIRST {
                break;
            }
            removed += due.len();
            self.stats.expired += due.len() as u64;
            let database = self.expire_from.database();
            self.within(database, |image| {
                for key in due {
                    image.write_as(Event::EXPIRED, Effect::Remove { key: &key });
                }
            });
            // After the end of a database it is the turn of the next one, however many keys have expired meanwhile.
            if next == Some(Position::FIRST.in_database(database)) {
                self.expire_from = Position::FIRST.in_database(database.next());
            }
        }
        removed
    }
}
