//! Check of the certificates that peers show.
//! Guarantees that its work grows only linearly with a chain. The search for a path alone would try every combination of intermediate
//! certificates with the same subject, before it checks a signature: a stranger could buy half a minute with one handshake.

use std::collections::BTreeSet;
use std::sync::Arc;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use webpki::EndEntityCert;

use crate::IdentityError;
use crate::tls::provider;

/// Maximum size of the intermediate certificates that are considered, in bytes. One has about 1.5 KiB.
const INTERMEDIATES_BYTES_MAX: usize = 16 << 10;

/// Whether a client has to show a certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientAuth {
    /// A handshake without one fails.
    Required,
    /// One that is shown must be valid.
    Optional,
}

/// Returns a verifier that accepts the clients of these authorities. Fails if there is none.
pub fn client_verifier(
    roots: Arc<RootCertStore>,
    auth: ClientAuth,
) -> Result<Arc<dyn ClientCertVerifier>, IdentityError> {
    #[expect(clippy::disallowed_methods, reason = "it is wrapped here")]
    let builder = WebPkiClientVerifier::builder_with_provider(roots, provider());
    let builder = match auth {
        ClientAuth::Required => builder,
        ClientAuth::Optional => builder.allow_unauthenticated(),
    };
    Ok(Arc::new(SinglePath(builder.build().map_err(IdentityError::tls)?)))
}

/// Returns a verifier that accepts the servers of these authorities. Fails if there is none.
pub(crate) fn server_verifier(roots: Arc<RootCertStore>) -> Result<Arc<dyn ServerCertVerifier>, IdentityError> {
    let verifier = WebPkiServerVerifier::builder_with_provider(roots, provider()).build();
    Ok(Arc::new(SinglePath(verifier.map_err(IdentityError::tls)?)))
}

/// Returns the first certificate of each subject.
fn single_path<'a>(intermediates: &[CertificateDer<'a>]) -> Vec<CertificateDer<'a>> {
    let (mut bytes, mut subjects) = (0, BTreeSet::new());
    let first = intermediates.iter().take_while(|der| {
        bytes += der.len();
        bytes <= INTERMEDIATES_BYTES_MAX
    });
    let is_new = |der: &&_| EndEntityCert::try_from(*der).is_ok_and(|one| subjects.insert(one.subject().to_vec()));
    first.filter(is_new).cloned().collect()
}

/// Verifier that leaves another only one path to try.
#[derive(Debug)]
struct SinglePath<V: ?Sized>(Arc<V>);

/// Implements the methods that the verifiers of clients and of servers share.
macro_rules! delegate_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            shown: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            self.0.verify_tls12_signature(message, shown, signed)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            shown: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            self.0.verify_tls13_signature(message, shown, signed)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.0.supported_verify_schemes()
        }
    };
}

impl ClientCertVerifier for SinglePath<dyn ClientCertVerifier> {
    fn verify_client_cert(
        &self,
        shown: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.0.verify_client_cert(shown, &single_path(intermediates), now)
    }

    fn client_auth_mandatory(&self) -> bool {
        self.0.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.0.root_hint_subjects()
    }

    delegate_signatures!();
}

impl ServerCertVerifier for SinglePath<WebPkiServerVerifier> {
    fn verify_server_cert(
        &self,
        shown: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        (self.0).verify_server_cert(shown, &single_path(intermediates), name, ocsp, now)
    }

    delegate_signatures!();
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};

    use super::*;

    type Signer = CertifiedIssuer<'static, KeyPair>;

    fn authority(name: &str, issuer: Option<&Signer>) -> Signer {
        let (mut params, key) = (CertificateParams::default(), KeyPair::generate().unwrap());
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        match issuer {
            Some(issuer) => Signer::signed_by(params, key, issuer).unwrap(),
            None => Signer::self_signed(params, key).unwrap(),
        }
    }

    #[test]
    fn a_chain_counts_in_any_order_but_no_second_path_is_tried() {
        let root = authority("root", None);
        let upper = authority("upper", Some(&root));
        let lower = authority("lower", Some(&upper));
        let params = CertificateParams::new(["peer".to_owned()]).unwrap();
        let peer = params.signed_by(&KeyPair::generate().unwrap(), &lower).unwrap();
        let (name, mut roots) = (ServerName::try_from("peer").unwrap(), RootCertStore::empty());
        roots.add(root.der().clone()).unwrap();
        let of_clients = client_verifier(Arc::new(roots.clone()), ClientAuth::Required).unwrap();
        let (of_servers, now) = (server_verifier(Arc::new(roots)).unwrap(), UnixTime::now());
        let accepts = |chain: &[&Signer]| {
            let chain = Vec::from_iter(chain.iter().map(|one| one.der().clone()));
            let as_client = of_clients.verify_client_cert(peer.der(), &chain, now);
            let as_server = of_servers.verify_server_cert(peer.der(), &chain, &name, &[], now);
            assert_eq!(as_client.is_ok(), as_server.is_ok());
            as_client.is_ok()
        };
        assert!(accepts(&[&lower, &upper]) && accepts(&[&root, &upper, &lower]));
        assert!(!accepts(&[&lower]));
        let twin = authority("lower", Some(&upper));
        assert!(accepts(&[&lower, &twin, &upper]) && !accepts(&[&twin, &lower, &upper]));
        let filler = vec![&root; INTERMEDIATES_BYTES_MAX / root.der().len()];
        assert!(!accepts(&[&filler[..], &[&lower, &upper]].concat()));
    }
}
