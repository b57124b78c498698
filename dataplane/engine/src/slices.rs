//! Payloads of log records: the effects of one or more turns, or a slice of effects that are too large for one record.
//! Guarantees that a reader gets the effects of a turn when it reads the last slice, and none of them before. If a fence has cut off a
//! turn, every reader drops its slices when the next turn begins. An incomplete turn without a fence behind it is an error, and so is a
//! slice whose turn did not begin.
//! Leaves to the log: to return the records in order, each once, and none of an older epoch after a fence.
//!
//! ```text
//!   payload = effects                                                   255 and 254 are not tags of effects
//!           | 255, total bytes of all slices (8, little endian), first slice
//!           | 254, next slice                                           the last one completes the total
//! ```

use std::borrow::Cow;

use bytes::Bytes;
use tenure_types::Epoch;

use crate::{Effect, EffectError, Effects, MetadataChange};

/// Version of payloads and effects. An engine reads those of its own version and of older ones. Versions 1 to 3 were never released, and
/// cannot be read.
pub const PAYLOAD_VERSION: u16 = 12;

/// Maximum bytes of effects in one record. Other writers of the log wait while a record is written to disk: with 1 MiB, a small write next
/// to large ones took twice as long.
pub const SLICE_BYTES_MAX: usize = 256 << 10;

/// Maximum bytes of effects in a turn. The limits of requests and transactions keep every turn below it.
pub const TURN_BYTES_MAX: u64 = 8 << 30;

/// Tags of slices, which no effect has.
const FIRST: u8 = 255;
const NEXT: u8 = 254;

/// Bytes before the first slice.
const HEAD_BYTES: usize = 9;

/// Effects that are being divided into payloads.
#[derive(Debug)]
pub struct Slicing {
    effects: Bytes,
    /// Bytes that are in payloads already.
    taken: usize,
    slice_bytes_max: usize,
}

impl Slicing {
    /// Divides the effects since the last record. `slice_bytes_max` is [`SLICE_BYTES_MAX`] except in tests.
    pub fn of(effects: Vec<u8>, slice_bytes_max: usize) -> Self {
        Self {
            effects: effects.into(),
            taken: 0,
            slice_bytes_max,
        }
    }

    /// Whether no payload was returned yet.
    pub fn is_to_begin(&self) -> bool {
        self.taken == 0
    }

    /// Bytes that are not in a payload yet.
    pub fn bytes_left(&self) -> usize {
        self.effects.len() - self.taken
    }

    /// Returns the payload of the next record, or `None` if all effects are in payloads.
    pub fn next_payload(&mut self) -> Option<Bytes> {
        let left = self.effects.slice(self.taken..);
        if left.is_empty() {
            return None;
        }
        let is_first = self.taken == 0;
        if is_first && left.len() <= self.slice_bytes_max {
            self.taken = left.len();
            return Some(left);
        }
        let slice = left.get(..self.slice_bytes_max).unwrap_or(&left);
        let mut payload = Vec::with_capacity(HEAD_BYTES + slice.len());
        if is_first {
            payload.push(FIRST);
            // 64 bits on every machine.
            payload.extend_from_slice(&(self.effects.len() as u64).to_le_bytes());
        } else {
            payload.push(NEXT);
        }
        payload.extend_from_slice(slice);
        self.taken += slice.len();
        Some(payload.into())
    }
}

/// Whether a record begins a turn. If so, the data before it is complete.
pub fn begins_turn(payload: &[u8]) -> bool {
    payload.first() != Some(&NEXT)
}

/// Returns the plan of the seal in a record. A seal is the only change in its record.
pub fn seal_in(payload: &[u8]) -> Option<u64> {
    let first = Effects::of(payload).find(|effect| !matches!(effect, Ok(Effect::Select { .. })));
    let Some(Ok(Effect::Metadata(MetadataChange::Seal { plan }))) = first else {
        return None;
    };
    Some(plan)
}

/// Turn whose last slice was not read yet.
#[derive(Debug)]
pub(crate) struct OpenTurn {
    epoch: Epoch,
    /// Total bytes of all slices.
    bytes: usize,
    effects: Vec<u8>,
}

impl OpenTurn {
    /// Bytes of the slices that were read.
    pub(crate) fn read_bytes(&self) -> usize {
        self.effects.len()
    }
}

/// Reads the payload of a record of this epoch. Returns the effects of complete turns. A slice is appended to `open`, and `None` is
/// returned until the last one is read.
pub(crate) fn read<'p>(
    open: &mut Option<OpenTurn>,
    epoch: Epoch,
    payload: &'p [u8],
) -> Result<Option<Cow<'p, [u8]>>, EffectError> {
    if begins_turn(payload) && open.take().is_some_and(|cut| cut.epoch == epoch) {
        return Err(EffectError::TurnNotWhole);
    }
    let slice = match payload {
        [FIRST, rest @ ..] => {
            let (turn, slice) = begin(epoch, rest)?;
            *open = Some(turn);
            slice
        }
        [NEXT, slice @ ..] => slice,
        whole => return Ok(Some(Cow::Borrowed(whole))),
    };
    let turn = open.as_mut().filter(|turn| turn.epoch == epoch);
    let turn = turn.ok_or(EffectError::SliceWithoutTurn)?;
    turn.effects.extend_from_slice(slice);
    if turn.effects.len() < turn.bytes {
        return Ok(None);
    }
    // If there are more bytes than announced, decoding the effects fails.
    Ok(open.take().map(|whole| Cow::Owned(whole.effects)))
}

