//! Rounds of eviction policies, as laid out in the memory of a guest. `ops/docs/use/plugins-evict.md` describes the
//! interface.
//! Accepts only valid results: known verdicts, existing queues and finite scores.
//!
//! ```text
//!   round: now_millis u64, queue_bytes u64 x 8, queue u32, count u32, then each key:
//!   key:   state u64, score f64, bytes u32, uses u32, hits u32, idle_millis u32, age_millis u32, ttl_millis u32, verdict u32, is_new u32
//! ```

use tenure_types::{EVICTION_QUEUES, EvictionRound, JudgedKey, PolicyKind, Verdict};

use crate::Fault;

/// Maximum number of keys in a round.
pub const JUDGED_KEYS_MAX: usize = 64;

/// Size of a full round in bytes.
pub const ROUND_BYTES: usize = HEAD_BYTES + JUDGED_KEYS_MAX * KEY_BYTES;

const HEAD_BYTES: usize = 80;
const KEY_BYTES: usize = 48;
/// Offset of the queue number, by which a guest also requests the next queue.
const QUEUE_AT: usize = 72;

/// Codes of verdicts. Bits 8 to 15 hold the number of hits, bits 16 to 23 the target queue.
mod verdict {
    pub(super) const NONE: u8 = 0;
    pub(super) const EVICT: u8 = 1;
    pub(super) const EVICT_AND_REMEMBER: u8 = 2;
    pub(super) const KEEP: u8 = 3;
    pub(super) const MOVE: u8 = 4;
}

/// Writes a round into the memory that the guest reserved for it. Keys beyond [`JUDGED_KEYS_MAX`] are left out.
pub fn write_round(round: &EvictionRound, to: &mut [u8; ROUND_BYTES]) {
    let (head, keys) = to.split_at_mut(HEAD_BYTES);
    let count = round.keys.len().min(JUDGED_KEYS_MAX);
    let numbers = [round.now_millis].into_iter().chain(round.queue_bytes);
    for (to, number) in head.as_chunks_mut::<8>().0.iter_mut().zip(numbers) {
        *to = number.to_le_bytes();
    }
    let last = u64::from(round.queue) | (count as u64) << 32;
    if let Some(to) = head.last_chunk_mut() {
        *to = last.to_le_bytes();
    }
    for (to, key) in keys.as_chunks_mut::<KEY_BYTES>().0.iter_mut().zip(&round.keys) {
        let pair = |low: u32, high: u32| u64::from(low) | u64::from(high) << 32;
        let words = [
            key.state,
            key.score.to_bits(),
            pair(key.bytes, key.uses),
            pair(key.hits, key.idle_millis),
            pair(key.age_millis, key.ttl_millis),
            pair(0, key.is_new.into()),
        ];
        for (to, word) in to.as_chunks_mut::<8>().0.iter_mut().zip(words) {
            *to = word.to_le_bytes();
        }
    }
}

