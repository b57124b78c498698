//! TLS configuration of a cluster's ports, and of connections between its replicas.
//!
//! Supports TLS 1.2 and 1.3 with resumption of sessions. Guarantees that a tenant needs no private key: its node signs. Leaves to the listener: handshakes. Leaves to the code that
//! read the certificate from a file: naming the file in errors.

mod signing;

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, ring, verify_tls12_signature, verify_tls13_signature};
use rustls::server::WebPkiClientVerifier;
use rustls::sign::{CertifiedKey, SigningKey, SingleCertAndKey};
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, ServerConfig, SignatureScheme};
use rustls_pki_types::pem::{self, PemObject};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use tenure_identity::{ClientAuth, client_verifier, crypto_provider};

use self::signing::NodeKey;
pub use self::signing::{ClusterKey, without_key};
use crate::layout::{ClusterLayout, PrivateKey, ServerCertificate};
use crate::node::Node;

/// Error: the certificate of a cluster can't be used.
#[derive(Debug, thiserror::Error)]
#[error("the certificate of cluster {cluster} cannot be used")]
pub struct UnusableCertificate {
    cluster: String,
    source: TlsError,
}

/// Checks that the ports of a cluster can use its certificate, if it has one.
pub fn check_certificate(cluster: &ClusterLayout) -> Result<(), UnusableCertificate> {
    config_of(cluster, &Node::new(Arc::new(drop))).map(drop)
}

/// Creates the TLS configuration of a cluster's ports. `None`: without TLS.
pub(crate) fn config_of(
    cluster: &ClusterLayout,
    node: &Arc<Node>,
) -> Result<Option<Arc<ServerConfig>>, UnusableCertificate> {
    let create = |shown| server_config(shown, cluster.users.authorities_pem(), node);
    let unusable = |source| UnusableCertificate {
        cluster: cluster.name.clone(),
        source,
    };
    cluster.tls.as_ref().map(create).transpose().map_err(unusable)
}

/// Error of a certificate or key.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TlsError {
    /// The text isn't in PEM format, or contains something else.
    #[error("there is no {expected} in PEM form")]
    NotPem {
        /// Expected content.
        expected: &'static str,
        /// Cause.
        #[source]
        source: pem::Error,
    },
    /// Certificate and key don't belong together, or their type isn't supported.
    #[error("the certificate cannot be used with the key")]
    Unusable {
        /// Cause. Boxed to keep results small.
        #[source]
        source: Box<rustls::Error>,
    },
    /// The system provides no random numbers for the keys of session tickets.
    #[error("cannot make keys for session tickets")]
    NoTickets {
        /// Cause.
        #[source]
        source: rustls::Error,
    },
}

/// Creates the TLS configuration from a cluster's certificate and key, and the authorities of its clients if it has any. A client may
/// always come without a certificate: other replicas do, and an application gets a clear error at its login.
pub(crate) fn server_config(
    shown: &ServerCertificate,
    authorities_pem: Option<&str>,
    node: &Arc<Node>,
) -> Result<Arc<ServerConfig>, TlsError> {
    let chain = certificates(&shown.certificate_pem)?;
    let key = match &shown.key {
        PrivateKey::Pem(pem) => signing_key(pem)?,
        PrivateKey::AtNode { schemes, .. } => Arc::new(NodeKey::new(node, shown, schemes)),
    };
    let certified = CertifiedKey::new(chain, key);
    if let PrivateKey::Pem(_) = shown.key {
        certified.keys_match().map_err(unusable)?;
    }
    let (provider, mut verifier) = (Arc::new(crypto_provider()), WebPkiClientVerifier::no_client_auth());
    if let Some(pem) = authorities_pem {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates(pem)?);
        // Without any usable authority, the users of the cluster must still reach this node.
        verifier = client_verifier(Arc::new(roots), ClientAuth::Optional).unwrap_or(verifier);
    }
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13, &TLS12])
        .map_err(unusable)?
        .with_client_cert_verifier(verifier)
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(certified)));
    config.ticketer = ring::Ticketer::new().map_err(|source| TlsError::NoTickets { source })?;
    Ok(Arc::new(config))
}

