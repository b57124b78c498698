//! Server of control plane sessions, for tests of data nodes: it sends the desired state of the test, and stores what it receives.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::task::{Context, Poll};

use futures::future::BoxFuture;
use futures::stream::{BoxStream, StreamExt};
use tenure_devcluster::Authority;
use tenure_identity::{Credentials, Incoming, Name};
use tenure_wire::control_v1::{Desired, Down, Hello, Report, Up, down, up};
use tokio::io::{DuplexStream, copy_bidirectional, duplex};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::server::{Grpc, NamedService, StreamingService};
use tonic::transport::Server;
use tonic::{Request, Response, Status, Streaming};

/// Running server. It ends when this value is dropped.
pub(crate) struct NodesService {
    pub(crate) desired: watch::Sender<Option<Desired>>,
    pub(crate) received: watch::Receiver<Received>,
    serving: JoinHandle<()>,
}

/// Last message of each kind.
#[derive(Debug, Clone, Default)]
pub(crate) struct Received {
    pub(crate) hello: Option<Hello>,
    pub(crate) report: Option<Report>,
}

impl NodesService {
    pub(crate) fn start(authority: &Authority, address: SocketAddr) -> Self {
        let credentials = authority.issue(Name::Control).unwrap();
        let desired = watch::Sender::new(None);
        let (recorder, received) = watch::channel(Received::default());
        let nodes = Nodes {
            desired: desired.subscribe(),
            recorder,
        };
        let serving = tokio::spawn(async move {
            let connections = futures::stream::unfold(TcpListener::bind(address).await.unwrap(), |listener| async {
                let (socket, _) = listener.accept().await.unwrap();
                Some((Ok::<_, Infallible>(decrypted(socket, credentials.clone())), listener))
            });
            Server::builder()
                .add_service(nodes)
                .serve_with_incoming(connections)
                .await
                .unwrap();
        });
        Self {
            desired,
            received,
            serving,
        }
    }

    pub(crate) fn send(&self, desired: Desired) {
        self.desired.send_replace(Some(desired));
    }
}

/// Does the TLS of a connection. A request for a renewal fails in the handshake.
fn decrypted(socket: TcpStream, credentials: Credentials) -> DuplexStream {
    let (mut near, far) = duplex(1 << 16);
    tokio::spawn(async move {
        if let Ok(Incoming::Secured(mut stream)) = credentials.accept(socket).await {
            let _ = copy_bidirectional(&mut stream, &mut near).await;
        }
    });
    far
}

impl Drop for NodesService {
    fn drop(&mut self) {
        self.serving.abort();
    }
}

/// Service with one method, as `cargo xtask gen` would generate it.
#[derive(Debug, Clone)]
struct Nodes {
    desired: watch::Receiver<Option<Desired>>,
    recorder: watch::Sender<Received>,
}

impl NamedService for Nodes {
    const NAME: &'static str = "tenure.control.v1.Nodes";
}

impl Service<http::Request<Body>> for Nodes {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Self::Error>>;

    fn poll_ready(&mut self, _cx: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let session = Session(self.clone());
        Box::pin(async move {
            let codec = tonic_prost::ProstCodec::default();
            Ok(Grpc::new(codec).streaming(session, request).await)
        })
    }
}

struct Session(Nodes);

impl StreamingService<Up> for Session {
    type Response = Down;
    type ResponseStream = BoxStream<'static, Result<Down, Status>>;
    type Future = BoxFuture<'static, Result<Response<Self::ResponseStream>, Status>>;

    fn call(&mut self, request: Request<Streaming<Up>>) -> Self::Future {
        let Nodes { desired, recorder } = self.0.clone();
        Box::pin(async move {
            let mut ups = request.into_inner();
            // A control plane responds after it knows the node.
            let first = ups.message().await?.and_then(|up| up.message);
            let Some(up::Message::Hello(hello)) = first else {
                return Err(Status::invalid_argument("the first message is a Hello"));
            };
            recorder.send_modify(|received| received.hello = Some(hello));
            tokio::spawn(async move {
                while let Ok(Some(up)) = ups.message().await {
                    if let Some(up::Message::Report(report)) = up.message {
                        recorder.send_modify(|received| received.report = Some(report));
                    }
                }
            });
            Ok(Response::new(desired_messages(desired).boxed()))
        })
    }
}

fn desired_messages(desired: watch::Receiver<Option<Desired>>) -> impl futures::Stream<Item = Result<Down, Status>> {
    futures::stream::unfold(
        (desired, true),
        async |(mut desired, is_first): (watch::Receiver<_>, bool)| {
            if !is_first {
                desired.changed().await.ok()?;
            }
            let newest: Option<Desired> = desired.borrow_and_update().clone();
            let message = newest.map(down::Message::Desired);
            Some((Ok(Down { message }), (desired, false)))
        },
    )
}
