//! PFADD, PFCOUNT, PFMERGE: count distinct elements in at most 12 KiB.

use crate::command::{Command, Flags, specs};
use crate::commands::{Steps, check_keys};
use crate::event::Event;
use crate::types::string::hyperloglog::{HyperLogLog, Union};
use crate::{Args, CommandError, Effect, Entry, Image, StringChange};

/// Bytes of HyperLogLogs that are merged in one step. So a command may merge about 10,000 dense ones.
const BYTES_PER_STEP: usize = 16;

pub(super) const PFADD: Command = Command::new(
    specs::PFADD.doc(
        "Adds elements to a HyperLogLog. Returns whether it has changed.",
        "O(1) per element",
    ),
    |call| {
        let key = &call.args[1];
        let old = call.image.string(key)?;
        let registers = HyperLogLog::of(old)?.raised_by(call.args.from(2).iter());
        let changes = old.is_none() || !registers.is_empty();
        if changes {
            let change = StringChange::RaiseRegisters { registers };
            call.image.write(Effect::change(key, change))?;
        }
        call.reply.integer(changes.into());
        Ok(())
    },
);

pub(super) const PFCOUNT: Command = Command::new(
    specs::PFCOUNT.doc(
        "Estimates the number of distinct elements in the union of HyperLogLogs.",
        "O(N) for N keys",
    ),
    |call| {
        let count = match call.args.len() {
            2 => HyperLogLog::of(call.image.string(&call.args[1])?)?.count(),
            _ => union(call.image, call.args.from(1))?.count(),
        };
        call.reply.integer(count);
        Ok(())
    },
);

pub(super) const PFMERGE: Command = Command::new(
    specs::PFMERGE
        .with(Flags::AMPLIFIES)
        .doc("Adds the elements of HyperLogLogs to the first one.", "O(N) for N keys"),
    |call| {
        let (key, event) = (&call.args[1], Event::string("pfadd"));
        let union = union(call.image, call.args.from(1))?;
        let entry = call.image.peek(key)?;
        let (old, expires_at) = (entry.and_then(Entry::as_string), entry.and_then(Entry::expires_at));
        let value = &union.replacing(HyperLogLog::of(old)?);
        if old == Some(value) {
            call.image.notify(event, key);
        } else {
            call.image.write_as(event, Effect::Set { key, value, expires_at })?;
        }
        call.reply.ok();
        Ok(())
    },
);

fn union(image: &mut Image, keys: Args<'_>) -> Result<Union, CommandError> {
    check_keys(keys.len())?;
    let (mut union, mut steps) = (Union::new(), Steps::new());
    for key in keys.iter() {
        let string = image.string(key)?;
        union.add(HyperLogLog::of(string)?);
        steps.spend(string.unwrap_or_default().len() / BYTES_PER_STEP)?;
    }
    Ok(union)
}
