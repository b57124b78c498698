//! RENAME, RENAMENX, COPY, MOVE: move or copy a value and its expiry to another key, or to another database.
//! Leaves to the server: the check that both keys are in this shard.

use crate::command::{Call, Command, specs};
use crate::{Args, CommandError, DatabaseNumber, Effect, Image};

pub(super) const RENAME: Command = Command::new(
    specs::RENAME.doc(
        "Renames a key. Replaces the new key if it exists.",
        "O(1), and O(N) to delete a replaced value with N elements",
    ),
    |call| {
        let (from, to) = (&call.args[1], &call.args[2]);
        call.image.entry(from)?.ok_or(CommandError::NoSuchKey)?;
        if from != to {
            call.image.peek(to)?;
            call.image.write(Effect::Rename { from, to })?;
        }
        call.reply.ok();
        Ok(())
    },
);

pub(super) const RENAMENX: Command = Command::new(
    specs::RENAMENX.doc("Renames a key if the new key doesn't exist.", "O(1)"),
    |call| {
        let (from, to) = (&call.args[1], &call.args[2]);
        call.image.entry(from)?.ok_or(CommandError::NoSuchKey)?;
        // Renaming a key to its own name returns 0: the name is taken.
        let free = call.image.peek(to)?.is_none();
        if free {
            call.image.write(Effect::Rename { from, to })?;
        }
        call.reply.integer(i64::from(free));
        Ok(())
    },
);

pub(super) const COPY: Command = Command::new(
    specs::COPY.doc(
        "Copies a value and its expiry to another key.",
        "O(N) for a value with N elements",
    ),
    copy,
);

fn copy(call: &mut Call<'_>) -> Result<(), CommandError> {
    let args = call.args;
    let (from, to, selected) = (&args[1], &args[2], call.image.selected());
    let (replace, database) = parse_copy_options(args.from(3))?;
    let database = database.unwrap_or(selected);
    if from == to && database == selected {
        return Err(CommandError::SameKey);
    }
    let found = call.image.entry(from)?.is_some();
    let copied = found && (is_free(call.image, database, to)? || replace);
    if copied {
        call.image.write(match database == selected {
            true => Effect::Copy { from, to },
            false => Effect::CopyTo { from, to, database },
        })?;
    }
    call.reply.integer(i64::from(copied));
    Ok(())
}

/// Whether a database doesn't have a key.
fn is_free(image: &mut Image, database: DatabaseNumber, key: &[u8]) -> Result<bool, CommandError> {
    image.within(database, |image| Ok(image.peek(key)?.is_none()))
}

/// Returns whether to replace an existing key, and the database to copy to.
fn parse_copy_options(options: Args<'_>) -> Result<(bool, Option<DatabaseNumber>), CommandError> {
    let (mut replace, mut database) = (false, None);
    let mut words = options.iter();
    while let Some(option) = words.next() {
        match option.to_ascii_uppercase().as_slice() {
            b"REPLACE" => replace = true,
            b"DB" => {
                let number = words.next().ok_or(CommandError::Syntax)?;
                database = Some(DatabaseNumber::parse(number)?);
            }
            _ => return Err(CommandError::Syntax),
        }
    }
    Ok((replace, database))
}

pub(super) const MOVE: Command = Command::new(
    specs::MOVE.doc(
        "Moves a key to another database, unless that has the key already.",
        "O(1)",
    ),
    |call| {
        let (key, database) = (&call.args[1], DatabaseNumber::parse(&call.args[2])?);
        if database == call.image.selected() {
            return Err(CommandError::SameKey);
        }
        let moves = call.image.entry(key)?.is_some() && is_free(call.image, database, key)?;
        if moves {
            call.image.write(Effect::Move { key, database })?;
        }
        call.reply.integer(i64::from(moves));
        Ok(())
    },
);
