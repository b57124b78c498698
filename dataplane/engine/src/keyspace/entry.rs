//! Entry of the keyspace: a key with its value, expiry and access data.
//! A key and a string that fit into a kibibyte together are one allocation; any other value has its own.
//!
//! ```text
//!   inline: expiry (8 bytes, only if there is one), key, value, unused        lengths: in the block's head
//! ```

use std::borrow::Cow;

use tenure_types::WallTime;

use super::block::{Block, Content, ContentMut, Head, Stored};
use super::object::{Name, Object};
use super::position::hash_of;
use crate::ValueRef;
use crate::collections::memory::{class_bytes, reserve};
use crate::collections::split_table::Item;
use crate::eviction::Access;

const EXPIRY_BYTES: usize = 8;
const CACHE_LINE_BYTES: usize = 64;

/// Bytes that an entry takes in the key table, including its share of the unused capacity.
const PLACE_BYTES: usize = 20;

/// Key with its value, expiry and access data.
#[derive(Debug, Clone)]
pub struct Entry(Block);

impl Entry {
    /// The key.
    #[inline]
    pub fn key(&self) -> &[u8] {
        match self.0.content() {
            Content::Inline(bytes) => {
                let head = self.0.head();
                let start = expiry_bytes(head.is_volatile());
                &bytes[start..start + head.key_len()]
            }
            Content::Object(name, _) => name.key(self.0.head()),
        }
    }

