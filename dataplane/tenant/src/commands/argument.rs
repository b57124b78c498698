//! Parsing of arguments: integers, keywords, and lists of names with a limited length.

pub(super) use tenure_engine::commands::parse_timeout_millis as timeout;
pub(super) use tenure_engine::integer;
use tenure_engine::{Args, CommandError};

use crate::session::SessionError;

/// Maximum number of names in a request, such as commands, settings or sections. Each name can have a long reply and
/// may be repeated, so a request with a million names would occupy the tenant's thread for a minute.
const NAMES_MAX: usize = 1024;

/// Returns the arguments, or an error if there are more than [`NAMES_MAX`].
pub(super) fn names(args: Args<'_>) -> Result<Args<'_>, SessionError> {
    if args.len() > NAMES_MAX {
        return Err(SessionError::TooManyNames { names_max: NAMES_MAX });
    }
    Ok(args)
}

/// Converts an argument to text for an error message. Truncated like in Redis.
pub(super) fn to_text(word: &[u8]) -> String {
    const BYTES_MAX: usize = 128;
    String::from_utf8_lossy(word.get(..BYTES_MAX).unwrap_or(word)).into_owned()
}

/// Whether an argument equals a keyword, ignoring case.
pub(super) fn is(word: &[u8], expected: &str) -> bool {
    word.eq_ignore_ascii_case(expected.as_bytes())
}

/// Parses one of two keywords, such as `yes` and `no`. Returns whether it is the first.
pub(super) fn one_of(word: &[u8], yes: &str, no: &str) -> Result<bool, CommandError> {
    if is(word, yes) {
        Ok(true)
    } else if is(word, no) {
        Ok(false)
    } else {
        Err(CommandError::Syntax)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_number_of_names_in_a_request_is_limited() {
        let mut server = crate::commands::harness::Server::new();
        for command in ["COMMAND INFO", "COMMAND DOCS", "CONFIG GET", "INFO"] {
            let reply = server.run(&format!("{command}{}", " client".repeat(NAMES_MAX)));
            assert!(!reply.starts_with("(error)"), "{command}: {reply}");
            let line = format!("{command}{}", " client".repeat(NAMES_MAX + 1));
            let error = "(error) ERR a request can contain at most 1024 names";
            assert_eq!(server.run(&line), error, "{command}");
        }
    }
}