/// Reads the results of the guest into `round`: the state of each key, and its score or its verdict. For queue policies
/// also the queue to show next.
pub fn read_answers(from: &[u8; ROUND_BYTES], kind: PolicyKind, round: &mut EvictionRound) -> Result<(), Fault> {
    let (_, keys) = from.split_at(HEAD_BYTES);
    for (from, key) in keys.as_chunks::<KEY_BYTES>().0.iter().zip(&mut round.keys) {
        let mut words = from.as_chunks::<8>().0.iter().map(|word| u64::from_le_bytes(*word));
        key.state = words.next().unwrap_or(0);
        key.score = f64::from_bits(words.next().unwrap_or(0));
        let [code, hits, to, ..] = words.next_back().unwrap_or(0).to_le_bytes();
        key.verdict = match code {
            _ if kind == PolicyKind::Scorer => Verdict::None,
            verdict::NONE => Verdict::None,
            verdict::EVICT => Verdict::Evict { remember: false },
            verdict::EVICT_AND_REMEMBER => Verdict::Evict { remember: true },
            verdict::KEEP => Verdict::Keep { hits },
            verdict::MOVE if usize::from(to) < EVICTION_QUEUES => Verdict::Move { to, hits },
            _ => {
                return Err(Fault::Nonsense {
                    what: "a verdict that does not exist",
                });
            }
        };
    }
    match kind {
        PolicyKind::Scorer => {
            let is_number = |key: &JudgedKey| key.score.is_finite();
            round.keys.iter().all(is_number).then_some(()).ok_or(Fault::Nonsense {
                what: "a score that is not a finite number",
            })
        }
        PolicyKind::Queue => {
            let shown = round.queue;
            let queue = from.get(QUEUE_AT..).and_then(|from| from.first_chunk());
            round.queue = queue.map_or(shown, |queue| u32::from_le_bytes(*queue));
            let is_queue = usize::try_from(round.queue).is_ok_and(|queue| queue < EVICTION_QUEUES);
            let has_judged = round.keys.first().is_some_and(|key| key.verdict != Verdict::None);
            if !is_queue {
                return Err(Fault::Nonsense {
                    what: "a queue that does not exist",
                });
            }
            let has_decided = has_judged || round.queue != shown;
            has_decided.then_some(()).ok_or(Fault::Nonsense { what: "no verdict" })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn round() -> EvictionRound {
        let key = JudgedKey {
            state: 7,
            bytes: 100,
            uses: 3,
            hits: 2,
            idle_millis: 50,
            age_millis: 60,
            ttl_millis: 70,
            is_new: true,
            ..JudgedKey::default()
        };
        EvictionRound {
            now_millis: 1,
            queue_bytes: [10, 20, 0, 0, 0, 0, 0, 80],
            queue: 1,
            keys: vec![key; 2],
        }
    }

    fn written() -> [u8; ROUND_BYTES] {
        let mut bytes = [0; ROUND_BYTES];
        write_round(&round(), &mut bytes);
        bytes
    }

    #[test]
    fn the_layout_of_a_round_matches_the_manual() {
        let bytes = written();
        let word = |at: usize| u32::from_le_bytes(*bytes[at..].first_chunk().unwrap());
        let head = [0, 8, 16, 64, 72, 76].map(word);
        assert_eq!(head, [1, 10, 20, 80, 1, 2]);
        let second = [0, 16, 20, 24, 28, 32, 36, 40, 44].map(|at| word(80 + 48 + at));
        assert_eq!(second, [7, 100, 3, 2, 50, 60, 70, 0, 1]);
    }

    #[test]
    fn invalid_verdicts_and_queues_are_refused() {
        let answer = |verdict: u32, queue: u32| {
            let (mut bytes, mut round) = (written(), round());
            bytes[120..124].copy_from_slice(&verdict.to_le_bytes());
            bytes[72..76].copy_from_slice(&queue.to_le_bytes());
            read_answers(&bytes, PolicyKind::Queue, &mut round).map(|()| (round.keys[0].verdict, round.queue))
        };
        assert_eq!(answer(1, 1), Ok((Verdict::Evict { remember: false }, 1)));
        assert_eq!(answer(2, 1), Ok((Verdict::Evict { remember: true }, 1)));
        assert_eq!(answer(0x0503, 1), Ok((Verdict::Keep { hits: 5 }, 1)));
        assert_eq!(answer(0x07_0104, 1), Ok((Verdict::Move { to: 7, hits: 1 }, 1)));
        assert_eq!(answer(0, 0), Ok((Verdict::None, 0)), "requests another queue");
        for (verdict, queue, what) in [
            (0, 1, "no verdict"),
            (5, 1, "a verdict that does not exist"),
            (0x08_0004, 1, "a verdict that does not exist"),
            (1, 8, "a queue that does not exist"),
        ] {
            assert_eq!(answer(verdict, queue), Err(Fault::Nonsense { what }));
        }
    }

    #[test]
    fn scores_must_be_finite() {
        for (score, is_valid) in [(1.5, true), (-0.0, true), (f64::NAN, false), (f64::INFINITY, false)] {
            let (mut bytes, mut round) = (written(), round());
            bytes[88..96].copy_from_slice(&score.to_le_bytes());
            assert_eq!(
                read_answers(&bytes, PolicyKind::Scorer, &mut round).is_ok(),
                is_valid,
                "{score}"
            );
        }
    }
}