/// Creates the TLS configuration for connections to other replicas of a cluster. They must have the same certificate as this one.
pub(crate) fn peer_config(shown: &ServerCertificate) -> Result<Arc<ClientConfig>, TlsError> {
    let provider = crypto_provider();
    let pinned = Pinned {
        chain: certificates(&shown.certificate_pem)?,
        algorithms: provider.signature_verification_algorithms,
    };
    let builder = ClientConfig::builder_with_provider(Arc::new(provider)).with_protocol_versions(&[&TLS13]);
    let builder = builder
        .map_err(unusable)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(pinned));
    Ok(Arc::new(builder.with_no_client_auth()))
}

/// Verifier that accepts one certificate only. An authority would not do: it signs the certificates of all clusters on the same hosts.
#[derive(Debug)]
struct Pinned {
    /// The certificate, followed by its intermediate certificates.
    chain: Vec<CertificateDer<'static>>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Pinned {
    fn verify_server_cert(
        &self,
        shown: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        match self.chain.first() == Some(shown) {
            true => Ok(ServerCertVerified::assertion()),
            false => Err(rustls::Error::General(
                "the replica has another certificate than this node".to_owned(),
            )),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, shown, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, shown, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

fn certificates(pem: &str) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let wrong = |source| not_pem("certificate", source);
    let certificates = CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<Vec<_>, _>>();
    let certificates = certificates.map_err(wrong)?;
    if certificates.is_empty() {
        return Err(wrong(pem::Error::NoItemsFound));
    }
    Ok(certificates)
}

fn signing_key(pem: &str) -> Result<Arc<dyn SigningKey>, TlsError> {
    let key = PrivateKeyDer::from_pem_slice(pem.as_bytes()).map_err(|source| not_pem("private key", source))?;
    ring::sign::any_supported_type(&key).map_err(unusable)
}

fn unusable(source: rustls::Error) -> TlsError {
    let source = Box::new(source);
    TlsError::Unusable { source }
}

fn not_pem(expected: &'static str, source: pem::Error) -> TlsError {
    TlsError::NotPem { expected, source }
}

#[cfg(test)]
mod tests {
    use rustls::NamedGroup;

    use super::*;

    fn server_config(shown: &ServerCertificate) -> Result<Arc<ServerConfig>, TlsError> {
        super::server_config(shown, None, &Node::new(Arc::new(drop)))
    }

    fn pem(shown: &ServerCertificate) -> &str {
        let PrivateKey::Pem(pem) = &shown.key else {
            panic!("no key")
        };
        pem
    }

    fn generated() -> ServerCertificate {
        let made = rcgen::generate_simple_self_signed(vec!["localhost".to_owned()]).unwrap();
        ServerCertificate {
            certificate_pem: made.cert.pem(),
            key: PrivateKey::Pem(made.signing_key.serialize_pem()),
        }
    }

    #[test]
    fn a_certificate_can_be_used_with_its_key() {
        let config = server_config(&generated()).unwrap();
        // Sessions are resumed by tickets. A list of sessions would be too short for many clients.
        assert!(config.ticketer.enabled());
    }

    #[test]
    fn the_slow_key_exchange_is_disabled() {
        let config = server_config(&generated()).unwrap();
        let groups = config.crypto_provider().kx_groups.iter().map(|group| group.name());
        let groups: Vec<_> = groups.collect();
        assert_eq!(groups, [NamedGroup::X25519, NamedGroup::secp256r1]);
    }

    #[test]
    fn errors_say_what_is_wrong_without_showing_the_key() {
        let (good, other) = (generated(), generated());
        let (certificate, key) = (good.certificate_pem.as_str(), pem(&good));
        let cases = [
            ("", key, "there is no certificate in PEM form"),
            (key, key, "there is no certificate in PEM form"),
            (certificate, "garbage", "there is no private key in PEM form"),
            (certificate, pem(&other), "the certificate cannot be used with the key"),
        ];
        for (certificate, key, expected) in cases {
            let shown = ServerCertificate {
                certificate_pem: certificate.to_owned(),
                key: PrivateKey::Pem(key.to_owned()),
            };
            assert_eq!(server_config(&shown).unwrap_err().to_string(), expected);
            assert_eq!(format!("{shown:?}"), "ServerCertificate { .. }");
        }
    }
}
