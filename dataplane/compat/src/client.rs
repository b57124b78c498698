//! Connection to one of the compared servers.
//! A failed connection is an outcome to be compared. The next command opens a new connection.

use std::fmt;
use std::io::{BufReader, Error, ErrorKind, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::frame::Frame;
use crate::report::Protocol;
use crate::script::Rule;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Longer than the deadline of Tenure for a reply, so that a slow disk is reported by the server or not at all.
const REPLY_TIMEOUT: Duration = Duration::from_secs(30);

/// Address and credentials of a server to compare. Connections don't use TLS.
#[derive(Debug, Clone)]
pub struct Target {
    /// Address of the server.
    pub address: SocketAddr,
    /// User name; `None` is the default user.
    pub user: Option<String>,
    /// Password; `None` skips the login.
    pub password: Option<String>,
}

impl Target {
    /// Creates a target without credentials.
    pub fn open(address: SocketAddr) -> Self {
        Self {
            address,
            user: None,
            password: None,
        }
    }
}

/// Outcome of a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// Reply of the server.
    Reply(Frame),
    /// Sent without waiting for a reply.
    Sent,
    /// The server closed the connection instead of replying.
    Closed,
    /// No reply arrived before the timeout.
    TimedOut,
    /// The reply violates the protocol.
    Malformed(String),
}

impl Outcome {
    fn of(error: &Error) -> Self {
        const CLOSED: [ErrorKind; 4] = [
            ErrorKind::UnexpectedEof,
            ErrorKind::ConnectionReset,
            ErrorKind::ConnectionAborted,
            ErrorKind::BrokenPipe,
        ];
        let kind = error.kind();
        if CLOSED.contains(&kind) {
            Self::Closed
        } else if [ErrorKind::WouldBlock, ErrorKind::TimedOut].contains(&kind) {
            Self::TimedOut
        } else {
            Self::Malformed(error.to_string())
        }
    }

    pub(crate) fn agrees(&self, other: &Self, rule: Rule) -> bool {
        match (self, other) {
            (Self::Reply(one), Self::Reply(other)) => one.agrees(other, rule),
            (Self::Sent, Self::Sent) | (Self::Closed, Self::Closed) => true,
            // Two timeouts or two malformed replies don't show that the servers agree.
            _ => false,
        }
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Reply(frame) => frame.fmt(f),
            Self::Sent => f.write_str("sent without waiting for a reply"),
            Self::Closed => f.write_str("the connection was closed"),
            Self::TimedOut => write!(f, "no reply within {REPLY_TIMEOUT:?}"),
            Self::Malformed(error) => f.write_str(error),
        }
    }
}

/// An open connection.
#[derive(Debug)]
pub(crate) struct Client {
    stream: BufReader<TcpStream>,
}

impl Client {
    /// Connects, logs in and selects the version of the protocol.
    pub(crate) fn connect(target: &Target, protocol: Protocol) -> Result<Self> {
        let address = target.address;
        let stream = TcpStream::connect_timeout(&address, CONNECT_TIMEOUT)
            .with_context(|| format!("cannot connect to {address}"))?;
        stream.set_read_timeout(Some(REPLY_TIMEOUT))?;
        stream.set_write_timeout(Some(REPLY_TIMEOUT))?;
        stream.set_nodelay(true)?;
        let mut client = Self {
            stream: BufReader::new(stream),
        };
        if let Some(password) = &target.password {
            let mut login = vec!["AUTH"];
            login.extend(target.user.as_deref());
            login.push(password);
            client
                .must(&login)
                .with_context(|| format!("cannot log in at {address}"))?;
        }
        if protocol == Protocol::Resp3 {
            client
                .must(&["HELLO", "3"])
                .with_context(|| format!("cannot select RESP3 at {address}"))?;
        }
        Ok(client)
    }

    /// Runs a command that must succeed. The error does not contain the arguments, because they may be secret.
    pub(crate) fn must(&mut self, args: &[&str]) -> Result<Frame> {
        let words: Vec<Vec<u8>> = args.iter().map(|arg| arg.as_bytes().to_vec()).collect();
        self.send(&words)?;
        let reply = Frame::read(&mut self.stream)?;
        ensure!(
            !reply.is_error(),
            "{} was answered: {reply}",
            args.first().unwrap_or(&"")
        );
        Ok(reply)
    }

    /// Sends a command and waits for its outcome.
    pub(crate) fn call(&mut self, args: &[Vec<u8>]) -> Outcome {
        match self.send(args) {
            Ok(()) => self.receive(),
            Err(error) => Outcome::of(&error),
        }
    }

    /// Waits for the outcome of the oldest command without a reply.
    pub(crate) fn receive(&mut self) -> Outcome {
        match Frame::read(&mut self.stream) {
            Ok(frame) => Outcome::Reply(frame),
            Err(error) => Outcome::of(&error),
        }
    }

    /// Sends a command without waiting for a reply. If the server replies after all, the next command reads that reply.
    pub(crate) fn call_silently(&mut self, args: &[Vec<u8>]) -> Outcome {
        match self.send(args) {
            Ok(()) => Outcome::Sent,
            Err(error) => Outcome::of(&error),
        }
    }

    fn send(&mut self, args: &[Vec<u8>]) -> std::io::Result<()> {
        self.write(&request(args))
    }

    /// Sends encoded commands.
    pub(crate) fn write(&mut self, requests: &[u8]) -> std::io::Result<()> {
        self.stream.get_mut().write_all(requests)
    }
}

/// Encodes a command.
pub(crate) fn request(args: &[Vec<u8>]) -> Vec<u8> {
    let mut request = format!("*{}\r\n", args.len()).into_bytes();
    for arg in args {
        request.extend_from_slice(format!("${}\r\n", arg.len()).as_bytes());
        request.extend_from_slice(arg);
        request.extend_from_slice(b"\r\n");
    }
    request
}
