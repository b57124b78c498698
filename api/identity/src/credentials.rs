//! Credentials of a running process, and mutual TLS with them.
//! Guarantees that each handshake uses the newest grant and checks the whole certificate: no session is resumed. A connection is secured
//! only if its peer has a name. The caller sets the timeouts.

use std::sync::Arc;
use std::{fmt, io};

use rustls::client::Resumption;
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{Acceptor, ClientHello, NoServerSessionStorage, ResolvesServerCert};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::TLS13;
use rustls::{ClientConfig, ServerConfig};
use rustls_pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::watch;
use tokio_rustls::{LazyConfigAcceptor, TlsConnector, TlsStream};

use crate::enrolment::{ENROLMENT, Possession};
use crate::tls::{provider, roots};
use crate::verifier::server_verifier;
use crate::{Certificate, ClientAuth, Enrolling, Grant, IdentityError, Key, Name, Secured, client_verifier};

/// ALPN protocol of gRPC.
const HTTP_2: &[u8] = b"h2";

/// Key and newest grant of a process. Clones share them. As a resolver of certificates, it returns the public one.
#[derive(Clone)]
pub struct Credentials {
    key: Key,
    current: watch::Sender<Arc<Current>>,
}

/// Grant with its configurations of TLS.
pub(crate) struct Current {
    pub(crate) grant: Arc<Grant>,
    client: Arc<ClientConfig>,
    server: Arc<ServerConfig>,
    /// `None` unless the process is a control plane.
    enrolment: Option<Arc<ServerConfig>>,
    public: Arc<CertifiedKey>,
}

/// Accepted connection.
#[derive(Debug)]
pub enum Incoming<S> {
    /// The caller is a process of the platform.
    Secured(Secured<S>),
    /// The caller asks a control plane for certificates. It may be anybody.
    Enrolling(Enrolling<S>),
}

impl Credentials {
    /// Creates credentials. Fails unless the grant is for this key.
    pub fn new(key: Key, grant: Grant) -> Result<Self, IdentityError> {
        let current = watch::Sender::new(Current::new(&key, grant)?);
        Ok(Self { key, current })
    }

    /// Reads credentials from the text of their key and their grant, in any order.
    pub fn from_pem(text: &str) -> Result<Self, IdentityError> {
        Self::new(Key::from_pem(text)?, text.parse()?)
    }

    /// Returns the text of the key and the grant.
    pub fn to_pem(&self) -> String {
        format!("{}{}", self.key.to_pem(), self.grant())
    }

    /// Replaces the grant for new connections, and closes those whose peer it revokes. After an error the old one stays.
    pub fn replace(&self, grant: Grant) -> Result<(), IdentityError> {
        self.current.send_replace(Current::new(&self.key, grant)?);
        Ok(())
    }

    /// Returns the private key.
    pub const fn key(&self) -> &Key {
        &self.key
    }

    /// Returns the newest grant.
    pub fn grant(&self) -> Arc<Grant> {
        Arc::clone(&self.current.borrow().grant)
    }

    /// Returns a future that resolves when the grant is replaced after this call.
    pub fn changed(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut current = self.current.subscribe();
        async move { drop(current.changed().await) }
    }

    /// Opens TLS for gRPC to the process with this name. `purpose` is an ALPN protocol that is offered as a hint, and never selected.
    pub async fn connect<S>(&self, name: Name, purpose: Option<&[u8]>, stream: S) -> io::Result<Secured<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let connector = TlsConnector::from(Arc::clone(&self.current.borrow().client));
        let protocols = std::iter::once(HTTP_2).chain(purpose).map(<[u8]>::to_vec);
        let name = ServerName::try_from(name.to_string()).map_err(io::Error::other)?;
        let connecting = connector.with_alpn(protocols.collect()).connect(name, stream);
        let stream = TlsStream::from(Box::pin(connecting).await?);
        Secured::new(peer_of(&stream)?, stream, self.current.subscribe())
    }

    /// Does the handshake of a server.
    pub async fn accept<S>(&self, stream: S) -> io::Result<Incoming<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let start = Box::pin(LazyConfigAcceptor::new(Acceptor::default(), stream)).await?;
        let enrols = start
            .client_hello()
            .alpn()
            .into_iter()
            .flatten()
            .any(|protocol| protocol == ENROLMENT);
        let current = Arc::clone(&self.current.borrow());
        let enrolment = current.enrolment.as_ref().filter(|_| enrols);
        let accepting = start.into_stream(Arc::clone(enrolment.unwrap_or(&current.server)));
        let stream = TlsStream::from(Box::pin(accepting).await?);
        let peer = peer_of(&stream)?;
        Ok(match enrolment {
            Some(_) => Incoming::Enrolling(Enrolling { stream, key: peer.key }),
            None => Incoming::Secured(Secured::new(peer, stream, self.current.subscribe())?),
        })
    }
}

impl Current {
    fn new(key: &Key, grant: Grant) -> Result<Arc<Self>, IdentityError> {
        let (own, roots) = (key.with([&grant.certificate])?, roots(&grant.authorities)?);
        let client = ClientConfig::builder_with_provider(provider()).with_protocol_versions(&[&TLS13]);
        let client = client
            .map_err(IdentityError::tls)?
            .dangerous()
            .with_custom_certificate_verifier(server_verifier(Arc::clone(&roots))?);
        let mut client = client.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(Arc::clone(&own))));
        client.resumption = Resumption::disabled();
        let callers = client_verifier(roots, ClientAuth::Required)?;
        let enrolment = (!grant.introductions.is_empty()).then(|| {
            let chain = key.with(std::iter::once(&grant.certificate).chain(&grant.introductions))?;
            server(chain, Arc::new(Possession::new(None)), ENROLMENT)
        });
        Ok(Arc::new(Self {
            client: Arc::new(client),
            server: server(own, callers, HTTP_2)?,
            enrolment: enrolment.transpose()?,
            public: key.with([grant.public_certificate.as_ref().unwrap_or(&grant.certificate)])?,
            grant: Arc::new(grant),
        }))
    }
}

fn server(
    own: Arc<CertifiedKey>,
    callers: Arc<dyn ClientCertVerifier>,
    protocol: &[u8],
) -> Result<Arc<ServerConfig>, IdentityError> {
    let builder = ServerConfig::builder_with_provider(provider()).with_protocol_versions(&[&TLS13]);
    let builder = builder.map_err(IdentityError::tls)?.with_client_cert_verifier(callers);
    let mut config = builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(own)));
    config.alpn_protocols = vec![protocol.to_vec()];
    (config.session_storage, config.send_tls13_tickets) = (Arc::new(NoServerSessionStorage {}), 0);
    Ok(Arc::new(config))
}

/// Returns the certificate whose key the peer has.
fn peer_of<S>(stream: &TlsStream<S>) -> io::Result<Certificate> {
    let first = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
    Certificate::from_der(first.ok_or(io::ErrorKind::PermissionDenied)?).map_err(io::Error::other)
}

impl ResolvesServerCert for Credentials {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(Arc::clone(&self.current.borrow().public))
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Credentials of {:?}", self.grant().certificate.name)
    }
}
