//! XGROUP: creates and removes groups and consumers.

use super::delivery::Delivery;
use super::{check_name, group_of_subcommand, reply_number, subcommand_syntax};
use crate::command::{Command, specs};
use crate::commands::{reply_help, unknown_subcommand};
use crate::event::Event;
use crate::number::integer;
use crate::types::stream::id::Id;
use crate::types::stream::value::Progress;
use crate::{Args, CommandError, Effect, Image, Stream, StreamChange, StreamError};

pub(super) const XGROUP: Command = Command::container(
    specs::XGROUP.doc("Commands that manage consumer groups.", "Depends on the subcommand."),
    &[CREATE, CREATECONSUMER, DELCONSUMER, DESTROY, HELP, SETID],
    |call| Err(unknown_subcommand("XGROUP", &call.args[1])),
);

const CREATE: Command = Command::new(
    specs::XGROUP_CREATE.doc("Creates a consumer group that reads the entries after an ID.", "O(1)"),
    |call| {
        let args = call.args;
        let (entries_read, creates_stream) = parse_options(args, true)?;
        let (key, group) = (&args[2], &args[3]);
        let stream = call.image.get::<&Stream>(key)?;
        if stream.is_none() && !creates_stream {
            return Err(StreamError::NoStream.into());
        }
        if args.len() > 8 {
            return Err(subcommand_syntax("XGROUP", args));
        }
        let last_id = match &args[4] {
            b"$" => stream.map_or(Id::MIN, |stream| stream.counters().last_id),
            id => Id::parse(id)?,
        };
        if stream.is_some_and(|stream| stream.group(group).is_some()) {
            return Err(StreamError::GroupExists.into());
        }
        check_name(group)?;
        let progress = Progress { last_id, entries_read };
        let effect = Effect::change(key, StreamChange::SetGroup { group, progress });
        call.image.write_as(Event::stream("xgroup-create"), effect)?;
        call.reply.ok();
        Ok(())
    },
);

const SETID: Command = Command::new(
    specs::XGROUP_SETID.doc("Sets the ID after which a group continues to read.", "O(1)"),
    |call| {
        let args = call.args;
        let (entries_read, _) = parse_options(args, false)?;
        let stream = existing(call.image, args)?;
        group_of_subcommand(stream, args)?;
        if args.len() > 7 {
            return Err(subcommand_syntax("XGROUP", args));
        }
        let last_id = match &args[4] {
            b"$" => stream.counters().last_id,
            id => Id::parse_bound(id, 0)?,
        };
        let (group, progress) = (&args[3], Progress { last_id, entries_read });
        call.image
            .write(Effect::change(&args[2], StreamChange::SetGroup { group, progress }))?;
        call.reply.ok();
        Ok(())
    },
);

const DESTROY: Command = Command::new(
    specs::XGROUP_DESTROY.doc(
        "Removes a group with its consumers and pending entries.",
        "O(N) for N pending entries",
    ),
    |call| {
        let (key, group) = (&call.args[2], &call.args[3]);
        let exists = existing(call.image, call.args)?.group(group).is_some();
        if exists {
            call.image
                .write(Effect::change(key, StreamChange::RemoveGroup { group }))?;
        }
        call.reply.integer(exists.into());
        Ok(())
    },
);

const CREATECONSUMER: Command = Command::new(
    specs::XGROUP_CREATECONSUMER.doc("Adds a consumer to a group.", "O(log(N)) for N consumers"),
    |call| {
        let (args, now) = (call.args, call.image.now().as_unix_millis());
        let group = group_of_subcommand(existing(call.image, args)?, args)?;
        let is_new = !group.consumers().contains_key(&args[4]);
        if is_new {
            let delivery = Delivery::new([&args[2], &args[3], &args[4]], group, now)?;
            Delivery::write_all(vec![delivery], call.image)?;
        }
        call.reply.integer(is_new.into());
        Ok(())
    },
);

const DELCONSUMER: Command = Command::new(
    specs::XGROUP_DELCONSUMER.doc(
        "Removes a consumer with its pending entries, and returns their number.",
        "O(M*log(N)) for N pending entries, of which M are removed",
    ),
    |call| {
        let args = call.args;
        let (key, group, consumer) = (&args[2], &args[3], &args[4]);
        let consumers = group_of_subcommand(existing(call.image, args)?, args)?.consumers();
        let effect = Effect::change(key, StreamChange::RemoveConsumer { group, consumer });
        let applied = consumers.contains_key(consumer).then(|| call.image.write(effect));
        reply_number(call.reply, applied.transpose()?.unwrap_or_default().removed);
        Ok(())
    },
);

const HELP: Command = Command::new(specs::XGROUP_HELP.doc("Describes the subcommands.", "O(1)"), |call| {
    let subcommands = [
        (
            "CREATE <key> <group> <id|$> [MKSTREAM] [ENTRIESREAD <count>]",
            "Creates a group that reads the entries after the ID. MKSTREAM creates a missing stream.",
        ),
        (
            "CREATECONSUMER <key> <group> <consumer>",
            "Adds a consumer to the group.",
        ),
        (
            "DELCONSUMER <key> <group> <consumer>",
            "Removes the consumer with its pending entries.",
        ),
        ("DESTROY <key> <group>", "Removes the group."),
        (
            "SETID <key> <group> <id|$> [ENTRIESREAD <count>]",
            "Sets the ID after which the group continues to read.",
        ),
        ("HELP", "Prints this text."),
    ];
    reply_help(call.reply, "XGROUP", &subcommands);
    Ok(())
});

fn existing<'a>(image: &'a mut Image, args: Args<'_>) -> Result<&'a Stream, CommandError> {
    Ok(image.get::<&Stream>(&args[2])?.ok_or(StreamError::NoStream)?)
}

/// Returns the value of ENTRIESREAD, and whether MKSTREAM is given.
fn parse_options(args: Args<'_>, allows_mkstream: bool) -> Result<(Option<u64>, bool), CommandError> {
    let (mut entries_read, mut creates_stream, mut words) = (None, false, args.from(5).iter());
    while let Some(option) = words.next() {
        if allows_mkstream && option.eq_ignore_ascii_case(b"MKSTREAM") {
            creates_stream = true;
            continue;
        }
        let value = words.next().filter(|_| option.eq_ignore_ascii_case(b"ENTRIESREAD"));
        entries_read = match integer(value.ok_or_else(|| subcommand_syntax("XGROUP", args))?)? {
            -1 => None,
            count => Some(u64::try_from(count).map_err(|_| StreamError::EntriesReadNegative)?),
        };
    }
    Ok((entries_read, creates_stream))
}
