//! Both ends of an enrolment, which `enrolment.proto` describes.
//! Guarantees that a node sends its token only to a control plane that the pinned authority vouches for, and that the control plane learns
//! only a key that the caller has. The caller needs no valid certificate: it may have none yet, or an expired one. Both sides set their own
//! timeouts.

use std::io;
use std::sync::Arc;

use prost::Message;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::sign::SingleCertAndKey;
use rustls::version::TLS13;
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use tenure_types::WallTime;
use tenure_wire::control_v1::{EnrolmentAnswer, EnrolmentRequest};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio_rustls::{TlsConnector, TlsStream};
use webpki::KeyUsage;

use crate::tls::provider;
use crate::{Certificate, Fingerprint, IdentityError, Key, Name, PublicKey};

/// ALPN protocol.
pub(crate) const ENROLMENT: &[u8] = b"tenure-enrolment";

/// Maximum sizes of the messages. An answer grows by 73 bytes with each revoked key.
const REQUEST_BYTES_MAX: u32 = 16 << 10;
const ANSWER_BYTES_MAX: u32 = 16 << 20;

/// Failure to get an answer.
#[derive(Debug, thiserror::Error)]
pub enum EnrolmentError {
    /// The server has no certificate of a control plane from the pinned authority.
    #[error("the server is no control plane of the certificate authority {0}")]
    OtherAuthority(Fingerprint),
    /// The key of this node cannot be used.
    #[error(transparent)]
    Key(#[from] IdentityError),
    /// The connection has failed.
    #[error("{0}; is that listen_nodes of a running control plane?")]
    Connection(#[from] io::Error),
}

/// Sends a request to a control plane of the authority with this hash, and returns its answer.
pub async fn enrol(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    key: &Key,
    authority: Fingerprint,
    request: &EnrolmentRequest,
) -> Result<EnrolmentAnswer, EnrolmentError> {
    // TLS has no other way to show a key than in a certificate.
    let shown = rcgen::CertificateParams::default()
        .self_signed(&*key.0)
        .map_err(IdentityError::from)?;
    let shown = key.with([&Certificate::from_der(shown.der())?])?;
    let builder = ClientConfig::builder_with_provider(provider()).with_protocol_versions(&[&TLS13]);
    let builder = builder.map_err(IdentityError::tls)?.dangerous();
    let builder = builder.with_custom_certificate_verifier(Arc::new(Possession::new(Some(authority))));
    let mut config = builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(shown)));
    config.alpn_protocols = vec![ENROLMENT.to_vec()];
    let name = ServerName::try_from(Name::Control.to_string()).map_err(io::Error::other)?;
    let connected = Box::pin(TlsConnector::from(Arc::new(config)).connect(name, stream)).await;
    let mut stream = Box::new(connected.map_err(
        |error| match error.get_ref().and_then(|cause| cause.downcast_ref()) {
            Some(Error::InvalidCertificate(CertificateError::UnknownIssuer)) => {
                EnrolmentError::OtherAuthority(authority)
            }
            Some(_) | None => error.into(),
        },
    )?);
    write(&mut stream, request).await?;
    Ok(read(&mut stream, ANSWER_BYTES_MAX).await?)
}

/// Connection from a caller who has proven that it has a key, and nothing else.
#[derive(Debug)]
pub struct Enrolling<S> {
    pub(crate) stream: TlsStream<S>,
    /// Key of the caller.
    pub key: PublicKey,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Enrolling<S> {
    /// Reads the request.
    pub async fn request(&mut self) -> io::Result<EnrolmentRequest> {
        read(&mut self.stream, REQUEST_BYTES_MAX).await
    }

    /// Sends the answer.
    pub async fn answer(&mut self, answer: &EnrolmentAnswer) -> io::Result<()> {
        write(&mut self.stream, answer).await
    }
}

async fn write(stream: &mut (impl AsyncWrite + Unpin), message: &impl Message) -> io::Result<()> {
    let length = u32::try_from(message.encoded_len()).map_err(io::Error::other)?;
    stream
        .write_all(&[&length.to_be_bytes()[..], &message.encode_to_vec()].concat())
        .await?;
    stream.flush().await
}

async fn read<M: Message + Default>(stream: &mut (impl AsyncRead + Unpin), bytes_max: u32) -> io::Result<M> {
    let length = stream.read_u32().await?;
    if length > bytes_max {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    let mut bytes = vec![0; length as usize];
    stream.read_exact(&mut bytes).await?;
    Ok(M::decode(&bytes[..])?)
}

/// Verifier that checks that the peer has the key of its first certificate. For a server, it checks too that the pinned authority has
/// given the name of the control plane to that key, in any of the certificates.
#[derive(Debug)]
pub(crate) struct Possession {
    pinned: Option<Fingerprint>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Possession {
    pub(crate) fn new(pinned: Option<Fingerprint>) -> Self {
        let algorithms = provider().signature_verification_algorithms;
        Self { pinned, algorithms }
    }
}

/// Implements the methods that the verifiers of both ends have.
macro_rules! check_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            _: &[u8],
            _: &CertificateDer<'_>,
            _: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            Err(Error::General("only TLS 1.3 is supported".to_owned()))
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            shown: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls13_signature(message, shown, signed, &self.algorithms)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.algorithms.supported_schemes()
        }
    };
}

impl ServerCertVerifier for Possession {
    fn verify_server_cert(
        &self,
        first: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let key = Certificate::from_der(first)
            .map_err(|_| CertificateError::BadEncoding)?
            .key;
        let others = Vec::from_iter(others.iter().filter_map(|der| Certificate::from_der(der).ok()));
        let authority = others.iter().find(|one| Some(one.fingerprint()) == self.pinned);
        let authority = authority.ok_or(CertificateError::UnknownIssuer)?;
        let is_introduction =
            |one: &&Certificate| one.key == key && one.name == Some(Name::Control) && one.claims_issuer(authority);
        let introduction = others
            .iter()
            .find(is_introduction)
            .ok_or(CertificateError::UnknownIssuer)?;
        let now = WallTime::from_unix_millis(now.as_secs().saturating_mul(1000));
        match introduction.verify(authority, &[], now, KeyUsage::server_auth()) {
            Ok(()) => Ok(ServerCertVerified::assertion()),
            Err(webpki::Error::CertExpired { .. } | webpki::Error::CertNotValidYet { .. }) => Err(Error::General(
                "the certificate of the control plane is not valid at this time: check the clocks of both machines"
                    .to_owned(),
            )),
            Err(_) => Err(CertificateError::UnknownIssuer.into()),
        }
    }

    check_signatures!();
}

impl ClientCertVerifier for Possession {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        Ok(ClientCertVerified::assertion())
    }

    check_signatures!();
}
