//! SWAPDB: swaps all keys of two databases.
//! Leaves to the server: to refuse it in cluster mode, because several shards couldn't swap at the same moment.

use crate::command::{Command, Flags, specs};
use crate::{CommandError, DatabaseNumber, Effect};

pub(super) const SWAPDB: Command = Command::new(
    specs::SWAPDB
        .with(Flags::ALL_KEYS.and(Flags::STANDALONE))
        .doc("Swaps the keys of two databases.", "O(1)"),
    |call| {
        let one = parse(&call.args[1], "first")?;
        let other = parse(&call.args[2], "second")?;
        let (one, other) = one.zip(other).ok_or(CommandError::NoSuchDatabase)?;
        call.image.look_at_all();
        let is_empty = |number| call.image.keyspace().database(number).is_empty();
        if one != other && !(is_empty(one) && is_empty(other)) {
            call.image.write(Effect::SwapDatabases { one, other })?;
        }
        call.reply.ok();
        Ok(())
    },
);

/// Parses a number. `None`: there is no such database. As in Redis, both arguments must be numbers before either may be too large.
fn parse(text: &[u8], place: &'static str) -> Result<Option<DatabaseNumber>, CommandError> {
    match DatabaseNumber::parse(text) {
        Ok(number) => Ok(Some(number)),
        Err(CommandError::NoSuchDatabase) => Ok(None),
        Err(_) => Err(CommandError::InvalidDatabase { place }),
    }
}
