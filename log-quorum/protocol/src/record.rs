//! Records, and the drafts from which an owner creates them.
//! A record fits one position of one stream, after one history. If it is moved or altered, or follows another history,
//! it no longer fits. Leaves to others: the meaning of the payload, and storage.
//! The encoding under the checksum is part of every stored record, so it can only change together with the engine version.

use std::fmt;

use bytes::Bytes;
use tenure_types::{Epoch, Incarnation, Lsn, WallTime};

use crate::Chain;
use crate::chain::{chain_after, checksum};
use crate::limits::RECORD_OVERHEAD_BYTES;

/// Size of a record head: six fields of 8 bytes and one of 2.
const HEAD_BYTES: usize = 50;

/// Version of the payload format and of the replay rules for its effects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
pub struct EngineVersion(u16);

impl EngineVersion {
    /// Creates a version from its number.
    pub const fn new(number: u16) -> Self {
        Self(number)
    }

    /// Returns the number, for encodings.
    pub const fn get(self) -> u16 {
        self.0
    }
}

impl fmt::Display for EngineVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Record without a position in the stream. [`Draft::close`] turns it into a [`Record`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Draft {
    /// Epoch in which the owner executed the commands.
    pub epoch: Epoch,
    /// Incarnation of the image on which they were executed.
    pub incarnation: Incarnation,
    /// Wall-clock time of the owner. The expiry clock of a replica never falls behind it.
    pub written_at: WallTime,
    /// Version of the payload.
    pub engine_version: EngineVersion,
    /// Effects of one batch of writes, which become visible together.
    pub payload: Bytes,
}

impl Draft {
    /// Assigns the position `lsn`, after a record whose chain is `previous`.
    pub fn close(self, lsn: Lsn, previous: Chain) -> Record {
        let mut record = Record {
            epoch: self.epoch,
            incarnation: self.incarnation,
            written_at: self.written_at,
            engine_version: self.engine_version,
            payload: self.payload,
            chain: previous,
        };
        record.chain = record.chain_after(lsn, previous);
        record
    }
}

/// Record of a stream. Its bytes and boundaries never change after it was sent.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Record {
    /// Epoch in which the owner executed the commands.
    pub epoch: Epoch,
    /// Incarnation of the image on which they were executed.
    pub incarnation: Incarnation,
    /// Wall-clock time of the owner.
    pub written_at: WallTime,
    /// Version of the payload.
    pub engine_version: EngineVersion,
    /// Effects of one batch of writes, which become visible together.
    #[serde(with = "payload")]
    pub payload: Bytes,
    /// Chain checksum up to and including this record, computed by the owner.
    pub chain: Chain,
}

impl Record {
    /// Whether this is the unaltered record for `lsn`, after one whose chain is `previous`.
    pub fn fits(&self, lsn: Lsn, previous: Chain) -> bool {
        self.chain == self.chain_after(lsn, previous)
    }

    /// Bytes charged against the owner's credit: the payload plus a fixed overhead.
    pub fn charged_bytes(&self) -> u64 {
        self.payload.len() as u64 + RECORD_OVERHEAD_BYTES
    }

    /// Chain of this content at `lsn`, after `previous`.
    fn chain_after(&self, lsn: Lsn, previous: Chain) -> Chain {
        chain_after(previous, &self.head(lsn))
    }

    /// Encodes the fields that the chain covers, in little-endian order. All sizes are fixed, so different records have different heads.
    fn head(&self, lsn: Lsn) -> [u8; HEAD_BYTES] {
        let mut head = [0; HEAD_BYTES];
        let fields: [&[u8]; 7] = [
            &lsn.get().to_le_bytes(),
            &self.epoch.get().to_le_bytes(),
            &self.incarnation.get().to_le_bytes(),
            &self.written_at.as_unix_millis().to_le_bytes(),
            &self.engine_version.get().to_le_bytes(),
            // 64 bits on every platform.
            &(self.payload.len() as u64).to_le_bytes(),
            &checksum(&self.payload).to_le_bytes(),
        ];
        let mut free = &mut head[..];
        for field in fields {
            let (target, rest) = free.split_at_mut(field.len());
            target.copy_from_slice(field);
            free = rest;
        }
        head
    }
}

/// Encoding of a payload as one string of bytes. The feature `serde` of `bytes` would make the first build of its users wait for serde.
mod payload {
    use bytes::Bytes;
    use serde::{Deserialize, Deserializer, Serializer};

    pub(super) fn serialize<W: Serializer>(payload: &Bytes, serializer: W) -> Result<W::Ok, W::Error> {
        serializer.serialize_bytes(payload)
    }

    pub(super) fn deserialize<'de, R: Deserializer<'de>>(deserializer: R) -> Result<Bytes, R::Error> {
        <&[u8]>::deserialize(deserializer).map(Bytes::copy_from_slice)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tenure_types::{GroupId, StreamId};

    fn draft(payload: &'static [u8]) -> Draft {
        Draft {
            epoch: Epoch::new(3),
            incarnation: Incarnation::new(0xbeef).unwrap(),
            written_at: WallTime::from_unix_millis(1_700_000_000_000),
            engine_version: EngineVersion::new(1),
            payload: Bytes::from_static(payload),
        }
    }

    /// Every stored record contains such values. They were confirmed with another implementation of xxh3
    /// (python-xxhash). If this test fails, stored streams can no longer be read.
    #[test]
    fn stored_chains_do_not_change() {
        let start = Chain::start_of(StreamId::new(GroupId::new(0), 17));
        let first = draft(b"").close(Lsn::FIRST, start);
        let second = draft(b"SET key value").close(Lsn::new(2).unwrap(), first.chain);
        // xxh3 uses another algorithm for more than 240 bytes.
        let third = draft(&[0x5a; 1000]).close(Lsn::new(3).unwrap(), second.chain);
        assert_eq!(
            Chain::start_of(StreamId::new(GroupId::new(0), 0)).to_string(),
            "c77b3abb6f87acd9"
        );
        assert_eq!(start.to_string(), "9b5337460e477f5b");
        assert_eq!(first.chain.to_string(), "80e74d2b602a8fd2");
        assert_eq!(second.chain.to_string(), "eb15421a26a96849");
        assert_eq!(third.chain.to_string(), "501ce1b3d89dd2a5");
    }

    #[test]
    fn a_record_fits_only_its_own_position_and_content() {
        let start = Chain::start_of(StreamId::new(GroupId::new(0), 1));
        let record = draft(b"payload").close(Lsn::FIRST, start);
        assert!(record.fits(Lsn::FIRST, start));
        assert!(!record.fits(Lsn::new(2).unwrap(), start), "another position");
        assert!(
            !record.fits(Lsn::FIRST, Chain::start_of(StreamId::new(GroupId::new(0), 2))),
            "another stream"
        );
        let altered = [
            Record {
                epoch: Epoch::new(4),
                ..record.clone()
            },
            Record {
                incarnation: Incarnation::new(1).unwrap(),
                ..record.clone()
            },
            Record {
                written_at: WallTime::from_unix_millis(0),
                ..record.clone()
            },
            Record {
                engine_version: EngineVersion::new(2),
                ..record.clone()
            },
            Record {
                payload: Bytes::from_static(b"Payload"),
                ..record.clone()
            },
            Record {
                chain: Chain::from_stored(record.chain.get() ^ 1),
                ..record.clone()
            },
        ];
        for record in altered {
            assert!(!record.fits(Lsn::FIRST, start), "altered: {record:?}");
        }
    }
}
