//! Connection to one server, without a client library that waits, retries or redirects.
//! Sends one request at a time, and returns its reply or an error before a timeout.

use std::net::SocketAddr;
use std::time::Duration;
use std::{fmt, io};

use anyhow::Result;
use bytes::BytesMut;
use rustls_pki_types::ServerName;
use tenure_identity::{Certificate, client_config};
use tenure_resp::{ReplyDecoder, ReplyLimits, Value, Version, encode_request};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

/// Timeout of replies. Longer than a new primary holds them until the previous lease has expired.
pub const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// Limits of a reply.
const LIMITS: ReplyLimits = ReplyLimits {
    bytes: 64 << 10,
    elements: 64 << 10,
    depth: 32,
};

/// Opens connections to one server.
#[derive(Clone)]
pub struct Dial {
    address: SocketAddr,
    /// TLS, and the password of the user `default`.
    login: Option<(TlsConnector, String)>,
    /// Name in the TLS handshake.
    name: ServerName<'static>,
}

/// Connection to one server.
pub struct Connection(Box<dyn Stream>);

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

impl Dial {
    /// Connects with TLS, trusts the authorities in `ca_pem`, and logs in as `default`.
    pub fn tls(address: SocketAddr, ca_pem: &str, password: &str) -> Result<Self> {
        let tls = TlsConnector::from(client_config(&Certificate::all_in(ca_pem)?)?);
        let login = Some((tls, password.to_owned()));
        Ok(Self {
            login,
            ..Self::plain(address)
        })
    }

    /// Connects without TLS and without a password.
    pub fn plain(address: SocketAddr) -> Self {
        let name = ServerName::IpAddress(address.ip().into());
        Self {
            address,
            login: None,
            name,
        }
    }

    /// Sends this name in the TLS handshake, and expects it in the certificate.
    pub fn named(self, name: &str) -> Result<Self> {
        let name = name.to_owned().try_into()?;
        Ok(Self { name, ..self })
    }

    /// Connects and logs in. Fails after `within`.
    pub async fn connect(&self, within: Duration) -> io::Result<Connection> {
        let connecting = async {
            let stream = TcpStream::connect(self.address).await?;
            stream.set_nodelay(true)?;
            let Some((tls, password)) = &self.login else {
                return Ok(Connection(Box::new(stream)));
            };
            let mut connection = Connection(Box::new(tls.connect(self.name.clone(), stream).await?));
            let reply = connection.ask(&["AUTH", password]).await?;
            if matches!(reply, Value::Simple(_)) {
                Ok(connection)
            } else {
                Err(io::Error::other(format!("unexpected reply to AUTH: {reply:?}")))
            }
        };
        timeout(within, connecting).await?
    }
}

impl Connection {
    /// Sends a request and waits for its reply, which may be an error of the server. After any other error, the connection must not be
    /// used any more, because the reply may still arrive.
    pub async fn ask(&mut self, words: &[impl AsRef<[u8]>]) -> io::Result<Value> {
        let mut request = BytesMut::new();
        encode_request(&Vec::from_iter(words.iter().map(AsRef::as_ref)), &mut request);
        timeout(RESPONSE_TIMEOUT, self.exchange(&request)).await?
    }

    async fn exchange(&mut self, request: &[u8]) -> io::Result<Value> {
        self.0.write_all(request).await?;
        self.0.flush().await?;
        let mut decoder = ReplyDecoder::new(Version::Resp2, LIMITS);
        while self.0.read_buf(decoder.input()).await? > 0 {
            if let Some(reply) = decoder.decode().map_err(io::Error::other)? {
                return Ok(reply);
            }
        }
        Err(io::ErrorKind::UnexpectedEof.into())
    }
}

impl fmt::Debug for Dial {
    /// Leaves out the password.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Dial").field(&self.address).finish_non_exhaustive()
    }
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Connection").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Asks a server that sends these bytes one by one, and then closes the connection.
    async fn answered(reply: &str) -> io::Result<Value> {
        let (ours, mut theirs) = tokio::io::duplex(1);
        let server = async move {
            let mut request = *b"*1\r\n$4\r\nPING\r\n";
            theirs.read_exact(&mut request).await.unwrap();
            theirs.write_all(reply.as_bytes()).await.unwrap();
        };
        let mut connection = Connection(Box::new(ours));
        tokio::join!(connection.ask(&["PING"]), server).0
    }

    #[tokio::test]
    async fn only_a_complete_reply_counts() {
        assert_eq!(answered(":162\r\n").await.unwrap(), Value::Integer(162));
        for half in ["", ":16", "+OK\r"] {
            assert!(answered(half).await.is_err(), "{half:?}");
        }
    }
}
