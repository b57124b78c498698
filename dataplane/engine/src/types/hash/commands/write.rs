//! Commands that set and remove fields.

use std::collections::BTreeSet;

use super::fields::{counted_fields, pairs_of};
use super::live::Live;
use crate::command::{Call, Command, newer, specs};
use crate::{CommandError, Effect, HashChange};

pub(super) const HSET: Command = Command::new(
    specs::HSET.doc("Sets fields. Returns how many are new.", "O(N) for N fields"),
    |call| {
        let added = set_pairs(call, "hset")?;
        call.reply.integer(added as i64);
        Ok(())
    },
);

pub(super) const HMSET: Command = Command::new(
    specs::HMSET.doc("Sets fields, as HSET does.", "O(N) for N fields"),
    |call| {
        set_pairs(call, "hmset")?;
        call.reply.ok();
        Ok(())
    },
);

/// Sets fields. Returns how many are new.
fn set_pairs(call: &mut Call<'_>, command: &str) -> Result<usize, CommandError> {
    let pairs = call.args.from(2);
    if !pairs.len().is_multiple_of(2) {
        return Err(CommandError::WrongArity {
            command: command.to_owned(),
        });
    }
    let (key, pairs) = (&call.args[1], pairs_of(pairs));
    let expired = Live::of(call.image, key)?.expired(pairs.iter().map(|(name, _)| *name));
    call.image.remove_expired_fields(key, expired);
    let applied = call.image.write(Effect::change(key, HashChange::Set { pairs }))?;
    Ok(applied.added)
}

pub(super) const HSETNX: Command =
    Command::new(specs::HSETNX.doc("Sets a field if it doesn't exist.", "O(1)"), |call| {
        let (key, field) = (&call.args[1], &call.args[2]);
        let hash = Live::of(call.image, key)?;
        let is_new = hash.get(field).is_none();
        if is_new {
            let expired = hash.expired([field].into_iter());
            call.image.remove_expired_fields(key, expired);
            let pairs = vec![(field, &call.args[3])];
            call.image.write(Effect::change(key, HashChange::Set { pairs }))?;
        }
        call.reply.integer(is_new.into());
        Ok(())
    });

pub(super) const HDEL: Command = Command::new(
    specs::HDEL.doc(
        "Deletes fields, and the hash if none is left. Returns how many existed.",
        "O(N) for N fields",
    ),
    |call| {
        let hash = Live::of(call.image, &call.args[1])?;
        let named = call.args.from(2).iter();
        let fields = named.filter(|field| hash.get(field).is_some()).collect();
        let removed = remove(call, fields)?;
        call.reply.integer(removed as i64);
        Ok(())
    },
);

pub(super) const HGETDEL: Command = Command::new(
    newer::HGETDEL.doc(
        "Returns the values of fields, and deletes the fields.",
        "O(N) for N fields",
    ),
    |call| {
        let fields = counted_fields(call.args.from(2), 1)?;
        let hash = Live::of(call.image, &call.args[1])?;
        call.reply.array(fields.len());
        let mut taken = BTreeSet::new();
        for field in fields.iter() {
            // If a field is named twice, it doesn't exist the second time.
            call.reply
                .bulk_or_null(hash.value(field).filter(|_| taken.insert(field)));
        }
        call.reply.check_length()?;
        remove(call, taken.into_iter().collect())?;
        Ok(())
    },
);

fn remove(call: &mut Call<'_>, fields: Vec<&[u8]>) -> Result<usize, CommandError> {
    if fields.is_empty() {
        return Ok(0);
    }
    let effect = Effect::change(&call.args[1], HashChange::Remove { fields });
    Ok(call.image.write(effect)?.removed)
}
