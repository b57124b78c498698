//! MEMORY USAGE: memory that a key takes. The server adds the other subcommands of MEMORY.

use crate::command::{Command, specs};
use crate::commands::unknown_subcommand;
use crate::{Args, CommandError, Entry, number};

pub(super) const MEMORY: Command = Command::container(
    specs::MEMORY.doc("Commands about memory.", "Depends on the subcommand."),
    &[USAGE],
    |call| Err(unknown_subcommand("MEMORY", &call.args[1])),
);

const USAGE: Command = Command::new(
    specs::MEMORY_USAGE.doc("Returns the bytes of memory that a key takes with its value.", "O(1)"),
    |call| {
        let args = call.args;
        check_usage_options(args.from(3))?;
        match call.image.peek(&args[2])?.map(Entry::memory_bytes) {
            Some(bytes) => call.reply.integer(i64::try_from(bytes).unwrap_or(i64::MAX)),
            None => call.reply.null(),
        }
        Ok(())
    },
);

/// Checks the options. SAMPLES is accepted and changes nothing, because the result is exact.
fn check_usage_options(options: Args<'_>) -> Result<(), CommandError> {
    let mut words = options.iter();
    while let Some(option) = words.next() {
        if !option.eq_ignore_ascii_case(b"samples") {
            return Err(CommandError::Syntax);
        }
        if number::integer(words.next().ok_or(CommandError::Syntax)?)? < 0 {
            return Err(CommandError::Syntax);
        }
    }
    Ok(())
}
