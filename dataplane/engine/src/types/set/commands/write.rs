//! SADD, SREM, SMOVE: add, remove and move members.

use crate::command::{Call, Command, specs};
use crate::{CommandError, Effect, Set, SetChange};

pub(super) const SADD: Command = Command::new(
    specs::SADD.doc(
        "Adds members. Returns how many are new.",
        "O(M*log(N)) for N members, M of them given",
    ),
    |call| {
        let key = &call.args[1];
        let set = call.image.get::<&Set>(key)?;
        let is_new = |member: &&[u8]| set.is_none_or(|set| !set.contains(member));
        let members: Vec<_> = call.args.from(2).iter().filter(is_new).collect();
        let added = match members.is_empty() {
            true => 0,
            false => call.image.write(Effect::change(key, SetChange::Add { members }))?.added,
        };
        call.reply.integer(added as i64);
        Ok(())
    },
);

pub(super) const SREM: Command = Command::new(
    specs::SREM.doc(
        "Removes members, and the set if none is left. Returns how many existed.",
        "O(M*log(N)) for N members, M of them given",
    ),
    |call| {
        let key = &call.args[1];
        let set = call.image.get::<&Set>(key)?;
        let is_there = |member: &&[u8]| set.is_some_and(|set| set.contains(member));
        let members: Vec<_> = call.args.from(2).iter().filter(is_there).collect();
        let removed = match members.is_empty() {
            true => 0,
            false => {
                call.image
                    .write(Effect::change(key, SetChange::Remove { members }))?
                    .removed
            }
        };
        call.reply.integer(removed as i64);
        Ok(())
    },
);

pub(super) const SMOVE: Command = Command::new(
    specs::SMOVE.doc(
        "Moves a member from one set to another.",
        "O(log(N)) for N members in both sets",
    ),
    smove,
);

fn smove(call: &mut Call<'_>) -> Result<(), CommandError> {
    let args = call.args;
    let (from, to, member) = (&args[1], &args[2], &args[3]);
    let Some(source) = call.image.get::<&Set>(from)? else {
        // Redis does not check the type of the other key in this case.
        call.reply.integer(0);
        return Ok(());
    };
    let is_there = source.contains(member);
    let target = call.image.get::<&Set>(to)?;
    let is_at_target = target.is_some_and(|set| set.contains(member));
    if is_there && from != to {
        call.image.write(if is_at_target {
            // The target stays the same, so clients that watch it must not see a change.
            let members = vec![member];
            Effect::change(from, SetChange::Remove { members })
        } else {
            Effect::MoveMember { from, to, member }
        })?;
    }
    call.reply.integer(i64::from(is_there));
    Ok(())
}
