//! Users of a cluster. The control plane owns them. Every replica has a copy in its layout, so logins and checks wait for nobody.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use tenure_types::{Allowed, ClientCertificates, User, WallTime, access_digest};

/// Users of a cluster, and its setting for client certificates.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Users {
    by_name: BTreeMap<Box<[u8]>, Arc<User>>,
    certificates: Option<ClientCertificates>,
    digest: u64,
}

impl Users {
    /// Creates the users of a cluster. Without any, nobody can log in.
    pub fn new(users: Vec<User>, certificates: Option<ClientCertificates>) -> Self {
        let digest = access_digest(&users, certificates.as_ref());
        let named = |user: User| (user.name.as_bytes().into(), Arc::new(user));
        Self {
            by_name: users.into_iter().map(named).collect(),
            certificates,
            digest,
        }
    }

    /// Creates only the user `default`, with this hash of its password or without one.
    pub fn of_default(password: Option<[u8; 32]>) -> Self {
        Self::new(vec![User::new(User::DEFAULT, password)], None)
    }

    /// Returns all users, ordered by name.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &User> {
        self.by_name.values().map(Arc::as_ref)
    }

    pub(crate) fn get(&self, name: &[u8]) -> Option<&Arc<User>> {
        self.by_name.get(name)
    }

    /// Returns the user with this name, if it is neither disabled nor expired.
    pub(crate) fn active(&self, name: &[u8], now: WallTime) -> Option<&Arc<User>> {
        self.get(name).filter(|user| user.is_enabled && !user.is_expired(now))
    }

    /// Returns the user that a client has before it logs in: `default`, if that needs no password.
    pub(crate) fn initial(&self, has_certificate: bool, now: WallTime) -> Option<Arc<User>> {
        let default = self.active(User::DEFAULT.as_bytes(), now)?;
        (default.passwords == Allowed::All && self.admits(has_certificate)).then(|| Arc::clone(default))
    }

    /// Whether a client has a certificate, or needs none.
    pub(crate) fn admits(&self, has_certificate: bool) -> bool {
        has_certificate || !self.certificates.as_ref().is_some_and(|setting| setting.required)
    }

    /// Returns the authorities of client certificates, in PEM format.
    pub(crate) fn authorities_pem(&self) -> Option<&str> {
        Some(&self.certificates.as_ref()?.authorities_pem)
    }

    /// Returns their [`access_digest`].
    pub const fn digest(&self) -> u64 {
        self.digest
    }
}

impl Serialize for Users {
    fn serialize<W: Serializer>(&self, serializer: W) -> Result<W::Ok, W::Error> {
        (Vec::from_iter(self.iter()), &self.certificates).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Users {
    fn deserialize<R: Deserializer<'de>>(deserializer: R) -> Result<Self, R::Error> {
        Deserialize::deserialize(deserializer).map(|(users, certificates)| Self::new(users, certificates))
    }
}
