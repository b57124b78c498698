//! GET, STRLEN, GETSET, GETDEL, GETEX: return a string or its length; some of them change the key.

use crate::command::{Call, Command, specs};
use crate::commands::ExpiryOption;
use crate::{CommandError, Effect};

pub(super) const GET: Command = Command::new(specs::GET.doc("Returns the string value of a key.", "O(1)"), |call| {
    let value = call.image.string(&call.args[1])?;
    call.reply.bulk_or_null(value);
    Ok(())
});

pub(super) const STRLEN: Command = Command::new(specs::STRLEN.doc("Returns the length of a string.", "O(1)"), |call| {
    let length = call.image.string(&call.args[1])?.map_or(0, <[u8]>::len);
    call.reply.integer(length as i64);
    Ok(())
});

pub(super) const GETSET: Command = Command::new(
    specs::GETSET.doc("Sets a key to a string, and returns the old value.", "O(1)"),
    |call| {
        let (key, value) = (&call.args[1], &call.args[2]);
        call.reply.bulk_or_null(call.image.string(key)?);
        call.reply.check_length()?;
        call.image.write(Effect::set(key, value))?;
        Ok(())
    },
);

pub(super) const GETDEL: Command = Command::new(
    specs::GETDEL.doc("Returns the string value of a key, and deletes the key.", "O(1)"),
    |call| {
        let key = &call.args[1];
        let value = call.image.string(key)?;
        call.reply.bulk_or_null(value);
        call.reply.check_length()?;
        if value.is_some() {
            call.image.write(Effect::Remove { key })?;
        }
        Ok(())
    },
);

pub(super) const GETEX: Command = Command::new(
    specs::GETEX.doc("Returns the string value of a key, and changes its expiry.", "O(1)"),
    getex,
);

fn getex(call: &mut Call<'_>) -> Result<(), CommandError> {
    let (key, now) = (&call.args[1], call.image.now());
    let change = ExpiryOption::of_get(call.args.from(2))?;
    // As in Valkey, an invalid time is an error even if the key doesn't exist.
    let effect = match change {
        ExpiryOption::None | ExpiryOption::Keep => None,
        ExpiryOption::Persist => Some(Effect::Persist { key }),
        ExpiryOption::At(asked) => Some(match asked.resolve(now, "getex")? {
            at if at <= now => Effect::Remove { key },
            at => Effect::ExpireAt { key, at },
        }),
    };
    let Some(entry) = call.image.entry(key)? else {
        call.reply.null();
        return Ok(());
    };
    let effect = effect.filter(|effect| entry.expires_at().is_some() || !matches!(effect, Effect::Persist { .. }));
    call.reply.bulk(entry.as_string().ok_or(CommandError::WrongType)?);
    call.reply.check_length()?;
    if let Some(effect) = effect {
        call.image.write(effect)?;
    }
    Ok(())
}
