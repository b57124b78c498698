//! Export of an image that goes on changing. There is at most one at a time. `rdb::export` describes how it works.

use super::{Discarded, Image, LARGE_BYTES, Removed};
use crate::rdb::{Content, Export, ExportError};

impl Image {
    /// Begins an RDB file with the data of this moment, and ends an earlier export. Must not be called while changes can be undone.
    /// `facts` are those of [`crate::rdb::write`]. The export fails if it needs more than `bytes_max` bytes of memory.
    pub fn begin_export(&mut self, content: Content, facts: &[(&str, &str)], bytes_max: usize) {
        self.end_export();
        let export = Export::begin(content, facts, &self.metadata, bytes_max);
        self.observers().insert(Box::new(export));
    }

    /// Returns the next part of the file, or `None` after its end. A part has at most 64 KiB, and may be empty. A call writes about twice as much,
    /// or one key.
    pub fn export_part(&mut self) -> Result<Option<Vec<u8>>, ExportError> {
        let part = self.with_observer(|export: &mut Export, image| export.next_part(&image.keyspace));
        part.unwrap_or(Err(ExportError::Discarded))
    }

    /// Memory of the export, in bytes. It is not part of [`Image::memory_bytes`].
    pub fn export_bytes(&self) -> usize {
        self.keyspace.observers.get().map_or(0, Export::memory_bytes)
    }

    /// Ends the export, whether it is complete or not.
    pub fn end_export(&mut self) {
        if let Some(export) = self.observers().remove::<Export>()
            && export.memory_bytes() >= LARGE_BYTES
        {
            (self.discard)(Discarded(Removed::Export(export)));
        }
    }
}