    /// Value of the key.
    pub fn value(&self) -> ValueRef<'_> {
        match self.0.content() {
            Content::Inline(bytes) => {
                let head = self.0.head();
                let start = value_start(head);
                ValueRef::String(&bytes[start..start + head.value_len()])
            }
            Content::Object(_, value) => value,
        }
    }

    /// Expiry of the key.
    pub fn expires_at(&self) -> Option<WallTime> {
        if !self.0.head().is_volatile() {
            return None;
        }
        let bytes = match self.0.content() {
            Content::Inline(bytes) => bytes,
            Content::Object(name, _) => name.bytes(),
        };
        Some(WallTime::from_unix_millis(u64::from_le_bytes(*bytes.first_chunk()?)))
    }

    /// Reads the memory that a command reads first, so that the processor caches it. The result means nothing.
    #[inline]
    pub(super) fn touch(&self) -> u8 {
        let bytes = match self.0.content() {
            Content::Inline(bytes) => bytes,
            Content::Object(name, _) => name.bytes(),
        };
        let byte = |index: usize| {
            bytes
                .get(index.min(bytes.len().saturating_sub(1)))
                .map_or(0, |byte| *byte)
        };
        byte(0) ^ byte(CACHE_LINE_BYTES) ^ byte(2 * CACHE_LINE_BYTES)
    }

    pub(crate) fn is_expired(&self, now: WallTime) -> bool {
        self.expires_at().is_some_and(|at| at <= now)
    }

    /// Bytes of memory that a string takes whose key and value have `bytes` bytes together.
    pub fn memory_bytes_of(bytes: usize) -> usize {
        Self::string(&[], &vec![0; bytes], None, Access::NONE).memory_bytes()
    }

    /// Bytes of memory that the entry takes, including its share of the key table.
    pub fn memory_bytes(&self) -> usize {
        self.heap_bytes() + PLACE_BYTES
    }

    /// Returns the string, or `None` if the value is of another type.
    pub(crate) fn as_string(&self) -> Option<&[u8]> {
        self.value().try_into().ok()
    }

    pub(crate) fn access(&self) -> Access {
        self.0.head().access
    }

    pub(crate) fn set_access(&mut self, access: Access) {
        self.0.head_mut().access = access;
    }

    pub(crate) fn string(key: &[u8], value: &[u8], expires_at: Option<WallTime>, access: Access) -> Self {
        let head = Head::new(access, key.len(), value.len(), expires_at.is_some());
        let bytes = expiry_bytes(expires_at.is_some())
            .saturating_add(key.len())
            .saturating_add(value.len());
        let Some(mut block) = Block::with_capacity(bytes, head) else {
            let mut own = Vec::with_capacity(class_bytes(value.len()));
            own.extend_from_slice(value);
            return Self::long_string(key, own, expires_at, access);
        };
        if let ContentMut::Inline(bytes) = block.content_mut() {
            lay_out(bytes, key, value, expires_at);
        }
        Self(block)
    }

    /// Creates an entry with a string. Reuses the allocation of a long string.
    pub(crate) fn string_of(key: &[u8], value: Cow<'_, [u8]>, expires_at: Option<WallTime>, access: Access) -> Self {
        match value {
            Cow::Owned(own) if own.len() > Block::BYTES_MAX => Self::long_string(key, own, expires_at, access),
            value @ (Cow::Borrowed(_) | Cow::Owned(_)) => Self::string(key, &value, expires_at, access),
        }
    }

    /// Creates an entry with a value of any type except string.
    pub(crate) fn new(key: &[u8], value: impl Stored, expires_at: Option<WallTime>, access: Access) -> Self {
        Self(value.into_block(key, expires_at, access))
    }

    fn long_string(key: &[u8], value: Vec<u8>, expires_at: Option<WallTime>, access: Access) -> Self {
        let head = Head::of_object(access, expires_at.is_some());
        Self(Block::String(head, Object::new(key, value, expires_at)))
    }

    /// Returns the entry under another key.
    pub(crate) fn with_key(mut self, key: &[u8]) -> Self {
        let (expires_at, access) = (self.expires_at(), self.access());
        match self.0.content_mut() {
            ContentMut::Object(name) => *name = Name::new(key, expires_at),
            ContentMut::Inline(_) => {
                return Self::string(key, self.as_string().unwrap_or_default(), expires_at, access);
            }
        }
        self
    }

    /// Replaces the value by a string, whatever its type was.
    pub(crate) fn set_string(&mut self, value: &[u8], expires_at: Option<WallTime>) {
        let head = *self.0.head();
        let (same_layout, access) = (head.is_volatile() == expires_at.is_some(), head.access);
        if let ContentMut::Inline(bytes) = self.0.content_mut()
            && same_layout
        {
            let start = value_start(&head);
            // A shorter value may need a smaller block.
            if class_bytes(start + value.len()) == bytes.len() {
                bytes[start..start + value.len()].copy_from_slice(value);
                lay_expiry(bytes, expires_at);
                *self.0.head_mut() = Head::new(access, head.key_len(), value.len(), expires_at.is_some());
                return;
            }
        }
        *self = Self::string(self.key(), value, expires_at, access);
    }

    /// Sets or removes the expiry.
    pub(crate) fn set_expires_at(&mut self, expires_at: Option<WallTime>) {
        let head = *self.0.head();
        match self.0.content_mut() {
            ContentMut::Object(name) if head.is_volatile() == expires_at.is_some() => {
                lay_expiry(name.bytes_mut(), expires_at)
            }
            ContentMut::Object(name) => *name = Name::new(name.key(&head), expires_at),
            ContentMut::Inline(bytes) if head.is_volatile() && expires_at.is_some() => {
                lay_expiry(bytes, expires_at);
                return;
            }
            ContentMut::Inline(_) => {
                *self = Self::string(
                    self.key(),
                    self.as_string().unwrap_or_default(),
                    expires_at,
                    head.access,
                );
                return;
            }
        }
        *self.0.head_mut() = Head::of_object(head.access, expires_at.is_some());
    }

    /// Changes the length of the string. New bytes are zero. Returns `None` if the value is not a string.
    pub(crate) fn resize_string(&mut self, len: usize) -> Option<&mut [u8]> {
        if let Content::Inline(bytes) = self.0.content() {
            let room = bytes.len() - value_start(self.0.head());
            if len > room {
                self.move_string(len);
            }
        }
        let head = *self.0.head();
        let start = value_start(&head);
        if let ContentMut::Inline(bytes) = self.0.content_mut() {
            // Unused bytes may contain old data.
            if let Some(new) = bytes.get_mut(start + head.value_len()..start + len) {
                new.fill(0);
            }
            *self.0.head_mut() = Head::new(head.access, head.key_len(), len, head.is_volatile());
        }
        // `ref mut`, because `&mut self.0` would stay borrowed if it is no string.
        if let Block::String(_, ref mut object) = self.0 {
            // The string moves only from size class to size class, so many small appends cost about as much as a large one.
            reserve(&mut object.value, len);
            object.value.resize(len, 0);
            return Some(&mut object.value);
        }
        match self.0.content_mut() {
            ContentMut::Inline(bytes) => bytes.get_mut(start..start + len),
            ContentMut::Object(_) => None,
        }
    }

    /// Moves the string into a block or an object with capacity for this length.
    fn move_string(&mut self, len: usize) {
        let (head, expires_at) = (*self.0.head(), self.expires_at());
        let ValueRef::String(value) = self.value() else { return };
        let Some(mut block) = Block::with_capacity(value_start(&head).saturating_add(len), head) else {
            *self = Self::long_string(self.key(), value.to_vec(), expires_at, head.access);
            return;
        };
        if let ContentMut::Inline(bytes) = block.content_mut() {
            lay_out(bytes, self.key(), value, expires_at);
        }
        self.0 = block;
    }

    /// Whether copying the entry is cheap: it has a few kilobytes at most.
    pub(crate) fn is_small(&self) -> bool {
        self.0.is_small()
    }

    /// Returns the whole entry, and leaves an empty string with the same key and access data in its place.
    pub(crate) fn take_out(&mut self) -> Self {
        let nothing = Self::string(self.key(), b"", None, self.access());
        std::mem::replace(self, nothing)
    }

    /// Capacity of a string in an allocation of its own, 0 for everything else.
    pub(crate) fn string_capacity(&self) -> usize {
        if let Block::String(_, object) = &self.0 {
            object.value.capacity()
        } else {
            0
        }
    }

    /// Reduces the capacity of a string in an allocation of its own.
    pub(crate) fn shrink_string(&mut self, capacity: usize) {
        if let Block::String(_, object) = &mut self.0 {
            object.value.shrink_to(capacity);
        }
    }

    /// Returns the value, or `None` if it is of another type.
    pub(crate) fn get_mut<V: Stored>(&mut self) -> Option<&mut V> {
        V::in_block(&mut self.0)
    }
}

