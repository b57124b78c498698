//! Errors of requests, with the texts that clients receive.
//! Where Redis or Valkey has such an error, the text is the same. An error is always one line, whatever the client sent.

use std::borrow::Cow;
use std::time::Duration;

use tenure_engine::{Args, CommandError};
use tenure_resp::Excess;
use tenure_scripts::ScriptError;
use tenure_types::{Address, QuotaUse};

use super::SessionError;
use crate::access::Denial;
use crate::command_name::CommandName;
use crate::plugin::PluginError;
use crate::replica::Refusal;
use crate::topology::Moved;

/// Maximum length of an unknown word in an error, in bytes, as in Redis.
const SHOWN_BYTES_MAX: usize = 128;

/// Reason why a request failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Rejection {
    #[error("{}", String::from_utf8_lossy(&unknown_command(name, args)))]
    UnknownCommand {
        /// First word of the request, truncated.
        name: Vec<u8>,
        /// Remaining words, quoted and truncated.
        args: Vec<u8>,
    },
    #[error("{}", String::from_utf8_lossy(&unknown_subcommand(command.as_str(), name)))]
    UnknownSubcommand {
        command: CommandName,
        /// Second word of the request, truncated.
        name: Vec<u8>,
    },
    #[error("ERR wrong number of arguments for '{command}' command")]
    WrongArity { command: CommandName },
    #[error("NOAUTH Authentication required.")]
    NotAuthenticated,
    #[error("NOAUTH Authentication required. The last login of this connection has failed: log in again")]
    LoginFailed,
    #[error("{} {}", .0.code(), .0.text())]
    Denied(Box<Denial>),
    #[error(
        "NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC call. This command is no longer \
         allowed for the following reason: {reason}"
    )]
    DeniedSinceQueued { reason: &'static str },
    #[error(
        "ERR Can't execute '{command}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this \
         context"
    )]
    Subscribed { command: CommandName },
    #[error("ERR Command '{command}' not allowed inside a transaction")]
    NotInTransaction { command: CommandName },
    #[error("ERR {0}")]
    RequestTooLarge(#[from] Excess),
    #[error("ERR the queued commands of a transaction can have at most {bytes_max} bytes")]
    TransactionTooLarge { bytes_max: usize },
    /// Not TRYAGAIN, which tells operators that the log is full.
    #[error("THROTTLED {reached}: the request would have waited for {:.1} s, nothing was executed", wait.as_secs_f64())]
    Throttled { reached: QuotaUse, wait: Duration },
    #[error("CROSSSLOT Keys in request don't hash to the same slot")]
    CrossSlot,
    #[error(transparent)]
    Moved(Moved),
    /// MOVED as Valkey sends it without cluster mode.
    #[error("REDIRECT {}:{}", address.host, address.port)]
    Redirect { address: Address },
    #[error("{}", tenure_ownership::life::Unavailable::SlotNotServed)]
    SlotNotServed,
    /// Not TRYAGAIN, after which libraries repeat only this command.
    #[error("EXECABORT A planned change has ended WATCH, and this command has not run. Start again with WATCH")]
    WatchEnded,
    #[error("ERR The shards have changed during this SCAN. Refresh the map of slots, and start again")]
    ScanEnded,
    /// In place of MOVED for a command without keys: see `client/quirks.rs`.
    #[error("CLUSTERDOWN The primary has another address now: refresh the map of slots")]
    OldMap,
    /// EXEC itself was rejected.
    #[error("EXECABORT Transaction discarded because of: {}", without_code(because))]
    Exec { because: Box<Rejection> },
    #[error(transparent)]
    Refused(#[from] Refusal),
    #[error(transparent)]
    Session(#[from] SessionError),
}

impl Rejection {
    pub(super) fn unknown_command(args: Args<'_>) -> Self {
        let name = args.get(0).map(cut).unwrap_or_default().to_vec();
        let mut shown = Vec::new();
        for arg in args.from(1).iter() {
            if shown.len() >= SHOWN_BYTES_MAX {
                break;
            }
            let bytes_left = SHOWN_BYTES_MAX - shown.len();
            shown.push(b'\'');
            shown.extend_from_slice(arg.get(..bytes_left).unwrap_or(arg));
            shown.extend_from_slice(b"' ");
        }
        Self::UnknownCommand { name, args: shown }
    }

    pub(super) fn unknown_subcommand(command: CommandName, args: Args<'_>) -> Self {
        let name = args.get(1).map(cut).unwrap_or_default().to_vec();
        Self::UnknownSubcommand { command, name }
    }

    /// Whether the error is about slots, such as MOVED. EXEC returns it unchanged.
    pub(super) fn is_redirection(&self) -> bool {
        matches!(
            self,
            Self::CrossSlot | Self::Moved(_) | Self::Redirect { .. } | Self::SlotNotServed
        )
    }

    /// Returns the limit in bytes that the reply exceeded, if the request failed because its reply was too long. `None`
    /// for a transaction, which can't be retried.
    pub(super) fn exceeded_reply_bytes(&self) -> Option<usize> {
        let (Self::Refused(Refusal::Command(error) | Refusal::Plugin(PluginError::Reply(error)))
        | Self::Session(SessionError::Command(error))) = self
        else {
            return None;
        };
        let CommandError::ReplyTooLong { bytes_max } = error else {
            return None;
        };
        Some(*bytes_max)
    }

    /// Whether the memory of the keys is full.
    pub(super) fn is_out_of_memory(&self) -> bool {
        matches!(self, Self::Refused(Refusal::Command(CommandError::OutOfMemory)))
    }

    /// Whether the command ran and failed. Otherwise it was refused before it ran.
    pub(super) fn is_failure(&self) -> bool {
        let was_refused = matches!(
            self,
            Self::Refused(Refusal::Command(CommandError::OutOfMemory))
                | Self::Refused(Refusal::Plugin(
                    PluginError::NotReady { .. } | PluginError::Quarantined { .. }
                ))
                | Self::Session(SessionError::Refused(_) | SessionError::NotForTenants { .. })
        );
        let comes_from_command = matches!(
            self,
            Self::Refused(Refusal::Command(_) | Refusal::Plugin(_)) | Self::Session(_)
        );
        comes_from_command && !was_refused
    }

    /// Returns the text of the error, without the leading `-`.
    pub(crate) fn text(&self) -> Cow<'_, [u8]> {
        match self {
            Self::UnknownCommand { name, args } => unknown_command(name, args).into(),
            Self::UnknownSubcommand { command, name } => unknown_subcommand(command.as_str(), name).into(),
            Self::Session(SessionError::Script(ScriptError::Raised { text })) => text.into(),
            Self::WrongArity { .. }
            | Self::NotAuthenticated
            | Self::LoginFailed
            | Self::Denied(_)
            | Self::DeniedSinceQueued { .. }
            | Self::Subscribed { .. }
            | Self::NotInTransaction { .. }
            | Self::RequestTooLarge(_)
            | Self::TransactionTooLarge { .. }
            | Self::Throttled { .. }
            | Self::CrossSlot
            | Self::Moved(_)
            | Self::Redirect { .. }
            | Self::SlotNotServed
            | Self::Exec { .. }
            | Self::Refused(_)
            | Self::WatchEnded
            | Self::ScanEnded
            | Self::OldMap
            | Self::Session(_) => self.to_string().into_bytes().into(),
        }
    }
}

fn unknown_command(name: &[u8], args: &[u8]) -> Vec<u8> {
    let (before, between) = (
        b"ERR unknown command '".as_slice(),
        b"', with args beginning with: ".as_slice(),
    );
    [before, name, between, args].concat()
}

fn unknown_subcommand(command: &str, name: &[u8]) -> Vec<u8> {
    let help = format!("'. Try {} HELP.", command.to_ascii_uppercase());
    [b"ERR unknown subcommand '".as_slice(), name, help.as_bytes()].concat()
}

fn cut(word: &[u8]) -> &[u8] {
    word.get(..SHOWN_BYTES_MAX).unwrap_or(word)
}

/// Returns the text of an error after `EXECABORT`. Only the generic code `ERR` is omitted there.
fn without_code(because: &Rejection) -> String {
    let text = because.to_string();
    text.strip_prefix("ERR ").map(str::to_owned).unwrap_or(text)
}

#[cfg(test)]
mod tests {
    use tenure_engine::OwnedArgs;

    use super::*;
    use crate::output::Chunks;

    fn line(rejection: &Rejection) -> String {
        let mut output = Chunks::default();
        output.put_error(&rejection.text());
        String::from_utf8(output.first().to_vec()).unwrap()
    }

    fn unknown(words: &[&str]) -> String {
        let args: OwnedArgs = words.iter().collect();
        line(&Rejection::unknown_command(args.as_args()))
    }

    /// Expected texts are those of redis 7.0.15.
    #[test]
    fn an_unknown_command_is_quoted_and_truncated_as_in_redis() {
        assert_eq!(
            unknown(&["foo"]),
            "-ERR unknown command 'foo', with args beginning with: \r\n"
        );
        assert_eq!(
            unknown(&["fo\r\no", "a"]),
            "-ERR unknown command 'fo  o', with args beginning with: 'a' \r\n"
        );
        assert_eq!(
            unknown(&["foo", &"x".repeat(120), &"y".repeat(10), "z"]),
            format!(
                "-ERR unknown command 'foo', with args beginning with: '{}' 'yyyyy' \r\n",
                "x".repeat(120)
            )
        );
        let long = unknown(&[&"f".repeat(200), "a"]);
        let expected = "f".repeat(128);
        assert_eq!(
            long,
            format!("-ERR unknown command '{expected}', with args beginning with: 'a' \r\n")
        );
    }

    #[test]
    fn an_unknown_subcommand_refers_to_help() {
        let args: OwnedArgs = ["config", "NOPE", "x"].iter().collect();
        let rejection = Rejection::unknown_subcommand(CommandName::Native("config"), args.as_args());
        assert_eq!(line(&rejection), "-ERR unknown subcommand 'NOPE'. Try CONFIG HELP.\r\n");
    }

    #[test]
    fn execabort_contains_the_reason() {
        let because = |rejection| Rejection::Exec {
            because: Box::new(rejection),
        };
        assert_eq!(
            line(&because(Rejection::WrongArity {
                command: CommandName::Native("exec")
            })),
            "-EXECABORT Transaction discarded because of: wrong number of arguments for 'exec' command\r\n"
        );
        assert_eq!(
            line(&because(Rejection::NotAuthenticated)),
            "-EXECABORT Transaction discarded because of: NOAUTH Authentication required.\r\n"
        );
    }
}
