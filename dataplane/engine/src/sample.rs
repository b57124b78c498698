//! Samples of the accesses to a shard, from which `tenure cluster advise` simulates other policies and sizes.
//! Guarantees that a sample contains no name or value, and that it contains either all accesses to a key or none. The latter is spatial
//! sampling: Waldspurger et al., "Efficient MRC Construction with SHARDS", FAST 2015.
//! Leaves the recording to [`crate::Image`].
//!
//! ```text
//!   batch:   format (1 byte), rate (1), is_scanning (1), reads (8), misses (8), accesses        numbers are little-endian
//!   access:  kind (1), key (8), bytes (4), at (8), expires_at (8; 0 if there is none)
//! ```

use tenure_types::WallTime;

use crate::DatabaseNumber;

/// Version of the encoding.
const FORMAT: u8 = 1;

/// Share of the keys that are sampled: one in a power of two. A lower rate samples a subset of the keys of a higher one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct SampleRate {
    halvings: u8,
}

impl SampleRate {
    /// Rate that samples every key.
    pub const ALL: Self = Self { halvings: 0 };

    const HALVINGS_MAX: u8 = 32;

    /// Returns the rate of one key in `keys`. `None` unless that is a power of two up to 2^32.
    pub fn one_in(keys: u64) -> Option<Self> {
        let halvings = u8::try_from(keys.checked_ilog2()?).ok()?;
        (keys.is_power_of_two() && halvings <= Self::HALVINGS_MAX).then_some(Self { halvings })
    }

    /// Number of keys that each sampled key stands for.
    pub const fn weight(self) -> u64 {
        1 << self.halvings
    }

    /// Returns half of this rate, or `None` if it is the lowest.
    pub fn halved(self) -> Option<Self> {
        Self::one_in(self.weight() * 2)
    }

    /// Returns the lower of two rates.
    #[must_use]
    pub fn min(self, other: Self) -> Self {
        let halvings = self.halvings.max(other.halvings);
        Self { halvings }
    }

    /// Whether the key with this [`SampledAccess::key`] is sampled.
    pub fn includes(self, key: u64) -> bool {
        key.leading_zeros() >= self.halvings.into()
    }
}

/// Access to a sampled key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SampledAccess {
    /// Kind of the access.
    pub kind: AccessKind,
    /// Hash of the key under the secret seed of its cluster. The lowest 4 bits are its database.
    pub key: u64,
    /// Memory of the key after the command, in bytes. 0 if it doesn't exist.
    pub bytes: u32,
    /// Time of the command.
    pub at: WallTime,
    /// Expiry of the key after the command.
    pub expires_at: Option<WallTime>,
}

/// Kind of an access. Evictions and expiries are not recorded: a simulation has its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AccessKind {
    /// A read found the key.
    Hit,
    /// A read did not find the key.
    Miss,
    /// A write created or changed the key.
    Write,
    /// A write deleted the key, or would have if it existed.
    Remove,
    /// All keys of a database were removed or replaced. `key` has only the database, so every rate includes it.
    Flush,
    /// The scan at the start of the sample found the key. `at` is its last use. If the policy doesn't track that time, more used keys
    /// have later times.
    Stored,
    /// A write was refused for lack of memory. `bytes` is an estimate.
    Refused,
}

impl AccessKind {
    /// All kinds, in the order of their numbers.
    const ALL: [Self; 7] = [
        Self::Hit,
        Self::Miss,
        Self::Write,
        Self::Remove,
        Self::Flush,
        Self::Stored,
        Self::Refused,
    ];
}

impl SampledAccess {
    /// Database of the key.
    pub const fn database(&self) -> DatabaseNumber {
        DatabaseNumber::of_low_bits(self.key)
    }
}

/// Part of a sample: the accesses since the previous batch.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SampleBatch {
    /// Rate of these accesses. Later batches have the same or a lower one.
    pub rate: SampleRate,
    /// Whether later batches contain further accesses of the kind [`AccessKind::Stored`].
    pub is_scanning: bool,
    /// Number of reads of all keys, sampled or not.
    pub reads: u64,
    /// Number of these reads that did not find their key.
    pub misses: u64,
    /// Accesses to sampled keys, in their order.
    pub accesses: Vec<SampledAccess>,
}

impl SampleBatch {
    /// Lowers the rate, and drops the accesses to keys that it doesn't include. Ignores a higher rate.
    pub fn lower_rate(&mut self, rate: SampleRate) {
        let rate = self.rate.min(rate);
        if std::mem::replace(&mut self.rate, rate) != rate {
            self.accesses.retain(|access| rate.includes(access.key));
        }
    }

    /// Encodes the batch for a client.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![FORMAT, self.rate.halvings, self.is_scanning.into()];
        bytes.extend(self.reads.to_le_bytes());
        bytes.extend(self.misses.to_le_bytes());
        for access in &self.accesses {
            bytes.push(access.kind as u8);
            bytes.extend(access.key.to_le_bytes());
            bytes.extend(access.bytes.to_le_bytes());
            bytes.extend(access.at.as_unix_millis().to_le_bytes());
            bytes.extend(access.expires_at.map_or(0, WallTime::as_unix_millis).to_le_bytes());
        }
        bytes
    }

    /// Decodes a batch. Returns `None` if the bytes are not a batch of this version.
    pub fn decode(mut bytes: &[u8]) -> Option<Self> {
        let [FORMAT, halvings, is_scanning] = take(&mut bytes)? else {
            return None;
        };
        let mut batch = Self {
            rate: SampleRate::one_in(1_u64.checked_shl(halvings.into())?)?,
            is_scanning: is_scanning != 0,
            reads: u64::from_le_bytes(take(&mut bytes)?),
            misses: u64::from_le_bytes(take(&mut bytes)?),
            accesses: Vec::new(),
        };
        while let Some([kind]) = take(&mut bytes) {
            batch.accesses.push(SampledAccess {
                kind: *AccessKind::ALL.get(usize::from(kind))?,
                key: u64::from_le_bytes(take(&mut bytes)?),
                bytes: u32::from_le_bytes(take(&mut bytes)?),
                at: WallTime::from_unix_millis(u64::from_le_bytes(take(&mut bytes)?)),
                expires_at: match u64::from_le_bytes(take(&mut bytes)?) {
                    0 => None,
                    millis => Some(WallTime::from_unix_millis(millis)),
                },
            });
        }
        Some(batch)
    }
}

fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    let (first, rest) = bytes.split_first_chunk()?;
    *bytes = rest;
    Some(*first)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_reads_back_unless_it_is_cut_off_or_of_another_version() {
        let access = |(kind, number): (AccessKind, u32)| SampledAccess {
            kind,
            key: u64::MAX >> (3 + number),
            bytes: number,
            at: WallTime::from_unix_millis(1_700_000_000_000),
            expires_at: (number % 2 == 0).then_some(WallTime::from_unix_millis(1_800_000_000_000)),
        };
        let batch = SampleBatch {
            rate: SampleRate::one_in(8).unwrap(),
            is_scanning: true,
            reads: 9,
            misses: 4,
            accesses: AccessKind::ALL.into_iter().zip(0..).map(access).collect(),
        };
        let mut bytes = batch.encode();
        assert_eq!(SampleBatch::decode(&bytes), Some(batch));
        assert_eq!(SampleBatch::decode(&bytes[..bytes.len() - 1]), None);
        bytes[0] += 1;
        assert_eq!(SampleBatch::decode(&bytes), None);
    }
}
