//! Decides who gets certificates.
//! Guarantees that a name belongs to one key until that is revoked, and that a revoked key never gets a certificate again. A key is stored
//! before its first certificate is sent, so a node can repeat a request whose answer was lost.
//!
//! | the caller's key is | the caller |
//! |---|---|
//! | stored | is that node, even if its certificate has expired or is from a retired authority |
//! | in a certificate of a trusted authority | is that node: it joined after a backup, or its certificate was made by hand |
//! | neither | needs a join token |

use std::collections::BTreeSet;
use std::net::IpAddr;

use tenure_control_model::{Admission, Change, Expect, Identity, JoinToken, Revision, Write};
use tenure_identity::{Certificate, Fingerprint, IdentityError, Name, PublicKey};
use tenure_types::{Address, Host, NodeId, NodeName, NodeRole};
use tenure_wire::control_v1::EnrolmentRequest;
use tenure_wire::control_v1::enrolment_answer::Outcome;

use super::{Subject, event, grant, trusted_for_nodes};
use crate::text::time;
use crate::view::View;

/// Maximum number of nodes whose keys are not revoked.
const NODES_MAX: usize = 4096;

/// Highest number of a node that joins, so that there is always a next one.
const NUMBER_MAX: u64 = 1_000_000_000;

/// Maximum number of hosts that a node may name.
const HOSTS_MAX: usize = 16;

/// Answer to a node.
#[derive(Debug)]
pub(crate) struct Enrolled {
    pub(crate) name: NodeName,
    /// Change that has to be stored first.
    pub(crate) change: Change,
    /// New grant. `None` if that of the node is current.
    pub(crate) grant: Option<String>,
}

/// Reason for refusing a request. The caller, who may be a stranger, is told.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Refusal {
    #[error("the request is invalid: {0}")]
    Invalid(String),
    #[error(
        "the control plane does not know the key of this node, and no authority that it trusts has signed its certificate"
    )]
    UnknownKey,
    #[error("the control plane does not know this join token: it is incomplete, or ended more than 30 days ago")]
    UnknownToken,
    #[error("the join token expired at {0}")]
    TokenExpired(String),
    #[error("the join token was revoked at {0}")]
    TokenRevoked(String),
    #[error("the join token does not allow the role {}", .0.name())]
    Role(NodeRole),
    #[error(
        "{0} exists already, with another key. Choose another number, or leave it out. If that key is lost: tenure certificate revoke {0}"
    )]
    Taken(NodeName),
    #[error(
        "{0} exists already, with another key. Mount its disk. If that is lost, it must not vote again: see tenure log replace"
    )]
    VoterTaken(NodeName),
    #[error("the key of this node belongs to {0}")]
    OtherNode(NodeName),
    #[error("{0} was removed, or its certificate was revoked, at {1}")]
    Revoked(NodeName, String),
    #[error("{0} was removed from the log quorum")]
    LeftQuorum(NodeName),
    #[error("the platform has {NODES_MAX} nodes: revoke the certificates of those that are gone")]
    Full,
    #[error("the database of the control plane is an older copy, or is being recovered")]
    Behind,
    #[error("{}", crate::error_chain(.0))]
    Certificate(#[from] IdentityError),
}

impl From<Refusal> for Outcome {
    fn from(refusal: Refusal) -> Self {
        let kind = if matches!(refusal, Refusal::Revoked(..)) {
            Self::Revoked
        } else if matches!(refusal, Refusal::Behind) {
            Self::Unavailable
        } else {
            Self::Refused
        };
        kind(refusal.to_string())
    }
}

