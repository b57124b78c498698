//! Keys, libraries, scripts and settings from RDB files and DUMP payloads.

use tenure_types::WallTime;

use super::compute::Computed;
use super::{Events, Image};
use crate::{CommandError, Effect, Entry, EventClasses, LibraryError, dump};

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
        self.write_computed(Events::Usual, &effect, Computed { entry, len: 1 })?;
        Ok(())
    }

    /// Adds a key of a snapshot to the selected database, without an effect, since the log begins after the snapshot. Returns whether the key
    /// is new; otherwise nothing changes.
    pub(crate) fn load(&mut self, entry: Entry) -> bool {
        let position = self.keyspace.position(entry.key());
        let is_new = self.keyspace.get(position, entry.key()).is_none();
        if is_new {
            self.keyspace.insert(position, entry);
        }
        is_new
    }

    /// Sets the setting `notify-keyspace-events` of a snapshot, without an effect.
    pub fn load_event_classes(&mut self, classes: EventClasses) {
        self.event_classes = classes;
    }

    /// Sets the seal of a snapshot, without an effect.
    pub fn load_seal(&mut self, plan: Option<u64>) {
        self.seal = plan;
    }

    /// Adds a library of a snapshot, without an effect.
    pub(crate) fn load_library(&mut self, code: &[u8]) -> Result<(), LibraryError> {
        self.libraries.load(code)
    }

    /// Adds a script of a snapshot as the newest, without an effect.
    pub(crate) fn load_script(&mut self, name: &[u8], code: &[u8]) {
        self.scripts.store(name, code, usize::MAX);
    }
}
