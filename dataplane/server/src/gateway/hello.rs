//! Reads the first bytes of a client from its socket. Leaves to the caller the deadline.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tenure_preface::{Balanced, Hello, HelloParser};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

/// Time after which a client that has sent nothing is forwarded anyway. Without TLS and a password, it may be idle for any time.
const SILENT_AFTER: Duration = Duration::from_secs(2);

/// Interval between two looks at an incomplete header. Load balancers send theirs in one piece.
const PEEK_INTERVAL: Duration = Duration::from_millis(20);

/// TLS alert `unrecognized_name`: a fatal alert in a record of its own.
const UNRECOGNIZED_NAME: [u8; 7] = [21, 3, 3, 0, 2, 2, 112];

/// Reads the PROXY header of a load balancer, and no byte more. Returns the client, if there is a header that names one.
pub(super) async fn read_balanced(socket: &mut TcpStream) -> io::Result<Option<SocketAddr>> {
    let mut first = vec![0; Balanced::BYTES_MAX];
    while let Ok(Ok(arrived @ 1..)) = timeout(SILENT_AFTER, socket.peek(&mut first)).await {
        match Balanced::parse(&first[..arrived]) {
            Balanced::Absent => break,
            Balanced::Incomplete => sleep(PEEK_INTERVAL).await,
            Balanced::Invalid => return Err(io::ErrorKind::InvalidData.into()),
            Balanced::Header { bytes, client } => return socket.read_exact(&mut first[..bytes]).await.map(|_| client),
        }
    }
    Ok(None)
}

/// Reads the first bytes. Fails if the client disconnects or sends an invalid ClientHello. Returns no bytes for a client that is
/// [silent](SILENT_AFTER). The error is `NotConnected` if it has left without a byte.
pub(crate) async fn read(client: &TcpStream) -> io::Result<Hello> {
    match timeout(SILENT_AFTER, client.peek(&mut [0])).await {
        Err(_) => return Ok(Hello::default()),
        Ok(Ok(0) | Err(_)) => return Err(io::ErrorKind::NotConnected.into()),
        Ok(Ok(_)) => {}
    }
    let mut parser = HelloParser::default();
    loop {
        client.readable().await?;
        match client.try_read_buf(&mut parser.buffer()) {
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => continue,
            Err(error) => return Err(error),
            Ok(_) => {}
        }
        match parser.parse() {
            Ok(None) => {}
            Ok(Some(hello)) => return Ok(hello),
            Err(error) => {
                // The buffer of a new socket has space. Otherwise the client just sees the end.
                let _ = client.try_write(&error.alert);
                return Err(io::Error::new(io::ErrorKind::InvalidData, error));
            }
        }
    }
}

/// Tells a TLS client that its server name leads to no cluster.
pub(crate) async fn refuse_name(client: &mut TcpStream, hello: &Hello) {
    if hello.is_tls {
        // The buffer of a new socket has space.
        let _ = client.write_all(&UNRECOGNIZED_NAME).await;
    }
}
