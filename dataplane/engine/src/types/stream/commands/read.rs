//! XREAD and XREADGROUP, which read several streams and can wait for entries.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use super::delivery::{Delivery, ENTRIES_MAX};
use super::{limit_of, reply_entries, reply_entry, with_group};
use crate::command::{Call, Command, Flags, Wait, specs};
use crate::commands::parse_timeout_millis;
use crate::number::integer;
use crate::slices::SLICE_BYTES_MAX;
use crate::types::Value;
use crate::types::stream::id::Id;
use crate::types::stream::value::{COUNTER_MAX, Group};
use crate::{Args, CommandError, OwnedArgs, Protocol, Reply, Stream, StreamError};

/// Maximum number of streams of XREADGROUP, and of XREAD with BLOCK. A blocked command reads all of them whenever one changes.
const STREAMS_MAX: usize = 4096;

pub(super) const XREAD: Command = Command::new(
    specs::XREAD.doc(
        "Returns the entries of streams that come after given IDs. Can wait for one.",
        "O(K+M) for K keys and M entries returned",
    ),
    |call| {
        let request = Request::parse(call.args, false)?;
        if request.blocks {
            request.check_streams(STREAMS_MAX)?;
        }
        let mut positions = Vec::new();
        for (key, id) in request.streams() {
            let stream = call.image.get::<&Stream>(key)?;
            let last_id = stream.map_or(Id::MIN, |stream| stream.counters().last_id);
            positions.push(match id {
                b"$" => last_id,
                b"+" => stream
                    .and_then(|stream| stream.entries.last()?.id.previous())
                    .unwrap_or(last_id),
                b">" => return Err(StreamError::IdNeedsGroup.into()),
                _ => Id::parse(id)?,
            });
        }
        let unread = request.streams().zip(&positions).filter_map(|((key, _), position)| {
            let entries = call.image.live::<&Stream>(key)?.after(*position).take(request.count);
            entries.clone().next().map(|_| (key, entries))
        });
        let streams = unread.clone().count();
        begin_streams(call.reply, streams);
        for (key, entries) in unread {
            begin_stream(call.reply, key);
            reply_entries(call.reply, entries)?;
        }
        if streams == 0 && request.blocks {
            // `$` and `+` stand for the IDs that they have now, not those at the next attempt.
            let mut args: OwnedArgs = call.args.up_to(request.keys.end).iter().collect();
            positions.iter().for_each(|id| args.push(id.to_string().as_bytes()));
            call.wait = Some(request.wait(Some(Stream::NAME), Some(args)));
        }
        Ok(())
    },
);

pub(super) const XREADGROUP: Command = Command::new(
    specs::XREADGROUP.with(Flags::AMPLIFIES).doc(
        "Delivers new entries to a consumer of a group, or returns its pending entries. Can wait for a new one.",
        "O(K+M*log(N)) for K keys, M entries returned and N pending entries",
    ),
    read_as_consumer,
);

fn read_as_consumer(call: &mut Call<'_>) -> Result<(), CommandError> {
    const CONTEXT: &str = " in XREADGROUP with GROUP option";
    let mut request = Request::parse(call.args, true)?;
    let (group_name, consumer) = request.consumer.ok_or(StreamError::GroupOptionMissing)?;
    // The log gets both names once for each stream.
    request.check_streams((SLICE_BYTES_MAX / (group_name.len() + consumer.len() + 1)).clamp(1, STREAMS_MAX))?;
    // Keys, each with the ID after which pending entries are read, or `None` for new entries.
    let (mut reads, mut keys) = (Vec::new(), BTreeSet::new());
    for (key, id) in request.streams() {
        with_group(call.image.get(key)?, key, group_name, CONTEXT)?;
        let start = match id {
            b">" => None,
            [symbol @ (b'$' | b'+')] => {
                return Err(StreamError::IdNotForGroups {
                    symbol: (*symbol).into(),
                }
                .into());
            }
            _ => Id::parse(id)?.next(),
        };
        // Nothing is written before the end, so a repeated key would deliver the same entries again.
        if keys.insert(key) {
            reads.push((key, start));
        }
    }
    let found = |key| with_group(call.image.live(key), key, group_name, CONTEXT);
    let has_new = |(stream, group): (&Stream, &Group)| stream.after(group.progress.last_id).next().is_some();
    let is_served = |(key, start): &(_, Option<Id>)| start.is_some() || found(*key).is_ok_and(has_new);
    let streams = reads.iter().filter(|read| is_served(read)).count();
    request.count = request.count.min(ENTRIES_MAX / streams.max(1));
    begin_streams(call.reply, streams);
    let (now, mut deliveries) = (call.image.now().as_unix_millis(), Vec::new());
    for read @ (key, start) in reads {
        let (stream, group) = found(key)?;
        let mut delivery = Delivery::new([key, group_name, consumer], group, now)?;
        if is_served(&read) {
            begin_stream(call.reply, key);
            match start {
                None => request.read_new(stream, group, &mut delivery, call.reply)?,
                Some(start) => {
                    let pending = group.pending_of(consumer, start).take(request.count);
                    call.reply.array(pending.clone().count());
                    for (id, pending) in pending {
                        if reply_pending(call.reply, stream, *id)? {
                            delivery.add(*id, COUNTER_MAX.min(pending.deliveries.saturating_add(1)));
                        }
                    }
                }
            }
        }
        deliveries.push(delivery);
    }
    call.reply.check_length()?;
    if streams > 0 || !call.is_retry {
        Delivery::write_all(deliveries, call.image)?;
    }
    if streams == 0 && request.blocks {
        // Any change: the client gets an error when its stream or group is removed.
        call.wait = Some(request.wait(None, None));
    }
    Ok(())
}

