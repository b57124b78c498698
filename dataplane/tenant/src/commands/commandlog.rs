//! COMMANDLOG: the latest commands on this replica that were slow, or had a large request or reply. SLOWLOG shows the first of these logs.
//! Time spent waiting for the log quorum isn't counted.

use tenure_engine::CommandError;
use tenure_engine::command::{newer, specs};

use super::argument::{integer, is, to_text};
use super::container::help;
use crate::session::{Next, SessionCall, SessionCommand, SessionError};
use crate::statistics::LogKind;

pub(super) const COMMANDLOG: SessionCommand = SessionCommand::container(
    newer::COMMANDLOG.doc(
        "Commands about the logs 'slow', 'large-request' and 'large-reply'.",
        "O(1)",
    ),
    &[
        SessionCommand::new(
            newer::COMMANDLOG_GET.doc(
                "Returns a number of the latest entries of a log: all for -1.",
                "O(N) for N entries",
            ),
            |call| get(call, count(&call.args[2])?, kind(&call.args[3])?),
        ),
        SessionCommand::new(
            newer::COMMANDLOG_LEN.doc("Returns the number of entries in a log.", "O(1)"),
            |call| len(call, kind(&call.args[2])?),
        ),
        SessionCommand::new(
            newer::COMMANDLOG_RESET.doc("Deletes all entries of a log.", "O(1)"),
            |call| reset(call, kind(&call.args[2])?),
        ),
        help(newer::COMMANDLOG_HELP),
    ],
);

pub(super) const SLOWLOG: SessionCommand = SessionCommand::container(
    specs::SLOWLOG.doc("Commands about slow commands.", "O(1)"),
    &[
        SessionCommand::new(
            specs::SLOWLOG_GET.doc(
                "Returns the latest slow commands: 10 by default, all for -1.",
                "O(N) for N entries",
            ),
            |call| {
                if call.args.len() > 3 {
                    let (command, subcommand) = ("SLOWLOG", to_text(&call.args[1]));
                    return Err(SessionError::SubcommandArguments { command, subcommand });
                }
                get(call, call.args.get(2).map_or(Ok(10), count)?, LogKind::Slow)
            },
        ),
        SessionCommand::new(
            specs::SLOWLOG_LEN.doc("Returns the number of entries in the slow log.", "O(1)"),
            |call| len(call, LogKind::Slow),
        ),
        SessionCommand::new(
            specs::SLOWLOG_RESET.doc("Deletes all entries of the slow log.", "O(1)"),
            |call| reset(call, LogKind::Slow),
        ),
        help(specs::SLOWLOG_HELP),
    ],
);

fn get(call: &mut SessionCall<'_, '_>, count: usize, kind: LogKind) -> Result<Next, SessionError> {
    let log = call.replica.statistics.log(kind).borrow();
    call.reply.array(count.min(log.entries().len()));
    for entry in log.entries().iter().take(count) {
        call.reply.array(6);
        for number in [entry.id, entry.ended_at_seconds, entry.value] {
            call.reply.integer(i64::try_from(number).unwrap_or(i64::MAX));
        }
        call.reply.array(entry.args.len());
        entry.args.iter().for_each(|arg| call.reply.bulk(arg));
        call.reply.bulk(entry.client.to_string().as_bytes());
        call.reply.bulk(&entry.client_name);
    }
    Ok(Next::Continue)
}

fn len(call: &mut SessionCall<'_, '_>, kind: LogKind) -> Result<Next, SessionError> {
    let len = call.replica.statistics.log(kind).borrow().entries().len();
    call.reply.integer(i64::try_from(len).unwrap_or(i64::MAX));
    Ok(Next::Continue)
}

fn reset(call: &mut SessionCall<'_, '_>, kind: LogKind) -> Result<Next, SessionError> {
    call.replica.statistics.log(kind).borrow_mut().clear();
    call.reply.ok();
    Ok(Next::Continue)
}

fn count(word: &[u8]) -> Result<usize, CommandError> {
    let count = match integer(word) {
        Ok(-1) => Some(usize::MAX),
        count => count.ok().and_then(|count| usize::try_from(count).ok()),
    };
    count.ok_or_else(|| CommandError::invalid("count should be greater than or equal to -1"))
}

fn kind(word: &[u8]) -> Result<LogKind, CommandError> {
    let kinds = [
        ("slow", LogKind::Slow),
        ("large-request", LogKind::LargeRequest),
        ("large-reply", LogKind::LargeReply),
    ];
    let found = kinds
        .into_iter()
        .find_map(|(name, kind)| is(word, name).then_some(kind));
    found.ok_or_else(|| CommandError::invalid("type should be one of the following: slow, large-request, large-reply"))
}

#[cfg(test)]
mod tests {
    use crate::commands::harness::Server;

    #[test]
    fn arguments_are_checked_as_in_valkey() {
        let count = "(error) ERR count should be greater than or equal to -1";
        Server::new().check(&[
            ("SLOWLOG GET", "[]"),
            ("SLOWLOG GET -1", "[]"),
            ("SLOWLOG GET a", count),
            ("COMMANDLOG GET 5 LARGE-REPLY", "[]"),
            ("COMMANDLOG GET -2 slow", count),
            (
                "COMMANDLOG LEN large",
                "(error) ERR type should be one of the following: slow, large-request, large-reply",
            ),
        ]);
    }
}
