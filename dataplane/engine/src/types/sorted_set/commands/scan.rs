//! ZSCAN: iterates over the elements of a sorted set.
//! Leaves to [`SortedSet::scan`]: to return a member that exists throughout a scan exactly once.

use crate::command::{Call, Command, specs};
use crate::commands::{ScanOptions, nothing_to_scan, parse_cursor, reply_cursor};
use crate::types::Value;
use crate::{CommandError, SortedSet, shortest, significant};

pub(super) const ZSCAN: Command = Command::new(
    specs::ZSCAN.doc(
        "Iterates over the members and scores. Returns some of them and the next cursor.",
        "O(1) per call, O(N) for all N members",
    ),
    zscan,
);

fn zscan(call: &mut Call<'_>) -> Result<(), CommandError> {
    let cursor = parse_cursor(&call.args[2])?;
    let Some(set) = call.image.get::<&SortedSet>(&call.args[1])? else {
        return nothing_to_scan(call);
    };
    let options = ScanOptions::parse(call.args.from(3), "noscores")?;
    let mut found = 0;
    let next = set.scan(cursor, options.count, |_, member| {
        found += usize::from(options.matches(member))
    });
    options.check()?;
    reply_cursor(call.reply, next);
    call.reply.array(if options.values { found * 2 } else { found });
    // Second pass, because the number of matches precedes them in the reply.
    set.scan(cursor, options.count, |score, member| {
        if options.matches(member) {
            call.reply.bulk(member);
            if options.values {
                // A text in both protocols. Redis and Valkey still have 17 digits for a large set.
                let text = match set.is_small() {
                    true => shortest(score.get()),
                    false => significant(score.get(), 17),
                };
                call.reply.bulk(text.as_bytes());
            }
        }
    });
    Ok(())
}
