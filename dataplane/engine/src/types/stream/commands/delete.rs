//! XDEL, XDELEX and XACKDEL: remove entries by their IDs.

use std::collections::BTreeSet;

use super::{REMOVAL_STEPS, parse_ids, reply_number};
use crate::command::{Call, Command, newer, specs};
use crate::commands::Steps;
use crate::number::natural;
use crate::types::stream::id::Id;
use crate::types::stream::value::Group;
use crate::{Args, CommandError, Effect, References, Stream, StreamChange};

/// Replies for an ID: there is no such entry, it was removed, or a group still needs it.
const MISSING: i64 = -1;
const REMOVED: i64 = 1;
const NEEDED: i64 = 2;

pub(super) const XDEL: Command = Command::new(
    specs::XDEL.doc("Removes entries from a stream.", "O(K*log(N)) for K IDs and N entries"),
    |call| {
        let (key, mut ids) = (&call.args[1], Vec::new());
        if let Some(stream) = call.image.get::<&Stream>(key)? {
            ids = parse_ids(call.args.from(2))?;
            ids.retain(|id| stream.entries.get(*id).is_some());
        }
        let applied = (!ids.is_empty()).then(|| call.image.write(Effect::change(key, StreamChange::Delete { ids })));
        reply_number(call.reply, applied.transpose()?.unwrap_or_default().removed);
        Ok(())
    },
);

pub(super) const XDELEX: Command = Command::new(
    newer::XDELEX.doc(
        "Removes entries from a stream, optionally from its groups too, or only if all groups have acknowledged them.",
        "O(K*G*log(N)) for K IDs, G groups and N entries",
    ),
    |call| delete(call, None),
);

pub(super) const XACKDEL: Command = Command::new(
    newer::XACKDEL.doc(
        "Acknowledges entries in a group, and removes them as XDELEX does.",
        "O(K*G*log(N)) for K IDs, G groups and N entries",
    ),
    |call| delete(call, call.args.get(2)),
);

/// Removes entries. With the name of a group, only those that are pending in it, which are acknowledged first.
fn delete(call: &mut Call<'_>, name: Option<&[u8]>) -> Result<(), CommandError> {
    let (key, args) = (&call.args[1], call.args.from(2 + usize::from(name.is_some())));
    let stream = call.image.get::<&Stream>(key)?;
    let (references, ids) = parse(args)?;
    let own = stream.zip(name).and_then(|(stream, name)| stream.group(name));
    call.reply.array(ids.len());
    let Some(stream) = stream.filter(|_| own.is_some() == name.is_some()) else {
        ids.iter().for_each(|_| call.reply.integer(MISSING));
        return Ok(());
    };
    let ids = parse_ids(ids)?;
    let mut steps = Steps::new();
    if references != References::Keep {
        steps.spend(ids.len().saturating_mul(stream.groups().len()))?;
    }
    let (mut acknowledged, mut removed) = (BTreeSet::new(), BTreeSet::new());
    for id in ids {
        if own.is_some_and(|own| !own.pending().contains_key(&id) || !acknowledged.insert(id)) {
            call.reply.integer(MISSING);
            continue;
        }
        let is_own = |group| own.is_some_and(|own| std::ptr::eq(own, group));
        let needs =
            |group: &Group| id > group.progress.last_id || (!is_own(group) && group.pending().contains_key(&id));
        if references == References::Acknowledged && stream.groups().any(|(_, group)| needs(group)) {
            call.reply.integer(NEEDED);
            continue;
        }
        if references == References::Delete
            && let groups @ 1.. = stream.pending_in(id)
        {
            steps.spend(groups * REMOVAL_STEPS)?;
            acknowledged.insert(id);
        }
        let is_removed = stream.entries.get(id).is_some() && removed.insert(id);
        call.reply
            .integer(if is_removed || own.is_some() { REMOVED } else { MISSING });
    }
    call.reply.check_length()?;
    let (ids, removed): (Vec<Id>, Vec<Id>) = (Vec::from_iter(acknowledged), Vec::from_iter(removed));
    if !ids.is_empty() {
        let change = match name.filter(|_| references != References::Delete) {
            Some(group) => StreamChange::Acknowledge { group, ids },
            None => StreamChange::AcknowledgeInAll { ids },
        };
        call.image.write_quietly(&Effect::change(key, change))?;
    }
    if !removed.is_empty() {
        call.image
            .write(Effect::change(key, StreamChange::Delete { ids: removed }))?;
    }
    Ok(())
}

/// Parses `[KEEPREF|DELREF|ACKED] IDS COUNT ID...`, in either order.
fn parse(mut args: Args<'_>) -> Result<(References, Args<'_>), CommandError> {
    let (mut references, mut ids) = (None, None);
    while let Some(word) = args.get(0) {
        args = args.from(1);
        if let Some(count) = args.get(0).filter(|_| word.eq_ignore_ascii_case(b"IDS")) {
            let count = natural(count).filter(|count| *count > 0);
            let count = count.ok_or(CommandError::invalid("Number of IDs must be a positive integer"))?;
            if count >= args.len() {
                let text = "The `numids` parameter must match the number of arguments";
                return Err(CommandError::invalid(text));
            }
            (ids, args) = (Some(args.from(1).up_to(count)), args.from(1 + count));
        } else {
            let named = References::named(word).filter(|_| references.is_none());
            references = Some(named.ok_or(CommandError::Syntax)?);
        }
    }
    Ok((references.unwrap_or_default(), ids.ok_or(CommandError::Syntax)?))
}
