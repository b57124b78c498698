//! Tests of the first messages of real clients.

use std::io::Write;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use tenure_types::NodeId;
use tokio::io::{AsyncWriteExt, DuplexStream};
use tonic::transport::Channel;

use super::*;
use crate::generated::log_client::LogClient;
use crate::transport::tests::credentials;
use crate::transport::{Dial, Timeouts, Transport, TransportError};

/// Dialer whose connections lead to the test.
struct ToTest(mpsc::UnboundedSender<DuplexStream>);

impl Dial for ToTest {
    fn dial(&self, _address: &str) -> BoxFuture<'static, io::Result<Box<dyn Io>>> {
        let (here, there) = tokio::io::duplex(1 << 16);
        self.0.send(there).unwrap();
        std::future::ready(Ok(Box::new(here) as Box<dyn Io>)).boxed()
    }
}

/// Returns the purpose that the server detects for a client's connection.
async fn purpose(channel: impl FnOnce(&Transport) -> Result<Channel, TransportError>) -> Purpose {
    let timeouts = Timeouts {
        connect: Duration::from_secs(10),
        silence: Duration::from_secs(10),
    };
    let (to, mut dialled) = mpsc::unbounded_channel();
    let transport = Transport::new(Arc::new(ToTest(to)), Some(credentials()), timeouts);
    let mut client = LogClient::new(channel(&transport).unwrap());
    let asking = tokio::spawn(async move { client.status(tenure_wire::log_v1::StatusRequest {}).await });
    let there = dialled.recv().await.unwrap();
    let (purpose, mut connection) = read_purpose(Box::new(there)).await.unwrap();
    let mut first = [0; 1];
    connection.read_exact(&mut first).await.unwrap();
    assert_eq!(first, [22], "the server gets the whole handshake");
    asking.abort();
    purpose
}

#[tokio::test]
async fn connections_declare_whether_they_are_for_catching_up() {
    let node = NodeId::new(1);
    let catching_up =
        purpose(|transport| transport.channel_for(crate::transport::Traffic::CatchingUp, node, "log:1")).await;
    assert_eq!(catching_up, Purpose::CatchingUp);
    let other = purpose(|transport| transport.channel(node, "log:1")).await;
    assert_eq!(other, Purpose::Other);
}

#[tokio::test]
async fn an_invalid_handshake_is_passed_on_to_the_server() {
    let (here, mut there) = tokio::io::duplex(1 << 16);
    there.write_all(b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
    let (purpose, mut connection) = read_purpose(Box::new(here)).await.unwrap();
    let mut received = [0; 5];
    connection.read_exact(&mut received).await.unwrap();
    assert_eq!((purpose, &received), (Purpose::Other, b"GET /"));
    drop(there);
    assert!(
        read_purpose(Box::new(connection)).await.is_ok(),
        "the rest of the request"
    );
}

#[test]
fn a_transferred_socket_does_not_need_the_runtime_that_accepted_it() {
    let new_runtime = || runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let (accepts, serves) = (new_runtime(), new_runtime());
    let listener = net::TcpListener::bind("127.0.0.1:0").unwrap();
    let mut caller = net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    caller.write_all(b"no handshake").unwrap();
    let (socket, _) = listener.accept().unwrap();
    socket.set_nonblocking(true).unwrap();
    let handed_over = accepts.block_on(async {
        let socket = TcpStream::from_std(socket).unwrap();
        let (_, connection) = read_purpose(Box::new(socket)).await.unwrap();
        DetachedConnection::of(connection).unwrap()
    });
    drop(accepts);
    caller.write_all(b", and more").unwrap();
    let received = serves.block_on(async {
        let mut io = handed_over.take().unwrap();
        let mut received = [0; 22];
        io.read_exact(&mut received).await.unwrap();
        received
    });
    assert_eq!(&received, b"no handshake, and more");
}
