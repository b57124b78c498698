//! ZREM and similar commands: remove members.

use std::ops::Range;

use super::interval::{Members, Scores, logged};
use crate::command::{Call, Command, specs};
use crate::commands::Ranks;
use crate::event::Event;
use crate::number::integer;
use crate::{CommandError, Effect, Image, SortedSet, SortedSetChange};

pub(super) const ZREM: Command = Command::new(
    specs::ZREM.doc(
        "Removes members, and the sorted set if none is left. Returns how many existed.",
        "O(M*log(N)) for N members, M of them given",
    ),
    |call| {
        let key = &call.args[1];
        let set = call.image.get::<&SortedSet>(key)?;
        let is_there = |member: &&[u8]| set.is_some_and(|set| set.score(member).is_some());
        let members: Vec<_> = call.args.from(2).iter().filter(is_there).collect();
        let removed = match members.is_empty() {
            true => 0,
            false => {
                call.image
                    .write(Effect::change(key, SortedSetChange::Remove { members }))?
                    .removed
            }
        };
        call.reply.integer(removed as i64);
        Ok(())
    },
);

pub(super) const ZREMRANGEBYRANK: Command = Command::new(
    specs::ZREMRANGEBYRANK.doc(
        "Removes the members in a range of ranks.",
        "O(log(N)+M) for N members, M of them removed",
    ),
    |call| {
        let (first, last) = (integer(&call.args[2])?, integer(&call.args[3])?);
        remove_range(call, "zremrangebyrank", |set| Ranks { first, last }.among(set.len()))
    },
);

pub(super) const ZREMRANGEBYSCORE: Command = Command::new(
    specs::ZREMRANGEBYSCORE.doc(
        "Removes the members in a range of scores.",
        "O(log(N)+M) for N members, M of them removed",
    ),
    |call| {
        let scores = Scores::parse(&call.args[2], &call.args[3])?;
        remove_range(call, "zremrangebyscore", |set| scores.ranks(set))
    },
);

pub(super) const ZREMRANGEBYLEX: Command = Command::new(
    specs::ZREMRANGEBYLEX.doc(
        "Removes the members in a range of names, if all scores are equal.",
        "O(log(N)+M) for N members, M of them removed",
    ),
    |call| {
        let args = call.args;
        let members = Members::parse(&args[2], &args[3])?;
        remove_range(call, "zremrangebylex", |set| members.ranks(set))
    },
);

fn remove_range(
    call: &mut Call<'_>,
    event: &'static str,
    ranks: impl Fn(&SortedSet) -> Range<usize>,
) -> Result<(), CommandError> {
    let key = &call.args[1];
    let (ranks, len) = match call.image.get::<&SortedSet>(key)? {
        Some(set) => (ranks(set), set.len()),
        None => (0..0, 0),
    };
    if !ranks.is_empty() {
        remove_ranks(call.image, event, key, &ranks, len)?;
    }
    call.reply.integer(ranks.len() as i64);
    Ok(())
}

/// Removes the elements at these ranks from a sorted set of `len` elements. Fails only while changes are undoable, if undo would have to
/// copy too much. The reply that was written before is discarded then.
pub(super) fn remove_ranks(
    image: &mut Image,
    event: &'static str,
    key: &[u8],
    ranks: &Range<usize>,
    len: usize,
) -> Result<(), CommandError> {
    let event = Event::sorted_set(event);
    if ranks.len() == len {
        // Removing the elements one by one would take much longer, and would copy each of them for undo.
        image.write_as(event, Effect::Remove { key })?;
        return Ok(());
    }
    image.admit_undo(key, |set: &SortedSet| {
        set.range(ranks.clone()).map(|(_, member)| member.len())
    })?;
    let ranks = logged(ranks);
    image.write_as(event, Effect::change(key, SortedSetChange::RemoveRange { ranks }))?;
    Ok(())
}
