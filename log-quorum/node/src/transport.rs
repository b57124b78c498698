//! Connections between nodes: gRPC over mutual TLS, or over the simulated network of a test.
//! Both ends authenticate with certificates of one authority. A call notices a silent peer within the configured time,
//! even if its machine vanished without closing the connection, and connecting takes no longer than that. `server` and
//! `client` define the messages. The caller provides the certificates.

use std::any::Any;
use std::fmt;
use std::future::Future;
use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::BoxFuture;
use hyper_util::rt::TokioIo;
use rustls::crypto::ring;
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::pem::{self, PemObject};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tenure_types::NodeId;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tonic::transport::server::Connected;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity, Server, ServerTlsConfig};

/// HTTP/2 flow-control window of a stream. The default of 64 KiB limits bulk transfer.
const STREAM_WINDOW_BYTES: u32 = 4 << 20;
/// HTTP/2 flow-control window of a connection.
const CONNECTION_WINDOW_BYTES: u32 = 16 << 20;

/// Interval of a server's pings to an idle client, as a multiple of [`Timeouts::silence`]. Long, because no call waits
/// for a client that vanished.
const SERVER_SILENCES: u32 = 10;

/// Timeout of the TLS handshake of an incoming connection. Far above what a busy machine needs: it only closes
/// connections that never authenticate.
pub(crate) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum number of incoming connections that have not authenticated. Strangers must not use up the files that the log needs.
pub(crate) const HANDSHAKES_MAX: usize = 1024;

/// ALPN protocol that a client offers, beside HTTP/2, on a connection for catching up. The server never selects it, but
/// serves such a connection on a separate thread.
pub(crate) const CATCHING_UP: &[u8] = b"tenure-catching-up";

/// Byte stream to another node. `Any`, because a socket is deregistered from one runtime before another one takes it.
pub trait Io: AsyncRead + AsyncWrite + Send + Unpin + Any {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin + Any> Io for T {}

/// Opens byte streams: [`TcpDial`] on a real machine, or the network of the simulation.
pub trait Dial: Send + Sync + 'static {
    /// Connects to `host:port`.
    fn dial(&self, address: &str) -> BoxFuture<'static, io::Result<Box<dyn Io>>>;
}

/// TCP connections of this machine.
#[derive(Debug, Clone, Copy, Default)]
pub struct TcpDial;

impl Dial for TcpDial {
    fn dial(&self, address: &str) -> BoxFuture<'static, io::Result<Box<dyn Io>>> {
        let address = address.to_owned();
        Box::pin(async move {
            let stream = TcpStream::connect(address).await?;
            stream.set_nodelay(true)?;
            Ok(Box::new(stream) as Box<dyn Io>)
        })
    }
}

/// Certificate and key of this process, and the authority that it trusts. PEM.
#[derive(Clone)]
pub struct Credentials {
    /// Certificate of the authority that signed every node's certificate.
    pub authority_pem: String,
    /// This node's certificate.
    pub certificate_pem: String,
    /// Private key of the certificate.
    pub key_pem: String,
}

impl fmt::Debug for Credentials {
    /// Omits the private key.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").finish_non_exhaustive()
    }
}

/// Returns the DNS name in a log node's certificate. A connection that reaches another node fails the name check.
pub fn server_name(node: NodeId) -> String {
    format!("{node}.log.tenure.internal")
}

/// Timeouts of a connection.
#[derive(Debug, Clone, Copy)]
pub struct Timeouts {
    /// Timeout for connecting.
    pub connect: Duration,
    /// Time without data after which a client with a call in flight sends a ping. The response must arrive within the
    /// same time.
    pub silence: Duration,
}

/// Creates connections and servers with the same credentials and timeouts.
#[derive(Clone)]
pub struct Transport {
    dial: Arc<dyn Dial>,
    credentials: Option<Credentials>,
    timeouts: Timeouts,
}

impl fmt::Debug for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Transport")
            .field("timeouts", &self.timeouts)
            .finish_non_exhaustive()
    }
}

