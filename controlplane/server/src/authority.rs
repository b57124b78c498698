//! Certificate authority of the platform: signs the certificates of clusters and of the control plane.
//! Guarantees that a certificate is valid only for the names that were requested. The caller stores the authority's own
//! certificate and key. The key never appears in output.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, ServerName};
use tenure_control_model::{Certificate, Cluster, Tenant};
use tenure_types::{NodeId, WallTime};
use time::OffsetDateTime;

/// Validity of a server certificate. Longer than any outage of the control plane that clusters have to survive.
const SERVER_VALID_FOR: Duration = Duration::from_secs(365 * 24 * 3600);
/// Remaining validity below which a certificate is renewed.
const RENEW_BEFORE: Duration = Duration::from_secs(120 * 24 * 3600);
/// Allowed clock skew: certificates are valid from this time before they are issued.
const CLOCK_SKEW: Duration = Duration::from_secs(3600);

/// DNS name in the control plane's certificate, which nodes check.
pub const CONTROL_NAME: &str = "control.tenure.internal";

/// Returns the DNS name in a data node's certificate.
pub fn data_node_name(node: NodeId) -> String {
    format!("{node}.data.tenure.internal")
}

/// Returns the DNS name in a snapshotter's certificate.
pub fn snapshotter_name(snapshotter: NodeId) -> String {
    format!("{snapshotter}.snapshot.tenure.internal")
}

/// Certificate authority with its private key.
#[derive(Clone)]
pub struct Authority {
    certificate_pem: Arc<str>,
    issuer: Arc<Issuer<'static, KeyPair>>,
}

