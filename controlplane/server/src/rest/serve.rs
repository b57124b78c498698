//! Serves the REST API on a socket with TLS. A browser on the same machine may leave TLS out, so that it needs no certificate.
//! A stop waits for the requests in flight, at most 5 s. A connection is closed if the next request takes too long to
//! arrive, or if its head is too large. `connection` limits the number of connections.

use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::Request;
use axum::http::{HeaderValue, Uri, header};
use axum::middleware::AddExtension;
use axum::{Extension, Router};
use axum_server::Handle;
use axum_server::accept::Accept;
use futures::future::BoxFuture;
use hyper_util::rt::TokioTimer;
use rustls::ServerConfig;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncWrite, BufReader};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;
use tower::Layer;

use super::connection::{Bounds, Connection, ConnectionLimiter, retire};
use crate::service::{ApiError, Code};

/// Timeout for the head of a request, also for the next one on the same connection.
pub(super) const HEAD_TIME_MAX: Duration = Duration::from_secs(15);

/// Maximum size of a request's head.
const HEAD_BYTES_MAX: usize = 16 << 10;

/// Timeout of the TLS handshake.
const HANDSHAKE_TIME_MAX: Duration = Duration::from_secs(5);

/// Time that a stop waits for requests in flight.
const END_TIME_MAX: Duration = Duration::from_secs(5);

/// Failure of the REST server.
#[derive(Debug, thiserror::Error)]
pub enum RestError {
    /// Socket that cannot be used.
    #[error("the socket of the REST API cannot be used")]
    Socket {
        /// Cause.
        #[source]
        source: io::Error,
    },
}

/// Serves `router` until `stop` resolves, then waits at most 5 s for the requests in flight. `bounds` limits the
/// connections. The ALPN protocols of `tls` are replaced.
pub async fn serve_rest(
    listener: TcpListener,
    tls: Arc<ServerConfig>,
    router: Router,
    bounds: Bounds,
    stop: impl Future<Output = ()> + Send,
) -> Result<(), RestError> {
    serve(listener, tls, router, stop, END_TIME_MAX, bounds).await
}

/// Serves like [`serve_rest`], with another limit for the requests in flight at the end.
pub(super) async fn serve(
    listener: TcpListener,
    tls: Arc<ServerConfig>,
    router: Router,
    stop: impl Future<Output = ()> + Send,
    end_time_max: Duration,
    bounds: Bounds,
) -> Result<(), RestError> {
    let socket = |source| RestError::Socket { source };
    listener.set_nonblocking(true).map_err(socket)?;
    let mut tls = ServerConfig::clone(&tls);
    tls.alpn_protocols = vec![b"http/1.1".to_vec()];
    let acceptor = Acceptor {
        limiter: ConnectionLimiter::new(bounds),
        tls: Arc::new(tls).into(),
    };
    let handle = Handle::new();
    let mut server = axum_server::from_tcp(listener)
        .map_err(socket)?
        .acceptor(acceptor)
        .handle(handle.clone());
    let builder = server.http_builder();
    builder
        .http1()
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_TIME_MAX)
        // Otherwise a body is copied, and no longer counts as unsent.
        .writev(true)
        .max_buf_size(HEAD_BYTES_MAX);
    let router = router.layer(axum::middleware::map_response(retire));
    let service = router.into_make_service_with_connect_info::<SocketAddr>();
    let mut served = pin!(server.http1_only().serve(service));
    tokio::select! {
        ended = &mut served => ended.map_err(socket),
        () = stop => {
            handle.graceful_shutdown(Some(end_time_max));
            served.await.map_err(socket)
        }
    }
}

/// Whether the connection of a request has no TLS.
#[derive(Debug, Clone, Copy)]
pub(super) struct IsPlain(pub(super) bool);

/// Returns an error for a request without TLS that shows signs of a proxy, which may have brought it from anywhere.
pub(super) fn refuse_plain(request: &Request) -> Option<ApiError> {
    request.extensions().get::<IsPlain>().filter(|is_plain| is_plain.0)?;
    let headers = request.headers();
    let is_local = |address: &HeaderValue| {
        let uri = Uri::try_from(address.as_bytes()).unwrap_or_default();
        let host = uri.host().unwrap_or_default();
        host == "localhost" || host.trim_matches(['[', ']']).parse().is_ok_and(is_loopback)
    };
    let is_direct = headers.get(header::HOST).is_some_and(is_local)
        && headers.get(header::ORIGIN).is_none_or(is_local)
        && !["forwarded", "x-forwarded-for", "x-real-ip"]
            .iter()
            .any(|name| headers.contains_key(*name));
    (!is_direct).then(|| ApiError::new(Code::Forbidden, "use https: only localhost is served without TLS"))
}

/// Whether a connection that begins with these bytes is served without TLS.
pub(super) fn is_plain(peer: IpAddr, bytes: &[u8]) -> bool {
    is_loopback(peer) && bytes.first().is_some_and(u8::is_ascii_uppercase)
}

fn is_loopback(address: IpAddr) -> bool {
    address.to_canonical().is_loopback()
}

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// Acceptor that tells TLS from HTTP by the first byte.
#[derive(Clone)]
struct Acceptor {
    limiter: ConnectionLimiter,
    tls: TlsAcceptor,
}

impl<S: Send + 'static> Accept<TcpStream, S> for Acceptor {
    type Stream = Box<dyn Stream>;
    type Service = AddExtension<AddExtension<S, Connection>, IsPlain>;
    type Future = BoxFuture<'static, io::Result<(Self::Stream, Self::Service)>>;

    fn accept(&self, socket: TcpStream, service: S) -> Self::Future {
        let peer = socket.peer_addr();
        // Otherwise the last segment of a response may wait 40 ms for an acknowledgement.
        let _ = socket.set_nodelay(true);
        let (limited, tls) = (self.limiter.accept(socket, service), self.tls.clone());
        let handshake = async move {
            let (stream, service) = limited.await?;
            let mut stream = BufReader::with_capacity(1, stream);
            let is_plain = is_plain(peer?.ip(), stream.fill_buf().await?);
            let stream: Self::Stream = match is_plain {
                true => Box::new(stream),
                false => Box::new(tls.accept(stream).await?),
            };
            Ok((stream, Extension(IsPlain(is_plain)).layer(service)))
        };
        Box::pin(async { tokio::time::timeout(HANDSHAKE_TIME_MAX, handshake).await? })
    }
}
