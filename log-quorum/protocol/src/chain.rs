//! Chain checksum of a stream.
//! Equal chains mean equal histories, barring accidents: 64 bits of xxh3, seeded with the preceding chain. Offers no
//! protection against forged records; that is what authenticated connections are for.

use std::fmt;

use tenure_types::StreamId;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// Running 64-bit checksum of a stream, up to and including one record. Equal chains mean equal histories.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
pub struct Chain(u64);

impl Chain {
    /// Chain before the first record. It depends on the stream, so that a record never fits another stream.
    pub fn start_of(stream: StreamId) -> Self {
        Self(xxh3_64(&stream.to_bits().to_le_bytes()))
    }

    /// Creates a chain from a stored or received value.
    pub const fn from_stored(value: u64) -> Self {
        Self(value)
    }

    /// Returns the numeric value, for encodings.
    pub const fn get(self) -> u64 {
        self.0
    }
}

impl fmt::Display for Chain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// Computes the chain of a record. `head` contains all fields of the record in fixed size, with [`checksum`] in place of the payload.
///
/// Two steps are faster: a short input of known length takes a fifth of the time of a streaming hash.
pub(crate) fn chain_after(previous: Chain, head: &[u8]) -> Chain {
    Chain(xxh3_64_with_seed(head, previous.0))
}

/// Checksum that represents the payload in the head of a record.
pub(crate) fn checksum(payload: &[u8]) -> u64 {
    xxh3_64(payload)
}
