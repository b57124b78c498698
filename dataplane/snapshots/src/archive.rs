//! Parts of the archive: consecutive records of a stream, in the format in which they are stored.
//! Guarantees that a part that is damaged, truncated or misplaced is detected. The names of the parts show gaps between them, and their
//! chain checksums show whether they belong to the same history.
//!
//! ```text
//!   part   = "TENUREA1", stream (8 bytes), first lsn (8), number of records (4), chain before the first (8),
//!            records, chain of the last (8), CRC-32C of everything before (4)
//!   record = length of the payload (4), epoch (8), incarnation (8), written at, ms (8), engine version (2), chain (8), payload
//! ```
//! All numbers are little-endian.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use tenure_log::{Chain, EngineVersion, Record};
use tenure_types::{Epoch, Incarnation, Lsn, StreamId, WallTime};

use crate::names::PartName;
use crate::position::LogPosition;

/// Identifier of the format. A new format gets a new identifier.
const MAGIC: &[u8; 8] = b"TENUREA1";

/// Size of a part without its records.
const FRAME_BYTES: usize = 8 + 8 + 8 + 4 + 8 + 8 + 4;

/// Size of a record without its payload.
const HEAD_BYTES: usize = 4 + 8 + 8 + 8 + 2 + 8;

/// Maximum size of a part. Only a part with a single record may be larger.
pub(crate) const PART_BYTES_MAX: usize = 16 << 20;

/// Maximum size of a stored part. A single record has at most 16 MiB, so no valid part is larger.
pub(crate) const STORED_BYTES_MAX: u64 = 64 << 20;

/// Consecutive records of one stream. Never empty.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Part {
    pub(crate) stream: StreamId,
    /// Position before the first record.
    pub(crate) before: LogPosition,
    pub(crate) records: Vec<Record>,
}

/// Error for stored data that is not the expected part.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum PartError {
    /// The data has an unknown format, or that of a later version.
    #[error("this version does not know its format")]
    Unknown,
    /// The data was changed.
    #[error("its checksum does not match")]
    Checksum,
    /// The data is too short or too long.
    #[error("its length is wrong")]
    Length,
    /// The data is intact, but belongs to another stream or position.
    #[error("it contains other records than its name says")]
    Misplaced,
    /// A record does not continue the history before it.
    #[error("record {at} does not continue the history before it")]
    Mismatch {
        /// Position of the record.
        at: Lsn,
    },
}

impl Part {
    pub(crate) fn name(&self) -> Option<PartName> {
        Some(PartName {
            first: Lsn::after(self.before.tail)?,
            last: self.end().tail?,
        })
    }

    /// Returns the position after the last record.
    pub(crate) fn end(&self) -> LogPosition {
        let last = Lsn::all_after(self.before.tail).zip(&self.records).last();
        last.map_or(self.before, |(lsn, record)| LogPosition {
            tail: Some(lsn),
            chain: record.chain,
        })
    }

    pub(crate) fn encode(&self) -> Bytes {
        let records: usize = self.records.iter().map(stored_bytes).sum();
        let mut out = BytesMut::with_capacity(FRAME_BYTES + records);
        out.put_slice(MAGIC);
        out.put_u64_le(self.stream.to_bits());
        out.put_u64_le(Lsn::count(self.before.tail) + 1);
        out.put_u32_le(length(self.records.len()));
        out.put_u64_le(self.before.chain.get());
        for record in &self.records {
            put_record(&mut out, record);
        }
        out.put_u64_le(self.end().chain.get());
        out.put_u32_le(crc32c::crc32c(&out));
        out.freeze()
    }

