//! HEXPIRE, HTTL and their relatives, HPERSIST, HGETEX, HSETEX: set and show the expiries of fields.
//! The log contains absolute times. A time that has passed removes the fields at once. Syntax and errors are those of Valkey 9.1.

use std::collections::BTreeSet;

use tenure_types::WallTime;

use super::fields::{counted_fields, pairs_of, split_options};
use super::live::Live;
use crate::command::{Call, Command, newer, specs};
use crate::commands::{Asked, Condition, ExpiryOption, Measure};
use crate::event::Event;
use crate::number::integer;
use crate::{Args, CommandError, Effect, Hash, HashChange, HashField, Image};

// Replies for a single field.
const NO_FIELD: i64 = -2;
const NO_EXPIRY: i64 = -1;
const CONDITION_NOT_MET: i64 = 0;
const CHANGED: i64 = 1;
const DELETED: i64 = 2;

pub(super) const HEXPIRE: Command = Command::new(
    specs::HEXPIRE.doc("Sets the time to live of fields in seconds.", "O(N) for N fields"),
    |call| expire(call, "hexpire", Measure::SecondsFromNow),
);

pub(super) const HPEXPIRE: Command = Command::new(
    specs::HPEXPIRE.doc("Sets the time to live of fields in milliseconds.", "O(N) for N fields"),
    |call| expire(call, "hpexpire", Measure::MillisFromNow),
);

pub(super) const HEXPIREAT: Command = Command::new(
    specs::HEXPIREAT.doc(
        "Sets the expiry of fields as a Unix time in seconds.",
        "O(N) for N fields",
    ),
    |call| expire(call, "hexpireat", Measure::UnixSeconds),
);

pub(super) const HPEXPIREAT: Command = Command::new(
    specs::HPEXPIREAT.doc(
        "Sets the expiry of fields as a Unix time in milliseconds.",
        "O(N) for N fields",
    ),
    |call| expire(call, "hpexpireat", Measure::UnixMillis),
);

fn expire(call: &mut Call<'_>, command: &'static str, measure: Measure) -> Result<(), CommandError> {
    let (key, number) = (&call.args[1], &call.args[2]);
    let (options, list) = split_options(call.args.from(3))?;
    let condition = Condition::parse(options)?;
    let names = counted_fields(list, 1)?;
    let at = resolve(Asked { measure, number }, call.image.now(), command)?;
    let mut update = Update::new(Live::of(call.image, key)?, Some(at));
    call.reply.array(names.len());
    for name in names.iter() {
        call.reply.integer(match update.get(name) {
            None => NO_FIELD,
            Some(field) if !condition.allows(field.expires_at, at) => CONDITION_NOT_MET,
            Some(_) => update.add(name)?,
        });
    }
    let fields = update.fields;
    set_expiry(call.image, key, fields, Some(at))?;
    Ok(())
}

pub(super) const HPERSIST: Command = Command::new(
    specs::HPERSIST.doc("Removes the expiry of fields.", "O(N) for N fields"),
    hpersist,
);

fn hpersist(call: &mut Call<'_>) -> Result<(), CommandError> {
    let (key, names) = (&call.args[1], counted_fields(call.args.from(2), 1)?);
    let mut update = Update::new(Live::of(call.image, key)?, None);
    call.reply.array(names.len());
    for name in names.iter() {
        call.reply
            .integer(match update.get(name).map(|field| field.expires_at) {
                None => NO_FIELD,
                Some(None) => NO_EXPIRY,
                Some(Some(_)) => update.add(name)?,
            });
    }
    let fields = update.fields;
    set_expiry(call.image, key, fields, None)?;
    Ok(())
}

pub(super) const HTTL: Command = Command::new(
    specs::HTTL.doc("Returns the time to live of fields in seconds.", "O(N) for N fields"),
    |call| reply_expiries(call, Measure::SecondsFromNow),
);

pub(super) const HPTTL: Command = Command::new(
    specs::HPTTL.doc(
        "Returns the time to live of fields in milliseconds.",
        "O(N) for N fields",
    ),
    |call| reply_expiries(call, Measure::MillisFromNow),
);

