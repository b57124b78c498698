//! LMOVE, RPOPLPUSH and LMOVEM, which move elements from one list to another, and BLMOVE, BRPOPLPUSH and BLMOVEM, which wait for them.
//! The effect doesn't carry the elements, which may be long: a replica has them.

use super::pop::parse_end;
use crate::command::{Call, Command, newer, specs};
use crate::commands::{Steps, parse_timeout};
use crate::number::natural;
use crate::{Args, CommandError, Effect, List, ListEnd};

pub(super) const LMOVE: Command = Command::new(
    specs::LMOVE.doc(
        "Moves an element from one end of a list to one end of another. Returns the element.",
        "O(1)",
    ),
    |call| shift(call, parse_ends(call.args)?, None).map(drop),
);

pub(super) const RPOPLPUSH: Command = Command::new(
    specs::RPOPLPUSH.doc(
        "Moves the last element of a list to the start of another. Returns the element. LMOVE does the same.",
        "O(1)",
    ),
    |call| shift(call, (ListEnd::Right, ListEnd::Left), None).map(drop),
);

pub(super) const BLMOVE: Command = Command::new(
    specs::BLMOVE.doc(
        "Moves an element from one end of a list to one end of another. Waits for one if the list is empty.",
        "O(1)",
    ),
    |call| blocking_shift(call, parse_ends(call.args)?, 5, None),
);

pub(super) const BRPOPLPUSH: Command = Command::new(
    specs::BRPOPLPUSH.doc(
        "Moves the last element of a list to the start of another. Waits for one if the list is empty. BLMOVE does the same.",
        "O(1)",
    ),
    |call| blocking_shift(call, (ListEnd::Right, ListEnd::Left), 3, None),
);

pub(super) const LMOVEM: Command = Command::new(
    newer::LMOVEM.doc(
        "Moves elements from one end of a list to one end of another. Returns them.",
        "O(N) for N elements moved",
    ),
    |call| shift(call, parse_ends(call.args)?, Some(Batch::parse(call.args.from(5))?)).map(drop),
);

pub(super) const BLMOVEM: Command = Command::new(
    newer::BLMOVEM.doc(
        "Moves elements from one end of a list to one end of another. Waits until there are enough.",
        "O(N) for N elements moved",
    ),
    |call| blocking_shift(call, parse_ends(call.args)?, 5, Some(Batch::parse(call.args.from(6))?)),
);

/// End from which elements are taken, and end at which they are put.
type Ends = (ListEnd, ListEnd);

fn parse_ends(args: Args<'_>) -> Result<Ends, CommandError> {
    parse_end(&args[3]).zip(parse_end(&args[4])).ok_or(CommandError::Syntax)
}

/// Arguments `[COUNT|EXACTLY NUMBER OBO|BULK]`.
#[derive(Clone, Copy)]
struct Batch {
    min: usize,
    max: usize,
    /// OBO: the elements are pushed in the order in which they were popped. Otherwise they keep their order.
    is_one_by_one: bool,
}

impl Batch {
    const ONE: Self = Self {
        min: 1,
        max: 1,
        is_one_by_one: false,
    };

    fn parse(args: Args<'_>) -> Result<Self, CommandError> {
        let is = |at, word: &[u8]| args[at].eq_ignore_ascii_case(word);
        match args.len() {
            0 => Ok(Self::ONE),
            3 if (is(0, b"COUNT") || is(0, b"EXACTLY")) && (is(2, b"OBO") || is(2, b"BULK")) => {
                let max = natural(&args[1])
                    .filter(|count| *count > 0)
                    .ok_or(CommandError::CountNotPositive)?;
                let (min, is_one_by_one) = (if is(0, b"COUNT") { 1 } else { max }, is(2, b"OBO"));
                Ok(Self {
                    min,
                    max,
                    is_one_by_one,
                })
            }
            _ => Err(CommandError::Syntax),
        }
    }
}

fn blocking_shift(
    call: &mut Call<'_>,
    ends: Ends,
    timeout_at: usize,
    batch: Option<Batch>,
) -> Result<(), CommandError> {
    let timeout = parse_timeout(&call.args[timeout_at])?;
    if !shift(call, ends, batch)? {
        call.wait_for::<List>(1..2, timeout);
    }
    Ok(())
}

/// Returns whether there were enough elements to move. Replies null if not, and otherwise with an array for a batch.
fn shift(call: &mut Call<'_>, (taken, put): Ends, batch: Option<Batch>) -> Result<bool, CommandError> {
    let (from, to) = (&call.args[1], &call.args[2]);
    let Batch {
        min,
        max,
        is_one_by_one,
    } = batch.unwrap_or(Batch::ONE);
    let Some(list) = call.image.get::<&List>(from)?.filter(|list| list.len() >= min) else {
        match batch {
            Some(_) => call.reply.null_array(),
            None => call.reply.null(),
        }
        return Ok(false);
    };
    let count = max.min(list.len());
    Steps::new().spend(count)?;
    let is_reversed = is_one_by_one && taken == put && count > 1;
    if batch.is_some() {
        call.reply.array(count);
    }
    let elements = list.range(taken.places(count, list.len()));
    match is_reversed {
        true => elements.rev().for_each(|element| call.reply.bulk(element)),
        false => elements.for_each(|element| call.reply.bulk(element)),
    }
    call.reply.check_length()?;
    // Elements that keep their positions are not a change.
    let stays = from == to && !is_reversed && (taken == put || list.len() == count);
    // Fails if there is a value of another type. The reply is discarded then.
    call.image.get::<&List>(to)?;
    if stays {
        call.image.notify(put.push_event(), to);
        call.image.notify(taken.pop_event(), from);
    } else if count == 1 {
        call.image.write(Effect::MoveElement { from, to, taken, put })?;
    } else {
        let count = count as u64;
        call.image.write(Effect::MoveElements {
            from,
            to,
            taken,
            put,
            count,
            is_reversed,
        })?;
    }
    Ok(true)
}