/// Replies with a pending entry, or with its ID and null if it was removed from the stream. Returns whether it exists.
fn reply_pending(reply: &mut dyn Reply, stream: &Stream, id: Id) -> Result<bool, CommandError> {
    if let Some(entry) = stream.entries.get(id) {
        return reply_entry(reply, entry).map(|()| true);
    }
    reply.array(2);
    id.reply(reply);
    reply.null_array();
    Ok(false)
}

/// Arguments of XREAD or XREADGROUP.
struct Request<'a> {
    args: Args<'a>,
    /// Positions of the keys among the arguments. The IDs follow.
    keys: Range<usize>,
    /// Maximum number of entries of each stream.
    count: usize,
    blocks: bool,
    timeout: Option<Duration>,
    /// Names of the group and the consumer.
    consumer: Option<(&'a [u8], &'a [u8])>,
    /// Whether delivered entries become pending. Not with NOACK.
    needs_acknowledgement: bool,
}

impl<'a> Request<'a> {
    fn parse(args: Args<'a>, has_group: bool) -> Result<Self, CommandError> {
        let mut request = Self {
            args,
            keys: 0..0,
            count: usize::MAX,
            blocks: false,
            timeout: None,
            consumer: None,
            needs_acknowledgement: true,
        };
        let mut words = args.from(1).iter();
        let mut next = || words.next().map(|word| (word, words.len())).ok_or(CommandError::Syntax);
        let only_with_group = |option| has_group.then_some(()).ok_or(StreamError::OptionNeedsGroup { option });
        loop {
            let (option, left) = next()?;
            match option.to_ascii_uppercase().as_slice() {
                b"COUNT" => request.count = limit_of(integer(next()?.0)?),
                b"BLOCK" => (request.blocks, request.timeout) = (true, parse_timeout_millis(next()?.0)?),
                b"GROUP" => {
                    request.consumer = Some((next()?.0, next()?.0));
                    only_with_group("GROUP")?;
                }
                b"NOACK" => {
                    request.needs_acknowledgement = false;
                    only_with_group("NOACK")?;
                }
                b"STREAMS" if !left.is_multiple_of(2) => {
                    let (command, symbol) = if has_group { ("xreadgroup", '>') } else { ("xread", '$') };
                    return Err(StreamError::Unbalanced { command, symbol }.into());
                }
                b"STREAMS" if left > 0 => {
                    request.keys = args.len() - left..args.len() - left / 2;
                    // Permissions and slots are checked for the keys after the first STREAMS, even if that is the name of a consumer.
                    let spec = if has_group { &specs::XREADGROUP } else { &specs::XREAD };
                    let is_checked = spec
                        .key_positions(args)
                        .is_some_and(|keys| keys.into_iter().eq(request.keys.clone()));
                    // Without GROUP there is a better error.
                    let lacks_group = has_group && request.consumer.is_none();
                    return (is_checked || lacks_group)
                        .then_some(request)
                        .ok_or(CommandError::Syntax);
                }
                _ => return Err(CommandError::Syntax),
            }
        }
    }

    fn check_streams(&self, streams_max: usize) -> Result<(), StreamError> {
        if self.keys.len() > streams_max {
            return Err(StreamError::TooManyStreams { streams_max });
        }
        Ok(())
    }

    /// Returns the keys with their IDs.
    fn streams(&self) -> impl Iterator<Item = (&'a [u8], &'a [u8])> + Clone + use<'a> {
        let ids = self.args.from(self.keys.end);
        self.args.from(self.keys.start).iter().zip(ids.iter())
    }

    fn wait(self, type_name: Option<&'static str>, args: Option<OwnedArgs>) -> Wait {
        Wait {
            keys: self.keys,
            type_name,
            timeout: self.timeout,
            args,
        }
    }

    /// Replies with the entries that a group has not read, and delivers them.
    fn read_new(
        &self,
        stream: &Stream,
        group: &Group,
        delivery: &mut Delivery<'_>,
        reply: &mut dyn Reply,
    ) -> Result<(), CommandError> {
        let entries = stream.after(group.progress.last_id).take(self.count);
        reply_entries(reply, entries.clone())?;
        for entry in entries {
            delivery.progress = stream.advance(delivery.progress, entry.id);
            if self.needs_acknowledgement {
                delivery.add(entry.id, 1);
                delivery.activate();
            }
        }
        Ok(())
    }
}

/// Begins a reply with this many streams: a map in RESP3, pairs in RESP2, null if there are none.
fn begin_streams(reply: &mut dyn Reply, streams: usize) {
    match reply.protocol() {
        _ if streams == 0 => reply.null_array(),
        Protocol::Resp2 => reply.array(streams),
        Protocol::Resp3 => reply.map(streams),
    }
}

/// Begins one stream of such a reply. Its entries follow.
fn begin_stream(reply: &mut dyn Reply, key: &[u8]) {
    if reply.protocol() == Protocol::Resp2 {
        reply.array(2);
    }
    reply.bulk(key);
}
