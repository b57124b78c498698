//! Connection to a cluster, for the built-in client and for `advise`: TCP, TLS and the login.
//! The password is sent only to a server whose certificate names the host of the cluster's URL, unless the cluster has no TLS.
//! Connecting and the login have a deadline. Replies need none, because commands such as `BLPOP` wait.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use bytes::BytesMut;
use clap::Args;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, ClientConnection, StreamOwned};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tenure_admin::Cluster;
use tenure_identity::{Certificate, client_config};
use tenure_program::failure::{Exit, Failure, OrHint};
use tenure_resp::{ReplyDecoder, ReplyLimits, Value, Version, encode_request};

use super::address::host_and_port;
use super::password;

/// Timeout of each step up to the login, and of [`Connection::ask`]. Longer than a failover, for which nodes hold new connections.
const TIMEOUT: Duration = Duration::from_secs(15);
/// Limits of a reply: as many elements as fit, and twice the depth that a script can return.
const LIMITS: ReplyLimits = ReplyLimits {
    bytes: 2 << 30,
    elements: 1 << 30,
    depth: u8::MAX,
};

/// Flags for the login to a cluster.
#[derive(Args)]
pub(super) struct LoginArguments {
    /// File that contains the password of the user. Default: the password in TENURE_PASSWORD, or a question at the terminal.
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// User to log in as.
    #[arg(long, value_name = "USER", default_value = "default")]
    pub(super) user: String,
    /// Client certificate, in PEM format. It logs in as the user that it names, unless a password is given.
    #[arg(long, value_name = "FILE", requires = "key")]
    cert: Option<PathBuf>,
    /// Private key of the client certificate, in PEM format.
    #[arg(long, value_name = "FILE", requires = "cert")]
    key: Option<PathBuf>,
}

/// Address and credentials of a cluster. Has no `Debug`, because of the password.
pub(super) struct Login {
    /// Host and port of the URL.
    pub(super) address: String,
    tls: Option<(Arc<ClientConfig>, ServerName<'static>)>,
    user: String,
    /// `None`: the certificate logs in.
    password: Option<String>,
}

pub(super) struct Connection {
    /// The socket of `stream`, for its timeout.
    socket: TcpStream,
    stream: Box<dyn Stream>,
    decoder: ReplyDecoder,
}

trait Stream: Read + Write {}
impl<T: Read + Write> Stream for T {}

impl LoginArguments {
    /// Returns the files of the client certificate and of its key.
    pub(super) fn certificate(&self) -> Option<(&Path, &Path)> {
        self.cert.as_deref().zip(self.key.as_deref())
    }

    /// Returns the password. Asks for it at a terminal, unless a certificate logs in.
    pub(super) fn password(&self) -> Result<Option<String>, Failure> {
        let file = self.password_file.as_deref();
        match self.certificate() {
            Some(_) => password::given(file),
            None => password::for_login(file).map(Some),
        }
    }
}

/// Returns the name to look up for a host. Names under `localhost` mean this machine (RFC 6761), which not all resolvers know.
pub(super) fn resolvable(host: &str) -> &str {
    if host.ends_with(".localhost") {
        "localhost"
    } else {
        host
    }
}

impl Login {
    pub(super) fn new(
        cluster: &Cluster,
        arguments: &LoginArguments,
        password: Option<String>,
    ) -> Result<Self, Failure> {
        let (host, port) = address(cluster)?;
        let tls = cluster.spec.tls.then(|| tls(cluster.ca_pem.as_deref(), host));
        let mut tls = tls
            .transpose()
            .or_hint("tenure cluster ca NAME prints the certificate")?;
        if let (Some((config, _)), Some(files)) = (&mut tls, arguments.certificate()) {
            show_certificate(Arc::make_mut(config), files)
                .or_hint("--cert needs a certificate of X.509 version 3, and --key its key, both in PEM format: see use/users.md in the book")?;
        }
        Ok(Self {
            address: format!("{host}:{port}"),
            tls,
            user: arguments.user.clone(),
            password,
        })
    }

    /// Connects to `host:port`, logs in, and selects a database.
    pub(super) fn connect(&self, address: &str, database: u32) -> Result<Connection, Failure> {
        let unreachable = |error: anyhow::Error| {
            let error = error.context(format!("could not connect to {address}"));
            Failure::new(
                error,
                "tenure status shows whether the cluster serves; if it does, check the network",
            )
        };
        let mut connection = self.open(address).map_err(unreachable)?;
        let mut require = |request: &[&str], hint: &str, exit| {
            let Value::Error(message) = connection.ask(request).map_err(unreachable)? else {
                return Ok(());
            };
            Err(Failure::new(anyhow!("{}", String::from_utf8_lossy(&message)), hint).with_exit(exit))
        };
        let hint =
            "check --user and the password; tenure user update CLUSTER USER --replace-password replaces a lost one";
        if let Some(password) = &self.password {
            require(&["AUTH", &self.user, password], hint, Exit::Auth)?;
        }
        if database != 0 {
            require(
                &["SELECT", &database.to_string()],
                "choose another database with -n",
                Exit::Usage,
            )?;
        }
        Ok(connection)
    }

