//! Streams in DUMP payloads and RDB files. Reading keeps the nodes of a file, and divides those with too many entries.
//!
//! ```text
//!   stream   = number of nodes, nodes, number of entries, last ID, ²first ID, ²largest deleted ID, ²entries added, number of groups, groups,
//!              ⁴IDs of recent messages
//!   node     = base ID (string of 16 bytes), listpack
//!   listpack = live entries, deleted entries, number of names, names, 0, entries
//!   entry    = flags, milliseconds and sequence number minus those of the base, values | number of fields and pairs, number of its parts
//!   group    = name, last ID, ²entries read, number of pending entries, pending entries, number of consumers, consumers,
//!              ⁵number of pending entries without a consumer, their IDs (16 bytes each)
//!   pending  = ID (16 bytes), time of delivery (8 bytes), deliveries
//!   consumer = name, time seen (8 bytes), ³time active (8 bytes), number of pending entries, their IDs (16 bytes each)
//!
//!   ² since Redis 7.0    ³ since Redis 7.2    ⁴ since Redis 8.6    ⁵ since Redis 8.8
//! ```

use std::collections::BTreeMap;
use std::sync::Arc;

use super::id::Id;
use super::value::{
    Activity, COUNTER_MAX, Counters, Fields, Group, NAME_BYTES_MAX, NODE_BYTES_MAX, NODE_ENTRIES_MAX, Node, Pending,
    Progress, StreamEntry, strings,
};
use crate::Stream;
use crate::dump::{
    Dialect, Input, Layout, Output, StreamVersion, Target, listpack, put_length, put_number, put_plain_string,
    put_string,
};
use crate::effect::Encoded;
use crate::number::parse_i64;
use crate::types::{FileFormat, Value};

const FORMAT_7_0: u8 = 19;
const FORMAT_7_2: u8 = 21;

/// Flag of an entry that was removed.
const DELETED: u64 = 1;
/// Flag of an entry that has the names of its node.
const SAME_NAMES: u64 = 2;

const MALFORMED: &str = "a node of a stream is malformed";

/// An unknown counter or time, which is -1 in Redis.
const UNKNOWN: u64 = u64::MAX;

impl FileFormat for Stream {
    const FORMATS: &'static [(u8, Layout)] = &[
        (15, Layout::Stream(StreamVersion::Redis5)),
        (FORMAT_7_0, Layout::Stream(StreamVersion::Redis7_0)),
        (FORMAT_7_2, Layout::Stream(StreamVersion::Redis7_2)),
        (26, Layout::Stream(StreamVersion::Redis8_6)),
        (27, Layout::Stream(StreamVersion::Redis8_8)),
    ];

    /// The older format if it loses nothing: it has one time for each consumer instead of two.
    fn format(&self, _: Dialect) -> u8 {
        let mut consumers = self.groups().flat_map(|(_, group)| group.consumers().values());
        let has_one_time = consumers.all(|consumer| consumer.activity.active_at == Some(consumer.activity.seen_at));
        if has_one_time { FORMAT_7_0 } else { FORMAT_7_2 }
    }

    fn write(&self, target: Target, out: &mut impl Output) {
        put_length(out, self.entries.nodes().len());
        for (base, node) in self.entries.nodes() {
            put_plain_string(out, &base.to_bytes());
            put_plain_string(out, &listpack_of(base, node, target));
        }
        let counters = self.counters();
        put_length(out, self.entries.len());
        for id in [counters.last_id, self.first_id(), counters.max_deleted_id] {
            put_id(out, id);
        }
        put_number(out, counters.entries_added);
        put_length(out, self.groups().len());
        let has_active_times = self.format(target.dialect) == FORMAT_7_2;
        for (name, group) in self.groups() {
            put_string(out, name);
            put_group(out, group, has_active_times);
        }
    }

    fn read<I: Input>(layout: Layout, _: u64, input: &mut I) -> Result<Self, I::Error> {
        let Layout::Stream(version) = layout else {
            return Err(input.damage("a stream has the layout of another type"));
        };
        let mut stream = Self::default();
        for _ in 0..input.length()? {
            read_node(&mut stream, input)?;
        }
        let (stated_len, last_id, len) = (input.length()?, read_id(input)?, stream.entries.len() as u64);
        // Redis 7.0.0 could write a wrong length.
        let is_repaired = I::REPAIRS && stated_len != len;
        let (max_deleted_id, entries_added) = if version >= StreamVersion::Redis7_0 {
            let _first_id = read_id(input)?;
            (read_id(input)?, input.length()?.min(COUNTER_MAX))
        } else {
            (Id::MIN, len)
        };
        if (stated_len != len && !is_repaired) || stream.entries.last().is_some_and(|entry| entry.id > last_id) {
            return Err(input.damage("the length or last ID of a stream doesn't match its entries"));
        }
        *stream.counters_mut() = Counters {
            last_id,
            max_deleted_id,
            entries_added: if is_repaired {
                entries_added.max(len)
            } else {
                entries_added
            },
        };
        for _ in 0..input.length()? {
            let name = read_name(input)?;
            let group = read_group(&stream, version, input)?;
            if stream.set_group(&name, Some(group)).is_some() {
                return Err(input.damage("a stream has two groups with the same name"));
            }
        }
        version.skip_message_ids(input)?;
        Ok(stream)
    }
}