pub(super) const HEXPIRETIME: Command = Command::new(
    specs::HEXPIRETIME.doc(
        "Returns the expiry of fields as a Unix time in seconds.",
        "O(N) for N fields",
    ),
    |call| reply_expiries(call, Measure::UnixSeconds),
);

pub(super) const HPEXPIRETIME: Command = Command::new(
    specs::HPEXPIRETIME.doc(
        "Returns the expiry of fields as a Unix time in milliseconds.",
        "O(N) for N fields",
    ),
    |call| reply_expiries(call, Measure::UnixMillis),
);

fn reply_expiries(call: &mut Call<'_>, measure: Measure) -> Result<(), CommandError> {
    let names = match counted_fields(call.args.from(2), 1) {
        Err(CommandError::FieldCountMismatch) => Err(CommandError::Syntax),
        other => other,
    }?;
    let hash = Live::of(call.image, &call.args[1])?;
    let show = |field: HashField<'_>| {
        field
            .expires_at
            .map_or(NO_EXPIRY, |at| measure.show(at, hash.clock.now))
    };
    call.reply.array(names.len());
    for name in names.iter() {
        call.reply.integer(hash.get(name).map_or(NO_FIELD, show));
    }
    Ok(())
}

pub(super) const HGETEX: Command = Command::new(
    newer::HGETEX.doc(
        "Returns the values of fields, and changes their expiry.",
        "O(N) for N fields",
    ),
    hgetex,
);

fn hgetex(call: &mut Call<'_>) -> Result<(), CommandError> {
    let (key, (options, list)) = (&call.args[1], split_options(call.args.from(2))?);
    let option = ExpiryOption::of_get(options)?;
    let names = counted_fields(list, 1)?;
    let hash = Live::of(call.image, key)?;
    let at = time_of(option, hash.clock.now, "hgetex")?;
    let mut update = Update::new(hash, at);
    call.reply.array(names.len());
    for name in names.iter() {
        let field = update.get(name);
        call.reply.bulk_or_null(field.map(|field| field.value));
        let is_persisted = |field: HashField<'_>| matches!(option, ExpiryOption::Persist) && field.expires_at.is_some();
        if field.is_some_and(|field| at.is_some() || is_persisted(field)) {
            update.add(name)?;
        }
    }
    call.reply.check_length()?;
    let fields = update.fields;
    set_expiry(call.image, key, fields, at)?;
    Ok(())
}

pub(super) const HSETEX: Command = Command::new(
    newer::HSETEX.doc(
        "Sets fields and their expiry, if a condition holds.",
        "O(N) for N fields",
    ),
    hsetex,
);

fn hsetex(call: &mut Call<'_>) -> Result<(), CommandError> {
    let (key, (options, list)) = (&call.args[1], split_options(call.args.from(2))?);
    let options = SetOptions::parse(options)?;
    let pairs = pairs_of(counted_fields(list, 2)?);
    let names = || pairs.iter().map(|(name, _)| *name);
    let hash = Live::of(call.image, key)?;
    if options.key_exists == Some(hash.stored.is_empty()) {
        call.reply.integer(0);
        return Ok(());
    }
    let at = time_of(options.expiry, hash.clock.now, "hsetex")?;
    if let Some(wanted) = options.fields_exist
        && names().any(|name| hash.get(name).is_some() != wanted)
    {
        call.reply.integer(0);
        return Ok(());
    }
    if at.is_some() {
        names().try_for_each(check_name)?;
    }
    call.reply.integer(1);
    if at.is_some_and(|at| at <= hash.clock.now) {
        // The values aren't logged, but events and counters are those of fields that are set and then expire.
        let stored: Vec<_> = names().filter(|name| hash.stored.get(name).is_some()).collect();
        call.image.notify_only(Event::hash("hset"), key);
        call.image.notify_only(Event::hash("hexpire"), key);
        if stored.is_empty() {
            call.image.notify(Event::FIELDS_EXPIRED, key);
        }
        call.image.count_expired_fields(pairs.len() - stored.len());
        call.image.remove_expired_fields(key, stored);
        return Ok(());
    }
    let expired = hash.expired(names());
    call.image.remove_expired_fields(key, expired);
    let change = match (at, options.expiry) {
        (Some(at), _) => HashChange::SetExpiring { pairs, at },
        (None, ExpiryOption::Keep) => HashChange::SetKeepingExpiries { pairs },
        (None, _) => HashChange::Set { pairs },
    };
    call.image.write(Effect::change(key, change))?;
    if at.is_some() {
        call.image.notify(Event::hash("hexpire"), key);
    }
    Ok(())
}

