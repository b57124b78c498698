//! LINSERT, LSET, LREM, LTRIM: insert, replace and remove elements in the middle of a list.

use super::removal;
use crate::command::{Call, Command, specs};
use crate::commands::Ranks;
use crate::event::Event;
use crate::number::integer;
use crate::{CommandError, Effect, List, ListChange, ListEnd};

pub(super) const LINSERT: Command = Command::new(
    specs::LINSERT.doc(
        "Inserts an element before or after another one. Returns the length of the list.",
        "O(N) for N elements up to the other one",
    ),
    linsert,
);

fn linsert(call: &mut Call<'_>) -> Result<(), CommandError> {
    let args = call.args;
    let (key, pivot, element) = (&args[1], &args[3], &args[4]);
    let further = match args[2].to_ascii_uppercase().as_slice() {
        b"BEFORE" => 0,
        b"AFTER" => 1,
        _ => return Err(CommandError::Syntax),
    };
    let Some(list) = call.image.get::<&List>(key)? else {
        call.reply.integer(0);
        return Ok(());
    };
    let len = list.len();
    let Some(found) = list.iter().position(|other| other == pivot) else {
        call.reply.integer(-1);
        return Ok(());
    };
    let index = (found + further) as u64;
    call.image
        .write(Effect::change(key, ListChange::Insert { index, element }))?;
    call.reply.integer((len + 1) as i64);
    Ok(())
}

pub(super) const LSET: Command = Command::new(
    specs::LSET.doc("Replaces the element at an index.", "O(1) for a list of some megabytes"),
    |call| {
        let (key, element) = (&call.args[1], &call.args[3]);
        let len = call.image.get::<&List>(key)?.ok_or(CommandError::NoSuchKey)?.len();
        let index = Ranks::one(integer(&call.args[2])?).among(len).next();
        let index = index.ok_or(CommandError::IndexOutOfRange)? as u64;
        call.image
            .write(Effect::change(key, ListChange::Set { index, element }))?;
        call.reply.ok();
        Ok(())
    },
);

pub(super) const LREM: Command = Command::new(
    specs::LREM.doc(
        "Removes elements that are equal to a value, from either end.",
        "O(N) for N elements in the list",
    ),
    lrem,
);

fn lrem(call: &mut Call<'_>) -> Result<(), CommandError> {
    let (key, element) = (&call.args[1], &call.args[3]);
    let count = integer(&call.args[2])?;
    let list = call.image.get::<&List>(key)?;
    let removed = if list.is_some_and(|list| list.iter().any(|other| other == element)) {
        let from = if count < 0 { ListEnd::Right } else { ListEnd::Left };
        let count = count.unsigned_abs();
        call.image.admit_undo(key, |list: &List| {
            // The copy is a list, so it takes no allocation for each element.
            let copied = list.range(list.span_of_equal(element, from, count));
            std::iter::once(copied.map(|element| element.len() + 2).sum())
        })?;
        let change = ListChange::RemoveEqual { from, count, element };
        call.image.write(Effect::change(key, change))?.removed
    } else {
        0
    };
    call.reply.integer(removed as i64);
    Ok(())
}

pub(super) const LTRIM: Command = Command::new(
    specs::LTRIM.doc("Removes all elements outside a range.", "O(N) for N elements removed"),
    |call| {
        let key = &call.args[1];
        let (first, last) = (integer(&call.args[2])?, integer(&call.args[3])?);
        let len = call.image.get::<&List>(key)?.map(List::len);
        if let Some(len) = len {
            let kept = Ranks { first, last }.among(len);
            let gone = if kept.is_empty() {
                [(ListEnd::Left, len), (ListEnd::Right, 0)]
            } else {
                [(ListEnd::Left, kept.start), (ListEnd::Right, len - kept.end)]
            };
            for (end, count) in gone.into_iter().filter(|(_, count)| *count > 0) {
                call.image.write_quietly(&removal(key, end, count, len))?;
            }
            call.image.notify(Event::list("ltrim"), key);
        }
        call.reply.ok();
        Ok(())
    },
);