fn put_id(out: &mut impl Output, id: Id) {
    put_number(out, id.millis);
    put_number(out, id.sequence);
}

fn listpack_of(base: Id, node: &Node, target: Target) -> Vec<u8> {
    let mut pack = listpack::Writer::new(target);
    for number in [node.len(), 0, strings(node.names()).count()] {
        pack.integer(number as i64);
    }
    strings(node.names()).for_each(|name| pack.string(name));
    pack.integer(0);
    for (_, StreamEntry { id, fields }) in node.stored(base) {
        let (before, is_shared) = (pack.len(), fields.names.is_empty());
        let flags = if is_shared { SAME_NAMES } else { 0 };
        let (millis, sequence) = (
            id.millis.wrapping_sub(base.millis),
            id.sequence.wrapping_sub(base.sequence),
        );
        for number in [flags, millis, sequence] {
            pack.integer(number.cast_signed());
        }
        if is_shared {
            strings(fields.values).for_each(|value| pack.string(value));
        } else {
            pack.integer(fields.iter().count() as i64);
            fields
                .iter()
                .flat_map(<[_; 2]>::from)
                .for_each(|string| pack.string(string));
        }
        pack.integer((pack.len() - before) as i64);
    }
    pack.finish()
}

fn put_group(out: &mut impl Output, group: &Group, has_active_times: bool) {
    put_id(out, group.progress.last_id);
    put_number(out, group.progress.entries_read.unwrap_or(UNKNOWN));
    put_length(out, group.pending().len());
    for (id, pending) in group.pending() {
        out.put(&id.to_bytes());
        out.put(&pending.delivered_at.to_le_bytes());
        put_number(out, pending.deliveries);
    }
    put_length(out, group.consumers().len());
    for (name, consumer) in group.consumers() {
        put_string(out, name);
        out.put(&consumer.activity.seen_at.to_le_bytes());
        if has_active_times {
            out.put(&consumer.activity.active_at.unwrap_or(UNKNOWN).to_le_bytes());
        }
        put_length(out, consumer.pending.len());
        consumer.pending.iter().for_each(|id| out.put(&id.to_bytes()));
    }
}

fn read_id<I: Input>(input: &mut I) -> Result<Id, I::Error> {
    Ok(Id::new(input.length()?, input.length()?))
}

fn read_name<I: Input>(input: &mut I) -> Result<Vec<u8>, I::Error> {
    let name = Some(input.string()?).filter(|name| name.len() <= NAME_BYTES_MAX);
    let name = name.map(|name| name.into_owned());
    name.ok_or_else(|| input.damage("the name of a group or consumer of a stream has more than 1024 bytes"))
}

/// Reads a node, and appends its entries to a stream.
fn read_node<I: Input>(stream: &mut Stream, input: &mut I) -> Result<(), I::Error> {
    let base = <[u8; 16]>::try_from(&*input.string()?).map(Id::from_bytes);
    let base = base.map_err(|_| input.damage(MALFORMED))?;
    let packed = input.string()?.into_owned();
    let strings = listpack::entries(&packed).map_err(|_| input.damage(MALFORMED))?;
    let mut parts = Parts {
        strings: strings.map(Result::ok),
        input,
        // The listpack, and about as much for its entries.
        memory_bytes: stream.memory_bytes() + 2 * packed.len(),
    };
    let (live, deleted, shared_fields) = (parts.number()?, parts.number()?, parts.number()?);
    let (mut shared, mut names, mut values) = (Vec::new(), Vec::new(), Vec::new());
    (0..shared_fields).try_for_each(|_| parts.append_to(&mut shared))?;
    let _end_of_names = parts.number()?;
    // Each part of a divided node copies the names.
    if live > NODE_ENTRIES_MAX as u64 && shared.len() > NODE_BYTES_MAX {
        return Err(
            input.damage("a node of a stream has more than 100 entries and more than 4096 bytes of field names")
        );
    }
    let (len_before, mut newest) = (stream.entries.len(), stream.entries.last().map(|entry| entry.id));
    let mut open: Option<(Id, Node)> = None;
    for _ in 0..live.saturating_add(deleted) {
        let flags = parts.number()?;
        let millis = base.millis.wrapping_add(parts.number()?);
        let id = Id::new(millis, base.sequence.wrapping_add(parts.number()?));
        let is_shared = flags & SAME_NAMES != 0;
        let fields = if is_shared { shared_fields } else { parts.number()? };
        names.clear();
        values.clear();
        for _ in 0..fields {
            if !is_shared {
                parts.append_to(&mut names)?;
            }
            parts.append_to(&mut values)?;
        }
        let _parts_of_entry = parts.number()?;
        let is_live = flags & DELETED == 0;
        if fields == 0 || (is_live && newest.replace(id) >= Some(id)) {
            return Err(input.damage(MALFORMED));
        }
        if is_live {
            if let Some((first, full)) = open.take_if(|(_, node)| node.len() == NODE_ENTRIES_MAX) {
                parts.memory_bytes += shared.len();
                stream.entries.insert_node(first, full);
            }
            let (first, node) = open.get_or_insert_with(|| (id, Node::new(&shared)));
            let (names, values) = (names.as_slice(), values.as_slice());
            node.push(*first, id, Fields { names, values });
        }
    }
    if let Some((first, node)) = open {
        stream.entries.insert_node(first, node);
    }
    if parts.strings.next().is_some() || (stream.entries.len() - len_before) as u64 != live {
        return Err(input.damage(MALFORMED));
    }
    Ok(())
}

