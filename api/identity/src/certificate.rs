//! Certificates and their hashes. Parsing one proves nothing: only `verify` and TLS check signatures.

use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use sha2::{Digest, Sha256};
use tenure_types::WallTime;
use webpki::{EndEntityCert, KeyUsage};
use x509_parser::extensions::GeneralName;

use crate::authority::CLOCK_SKEW;
use crate::{IdentityError, Name, PublicKey};

/// Number of bytes in a line of PEM (RFC 7468).
const LINE_BYTES: usize = 48;

/// X.509 certificate. Displayed in PEM format.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Certificate {
    pub(crate) der: CertificateDer<'static>,
    /// Distinguished names of its issuer and its subject, in DER.
    issuer: Vec<u8>,
    subject: Vec<u8>,
    /// Key of its subject.
    pub key: PublicKey,
    /// Process that it identifies, if any.
    pub name: Option<Name>,
    /// Whether it belongs to an authority.
    pub is_authority: bool,
    /// Start of its validity.
    pub not_before: WallTime,
    /// End of its validity.
    pub not_after: WallTime,
}

/// SHA-256 of a certificate, a key or a text. Displayed in hexadecimal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Fingerprint(pub [u8; 32]);

impl Certificate {
    /// Reads all certificates in a text, and ignores everything else.
    pub fn all_in(text: &str) -> Result<Vec<Self>, IdentityError> {
        CertificateDer::pem_slice_iter(text.as_bytes())
            .map(|der| Self::from_der(&der?))
            .collect()
    }

    /// Reads the first certificate in a text.
    pub fn from_pem(text: &str) -> Result<Self, IdentityError> {
        let first = CertificateDer::pem_slice_iter(text.as_bytes()).next();
        Self::from_der(&first.ok_or(IdentityError::Missing("certificate"))??)
    }

    /// Reads a certificate in DER.
    pub fn from_der(der: &CertificateDer<'_>) -> Result<Self, IdentityError> {
        let (rest, parsed) = x509_parser::parse_x509_certificate(der).map_err(|_| IdentityError::Certificate)?;
        let time = |at: x509_parser::time::ASN1Time| {
            WallTime::from_unix_millis(u64::try_from(at.timestamp()).unwrap_or(0).saturating_mul(1000))
        };
        let entity = EndEntityCert::try_from(der).ok();
        Ok(Self {
            issuer: parsed.issuer().as_raw().to_vec(),
            subject: parsed.subject().as_raw().to_vec(),
            key: PublicKey(parsed.public_key().raw.to_vec()),
            name: entity.and_then(|entity| entity.valid_dns_names().find_map(Name::of)),
            // TLS takes none that has bytes after its end.
            is_authority: parsed.is_ca() && rest.is_empty(),
            not_before: time(parsed.validity().not_before),
            not_after: time(parsed.validity().not_after),
            der: der.clone().into_owned(),
        })
    }

    /// Returns the hash of the certificate, as `openssl x509 -fingerprint -sha256` does.
    pub fn fingerprint(&self) -> Fingerprint {
        Fingerprint::of(&self.der)
    }

    /// Returns the time at which it was issued, if an [`Authority`](crate::Authority) has done that.
    pub fn issued_at(&self) -> WallTime {
        WallTime::from_unix_millis(
            self.not_before
                .as_unix_millis()
                .saturating_add(CLOCK_SKEW.as_secs() * 1000),
        )
    }

    /// Whether it is valid at this time.
    pub fn is_valid_at(&self, now: WallTime) -> bool {
        (self.not_before..=self.not_after).contains(&now)
    }

    /// Whether the certificate names this authority as its issuer. Checks no signature.
    pub fn claims_issuer(&self, authority: &Self) -> bool {
        self.issuer == authority.subject
    }

    /// Whether an authority has signed the certificate for a process, even if it has expired.
    pub fn was_issued_by(&self, authority: &Self) -> bool {
        self.verify(authority, &[], self.not_before, KeyUsage::client_auth())
            .is_ok()
    }

    pub(crate) fn verify(
        &self,
        authority: &Self,
        intermediates: &[Self],
        at: WallTime,
        usage: KeyUsage,
    ) -> Result<(), webpki::Error> {
        let at = UnixTime::since_unix_epoch(Duration::from_millis(at.as_unix_millis()));
        let intermediates = Vec::from_iter(intermediates.iter().map(|one| one.der.clone()));
        let (anchor, entity) = (
            webpki::anchor_from_trusted_cert(&authority.der)?,
            EndEntityCert::try_from(&self.der)?,
        );
        let algorithms = crate::tls::provider().signature_verification_algorithms.all;
        entity
            .verify_for_usage(algorithms, &[anchor], &intermediates, at, usage, None, None)
            .map(drop)
    }

    /// Returns its IP addresses and DNS names. A wildcard is replaced by one of the names that it stands for.
    pub fn hosts(&self) -> Vec<String> {
        let parsed = x509_parser::parse_x509_certificate(&self.der).ok();
        let names = parsed
            .as_ref()
            .and_then(|(_, parsed)| parsed.subject_alternative_name().ok()?);
        let host = |name: &GeneralName<'_>| {
            if let GeneralName::DNSName(name) = name {
                return Some(name.replace('*', "any"));
            }
            let GeneralName::IPAddress(bytes) = *name else {
                return None;
            };
            let ip = <[u8; 4]>::try_from(bytes)
                .map(IpAddr::from)
                .or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from));
            Some(ip.ok()?.to_string())
        };
        names
            .iter()
            .flat_map(|names| &names.value.general_names)
            .filter_map(host)
            .collect()
    }

    /// Returns the first of these IP addresses and DNS names for which the certificate is not valid.
    pub fn lacks<'h>(&self, hosts: &'h BTreeSet<String>) -> Option<&'h String> {
        let entity = EndEntityCert::try_from(&self.der).ok();
        let is_named = |host: &str| {
            let named = entity.as_ref().zip(ServerName::try_from(host).ok());
            named.is_some_and(|(entity, name)| entity.verify_is_valid_for_subject_name(&name).is_ok())
        };
        hosts.iter().find(|host| !is_named(host))
    }
}

impl fmt::Display for Certificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "-----BEGIN CERTIFICATE-----")?;
        self.der
            .chunks(LINE_BYTES)
            .try_for_each(|line| writeln!(f, "{}", STANDARD.encode(line)))?;
        writeln!(f, "-----END CERTIFICATE-----")
    }
}

impl Fingerprint {
    /// Returns the hash of these bytes.
    pub fn of(bytes: &[u8]) -> Self {
        Self(Sha256::digest(bytes).into())
    }
}

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

/// Parses exactly `N` bytes in hexadecimal.
pub(crate) fn from_hex<const N: usize>(text: &str) -> Option<[u8; N]> {
    let digit = |byte: &u8| u8::try_from(char::from(*byte).to_digit(16)?).ok();
    let bytes = text
        .as_bytes()
        .chunks(2)
        .map(|pair| Some(digit(pair.first()?)? << 4 | digit(pair.get(1)?)?));
    bytes.collect::<Option<Vec<_>>>()?.try_into().ok()
}
