//! Excerpts of requests, for the command logs and MONITOR.
//! Guarantees that an excerpt is small, however large its request was, and that it has no passwords.

use tenure_engine::Args;
use tenure_engine::command::{BorrowedSpec, Flags};

/// Limits of an excerpt.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Excerpt {
    /// Maximum number of arguments, including the note about the others.
    args_max: usize,
    /// Maximum length of an argument, in bytes, without the note about the rest.
    arg_bytes_max: usize,
}

impl Excerpt {
    /// Limits in the command logs, as in Redis.
    pub(crate) const LOGGED: Self = Self {
        args_max: 32,
        arg_bytes_max: 128,
    };

    /// Limits in a line of MONITOR. Redis has none.
    pub(crate) const MONITORED: Self = Self {
        args_max: 64,
        arg_bytes_max: 1024,
    };

    /// Returns the first arguments of a request, truncated.
    pub(crate) fn of(self, spec: &BorrowedSpec<'_>, args: Args<'_>) -> Vec<Vec<u8>> {
        // Commands that authenticate or change settings may have passwords among their arguments.
        let is_secret = spec.flags.has(Flags::NO_AUTH) || spec.flags.has(Flags::ADMIN);
        let name_words = spec.name.split('|').count();
        let show = |(index, arg)| match is_secret && index >= name_words {
            true => b"(redacted)".to_vec(),
            false => self.truncate(arg),
        };
        let shown_args = match args.len() > self.args_max {
            true => self.args_max - 1,
            false => args.len(),
        };
        let mut shown: Vec<_> = args.iter().take(shown_args).enumerate().map(show).collect();
        if shown_args < args.len() {
            shown.push(format!("... ({} more arguments)", args.len() - shown_args).into_bytes());
        }
        shown
    }

    fn truncate(self, arg: &[u8]) -> Vec<u8> {
        match arg.split_at_checked(self.arg_bytes_max) {
            Some((start, rest @ [_, ..])) => [start, format!("... ({} more bytes)", rest.len()).as_bytes()].concat(),
            Some(_) | None => arg.to_vec(),
        }
    }
}

#[cfg(test)]
mod tests {
    use tenure_engine::OwnedArgs;
    use tenure_engine::command::specs;

    use super::*;

    #[test]
    fn an_excerpt_is_small_however_large_its_request_was() {
        let large = "x".repeat(1_000_000);
        let args: OwnedArgs = std::iter::repeat_n(&large, 100).collect();
        let shown = Excerpt::LOGGED.of(&specs::DEL, args.as_args());
        assert_eq!(shown.len(), 32);
        assert!(shown[0].ends_with(b"x... (999872 more bytes)"));
        assert_eq!(shown[31], b"... (69 more arguments)");
        assert!(shown.concat().len() < 5_000);
    }
}
