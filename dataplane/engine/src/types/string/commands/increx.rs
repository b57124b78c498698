//! INCREX: increments a number within bounds and sets its expiry, as a rate limiter needs it.

use super::increment::stored;
use crate::command::{Call, Command, Flags, newer};
use crate::commands::ExpiryOption;
use crate::event::Event;
use crate::number::{Float, parse_i64, write_i64};
use crate::{Args, CommandError, Effect, Reply};

pub(super) const INCREX: Command = Command::new(
    newer::INCREX.with(Flags::WRITES_DIGITS).doc(
        "Increments a number within bounds, and sets its expiry. Returns the number and the increment that was applied.",
        "O(1)",
    ),
    |call| {
        let options = Options::parse(call.args.from(2))?;
        match options.increment {
            Some(Increment::Float(by)) => increment(call, by, &options),
            Some(Increment::Integer(by)) => increment(call, by, &options),
            None => increment(call, 1, &options),
        }
    },
);

fn increment<N: Number>(call: &mut Call<'_>, by: N, options: &Options<'_>) -> Result<(), CommandError> {
    let min = options.min.map_or(Ok(N::MIN), |text| parse("LBOUND", text))?;
    let max = options.max.map_or(Ok(N::MAX), |text| parse("UBOUND", text))?;
    if max.is_below(min) {
        return Err(CommandError::invalid("LBOUND can't be greater than UBOUND"));
    }
    let (key, now) = (&call.args[1], call.image.now());
    let asked = options.expiry.time(now, "increx")?;
    if options.only_first_expiry && asked.is_none() {
        return Err(CommandError::invalid("ENX flag requires an expiration"));
    }
    let (old, old_expiry) = stored(call.image, key)?;
    let old = finite(parse::<N>("value", old)?, "value")?;
    let bound = match old.plus(by) {
        Some(sum) if sum.is_below(min) => Err(min),
        Some(sum) if max.is_below(sum) => Err(max),
        Some(sum) => Ok(sum),
        None => Err(if by.is_below(N::ZERO) { min } else { max }),
    };
    let Some(new) = bound.map_or_else(|bound| options.saturates.then_some(bound), Some) else {
        return reply(call.reply, [old, N::ZERO]);
    };
    let applied = new.minus(old);
    let applied = applied.ok_or(CommandError::invalid(N::TOO_LARGE))?;
    reply(call.reply, [new, applied])?;
    let expires_at = match options.expiry {
        ExpiryOption::At(_) if options.only_first_expiry => old_expiry.or(asked),
        ExpiryOption::At(_) | ExpiryOption::Persist => asked,
        ExpiryOption::None | ExpiryOption::Keep => old_expiry,
    };
    let value = &new.to_text();
    if expires_at.is_some_and(|at| at <= now) {
        if call.image.live::<&[u8]>(key).is_some() {
            call.image.write(Effect::Remove { key })?;
        }
        return Ok(());
    }
    call.image.write_as(N::EVENT, Effect::Set { key, value, expires_at })?;
    if expires_at != old_expiry || (asked.is_some() && !options.only_first_expiry) {
        let name = if expires_at.is_some() { "expire" } else { "persist" };
        call.image.notify(Event::generic(name), key);
    }
    Ok(())
}

fn parse<N: Number>(name: &str, text: &[u8]) -> Result<N, CommandError> {
    N::parse(text).ok_or_else(|| CommandError::invalid(format!("{name} is not {}", N::KIND)))
}

fn finite<N: Number>(number: N, name: &str) -> Result<N, CommandError> {
    if number.is_below(N::MIN) || N::MAX.is_below(number) {
        return Err(CommandError::invalid(format!("{name} cannot be Infinity")));
    }
    Ok(number)
}

fn reply(reply: &mut dyn Reply, numbers: [impl Number; 2]) -> Result<(), CommandError> {
    reply.array(2);
    numbers.into_iter().for_each(|number| number.reply(reply));
    reply.check_length()
}

/// Options of INCREX. Each may be given once.
#[derive(Default)]
struct Options<'a> {
    increment: Option<Increment>,
    /// LBOUND and UBOUND.
    min: Option<&'a [u8]>,
    max: Option<&'a [u8]>,
    /// SATURATE: a result beyond a bound becomes the bound. Otherwise nothing is changed.
    saturates: bool,
    expiry: ExpiryOption<'a>,
    /// ENX: the expiry is set only if the key has none.
    only_first_expiry: bool,
}