    /// Decodes the part with this name and verifies it.
    pub(crate) fn decode(stream: StreamId, name: PartName, stored: Bytes) -> Result<Self, PartError> {
        if !stored.starts_with(MAGIC) {
            return Err(PartError::Unknown);
        }
        let at_sum = stored.len().checked_sub(4).filter(|_| stored.len() >= FRAME_BYTES);
        let mut rest = stored.slice(..at_sum.ok_or(PartError::Length)?);
        if crc32c::crc32c(&rest) != stored.slice(rest.len()..).get_u32_le() {
            return Err(PartError::Checksum);
        }
        rest.advance(MAGIC.len());
        let (of, first) = (StreamId::from_bits(rest.get_u64_le()), rest.get_u64_le());
        if of != stream || first != name.first.get() {
            return Err(PartError::Misplaced);
        }
        let count = rest.get_u32_le();
        let before = LogPosition {
            tail: Lsn::new(first - 1),
            chain: Chain::from_stored(rest.get_u64_le()),
        };
        let (mut position, mut records) = (before, Vec::new());
        for (lsn, _) in Lsn::all_after(before.tail).zip(0..count) {
            let record = take_record(&mut rest)?;
            position = position.after(lsn, &record).ok_or(PartError::Mismatch { at: lsn })?;
            records.push(record);
        }
        if rest.try_get_u64_le() != Ok(position.chain.get()) || rest.has_remaining() {
            return Err(PartError::Length);
        }
        if position.tail != Some(name.last) {
            return Err(PartError::Misplaced);
        }
        Ok(Self {
            stream,
            before,
            records,
        })
    }
}

/// Returns the size of a record within a part.
pub(crate) fn stored_bytes(record: &Record) -> usize {
    HEAD_BYTES + record.payload.len()
}

pub(crate) fn put_record(out: &mut BytesMut, record: &Record) {
    out.put_u32_le(length(record.payload.len()));
    out.put_u64_le(record.epoch.get());
    out.put_u64_le(record.incarnation.get());
    out.put_u64_le(record.written_at.as_unix_millis());
    out.put_u16_le(record.engine_version.get());
    out.put_u64_le(record.chain.get());
    out.put_slice(&record.payload);
}

pub(crate) fn take_record(from: &mut Bytes) -> Result<Record, PartError> {
    if from.remaining() < HEAD_BYTES {
        return Err(PartError::Length);
    }
    let payload_bytes = usize::try_from(from.get_u32_le()).map_err(|_| PartError::Length)?;
    let epoch = Epoch::new(from.get_u64_le());
    // An incarnation is never 0.
    let incarnation = Incarnation::new(from.get_u64_le()).ok_or(PartError::Length)?;
    let written_at = WallTime::from_unix_millis(from.get_u64_le());
    let engine_version = EngineVersion::new(from.get_u16_le());
    let chain = Chain::from_stored(from.get_u64_le());
    if from.remaining() < payload_bytes {
        return Err(PartError::Length);
    }
    Ok(Record {
        epoch,
        incarnation,
        written_at,
        engine_version,
        payload: from.split_to(payload_bytes),
        chain,
    })
}

/// Converts a length. All lengths are far below 4 GiB, see [`PART_BYTES_MAX`]. A larger one would make the part unreadable, which is
/// detected when it is read back.
fn length(length: usize) -> u32 {
    u32::try_from(length).unwrap_or(u32::MAX)
}

/// Merges parts that overlap or follow each other without a gap. The input must be sorted, and so is the output.
pub(crate) fn joined(parts: &[PartName]) -> Vec<PartName> {
    let mut joined: Vec<PartName> = Vec::new();
    for part in parts {
        match joined.last_mut() {
            Some(before) if Lsn::after(Some(before.last)) >= Some(part.first) => {
                before.last = before.last.max(part.last)
            }
            _ => joined.push(*part),
        }
    }
    joined
}

/// Returns the lowest position after which the parts contain all records up to and including `upto`. Returns `upto` if no part contains it.
pub(crate) fn covered_from(parts: &[PartName], upto: Option<Lsn>) -> Option<Lsn> {
    let mut from = upto;
    while let Some(lsn) = from {
        let containing = parts.iter().filter(|part| (part.first..=part.last).contains(&lsn));
        let Some(first) = containing.map(|part| part.first).min() else {
            break;
        };
        from = Lsn::new(first.get() - 1);
    }
    from
}

/// Returns the highest position up to which the parts contain all records after `from`.
pub(crate) fn covered_to(parts: &[PartName], from: Option<Lsn>) -> Option<Lsn> {
    let mut to = from;
    while let Some(next) = Lsn::after(to) {
        let containing = parts.iter().filter(|part| (part.first..=part.last).contains(&next));
        let Some(last) = containing.map(|part| part.last).max() else {
            break;
        };
        to = Some(last);
    }
    to
}

