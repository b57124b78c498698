//! Identities of the platform's processes: the authorities in the database, and the grants that follow from them.
//! Guarantees that the same database gives the same grant until a certificate is due, whichever control plane is asked. `enrolment` decides
//! who gets one, and `own` keeps that of this process.

mod enrolment;
mod own;

use std::collections::BTreeSet;

use tenure_control_model::{
    self as model, Admission, AuthorityState, Change, Event, Expect, Identity, Purpose, Revision, World, Write,
};
use tenure_identity::{
    Authority, Certificate, Fingerprint, Grant, IdentityError, METRICS_LOOPBACK, METRICS_NAME, Name, PublicKey,
    Settings, Validity,
};
use tenure_types::{NodeName, NodeRole, WallTime};

pub(crate) use self::enrolment::{Enrolled, Refusal, decide, visit};
pub use self::own::OwnIdentity;
use crate::supplied::SuppliedCertificates;
use crate::view::View;

/// Process that needs a grant.
struct Subject<'a> {
    name: Name,
    key: &'a PublicKey,
    /// IP addresses and DNS names at which it is reached.
    hosts: &'a BTreeSet<String>,
    /// Certificates that it has.
    certificate: Option<Certificate>,
    public_certificate: Option<Certificate>,
}

/// Returns the grant of a process, with those of its certificates that need no renewal.
fn grant(world: &World, subject: Subject<'_>, validity: Validity) -> Result<Grant, IdentityError> {
    let Subject { name, key, hosts, .. } = subject;
    let (for_nodes, for_api) = (active(world, Purpose::Nodes)?, active(world, world.api_purpose())?);
    // A node can claim any host. It keeps them only until the operator of a platform from 0.1.0 has changed Prometheus.
    let hosts = hosts
        .iter()
        .filter(|_| name == Name::Control || world.shares_api_authority());
    let hosts = &hosts
        .cloned()
        .chain([METRICS_NAME.to_owned(), METRICS_LOOPBACK.to_string()])
        .collect();
    let is_current = |held: &Certificate, authority: &Authority| {
        held.key == *key && held.claims_issuer(authority.certificate()) && !validity.is_due(held.not_after)
    };
    let kept = subject
        .certificate
        .filter(|held| held.name == Some(name) && is_current(held, &for_nodes));
    let public = subject
        .public_certificate
        .filter(|held| kept.is_some() && held.lacks(hosts).is_none() && is_current(held, &for_api));
    let (revoked, live): (Vec<_>, Vec<_>) = world.identities.iter().partition(|row| row.revoked_at.is_some());
    let is_log_node = matches!(name, Name::Node(node) if node.role == NodeRole::Log);
    let removed = live
        .iter()
        .filter(|row| row.admission == Admission::Removed && !is_log_node);
    let without_key = revoked.iter().filter(|row| {
        row.key_sha256 == no_key(row.name) && world.identity(row.name).is_none() && name != row.name.into()
    });
    let snapshotters = live
        .iter()
        .filter(|row| row.name.role == NodeRole::Snapshot && row.admission == Admission::Member);
    let first = world.authorities_for(Purpose::Nodes).min_by_key(|row| row.created_at);
    Ok(Grant {
        certificate: kept.map_or_else(|| for_nodes.issue(name, key, validity), Ok)?,
        public_certificate: Some(public.map_or_else(|| for_api.issue_for_hosts(hosts, key, validity), Ok)?),
        authorities: trusted_for_nodes(world)?,
        platform: Fingerprint(first.map(|row| row.sha256).unwrap_or_default()),
        revoked: revoked
            .iter()
            .chain(removed)
            .map(|row| Fingerprint(row.key_sha256))
            .collect(),
        revoked_names: without_key.map(|row| row.name).collect(),
        snapshotters: Some(snapshotters.map(|row| row.name.id).collect()),
        metrics_tokens: (metrics_tokens(world).map(|token| Fingerprint::of(token.as_bytes()))).collect(),
        log_addresses: live
            .iter()
            .filter_map(|row| Some((row.name.id, row.address.clone()?)))
            .collect(),
        settings: Settings::default(),
        introductions: Vec::new(),
    })
}

/// Returns the tokens that open the ports for metrics, the current one first. Each trusted authority for nodes has one, so a rotation of the
/// authority replaces the token without a failed scrape.
pub(crate) fn metrics_tokens(world: &World) -> impl Iterator<Item = String> {
    let secrets = world
        .trusted(Purpose::Nodes)
        .map(|row| format!("metrics\n{}", row.key_pem));
    secrets.map(|secret| format!("tnm_{}", Fingerprint::of(secret.as_bytes())))
}

/// Returns the hash that stands for the unknown key of a node whose name is revoked.
fn no_key(name: NodeName) -> [u8; 32] {
    Fingerprint::of(name.to_string().as_bytes()).0
}

fn trusted_for_nodes(world: &World) -> Result<Vec<Certificate>, IdentityError> {
    world
        .trusted(Purpose::Nodes)
        .map(|row| Certificate::from_pem(&row.certificate_pem))
        .collect()
}

/// Returns the authority that signs new certificates.
pub(crate) fn active(world: &World, purpose: Purpose) -> Result<Authority, IdentityError> {
    let row = world
        .authority(purpose, AuthorityState::Active)
        .ok_or(IdentityError::Missing("authority"))?;
    Authority::from_pem(&row.certificate_pem, &row.key_pem)
}