impl Item for Entry {
    fn hash(&self, seed: u64) -> u64 {
        hash_of(self.key(), seed)
    }

    fn heap_bytes(&self) -> usize {
        self.0.heap_bytes()
    }

    fn expires_at(&self) -> Option<WallTime> {
        self.expires_at()
    }

    fn part_expires_at(&self) -> Option<WallTime> {
        let Block::Hash(_, object) = &self.0 else { return None };
        object.value.next_expiry()
    }
}

pub(super) const fn expiry_bytes(volatile: bool) -> usize {
    if volatile { EXPIRY_BYTES } else { 0 }
}

fn value_start(head: &Head) -> usize {
    expiry_bytes(head.is_volatile()) + head.key_len()
}

/// Writes an inline entry into a block with enough capacity.
pub(super) fn lay_out(bytes: &mut [u8], key: &[u8], value: &[u8], expires_at: Option<WallTime>) {
    lay_expiry(bytes, expires_at);
    let (key_part, value_part) = bytes[expiry_bytes(expires_at.is_some())..].split_at_mut(key.len());
    key_part.copy_from_slice(key);
    value_part[..value.len()].copy_from_slice(value);
}

fn lay_expiry(bytes: &mut [u8], expires_at: Option<WallTime>) {
    if let (Some(at), Some(start)) = (expires_at, bytes.first_chunk_mut()) {
        *start = at.as_unix_millis().to_le_bytes();
    }
}
