//! Operation that replaces a certificate authority, and the request that prepares it for clients or the API.
//!
//! 1. Everybody trusts the new authority. Nodes confirm that. For others, the operator does, by starting the operation.
//! 2. It signs from now on, and all certificates are replaced.
//! 3. The old one is no longer trusted.
//!
//! Guarantees that each process trusts the certificates of all others at all times, unless it is skipped. So does a control plane that is
//! recovered from the newest backup. The states of the authorities are the whole progress, so the next operation continues a cancelled one.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use tenure_admin as api;
use tenure_control_model::AuthorityState::{self, Active, Next, Previous, Retired};
use tenure_control_model::{Authority, Change, ClusterId, ClusterState, Expect, Lock, Purpose, Role, World, Write};
use tenure_identity::IdentityError;
use tracing::error;

use crate::identity::{active, add_authority};
use crate::observed::{is_recent, since};
use crate::processes::CONTROL_PLANE_TIMEOUT;
use crate::service::{Answer, ApiError, Body, Call, Code, Decision, Reply, Request, Scope, Shape};
use crate::show;
use crate::view::View;
use crate::workflow::{self, Progress, Run, Workflow};

const TRUST: &str = "trust the new authority";
const RENEW: &str = "renew certificates";
const RETIRE: &str = "retire the old authority";

/// Time after which a step goes on without silent nodes, if it may.
const SKIP_AFTER: Duration = Duration::from_secs(30);

/// Upper bound for the time from planning a change to its commit, and for the difference between the clocks of control planes.
const MARGIN: Duration = Duration::from_secs(1);

/// Maximum number of nodes that a step names.
const NAMED_MAX: usize = 5;

pub(crate) const PREPARE: Request = Request {
    name: "prepare_authority",
    doc: "Creates the next certificate authority for clients, or for the API.\n\n\
          From now on, `clients_ca_pem` or `ca_pem` has both the current and the next one. Give it to all who trust the current one, then \
          rotate. Changes nothing if there is a next one already, or if a rotation has not ended.",
    body: Body::Optional(Shape::of::<api::PrepareAuthority>()),
    replies: &[Reply::current::<api::Authorities>()],
    run: |call| Box::pin(call.decide(|view| prepare(call, view))),
    ..Request::change(Role::Admin, Scope::Platform)
};

fn prepare(call: &Call, view: &View) -> Result<Decision, ApiError> {
    let asked: api::PrepareAuthority = call.read()?;
    let purpose = asked.purpose.map_or(Purpose::Clients, purpose);
    let mut change = with_next(view, purpose)?;
    if purpose == Purpose::Api && view.api_purpose() == Purpose::Clients {
        // The one that signs for the API now becomes its own, so that a rotation can retire it.
        let shared = active(view, Purpose::Clients).map_err(failed)?;
        change = change.with(add_authority(&shared, Purpose::Api, Active, view.now));
    }
    let answer = Answer::ok(&show::authorities(&view.after(&change)))?;
    Ok(Decision::new(change, answer))
}

/// Returns the change that adds the next authority, unless two are trusted already.
fn with_next(view: &View, purpose: Purpose) -> Result<Change, ApiError> {
    if view.trusted(purpose).count() > 1 {
        return Ok(Change::default());
    }
    let authority = tenure_identity::Authority::generate(purpose.name()).map_err(failed)?;
    Ok(add_authority(&authority, purpose, Next, view.now).into())
}

fn failed(error: IdentityError) -> ApiError {
    error!(error = crate::error_chain(&error), "cannot create an authority");
    ApiError::internal()
}

const fn purpose(asked: api::Purpose) -> Purpose {
    match asked {
        api::Purpose::Nodes => Purpose::Nodes,
        api::Purpose::Clients => Purpose::Clients,
        api::Purpose::Api => Purpose::Api,
    }
}

pub(crate) const REQUEST: Request = Request {
    name: "rotate_authority",
    doc: "Replaces a certificate authority while everything serves.\n\n\
          That for nodes concerns no client. The others must be prepared first: a client that does not trust the next one can open \
          no more connections.",
    body: Body::Json(Shape::of::<api::RotateAuthority>()),
    replies: &[Reply::started::<api::Operation>()],
    run: |call| Box::pin(call.decide(|view| start(call, view))),
    ..Request::change(Role::Admin, Scope::Platform)
};

