//! Connections of clients: endpoint, credentials and encryption.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use serde::Serialize;

/// Maximum time until a reply arrives.
pub(crate) const REPLY_TIMEOUT: Duration = Duration::from_secs(10);

/// Encryption of client connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Channel {
    Plain,
    Tls,
}

/// Address and credentials of a server.
#[derive(Debug, Clone)]
pub(crate) struct Endpoint {
    pub(crate) address: SocketAddr,
    /// Password of the user `default`. `None` if the server needs none.
    pub(crate) password: Option<String>,
    /// CA certificate of the server. `None` if clients connect without TLS.
    pub(crate) authority: Option<PathBuf>,
}

/// Bytes of a connection, with or without TLS.
pub(crate) trait Stream: Read + Write + Send {}
impl<S: Read + Write + Send> Stream for S {}

/// Connection of a client that has logged in.
pub(crate) struct Connection {
    pub(crate) stream: Box<dyn Stream>,
    /// Socket below the stream, for its options and for `poll`.
    pub(crate) socket: TcpStream,
}

impl Connection {
    /// Sends requests, and fails unless they get these replies.
    pub(crate) fn expect(&mut self, requests: &[u8], expected: &[u8]) -> Result<()> {
        self.stream.write_all(requests)?;
        self.stream.flush()?;
        let mut replies = vec![0; expected.len()];
        let read = self.stream.read_exact(&mut replies);
        ensure!(
            read.is_ok() && replies == expected,
            "the server replied {:?} ({read:?})",
            String::from_utf8_lossy(&replies).trim_end_matches('\0')
        );
        Ok(())
    }
}

impl Endpoint {
    /// Connects and logs in.
    pub(crate) fn connect(&self) -> Result<Connection> {
        let socket =
            TcpStream::connect(self.address).with_context(|| format!("could not connect to {}", self.address))?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(REPLY_TIMEOUT))?;
        let mut stream: Box<dyn Stream> = Box::new(socket.try_clone()?);
        if let Some(authority) = &self.authority {
            let mut roots = RootCertStore::empty();
            roots.add_parsable_certificates(CertificateDer::pem_file_iter(authority)?.flatten());
            let config = ClientConfig::builder_with_provider(Arc::new(tenure_identity::crypto_provider()))
                .with_safe_default_protocol_versions()?
                .with_root_certificates(roots)
                .with_no_client_auth();
            let client = ClientConnection::new(Arc::new(config), "localhost".try_into()?)?;
            stream = Box::new(StreamOwned::new(client, stream));
        }
        let mut connection = Connection { stream, socket };
        match &self.password {
            Some(password) => connection.expect(format!("AUTH {password}\r\n").as_bytes(), b"+OK\r\n")?,
            None => connection.expect(b"PING\r\n", b"+PONG\r\n")?,
        }
        Ok(connection)
    }

    /// Returns the command that runs redis-cli or redis-benchmark with this server.
    pub(crate) fn command(&self, program: &str) -> Command {
        let mut command = Command::new(program);
        // The user's password is for another server.
        command.args(self.flags()).env_remove("REDISCLI_AUTH");
        command
    }

    fn flags(&self) -> Vec<String> {
        let mut flags = vec!["-h".to_owned(), self.address.ip().to_string()];
        flags.extend(["-p".to_owned(), self.address.port().to_string()]);
        if let Some(password) = &self.password {
            flags.extend(["-a".to_owned(), password.clone()]);
        }
        if let Some(authority) = &self.authority {
            flags.extend([
                "--tls".to_owned(),
                "--cacert".to_owned(),
                authority.display().to_string(),
            ]);
        }
        flags
    }
}
