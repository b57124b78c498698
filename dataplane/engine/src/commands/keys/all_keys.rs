//! DBSIZE, KEYS, SCAN, RANDOMKEY: names and number of the keys of a database.
//! Guarantees that an expired key is not returned, and does not reappear after a failover. A primary deletes up to about half a record of
//! expired keys before the reply leaves, and hides the others. Only DBSIZE counts expired keys that are not deleted yet.

use std::ops::RangeInclusive;

use crate::command::{Call, Command, Flags, specs};
use crate::commands::{parse_cursor, reply_cursor};
use crate::glob::Pattern;
use crate::slices::SLICE_BYTES_MAX;
use crate::{Args, CommandError, Cursor, Entry, Image, Slot, number};

/// Bytes of effects in the current turn past which expired keys are not deleted here. Half a record: if there is credit for one record
/// only, the other half is left for reads that must delete a key. Keys that are not deleted are hidden. The reply waits for the record of
/// the turn's effects; the record carries its time to later owners of the shard, and at that time the hidden keys are expired too.
const EXPIRED_BYTES_MAX: usize = SLICE_BYTES_MAX / 2;

pub(super) const DBSIZE: Command = Command::new(
    specs::DBSIZE
        .with(Flags::ALL_KEYS)
        .doc("Returns the number of keys in the selected database.", "O(1)"),
    |call| {
        call.image.look_at_all();
        let keys = call.image.keyspace().selected().len();
        call.reply.integer(i64::try_from(keys).unwrap_or(i64::MAX));
        Ok(())
    },
);

pub(super) const KEYS: Command = Command::new(
    specs::KEYS.with(Flags::ALL_KEYS).doc(
        "Returns all keys that match a pattern. SCAN does so in steps.",
        "O(N) for N keys in the database",
    ),
    |call| {
        let pattern = Pattern::new(&call.args[1])?;
        call.image.look_at_all();
        let matches = |entry: &Entry| pattern.matches(entry.key());
        let (names, _) = walk(call.image, Slot::ALL, Cursor::START, usize::MAX, matches)?;
        pattern.check()?;
        reply_names(call, &names);
        Ok(())
    },
);

pub(super) const SCAN: Command = Command::new(
    specs::SCAN.with(Flags::ALL_KEYS).doc(
        "Iterates over the keys. Returns some of them and the next cursor.",
        "O(1) per call, O(N) for all N keys",
    ),
    |call| {
        let from = parse_cursor(&call.args[1])?;
        let (names, next) = scan_slots(call.image, Slot::ALL, from, call.args.from(2))?;
        reply_cursor(call.reply, next);
        reply_names(call, &names);
        Ok(())
    },
);

/// Names of keys, and the cursor of the next call.
type Page = (Vec<Vec<u8>>, Option<Cursor>);

/// Scans a range of slots with the options of SCAN. Returns the names of some keys, and the cursor of the next call.
pub fn scan_slots(
    image: &mut Image,
    slots: RangeInclusive<Slot>,
    from: Cursor,
    options: Args<'_>,
) -> Result<Page, CommandError> {
    let filter = Filter::parse(options)?;
    image.look_at_all();
    let count = filter.count.min(image.keyspace().selected().len());
    let page = walk(image, slots, from, count, |entry| filter.takes(entry))?;
    filter.pattern.as_ref().map_or(Ok(()), Pattern::check)?;
    Ok(page)
}

pub(super) const RANDOMKEY: Command = Command::new(
    specs::RANDOMKEY
        .with(Flags::ALL_KEYS)
        .doc("Returns a random key.", "O(1)"),
    random_key,
);

/// Maximum number of expired keys that RANDOMKEY picks before it scans for one that is not expired.
const PICKS_MAX: usize = 100;

fn random_key(call: &mut Call<'_>) -> Result<(), CommandError> {
    call.image.look_at_all();
    for _ in 0..PICKS_MAX {
        let Some(entry) = call.image.keyspace().selected().random(call.random) else {
            break;
        };
        if !call.image.is_expired(entry) {
            call.reply.bulk(entry.key());
            return Ok(());
        }
        let name = entry.key().to_vec();
        delete_expired(call.image, &name)?;
    }
    // Most or all keys are expired. Only a scan can tell.
    let mut next = Some(Cursor::START);
    while let Some(from) = next {
        let (names, behind) = walk(call.image, Slot::ALL, from, PICKS_MAX, |_| true)?;
        if let Some(name) = names.first() {
            call.reply.bulk(name);
            return Ok(());
        }
        next = behind;
    }
    call.reply.null();
    Ok(())
}

/// Reads about `count` keys. Returns the names of those that are wanted and not expired, and the cursor of the next call. Deletes some of
/// the expired ones.
fn walk(
    image: &mut Image,
    slots: RangeInclusive<Slot>,
    from: Cursor,
    count: usize,
    wanted: impl Fn(&Entry) -> bool,
) -> Result<Page, CommandError> {
    let (mut names, mut expired) = (Vec::new(), Vec::new());
    let next = image.keyspace().selected().scan_slots(slots, from, count, |entry| {
        if wanted(entry) {
            let names = if image.is_expired(entry) {
                &mut expired
            } else {
                &mut names
            };
            names.push(entry.key().to_vec());
        }
    });
    for name in expired {
        delete_expired(image, &name)?;
    }
    Ok((names, next))
}

/// Deletes an expired key, up to [`EXPIRED_BYTES_MAX`]. The first key is always deleted if there are no effects yet, so that there is a
/// record to wait for.
fn delete_expired(image: &mut Image, key: &[u8]) -> Result<(), CommandError> {
    if image.effects_bytes() < EXPIRED_BYTES_MAX {
        image.peek(key)?;
    }
    Ok(())
}

fn reply_names(call: &mut Call<'_>, names: &[Vec<u8>]) {
    call.reply.array(names.len());
    for name in names {
        call.reply.bulk(name);
    }
}

/// Options of SCAN.
struct Filter<'a> {
    pattern: Option<Pattern<'a>>,
    type_name: Option<&'a [u8]>,
    /// Number of keys to read, whether they are returned or not.
    count: usize,
}

impl<'a> Filter<'a> {
    fn parse(options: Args<'a>) -> Result<Self, CommandError> {
        let mut filter = Self {
            pattern: None,
            type_name: None,
            count: 10,
        };
        let mut words = options.iter();
        while let Some(option) = words.next() {
            let value = words.next().ok_or(CommandError::Syntax)?;
            match option.to_ascii_uppercase().as_slice() {
                b"MATCH" => filter.pattern = Some(Pattern::new(value)?),
                b"TYPE" => filter.type_name = Some(value),
                b"COUNT" => filter.count = parse_count(value)?,
                _ => return Err(CommandError::Syntax),
            }
        }
        Ok(filter)
    }

    fn takes(&self, entry: &Entry) -> bool {
        let right_type = |name: &[u8]| name.eq_ignore_ascii_case(entry.value().type_name().as_bytes());
        self.type_name.is_none_or(right_type)
            && self.pattern.as_ref().is_none_or(|pattern| pattern.matches(entry.key()))
    }
}

fn parse_count(value: &[u8]) -> Result<usize, CommandError> {
    match number::integer(value)? {
        count @ 1.. => Ok(usize::try_from(count).unwrap_or(usize::MAX)),
        _ => Err(CommandError::Syntax),
    }
}
