//! TTL, PTTL, EXPIRETIME, PEXPIRETIME: return the expiry of a key. PERSIST: removes it.

use crate::command::{Call, Command, specs};
use crate::commands::Measure;
use crate::{CommandError, Effect};

pub(super) const TTL: Command = Command::new(
    specs::TTL.doc("Returns the time to live of a key in seconds.", "O(1)"),
    |call| reply_expiry(call, Measure::SecondsFromNow),
);

pub(super) const PTTL: Command = Command::new(
    specs::PTTL.doc("Returns the time to live of a key in milliseconds.", "O(1)"),
    |call| reply_expiry(call, Measure::MillisFromNow),
);

pub(super) const EXPIRETIME: Command = Command::new(
    specs::EXPIRETIME.doc("Returns the expiry of a key as a Unix time in seconds.", "O(1)"),
    |call| reply_expiry(call, Measure::UnixSeconds),
);

pub(super) const PEXPIRETIME: Command = Command::new(
    specs::PEXPIRETIME.doc("Returns the expiry of a key as a Unix time in milliseconds.", "O(1)"),
    |call| reply_expiry(call, Measure::UnixMillis),
);

/// Replies with the expiry of the key: -1 if it has none, -2 if it doesn't exist.
fn reply_expiry(call: &mut Call<'_>, measure: Measure) -> Result<(), CommandError> {
    let now = call.image.now();
    let entry = call.image.inspect(&call.args[1])?;
    let shown = entry.map(|entry| entry.expires_at().map_or(-1, |at| measure.show(at, now)));
    call.reply.integer(shown.unwrap_or(-2));
    Ok(())
}

pub(super) const PERSIST: Command = Command::new(specs::PERSIST.doc("Removes the expiry of a key.", "O(1)"), |call| {
    let key = &call.args[1];
    let expires = call.image.entry(key)?.is_some_and(|entry| entry.expires_at().is_some());
    if expires {
        call.image.write(Effect::Persist { key })?;
    }
    call.reply.integer(i64::from(expires));
    Ok(())
});
