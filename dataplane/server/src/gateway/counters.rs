//! Numbers about forwarded clients, for metrics. Shared by all threads of the gateway.

use std::sync::atomic::{AtomicU64, Ordering};

/// Numbers about forwarded clients.
#[derive(Debug, Default)]
pub(crate) struct Counters {
    /// Current number of forwarded connections.
    connections: AtomicU64,
    /// Bytes that were forwarded, in both directions.
    bytes: AtomicU64,
    refused: [AtomicU64; Refusal::ALL.len()],
}

/// Reason for closing a client that was not forwarded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// The client sent no complete ClientHello in time, or others needed its place.
    NoHello,
    /// The client sent no server name to the shared port.
    NoName,
    /// No cluster has this server name or port.
    UnknownName,
    /// The tenant has too many connections here.
    Limit,
    /// The primary could not be reached in time, before the client gave up, or before others needed its place.
    NoPrimary,
}

impl Refusal {
    pub(crate) const ALL: [Self; 5] = [
        Self::NoHello,
        Self::NoName,
        Self::UnknownName,
        Self::Limit,
        Self::NoPrimary,
    ];

    /// Returns the value of the label `reason`.
    pub(crate) fn label(self) -> &'static str {
        match self {
            Self::NoHello => "no-hello",
            Self::NoName => "no-name",
            Self::UnknownName => "unknown-name",
            Self::Limit => "limit",
            Self::NoPrimary => "no-primary",
        }
    }
}

impl Counters {
    pub(crate) fn connections(&self) -> u64 {
        self.connections.load(Ordering::Relaxed)
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn refused(&self, reason: Refusal) -> u64 {
        self.refused[reason as usize].load(Ordering::Relaxed)
    }

    pub(super) fn refuse(&self, reason: Refusal) {
        self.refused[reason as usize].fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn forward(&self, bytes: u64) {
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Counts a connection until the returned value is dropped.
    pub(super) fn connect(&self) -> Connection<'_> {
        self.connections.fetch_add(1, Ordering::Relaxed);
        Connection(&self.connections)
    }
}

/// Counted connection.
pub(super) struct Connection<'a>(&'a AtomicU64);

impl Drop for Connection<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}
