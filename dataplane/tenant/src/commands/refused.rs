//! Redis commands that tenants can't use, because the platform does their work.
//! Each of them can be called and returns the reason. COMMAND doesn't list them.
//!
//! Their arities are those of Redis, so a wrong number of arguments is reported first. They have no key specs.
//! Otherwise MOVED would send a client to another node, which would refuse the command as well.

use tenure_engine::command::{Flags, Spec, specs};

use super::argument::to_text;
use crate::session::{Next, Reason, SessionCall, SessionCommand, SessionError};

#[derive(Debug)]
struct Refused {
    command: SessionCommand,
    reason: Reason,
}

const fn refused(spec: Spec, reason: Reason) -> Refused {
    let spec = Spec {
        // EXEC would run it after other commands have taken effect.
        flags: Flags::ADMIN.and(Flags::NO_MULTI).and(Flags::LOADING).and(Flags::STALE),
        // With keys, MOVED would send a client to another node, which would refuse the command as well.
        keys: &[],
        ..spec.doc("Always fails.", "O(1)")
    };
    Refused {
        command: SessionCommand::new(spec, refuse),
        reason,
    }
}

const REFUSED: &[Refused] = &[
    refused(specs::SAVE, Reason::Durable),
    refused(specs::BGSAVE, Reason::Durable),
    refused(specs::BGREWRITEAOF, Reason::Durable),
    refused(specs::REPLICAOF, Reason::Replication),
    refused(specs::SLAVEOF, Reason::Replication),
    refused(specs::PSYNC, Reason::Replication),
    refused(specs::FAILOVER, Reason::Replication),
    refused(specs::CLUSTER_FAILOVER, Reason::Replication),
    refused(specs::CLUSTER_REPLICATE, Reason::Replication),
    refused(specs::CLUSTER_ADDSLOTS, Reason::Topology),
    refused(specs::CLUSTER_ADDSLOTSRANGE, Reason::Topology),
    refused(specs::CLUSTER_BUMPEPOCH, Reason::Topology),
    refused(specs::CLUSTER_DELSLOTS, Reason::Topology),
    refused(specs::CLUSTER_DELSLOTSRANGE, Reason::Topology),
    refused(specs::CLUSTER_FLUSHSLOTS, Reason::Topology),
    refused(specs::CLUSTER_FORGET, Reason::Topology),
    refused(specs::CLUSTER_MEET, Reason::Topology),
    refused(specs::CLUSTER_RESET, Reason::Topology),
    refused(specs::CLUSTER_SAVECONFIG, Reason::Topology),
    refused(specs::CLUSTER_SET_CONFIG_EPOCH, Reason::Topology),
    refused(specs::CLUSTER_SETSLOT, Reason::Topology),
    refused(specs::CONFIG_REWRITE, Reason::Settings),
    refused(specs::ACL_LOAD, Reason::Users),
    refused(specs::MODULE_LOAD, Reason::Modules),
    refused(specs::MODULE_LOADEX, Reason::Modules),
    refused(specs::MODULE_UNLOAD, Reason::Modules),
    refused(specs::DEBUG, Reason::Shared),
    refused(specs::SCRIPT_DEBUG, Reason::Shared),
    refused(specs::PFDEBUG, Reason::Shared),
    refused(specs::PFSELFTEST, Reason::Shared),
    refused(specs::SHUTDOWN, Reason::Shared),
    refused(specs::MIGRATE, Reason::Keys),
    refused(specs::RESTORE_ASKING, Reason::Keys),
];

/// Returns all refused commands.
pub(super) fn all() -> impl Iterator<Item = &'static SessionCommand> {
    REFUSED.iter().map(|refused| &refused.command)
}

fn refuse(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    let first = to_text(&call.args[0]).to_ascii_lowercase();
    let second = call.args.get(1).map(to_text).unwrap_or_default().to_ascii_lowercase();
    let both = format!("{first}|{second}");
    let is_it = |refused: &&Refused| [&first, &both].iter().any(|name| *name == refused.command.spec.name);
    let Some(Refused { command, reason }) = REFUSED.iter().find(is_it) else {
        return Ok(Next::Continue);
    };
    Err(SessionError::NotForTenants {
        command: command.spec.name.replace('|', " ").to_ascii_uppercase(),
        reason: *reason,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::harness::Server;

    #[test]
    fn every_refused_command_names_itself_and_its_reason() {
        let mut server = Server::new();
        for Refused { command, reason } in REFUSED {
            let words = command.spec.name.split('|').count();
            let args = usize::try_from(command.spec.arity.as_number().unsigned_abs()).unwrap();
            let name = command.spec.name.replace('|', " ").to_ascii_uppercase();
            let line = format!("{name}{}", " x".repeat(args - words));
            let expected = format!("(error) ERR {name} is not for tenants: {reason}");
            assert_eq!(server.run(&line), expected);
            assert_eq!(server.run(&line.to_lowercase()), expected);
        }
    }

    #[test]
    fn refused_commands_are_not_listed() {
        let mut server = Server::new();
        for Refused { command, .. } in REFUSED {
            let name = command.spec.name;
            assert_eq!(server.run(&format!("COMMAND INFO {name}")), "[(nil)]");
            assert!(!server.run("COMMAND LIST").contains(&format!("\"{name}\"")), "{name}");
        }
    }

    #[test]
    fn a_wrong_number_of_arguments_is_reported_first() {
        Server::new().check(&[
            ("SAVE x", "(error) ERR wrong number of arguments for 'save' command"),
            (
                "CONFIG SET a",
                "(error) ERR wrong number of arguments for 'config|set' command",
            ),
            ("CONFIG NOPE", "(error) ERR unknown subcommand 'NOPE'. Try CONFIG HELP."),
        ]);
    }

    #[test]
    fn refused_commands_are_for_operators_and_never_queued() {
        assert!(all().all(|command| command.spec.flags.has(Flags::ADMIN.and(Flags::NO_MULTI))));
    }
}