/// Returns the write of a new authority.
pub(crate) fn add_authority(authority: &Authority, purpose: Purpose, state: AuthorityState, now: WallTime) -> Write {
    let row = model::Authority {
        purpose,
        sha256: authority.certificate().fingerprint().0,
        state,
        certificate_pem: authority.certificate().to_string(),
        key_pem: authority.key().to_pem(),
        created_at: now,
        since: now,
        revision: Revision::FIRST,
    };
    Write::PutAuthority(row, Expect::Absent)
}

/// Returns the change that gives a database its first authorities. Those that are not given are generated. A given one for clients signs for
/// the API, too, as it did before it was in a database.
pub fn first_authorities(
    for_nodes: Option<Authority>,
    for_clients: Option<Authority>,
    now: WallTime,
) -> Result<Change, IdentityError> {
    let write = |(purpose, given): (Purpose, Option<Authority>)| {
        let authority = given.map_or_else(|| Authority::generate(purpose.name()), Ok)?;
        Ok(add_authority(&authority, purpose, AuthorityState::Active, now))
    };
    let for_api = for_clients.is_none().then_some((Purpose::Api, None));
    let writes = [(Purpose::Nodes, for_nodes), (Purpose::Clients, for_clients)]
        .into_iter()
        .chain(for_api)
        .map(write);
    writes.collect::<Result<_, _>>().map(|writes| Change { writes })
}

/// Returns all that these users have to trust, in PEM format.
pub fn ca_pem(world: &World, supplied: &SuppliedCertificates, users: &[Purpose]) -> String {
    let mut all = Vec::new();
    for purpose in users {
        let (purpose, supplied) = match purpose {
            Purpose::Nodes => (Purpose::Nodes, None),
            Purpose::Clients => (Purpose::Clients, supplied.clients.as_ref()),
            Purpose::Api => (world.api_purpose(), supplied.shown_by_api(world)),
        };
        let own = world.trusted(purpose).map(|row| row.certificate_pem.as_str());
        for pem in own.chain(supplied.and_then(|supplied| supplied.authorities_pem.as_deref())) {
            all.extend((!all.contains(&pem)).then_some(pem));
        }
    }
    all.concat()
}

/// Returns the writes that revoke the key of a node, unless it is revoked. If none is stored, they revoke the name: no earlier certificate
/// for it is renewed, and it may join again.
pub(crate) fn revoke(view: &View, name: NodeName) -> Vec<Write> {
    let (row, expect) = match view.identity(name) {
        Some(row) => (row.clone(), Expect::Revision(row.revision)),
        None if view.is_revoked(name) => return Vec::new(),
        None => {
            let without_key = Identity {
                key_sha256: no_key(name),
                name,
                admission: Admission::Member,
                address: None,
                expires_at: view.now,
                confirmed: 0,
                joined_at: view.now,
                revoked_at: None,
                revision: Revision::FIRST,
            };
            (without_key, Expect::Absent)
        }
    };
    let revoked = Identity {
        revoked_at: Some(view.now),
        ..row
    };
    let message = format!("the certificate of {name} was revoked");
    vec![
        Write::PutIdentity(revoked, expect),
        event(view, name, "certificate-revoked", message),
    ]
}

/// Returns the write of an event about a node of any role.
pub(crate) fn event(view: &View, name: NodeName, kind: &str, message: String) -> Write {
    Write::AddEvent(Event {
        node: (name.role == NodeRole::Data).then_some(name.id),
        ..view.event(kind, None, message)
    })
}

impl View {
    /// Returns the validity of certificates that are issued now.
    pub(crate) fn validity(&self) -> Validity {
        self.options.validity(self.now)
    }

    /// Returns the identities whose certificates are renewed.
    pub(crate) fn members(&self) -> impl Iterator<Item = &Identity> {
        self.identities
            .iter()
            .filter(|row| row.revoked_at.is_none() && !self.has_left_quorum(row.name))
    }

    /// Whether a node was revoked, and has not joined again.
    pub(crate) fn is_revoked(&self, name: NodeName) -> bool {
        self.identity(name).is_none() && self.identities_of(name).next().is_some()
    }

    /// Returns the nodes of this role that take part in the platform, whether or not their keys are stored.
    pub(crate) fn serving(&self, role: NodeRole) -> Vec<NodeName> {
        match role {
            NodeRole::Log => self
                .observed
                .log_members
                .iter()
                .map(|member| role.node(member.node))
                .collect(),
            NodeRole::Data => self.nodes.iter().map(|node| role.node(node.id)).collect(),
            NodeRole::Snapshot => self
                .snapshotters
                .iter()
                .map(|snapshotter| role.node(snapshotter.id))
                .collect(),
        }
    }

    /// Returns the serving nodes that have never asked for a grant: their certificates are made by hand, or the database is older.
    pub(crate) fn without_identity(&self) -> impl Iterator<Item = NodeName> {
        let serving = [NodeRole::Log, NodeRole::Data, NodeRole::Snapshot]
            .into_iter()
            .flat_map(|role| self.serving(role));
        serving.filter(|name| self.identities_of(*name).next().is_none())
    }

    /// Whether a node is a log node that the quorum has removed. Log nodes still accept its key, because it asks them whether it was
    /// removed before it stands for an election.
    pub(crate) fn has_left_quorum(&self, NodeName { role, id }: NodeName) -> bool {
        let is_member = self.observed.log_members.iter().any(|member| member.node == id);
        role == NodeRole::Log && !is_member && Some(id) <= self.observed.newest_log_member
    }
}
