//! Constructors of session commands, with and without subcommands, and the subcommand HELP.
//! HELP is generated from the specs, so it is always complete.

use tenure_engine::command::Spec;

use crate::session::{Found, Next, SessionCall, SessionCommand, SessionError, SessionRun};

impl SessionCommand {
    /// Creates a command without subcommands.
    pub(super) const fn new(spec: Spec, run: SessionRun) -> Self {
        Self {
            spec,
            run,
            subcommands: &[],
        }
    }

    /// Creates a command that only has subcommands. The arity in its spec rejects calls without one.
    pub(super) const fn container(spec: Spec, subcommands: &'static [Self]) -> Self {
        Self {
            spec,
            run: fail_without_subcommand,
            subcommands,
        }
    }
}

fn fail_without_subcommand(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    let command = String::from_utf8_lossy(&call.args[0]).to_ascii_lowercase();
    Err(tenure_engine::CommandError::WrongArity { command })?
}

/// Creates the subcommand HELP.
pub(super) const fn help(spec: Spec) -> SessionCommand {
    SessionCommand::new(spec.doc("Lists the subcommands.", "O(1)"), run_help)
}

fn run_help(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    let Found::Command(container) = call.table.find(&call.args[0], None) else {
        return Ok(Next::Continue);
    };
    let mut lines = vec![format!(
        "{} <subcommand> [<arg> ...]. Subcommands are:",
        container.spec().name.to_ascii_uppercase()
    )];
    for subcommand in container.subcommands() {
        let spec = subcommand.spec();
        let (_, name) = spec.name.split_once('|').unwrap_or_default();
        lines.push(name.to_ascii_uppercase());
        lines.push(format!("    {}", spec.summary));
    }
    call.reply.array(lines.len());
    lines.iter().for_each(|line| call.reply.simple(line.as_bytes()));
    Ok(Next::Continue)
}
