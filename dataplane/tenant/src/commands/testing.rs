//! Commands for the tests of connections.

use tenure_engine::command::{Arity, Flags, Group, Spec};

use crate::session::{Next, SessionCall, SessionCommand, SessionError, SessionRun, Table};

const COMMANDS: &[SessionCommand] = &[
    command("t.login", Flags::NO_AUTH, login),
    command("t.big", Flags::NONE, big),
    command("t.half", Flags::NONE, half),
    command("t.nomulti", Flags::NO_MULTI, no_multi),
];

/// Returns the table of all commands and those of this file.
pub(crate) fn table() -> Table {
    Table::new(super::ALL.iter().chain(COMMANDS), super::unlisted())
}

const fn command(name: &'static str, flags: Flags, run: SessionRun) -> SessionCommand {
    SessionCommand {
        spec: Spec {
            name,
            arity: Arity::AtLeast(1),
            flags,
            keys: &[],
            option_keys: None,
            categories: &[],
            group: Group::Connection,
            since: "1.0.0",
            summary: "",
            complexity: "",
            tips: &[],
        },
        run,
        subcommands: &[],
    }
}

fn no_multi(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    call.reply.ok();
    Ok(Next::Continue)
}

fn login(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    call.client
        .set_user(call.replica.cluster().users.get(b"default").cloned());
    call.reply.ok();
    Ok(Next::Continue)
}

/// Returns as many bytes as its argument says.
fn big(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    let bytes = String::from_utf8_lossy(&call.args[1]).parse().unwrap_or_default();
    call.reply.bulk(&vec![b'x'; bytes]);
    Ok(Next::Continue)
}

/// Fails after it has written a part of its reply.
fn half(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    call.reply.array(2);
    call.reply.integer(1);
    Err(tenure_engine::CommandError::Syntax.into())
}
