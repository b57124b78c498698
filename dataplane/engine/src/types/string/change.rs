//! Changes of strings, including bitmaps and HyperLogLogs.

use super::STRING_BYTES_MAX;
use super::hyperloglog::{self, Register};
use crate::Entry;
use crate::collections::memory::class_bytes;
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
        /// Overwrites bytes at several offsets, which must not overlap.
        SetRanges {
            /// Offsets with their bytes.
            ranges: Vec<(u64, &'a [u8])>,
        } = 3,
        /// Raises registers of a HyperLogLog. An empty string counts as an empty HyperLogLog; any other string stays as it is.
        RaiseRegisters {
            /// Registers with their minimum values.
            registers: Vec<Register>,
        } = 4,
    }
}

impl StringChange<'_> {
    pub(crate) const fn event(&self) -> Event {
        Event::string(match self {
            Self::Append { .. } => "append",
            Self::SetRange { .. } => "setrange",
            Self::SetRanges { .. } => "setbit",
            Self::RaiseRegisters { .. } => "pfadd",
        })
    }

    /// Whether the change of a string of this length leaves it as long as Redis allows. The commands refuse others.
    pub(crate) fn fits(&self, len: usize) -> bool {
        self.end(len) <= STRING_BYTES_MAX
    }

    /// Returns the offset after the last byte that is written to a string of this length. 0 for a HyperLogLog, which has 12 KiB at most.
    pub(crate) fn end(&self, len: usize) -> usize {
        let end = |offset: u64, bytes: &[u8]| in_memory(offset).saturating_add(bytes.len());
        match self {
            Self::Append { suffix } => len.saturating_add(suffix.len()),
            Self::SetRange { offset, bytes } => end(*offset, bytes),
            Self::SetRanges { ranges } => ranges.iter().map(|(at, bytes)| end(*at, bytes)).max().unwrap_or(0),
            Self::RaiseRegisters { .. } => 0,
        }
    }

    /// Changes the string of an entry, if the change fits. Returns what undoes that, if it is asked for.
    pub(crate) fn apply(&self, entry: &mut Entry, with_undo: bool) -> Option<Replaced> {
        let len = entry.as_string().unwrap_or_default().len();
        let undo = with_undo.then(|| Replaced {
            len,
            capacity: entry.string_capacity(),
            parts: Vec::new(),
        });
        let mut editor = Editor { entry, undo };
        match self {
            _ if !self.fits(len) => {}
            Self::Append { suffix } => editor.write(len, suffix),
            Self::SetRange { offset, bytes } => editor.write(in_memory(*offset), bytes),
            // From the end, so that the string grows only once if the ranges are in order.
            Self::SetRanges { ranges } => {
                for (offset, bytes) in ranges.iter().rev() {
                    editor.write(in_memory(*offset), bytes);
                }
            }
            Self::RaiseRegisters { registers } => hyperloglog::raise(&mut editor, registers),
        }
        editor.undo
    }
}

/// String that is being changed, with the bytes that were overwritten so far.
pub(super) struct Editor<'a> {
    entry: &'a mut Entry,
    undo: Option<Replaced>,
}

impl Editor<'_> {
    pub(super) fn string(&self) -> &[u8] {
        self.entry.as_string().unwrap_or_default()
    }

    /// Overwrites bytes. A shorter string is filled with zeros up to the offset.
    pub(super) fn write(&mut self, offset: usize, bytes: &[u8]) {
        let end = offset + bytes.len();
        self.note(offset, end);
        let string = self.entry.resize_string(self.string().len().max(end));
        if let Some(part) = string.and_then(|string| string.get_mut(offset..end)) {
            part.copy_from_slice(bytes);
        }
    }

    /// Replaces the whole string.
    pub(super) fn replace(&mut self, bytes: &[u8]) {
        self.note(0, self.string().len());
        if let Some(string) = self.entry.resize_string(bytes.len()) {
            string.copy_from_slice(bytes);
        }
    }

    fn note(&mut self, offset: usize, end: usize) {
        let string = self.entry.as_string().unwrap_or_default();
        if let Some(undo) = &mut self.undo
            && let Some(old @ [_, ..]) = string.get(offset..end.min(undo.len).min(string.len()))
        {
            undo.parts.push((offset, old.into()));
        }
    }
}

/// Parts of a long string that a change replaced.
#[derive(Debug)]
pub(crate) struct Replaced {
    /// Length of the string.
    len: usize,
    /// Capacity of the string.
    capacity: usize,
    /// Offsets with their bytes, in the order in which they were overwritten.
    parts: Vec<(usize, Box<[u8]>)>,
}

impl Replaced {
    /// Bytes of memory that it takes.
    pub(crate) fn memory_bytes(&self) -> usize {
        let bytes = self.parts.iter().map(|(_, bytes)| class_bytes(bytes.len()));
        size_of_val(self.parts.as_slice()) + bytes.sum::<usize>()
    }

    /// Restores the string of an entry.
    pub(crate) fn undo(self, entry: &mut Entry) {
        let string = entry.resize_string(self.len).unwrap_or_default();
        for (offset, bytes) in self.parts.iter().rev() {
            if let Some(part) = string.get_mut(*offset..offset + bytes.len()) {
                part.copy_from_slice(bytes);
            }
        }
        entry.shrink_string(self.capacity);
    }
}
