//! Arguments and replies of SCAN, HSCAN, SSCAN and ZSCAN.

use crate::command::Call;
use crate::glob::Pattern;
use crate::number::integer;
use crate::{Args, CommandError, Cursor, Reply};

/// Number of elements in a reply if COUNT isn't given.
const COUNT: usize = 10;

/// Parses a cursor. It may begin with blanks or a plus sign, as in Redis.
pub(crate) fn parse_cursor(text: &[u8]) -> Result<Cursor, CommandError> {
    let digits = std::str::from_utf8(text.trim_ascii_start()).ok();
    let number = digits.and_then(|digits| digits.parse().ok());
    number.map(Cursor::new).ok_or(CommandError::InvalidCursor)
}

/// Returns the error for an option that a command doesn't have.
fn unknown_option(word: &[u8]) -> CommandError {
    match word.eq_ignore_ascii_case(b"novalues") {
        true => CommandError::invalid("NOVALUES option can only be used in HSCAN"),
        false => CommandError::Syntax,
    }
}

/// Begins the reply with the next cursor and the length of the array that the caller writes.
pub(crate) fn reply_cursor(reply: &mut dyn Reply, next: Option<Cursor>) {
    reply.array(2);
    reply.bulk(next.map_or(0, Cursor::get).to_string().as_bytes());
}

/// Replies for a key that does not exist. Redis does not parse the options in this case.
pub(crate) fn nothing_to_scan(call: &mut Call<'_>) -> Result<(), CommandError> {
    reply_cursor(call.reply, None);
    call.reply.array(0);
    Ok(())
}

/// Options after the cursor.
pub(crate) struct ScanOptions<'a> {
    pub(crate) count: usize,
    pattern: Option<Pattern<'a>>,
    /// Whether the reply contains values or scores.
    pub(crate) values: bool,
}

impl<'a> ScanOptions<'a> {
    /// Parses the options. `without_values` is the option that leaves values out; empty if the command has none.
    pub(crate) fn parse(args: Args<'a>, without_values: &str) -> Result<Self, CommandError> {
        let mut options = Self {
            count: COUNT,
            pattern: None,
            values: true,
        };
        let mut args = args.iter();
        while let Some(word) = args.next() {
            if !word.is_empty() && word.eq_ignore_ascii_case(without_values.as_bytes()) {
                options.values = false;
                continue;
            }
            let value = args.next().ok_or_else(|| unknown_option(word))?;
            if word.eq_ignore_ascii_case(b"match") {
                options.pattern = Some(Pattern::new(value)?);
            } else if word.eq_ignore_ascii_case(b"count") {
                let count = usize::try_from(integer(value)?).ok().filter(|count| *count > 0);
                options.count = count.ok_or(CommandError::Syntax)?;
            } else {
                return Err(unknown_option(word));
            }
        }
        Ok(options)
    }

    pub(crate) fn matches(&self, field: &[u8]) -> bool {
        self.pattern.as_ref().is_none_or(|pattern| pattern.matches(field))
    }

    /// Fails if matching the pattern took too long. Call it after the first pass over the elements: the second pass takes as long.
    pub(crate) fn check(&self) -> Result<(), CommandError> {
        self.pattern.as_ref().map_or(Ok(()), Pattern::check)
    }
}
