//! Private and public keys. A private key never appears in `Debug`.

use std::fmt;
use std::sync::Arc;

use rcgen::{KeyPair, PublicKeyData};
use rustls::sign::CertifiedKey;
use rustls_pki_types::PrivatePkcs8KeyDer;
use rustls_pki_types::pem::PemObject;

use crate::tls::certified;
use crate::{Certificate, Fingerprint, IdentityError};

/// Private key.
#[derive(Clone)]
pub struct Key(pub(crate) Arc<KeyPair>);

/// Public key, as `SubjectPublicKeyInfo` in DER.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PublicKey(pub(crate) Vec<u8>);

impl Key {
    /// Generates a key for ECDSA with P-256, which every client supports. The default of rcgen, P-384, doubles the cost of a handshake.
    pub fn generate() -> Result<Self, IdentityError> {
        Ok(Self(Arc::new(KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?)))
    }

    /// Reads the first key in a text, which may have certificates, too.
    pub fn from_pem(text: &str) -> Result<Self, IdentityError> {
        let der = PrivatePkcs8KeyDer::from_pem_slice(text.as_bytes()).map_err(|_| IdentityError::Key)?;
        Ok(Self(Arc::new(KeyPair::try_from(&der).map_err(|_| IdentityError::Key)?)))
    }

    /// Returns the key in PEM format.
    pub fn to_pem(&self) -> String {
        self.0.serialize_pem()
    }

    /// Returns the public key.
    pub fn public(&self) -> PublicKey {
        PublicKey(self.0.subject_public_key_info())
    }

    /// Returns the key with a chain that begins with its certificate.
    pub(crate) fn with<'c>(
        &self,
        chain: impl IntoIterator<Item = &'c Certificate>,
    ) -> Result<Arc<CertifiedKey>, IdentityError> {
        certified(chain, PrivatePkcs8KeyDer::from(self.0.serialize_der()).into())
    }
}

impl PublicKey {
    /// Returns the hash of the key, by which the control plane knows a node.
    pub fn fingerprint(&self) -> Fingerprint {
        Fingerprint::of(&self.0)
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Key of {}", self.public().fingerprint())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_keys_have_the_curve_that_signs_fastest() {
        assert_eq!(Key::generate().unwrap().0.algorithm(), &rcgen::PKCS_ECDSA_P256_SHA256);
    }
}
