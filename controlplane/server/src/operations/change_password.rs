//! Operation that changes the password of a cluster's user `default`, and waits until its nodes have the change.
//! Guarantees that only `finish`, `abort` and `replace` make a password stop working, and that each action can be repeated. Connections
//! that are logged in stay open, as in Redis.

use serde::{Deserialize, Serialize};
use tenure_admin::{self as api, ClusterChange, PasswordAction};
use tenure_control_model::{Change, ClusterId, ClusterState, Lock, Role, Write};
use tenure_types::{Allowed, User};

use crate::service::{ApiError, Body, Call, Code, Decision, IF_MATCH, Reply, Request, Scope, Shape, formats};
use crate::settings::hash;
use crate::view::View;
use crate::waits::{IRREVOCABLE, OnNode, rollout_with_users};
use crate::workflow::{self, Progress, Run, Workflow};

const APPLY: &str = "apply on nodes";

pub(crate) const REQUEST: Request = Request {
    name: "change_password",
    doc: "Rotates or replaces the password of a cluster: that of its user `default`.\n\n\
          A new password works on all nodes when the operation has ended. Connections that are logged in stay open.",
    options: &[IF_MATCH],
    body: Body::Json(Shape::of::<api::ChangePassword>()),
    replies: &[
        Reply::of::<ClusterChange>(202, "An operation has started, or is still in progress."),
        Reply::of::<ClusterChange>(200, "The cluster has these passwords already."),
    ],
    run: |call| Box::pin(call.decide(|view| plan(call, view))),
    ..Request::change(Role::Admin, Scope::Tenant)
};

fn plan(call: &Call, view: &View) -> Result<Decision, ApiError> {
    let requested: api::ChangePassword = call.read()?;
    let before = call.cluster(view)?;
    call.require_match(before.revision)?;
    if before.state != ClusterState::Active {
        return Err(ApiError::not_active(before, "its password cannot be changed"));
    }
    let mut after = before.clone();
    let user = after.user_mut(User::DEFAULT).ok_or_else(ApiError::internal)?;
    let outcome = change(user, requested.action, requested.password.as_deref())?;
    if after == *before {
        return Decision::of_cluster(view, Change::default(), before.id, view.holder_of(&lock(before.id)));
    }
    let message = format!("cluster {} accepts {outcome}", view.cluster_path(before));
    let change = Change::from(Write::cluster(after)).with(Write::AddEvent(view.event(
        "password-changed",
        Some(before),
        message,
    )));
    // The change creates the next generation. It is refused if another change did so first.
    let generation = view.generation + 1;
    Decision::start(
        view,
        change,
        &workflow::new(view, Some(before), &ChangePassword { generation }),
    )
}

/// Changes the passwords of a user. Returns which are accepted then, as text.
pub(crate) fn change(
    user: &mut User,
    action: PasswordAction,
    password: Option<&str>,
) -> Result<&'static str, ApiError> {
    let invalid = |rule| Err(ApiError::invalid_field("/password", rule));
    let (passwords, outcome) = match (action, password.map(hash), user.passwords.items()) {
        (PasswordAction::Rotate, ..) if user.passwords == Allowed::All => {
            let detail = "the user accepts any password, so a rotation would lock its applications out: replace the password instead";
            return Err(ApiError::new(Code::Invalid, detail));
        }
        (PasswordAction::Rotate, Some(new), [old, ..]) if new == *old => {
            return invalid("another one than the current one");
        }
        (PasswordAction::Rotate, Some(new), all @ [_, _, ..]) if !all.contains(&new) => {
            let detail =
                "a rotation is in progress, and applications may use either password: finish or abort it first";
            return Err(ApiError::new(Code::RotationInProgress, detail));
        }
        (PasswordAction::Rotate, Some(new), [old]) => (vec![*old, new], "a new password besides the old one"),
        (PasswordAction::Rotate, Some(new), []) | (PasswordAction::Replace, Some(new), _) => {
            (vec![new], "only a new password")
        }
        (PasswordAction::Finish, None, [_, .., new]) => (vec![*new], "only the new password"),
        (PasswordAction::Abort, None, [old, _, ..]) => (vec![*old], "only the old password"),
        (PasswordAction::Rotate, Some(_), _) | (PasswordAction::Finish | PasswordAction::Abort, None, _) => {
            return Ok("the same passwords");
        }
        (PasswordAction::Rotate | PasswordAction::Replace, None, _) => return invalid(formats::PASSWORD),
        (PasswordAction::Finish | PasswordAction::Abort, Some(_), _) => return invalid("only with rotate and replace"),
    };
    user.passwords = Allowed::Only(passwords);
    Ok(outcome)
}

/// Not the lock of the cluster: a password that has leaked must not have to wait for a replica that loads.
fn lock(cluster: ClusterId) -> Lock {
    Lock(format!("password/{cluster}"))
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ChangePassword {
    /// Generation of the desired states with the change.
    generation: u64,
}

impl Workflow for ChangePassword {
    const KIND: &'static str = "change-password";
    const STEPS: &'static [&'static str] = &[APPLY];

    fn locks(&self, cluster: Option<ClusterId>) -> Vec<Lock> {
        Vec::from_iter(cluster.map(lock))
    }

    fn advance(&self, run: &mut Run<'_>) -> Progress {
        let Some(cluster) = run.cluster().filter(|cluster| cluster.state != ClusterState::Deleting) else {
            return Progress::failed("superseded", "the cluster was deleted");
        };
        let behind = run.view.with_other_users(cluster, &[cluster.access_digest()]);
        rollout_with_users(run, cluster, APPLY, self.generation, |report, _| {
            match behind.contains(&report.node) {
                true => OnNode::NotYet,
                false => OnNode::Done,
            }
        })
    }

    fn cancel(&self, _: &View) -> Result<Change, &'static str> {
        Err(IRREVOCABLE)
    }
}
