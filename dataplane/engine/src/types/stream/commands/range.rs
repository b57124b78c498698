//! XLEN, XRANGE and XREVRANGE.

use super::{count_of, reply_entries, reply_number};
use crate::command::{Call, Command, specs};
use crate::number::integer;
use crate::types::stream::id::Id;
use crate::{CommandError, Stream};

pub(super) const XLEN: Command = Command::new(specs::XLEN.doc("Returns the number of entries.", "O(1)"), |call| {
    let stream = call.image.get::<&Stream>(&call.args[1])?;
    reply_number(call.reply, stream.map_or(0, |stream| stream.entries.len()));
    Ok(())
});

pub(super) const XRANGE: Command = Command::new(
    specs::XRANGE.doc(
        "Returns the entries in a range of IDs, the oldest first.",
        "O(log(N)+M) for N entries, of which M are returned",
    ),
    |call| range(call, false),
);

pub(super) const XREVRANGE: Command = Command::new(
    specs::XREVRANGE.doc(
        "Returns the entries in a range of IDs, the newest first.",
        "O(log(N)+M) for N entries, of which M are returned",
    ),
    |call| range(call, true),
);

fn range(call: &mut Call<'_>, is_reversed: bool) -> Result<(), CommandError> {
    let args = call.args;
    let (start, end) = if is_reversed { (3, 2) } else { (2, 3) };
    let ids = Id::parse_range(&args[start], &args[end])?;
    let (mut count, mut words) = (usize::MAX, args.from(4).iter());
    while let Some(option) = words.next() {
        let value = words.next().filter(|_| option.eq_ignore_ascii_case(b"COUNT"));
        count = count_of(integer(value.ok_or(CommandError::Syntax)?)?);
    }
    match call.image.get::<&Stream>(&args[1])? {
        None => call.reply.array(0),
        Some(_) if count == 0 => call.reply.null_array(),
        Some(stream) if is_reversed => reply_entries(call.reply, stream.entries.range_reversed(ids).take(count))?,
        Some(stream) => reply_entries(call.reply, stream.entries.range(ids).take(count))?,
    }
    Ok(())
}
