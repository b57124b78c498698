//! SPOP: removes and returns random members.
//! The effect contains a random seed instead of the removed members, which may be many and long. Replicas choose the same members with it.
//! Only a single member of a small set is logged itself. If no member remains, the effect removes the key.

use std::borrow::Cow;

use crate::command::{Call, Command, specs};
use crate::event::Event;
use crate::number::natural;
use crate::types::Value;
use crate::{CommandError, Effect, Set, SetChange};

pub(super) const SPOP: Command = Command::new(
    specs::SPOP.doc(
        "Removes and returns random members.",
        "O(M*log(N)) for N members, M of them returned",
    ),
    spop,
);

fn spop(call: &mut Call<'_>) -> Result<(), CommandError> {
    let args = call.args;
    if args.len() > 3 {
        return Err(CommandError::Syntax);
    }
    let count = match args.get(2) {
        Some(text) => Some(natural(text).ok_or(CommandError::NotPositive)?),
        None => None,
    };
    let (key, seed) = (&args[1], call.random.next());
    let Some(set) = call.image.get::<&Set>(key)? else {
        match count {
            Some(_) => call.reply.set(0),
            None => call.reply.null(),
        }
        return Ok(());
    };
    let wanted = count.unwrap_or(1);
    let takes_all = wanted >= set.len();
    // With a seed, each replica would have to sort all members of a small set. Logging one short member is faster.
    let takes_one_of_few = wanted == 1 && set.is_small();
    let taken: Vec<_> = if takes_all {
        set.iter().collect()
    } else if takes_one_of_few {
        set.at(call.random.below(set.len())).into_iter().collect()
    } else {
        set.drawn(wanted, seed)
    };
    if count.is_some() {
        call.reply.set(taken.len());
    }
    taken.iter().for_each(|member| call.reply.bulk(member));
    call.reply.check_length()?;
    let event = Event::set("spop");
    if takes_all {
        // Removing the members one by one would take much longer, and would copy each of them for undo.
        call.image.write_as(event, Effect::Remove { key })?;
    } else if takes_one_of_few {
        let taken: Vec<_> = taken.into_iter().map(Cow::into_owned).collect();
        let members = taken.iter().map(Vec::as_slice).collect();
        call.image
            .write_as(event, Effect::change(key, SetChange::Remove { members }))?;
    } else if wanted > 0 {
        call.image.admit_undo(key, |set: &Set| {
            let drawn = set.drawn(wanted, seed).into_iter();
            drawn.map(|member| member.len())
        })?;
        let count = wanted as u64;
        call.image
            .write(Effect::change(key, SetChange::RemoveRandom { count, seed }))?;
    }
    Ok(())
}
