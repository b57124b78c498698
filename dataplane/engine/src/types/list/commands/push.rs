//! LPUSH, RPUSH, LPUSHX, RPUSHX: insert elements at an end of a list.

use crate::command::{Call, Command, specs};
use crate::{CommandError, Effect, List, ListChange, ListEnd};

pub(super) const LPUSH: Command = Command::new(
    specs::LPUSH.doc(
        "Inserts elements at the start of a list. Returns its length.",
        "O(N) for N elements",
    ),
    |call| push(call, ListEnd::Left, false),
);

pub(super) const RPUSH: Command = Command::new(
    specs::RPUSH.doc("Appends elements to a list. Returns its length.", "O(N) for N elements"),
    |call| push(call, ListEnd::Right, false),
);

pub(super) const LPUSHX: Command = Command::new(
    specs::LPUSHX.doc(
        "Inserts elements at the start of a list, if it exists.",
        "O(N) for N elements",
    ),
    |call| push(call, ListEnd::Left, true),
);

pub(super) const RPUSHX: Command = Command::new(
    specs::RPUSHX.doc("Appends elements to a list, if it exists.", "O(N) for N elements"),
    |call| push(call, ListEnd::Right, true),
);

fn push(call: &mut Call<'_>, end: ListEnd, only_there: bool) -> Result<(), CommandError> {
    let key = &call.args[1];
    let len = call.image.get::<&List>(key)?.map(List::len);
    let added = if only_there && len.is_none() {
        0
    } else {
        let elements = call.args.from(2).iter().collect();
        call.image
            .write(Effect::change(key, ListChange::Push { end, elements }))?
            .added
    };
    call.reply.integer((len.unwrap_or(0) + added) as i64);
    Ok(())
}
