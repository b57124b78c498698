//! COMMAND GETKEYS and GETKEYSANDFLAGS: the keys of a request.

use tenure_engine::command::{Group, KeySpec, specs};
use tenure_engine::{Args, Reply};

use super::describe::flags;
use crate::session::{Found, Next, SessionCall, SessionCommand, SessionError};

pub(super) const GETKEYS: SessionCommand = SessionCommand::new(
    specs::COMMAND_GETKEYS.doc("Returns the keys of a command line.", "O(N) for N arguments"),
    |call| {
        let keys = keys(call)?;
        call.reply.array(keys.len());
        keys.iter().for_each(|(key, _)| call.reply.bulk(key));
        Ok(Next::Continue)
    },
);

pub(super) const GETKEYSANDFLAGS: SessionCommand = SessionCommand::new(
    specs::COMMAND_GETKEYSANDFLAGS.doc(
        "Returns the keys of a command line, and how it accesses them.",
        "O(N) for N arguments",
    ),
    |call| {
        let keys = keys(call)?;
        call.reply.array(keys.len());
        keys.iter().for_each(|(key, spec)| with_flags(call.reply, key, spec));
        Ok(Next::Continue)
    },
);

fn with_flags(reply: &mut dyn Reply, key: &[u8], spec: &KeySpec) {
    reply.array(2);
    reply.bulk(key);
    flags(reply, spec);
}

/// Returns the keys of the request that is given as arguments, each with the key spec that found it.
fn keys<'a>(call: &SessionCall<'a, '_>) -> Result<Vec<(&'a [u8], KeySpec)>, SessionError> {
    let request: Args<'a> = call.args.from(2);
    let first = request.get(0).ok_or(SessionError::CommandNotFound)?;
    let Found::Command(command) = call.find(first, request.get(1)) else {
        return Err(SessionError::CommandNotFound);
    };
    let spec = command.spec();
    if spec.keys.is_empty() {
        return Err(SessionError::CommandWithoutKeys);
    }
    if !spec.arity.allows(request.len()) {
        return Err(SessionError::CommandArity);
    }
    let mut found = Vec::new();
    let see = |at, key_spec: &KeySpec| {
        found.extend(request.get(at).map(|key| (key, spec.as_requested(key_spec, request))));
    };
    // Scripts need no keys.
    if spec.visit_keys(request, see).is_none() && spec.group != Group::Scripting {
        return Err(SessionError::CommandArguments);
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use crate::commands::harness::Server;

    #[test]
    fn keys_are_found_by_their_specs() {
        Server::new().check(&[
            ("COMMAND GETKEYS get a", "[\"a\"]"),
            ("COMMAND GETKEYS SET a b", "[\"a\"]"),
            ("COMMAND GETKEYSANDFLAGS set a b", "[[\"a\" [OW update]]]"),
            (
                "COMMAND GETKEYSANDFLAGS set a b EX 5 get",
                "[[\"a\" [RW access update]]]",
            ),
            ("COMMAND GETKEYS msetex 2 a 1 b 2", "[\"a\" \"b\"]"),
            (
                "COMMAND GETKEYS msetex 2 a 1 b",
                "(error) ERR Invalid arguments specified for command",
            ),
            ("COMMAND GETKEYS nope a", "(error) ERR Invalid command specified"),
            ("COMMAND GETKEYS config nope", "(error) ERR Invalid command specified"),
            ("COMMAND GETKEYS ping a", "(error) ERR The command has no key arguments"),
            (
                "COMMAND GETKEYSANDFLAGS config get a",
                "(error) ERR The command has no key arguments",
            ),
            (
                "COMMAND GETKEYS get a b",
                "(error) ERR Invalid number of arguments specified for command",
            ),
            (
                "COMMAND GETKEYS get",
                "(error) ERR Invalid number of arguments specified for command",
            ),
        ]);
    }
}
