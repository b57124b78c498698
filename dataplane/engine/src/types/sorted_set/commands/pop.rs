//! ZPOPMIN, ZPOPMAX, ZMPOP, and BZPOPMIN, BZPOPMAX, BZMPOP, which wait for a member.

use super::interval::reversed;
use super::remove::remove_ranks;
use crate::command::{Call, Command, specs};
use crate::commands::{MultiPop, Shape, parse_timeout};
use crate::number::natural;
use crate::{Args, CommandError, Image, Protocol, Reply, SortedSet};

pub(super) const ZPOPMIN: Command = Command::new(
    specs::ZPOPMIN.doc(
        "Removes and returns the members with the lowest scores.",
        "O(M*log(N)) for N members, M of them returned",
    ),
    |call| pop_of_one(call, End::Min),
);

pub(super) const ZPOPMAX: Command = Command::new(
    specs::ZPOPMAX.doc(
        "Removes and returns the members with the highest scores.",
        "O(M*log(N)) for N members, M of them returned",
    ),
    |call| pop_of_one(call, End::Max),
);

fn pop_of_one(call: &mut Call<'_>, end: End) -> Result<(), CommandError> {
    let args = call.args;
    if args.len() > 3 {
        return Err(CommandError::Syntax);
    }
    let count = match args.get(2) {
        Some(text) => Some(natural(text).ok_or(CommandError::NotPositive)?),
        None => None,
    };
    let is_there = call.image.get::<&SortedSet>(&args[1])?.is_some();
    if !is_there || count == Some(0) {
        call.reply.array(0);
        return Ok(());
    }
    // Without a count the reply has no pairs, even in RESP3.
    let protocol = count.map_or(Protocol::Resp2, |_| call.reply.protocol());
    let shape = Shape::of(true, protocol);
    pop(call.image, call.reply, &args[1], end, count.unwrap_or(1), Some(shape))
}

pub(super) const ZMPOP: Command = Command::new(
    specs::ZMPOP.doc(
        "Removes and returns members of the first sorted set that isn't empty.",
        "O(K)+O(M*log(N)) for K keys and N members, M of them returned",
    ),
    |call| {
        let asked = MultiPop::parse(call.args, End::parse)?;
        pop_many(call, &asked).map(drop)
    },
);

pub(super) const BZPOPMIN: Command = Command::new(
    specs::BZPOPMIN.doc(
        "Removes and returns the member with the lowest score. Waits for one if all sorted sets are empty.",
        "O(log(N)) for N members",
    ),
    |call| blocking_pop(call, End::Min),
);

pub(super) const BZPOPMAX: Command = Command::new(
    specs::BZPOPMAX.doc(
        "Removes and returns the member with the highest score. Waits for one if all sorted sets are empty.",
        "O(log(N)) for N members",
    ),
    |call| blocking_pop(call, End::Max),
);

fn blocking_pop(call: &mut Call<'_>, end: End) -> Result<(), CommandError> {
    let last = call.args.len() - 1;
    let timeout = parse_timeout(&call.args[last])?;
    match first_of(call.image, call.args.up_to(last).from(1))? {
        Some(key) => {
            call.reply.array(3);
            call.reply.bulk(key);
            pop(call.image, call.reply, key, end, 1, None)
        }
        None => {
            call.reply.null_array();
            call.wait_for::<SortedSet>(1..last, timeout);
            Ok(())
        }
    }
}

pub(super) const BZMPOP: Command = Command::new(
    specs::BZMPOP.doc(
        "Removes and returns members of the first sorted set that isn't empty. Waits if all are.",
        "O(K)+O(M*log(N)) for K keys and N members, M of them returned",
    ),
    |call| {
        let asked = MultiPop::parse(call.args.from(1), End::parse)?;
        let timeout = parse_timeout(&call.args[1])?;
        if !pop_many(call, &asked)? {
            call.wait_for::<SortedSet>(3..3 + asked.keys.len(), timeout);
        }
        Ok(())
    },
);

/// Pops from the first sorted set that exists, and returns whether there is one. Replies null if not.
fn pop_many(call: &mut Call<'_>, asked: &MultiPop<'_, End>) -> Result<bool, CommandError> {
    let Some(key) = first_of(call.image, asked.keys)? else {
        call.reply.null_array();
        return Ok(false);
    };
    call.reply.array(2);
    call.reply.bulk(key);
    pop(call.image, call.reply, key, asked.end, asked.count, Some(Shape::Pairs))?;
    Ok(true)
}

/// The first of the keys that holds a sorted set.
fn first_of<'a>(image: &mut Image, keys: Args<'a>) -> Result<Option<&'a [u8]>, CommandError> {
    for key in keys.iter() {
        if image.get::<&SortedSet>(key)?.is_some() {
            return Ok(Some(key));
        }
    }
    Ok(None)
}

/// End of a sorted set from which elements are removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum End {
    Min,
    Max,
}

impl End {
    fn parse(word: &[u8]) -> Option<Self> {
        match word.to_ascii_uppercase().as_slice() {
            b"MIN" => Some(Self::Min),
            b"MAX" => Some(Self::Max),
            _ => None,
        }
    }
}

/// Removes and replies elements, the outermost first. Without a shape the caller has begun the array for a member and its score.
fn pop(
    image: &mut Image,
    reply: &mut dyn Reply,
    key: &[u8],
    end: End,
    count: usize,
    shape: Option<Shape>,
) -> Result<(), CommandError> {
    let Some(set) = image.get::<&SortedSet>(key)? else {
        return Ok(());
    };
    let len = set.len();
    let ranks = 0..count.min(len);
    let (ranks, event) = match end {
        End::Min => (ranks, "zpopmin"),
        End::Max => (reversed(&ranks, len), "zpopmax"),
    };
    if let Some(shape) = shape {
        shape.header(reply, ranks.len());
    }
    let shape = shape.unwrap_or(Shape::Flat);
    let elements = set.range(ranks.clone());
    let put = |element| shape.put_scored(reply, element);
    match end {
        End::Min => elements.for_each(put),
        End::Max => elements.rev().for_each(put),
    }
    reply.check_length()?;
    remove_ranks(image, event, key, &ranks, len)
}
