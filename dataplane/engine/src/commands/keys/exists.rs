//! EXISTS, TOUCH, TYPE: existence and types of keys.

use crate::Entry;
use crate::command::{Command, specs};

pub(super) const EXISTS: Command = Command::new(
    specs::EXISTS.doc(
        "Counts the given keys that exist. A key that is given twice counts twice.",
        "O(N) for N keys",
    ),
    |call| {
        let mut found = 0;
        for key in call.args.from(1).iter() {
            found += i64::from(call.image.inspect(key)?.is_some());
        }
        call.reply.integer(found);
        Ok(())
    },
);

pub(super) const TOUCH: Command = Command::new(
    specs::TOUCH.doc(
        "Updates the last access time of keys. Returns how many exist.",
        "O(N) for N keys",
    ),
    |call| {
        // Also after CLIENT NO-TOUCH.
        call.image.count_uses(true);
        let mut found = 0;
        for key in call.args.from(1).iter() {
            found += i64::from(call.image.entry(key)?.is_some());
        }
        call.reply.integer(found);
        Ok(())
    },
);

pub(super) const TYPE: Command = Command::new(specs::TYPE.doc("Returns the type of a key's value.", "O(1)"), |call| {
    let value = call.image.inspect(&call.args[1])?.map(Entry::value);
    call.reply
        .simple(value.map_or("none", |value| value.type_name()).as_bytes());
    Ok(())
});
