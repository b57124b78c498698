//! Certificate that the operator supplies for clients, such as one of a public authority. Its key never appears in `Debug`.

use std::fmt;
use std::sync::Arc;

use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls_pki_types::PrivateKeyDer;
use rustls_pki_types::pem::PemObject;
use tokio::sync::watch;
use webpki::KeyUsage;

use crate::tls::certified;
use crate::{Certificate, Credentials, Fingerprint, IdentityError};

/// Certificate with its chain and its key, which belong together.
pub struct Supplied {
    /// First certificate of the chain.
    pub certificate: Certificate,
    /// Certificate and intermediate certificates, in PEM format.
    pub chain_pem: String,
    /// Private key, in PEM format.
    pub key_pem: String,
    /// Authorities that clients have to trust, in PEM format. `None`: they do so already.
    pub authorities_pem: Option<String>,
    /// Hash of the chain.
    pub fingerprint: Fingerprint,
    certified: Arc<CertifiedKey>,
}

impl Supplied {
    /// Reads the texts. The key may have any format of OpenSSL, without a password.
    pub fn from_pem(chain: &str, key: &str, authorities: Option<&str>) -> Result<Self, IdentityError> {
        // Written again, because a file may contain a key, too.
        let text = |certificates: &[Certificate]| String::from_iter(certificates.iter().map(ToString::to_string));
        let (certificate, chain) = (Certificate::from_pem(chain)?, Certificate::all_in(chain)?);
        let authorities = authorities.map(|text| Certificate::from_pem(text).and_then(|_| Certificate::all_in(text)));
        let authorities = authorities.transpose()?;
        let leads_to = |authority| {
            certificate
                .verify(authority, &chain[1..], certificate.not_before, KeyUsage::server_auth())
                .is_ok()
        };
        if authorities.as_ref().is_some_and(|all| {
            !all.iter()
                .any(|authority| *authority == certificate || leads_to(authority))
        }) {
            return Err(IdentityError::Untrusted("serverAuth"));
        }
        let der = PrivateKeyDer::from_pem_slice(key.as_bytes())
            .map_err(|_| IdentityError::Missing("private key without a password"))?;
        Ok(Self {
            certificate,
            fingerprint: Fingerprint::of(text(&chain).as_bytes()),
            chain_pem: text(&chain),
            key_pem: key.to_owned(),
            authorities_pem: authorities.as_deref().map(text),
            certified: certified(&chain, der)?,
        })
    }
}

impl fmt::Debug for Supplied {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Supplied {}", self.fingerprint)
    }
}

/// Resolver that shows the supplied certificate to clients that ask for one of its names, and the public one of the process to all others.
#[derive(Debug)]
pub struct PublicFace {
    /// Newest supplied certificate.
    pub supplied: watch::Receiver<Option<Arc<Supplied>>>,
    /// Credentials of the process.
    pub own: Credentials,
}

impl ResolvesServerCert for PublicFace {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let supplied = self.supplied.borrow().clone().zip(hello.server_name());
        match supplied.filter(|(supplied, name)| supplied.certificate.lacks(&[(*name).to_owned()].into()).is_none()) {
            Some((supplied, _)) => Some(Arc::clone(&supplied.certified)),
            None => self.own.resolve(hello),
        }
    }
}
