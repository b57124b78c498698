//! DEL and UNLINK: remove keys.
//! Both do the same: removed keys don't count towards the memory limit any more, and large values are freed in the background.

use crate::command::{Call, Command, specs};
use crate::{CommandError, Effect};

pub(super) const DEL: Command = Command::new(
    specs::DEL.doc(
        "Deletes keys. Returns how many existed.",
        "O(N) for N keys, and O(M) for each value with M elements",
    ),
    remove,
);

pub(super) const UNLINK: Command = Command::new(
    specs::UNLINK.doc(
        "Deletes keys, as DEL does. Large values are always freed in the background.",
        "O(N) for N keys",
    ),
    remove,
);

fn remove(call: &mut Call<'_>) -> Result<(), CommandError> {
    let keys = call.args.from(1);
    // 1. Everything that can fail. Lookups delete the keys that are expired.
    for key in keys.iter() {
        call.image.peek(key)?;
    }
    // 2. Changes. A key that is named twice is removed once.
    let mut removed = 0;
    for key in keys.iter() {
        if call.image.peek(key)?.is_some() {
            call.image.write(Effect::Remove { key })?;
            removed += 1;
        }
    }
    call.reply.integer(removed);
    Ok(())
}