    fn open(&self, address: &str) -> anyhow::Result<Connection> {
        // Redirections have IPv6 addresses without brackets.
        let (host, port) = address.rsplit_once(':').context("it has no port")?;
        let mut socket = Err(io::Error::from(ErrorKind::AddrNotAvailable));
        for resolved in (resolvable(host), port.parse::<u16>()?).to_socket_addrs()? {
            socket = socket.or_else(|_| TcpStream::connect_timeout(&resolved, TIMEOUT));
        }
        let socket = socket?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(TIMEOUT))?;
        let plain = socket.try_clone()?;
        let stream: Box<dyn Stream> = match self.tls.clone() {
            Some((config, name)) => Box::new(StreamOwned::new(ClientConnection::new(config, name)?, plain)),
            None => Box::new(plain),
        };
        Ok(Connection {
            socket,
            stream,
            decoder: ReplyDecoder::new(Version::Resp2, LIMITS),
        })
    }
}

impl Connection {
    pub(super) fn send(&mut self, request: &[impl AsRef<[u8]>]) -> anyhow::Result<()> {
        let mut bytes = BytesMut::new();
        encode_request(&Vec::from_iter(request.iter().map(AsRef::as_ref)), &mut bytes);
        Ok(self
            .stream
            .write_all(&bytes)
            .and_then(|()| self.stream.flush())
            .map_err(named)?)
    }

    /// Sends a request that doesn't wait for other clients, and returns its reply.
    pub(super) fn ask(&mut self, request: &[&str]) -> anyhow::Result<Value> {
        self.send(request)?;
        self.receive_within(Some(TIMEOUT))
    }

    /// Whether the server has closed a connection that awaits no reply. With TLS, the end begins with a message.
    pub(super) fn is_closed(&self) -> bool {
        let peeked = self
            .socket
            .set_nonblocking(true)
            .and_then(|()| self.socket.peek(&mut [0]));
        self.socket.set_nonblocking(false).is_err() || !peeked.is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
    }

    /// Waits for the next reply.
    pub(super) fn receive(&mut self) -> anyhow::Result<Value> {
        self.receive_within(None)
    }

    fn receive_within(&mut self, timeout: Option<Duration>) -> anyhow::Result<Value> {
        self.socket.set_read_timeout(timeout)?;
        let mut chunk = [0; 16 << 10];
        loop {
            if let Some(reply) = self.decoder.decode()? {
                return Ok(reply);
            }
            let count = match self.stream.read(&mut chunk) {
                Err(error) if error.kind() == ErrorKind::UnexpectedEof => 0,
                other => other.map_err(named)?,
            };
            ensure!(count > 0, "the server has closed the connection");
            self.decoder.input().extend_from_slice(&chunk[..count]);
        }
    }
}

/// Returns host and port of the cluster's URL.
pub(super) fn address(cluster: &Cluster) -> Result<(&str, &str), Failure> {
    let address = cluster.url.as_deref().and_then(host_and_port);
    address
        .with_context(|| format!("{}/{} has no address for clients", cluster.tenant, cluster.name))
        .or_hint("check the section [clients] in the configuration of the control plane")
}

/// Gives a timeout of a socket its name.
fn named(error: io::Error) -> io::Error {
    if error.kind() == ErrorKind::WouldBlock {
        ErrorKind::TimedOut.into()
    } else {
        error
    }
}

/// Makes the client show the certificate in the first file, whose key is in the second.
fn show_certificate(config: &mut ClientConfig, (certificate, key): (&Path, &Path)) -> anyhow::Result<()> {
    let unreadable = |path: &Path| format!("could not read {}", path.display());
    let chain = CertificateDer::pem_file_iter(certificate).and_then(Iterator::collect);
    let chain = chain.with_context(|| unreadable(certificate))?;
    let key = PrivateKeyDer::from_pem_file(key).with_context(|| unreadable(key))?;
    let certified = CertifiedKey::from_der(chain, key, config.crypto_provider())?;
    config.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(certified));
    Ok(())
}

/// Trusts these authorities, or else the public ones.
fn tls(ca_pem: Option<&str>, host: &str) -> anyhow::Result<(Arc<ClientConfig>, ServerName<'static>)> {
    let public = || {
        Ok(Vec::from_iter(
            rustls_native_certs::load_native_certs()
                .certs
                .iter()
                .flat_map(Certificate::from_der),
        ))
    };
    let authorities = ca_pem
        .map_or_else(public, Certificate::all_in)
        .context("the CA certificate of the cluster is invalid")?;
    Ok((client_config(&authorities)?, host.to_owned().try_into()?))
}
