//! COMMAND: describes commands to clients and proxies.

mod describe;
mod docs;
mod keys;
mod list;

use tenure_engine::command::specs;

use super::argument::names;
use super::container::help;
use crate::session::{Found, Next, Registered, SessionCall, SessionCommand, SessionError};
use describe::describe;

pub(super) const COMMAND: SessionCommand = SessionCommand {
    spec: specs::COMMAND.doc("Describes all commands.", "O(N) for N commands"),
    run: all,
    subcommands: &[
        COUNT,
        docs::DOCS,
        keys::GETKEYS,
        keys::GETKEYSANDFLAGS,
        INFO,
        list::LIST,
        help(specs::COMMAND_HELP),
    ],
};

fn all(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    let commands = call.all(false);
    call.reply.array(commands.len());
    commands.iter().for_each(|command| describe(call.reply, command));
    Ok(Next::Continue)
}

const COUNT: SessionCommand = SessionCommand::new(
    specs::COMMAND_COUNT.doc("Returns the number of commands.", "O(1)"),
    |call| {
        let count = call.all(false).len();
        call.reply.integer(i64::try_from(count).unwrap_or(i64::MAX));
        Ok(Next::Continue)
    },
);

const INFO: SessionCommand = SessionCommand::new(
    specs::COMMAND_INFO.doc("Describes several commands, or all.", "O(N) for N commands"),
    info,
);

fn info(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    let names = names(call.args.from(2))?;
    if names.is_empty() {
        return all(call);
    }
    call.reply.array(names.len());
    for name in names.iter() {
        match named(call, name) {
            Some(command) => describe(call.reply, &command),
            None => call.reply.null(),
        }
    }
    Ok(Next::Continue)
}

/// Finds a listed command by its full name, such as `config|get`.
fn named(call: &SessionCall<'_, '_>, name: &[u8]) -> Option<Registered> {
    let mut words = name.splitn(2, |byte| *byte == b'|');
    let (first, second) = (words.next()?, words.next());
    let Found::Command(command) = call.find(first, second) else {
        return None;
    };
    // Without subcommands, `find` ignores the second word. It also finds refused commands, which are not listed.
    let has_name = command.spec().name.as_bytes().eq_ignore_ascii_case(name);
    (has_name && call.table.lists(&command)).then_some(command)
}

#[cfg(test)]
mod tests {
    use crate::commands::harness::Server;

    #[test]
    fn commands_are_described_by_their_names() {
        let mut server = Server::new();
        server.check(&[
            ("COMMAND INFO nope get|x config|nope", "[(nil) (nil) (nil)]"),
            (
                "COMMAND INFO TIME",
                r#"[["time" (integer) 1 [loading stale fast] (integer) 0 (integer) 0 (integer) 0 [@fast] ["nondeterministic_output"] [] []]]"#,
            ),
            (
                "COMMAND INFO client|ID",
                r#"[["client|id" (integer) 2 [noscript loading stale] (integer) 0 (integer) 0 (integer) 0 [@connection @slow] [] [] []]]"#,
            ),
            ("HELLO 3", "*"),
            (
                "COMMAND INFO get",
                r#"[["get" (integer) 2 ~[readonly fast] (integer) 1 (integer) 1 (integer) 1 ~[@string @read @fast] ~[] ~[{"flags" => ~[RO access] "begin_search" => {"type" => "index" "spec" => {"index" => (integer) 1}} "find_keys" => {"type" => "range" "spec" => {"lastkey" => (integer) 0 "keystep" => (integer) 1 "limit" => (integer) 0}}}] []]]"#,
            ),
        ]);
    }

    #[test]
    fn all_commands_are_described_and_counted() {
        let mut server = Server::new();
        let count = server.table.all().len();
        server.check(&[("COMMAND COUNT", &format!("(integer) {count}"))]);
        let all = server.run("COMMAND");
        assert_eq!(all, server.run("COMMAND INFO"));
        for command in server.table.with_subcommands() {
            let name = command.name();
            assert!(all.contains(&format!("[\"{name}\" ")), "{name}");
        }
    }
}
