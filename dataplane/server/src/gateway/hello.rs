//! Reads the first bytes of a client from its socket. Leaves to the caller the deadline.

use std::io;

use tenure_preface::{Hello, HelloParser};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::client::STUCK_AFTER;

/// Reads the first bytes. Fails if the client disconnects or sends an invalid ClientHello. Returns no bytes for a client that may be
/// [stuck](STUCK_AFTER), which only the primary can help.
pub(super) async fn read(client: &TcpStream) -> io::Result<Hello> {
    if timeout(STUCK_AFTER, client.peek(&mut [0])).await.is_err() {
        return Ok(Hello::default());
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