/// Reader of the listpack of a node.
struct Parts<'a, P, I> {
    /// Strings of the listpack. `None` stands for a malformed one.
    strings: P,
    input: &'a mut I,
    /// Memory that reading takes, in bytes.
    memory_bytes: usize,
}

impl<S: AsRef<[u8]>, P: Iterator<Item = Option<S>>, I: Input> Parts<'_, P, I> {
    fn number(&mut self) -> Result<u64, I::Error> {
        let number = self
            .strings
            .next()
            .flatten()
            .and_then(|digits| parse_i64(digits.as_ref()));
        number
            .map(i64::cast_unsigned)
            .ok_or_else(|| self.input.damage(MALFORMED))
    }

    /// Appends the next string, preceded by its length.
    fn append_to(&mut self, strings: &mut Vec<u8>) -> Result<(), I::Error> {
        let string = self.strings.next().flatten();
        string
            .ok_or_else(|| self.input.damage(MALFORMED))?
            .as_ref()
            .encode(strings);
        self.input.grow(self.memory_bytes)
    }
}

fn read_group<I: Input>(stream: &Stream, version: StreamVersion, input: &mut I) -> Result<Box<Group>, I::Error> {
    let known = |number: u64| Some(number).filter(|number| *number <= COUNTER_MAX);
    let last_id = read_id(input)?;
    let entries_read = if version >= StreamVersion::Redis7_0 {
        known(input.length()?)
    } else {
        stream.entries_added_up_to(last_id)
    };
    let mut group = Group::new(Progress { last_id, entries_read });
    // Pending entries get their consumers afterwards.
    let mut unowned = BTreeMap::new();
    let bytes = |group: &Group, unowned| stream.memory_bytes() + group.memory_bytes() + unowned * Group::PENDING_BYTES;
    input.grow(bytes(&group, 0))?;
    for _ in 0..input.length()? {
        let (id, delivered_at) = (Id::from_bytes(input.array()?), u64::from_le_bytes(input.array()?));
        if unowned.insert(id, (delivered_at, input.length()?)).is_some() {
            return Err(input.damage("an entry of a stream is pending twice"));
        }
        input.grow(bytes(&group, unowned.len()))?;
    }
    for _ in 0..input.length()? {
        let (name, seen_at) = (read_name(input)?, u64::from_le_bytes(input.array()?));
        let active_at = if version >= StreamVersion::Redis7_2 {
            known(u64::from_le_bytes(input.array()?))
        } else {
            known(seen_at)
        };
        let (consumer, None) = group.set_consumer(&name, Activity { seen_at, active_at }) else {
            return Err(input.damage("a group of a stream has two consumers with the same name"));
        };
        for _ in 0..input.length()? {
            read_owned(&mut group, &consumer, &mut unowned, input)?;
        }
        input.grow(bytes(&group, unowned.len()))?;
    }
    // Every pending entry needs a consumer here. Redis shows an empty name for those that XNACK has released.
    let released = if version >= StreamVersion::Redis8_8 {
        input.length()?
    } else {
        0
    };
    if released > 0 {
        let never_seen = Activity {
            seen_at: 0,
            active_at: None,
        };
        let activity = group
            .consumers()
            .get(&b""[..])
            .map_or(never_seen, |consumer| consumer.activity);
        let (consumer, _) = group.set_consumer(b"", activity);
        (0..released).try_for_each(|_| read_owned(&mut group, &consumer, &mut unowned, input))?;
    }
    if !unowned.is_empty() {
        return Err(input.damage("a pending entry of a stream has no consumer"));
    }
    Ok(group)
}

/// Reads the ID of a pending entry, and gives the entry to a consumer.
fn read_owned<I: Input>(
    group: &mut Group,
    consumer: &Arc<[u8]>,
    unowned: &mut BTreeMap<Id, (u64, u64)>,
    input: &mut I,
) -> Result<(), I::Error> {
    let id = Id::from_bytes(input.array()?);
    let Some((delivered_at, deliveries)) = unowned.remove(&id) else {
        return Err(input.damage("a consumer of a stream has an entry that isn't pending in its group"));
    };
    let pending = Pending {
        consumer: Arc::clone(consumer),
        delivered_at,
        deliveries,
    };
    group.set_pending(id, Some(pending));
    Ok(())
}
