//! Credentials of this control plane, which it issues itself, with a new key at each start.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use tenure_control_model::{Purpose, World};
use tenure_identity::{Authority, Certificate, Credentials, Grant, IdentityError, Key, Name, Validity};

use super::{Subject, grant};

/// Maximum number of authorities by which nodes find the control plane: the newest ones. TLS limits the size of a chain.
const INTRODUCTIONS_MAX: usize = 16;

/// Credentials of a control plane, which follow its database.
#[derive(Debug)]
pub struct OwnIdentity {
    credentials: Credentials,
    hosts: BTreeSet<String>,
    /// State from which the grant was made.
    known: World,
}

impl OwnIdentity {
    /// Issues credentials. The public certificate names these IP addresses and DNS names, and `localhost`.
    pub fn new(world: &World, mut hosts: BTreeSet<String>, validity: Validity) -> Result<Self, IdentityError> {
        hosts.insert("localhost".to_owned());
        let key = Key::generate()?;
        let grant = own_grant(world, &key, &hosts, None, validity)?;
        Ok(Self {
            credentials: Credentials::new(key, grant)?,
            hosts,
            known: identities(world),
        })
    }

    /// Returns the credentials.
    pub const fn credentials(&self) -> &Credentials {
        &self.credentials
    }

    /// Returns the authorities and identities from which the grant was made.
    pub(crate) const fn world(&self) -> &World {
        &self.known
    }

    /// Replaces the grant if the database or the time requires it.
    pub(crate) fn follow(&mut self, world: &World, validity: Validity) -> Result<(), IdentityError> {
        let (held, known) = (self.credentials.grant(), identities(world));
        if known == self.known && !validity.is_due(held.certificate.not_after) {
            return Ok(());
        }
        let grant = own_grant(world, self.credentials.key(), &self.hosts, Some(&held), validity)?;
        if grant != *held {
            self.credentials.replace(grant)?;
        }
        self.known = known;
        Ok(())
    }
}

/// Returns the tables on which grants depend.
fn identities(world: &World) -> World {
    World {
        authorities: world.authorities.clone(),
        identities: world.identities.clone(),
        ..World::default()
    }
}

fn own_grant(
    world: &World,
    key: &Key,
    hosts: &BTreeSet<String>,
    held: Option<&Grant>,
    validity: Validity,
) -> Result<Grant, IdentityError> {
    let subject = Subject {
        name: Name::Control,
        key: &key.public(),
        hosts,
        certificate: held.map(|held| held.certificate.clone()),
        public_certificate: held.and_then(|held| held.public_certificate.clone()),
    };
    let mut grant = grant(world, subject, validity)?;
    grant.introductions =
        match held.filter(|held| held.certificate == grant.certificate && held.authorities == grant.authorities) {
            Some(held) => held.introductions.clone(),
            None => introductions(world, key, validity)?,
        };
    Ok(grant)
}

fn introductions(world: &World, key: &Key, validity: Validity) -> Result<Vec<Certificate>, IdentityError> {
    let (mut rows, mut chain) = (Vec::from_iter(world.authorities_for(Purpose::Nodes)), Vec::new());
    rows.sort_by_key(|row| Reverse(row.since));
    for row in rows.into_iter().take(INTRODUCTIONS_MAX) {
        let authority = Authority::from_pem(&row.certificate_pem, &row.key_pem)?;
        chain.extend([
            authority.issue(Name::Control, &key.public(), validity)?,
            authority.certificate().clone(),
        ]);
    }
    Ok(chain)
}