/// Decides a request of a caller at `from` who has this key.
pub(crate) fn decide(
    view: &View,
    request: &EnrolmentRequest,
    key: &PublicKey,
    from: IpAddr,
) -> Result<Enrolled, Refusal> {
    let role: NodeRole = parse(&request.role)?;
    let (key_sha256, held) = (key.fingerprint().0, Certificate::from_pem(&request.certificate).ok());
    let known = view.identity_of_key(key_sha256);
    let (name, joined) = match (known, &held) {
        (
            Some(Identity {
                name,
                revoked_at: Some(at),
                ..
            }),
            _,
        ) => return Err(Refusal::Revoked(*name, time(*at))),
        (Some(known), _) => (known.name, None),
        (None, Some(held)) => (certified(view, held, key)?, None),
        (None, None) => join(view, request, role, from).map(|(name, event)| (name, Some(event)))?,
    };
    if name.role != role || ![0, name.id.get()].contains(&request.node) {
        return Err(Refusal::OtherNode(name));
    }
    if view.has_left_quorum(name) || known.is_some_and(|known| known.admission == Admission::Removed) {
        return Err(Refusal::LeftQuorum(name));
    }
    let held_until = held.as_ref().map(|held| held.not_after);
    let subject = Subject {
        name: name.into(),
        key,
        hosts: &hosts(view, request, name)?,
        certificate: held,
        public_certificate: Certificate::from_pem(&request.public_certificate).ok(),
    };
    let has_address = role == NodeRole::Log && !request.address.is_empty();
    let address: Option<Address> = has_address.then(|| parse(&request.address)).transpose()?;
    let mut grant = grant(view, subject, view.validity())?;
    if role != NodeRole::Log {
        grant.settings = view.options.settings.clone();
    }
    let is_current = grant.fingerprint().0[..] == request.grant_sha256[..];
    let row = Identity {
        key_sha256,
        name,
        admission: match (known, role) {
            (Some(known), _) => known.admission,
            (None, NodeRole::Snapshot) => Admission::Pending,
            (None, NodeRole::Log | NodeRole::Data) => Admission::Member,
        },
        address,
        expires_at: held_until.unwrap_or(grant.certificate.not_after),
        confirmed: match is_current {
            true => view.authorities_version(),
            false => known.map_or(0, |known| known.confirmed),
        },
        joined_at: known.map_or(view.now, |known| known.joined_at),
        revoked_at: None,
        revision: known.map_or(Revision::FIRST, |known| known.revision),
    };
    let expect = known.map_or(Expect::Absent, |known| Expect::Revision(known.revision));
    let write = (known != Some(&row)).then_some(Write::PutIdentity(row, expect));
    Ok(Enrolled {
        name,
        change: Change {
            writes: write.into_iter().chain(joined).collect(),
        },
        grant: (!is_current).then(|| grant.to_string()),
    })
}

/// Returns the name that a trusted authority has given to a key.
fn certified(view: &View, held: &Certificate, key: &PublicKey) -> Result<NodeName, Refusal> {
    let is_trusted = held.key == *key
        && trusted_for_nodes(view)?
            .iter()
            .any(|authority| held.was_issued_by(authority));
    match held.name.filter(|_| is_trusted) {
        Some(Name::Node(name)) if view.identity(name).is_some() => Err(Refusal::Taken(name)),
        Some(Name::Node(name)) => match view.identities_of(name).filter_map(|row| row.revoked_at).max() {
            Some(at) if held.issued_at() <= at => Err(Refusal::Revoked(name, time(at))),
            Some(_) | None => Ok(name),
        },
        Some(Name::Control) | None => Err(Refusal::UnknownKey),
    }
}

/// Decides whether a caller at `from` is welcome who asks for no certificate. Returns the event of a stranger who learns the settings.
pub(crate) fn visit(view: &View, request: &EnrolmentRequest, key: &PublicKey, from: IpAddr) -> Result<Change, Refusal> {
    if let Some(known) = view.identity_of_key(key.fingerprint().0) {
        return match (known.revoked_at, known.name.role) {
            (Some(at), _) => Err(Refusal::Revoked(known.name, time(at))),
            (None, NodeRole::Log) => Err(Refusal::OtherNode(known.name)),
            (None, NodeRole::Data | NodeRole::Snapshot) => Ok(Change::default()),
        };
    }
    let token = token(view, request, &NodeRole::ALL)?;
    let message = format!(
        "{from} has read the settings of the platform with the token {}",
        token.id
    );
    let learns_settings = request.visit.is_some_and(|visit| visit.probe == 0);
    let event = learns_settings.then(|| Write::AddEvent(view.event("join-begun", None, message)));
    Ok(Change {
        writes: Vec::from_iter(event),
    })
}

