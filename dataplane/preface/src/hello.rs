//! First bytes of a client: the ClientHello of TLS, with the name of the cluster.
//! Guarantees that at most 16 KiB are read, and that none of them is lost.

use bytes::BufMut;
use rustls::server::Acceptor;

/// Maximum size of a ClientHello. Usual ones have 300 to 2,000 bytes.
const HELLO_BYTES_MAX: usize = 16 << 10;

/// First byte of a TLS handshake.
const TLS_HANDSHAKE: u8 = 22;

/// First bytes of a client.
#[derive(Debug, Default)]
pub struct Hello {
    /// All bytes that were read.
    pub bytes: Vec<u8>,
    /// Whether the bytes are a complete ClientHello. The client then sends nothing else before it gets an answer.
    pub is_tls: bool,
    /// Server name in lower case, if the client sent one.
    pub server_name: Option<String>,
}

/// Error for bytes that begin like TLS, but are no valid ClientHello.
#[derive(Debug, thiserror::Error)]
#[error("the ClientHello is invalid")]
pub struct InvalidHello {
    /// TLS alert for the client. May be empty.
    pub alert: Vec<u8>,
}

/// Parser of the first bytes of one client.
#[derive(Default)]
pub struct HelloParser {
    acceptor: Acceptor,
    bytes: Vec<u8>,
    /// Number of bytes that the acceptor has.
    parsed: usize,
}

impl HelloParser {
    /// Returns the buffer for the next bytes. It has no space after 16 KiB.
    pub fn buffer(&mut self) -> impl BufMut {
        let missing = HELLO_BYTES_MAX - self.bytes.len();
        (&mut self.bytes).limit(missing)
    }

    /// Parses the bytes that were added to the buffer. `None`: more are needed. After any other result the parser is of no use.
    pub fn parse(&mut self) -> Result<Option<Hello>, InvalidHello> {
        let Some(first) = self.bytes.first() else {
            return Ok(None);
        };
        let is_tls = *first == TLS_HANDSHAKE;
        let mut server_name = None;
        if is_tls {
            let mut fresh = self.bytes.get(self.parsed..).unwrap_or_default();
            self.parsed = self.bytes.len();
            while !fresh.is_empty() {
                let read = self.acceptor.read_tls(&mut fresh);
                read.map_err(|_| InvalidHello { alert: Vec::new() })?;
            }
            match self.acceptor.accept() {
                Ok(None) => return Ok(None),
                Ok(Some(accepted)) => server_name = accepted.client_hello().server_name().map(str::to_owned),
                Err((_, mut pending)) => {
                    let mut alert = Vec::new();
                    // Writing to memory doesn't fail.
                    let _ = pending.write_all(&mut alert);
                    return Err(InvalidHello { alert });
                }
            }
        }
        Ok(Some(Hello {
            bytes: std::mem::take(&mut self.bytes),
            is_tls,
            server_name,
        }))
    }
}
