//! Errors of certificates and keys. None of them contains a key.

/// Certificate or key that cannot be read, issued or used.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// Text without something that it must have.
    #[error("there is no {0} in PEM format")]
    Missing(&'static str),
    /// Text that is not PEM.
    #[error("the text is not in PEM format")]
    Pem(#[from] rustls_pki_types::pem::Error),
    /// Bytes that are no X.509 certificate.
    #[error("a certificate cannot be parsed")]
    Certificate,
    /// Text that is no supported key.
    #[error("there is no private key in the format PKCS #8, which begins with BEGIN PRIVATE KEY")]
    Key,
    /// Key of another certificate.
    #[error("the key does not belong to the certificate")]
    OtherKey,
    /// Authority whose certificates would be refused.
    #[error(
        "its certificates would be refused: its subject must have no attribute twice, such as DC, and it must allow tenure.internal"
    )]
    UnfitAuthority,
    /// Certificate that does not lead to its authority.
    #[error("the certificate is not from the given authority, or lacks the usage {0}")]
    Untrusted(&'static str),
    /// Line of a grant that cannot be parsed.
    #[error("a line that begins with {0:?} is invalid")]
    Line(String),
    /// Host that would be taken for a process of the platform.
    #[error("{0} is reserved for the processes of the platform, and cannot be a host")]
    ReservedHost(String),
    /// Failure to make a key or to sign a certificate.
    #[error("a certificate cannot be issued")]
    Issue(#[from] rcgen::Error),
    /// Certificate or key that TLS does not support.
    #[error("TLS cannot use the certificate or its key")]
    Tls(#[source] Box<dyn std::error::Error + Send + Sync>),
}

impl IdentityError {
    pub(crate) fn tls(error: impl std::error::Error + Send + Sync + 'static) -> Self {
        Self::Tls(Box::new(error))
    }
}
