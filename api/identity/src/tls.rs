//! Configurations of rustls.

use std::sync::Arc;

use rustls::crypto::{CryptoProvider, ring};
use rustls::server::ResolvesServerCert;
use rustls::sign::CertifiedKey;
use rustls::{ClientConfig, NamedGroup, RootCertStore, ServerConfig};
use rustls_pki_types::PrivateKeyDer;

use crate::verifier::server_verifier;
use crate::{Certificate, IdentityError};

/// Returns the configuration of a server for people and programs outside, which show no certificate.
pub fn server_config(certificates: impl ResolvesServerCert + 'static) -> Result<Arc<ServerConfig>, IdentityError> {
    let builder = ServerConfig::builder_with_provider(provider()).with_safe_default_protocol_versions();
    let builder = builder.map_err(IdentityError::tls)?.with_no_client_auth();
    Ok(Arc::new(builder.with_cert_resolver(Arc::new(certificates))))
}

/// Returns the configuration of a client without a certificate, which trusts these authorities.
pub fn client_config(authorities: &[Certificate]) -> Result<Arc<ClientConfig>, IdentityError> {
    let builder = ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions();
    let builder = builder
        .map_err(IdentityError::tls)?
        .dangerous()
        .with_custom_certificate_verifier(server_verifier(roots(authorities)?)?);
    Ok(Arc::new(builder.with_no_client_auth()))
}

/// Returns the cryptography of all our TLS.
#[expect(
    deprecated,
    reason = "it has no post-quantum key exchange. The other provider, aws-lc, would be a second library of cryptography to build"
)]
pub fn crypto_provider() -> CryptoProvider {
    let mut provider = ring::default_provider();
    // rustls would prefer this group. Every peer supports one of the others, which are twenty times as fast.
    provider.kx_groups.retain(|group| group.name() != NamedGroup::secp384r1);
    provider
}

pub(crate) fn provider() -> Arc<CryptoProvider> {
    Arc::new(crypto_provider())
}

pub(crate) fn roots(authorities: &[Certificate]) -> Result<Arc<RootCertStore>, IdentityError> {
    let mut roots = RootCertStore::empty();
    for authority in authorities {
        roots.add(authority.der.clone()).map_err(IdentityError::tls)?;
    }
    Ok(Arc::new(roots))
}

/// Returns a key with a chain that begins with its certificate.
pub(crate) fn certified<'c>(
    chain: impl IntoIterator<Item = &'c Certificate>,
    key: PrivateKeyDer<'static>,
) -> Result<Arc<CertifiedKey>, IdentityError> {
    let chain = chain.into_iter().map(|certificate| certificate.der.clone()).collect();
    match CertifiedKey::from_der(chain, key, &provider()) {
        Ok(certified) => Ok(Arc::new(certified)),
        Err(rustls::Error::InconsistentKeys(_)) => Err(IdentityError::OtherKey),
        Err(error) => Err(IdentityError::tls(error)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_stranger_can_choose_a_slow_key_exchange() {
        let groups = Vec::from_iter(crypto_provider().kx_groups.iter().map(|group| group.name()));
        assert_eq!(groups, [NamedGroup::X25519, NamedGroup::secp256r1]);
    }
}
