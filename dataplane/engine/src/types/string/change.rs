//! Changes of strings.

use std::ops::Range;

use super::STRING_BYTES_MAX;
use crate::Entry;
use crate::effect::{encoded, in_memory};
use crate::event::Event;

encoded! {
    /// Change of part of a string. The expiry of its key stays.
    pub enum StringChange<'a> {
        /// Appends bytes.
        Append {
            /// The bytes.
            suffix: &'a [u8],
        } = 1,
        /// Overwrites bytes. A shorter string is filled with zeros up to the offset.
        SetRange {
            /// Offset of the first byte.
            offset: u64,
            /// The bytes.
            bytes: &'a [u8],
        } = 2,
    }
}

/// Part of a long string that a change replaced.
#[derive(Debug)]
pub(crate) struct Replaced {
    /// Length of the string.
    len: usize,
    /// Capacity of the string.
    capacity: usize,
    offset: usize,
    bytes: Box<[u8]>,
}

impl StringChange<'_> {
    pub(crate) const fn event(&self) -> Event {
        Event::string(match self {
            Self::Append { .. } => "append",
            Self::SetRange { .. } => "setrange",
        })
    }

    /// Whether the change of a string of this length leaves it as long as Redis allows. The commands refuse others.
    pub(crate) fn fits(&self, len: usize) -> bool {
        self.range(len).end <= STRING_BYTES_MAX
    }

    fn range(&self, len: usize) -> Range<usize> {
        let (start, bytes) = match self {
            Self::Append { suffix } => (len, *suffix),
            Self::SetRange { offset, bytes } => (in_memory(*offset), *bytes),
        };
        start..start.saturating_add(bytes.len())
    }

    /// Changes the string of an entry, if the change fits. Returns what undoes that, if it is asked for.
    pub(crate) fn apply(&self, entry: &mut Entry, with_undo: bool) -> Option<Replaced> {
        let old = entry.as_string().unwrap_or_default();
        let old_len = old.len();
        let range = self.range(old_len);
        let undo = with_undo.then(|| {
            let offset = range.start.min(old_len);
            Replaced {
                len: old_len,
                capacity: entry.string_capacity(),
                offset,
                bytes: old[offset..range.end.min(old_len)].into(),
            }
        });
        let (Self::Append { suffix: bytes } | Self::SetRange { bytes, .. }) = self;
        if self.fits(old_len)
            && let Some(string) = entry.resize_string(old_len.max(range.end))
            && let Some(part) = string.get_mut(range)
        {
            part.copy_from_slice(bytes);
        }
        undo
    }
}

impl Replaced {
    /// Bytes of memory that it takes.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Restores the string of an entry.
    pub(crate) fn undo(self, entry: &mut Entry) {
        let end = self.offset + self.bytes.len();
        let place = entry
            .resize_string(self.len)
            .and_then(|string| string.get_mut(self.offset..end));
        if let Some(place) = place {
            place.copy_from_slice(&self.bytes);
        }
        entry.shrink_string(self.capacity);
    }
}