/// Error in the certificates, the key or an address.
#[derive(Debug, thiserror::Error)]
pub enum TransportError {
    /// The address does not have the form `host:port`.
    #[error("{address:?} is not an address of the form host:port")]
    Address {
        /// Address as given.
        address: String,
    },
    /// tonic rejected the certificate or the key.
    #[error("the certificate or key of this node cannot be used")]
    Credentials(#[source] tonic::transport::Error),
    /// rustls rejected the certificate or the key, for a connection for catching up.
    #[error("the certificate or key of this node cannot be used")]
    Tls(#[source] rustls::Error),
    /// A certificate or the key is not valid PEM.
    #[error("the certificate or key of this node cannot be read")]
    Pem(#[source] pem::Error),
}

impl Transport {
    /// Creates a transport. Without `credentials` connections are neither encrypted nor authenticated: for simulations
    /// only.
    pub fn new(dial: Arc<dyn Dial>, credentials: Option<Credentials>, timeouts: Timeouts) -> Self {
        Self {
            dial,
            credentials,
            timeouts,
        }
    }

    /// Whether peers are authenticated.
    pub(crate) fn is_authenticated(&self) -> bool {
        self.credentials.is_some()
    }

    /// Returns a separate connection to `node`. It connects on first use, and reconnects after a failure.
    pub fn channel(&self, node: NodeId, address: &str) -> Result<Channel, TransportError> {
        let scheme = if self.credentials.is_some() { "https" } else { "http" };
        let mut endpoint = self.endpoint(scheme, address)?;
        if let Some(credentials) = &self.credentials {
            let tls = ClientTlsConfig::new()
                .domain_name(server_name(node))
                .ca_certificate(Certificate::from_pem(&credentials.authority_pem))
                .identity(credentials.identity());
            endpoint = endpoint.tls_config(tls).map_err(TransportError::Credentials)?;
        }
        let (dial, address) = (Arc::clone(&self.dial), address.to_owned());
        let connector = tower::service_fn(move |_| {
            let dialled = dial.dial(&address);
            async move { dialled.await.map(TokioIo::new) }
        });
        Ok(endpoint.connect_with_connector_lazy(connector))
    }

    /// Returns a connection like [`channel`](Self::channel), for bulk reads of old records that are not urgent.
    pub(crate) fn channel_for_catching_up(&self, node: NodeId, address: &str) -> Result<Channel, TransportError> {
        let Some(credentials) = &self.credentials else {
            return self.channel(node, address);
        };
        let name = ServerName::try_from(server_name(node)).map_err(|_| not_an_address(address))?;
        // TLS runs below tonic here, which sees a plain connection: tonic's own TLS offers no ALPN protocol besides
        // HTTP/2.
        let endpoint = self.endpoint("http", address)?;
        let tls = TlsConnector::from(Arc::new(credentials.client_for_catching_up()?));
        let (dial, address) = (Arc::clone(&self.dial), address.to_owned());
        let connector = tower::service_fn(move |_| {
            let (dialled, tls, name) = (dial.dial(&address), tls.clone(), name.clone());
            async move { tls.connect(name, dialled.await?).await.map(TokioIo::new) }
        });
        Ok(endpoint.connect_with_connector_lazy(connector))
    }

    fn endpoint(&self, scheme: &str, address: &str) -> Result<Endpoint, TransportError> {
        let endpoint = Endpoint::from_shared(format!("{scheme}://{address}")).map_err(|_| not_an_address(address))?;
        Ok(endpoint
            .connect_timeout(self.timeouts.connect)
            .http2_keep_alive_interval(self.timeouts.silence)
            .keep_alive_timeout(self.timeouts.silence)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES))
    }

    /// Returns a server with the same timeouts and credentials.
    pub fn server(&self) -> Result<Server, TransportError> {
        let server = Server::builder()
            .tcp_nodelay(true)
            .http2_keepalive_interval(Some(SERVER_SILENCES * self.timeouts.silence))
            .http2_keepalive_timeout(Some(self.timeouts.silence))
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES);
        let Some(credentials) = &self.credentials else {
            return Ok(server);
        };
        let tls = ServerTlsConfig::new()
            .identity(credentials.identity())
            .client_ca_root(Certificate::from_pem(&credentials.authority_pem))
            .timeout(HANDSHAKE_TIMEOUT);
        server.tls_config(tls).map_err(TransportError::Credentials)
    }
}

fn not_an_address(address: &str) -> TransportError {
    TransportError::Address {
        address: address.to_owned(),
    }
}

impl Credentials {
    fn identity(&self) -> Identity {
        Identity::from_pem(&self.certificate_pem, &self.key_pem)
    }

