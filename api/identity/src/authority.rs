//! Certificate authorities, and the validity of what they sign.
//! Guarantees that only `issue` names a process of the platform, and that a certificate for hosts never admits a caller. The caller stores
//! the authority's certificate and key.

use std::collections::BTreeSet;
use std::time::Duration;

use rcgen::ExtendedKeyUsagePurpose::{self, ClientAuth, ServerAuth};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyUsagePurpose, SubjectPublicKeyInfo};
use tenure_types::WallTime;
use time::OffsetDateTime;

use crate::{Certificate, Credentials, Grant, IdentityError, Key, Name, PublicKey};

/// Allowed clock skew: certificates are valid from this time before they are issued.
pub(crate) const CLOCK_SKEW: Duration = Duration::from_secs(3600);

/// Maximum length of a common name (RFC 5280, appendix A).
const COMMON_NAME_CHARS_MAX: usize = 64;

/// Certificate authority with its private key.
#[derive(Debug, Clone)]
pub struct Authority {
    certificate: Certificate,
    key: Key,
}

/// Validity of certificates that are issued now.
#[derive(Debug, Clone, Copy)]
pub struct Validity {
    /// Current time.
    pub now: WallTime,
    /// Time for which a new certificate is valid.
    pub lifetime: Duration,
}

impl Authority {
    /// Creates an authority with a new key. Its certificate does not expire. `purpose` is a word for people.
    pub fn generate(purpose: &str) -> Result<Self, IdentityError> {
        let (key, mut params) = (Key::generate()?, CertificateParams::default());
        // Unique, so that the issuer of a certificate is known without checking its signature.
        let name = format!(
            "Tenure authority for {purpose} {:.16}",
            key.public().fingerprint().to_string()
        );
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::DigitalSignature];
        let certificate = Certificate::from_der(params.self_signed(&*key.0)?.der())?;
        Ok(Self { certificate, key })
    }

    /// Reads an authority, which may be an intermediate one.
    pub fn from_pem(certificate_pem: &str, key_pem: &str) -> Result<Self, IdentityError> {
        let (certificate, key) = (Certificate::from_pem(certificate_pem)?, Key::from_pem(key_pem)?);
        if !certificate.is_authority {
            return Err(IdentityError::Missing("certificate of an authority"));
        }
        (certificate.key == key.public())
            .then_some(Self { certificate, key })
            .ok_or(IdentityError::OtherKey)
    }

    /// Reads an authority of the operator, and checks that what it issues is accepted.
    pub fn import(certificate_pem: &str, key_pem: &str, now: WallTime) -> Result<Self, IdentityError> {
        let authority = Self::from_pem(certificate_pem, key_pem)?;
        let validity = Validity {
            now,
            lifetime: CLOCK_SKEW,
        };
        let trial = authority.issue(Name::Control, &authority.key.public(), validity)?;
        trial
            .was_issued_by(&authority.certificate)
            .then_some(authority)
            .ok_or(IdentityError::UnfitAuthority)
    }

    /// Returns the certificate, which others have to trust.
    pub const fn certificate(&self) -> &Certificate {
        &self.certificate
    }

    /// Returns the private key.
    pub const fn key(&self) -> &Key {
        &self.key
    }

    /// Issues the certificate of a process, for both ends of a connection.
    pub fn issue(&self, name: Name, key: &PublicKey, validity: Validity) -> Result<Certificate, IdentityError> {
        self.sign(vec![name.to_string()], &[ServerAuth, ClientAuth], key, validity)
    }

    /// Issues the certificate of a server with these IP addresses and DNS names.
    pub fn issue_for_hosts(
        &self,
        hosts: &BTreeSet<String>,
        key: &PublicKey,
        validity: Validity,
    ) -> Result<Certificate, IdentityError> {
        // One authority may sign for nodes and for clients.
        match hosts.iter().find(|host| Name::of(host).is_some() || host.contains('*')) {
            Some(host) => Err(IdentityError::ReservedHost(host.clone())),
            None => self.sign(hosts.iter().cloned().collect(), &[ServerAuth], key, validity),
        }
    }

    /// Issues credentials with a new key, which trust only this authority. For a process that cannot join.
    pub fn credentials(&self, name: Name, validity: Validity) -> Result<Credentials, IdentityError> {
        let key = Key::generate()?;
        let grant = Grant::new(self.issue(name, &key.public(), validity)?, self.certificate.clone());
        Credentials::new(key, grant)
    }

    fn sign(
        &self,
        names: Vec<String>,
        uses: &[ExtendedKeyUsagePurpose],
        key: &PublicKey,
        Validity { now, lifetime }: Validity,
    ) -> Result<Certificate, IdentityError> {
        let common_name = String::from_iter(
            names
                .iter()
                .take(1)
                .flat_map(|name| name.chars())
                .take(COMMON_NAME_CHARS_MAX),
        );
        let mut params = CertificateParams::new(names)?;
        params.distinguished_name.push(DnType::CommonName, common_name);
        // By default it would depend only on the key, which a renewal keeps.
        params.serial_number = Some(rand::random::<[u8; 16]>().to_vec().into());
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = uses.to_vec();
        let now = Duration::from_millis(now.as_unix_millis());
        (params.not_before, params.not_after) =
            (date(now.saturating_sub(CLOCK_SKEW)), date(now.saturating_add(lifetime)));
        let issuer = Issuer::from_ca_cert_der(&self.certificate.der, &*self.key.0)?;
        Certificate::from_der(
            params
                .signed_by(&SubjectPublicKeyInfo::from_der(&key.0)?, &issuer)?
                .der(),
        )
    }
}

impl Validity {
    /// Whether a certificate with this expiry has to be renewed: after a third of the lifetime, or if it would outlast a new one. The
    /// clock was ahead then, or the lifetime was longer.
    pub fn is_due(self, not_after: WallTime) -> bool {
        let left = self.left(not_after);
        left <= self.lifetime / 3 * 2 || left > self.lifetime.saturating_add(CLOCK_SKEW)
    }

    /// Whether the renewal of a certificate with this expiry is late: only a third of the lifetime is left.
    pub fn is_late(self, not_after: WallTime) -> bool {
        self.left(not_after) < self.lifetime / 3
    }

    fn left(self, not_after: WallTime) -> Duration {
        Duration::from_millis(not_after.as_unix_millis().saturating_sub(self.now.as_unix_millis()))
    }
}

/// Converts a time since the Unix epoch, in whole seconds. One after the year 9999 becomes the epoch.
fn date(since_epoch: Duration) -> OffsetDateTime {
    let seconds = i64::try_from(since_epoch.as_secs()).unwrap_or(i64::MAX);
    OffsetDateTime::from_unix_timestamp(seconds).unwrap_or(OffsetDateTime::UNIX_EPOCH)
}
