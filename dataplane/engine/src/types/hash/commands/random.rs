//! HRANDFIELD: random fields.
//! A reply is no longer than the hash, or than [`REPEATED_BYTES_MAX`] if fields may repeat.

use std::collections::BTreeSet;

use super::live::Live;
use crate::command::{Call, Command, specs};
use crate::commands::{FRAME_BYTES, REPEATED_BYTES_MAX, Shape, parse_options};
use crate::{CommandError, HashField, Random, Reply};

/// Number of expired fields in a row after which a command stops drawing at random, and reads fields in their order.
const MISSES_MAX: usize = 64;

/// Maximum number of fields that it reads then, unless more were requested. So it may find none in a large hash with nearly all of them
/// expired, as in Valkey.
const READ_MAX: usize = 8 << 10;

pub(super) const HRANDFIELD: Command = Command::new(
    specs::HRANDFIELD.doc(
        "Returns random fields. With a negative count, fields may repeat.",
        "O(N) for N fields returned",
    ),
    hrandfield,
);

fn hrandfield(call: &mut Call<'_>) -> Result<(), CommandError> {
    if call.args.len() == 2 {
        let picked = Draws::of(Live::of(call.image, &call.args[1])?).next(call.random);
        call.reply.bulk_or_null(picked.map(|field| field.name));
        return Ok(());
    }
    let (count, with_values) = parse_options(call.args, b"withvalues")?;
    let shape = Shape::of(with_values, call.reply.protocol());
    let mut draws = Draws::of(Live::of(call.image, &call.args[1])?);
    let picks = usize::try_from(count.unsigned_abs()).unwrap_or(usize::MAX);
    if count < 0 && draws.next(call.random).is_some() {
        return repeated(draws, picks, call.random, shape, call.reply);
    }
    let picked = distinct(draws, picks, call.random);
    shape.header(call.reply, picked.len());
    for field in picked {
        shape.put(call.reply, field.name, |reply| reply.bulk(field.value));
    }
    Ok(())
}

/// Source of random fields that are not expired.
struct Draws<'a> {
    hash: Live<'a>,
    /// Fields that are not expired, once it has turned out that they are few.
    listed: Option<Vec<HashField<'a>>>,
}

impl<'a> Draws<'a> {
    fn of(hash: Live<'a>) -> Self {
        Self { hash, listed: None }
    }

    /// Returns a random field, or `None` if there is none. All are equally likely.
    fn next(&mut self, random: &mut Random) -> Option<HashField<'a>> {
        if self.listed.is_none() {
            let mut drawn = (0..MISSES_MAX).map_while(|_| self.hash.stored.random(random));
            if let Some(field) = drawn.find(|field| self.hash.has(field)) {
                return Some(field);
            }
        }
        let listed = self.listed.get_or_insert_with(|| first(self.hash, READ_MAX).collect());
        (!listed.is_empty()).then(|| listed[random.below(listed.len())])
    }
}

fn repeated(
    mut draws: Draws<'_>,
    picks: usize,
    random: &mut Random,
    shape: Shape,
    reply: &mut dyn Reply,
) -> Result<(), CommandError> {
    let frames = picks.saturating_mul(FRAME_BYTES);
    let mut room = REPEATED_BYTES_MAX.checked_sub(frames).ok_or(CommandError::OutOfRange)?;
    shape.header(reply, picks);
    for _ in 0..picks {
        let HashField { name, value, .. } = draws.next(random).unwrap_or_default();
        let bytes = name.len() + if shape == Shape::Names { 0 } else { value.len() };
        room = room.checked_sub(bytes).ok_or(CommandError::OutOfRange)?;
        shape.put(reply, name, |reply| reply.bulk(value));
    }
    Ok(())
}

/// Returns `picks` random fields, each at most once, or all fields if there are fewer.
fn distinct<'a>(mut draws: Draws<'a>, picks: usize, random: &mut Random) -> Vec<HashField<'a>> {
    let hash = draws.hash;
    if picks < hash.stored.len() / 3 {
        // Less than every third draw repeats a field, unless many are expired.
        let mut seen = BTreeSet::new();
        let drawn = (0..2 * picks + MISSES_MAX).map_while(|_| draws.next(random));
        let picked: Vec<_> = drawn.filter(|field| seen.insert(field.name)).take(picks).collect();
        if picked.len() == picks {
            return picked;
        }
    }
    // Takes each field with the probability that the remaining picks and fields give. If many are wanted, these are all fields.
    let read = picks.saturating_mul(3).saturating_add(READ_MAX);
    let (mut left, mut wanted) = (first(hash, read).count(), picks);
    let take = |_: &HashField<'_>| {
        let take = random.below(left) < wanted;
        left -= 1;
        wanted -= usize::from(take);
        take
    };
    first(hash, read).filter(take).collect()
}

/// Returns those of the first `count` stored fields that are not expired.
fn first(hash: Live<'_>, count: usize) -> impl Iterator<Item = HashField<'_>> {
    hash.stored.fields().take(count).filter(move |field| hash.has(field))
}