fn start(call: &Call, view: &View) -> Result<Decision, ApiError> {
    let asked: api::RotateAuthority = call.read()?;
    let purpose = purpose(asked.purpose);
    if purpose != Purpose::Nodes && view.trusted(purpose).count() < 2 {
        let detail = "nobody trusts another authority yet: prepare one, and give it to all who trust the current one";
        return Err(ApiError::new(Code::NotPrepared, detail));
    }
    let skips_silent = asked.skip_silent.unwrap_or(false);
    let operation = workflow::new(view, None, &RotateAuthority { purpose, skips_silent });
    let answer = Answer::json(202, &show::operation(view, &operation))?;
    let change = with_next(view, purpose)?.with(Write::PutOperation(operation, Expect::Absent));
    Ok(Decision::new(change, answer))
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct RotateAuthority {
    purpose: Purpose,
    skips_silent: bool,
}

impl Workflow for RotateAuthority {
    const KIND: &'static str = "rotate-authority";
    const STEPS: &'static [&'static str] = &[TRUST, RENEW, RETIRE];

    fn locks(&self, _: Option<ClusterId>) -> Vec<Lock> {
        vec![Lock(Self::KIND.to_owned())]
    }

    fn target(&self, _: &World, _: String) -> String {
        format!("the CA for {}", self.purpose.name())
    }

    fn advance(&self, run: &mut Run<'_>) -> Progress {
        let view = run.view;
        let [next, active, previous] = [Next, Active, Previous].map(|state| view.authority(self.purpose, state));
        let step = if next.is_some() {
            TRUST
        } else {
            previous.map_or(RETIRE, |_| RENEW)
        };
        if let Some(obstacle) = self.obstacle(view, step) {
            return Progress::At(step, obstacle);
        }
        let put = |row: &Authority, state: AuthorityState| {
            let changed = Authority {
                state,
                since: view.now,
                ..row.clone()
            };
            Write::PutAuthority(changed, Expect::Revision(row.revision))
        };
        match (next.zip(active), previous) {
            (Some((next, active)), _) => {
                run.write(put(active, Previous));
                run.write(put(next, Active));
                Progress::At(RENEW, String::new())
            }
            (None, Some(previous)) => {
                run.write(put(previous, Retired));
                Progress::At(RETIRE, String::new())
            }
            (None, None) => {
                let message = format!("the CA for {} was replaced", self.purpose.name());
                run.write(Write::AddEvent(view.event("authority-rotated", None, message.clone())));
                Progress::Done(message)
            }
        }
    }

    /// Both authorities stay trusted.
    fn cancel(&self, _: &View) -> Result<Change, &'static str> {
        Ok(Change::default())
    }
}

impl RotateAuthority {
    /// Returns what a step waits for.
    fn obstacle(&self, view: &View, step: &str) -> Option<String> {
        // Nodes learn of another authority than theirs only by its certificates.
        if self.purpose != Purpose::Nodes && step == RETIRE {
            return None;
        }
        let changed_at = view.authorities_for(self.purpose).map(|row| row.since).max()?;
        let has_passed = |at| since(changed_at, at) > MARGIN;
        if step != RETIRE && view.object_store.is_some() && view.backed_up_at.is_some_and(|at| !has_passed(at)) {
            return Some("waiting for a backup of the control plane".to_owned());
        }
        let mut others = view
            .control_planes
            .iter()
            .filter(|row| !row.leads && is_recent(row.seen_at, view.now, CONTROL_PLANE_TIMEOUT));
        if let Some(behind) = others.find(|row| !has_passed(row.seen_at)) {
            return Some(format!("waiting for {}", behind.name));
        }
        if self.purpose != Purpose::Nodes && step == TRUST {
            return None;
        }
        let previous = view
            .authority(Purpose::Clients, Previous)
            .filter(|_| self.purpose == Purpose::Clients);
        let served = view
            .clusters
            .iter()
            .filter(|cluster| cluster.spec.tls && cluster.state != ClusterState::Deleting);
        let old = served.filter_map(|cluster| cluster.certificate.as_ref());
        match previous.map_or(0, |previous| {
            old.filter(|old| old.source.is_none_or(|source| source == previous.sha256))
                .count()
        }) {
            0 => self.silent(view, view.waited_since(changed_at)),
            left => Some(format!("clusters left: {left}")),
        }
    }

    /// Names the nodes that have not confirmed the current authorities, unless they are skipped.
    fn silent(&self, view: &View, waited: Duration) -> Option<String> {
        let behind = view.members().filter(|row| row.confirmed < view.authorities_version());
        let mut names = Vec::from_iter(
            behind
                .map(|row| row.name)
                .chain(view.without_identity().filter(|_| self.purpose == Purpose::Nodes)),
        );
        if names.is_empty() || self.skips_silent && waited >= SKIP_AFTER {
            return None;
        }
        names.sort();
        let named = Vec::from_iter(names.iter().take(NAMED_MAX).map(ToString::to_string)).join(", ");
        let more = if names.len() > NAMED_MAX { " and more" } else { "" };
        let advice = match waited >= SKIP_AFTER {
            true => ": start it, revoke its certificate, or cancel and rotate with --skip-silent",
            false => "",
        };
        Some(format!("waiting for {named}{more}{advice}"))
    }
}
