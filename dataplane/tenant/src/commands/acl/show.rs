//! ACL USERS, LIST, GETUSER and DRYRUN: the users as this replica has them.

use tenure_engine::command::specs;
use tenure_engine::{CommandError, Reply};
use tenure_types::{Selector, User};

use super::hex;
use crate::access::{Denial, Denied, Lack, check};
use crate::commands::argument::to_text;
use crate::session::{Found, Next, SessionCall, SessionCommand, SessionError};

pub(super) const USERS: SessionCommand = SessionCommand::new(
    specs::ACL_USERS.doc("Lists the names of the users.", "O(N) for N users"),
    |call| Ok(list(call, |user| user.name.clone())),
);

pub(super) const LIST: SessionCommand = SessionCommand::new(
    specs::ACL_LIST.doc("Lists the users with their rules.", "O(N) for N users"),
    |call| {
        Ok(list(call, |user| {
            let hashes = Vec::from_iter(user.passwords.items().iter().map(|hash| format!("#{} ", hex(hash))));
            format!(
                "user {} {} {}{}",
                user.name,
                user.flags().join(" "),
                hashes.concat(),
                user.permissions()
            )
        }))
    },
);

pub(super) const GETUSER: SessionCommand = SessionCommand::new(
    specs::ACL_GETUSER.doc("Returns the rules of a user.", "O(N) for N rules"),
    |call| {
        match call.replica.cluster().users.get(&call.args[2]) {
            Some(user) => describe(call.reply, user),
            None => call.reply.null(),
        }
        Ok(Next::Continue)
    },
);

pub(super) const DRYRUN: SessionCommand = SessionCommand::new(
    specs::ACL_DRYRUN.doc(
        "Tells whether a user may run a command, without running it.",
        "O(N) for N arguments",
    ),
    dry_run,
);

fn list(call: &mut SessionCall<'_, '_>, line: fn(&User) -> String) -> Next {
    let cluster = call.replica.cluster();
    call.reply.array(cluster.users.iter().len());
    cluster
        .users
        .iter()
        .for_each(|user| call.reply.bulk(line(user).as_bytes()));
    Next::Continue
}

fn describe(reply: &mut dyn Reply, user: &User) {
    let parts = |reply: &mut dyn Reply, selector: &Selector| {
        for (name, rules) in selector.parts() {
            reply.bulk(name.as_bytes());
            reply.bulk(rules.as_bytes());
        }
    };
    reply.map(7);
    reply.bulk(b"flags");
    reply.set(user.flags().len());
    user.flags().iter().for_each(|flag| reply.bulk(flag.as_bytes()));
    reply.bulk(b"passwords");
    reply.array(user.passwords.items().len());
    user.passwords
        .items()
        .iter()
        .for_each(|hash| reply.bulk(hex(hash).as_bytes()));
    parts(reply, &user.root);
    reply.bulk(b"selectors");
    reply.array(user.selectors.len());
    for selector in &user.selectors {
        reply.map(4);
        parts(reply, selector);
    }
}

fn dry_run(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    let (cluster, args) = (call.replica.cluster(), call.args.from(3));
    let missing = |what, name| CommandError::invalid(format!("{what} '{}' not found", to_text(name)));
    let user = cluster
        .users
        .get(&call.args[2])
        .ok_or_else(|| missing("User", &call.args[2]))?;
    let Found::Command(command) = call.find(&args[0], args.get(1)) else {
        return Err(missing("Command", &args[0]).into());
    };
    let spec = command.spec();
    if !spec.arity.allows(args.len()) {
        let command = spec.name.to_owned();
        return Err(CommandError::WrongArity { command }.into());
    }
    let no_access = |before: &str, at: usize, after: &str| {
        let start = format!("User {} has no permissions to access {before}", user.name);
        [start.as_bytes(), &args[at], after.as_bytes()].concat()
    };
    let verdict = match check(user, &spec, args, call.session.database) {
        // As in Valkey, SORT refuses its options only when it runs.
        Ok(())
        | Err(Denied {
            lack: Lack::AllKeys(_), ..
        }) => None,
        Err(Denied {
            lack: Lack::Database,
            at,
        }) => Some(no_access("database ", at, "")),
        Err(Denied { lack: Lack::Key, at }) => Some(no_access("the '", at, "' key")),
        Err(Denied {
            lack: Lack::Channel,
            at,
        }) => Some(no_access("the '", at, "' channel")),
        Err(
            denied @ Denied {
                lack: Lack::Command, ..
            },
        ) => Some(Denial::new(denied, user, &spec, args).text().into()),
    };
    match verdict {
        Some(reason) => call.reply.bulk(&reason),
        None => call.reply.ok(),
    }
    Ok(Next::Continue)
}
