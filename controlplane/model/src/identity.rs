//! Certificate authorities, the keys of nodes, and join tokens.

use std::fmt;

use serde::{Deserialize, Serialize};
use tenure_types::{Address, NodeName, NodeRole, WallTime};

use crate::table::Index::First;
use crate::{JoinTokenId, Revision, World};

/// Certificate authority with its private key. Its row is never deleted.
#[derive(Clone, PartialEq, Eq)]
pub struct Authority {
    /// Purpose, which says who trusts it.
    pub purpose: Purpose,
    /// SHA-256 of the certificate.
    pub sha256: [u8; 32],
    /// Current state. Only retired authorities of one purpose have the same.
    pub state: AuthorityState,
    /// Certificate in PEM format.
    pub certificate_pem: String,
    /// Private key in PEM format.
    pub key_pem: String,
    /// Time of creation.
    pub created_at: WallTime,
    /// Time of the last change of the state.
    pub since: WallTime,
    /// Revision of the row.
    pub revision: Revision,
}

/// Purpose of an authority.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Purpose {
    /// The processes of the platform, among themselves.
    Nodes,
    /// Applications. Data nodes have the keys of its certificates, which may name the host of the API.
    Clients,
    /// Users of the API, and Prometheus. No node has a certificate from it for a host.
    Api,
}

/// State of an authority, which goes through them in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AuthorityState {
    /// Trusted, but signs nothing yet. Ends when everybody trusts it.
    Next,
    /// Trusted, and signs all new certificates.
    Active,
    /// Trusted, but signs no more. Ends when all its certificates are replaced.
    Previous,
    /// Not trusted. Only introduces the control plane to a node or a token that knows no newer one.
    Retired,
}

/// Key of a node, with the name that it has been given. Its row is never deleted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    /// SHA-256 of the public key.
    pub key_sha256: [u8; 32],
    /// Name of the node. Only revoked keys have the same one as another.
    pub name: NodeName,
    /// Standing in its role.
    pub admission: Admission,
    /// Address that a log node has announced.
    pub address: Option<Address>,
    /// Expiry of the certificate that the node had last.
    pub expires_at: WallTime,
    /// Newest [`World::authorities_version`] whose certificates and authorities the node is known to have.
    pub confirmed: u64,
    /// Time when the control plane first saw the key.
    pub joined_at: WallTime,
    /// Time when the key was revoked.
    pub revoked_at: Option<WallTime>,
    /// Revision of the row.
    pub revision: Revision,
}

/// Standing of a node in its role. A node goes through them in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Admission {
    /// Snapshotter that can neither read nor trim streams. Ends when it shows that it has the platform's object store.
    Pending,
    /// Has the rights of its role.
    Member,
    /// Log node that the quorum has removed. Only log nodes still accept its key, to tell it that.
    Removed,
}

/// Join token. Only the hash of its secret is stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinToken {
    /// Id, which is no part of the token.
    pub id: JoinTokenId,
    /// Roles with which nodes may join.
    pub roles: Vec<NodeRole>,
    /// SHA-256 of the secret.
    pub secret_sha256: [u8; 32],
    /// Time of creation.
    pub created_at: WallTime,
    /// Time when the token expires; `None` if it never does.
    pub expires_at: Option<WallTime>,
    /// Time when the token was revoked.
    pub revoked_at: Option<WallTime>,
    /// Revision of the row.
    pub revision: Revision,
}

impl Purpose {
    /// Returns the name in the API.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Nodes => "nodes",
            Self::Clients => "clients",
            Self::Api => "api",
        }
    }
}

impl fmt::Debug for Authority {
    /// Omits the private key.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:?} authority for {} since {:?}",
            self.state,
            self.purpose.name(),
            self.since
        )
    }
}

impl JoinToken {
    /// Whether the token is neither revoked nor expired.
    pub fn is_valid(&self, now: WallTime) -> bool {
        self.revoked_at.is_none() && self.expires_at.is_none_or(|end| now < end)
    }
}

impl World {
    /// Returns the authorities of a purpose, including retired ones.
    pub fn authorities_for(&self, purpose: Purpose) -> impl Iterator<Item = &Authority> {
        self.authorities.iter().filter(move |row| row.purpose == purpose)
    }

    /// Returns an authority of a purpose in this state.
    pub fn authority(&self, purpose: Purpose, state: AuthorityState) -> Option<&Authority> {
        self.authorities_for(purpose).find(|row| row.state == state)
    }

    /// Returns the trusted authorities of a purpose, the active one first.
    pub fn trusted(&self, purpose: Purpose) -> impl Iterator<Item = &Authority> {
        let states = [AuthorityState::Active, AuthorityState::Next, AuthorityState::Previous];
        states
            .into_iter()
            .filter_map(move |state| self.authority(purpose, state))
    }

    /// Returns the purpose of the authorities that sign for the API. A platform from 0.1.0 uses those for clients until one is prepared.
    pub fn api_purpose(&self) -> Purpose {
        self.authority(Purpose::Api, AuthorityState::Active)
            .map_or(Purpose::Clients, |row| row.purpose)
    }

    /// Whether the authority that signs for the API has signed for clusters, too.
    pub fn shares_api_authority(&self) -> bool {
        let own = self.authority(Purpose::Api, AuthorityState::Active);
        own.is_none_or(|own| {
            self.authorities_for(Purpose::Clients)
                .any(|row| row.sha256 == own.sha256)
        })
    }

    /// Returns a number that grows with each change of an authority.
    pub fn authorities_version(&self) -> u64 {
        self.authorities.iter().map(|row| row.revision.get()).sum()
    }

    /// Returns the identity with this key, even if it is revoked.
    pub fn identity_of_key(&self, key_sha256: [u8; 32]) -> Option<&Identity> {
        self.identities.find(key_sha256, |row| row.key_sha256)
    }

    /// Returns all identities that a name has had.
    pub fn identities_of(&self, name: NodeName) -> impl Iterator<Item = &Identity> {
        self.identities.select(First, |row| row.name, name)
    }

    /// Returns the identity of a node, unless it is revoked.
    pub fn identity(&self, name: NodeName) -> Option<&Identity> {
        self.identities_of(name).find(|row| row.revoked_at.is_none())
    }
}