/// Argument of BYINT or BYFLOAT.
#[derive(Clone, Copy)]
enum Increment {
    Integer(i64),
    Float(Float),
}

impl<'a> Options<'a> {
    fn parse(args: Args<'a>) -> Result<Self, CommandError> {
        let (mut options, mut words) = (Self::default(), args.iter());
        while let Some(word) = words.next() {
            let mut next = || words.next().ok_or(CommandError::Syntax);
            let is_repeated = match word.to_ascii_uppercase().as_slice() {
                b"BYINT" | b"BYFLOAT" if options.increment.is_some() => true,
                b"BYINT" => options
                    .increment
                    .replace(Increment::Integer(parse("Increment", next()?)?))
                    .is_some(),
                b"BYFLOAT" => {
                    let by = finite(parse("Increment", next()?)?, "BYFLOAT increment")?;
                    options.increment.replace(Increment::Float(by)).is_some()
                }
                b"LBOUND" => options.min.replace(next()?).is_some(),
                b"UBOUND" => options.max.replace(next()?).is_some(),
                b"SATURATE" => std::mem::replace(&mut options.saturates, true),
                b"ENX" => std::mem::replace(&mut options.only_first_expiry, true),
                _ => {
                    let had_expiry = !matches!(options.expiry, ExpiryOption::None);
                    options.expiry.read(word, &mut words)?;
                    had_expiry
                }
            };
            if is_repeated {
                return Err(CommandError::Syntax);
            }
        }
        match (options.expiry, options.only_first_expiry) {
            (ExpiryOption::Keep, _) | (ExpiryOption::Persist, true) => Err(CommandError::Syntax),
            (ExpiryOption::None | ExpiryOption::At(_), _) | (ExpiryOption::Persist, false) => Ok(options),
        }
    }
}

/// Integer or floating-point number.
trait Number: Copy {
    /// Description in errors.
    const KIND: &'static str;
    const EVENT: Event;
    /// Error for an applied increment that is too large.
    const TOO_LARGE: &'static str;
    const ZERO: Self;
    /// Smallest and largest finite number.
    const MIN: Self;
    const MAX: Self;

    fn parse(text: &[u8]) -> Option<Self>;
    fn is_below(self, other: Self) -> bool;
    /// Returns the sum, or `None` if it overflows.
    fn plus(self, other: Self) -> Option<Self>;
    fn minus(self, other: Self) -> Option<Self>;
    fn to_text(self) -> Vec<u8>;
    fn reply(self, reply: &mut dyn Reply);
}

impl Number for i64 {
    const KIND: &'static str = "an integer or out of range";
    const EVENT: Event = Event::string("incrby");
    const TOO_LARGE: &'static str = "applied increment would overflow";
    const ZERO: Self = 0;
    const MIN: Self = Self::MIN;
    const MAX: Self = Self::MAX;

    fn parse(text: &[u8]) -> Option<Self> {
        parse_i64(text)
    }

    fn is_below(self, other: Self) -> bool {
        self < other
    }

    fn plus(self, other: Self) -> Option<Self> {
        self.checked_add(other)
    }

    fn minus(self, other: Self) -> Option<Self> {
        self.checked_sub(other)
    }

    fn to_text(self) -> Vec<u8> {
        write_i64(self)
    }

    fn reply(self, reply: &mut dyn Reply) {
        reply.integer(self);
    }
}

impl Number for Float {
    const KIND: &'static str = "a valid float";
    const EVENT: Event = Event::string("incrbyfloat");
    const TOO_LARGE: &'static str = "applied increment would be Infinity";
    const ZERO: Self = Self::ZERO;
    const MIN: Self = Self::MAX.negated();
    const MAX: Self = Self::MAX;

    fn parse(text: &[u8]) -> Option<Self> {
        Self::parse(text)
    }

    fn is_below(self, other: Self) -> bool {
        self.is_below(other)
    }

    fn plus(self, other: Self) -> Option<Self> {
        self.plus(other)
    }

    fn minus(self, other: Self) -> Option<Self> {
        self.plus(other.negated())
    }

    fn to_text(self) -> Vec<u8> {
        self.to_text()
    }

    fn reply(self, reply: &mut dyn Reply) {
        reply.decimal(&String::from_utf8_lossy(&self.to_text()));
    }
}
