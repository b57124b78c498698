//! Values with an allocation of their own: all except short strings.

use super::block::Head;
use super::entry::{expiry_bytes, lay_out};
use crate::collections::memory::class_bytes;
use tenure_types::WallTime;

/// Maximum size of a name that needs no allocation of its own, in bytes.
const SHORT_BYTES: usize = 22;

/// Key with a value. The [`Block`](super::block::Block) determines the type of the value: an enum here would take 8 bytes more.
#[derive(Debug, Clone)]
pub(crate) struct Object<V> {
    pub(super) name: Name,
    pub(super) value: V,
}

/// Expiry and key of an object, laid out like those of an inline string.
#[derive(Debug, Clone)]
pub(super) enum Name {
    Short(u8, [u8; SHORT_BYTES]),
    Long(Box<[u8]>),
}

const _: () = assert!(size_of::<Object<Vec<u8>>>() == 48);

impl<V> Object<V> {
    pub(super) fn new(key: &[u8], value: V, expires_at: Option<WallTime>) -> Box<Self> {
        let name = Name::new(key, expires_at);
        Box::new(Self { name, value })
    }

    /// Bytes of the object and its key, without what the value has allocated.
    pub(super) fn own_bytes(&self) -> usize {
        let name_bytes = if let Name::Long(bytes) = &self.name {
            bytes.len()
        } else {
            0
        };
        class_bytes(size_of::<Self>()) + class_bytes(name_bytes)
    }
}

impl Name {
    pub(super) fn new(key: &[u8], expires_at: Option<WallTime>) -> Self {
        let len = expiry_bytes(expires_at.is_some()) + key.len();
        let mut name = match u8::try_from(len) {
            Ok(short) if len <= SHORT_BYTES => Self::Short(short, [0; SHORT_BYTES]),
            Ok(_) | Err(_) => Self::Long(vec![0; len].into()),
        };
        lay_out(name.bytes_mut(), key, &[], expires_at);
        name
    }

    pub(super) fn bytes(&self) -> &[u8] {
        match self {
            Self::Short(len, bytes) => &bytes[..usize::from(*len)],
            Self::Long(bytes) => bytes,
        }
    }

    pub(super) fn bytes_mut(&mut self) -> &mut [u8] {
        match self {
            Self::Short(len, bytes) => &mut bytes[..usize::from(*len)],
            Self::Long(bytes) => bytes,
        }
    }

    /// Returns the key. The head of the block says whether an expiry precedes it.
    pub(super) fn key(&self, head: &Head) -> &[u8] {
        &self.bytes()[expiry_bytes(head.is_volatile())..]
    }
}
