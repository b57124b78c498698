//! Configurations of rustls.

use std::sync::Arc;

use rustls::crypto::{CryptoProvider, ring};
use rustls::server::ResolvesServerCert;
use rustls::sign::CertifiedKey;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use rustls_pki_types::PrivateKeyDer;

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
        .with_root_certificates(roots(authorities)?);
    Ok(Arc::new(builder.with_no_client_auth()))
}

pub(crate) fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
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
