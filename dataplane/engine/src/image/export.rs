//! Export of an image that goes on changing. There is at most one at a time. `rdb::export` describes how it works.

use super::{Discarded, Image, LARGE_BYTES, Removed};
use crate::DatabaseNumber;
use crate::rdb::{Content, Export, ExportError};

impl Image {
    /// Begins an RDB file with the data of this moment, and ends an earlier export. Must not be called while changes can be undone.
    /// `facts` are those of [`crate::rdb::write`]. The export fails if it needs more than `bytes_max` bytes of memory.
    pub fn begin_export(&mut self, content: Content, facts: &[(&str, &str)], bytes_max: usize) {
        self.end_export();
        let metadata = (&self.libraries, &self.scripts, self.event_classes);
        self.export = Some(Box::new(Export::begin(content, facts, metadata, bytes_max)));
    }

    /// Returns the next part of the file, or `None` after its end. A part has at most 64 KiB, and may be empty. A call writes about twice as much,
    /// or one key.
    pub fn export_part(&mut self) -> Result<Option<Vec<u8>>, ExportError> {
        let export = self.export.as_mut().ok_or(ExportError::Discarded)?;
        export.next_part(&self.keyspace)
    }

    /// Memory of the export, in bytes. It is not part of [`Image::memory_bytes`].
    pub fn export_bytes(&self) -> usize {
        self.export.as_ref().map_or(0, |export| export.memory_bytes())
    }

    /// Ends the export, whether it is complete or not.
    pub fn end_export(&mut self) {
        if let Some(export) = self.export.take().filter(|export| export.memory_bytes() >= LARGE_BYTES) {
            (self.discard)(Discarded(Removed::Export(export)));
        }
    }

    /// Notes that all keys of these databases are about to change at once.
    pub(super) fn note_replaced(&mut self, databases: impl IntoIterator<Item = DatabaseNumber>) {
        self.written.all = true;
        self.note_flushed();
        for database in databases {
            self.sample_flush(database);
            if let Some(export) = &mut self.export {
                export.before_replacing(database);
            }
        }
    }
}
