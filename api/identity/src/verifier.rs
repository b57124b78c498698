//! Check of the certificates that clients show.
//! Guarantees that its work grows only linearly with a chain. The search for a path alone would try every combination of intermediate
//! certificates with the same subject, before it checks a signature: a stranger could buy half a minute with one handshake.

use std::collections::BTreeSet;
use std::sync::Arc;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme};
use rustls_pki_types::{CertificateDer, UnixTime};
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

/// Verifier that considers only the first intermediate certificate of each subject.
#[derive(Debug)]
struct SinglePath(Arc<dyn ClientCertVerifier>);

impl ClientCertVerifier for SinglePath {
    fn verify_client_cert(
        &self,
        shown: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let (mut bytes, mut subjects) = (0, BTreeSet::new());
        let first = intermediates.iter().take_while(|der| {
            bytes += der.len();
            bytes <= INTERMEDIATES_BYTES_MAX
        });
        let is_new = |der: &&_| EndEntityCert::try_from(*der).is_ok_and(|one| subjects.insert(one.subject().to_vec()));
        let path = Vec::from_iter(first.filter(is_new).cloned());
        self.0.verify_client_cert(shown, &path, now)
    }

    fn client_auth_mandatory(&self) -> bool {
        self.0.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.0.root_hint_subjects()
    }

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
        let client = CertificateParams::default().signed_by(&KeyPair::generate().unwrap(), &lower);
        let (client, mut roots) = (client.unwrap(), RootCertStore::empty());
        roots.add(root.der().clone()).unwrap();
        let verifier = client_verifier(Arc::new(roots), ClientAuth::Required).unwrap();
        let accepts = |chain: &[&Signer]| {
            let chain = Vec::from_iter(chain.iter().map(|one| one.der().clone()));
            (verifier.verify_client_cert(client.der(), &chain, UnixTime::now())).is_ok()
        };
        assert!(accepts(&[&lower, &upper]) && accepts(&[&root, &upper, &lower]));
        assert!(!accepts(&[&lower]));
        let twin = authority("lower", Some(&upper));
        assert!(accepts(&[&lower, &twin, &upper]) && !accepts(&[&twin, &lower, &upper]));
        let filler = vec![&root; INTERMEDIATES_BYTES_MAX / root.der().len()];
        assert!(!accepts(&[&filler[..], &[&lower, &upper]].concat()));
    }
}
