//! Grant: all that the control plane tells a node about identities and about the platform. Only its settings may be secret.
//! It has one text form, for the network and for the node's disk. The same grant always gives the same text.
//!
//! ```text
//!   -----BEGIN CERTIFICATE-----   its own, its public one, then the authorities. Told apart by their contents
//!   platform 5f1c…
//!   revoked 9a0e…
//!   revoked-name data-3
//!   snapshotters 1 2
//!   metrics-token 77c2…
//!   log 2 10.0.0.12:7411
//!   settings {"host":…}
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;

use tenure_types::{Address, NodeId, NodeName};

use crate::certificate::from_hex;
use crate::{Certificate, Fingerprint, IdentityError, Name};

/// Certificates of a process, and whom it trusts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Grant {
    /// Certificate for other processes, with the name of this one.
    pub certificate: Certificate,
    /// Certificate for people and programs outside, such as Prometheus, with the same key. Without one, they see `certificate`.
    pub public_certificate: Option<Certificate>,
    /// Authorities for nodes. Never empty. The first one has signed `certificate`.
    pub authorities: Vec<Certificate>,
    /// Id of the platform: the hash of its first authority for nodes.
    pub platform: Fingerprint,
    /// Keys that are refused, whatever certificate they have.
    pub revoked: BTreeSet<Fingerprint>,
    /// Nodes that are refused, whatever key they have, because the control plane never learned theirs.
    pub revoked_names: BTreeSet<NodeName>,
    /// Snapshotters that have shown that they have the platform's object store. `None` admits all: no control plane of 0.2 or later has
    /// made the grant.
    pub snapshotters: Option<BTreeSet<NodeId>>,
    /// Hashes of the tokens with which metrics may be read. Empty if no control plane of 0.2 or later has made the grant.
    pub metrics_tokens: BTreeSet<Fingerprint>,
    /// Addresses that log nodes have announced. They replace those in configurations and in the quorum.
    pub log_addresses: BTreeMap<NodeId, Address>,
    /// Settings of the platform, for data nodes and snapshotters.
    pub settings: Settings,
    /// Only for a control plane, and not in the text: each authority for nodes that the platform has had, and a certificate from it for the
    /// same key. So a node finds its control plane with whichever authority it knows.
    pub introductions: Vec<Certificate>,
}

/// Settings that a control plane gives to nodes: one line of text, which the program defines. Empty if there are none. `Debug` omits it,
/// because it may have the credentials of a bucket.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Settings(pub String);

impl fmt::Debug for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Settings")
    }
}

impl Grant {
    /// Returns the smallest grant: a certificate and its authority.
    pub fn new(certificate: Certificate, authority: Certificate) -> Self {
        Self {
            certificate,
            public_certificate: None,
            platform: authority.fingerprint(),
            authorities: vec![authority],
            revoked: BTreeSet::new(),
            revoked_names: BTreeSet::new(),
            snapshotters: None,
            metrics_tokens: BTreeSet::new(),
            log_addresses: BTreeMap::new(),
            settings: Settings::default(),
            introductions: Vec::new(),
        }
    }

    /// Returns the hash of the text.
    pub fn fingerprint(&self) -> Fingerprint {
        Fingerprint::of(self.to_string().as_bytes())
    }

    /// Whether a process with this name and key is refused.
    pub fn revokes(&self, name: Name, key: Fingerprint) -> bool {
        self.revoked.contains(&key) || matches!(name, Name::Node(node) if self.revoked_names.contains(&node))
    }

    /// Whether a snapshotter may read and trim the streams of shards.
    pub fn admits_snapshotter(&self, id: NodeId) -> bool {
        self.snapshotters.as_ref().is_none_or(|admitted| admitted.contains(&id))
    }

    /// Reads a line. Ignores one that is not known: it belongs to a certificate, to a key, or to a newer version.
    fn read(&mut self, words: &[&str]) -> Option<()> {
        match words {
            ["platform", hash] => self.platform = Fingerprint(from_hex(hash)?),
            ["revoked", hash] => drop(self.revoked.insert(Fingerprint(from_hex(hash)?))),
            ["revoked-name", name] => drop(self.revoked_names.insert(name.parse().ok()?)),
            ["snapshotters", numbers @ ..] => {
                let ids = numbers.iter().map(|number| number.parse().ok().map(NodeId::new));
                self.snapshotters = Some(ids.collect::<Option<_>>()?);
            }
            ["metrics-token", hash] => drop(self.metrics_tokens.insert(Fingerprint(from_hex(hash)?))),
            ["log", node, address] => drop(
                self.log_addresses
                    .insert(NodeId::new(node.parse().ok()?), address.parse().ok()?),
            ),
            ["settings", words @ ..] => self.settings = Settings(words.join(" ")),
            _ => {}
        }
        Some(())
    }
}

impl fmt::Display for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let certificates = std::iter::once(&self.certificate).chain(&self.public_certificate);
        certificates
            .chain(&self.authorities)
            .try_for_each(|certificate| certificate.fmt(f))?;
        writeln!(f, "platform {}", self.platform)?;
        self.revoked.iter().try_for_each(|key| writeln!(f, "revoked {key}"))?;
        self.revoked_names
            .iter()
            .try_for_each(|name| writeln!(f, "revoked-name {name}"))?;
        if let Some(ids) = &self.snapshotters {
            writeln!(
                f,
                "snapshotters{}",
                String::from_iter(ids.iter().map(|id| format!(" {}", id.get())))
            )?;
        }
        (self.metrics_tokens.iter()).try_for_each(|hash| writeln!(f, "metrics-token {hash}"))?;
        self.log_addresses
            .iter()
            .try_for_each(|(node, address)| writeln!(f, "log {} {address}", node.get()))?;
        match self.settings.0.as_str() {
            "" => Ok(()),
            settings => writeln!(f, "settings {settings}"),
        }
    }
}

impl FromStr for Grant {
    type Err = IdentityError;

    fn from_str(text: &str) -> Result<Self, IdentityError> {
        let (authorities, own): (Vec<_>, Vec<_>) =
            Certificate::all_in(text)?.into_iter().partition(|one| one.is_authority);
        let find = |is_named| own.iter().find(|one| one.name.is_some() == is_named).cloned();
        let certificate = find(true).ok_or(IdentityError::Missing(
            "certificate with a DNS name like node-1.data.tenure.internal",
        ))?;
        let first = authorities
            .first()
            .ok_or(IdentityError::Missing("certificate of an authority"))?;
        if !authorities.iter().any(|authority| certificate.was_issued_by(authority)) {
            return Err(IdentityError::Untrusted("clientAuth"));
        }
        let mut grant = Self::new(certificate, first.clone());
        (grant.public_certificate, grant.authorities) = (find(false), authorities);
        for words in text.lines().map(|line| Vec::from_iter(line.split(' '))) {
            grant
                .read(&words)
                .ok_or_else(|| IdentityError::Line(words.iter().copied().take(1).collect()))?;
        }
        Ok(grant)
    }
}
