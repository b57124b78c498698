//! Connection to a process of the platform.
//! Guarantees that nothing more is read from or written to a peer once its key is revoked. The expiry of a certificate, or the end of its
//! authority, closes no connection.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::{fmt, io};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::watch;
use tokio_rustls::TlsStream;

use crate::credentials::Current;
use crate::{Certificate, Fingerprint, Name};

/// Byte stream with mutual TLS.
pub struct Secured<S> {
    stream: TlsStream<S>,
    name: Name,
    key: Fingerprint,
    own: watch::Receiver<Arc<Current>>,
    is_revoked: bool,
}

impl<S> Secured<S> {
    /// Wraps a stream whose handshake has verified this certificate.
    pub(crate) fn new(
        peer: Certificate,
        stream: TlsStream<S>,
        mut own: watch::Receiver<Arc<Current>>,
    ) -> io::Result<Self> {
        own.mark_changed();
        let mut secured = Self {
            stream,
            name: peer
                .name
                .ok_or_else(|| refused("the certificate of the peer names no process of the platform"))?,
            key: peer.key.fingerprint(),
            own,
            is_revoked: false,
        };
        secured.check()?;
        Ok(secured)
    }

    /// Returns the name of the peer.
    pub const fn peer(&self) -> Name {
        self.name
    }

    /// Returns the hash of the peer's key.
    pub const fn peer_key(&self) -> Fingerprint {
        self.key
    }

    fn check(&mut self) -> io::Result<()> {
        // Also if the credentials were dropped.
        if self.own.has_changed().unwrap_or(true) {
            self.is_revoked |= self.own.borrow_and_update().grant.revokes(self.name, self.key);
        }
        match self.is_revoked {
            true => Err(refused("the certificate of the peer was revoked")),
            false => Ok(()),
        }
    }
}

fn refused(reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, reason)
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for Secured<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.check()?;
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Secured<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.check()?;
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check()?;
        Pin::new(&mut self.stream).poll_write_vectored(cx, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

impl<S> fmt::Debug for Secured<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "connection with {}", self.name)
    }
}
