//! LMOVE and RPOPLPUSH, which move an element from one list to another, and BLMOVE and BRPOPLPUSH, which wait for one.
//! The effect doesn't carry the element, which may be long: a replica has it.

use super::pop::parse_end;
use crate::command::{Call, Command, specs};
use crate::commands::parse_timeout;
use crate::{CommandError, Effect, List, ListEnd};

pub(super) const LMOVE: Command = Command::new(
    specs::LMOVE.doc(
        "Moves an element from one end of a list to one end of another. Returns the element.",
        "O(1)",
    ),
    |call| {
        let ends = parse_end(&call.args[3]).zip(parse_end(&call.args[4]));
        let (taken, put) = ends.ok_or(CommandError::Syntax)?;
        shift(call, taken, put).map(drop)
    },
);

pub(super) const RPOPLPUSH: Command = Command::new(
    specs::RPOPLPUSH.doc(
        "Moves the last element of a list to the start of another. Returns the element. LMOVE does the same.",
        "O(1)",
    ),
    |call| shift(call, ListEnd::Right, ListEnd::Left).map(drop),
);

pub(super) const BLMOVE: Command = Command::new(
    specs::BLMOVE.doc(
        "Moves an element from one end of a list to one end of another. Waits for one if the list is empty.",
        "O(1)",
    ),
    |call| {
        let ends = parse_end(&call.args[3]).zip(parse_end(&call.args[4]));
        let (taken, put) = ends.ok_or(CommandError::Syntax)?;
        blocking_shift(call, taken, put)
    },
);

pub(super) const BRPOPLPUSH: Command = Command::new(
    specs::BRPOPLPUSH.doc(
        "Moves the last element of a list to the start of another. Waits for one if the list is empty. BLMOVE does the same.",
        "O(1)",
    ),
    |call| blocking_shift(call, ListEnd::Right, ListEnd::Left),
);

fn blocking_shift(call: &mut Call<'_>, taken: ListEnd, put: ListEnd) -> Result<(), CommandError> {
    let timeout = parse_timeout(&call.args[call.args.len() - 1])?;
    if !shift(call, taken, put)? {
        call.wait_for::<List>(1..2, timeout);
    }
    Ok(())
}

/// Returns whether there was an element to move. Replies null if not.
fn shift(call: &mut Call<'_>, taken: ListEnd, put: ListEnd) -> Result<bool, CommandError> {
    let (from, to) = (&call.args[1], &call.args[2]);
    let Some(list) = call.image.get::<&List>(from)? else {
        call.reply.null();
        return Ok(false);
    };
    let place = taken.places(1, list.len()).start;
    call.reply.bulk(list.get(place).unwrap_or_default());
    call.reply.check_length()?;
    // An element that keeps its position is not a change.
    let stays = from == to && (taken == put || list.len() == 1);
    // Fails if there is a value of another type. The reply is discarded then.
    call.image.get::<&List>(to)?;
    if stays {
        call.image.notify(put.push_event(), to);
        call.image.notify(taken.pop_event(), from);
    } else {
        call.image.write(Effect::MoveElement { from, to, taken, put });
    }
    Ok(true)
}