#[cfg(test)]
mod tests {
    use super::*;
    use tenure_log::Draft;
    use tenure_types::GroupId;

    const STREAM: StreamId = StreamId::new(GroupId::new(2), 17);

    fn part(before: Option<Lsn>, payloads: &[&'static [u8]]) -> Part {
        let before = LogPosition {
            tail: before,
            chain: Chain::start_of(STREAM),
        };
        let mut chain = before.chain;
        let mut records = Vec::new();
        for (lsn, payload) in Lsn::all_after(before.tail).zip(payloads) {
            let draft = Draft {
                epoch: Epoch::new(3),
                incarnation: Incarnation::new(0xbeef).unwrap(),
                written_at: WallTime::from_unix_millis(1_700_000_000_000),
                engine_version: EngineVersion::new(1),
                payload: Bytes::from_static(payload),
            };
            records.push(draft.close(lsn, chain));
            chain = records.last().unwrap().chain;
        }
        Part {
            stream: STREAM,
            before,
            records,
        }
    }

    /// These bytes are stored in object stores. If this test fails, existing archives can no longer be read.
    #[test]
    fn stored_parts_do_not_change() {
        let part = part(Lsn::new(4), &[b"", b"effects"]);
        let hex: String = part.encode().iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(hex, include_str!("archive/format1.hex").trim_end());
    }

    #[test]
    fn a_part_is_read_back_only_by_its_own_name() {
        let part = part(Lsn::new(4), &[b"a", b"", b"bcd"]);
        let (name, stored) = (part.name().unwrap(), part.encode());
        assert_eq!((name.first.get(), name.last.get()), (5, 7));
        assert_eq!(Part::decode(STREAM, name, stored.clone()), Ok(part));
        let others = [
            PartName {
                first: Lsn::new(4).unwrap(),
                ..name
            },
            PartName {
                last: Lsn::new(8).unwrap(),
                ..name
            },
        ];
        for other in others {
            assert_eq!(Part::decode(STREAM, other, stored.clone()), Err(PartError::Misplaced));
        }
        let other = StreamId::new(GroupId::new(2), 18);
        assert_eq!(Part::decode(other, name, stored), Err(PartError::Misplaced));
    }

    #[test]
    fn any_damage_is_detected() {
        let part = part(None, &[b"payload", b"another"]);
        let (name, stored) = (part.name().unwrap(), part.encode());
        for at in 0..stored.len() {
            let cut = stored.slice(..at);
            assert!(Part::decode(STREAM, name, cut).is_err(), "cut at {at}");
            for bit in 0..8 {
                let mut flipped = stored.to_vec();
                flipped[at] ^= 1 << bit;
                assert!(
                    Part::decode(STREAM, name, flipped.into()).is_err(),
                    "bit {bit} of byte {at}"
                );
            }
        }
    }

    #[test]
    fn parts_cover_records_up_to_the_first_gap() {
        let parts: Vec<PartName> = [(1, 4), (5, 9), (11, 12), (12, 20)]
            .into_iter()
            .map(|(first, last)| PartName {
                first: Lsn::new(first).unwrap(),
                last: Lsn::new(last).unwrap(),
            })
            .collect();
        let cases = [(20, 10), (12, 10), (10, 10), (9, 0), (3, 0), (30, 30), (0, 0)];
        for (upto, from) in cases {
            assert_eq!(Lsn::count(covered_from(&parts, Lsn::new(upto))), from, "up to {upto}");
        }
        let whole = joined(&parts);
        assert_eq!(whole.len(), 2, "{whole:?}");
        for lsn in (0..31).map(Lsn::new) {
            assert_eq!(covered_from(&whole, lsn), covered_from(&parts, lsn));
            assert_eq!(covered_to(&whole, lsn), covered_to(&parts, lsn));
        }
        for (from, to) in [(0, 9), (4, 9), (9, 9), (10, 20), (15, 20), (20, 20), (25, 25)] {
            assert_eq!(Lsn::count(covered_to(&parts, Lsn::new(from))), to, "from {from}");
        }
    }
}
