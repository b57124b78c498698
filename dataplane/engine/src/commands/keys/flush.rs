//! FLUSHALL and FLUSHDB: delete all keys, or those of the selected database.
//! ASYNC and SYNC are accepted and change nothing: the time at which memory is freed is not part of the log.

use crate::command::{Call, Command, Flags, specs};
use crate::{CommandError, Effect};

pub(super) const FLUSHALL: Command = Command::new(
    specs::FLUSHALL
        .with(Flags::ALL_KEYS)
        .doc("Deletes all keys of all databases.", "O(1)"),
    |call| {
        let has_keys = !call.image.keyspace().is_empty();
        flush(call, has_keys.then_some(Effect::Clear))
    },
);

pub(super) const FLUSHDB: Command = Command::new(
    specs::FLUSHDB
        .with(Flags::ALL_KEYS)
        .doc("Deletes all keys of the selected database.", "O(1)"),
    |call| {
        let has_keys = !call.image.keyspace().selected().is_empty();
        flush(call, has_keys.then_some(Effect::ClearDatabase))
    },
);

fn flush(call: &mut Call<'_>, effect: Option<Effect<'_>>) -> Result<(), CommandError> {
    match (call.args.len(), call.args.get(1)) {
        (1, _) => {}
        (2, Some(how)) if how.eq_ignore_ascii_case(b"async") || how.eq_ignore_ascii_case(b"sync") => {}
        _ => return Err(CommandError::Syntax),
    }
    call.image.look_at_all();
    call.image.note_flushed();
    if let Some(effect) = effect {
        call.image.write(effect)?;
    }
    call.reply.ok();
    Ok(())
}
