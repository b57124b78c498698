//! Replies of HELP subcommands, and the error for unknown subcommands.

use crate::{CommandError, Reply};

/// Replies with a heading, then the usage and the description of each subcommand.
pub(crate) fn reply_help(reply: &mut dyn Reply, command: &'static str, subcommands: &[(&str, &str)]) {
    reply.array(1 + 2 * subcommands.len());
    reply.simple(format!("{command} <subcommand> [argument ...], with one of these subcommands:").as_bytes());
    for (usage, meaning) in subcommands {
        reply.simple(usage.as_bytes());
        reply.simple(format!("    {meaning}").as_bytes());
    }
}

/// Creates the error for an unknown subcommand.
pub(crate) fn unknown_subcommand(command: &'static str, subcommand: &[u8]) -> CommandError {
    CommandError::UnknownSubcommand {
        command,
        subcommand: shown(subcommand),
    }
}

/// Returns an argument as errors quote it: cut after 128 bytes, with invalid UTF-8 replaced.
pub(crate) fn shown(argument: &[u8]) -> String {
    String::from_utf8_lossy(argument.get(..128).unwrap_or(argument)).into_owned()
}