/// Returns the token of a request, if nodes of these roles may join with it now.
fn token<'v>(view: &'v View, request: &EnrolmentRequest, roles: &[NodeRole]) -> Result<&'v JoinToken, Refusal> {
    // The time of comparing hashes reveals nothing about the secret.
    let secret_sha256 = Fingerprint::of(&request.token_secret).0;
    let token = view
        .join_tokens
        .iter()
        .find(|token| token.secret_sha256 == secret_sha256);
    let token = token.ok_or(Refusal::UnknownToken)?;
    match (
        token.revoked_at,
        token.expires_at,
        roles.iter().find(|role| !token.roles.contains(role)),
    ) {
        (Some(at), ..) => Err(Refusal::TokenRevoked(time(at))),
        (None, Some(at), _) if !token.is_valid(view.now) => Err(Refusal::TokenExpired(time(at))),
        (None, _, Some(role)) => Err(Refusal::Role(*role)),
        _ if view.is_behind() => Err(Refusal::Behind),
        _ if view.members().count() >= NODES_MAX => Err(Refusal::Full),
        _ => Ok(token),
    }
}

/// Checks a token. Returns the name of the new node, and its event.
fn join(view: &View, request: &EnrolmentRequest, role: NodeRole, from: IpAddr) -> Result<(NodeName, Write), Refusal> {
    let token = token(view, request, &[role])?;
    // Not all of these have a stored key: a database may have been recovered.
    let mut used: BTreeSet<NodeId> = view.serving(role).iter().map(|name| name.id).collect();
    used.extend(view.observed.newest_log_member.filter(|_| role == NodeRole::Log));
    used.extend(
        view.identities
            .iter()
            .filter(|row| row.name.role == role)
            .map(|row| row.name.id),
    );
    let name = role.node(NodeId::new(match request.node {
        0 => used
            .range(..NodeId::new(2 * NUMBER_MAX))
            .next_back()
            .map_or(1, |highest| highest.get() + 1),
        number @ 1..=NUMBER_MAX => number,
        _ => {
            return Err(Refusal::Invalid(format!(
                "the number of a node is at most {NUMBER_MAX}"
            )));
        }
    }));
    if used.contains(&name.id) && !view.is_revoked(name) {
        let is_voter = role == NodeRole::Log && view.serving(role).contains(&name);
        return Err(if is_voter {
            Refusal::VoterTaken(name)
        } else {
            Refusal::Taken(name)
        });
    }
    let message = format!("{name} has joined from {from} with the token {}", token.id);
    Ok((name, event(view, name, "node-joined", message)))
}

/// Returns the hosts at which Prometheus may be told to scrape a node.
fn hosts(view: &View, request: &EnrolmentRequest, name: NodeName) -> Result<BTreeSet<String>, Refusal> {
    if !(1..=HOSTS_MAX).contains(&request.hosts.len()) {
        return Err(Refusal::Invalid(format!("it must have 1 to {HOSTS_MAX} hosts")));
    }
    let mut hosts = request
        .hosts
        .iter()
        .map(|host| parse(host))
        .collect::<Result<Vec<Host>, _>>()?;
    let member = view
        .observed
        .log_members
        .iter()
        .find(|member| NodeRole::Log.node(member.node) == name);
    hosts.extend(member.and_then(|member| Some(member.address.parse::<Address>().ok()?.host)));
    let localhost = hosts.iter().any(Host::is_loopback).then(|| "localhost".to_owned());
    Ok(hosts.into_iter().map(String::from).chain(localhost).collect())
}

fn parse<T: std::str::FromStr<Err: std::error::Error>>(text: &str) -> Result<T, Refusal> {
    text.parse()
        .map_err(|error: T::Err| Refusal::Invalid(error.to_string()))
}