/// Certificate or key that cannot be read or issued.
#[derive(Debug, thiserror::Error)]
pub enum AuthorityError {
    /// Text that is not a private key.
    #[error("the authority's key cannot be read")]
    Key(#[source] rcgen::Error),
    /// Text that is not the certificate of an authority.
    #[error("the authority's certificate cannot be read")]
    Certificate(#[source] rcgen::Error),
    /// Failure to sign a certificate.
    #[error("a certificate could not be issued")]
    Issue(#[source] rcgen::Error),
}

impl Authority {
    /// Creates an authority with a new key. Returns the key in PEM, too, for the caller to store.
    pub fn generate() -> Result<(Self, String), AuthorityError> {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, "Tenure authority");
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::DigitalSignature];
        let key = KeyPair::generate().map_err(AuthorityError::Issue)?;
        let certificate = params.self_signed(&key).map_err(AuthorityError::Issue)?.pem();
        let key_pem = key.serialize_pem();
        Ok((Self::from_pem(&certificate, &key_pem)?, key_pem))
    }

    /// Restores an authority from its stored certificate and key.
    pub fn from_pem(certificate_pem: &str, key_pem: &str) -> Result<Self, AuthorityError> {
        let key = KeyPair::from_pem(key_pem).map_err(AuthorityError::Key)?;
        let issuer = Issuer::from_ca_cert_pem(certificate_pem, key).map_err(AuthorityError::Certificate)?;
        Ok(Self {
            certificate_pem: certificate_pem.into(),
            issuer: Arc::new(issuer),
        })
    }

    /// Returns the authority's certificate in PEM, which others have to trust.
    pub fn certificate_pem(&self) -> &Arc<str> {
        &self.certificate_pem
    }

    /// Issues a certificate for the control plane: for its ports, and as a client of the log.
    pub fn control_plane(&self, hosts: &BTreeSet<String>, now: WallTime) -> Result<Certificate, AuthorityError> {
        let mut names = Vec::from_iter(hosts.iter().cloned());
        names.extend([CONTROL_NAME.to_owned(), "localhost".to_owned()]);
        let uses = [ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        self.sign(names, &uses, now)
    }

    /// Issues a certificate for the ports of a cluster, for these IP addresses and DNS names. It is no client certificate, so the log
    /// accepts no caller with it.
    pub(crate) fn cluster(
        &self,
        tenant: &Tenant,
        cluster: &Cluster,
        hosts: &BTreeSet<String>,
        now: WallTime,
    ) -> Result<Certificate, AuthorityError> {
        // In a domain of their own, so that no name chosen by a tenant is the name of a node.
        let mut names = vec![format!("{}.{}.clusters.tenure.internal", cluster.name, tenant.name)];
        names.extend(hosts.iter().cloned());
        self.sign(names, &[ExtendedKeyUsagePurpose::ServerAuth], now)
    }

    fn sign(
        &self,
        names: Vec<String>,
        uses: &[ExtendedKeyUsagePurpose],
        now: WallTime,
    ) -> Result<Certificate, AuthorityError> {
        let not_after = WallTime::from_unix_millis(now.as_unix_millis().saturating_add(millis(SERVER_VALID_FOR)));
        let issue = || -> Result<(String, String), rcgen::Error> {
            let first = names.first().cloned().unwrap_or_default();
            let mut params = CertificateParams::new(names)?;
            params.distinguished_name.push(DnType::CommonName, first);
            params.use_authority_key_identifier_extension = true;
            params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
            params.extended_key_usages = uses.to_vec();
            params.not_before = date_time(now) - CLOCK_SKEW;
            params.not_after = date_time(not_after);
            let key = KeyPair::generate()?;
            Ok((params.signed_by(&key, &self.issuer)?.pem(), key.serialize_pem()))
        };
        let (certificate_pem, key_pem) = issue().map_err(AuthorityError::Issue)?;
        Ok(Certificate {
            certificate_pem,
            key_pem,
            not_after,
        })
    }
}

impl fmt::Debug for Authority {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Authority").finish_non_exhaustive()
    }
}

/// Returns the expiry of a certificate. `None` if the bytes are not a certificate.
pub fn expires_at(certificate: &CertificateDer<'_>) -> Option<WallTime> {
    let (_, certificate) = x509_parser::parse_x509_certificate(certificate).ok()?;
    let seconds = u64::try_from(certificate.validity().not_after.timestamp()).ok()?;
    Some(WallTime::from_unix_millis(seconds.saturating_mul(1000)))
}

/// Whether a certificate is valid now, and need not be renewed yet.
pub(crate) fn is_current(certificate: &Certificate, now: WallTime) -> bool {
    let renew_from = certificate
        .not_after
        .as_unix_millis()
        .saturating_sub(millis(RENEW_BEFORE));
    // A certificate that was issued while the clock was ahead is not valid yet.
    let issued = certificate
        .not_after
        .as_unix_millis()
        .saturating_sub(millis(SERVER_VALID_FOR));
    let has_begun = issued.saturating_sub(millis(CLOCK_SKEW)) <= now.as_unix_millis();
    has_begun && now.as_unix_millis() < renew_from
}

/// Whether a certificate names all these hosts, IP addresses or DNS names.
pub(crate) fn names_all(certificate: &Certificate, hosts: &BTreeSet<String>) -> bool {
    let Ok(der) = CertificateDer::from_pem_slice(certificate.certificate_pem.as_bytes()) else {
        return false;
    };
    let Ok(certificate) = webpki::EndEntityCert::try_from(&der) else {
        return false;
    };
    hosts.iter().all(|host| {
        let name = ServerName::try_from(host.as_str());
        name.is_ok_and(|name| certificate.verify_is_valid_for_subject_name(&name).is_ok())
    })
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Converts to the type of `rcgen`, in whole seconds. A time that this type cannot hold becomes the Unix epoch.
fn date_time(at: WallTime) -> OffsetDateTime {
    let seconds = i64::try_from(at.as_unix_millis() / 1000).unwrap_or(i64::MAX);
    OffsetDateTime::from_unix_timestamp(seconds).unwrap_or(OffsetDateTime::UNIX_EPOCH)
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: u64 = 24 * 3600 * 1000;

    fn hosts(hosts: &[&str]) -> BTreeSet<String> {
        hosts.iter().copied().map(str::to_owned).collect()
    }

    #[test]
    fn a_certificate_is_valid_for_its_hosts_until_it_has_to_be_renewed() {
        let (authority, _) = Authority::generate().unwrap();
        let at = |day: u64| WallTime::from_unix_millis(day * DAY);
        let certificate = authority
            .control_plane(
                &["127.0.0.1", "10.0.0.2"].map(|host| host.parse().unwrap()).into(),
                at(20_000),
            )
            .unwrap();
        let good = |names: &[&str], day| names_all(&certificate, &hosts(names)) && is_current(&certificate, at(day));
        assert!(good(&["127.0.0.1"], 20_000));
        assert!(good(&["127.0.0.1", "10.0.0.2", "localhost"], 20_244));
        assert!(!good(&["redis.example.com"], 20_000), "a name that it lacks");
        assert!(
            !good(&["127.0.0.1", "10.0.0.3"], 20_000),
            "a host that it does not name"
        );
        assert!(!good(&["127.0.0.1"], 20_245), "120 days before its end");
        assert!(!good(&["127.0.0.1"], 19_999), "it was issued while the clock was ahead");
    }

    #[test]
    fn a_restored_authority_has_the_same_certificate() {
        let (authority, key_pem) = Authority::generate().unwrap();
        let restored = Authority::from_pem(authority.certificate_pem(), &key_pem).unwrap();
        assert_eq!(restored.certificate_pem(), authority.certificate_pem());
        assert!(Authority::from_pem("garbage", &key_pem).is_err());
        assert!(Authority::from_pem(authority.certificate_pem(), "garbage").is_err());
        assert_eq!(format!("{restored:?}"), "Authority { .. }");
    }
}
