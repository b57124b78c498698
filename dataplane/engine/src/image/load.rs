//! Keys and metadata from RDB files and DUMP payloads.

use tenure_types::WallTime;

use super::compute::Computed;
use super::{Events, Image};
use crate::{Cause, CommandError, DatabaseNumber, Effect, Entry, EventClasses, Metadata, dump};

impl Image {
    /// Replaces the value of a key by that of a payload. If it is already expired, the key is only removed. Changes nothing if it fails.
    pub(crate) fn restore(
        &mut self,
        key: &[u8],
        payload: &[u8],
        expires_at: Option<WallTime>,
    ) -> Result<(), CommandError> {
        // Compressed strings may unpack to as many bytes as a request may have.
        let unpacked_bytes_max = Some(self.options.request_bytes_max);
        let entry = dump::decode(
            payload,
            self.new_head(key, expires_at),
            self.keyspace.seed(),
            unpacked_bytes_max,
        )?;
        self.unpacked_bytes = self.unpacked_bytes.saturating_add(entry.memory_bytes());
        if self.is_expired(&entry) {
            if self.peek_stored(key).is_some() {
                self.write(Effect::Remove { key })?;
            }
            return Ok(());
        }
        // Not the payload that was sent: it may be compressed, and a replica must not unpack far more than the log counts.
        let payload = &dump::encode(entry.value());
        let effect = Effect::Restore {
            key,
            payload,
            expires_at,
        };
        self.write_computed(Events::Usual, &effect, Computed { key, entry, len: 1 })?;
        Ok(())
    }

    /// Adds a key of a snapshot, without an effect, since the log begins after the snapshot. Returns whether the key is new; otherwise
    /// nothing changes.
    pub(crate) fn load(&mut self, database: DatabaseNumber, key: &[u8], entry: Entry) -> bool {
        let position = self.keyspace.position(key).in_database(database);
        let is_new = self.keyspace.get(position, key).is_none();
        if is_new {
            self.because(Cause::Load, |image| image.keyspace.edit_at(position, key).insert(entry));
        }
        is_new
    }

    /// Returns the metadata, to add that of a snapshot without effects.
    pub(crate) fn loading(&mut self) -> &mut Metadata {
        &mut self.metadata
    }

    /// Drops the settings and the seal that a file has brought, without an effect.
    pub fn forget_settings(&mut self) {
        (self.metadata.event_classes, self.metadata.seal) = (EventClasses::default(), None);
    }
}