/// Options of HSETEX.
#[derive(Debug, Default)]
struct SetOptions<'a> {
    /// XX or NX: the key must exist, or must not.
    key_exists: Option<bool>,
    /// FXX or FNX: all fields must exist, or none may.
    fields_exist: Option<bool>,
    expiry: ExpiryOption<'a>,
}

impl<'a> SetOptions<'a> {
    fn parse(args: Args<'a>) -> Result<Self, CommandError> {
        let (mut options, mut args) = (Self::default(), args.iter());
        while let Some(option) = args.next() {
            let is = |name: &[u8]| option.eq_ignore_ascii_case(name);
            let (condition, wanted) = if is(b"nx") || is(b"xx") {
                (&mut options.key_exists, is(b"xx"))
            } else if is(b"fnx") || is(b"fxx") {
                (&mut options.fields_exist, is(b"fxx"))
            } else {
                options.expiry.read(option, &mut args)?;
                continue;
            };
            if condition.replace(wanted) == Some(!wanted) {
                return Err(CommandError::Syntax);
            }
        }
        options.expiry.check_for_set()?;
        Ok(options)
    }
}

/// New expiry for some fields, which is not written yet. A field that is named twice has it the second time.
struct Update<'a, 'n> {
    hash: Live<'a>,
    at: Option<WallTime>,
    fields: BTreeSet<&'n [u8]>,
}

impl<'a, 'n> Update<'a, 'n> {
    fn new(hash: Live<'a>, at: Option<WallTime>) -> Self {
        let fields = BTreeSet::new();
        Self { hash, at, fields }
    }

    /// Returns a field as it is after the update.
    fn get(&self, name: &[u8]) -> Option<HashField<'a>> {
        let mut field = self.hash.get(name)?;
        if self.fields.contains(name) {
            field.expires_at = self.at;
        }
        self.hash.has(&field).then_some(field)
    }

    /// Adds a field. Returns the reply for it.
    fn add(&mut self, name: &'n [u8]) -> Result<i64, CommandError> {
        check_name(name)?;
        self.fields.insert(name);
        let has_passed = self.at.is_some_and(|at| at <= self.hash.clock.now);
        Ok(if has_passed { DELETED } else { CHANGED })
    }
}

/// Sets or removes the expiry of fields. Deletes them if the time has passed.
fn set_expiry(
    image: &mut Image,
    key: &[u8],
    fields: BTreeSet<&[u8]>,
    at: Option<WallTime>,
) -> Result<(), CommandError> {
    let fields = Vec::from_iter(fields);
    if at.is_some_and(|at| at <= image.now()) {
        image.remove_expired_fields(key, fields);
    } else if !fields.is_empty() {
        image.write(Effect::change(key, HashChange::SetExpiry { fields, at }))?;
    }
    Ok(())
}

fn check_name(name: &[u8]) -> Result<(), CommandError> {
    let bytes_max = Hash::VOLATILE_NAME_BYTES_MAX;
    if name.len() > bytes_max {
        return Err(CommandError::FieldTooLongToExpire { bytes_max });
    }
    Ok(())
}

/// Returns the absolute time of an option, if it has one.
fn time_of(option: ExpiryOption<'_>, now: WallTime, command: &'static str) -> Result<Option<WallTime>, CommandError> {
    let ExpiryOption::At(asked) = option else {
        return Ok(None);
    };
    resolve(asked, now, command).map(Some)
}

/// Returns the absolute time. Unlike for keys, 0 is always allowed, and a negative number never is.
fn resolve(asked: Asked<'_>, now: WallTime, command: &'static str) -> Result<WallTime, CommandError> {
    match integer(asked.number)? {
        ..0 => Err(CommandError::InvalidExpireTime { command }),
        number => asked.measure.resolve(number, now, command),
    }
}
