//! CLUSTERSCAN: iterates over the keys of all shards, in the order of their slots.
//! A cursor is `0-{TAG}-NUMBER`. Clients route it like a key, so the tag leads them to the shard that continues. The number is a cursor of
//! SCAN, which all replicas share. So a key that exists throughout a scan is returned exactly once, even across a failover.

use std::sync::LazyLock;

use tenure_engine::command::{Flags, newer};
use tenure_engine::commands::scan_slots;
use tenure_engine::{Args, CommandError, Cursor, OwnedArgs, SLOTS, Slot, integer, key_slot, prefix_slot};

use crate::session::{Next, SessionCall, SessionCommand, SessionError};

pub(super) const CLUSTERSCAN: SessionCommand = SessionCommand::new(
    newer::CLUSTERSCAN.with(Flags::ALL_KEYS).doc(
        "Iterates over the keys of all shards. Returns some of them and the next cursor.",
        "O(1) per call, O(N) for all N keys",
    ),
    run,
);

/// Smallest number for each slot that is a hash tag of it.
static TAGS: LazyLock<Vec<u32>> = LazyLock::new(|| {
    /// Number that reaches the last missing slot.
    const TAG_MAX: u32 = 109_757;
    let mut tags = vec![0; SLOTS.into()];
    for tag in (0..=TAG_MAX).rev() {
        tags[usize::from(key_slot(tag.to_string().as_bytes()).get())] = tag;
    }
    tags
});

fn run(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    let (only, options) = split_slot(call.args.from(2))?;
    let (mut names, mut next) = (Vec::new(), Some((only.unwrap_or(*Slot::ALL.start()), Cursor::START)));
    // The cursor `0` has no tag, and leads to the shard of the key `0`. That only names the first slot.
    if &call.args[1] != b"0" {
        let (first, from) = parse_cursor(&call.args[1]).ok_or(invalid("Invalid cursor"))?;
        if only.is_some_and(|only| only != first) {
            return Err(invalid("Cursor slot mismatch with SLOT argument").into());
        }
        let cluster = call.replica.cluster();
        let ranges = cluster.shards.iter().flat_map(|shard| &shard.slots);
        let own = ranges
            .filter(|range| range.first <= first.get())
            .map(|range| range.last)
            .max();
        let last = only.or(own.and_then(Slot::new)).unwrap_or(first);
        let read = |image: &mut _| scan_slots(image, first..=last, from, options.as_args());
        let within;
        (names, within) = call.turn.read(read)?;
        let after = Slot::new(last.get() + 1).filter(|_| only.is_none());
        next = within
            .map(|cursor| (first, cursor))
            .or(after.map(|slot| (slot, Cursor::START)));
    }
    let text = |(slot, cursor): (Slot, Cursor)| format!("0-{{{}}}-{}", TAGS[usize::from(slot.get())], cursor.get());
    call.reply.array(2);
    call.reply.bulk(next.map_or("0".to_owned(), text).as_bytes());
    call.reply.array(names.len());
    names.iter().for_each(|name| call.reply.bulk(name));
    Ok(Next::Continue)
}

/// Separates the option SLOT from the options of SCAN.
fn split_slot(args: Args<'_>) -> Result<(Option<Slot>, OwnedArgs), CommandError> {
    let (mut slot, mut others, mut words) = (None, OwnedArgs::default(), args.iter());
    while let Some(option) = words.next() {
        let value = words.next().ok_or(CommandError::Syntax)?;
        if option.eq_ignore_ascii_case(b"SLOT") {
            let number = integer(value).ok().and_then(|number| number.try_into().ok());
            slot = Some(
                number
                    .and_then(Slot::new)
                    .ok_or(invalid("Invalid or out of range slot"))?,
            );
        } else {
            [option, value].into_iter().for_each(|word| others.push(word));
        }
    }
    Ok((slot, others))
}

fn parse_cursor(text: &[u8]) -> Option<(Slot, Cursor)> {
    let (head, number) = std::str::from_utf8(text).ok()?.rsplit_once('-')?;
    Some((prefix_slot(head.as_bytes())?, Cursor::new(number.parse().ok()?)))
}

fn invalid(text: &'static str) -> CommandError {
    CommandError::Invalid(text.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_slot_has_a_tag() {
        let slots = TAGS.iter().map(|tag| key_slot(tag.to_string().as_bytes()).get());
        assert!(slots.eq(0..SLOTS));
    }
}
