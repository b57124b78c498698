//! OBJECT: encoding and access statistics of a key.
//! These commands don't count as an access to the key.

use crate::command::{Call, Command, specs};
use crate::commands::{reply_help, unknown_subcommand};
use crate::eviction::Tracking;
use crate::{CommandError, Image};

pub(super) const OBJECT: Command = Command::container(
    specs::OBJECT.doc("Commands about how keys are stored.", "Depends on the subcommand."),
    &[ENCODING, FREQ, HELP, IDLETIME, REFCOUNT],
    |call| Err(unknown_subcommand("OBJECT", &call.args[1])),
);

const ENCODING: Command = Command::new(
    specs::OBJECT_ENCODING.doc("Returns the encoding of a key's value.", "O(1)"),
    |call| {
        let encoding = call.image.inspect(&call.args[2])?.map(|entry| entry.value().encoding());
        call.reply.bulk_or_null(encoding.map(str::as_bytes));
        Ok(())
    },
);

const FREQ: Command = Command::new(
    specs::OBJECT_FREQ.doc("Returns the access frequency of a key, on a logarithmic scale.", "O(1)"),
    |call| {
        reply_number(call, |image, key| match image.tracking() {
            Tracking::Frequency => Ok(image.frequency(key).into()),
            Tracking::Recency | Tracking::Density { .. } | Tracking::Queue => Err(CommandError::FrequencyNotTracked),
        })
    },
);

const IDLETIME: Command = Command::new(
    specs::OBJECT_IDLETIME.doc("Returns the seconds since the last access to a key.", "O(1)"),
    |call| {
        reply_number(call, |image, key| match image.tracking() {
            Tracking::Recency | Tracking::Queue => Ok(i64::try_from(image.idle(key).as_secs()).unwrap_or(i64::MAX)),
            Tracking::Frequency | Tracking::Density { .. } => Err(CommandError::IdleTimeNotTracked),
        })
    },
);

const REFCOUNT: Command = Command::new(
    specs::OBJECT_REFCOUNT.doc(
        "Returns the number of references to a value, which is always 1.",
        "O(1)",
    ),
    |call| reply_number(call, |_, _| Ok(1)),
);

const HELP: Command = Command::new(specs::OBJECT_HELP.doc("Lists the subcommands.", "O(1)"), |call| {
    let subcommands = [
        ("ENCODING <key>", "Returns the encoding of the key's value."),
        (
            "FREQ <key>",
            "Returns the access frequency of the key, on a logarithmic scale.",
        ),
        (
            "IDLETIME <key>",
            "Returns the seconds since the last access to the key.",
        ),
        (
            "REFCOUNT <key>",
            "Returns the number of references to the value, which is always 1.",
        ),
        ("HELP", "Returns this text."),
    ];
    reply_help(call.reply, "OBJECT", &subcommands);
    Ok(())
});

/// Replies with a number about a key, or nil if the key doesn't exist. The key is checked first: nil is the reply even if the number is not
/// tracked.
fn reply_number(
    call: &mut Call<'_>,
    number: impl Fn(&Image, &[u8]) -> Result<i64, CommandError>,
) -> Result<(), CommandError> {
    let key = &call.args[2];
    if call.image.inspect(key)?.is_some() {
        call.reply.integer(number(call.image, key)?);
    } else {
        call.reply.null();
    }
    Ok(())
}