    /// Returns a TLS client configuration like tonic's, for a connection for catching up.
    fn client_for_catching_up(&self) -> Result<ClientConfig, TransportError> {
        let certificates = |pem: &str| {
            let read = CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<Vec<_>, _>>();
            read.map_err(TransportError::Pem)
        };
        let mut authority = RootCertStore::empty();
        for certificate in certificates(&self.authority_pem)? {
            authority.add(certificate).map_err(TransportError::Tls)?;
        }
        let key = PrivateKeyDer::from_pem_slice(self.key_pem.as_bytes()).map_err(TransportError::Pem)?;
        let mut config = ClientConfig::builder_with_provider(Arc::new(ring::default_provider()))
            .with_safe_default_protocol_versions()
            .map_err(TransportError::Tls)?
            .with_root_certificates(authority)
            .with_client_auth_cert(certificates(&self.certificate_pem)?, key)
            .map_err(TransportError::Tls)?;
        config.alpn_protocols = vec![b"h2".to_vec(), CATCHING_UP.to_vec()];
        Ok(config)
    }
}

/// Accepted connection over any kind of byte stream.
pub struct Accepted(pub Box<dyn Io>);

impl Connected for Accepted {
    type ConnectInfo = ();

    fn connect_info(&self) {}
}

impl AsyncRead for Accepted {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buf)
    }
}

impl AsyncWrite for Accepted {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}

/// Accepts byte streams: a [`tokio::net::TcpListener`] on a real machine, or a port of the simulation.
pub trait Accept: Send + 'static {
    /// Waits for the next connection. Returns it with the address of the peer.
    fn accept(&mut self) -> impl Future<Output = io::Result<(Box<dyn Io>, IpAddr)>> + Send;
}

