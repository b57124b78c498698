//! ACL SETUSER, DELUSER and SAVE.
//! Guarantees that no password leaves the node, and that the reply comes when the change holds on all nodes.

use std::rc::Rc;
use std::sync::Arc;

use tenure_engine::CommandError;
use tenure_engine::command::{Flags, Spec, specs};
use tenure_types::{User, access_digest};
use tenure_wire::control_v1::UserChange;

use super::{VOCABULARY, hex};
use crate::commands::argument::to_text;
use crate::session::{Next, SessionCall, SessionCommand, SessionError};

/// Maximum size of the arguments of a change, in bytes, and their maximum number.
const CHANGE_BYTES_MAX: usize = 64 << 10;
const ARGUMENTS_MAX: usize = 2048;

pub(super) const SETUSER: SessionCommand = SessionCommand::new(
    of_cluster(specs::ACL_SETUSER).doc("Creates or changes a user, on all nodes.", "O(N) for N rules"),
    set_user,
);

pub(super) const DELUSER: SessionCommand = SessionCommand::new(
    of_cluster(specs::ACL_DELUSER).doc(
        "Deletes users and closes their connections, on all nodes.",
        "O(N) for N users",
    ),
    |call| {
        check_size(call)?;
        let names = call.args.from(2).iter().filter_map(|name| str::from_utf8(name).ok());
        let change = UserChange {
            is_deletion: true,
            names: names.map(str::to_owned).collect(),
            ..UserChange::default()
        };
        Ok(request(call, change))
    },
);

pub(super) const SAVE: SessionCommand = SessionCommand::new(
    specs::ACL_SAVE.doc("Does nothing, because every change of users is durable.", "O(1)"),
    |call| {
        call.reply.ok();
        Ok(Next::Continue)
    },
);

/// Returns the spec of a command that changes the whole cluster. A transaction can't wait for it, and one node must get it, not all.
const fn of_cluster(spec: Spec) -> Spec {
    Spec {
        tips: &[],
        ..spec.with(Flags::NO_MULTI)
    }
}

fn set_user(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    check_size(call)?;
    let name = str::from_utf8(&call.args[2]).ok().filter(|name| User::is_name(name));
    let (name, rules) = (name.ok_or(SessionError::InvalidUserName)?.to_owned(), call.args.from(3));
    // The control plane applies the rules again, to its own state. Only here an error can quote a rule as it was sent.
    let known = call
        .replica
        .cluster()
        .users
        .get(name.as_bytes())
        .map(|user| User::clone(user));
    let user = known.unwrap_or_else(|| User::blank(name.clone(), None));
    user.with_rules(rules.iter(), VOCABULARY)?;
    let hashed = |rule: &[u8]| match rule {
        [b'>', password @ ..] => format!("#{}", hex(&(VOCABULARY.sha256)(password))),
        [b'<', password @ ..] => format!("!{}", hex(&(VOCABULARY.sha256)(password))),
        _ => String::from_utf8_lossy(rule).into_owned(),
    };
    let change = UserChange {
        names: vec![name],
        rules: rules.iter().map(hashed).collect(),
        ..UserChange::default()
    };
    Ok(request(call, change))
}

fn check_size(call: &SessionCall<'_, '_>) -> Result<(), CommandError> {
    if call.args.bytes() <= CHANGE_BYTES_MAX && call.args.len() <= ARGUMENTS_MAX {
        return Ok(());
    }
    let name = to_text(&call.args[1]).to_ascii_uppercase();
    Err(CommandError::invalid(format!(
        "ACL {name} can have at most {ARGUMENTS_MAX} arguments with {CHANGE_BYTES_MAX} bytes"
    )))
}

fn request(call: &mut SessionCall<'_, '_>, change: UserChange) -> Next {
    let caller = Vec::from_iter(call.client.user().as_deref().cloned());
    let change = UserChange {
        stream: call.replica.stream().to_bits(),
        client: call.client.address.ip().to_string(),
        caller: call.client.user_name(),
        caller_digest: access_digest(&caller, None),
        ..change
    };
    let (node, budget) = (
        Arc::clone(&call.replica.services.node),
        Rc::clone(&call.replica.services.budget),
    );
    call.defer(async move {
        let is_deletion = change.is_deletion;
        let changed = node.change_users(change, &budget.user_changes).await?;
        Ok(is_deletion.then_some(changed.deleted.into()))
    })
}
