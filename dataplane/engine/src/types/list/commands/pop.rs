//! LPOP, RPOP, LMPOP, and BLPOP, BRPOP, BLMPOP, which wait for an element.

use super::removal;
use crate::command::{Call, Command, specs};
use crate::commands::{MultiPop, parse_timeout};
use crate::number::natural;
use crate::{Args, CommandError, List, ListEnd};

pub(super) const LPOP: Command = Command::new(
    specs::LPOP.doc(
        "Removes and returns the first elements.",
        "O(N) for N elements returned",
    ),
    |call| pop_of_one(call, "lpop", ListEnd::Left),
);

pub(super) const RPOP: Command = Command::new(
    specs::RPOP.doc("Removes and returns the last elements.", "O(N) for N elements returned"),
    |call| pop_of_one(call, "rpop", ListEnd::Right),
);

fn pop_of_one(call: &mut Call<'_>, name: &str, end: ListEnd) -> Result<(), CommandError> {
    let args = call.args;
    if args.len() > 3 {
        return Err(CommandError::WrongArity {
            command: name.to_owned(),
        });
    }
    let count = match args.get(2) {
        Some(text) => Some(natural(text).ok_or(CommandError::NotPositive)?),
        None => None,
    };
    if pop(call, &args[1], end, count, None)? {
        return Ok(());
    }
    match count {
        Some(_) => call.reply.null_array(),
        None => call.reply.null(),
    }
    Ok(())
}

pub(super) const LMPOP: Command = Command::new(
    specs::LMPOP.doc(
        "Removes and returns elements of the first list that isn't empty.",
        "O(K+N) for K keys and N elements returned",
    ),
    |call| {
        let asked = MultiPop::parse(call.args, parse_end)?;
        pop_first(call, asked.keys, asked.end, Some(asked.count)).map(drop)
    },
);

pub(super) const BLPOP: Command = Command::new(
    specs::BLPOP.doc(
        "Removes and returns the first element of a list. Waits for one if all lists are empty.",
        "O(N) for N keys",
    ),
    |call| blocking_pop(call, ListEnd::Left),
);

pub(super) const BRPOP: Command = Command::new(
    specs::BRPOP.doc(
        "Removes and returns the last element of a list. Waits for one if all lists are empty.",
        "O(N) for N keys",
    ),
    |call| blocking_pop(call, ListEnd::Right),
);

fn blocking_pop(call: &mut Call<'_>, end: ListEnd) -> Result<(), CommandError> {
    let last = call.args.len() - 1;
    let timeout = parse_timeout(&call.args[last])?;
    if !pop_first(call, call.args.up_to(last).from(1), end, None)? {
        call.wait_for::<List>(1..last, timeout);
    }
    Ok(())
}

pub(super) const BLMPOP: Command = Command::new(
    specs::BLMPOP.doc(
        "Removes and returns elements of the first list that isn't empty. Waits if all are.",
        "O(K+N) for K keys and N elements returned",
    ),
    |call| {
        let asked = MultiPop::parse(call.args.from(1), parse_end)?;
        let timeout = parse_timeout(&call.args[1])?;
        if !pop_first(call, asked.keys, asked.end, Some(asked.count))? {
            call.wait_for::<List>(3..3 + asked.keys.len(), timeout);
        }
        Ok(())
    },
);

/// Pops from the first list that exists, and returns whether there is one. Replies null if not.
fn pop_first(call: &mut Call<'_>, keys: Args<'_>, end: ListEnd, count: Option<usize>) -> Result<bool, CommandError> {
    for key in keys.iter() {
        if pop(call, key, end, count, Some(key))? {
            return Ok(true);
        }
    }
    call.reply.null_array();
    Ok(false)
}

/// Parses LEFT or RIGHT.
pub(super) fn parse_end(word: &[u8]) -> Option<ListEnd> {
    match word.to_ascii_uppercase().as_slice() {
        b"LEFT" => Some(ListEnd::Left),
        b"RIGHT" => Some(ListEnd::Right),
        _ => None,
    }
}

/// Replies with up to `count` elements, the outermost first, and removes them. Without a count, replies with a single element instead of an
/// array. If `name` is given, it precedes the elements. Returns `false` if there is no list.
fn pop(
    call: &mut Call<'_>,
    key: &[u8],
    end: ListEnd,
    count: Option<usize>,
    name: Option<&[u8]>,
) -> Result<bool, CommandError> {
    let Some(list) = call.image.get::<&List>(key)? else {
        return Ok(false);
    };
    let len = list.len();
    let places = end.places(count.unwrap_or(1), len);
    if let Some(name) = name {
        call.reply.array(2);
        call.reply.bulk(name);
    }
    if count.is_some() {
        call.reply.array(places.len());
    }
    let elements = list.range(places.clone());
    match end {
        ListEnd::Left => elements.for_each(|element| call.reply.bulk(element)),
        ListEnd::Right => elements.rev().for_each(|element| call.reply.bulk(element)),
    }
    call.reply.check_length()?;
    if !places.is_empty() {
        call.image
            .write_as(end.pop_event(), removal(key, end, places.len(), len))?;
    }
    Ok(true)
}