/// Begins a turn from the bytes after the tag. Returns it with its first slice.
fn begin(epoch: Epoch, bytes: &[u8]) -> Result<(OpenTurn, &[u8]), EffectError> {
    let head = bytes.split_first_chunk::<8>();
    let (length, slice) = head.ok_or(EffectError::Truncated { at: bytes.len() + 1 })?;
    let length = u64::from_le_bytes(*length);
    let bytes = usize::try_from(length).ok().filter(|_| length <= TURN_BYTES_MAX);
    let bytes = bytes.ok_or(EffectError::TurnTooLarge { bytes: length })?;
    let turn = OpenTurn {
        epoch,
        bytes,
        effects: Vec::with_capacity(bytes.min(SLICE_BYTES_MAX)),
    };
    Ok((turn, slice))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const SLICE_BYTES: usize = 100;

    fn payloads(effects: &[u8]) -> Vec<Bytes> {
        let mut slicing = Slicing::of(effects.to_vec(), SLICE_BYTES);
        std::iter::from_fn(|| slicing.next_payload()).collect()
    }

    /// Reads payloads of these epochs in order. Returns the effects of the complete turns.
    fn read_all(payloads: &[(u64, &Bytes)]) -> Result<Vec<Vec<u8>>, EffectError> {
        let (mut open, mut turns) = (None, Vec::new());
        for (epoch, payload) in payloads {
            let turn = read(&mut open, Epoch::new(*epoch), payload)?;
            turns.extend(turn.map(Cow::into_owned));
        }
        Ok(turns)
    }

    /// Returns this many bytes. The first one is the tag of an effect.
    fn effects(bytes: usize) -> Vec<u8> {
        (1..=u8::MAX).cycle().take(bytes).collect()
    }

    #[test]
    fn what_fits_a_record_is_carried_as_it_stands() {
        let whole = effects(SLICE_BYTES);
        assert_eq!(payloads(&whole), [whole]);
        assert!(payloads(&[]).is_empty());
    }

    /// The log contains such bytes. If this test fails, stored streams can no longer be read.
    #[test]
    fn stored_slices_do_not_change() {
        let carried = payloads(&effects(2 * SLICE_BYTES + 1));
        assert_eq!(carried[0][..11], [255, 201, 0, 0, 0, 0, 0, 0, 0, 1, 2]);
        assert_eq!(carried[1][..3], [254, 101, 102]);
        assert_eq!(carried[2][..], [254, 201]);
    }

    #[test]
    fn a_fence_cuts_a_turn_off_and_nothing_else_may() {
        let (large, small) = (payloads(&effects(3 * SLICE_BYTES)), payloads(&effects(5)));
        let [first, second, third] = [0, 1, 2].map(|at| &large[at]);
        let small = &small[0];
        let whole = |turns: &[usize]| -> Result<Vec<Vec<u8>>, EffectError> {
            Ok(turns.iter().map(|bytes| effects(*bytes)).collect())
        };
        let cases = [
            (vec![(1, first), (1, second), (2, small)], whole(&[5])),
            (
                vec![(1, first), (2, first), (2, second), (2, third)],
                whole(&[3 * SLICE_BYTES]),
            ),
            (vec![(1, first), (1, second)], whole(&[])),
            (vec![(1, first), (1, small)], Err(EffectError::TurnNotWhole)),
            (vec![(1, first), (1, first)], Err(EffectError::TurnNotWhole)),
            (vec![(1, first), (2, second)], Err(EffectError::SliceWithoutTurn)),
            (vec![(1, small), (1, second)], Err(EffectError::SliceWithoutTurn)),
        ];
        for (number, (carried, expected)) in cases.into_iter().enumerate() {
            assert_eq!(read_all(&carried), expected, "case {number}");
        }
    }

    #[test]
    fn no_memory_is_taken_for_a_turn_that_there_cannot_be() {
        let payload = [&[FIRST][..], &u64::MAX.to_le_bytes(), b"x"].concat();
        let cases = [
            (&payload[..], EffectError::TurnTooLarge { bytes: u64::MAX }),
            (&payload[..5], EffectError::Truncated { at: 5 }),
        ];
        for (payload, error) in cases {
            assert_eq!(read(&mut None, Epoch::new(3), payload), Err(error));
        }
    }

    proptest! {
        #[test]
        fn what_was_sliced_is_put_together_again(sizes in prop::collection::vec(1..5 * SLICE_BYTES, 1..4)) {
            let turns: Vec<_> = sizes.iter().map(|bytes| effects(*bytes)).collect();
            let carried: Vec<_> = turns.iter().flat_map(|turn| payloads(turn)).collect();
            prop_assert!(carried.iter().all(|payload| payload.len() <= HEAD_BYTES + SLICE_BYTES));
            let carried: Vec<_> = carried.iter().map(|payload| (3, payload)).collect();
            prop_assert_eq!(read_all(&carried), Ok(turns));
        }
    }
}