impl Accept for tokio::net::TcpListener {
    async fn accept(&mut self) -> io::Result<(Box<dyn Io>, IpAddr)> {
        let (stream, peer) = tokio::net::TcpListener::accept(self).await?;
        stream.set_nodelay(true)?;
        Ok((Box::new(stream) as Box<dyn Io>, peer.ip()))
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use futures::StreamExt;
    use tenure_lobby::{Lobby, Seated};
    use tokio::io::AsyncReadExt;
    use tokio::time::timeout;

    use super::*;
    use crate::generated::log_server::LogServer;
    use crate::server::{LogService, Verifier};
    use crate::zones::Announcements;

    /// Valid from 2020 to 2120.
    const AUTHORITY_PEM: &str = "-----BEGIN CERTIFICATE-----
MIIBZTCCAQugAwIBAgIBATAKBggqhkjOPQQDAjAZMRcwFQYDVQQDDA50ZXN0IGF1
dGhvcml0eTAgFw0yMDAxMDEwMDAwMDBaGA8yMTIwMDEwMTAwMDAwMFowGTEXMBUG
A1UEAwwOdGVzdCBhdXRob3JpdHkwWTATBgcqhkjOPQIBBggqhkjOPQMBBwNCAATt
2/LX2usyX6eKJrQzZjafe2Ehs3Mn1sKjA03nEH8tw4SAXc88roVboap4uHU0ulKd
X6122WXlNW3QKWcR+U8Vo0IwQDAPBgNVHRMBAf8EBTADAQH/MA4GA1UdDwEB/wQE
AwIBBjAdBgNVHQ4EFgQUR0X8tv4o/4+7uDq8oGLtJsy0rIUwCgYIKoZIzj0EAwID
SAAwRQIgb340a7IFtt0SnyRq6pXkKTZSCfh7GlStg3aTyOoERRACIQDJAQQlqkX9
T/6DfbcNem5h2+nwdARmBXqqOKvqS3rqbg==
-----END CERTIFICATE-----";
    /// Certificate of node 1 from this authority, for server and client.
    const CERTIFICATE_PEM: &str = "-----BEGIN CERTIFICATE-----
MIIBwzCCAWmgAwIBAgIBAjAKBggqhkjOPQQDAjAZMRcwFQYDVQQDDA50ZXN0IGF1
dGhvcml0eTAgFw0yMDAxMDEwMDAwMDBaGA8yMTIwMDEwMTAwMDAwMFowETEPMA0G
A1UEAwwGbm9kZS0xMFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAEeXpuqNAL3Tcr
u2bXqoBn0HvF+W87xZYoNJCuDGCX6wqU5N7pRApVWfSHaICwO2Yr6hTDVkEyte66
Tel2ZkiMNaOBpzCBpDAMBgNVHRMBAf8EAjAAMA4GA1UdDwEB/wQEAwIHgDAdBgNV
HSUEFjAUBggrBgEFBQcDAQYIKwYBBQUHAwIwJQYDVR0RBB4wHIIabm9kZS0xLmxv
Zy50ZW51cmUuaW50ZXJuYWwwHQYDVR0OBBYEFNtERkQy+1YakLtHUk/BWEP7B11q
MB8GA1UdIwQYMBaAFEdF/Lb+KP+Pu7g6vKBi7SbMtKyFMAoGCCqGSM49BAMCA0gA
MEUCIQDsw6xDKOz7rIxM8EfgFmgRweQMZ/vRrWW1SMZCVo55iwIgWpDakQ+UYEzu
gQsLs+h7eUaTyDwjPhay15AV8eUIzO0=
-----END CERTIFICATE-----";
    const KEY_PEM: &str = "-----BEGIN PRIVATE KEY-----
MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0wawIBAQQg4TVeWPFRGT3eoA9I
Xu80bbvqprsfReRmgRm1F8pvkfehRANCAAR5em6o0AvdNyu7ZteqgGfQe8X5bzvF
lig0kK4MYJfrCpTk3ulEClVZ9IdogLA7ZivqFMNWQTK17rpN6XZmSIw1
-----END PRIVATE KEY-----";

    /// Credentials of node 1.
    pub(crate) fn credentials() -> Credentials {
        Credentials {
            authority_pem: AUTHORITY_PEM.to_owned(),
            certificate_pem: CERTIFICATE_PEM.to_owned(),
            key_pem: KEY_PEM.to_owned(),
        }
    }

    fn router() -> tonic::transport::server::Router {
        let timeouts = Timeouts {
            connect: Duration::from_secs(1),
            silence: Duration::from_secs(1),
        };
        let server = Transport::new(Arc::new(TcpDial), Some(credentials()), timeouts).server();
        server.unwrap().add_service(LogServer::new(LogService {
            groups: Arc::default(),
            verifier: Verifier::default(),
            announcements: Announcements::default(),
        }))
    }

    /// Shows that tonic frees the seat after the handshake, and not before.
    #[tokio::test(start_paused = true)]
    async fn only_a_connection_that_has_shown_a_certificate_leaves_the_lobby() {
        let (lobby, (incoming, accepted)) = (Lobby::<u8>::new(1), futures::channel::mpsc::unbounded());
        tokio::spawn(router().serve_with_incoming(accepted));
        let connect = || {
            let (ours, theirs) = tokio::io::duplex(1 << 16);
            let (stream, seat) = (Accepted(Box::new(theirs)), lobby.enter(0));
            incoming
                .unbounded_send(io::Result::Ok(Seated { stream, seat }))
                .unwrap();
            ours
        };
        let mut silent = connect();
        assert!(timeout(HANDSHAKE_TIMEOUT / 4, silent.read_u8()).await.is_err());
        let tls = TlsConnector::from(Arc::new(credentials().client_for_catching_up().unwrap()));
        let name = ServerName::try_from(server_name(NodeId::new(1))).unwrap();
        let mut node = tls.connect(name, connect()).await.unwrap();
        assert!(timeout(HANDSHAKE_TIMEOUT / 4, silent.read_u8()).await.unwrap().is_err());
        // The server's settings of HTTP/2.
        node.read_u8().await.unwrap();
        assert_eq!(lobby.taken(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_that_never_authenticates_is_closed() {
        let router = router();
        let (mut silent, accepted) = tokio::io::duplex(64);
        let accepted = futures::stream::iter([Ok::<_, io::Error>(Accepted(Box::new(accepted)))]);
        let mut byte = [0];
        tokio::select! {
            _ = router.serve_with_incoming(accepted.chain(futures::stream::pending())) => panic!("the server ended"),
            read = tokio::time::timeout(2 * HANDSHAKE_TIMEOUT, silent.read(&mut byte)) => {
                assert_eq!(read.expect("the connection is closed").unwrap(), 0);
            }
        }
    }
}
