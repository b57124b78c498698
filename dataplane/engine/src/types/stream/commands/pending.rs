//! XACK and XPENDING.

use std::ops::RangeInclusive;

use super::{count_of, parse_ids, reply_number, with_group};
use crate::command::{Command, specs};
use crate::number::integer;
use crate::types::stream::id::Id;
use crate::types::stream::value::{Group, Pending};
use crate::{Args, CommandError, Effect, Reply, Stream, StreamChange};

pub(super) const XACK: Command = Command::new(
    specs::XACK.doc(
        "Acknowledges entries, so that they are no longer pending in a group.",
        "O(K*log(N)) for K IDs and N pending entries",
    ),
    |call| {
        let (key, group, mut ids) = (&call.args[1], &call.args[2], Vec::new());
        if let Some(group) = call.image.get::<&Stream>(key)?.and_then(|stream| stream.group(group)) {
            ids = parse_ids(call.args.from(3))?;
            ids.retain(|id| group.pending().contains_key(id));
        }
        let effect = (!ids.is_empty()).then(|| Effect::change(key, StreamChange::Acknowledge { group, ids }));
        let applied = effect.map(|effect| call.image.write_quietly(&effect));
        reply_number(call.reply, applied.transpose()?.unwrap_or_default().removed);
        Ok(())
    },
);

pub(super) const XPENDING: Command = Command::new(
    specs::XPENDING.doc(
        "Returns the pending entries of a group, or a summary of them.",
        "O(N) for N entries in the range, or for N consumers",
    ),
    |call| {
        let (args, now) = (call.args, call.image.now().as_unix_millis());
        let filter = (args.len() > 3).then(|| Filter::parse(args.from(3))).transpose()?;
        let (_, group) = with_group(call.image.get(&args[1])?, &args[1], &args[2], "")?;
        let Some(filter) = filter else {
            reply_summary(call.reply, group);
            return Ok(());
        };
        let start = *filter.ids.start();
        match filter.consumer {
            Some(consumer) => filter.reply(call.reply, group.pending_of(consumer, start), now),
            None => filter.reply(call.reply, group.pending().range(start..), now),
        }
        Ok(())
    },
);

/// Replies with the number of pending entries, their smallest and largest ID, and the consumers that have some.
fn reply_summary(reply: &mut dyn Reply, group: &Group) {
    let pending = group.pending();
    reply.array(4);
    reply_number(reply, pending.len());
    let Some((first, last)) = pending.keys().next().zip(pending.keys().next_back()) else {
        reply.null();
        reply.null();
        return reply.null_array();
    };
    first.reply(reply);
    last.reply(reply);
    let consumers = group.consumers().iter();
    let consumers = consumers.filter(|(_, consumer)| !consumer.pending.is_empty());
    reply.array(consumers.clone().count());
    for (name, consumer) in consumers {
        reply.array(2);
        reply.bulk(name);
        reply.bulk(consumer.pending.len().to_string().as_bytes());
    }
}

/// Selection of pending entries: `[IDLE MILLIS] START END COUNT [CONSUMER]`.
struct Filter<'a> {
    idle_millis_min: u64,
    ids: RangeInclusive<Id>,
    count: usize,
    consumer: Option<&'a [u8]>,
}

impl<'a> Filter<'a> {
    fn parse(mut args: Args<'a>) -> Result<Self, CommandError> {
        if !(3..=6).contains(&args.len()) {
            return Err(CommandError::Syntax);
        }
        let mut idle_millis_min = 0;
        if args[0].eq_ignore_ascii_case(b"IDLE") {
            idle_millis_min = integer(&args[1])?.max(0).unsigned_abs();
            args = args.from(2);
        }
        Ok(Self {
            idle_millis_min,
            count: count_of(integer(args.get(2).ok_or(CommandError::Syntax)?)?),
            ids: Id::parse_range(&args[0], &args[1])?,
            consumer: args.get(3),
        })
    }

    /// Replies with the pending entries that match. `pending` begins at the start of the range.
    fn reply<'p>(&self, reply: &mut dyn Reply, pending: impl Iterator<Item = (&'p Id, &'p Pending)> + Clone, now: u64) {
        let idle_millis = |pending: &Pending| now.saturating_sub(pending.delivered_at);
        let matching = pending
            .take_while(|(id, _)| self.ids.contains(id))
            .filter(|(_, pending)| idle_millis(pending) >= self.idle_millis_min)
            .take(self.count);
        reply.array(matching.clone().count());
        for (id, pending) in matching {
            reply.array(4);
            id.reply(reply);
            reply.bulk(&pending.consumer);
            reply_number(reply, idle_millis(pending));
            reply_number(reply, pending.deliveries);
        }
    }
}
