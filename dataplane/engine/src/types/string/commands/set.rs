//! SET, SETNX, SETEX, PSETEX: set a key to a string.

use tenure_types::WallTime;

use super::compare::Comparison;
use crate::command::{Call, Command, specs};
use crate::commands::{Asked, ExpiryOption, Measure};
use crate::event::Event;
use crate::{Args, CommandError, Effect, Entry, Image};

pub(super) const SET: Command = Command::new(
    specs::SET.doc("Sets a key to a string, whatever its type was.", "O(1)"),
    set,
);

fn set(call: &mut Call<'_>) -> Result<(), CommandError> {
    let (key, value) = (&call.args[1], &call.args[2]);
    let options = Options::read(call.args.from(3))?;
    let until = options.expiry.time(call.image.now(), "set")?;
    if !options.need_old() {
        write(call.image, key, value, until)?;
        call.reply.ok();
        return Ok(());
    }
    let old = call.image.entry(key)?;
    let set = options.allow(old)?;
    let until = match options.expiry {
        ExpiryOption::Keep => old.and_then(Entry::expires_at),
        ExpiryOption::At(_) | ExpiryOption::None | ExpiryOption::Persist => until,
    };
    match (options.get, set) {
        (true, _) => call.reply.bulk_or_null(old.and_then(Entry::as_string)),
        (false, true) => call.reply.ok(),
        (false, false) => call.reply.null(),
    }
    call.reply.check_length()?;
    match options.expiry {
        _ if !set => {}
        // Without the event `expire`.
        ExpiryOption::Keep => drop(call.image.write_as(
            Event::SET,
            Effect::Set {
                key,
                value,
                expires_at: until,
            },
        )?),
        ExpiryOption::At(_) | ExpiryOption::None | ExpiryOption::Persist => write(call.image, key, value, until)?,
    }
    Ok(())
}

/// Writes a string with this expiry.
///
/// If the expiry is in the past, the key is removed at once. Redis keeps such a string until the key is looked up; clients can't tell the
/// difference.
fn write(image: &mut Image, key: &[u8], value: &[u8], expires_at: Option<WallTime>) -> Result<(), CommandError> {
    if expires_at.is_none_or(|at| at > image.now()) {
        image.write(Effect::Set { key, value, expires_at })?;
    } else if image.peek(key)?.is_some() {
        image.write(Effect::Remove { key })?;
    }
    Ok(())
}

/// Options of SET.
struct Options<'a> {
    condition: Condition<'a>,
    expiry: ExpiryOption<'a>,
    /// GET: reply with the old value.
    get: bool,
}

/// Condition under which SET writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Condition<'a> {
    /// Always.
    None,
    /// NX: the key doesn't exist.
    Absent,
    /// XX: the key exists.
    Present,
    /// IFEQ and its relatives, with their argument.
    Compared(Comparison, &'a [u8]),
}

impl<'a> Options<'a> {
    fn read(args: Args<'a>) -> Result<Self, CommandError> {
        let mut options = Self {
            condition: Condition::None,
            expiry: ExpiryOption::None,
            get: false,
        };
        let mut args = args.iter();
        while let Some(option) = args.next() {
            let is = |name: &[u8]| option.eq_ignore_ascii_case(name);
            if is(b"get") {
                options.get = true;
            } else if is(b"nx") {
                options.set_condition(Condition::Absent)?;
            } else if is(b"xx") {
                options.set_condition(Condition::Present)?;
            } else if let Some(comparison) = Comparison::named(option) {
                let argument = args.next().ok_or(CommandError::Syntax)?;
                options.set_condition(Condition::Compared(comparison, argument))?;
            } else {
                options.expiry.read(option, &mut args)?;
            }
        }
        options.expiry.check_for_set()?;
        Ok(options)
    }

    /// Sets the condition. NX and XX may be repeated, other conditions may not.
    fn set_condition(&mut self, condition: Condition<'a>) -> Result<(), CommandError> {
        let repeated = self.condition == condition && !matches!(condition, Condition::Compared(..));
        if self.condition != Condition::None && !repeated {
            return Err(CommandError::Syntax);
        }
        self.condition = condition;
        Ok(())
    }

    /// Whether the old value matters for the new value or the reply. If not, the key is not looked up.
    fn need_old(&self) -> bool {
        self.get || self.condition != Condition::None || matches!(self.expiry, ExpiryOption::Keep)
    }

    /// Whether to write, given the old value. GET and comparisons work on strings only.
    fn allow(&self, old: Option<&Entry>) -> Result<bool, CommandError> {
        let needs_string = self.get || matches!(self.condition, Condition::Compared(..));
        if needs_string && old.is_some_and(|old| old.as_string().is_none()) {
            return Err(CommandError::WrongType);
        }
        Ok(match self.condition {
            Condition::None => true,
            Condition::Absent => old.is_none(),
            Condition::Present => old.is_some(),
            Condition::Compared(comparison, argument) => comparison.holds(old.and_then(Entry::as_string), argument)?,
        })
    }
}

pub(super) const SETNX: Command = Command::new(
    specs::SETNX.doc("Sets a key to a string, if the key doesn't exist.", "O(1)"),
    |call| {
        let (key, value) = (&call.args[1], &call.args[2]);
        let absent = call.image.entry(key)?.is_none();
        if absent {
            write(call.image, key, value, None)?;
        }
        call.reply.integer(i64::from(absent));
        Ok(())
    },
);

pub(super) const SETEX: Command = Command::new(
    specs::SETEX.doc("Sets a key to a string with a time to live in seconds.", "O(1)"),
    |call| set_for(call, Measure::SecondsFromNow, "setex"),
);

pub(super) const PSETEX: Command = Command::new(
    specs::PSETEX.doc("Sets a key to a string with a time to live in milliseconds.", "O(1)"),
    |call| set_for(call, Measure::MillisFromNow, "psetex"),
);

fn set_for(call: &mut Call<'_>, measure: Measure, command: &'static str) -> Result<(), CommandError> {
    let (key, number, value) = (&call.args[1], &call.args[2], &call.args[3]);
    let until = Asked { measure, number }.resolve(call.image.now(), command)?;
    write(call.image, key, value, Some(until))?;
    call.reply.ok();
    Ok(())
}
