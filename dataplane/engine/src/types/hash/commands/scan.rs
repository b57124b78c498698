//! HSCAN: iterates over the fields of a hash.
//! Leaves to [`crate::Hash::scan`]: to return a field that exists throughout a scan exactly once.

use super::live::Live;
use crate::command::{Call, Command, specs};
use crate::commands::{ScanOptions, nothing_to_scan, parse_cursor, reply_cursor};
use crate::{CommandError, HashField};

pub(super) const HSCAN: Command = Command::new(
    specs::HSCAN.doc(
        "Iterates over the fields. Returns some of them and the next cursor.",
        "O(1) per call, O(N) for all N fields",
    ),
    hscan,
);

fn hscan(call: &mut Call<'_>) -> Result<(), CommandError> {
    let cursor = parse_cursor(&call.args[2])?;
    let hash = Live::of(call.image, &call.args[1])?;
    if hash.stored.is_empty() {
        return nothing_to_scan(call);
    }
    let options = ScanOptions::parse(call.args.from(3), "novalues")?;
    let is_shown = |field: &HashField<'_>| hash.has(field) && options.matches(field.name);
    let mut found = 0;
    let next = hash
        .stored
        .scan(cursor, options.count, |field| found += usize::from(is_shown(&field)));
    options.check()?;
    reply_cursor(call.reply, next);
    call.reply.array(if options.values { found * 2 } else { found });
    // Second pass, because the number of matches precedes them in the reply.
    hash.stored.scan(cursor, options.count, |field| {
        if is_shown(&field) {
            call.reply.bulk(field.name);
            if options.values {
                call.reply.bulk(field.value);
            }
        }
    });
    Ok(())
}
