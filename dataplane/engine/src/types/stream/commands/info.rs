//! XINFO: the state of a stream, of its groups, and of their consumers.

use super::{group_of_subcommand, limit_of, reply_entries, reply_entry, reply_number, subcommand_syntax};
use crate::command::{Command, specs};
use crate::commands::{reply_help, unknown_subcommand};
use crate::number::integer;
use crate::types::stream::id::Id;
use crate::types::stream::value::{Consumer, Group};
use crate::{Args, CommandError, Image, Reply, Stream};

/// Number of entries in each list of XINFO STREAM FULL without COUNT.
const DEFAULT_COUNT: usize = 10;

pub(super) const XINFO: Command = Command::container(
    specs::XINFO.doc("Commands that describe a stream.", "Depends on the subcommand."),
    &[CONSUMERS, GROUPS, HELP, STREAM],
    |call| Err(unknown_subcommand("XINFO", &call.args[1])),
);

const CONSUMERS: Command = Command::new(
    specs::XINFO_CONSUMERS.doc("Describes the consumers of a group.", "O(N) for N consumers"),
    |call| {
        let now = call.image.now().as_unix_millis();
        let consumers = group_of_subcommand(existing(call.image, call.args)?, call.args)?.consumers();
        call.reply.array(consumers.len());
        for (name, Consumer { activity, pending }) in consumers {
            let mut map = Map::new(call.reply, 4);
            map.field("name").bulk(name);
            map.number("pending", pending.len());
            map.number("idle", now.saturating_sub(activity.seen_at));
            map.time("inactive", activity.active_at.map(|at| now.saturating_sub(at)));
        }
        Ok(())
    },
);

const GROUPS: Command = Command::new(
    specs::XINFO_GROUPS.doc("Describes the consumer groups of a stream.", "O(N) for N groups"),
    |call| {
        let stream = existing(call.image, call.args)?;
        call.reply.array(stream.groups().len());
        for (name, group) in stream.groups() {
            let mut map = Map::new(call.reply, 6);
            map.field("name").bulk(name);
            map.number("consumers", group.consumers().len());
            map.number("pending", group.pending().len());
            map.progress(stream, group);
        }
        Ok(())
    },
);

const STREAM: Command = Command::new(
    specs::XINFO_STREAM.doc(
        "Describes a stream, and with FULL its entries, groups and consumers.",
        "O(1), with FULL O(N) for N entries, groups and consumers",
    ),
    |call| {
        let stream = existing(call.image, call.args)?;
        let full_count = parse_full(call.args)?;
        let (entries, counters) = (&stream.entries, stream.counters());
        let mut map = Map::new(call.reply, if full_count.is_some() { 9 } else { 10 });
        map.number("length", entries.len());
        // There is no radix tree. Clients expect the fields, and tools show them as the number of nodes.
        map.number("radix-tree-keys", entries.nodes().len());
        map.number("radix-tree-nodes", entries.nodes().len() + 1);
        counters.last_id.reply(map.field("last-generated-id"));
        counters.max_deleted_id.reply(map.field("max-deleted-entry-id"));
        map.number("entries-added", counters.entries_added);
        stream.first_id().reply(map.field("recorded-first-entry-id"));
        if let Some(count) = full_count {
            reply_entries(map.field("entries"), entries.range(Id::ALL).take(count))?;
            map.field("groups").array(stream.groups().len());
            for (name, group) in stream.groups() {
                reply_full_group(call.reply, stream, name, group, count);
            }
            return Ok(());
        }
        map.number("groups", stream.groups().len());
        for (name, entry) in [("first-entry", entries.first()), ("last-entry", entries.last())] {
            match entry {
                Some(entry) => reply_entry(map.field(name), entry)?,
                None => map.field(name).null(),
            }
        }
        Ok(())
    },
);

const HELP: Command = Command::new(specs::XINFO_HELP.doc("Describes the subcommands.", "O(1)"), |call| {
    let subcommands = [
        ("CONSUMERS <key> <group>", "Describes the consumers of the group."),
        ("GROUPS <key>", "Describes the groups of the stream."),
        (
            "STREAM <key> [FULL [COUNT <count>]]",
            "Describes the stream. FULL adds entries, groups and consumers.",
        ),
        ("HELP", "Prints this text."),
    ];
    reply_help(call.reply, "XINFO", &subcommands);
    Ok(())
});

fn existing<'a>(image: &'a mut Image, args: Args<'_>) -> Result<&'a Stream, CommandError> {
    image.get::<&Stream>(&args[2])?.ok_or(CommandError::NoSuchKey)
}

/// Returns the maximum length of the lists with FULL, or `None` without it.
fn parse_full(args: Args<'_>) -> Result<Option<usize>, CommandError> {
    let is = |at: usize, word: &[u8]| args[at].eq_ignore_ascii_case(word);
    match args.len() {
        3 => Ok(None),
        4 if is(3, b"FULL") => Ok(Some(DEFAULT_COUNT)),
        6 if is(3, b"FULL") && is(4, b"COUNT") => Ok(Some(match integer(&args[5])? {
            ..0 => DEFAULT_COUNT,
            count => limit_of(count),
        })),
        _ => Err(subcommand_syntax("XINFO", args)),
    }
}

fn reply_full_group(reply: &mut dyn Reply, stream: &Stream, name: &[u8], group: &Group, count: usize) {
    let mut map = Map::new(reply, 7);
    map.field("name").bulk(name);
    map.progress(stream, group);
    map.number("pel-count", group.pending().len());
    map.field("pending").array(group.pending().len().min(count));
    for (id, pending) in group.pending().iter().take(count) {
        map.0.array(4);
        id.reply(map.0);
        map.0.bulk(&pending.consumer);
        reply_number(map.0, pending.delivered_at);
        reply_number(map.0, pending.deliveries);
    }
    map.field("consumers").array(group.consumers().len());
    for (name, Consumer { activity, pending }) in group.consumers() {
        let mut map = Map::new(reply, 5);
        map.field("name").bulk(name);
        map.number("seen-time", activity.seen_at);
        map.time("active-time", activity.active_at);
        map.number("pel-count", pending.len());
        map.field("pending").array(pending.len().min(count));
        for (id, pending) in group.pending_of(name, Id::MIN).take(count) {
            reply.array(3);
            id.reply(reply);
            reply_number(reply, pending.delivered_at);
            reply_number(reply, pending.deliveries);
        }
    }
}

/// Writer of a reply that is a map.
struct Map<'a>(&'a mut dyn Reply);

impl<'a> Map<'a> {
    fn new(reply: &'a mut dyn Reply, fields: usize) -> Self {
        reply.map(fields);
        Self(reply)
    }

    /// Writes the name of a field, and returns the destination of its value.
    fn field(&mut self, name: &str) -> &mut dyn Reply {
        self.0.bulk(name.as_bytes());
        self.0
    }

    fn number(&mut self, name: &str, number: impl TryInto<i64>) {
        reply_number(self.field(name), number);
    }

    /// Writes milliseconds, or -1 for never.
    fn time(&mut self, name: &str, millis: Option<u64>) {
        self.number(name, millis.map_or(-1, i128::from));
    }

    /// Writes the three fields of a group's position.
    fn progress(&mut self, stream: &Stream, group: &Group) {
        group.progress.last_id.reply(self.field("last-delivered-id"));
        let read = group.progress.entries_read.map(u64::cast_signed);
        for (name, number) in [("entries-read", read), ("lag", stream.lag(group.progress))] {
            match number {
                Some(number) => self.number(name, number),
                None => self.field(name).null(),
            }
        }
    }
}
