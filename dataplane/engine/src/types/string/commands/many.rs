//! MGET, MSET, MSETNX, MSETEX: several strings at once.
//! Either all strings are written, or none.

use crate::command::{Call, Command, newer, specs};
use crate::commands::ExpiryOption;
use crate::event::Event;
use crate::image::Events;
use crate::number::natural;
use crate::{Args, CommandError, Effect, Entry, Image};

pub(super) const MGET: Command = Command::new(
    specs::MGET.doc("Returns the string values of several keys.", "O(N) for N keys"),
    |call| {
        let keys = call.args.from(1);
        call.reply.array(keys.len());
        for key in keys.iter() {
            let value = match call.image.string(key) {
                Err(CommandError::WrongType) => None,
                value => value?,
            };
            call.reply.bulk_or_null(value);
        }
        Ok(())
    },
);

pub(super) const MSET: Command = Command::new(
    specs::MSET.doc("Sets several keys to strings.", "O(N) for N keys"),
    |call| {
        let pairs = Pairs::read(call.args, "mset")?;
        pairs.write(call.image)?;
        call.reply.ok();
        Ok(())
    },
);

pub(super) const MSETNX: Command = Command::new(
    specs::MSETNX.doc(
        "Sets several keys to strings, if none of them exists.",
        "O(N) for N keys",
    ),
    |call| {
        let pairs = Pairs::read(call.args, "msetnx")?;
        for (key, _) in pairs.iter() {
            if call.image.entry(key)?.is_some() {
                call.reply.integer(0);
                return Ok(());
            }
        }
        pairs.write(call.image)?;
        call.reply.integer(1);
        Ok(())
    },
);

pub(super) const MSETEX: Command = Command::new(
    newer::MSETEX.doc(
        "Sets several keys to strings with an expiry, optionally only if all or none of them exist.",
        "O(N) for N keys",
    ),
    msetex,
);

fn msetex(call: &mut Call<'_>) -> Result<(), CommandError> {
    let count = natural(&call.args[1]).filter(|count| (1..1 << 31).contains(count));
    let len = 2 * count.ok_or(CommandError::invalid("invalid numkeys value or out of range"))?;
    let args = call.args.from(2);
    if args.len() < len {
        return Err(CommandError::Syntax);
    }
    let (pairs, mut options) = (Pairs(args.up_to(len)), args.from(len).iter());
    let (mut must_exist, mut expiry) = (None, ExpiryOption::None);
    while let Some(option) = options.next() {
        match (option.to_ascii_uppercase().as_slice(), must_exist) {
            (b"NX", None | Some(false)) => must_exist = Some(false),
            (b"XX", None | Some(true)) => must_exist = Some(true),
            _ => expiry.read(option, &mut options)?,
        }
    }
    expiry.check_for_set()?;
    let expires_at = expiry.time(call.image.now(), "msetex")?;
    let mut kept = Vec::new();
    for (key, _) in pairs.iter() {
        let old = call.image.peek(key)?;
        if must_exist.is_some_and(|must_exist| must_exist != old.is_some()) {
            call.reply.integer(0);
            return Ok(());
        }
        kept.push(
            old.and_then(Entry::expires_at)
                .filter(|_| matches!(expiry, ExpiryOption::Keep)),
        );
    }
    let effects = pairs.iter().zip(kept).map(|((key, value), kept)| {
        // Without the event `expire` if the key keeps its expiry.
        let events = kept.map_or(Events::Usual, |_| Events::Instead(Event::SET));
        let expires_at = kept.or(expires_at);
        (events, Effect::Set { key, value, expires_at })
    });
    call.image.write_all_with(effects)?;
    call.reply.integer(1);
    Ok(())
}

/// Keys with values.
#[derive(Clone, Copy)]
struct Pairs<'a>(Args<'a>);

impl<'a> Pairs<'a> {
    fn read(args: Args<'a>, command: &'static str) -> Result<Self, CommandError> {
        let pairs = args.from(1);
        if !pairs.len().is_multiple_of(2) {
            return Err(CommandError::WrongArity {
                command: command.to_owned(),
            });
        }
        Ok(Self(pairs))
    }

    fn iter(self) -> impl Iterator<Item = (&'a [u8], &'a [u8])> {
        let (keys, values) = (self.0.iter(), self.0.from(1).iter());
        keys.step_by(2).zip(values.step_by(2))
    }

    /// Writes the pairs in order. If a key is named twice, the last value stays.
    fn write(self, image: &mut Image) -> Result<(), CommandError> {
        image.write_all(self.iter().map(|(key, value)| Effect::set(key, value)))
    }
}
