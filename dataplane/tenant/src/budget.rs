//! Limits within the process of a tenant: its connections, the memory that these use, and that of writes on their way to the log.
//! Guarantees a clear error, or a wait, long before the kernel would end the process. Protects no other tenant: the process does that.

mod handshakes;

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tenure_lobby::Closer;
use tokio::sync::Semaphore;

use self::handshakes::Handshakes;
use crate::messages::Settings;
use crate::quota::TenantQuotas;

/// Minimum limit of uncommitted effects, in bytes: as much as one busy shard keeps in flight.
const UNCOMMITTED_BYTES_MIN: usize = 8 << 20;

/// Maximum number of snapshots that one worker loads at the same time. Each load takes a thread, and a twelfth of the node's transfers.
const LOADS_MAX: usize = 4;

/// Maximum number of connections without a login that run between two looks of a worker at its sockets.
pub(crate) const STRANGER_TURNS_MAX: usize = 16;

/// Maximum number of changes of users that one worker has in flight.
const USER_CHANGES_MAX: usize = 2;

/// Memory of a shard's connections up to which none is closed for the excess of other shards.
pub(crate) const MEMORY_BYTES_GUARANTEED: usize = 256 << 10;

/// Limit that all threads of the process share.
#[derive(Debug)]
pub(crate) struct Limit {
    max: usize,
    taken: AtomicUsize,
}

/// Part of a limit that one worker, or one connection, has taken. Returned on drop.
#[derive(Debug)]
pub(crate) struct Share {
    limit: Arc<Limit>,
    own: Cell<usize>,
}

/// Limits of the process.
#[derive(Debug, Clone)]
pub(crate) struct Limits {
    /// Connections of clients that have logged in, and between replicas.
    connections: Arc<Limit>,
    /// Memory for connections, scripts and plugins.
    pub(crate) memory_bytes: Arc<Limit>,
    /// Effects that were applied to an image and have no verdict of the log yet.
    uncommitted_bytes: Arc<Limit>,
    /// Data that replicas have loaded beyond their limits.
    excess_bytes: Arc<Limit>,
    /// Connections that have ended, and whose clients may still send.
    pub(crate) closer: Closer,
}

/// Shares of one worker of a tenant.
#[derive(Debug)]
pub(crate) struct Budget {
    pub(crate) connections: Share,
    pub(crate) memory_bytes: Share,
    pub(crate) uncommitted_bytes: Share,
    pub(crate) excess_bytes: Share,
    pub(crate) quotas: Arc<TenantQuotas>,
    pub(crate) handshakes: Rc<Handshakes>,
    /// Permits to run a connection that has not logged in.
    pub(crate) stranger_turns: Arc<Semaphore>,
    /// Permits to load a snapshot.
    pub(crate) loads: Semaphore,
    /// Permit to check a snapshot before sleep. Separate, so that waking shards never wait for these checks.
    pub(crate) reload_checks: Semaphore,
    /// Permits to send a change of users to the control plane.
    pub(crate) user_changes: Semaphore,
}

impl Limit {
    fn new(max: usize) -> Arc<Self> {
        let taken = AtomicUsize::new(0);
        Arc::new(Self { max, taken })
    }

    /// Returns an empty share.
    pub(crate) fn share(self: &Arc<Self>) -> Share {
        let (limit, own) = (Arc::clone(self), Cell::new(0));
        Share { limit, own }
    }
}

impl Share {
    /// Whether all shares together exceed the limit.
    pub(crate) fn is_over(&self) -> bool {
        self.limit.taken.load(Ordering::Relaxed) > self.limit.max
    }

    /// Takes a further amount, unless that would exceed the limit.
    pub(crate) fn take(&self, amount: usize) -> Option<Self> {
        Some(self.take_anyway(amount)).filter(|share| !share.is_over())
    }

    /// Takes a further amount, whatever the limit.
    pub(crate) fn take_anyway(&self, amount: usize) -> Self {
        let share = self.limit.share();
        share.replace(0, amount);
        share
    }

    /// Returns the amount that can still be taken.
    pub(crate) fn available(&self) -> usize {
        self.limit.max.saturating_sub(self.limit.taken.load(Ordering::Relaxed))
    }

    pub(crate) fn max(&self) -> usize {
        self.limit.max
    }

    /// Changes the whole amount.
    pub(crate) fn set(&self, now: usize) {
        let before = self.own.get();
        if before != now {
            self.replace(before, now);
        }
    }

    /// Changes the amount used by one connection.
    pub(crate) fn replace(&self, before: usize, now: usize) {
        self.own.set(self.own.get().saturating_sub(before).saturating_add(now));
        // Wraps around if the amount decreases.
        self.limit.taken.fetch_add(now.wrapping_sub(before), Ordering::Relaxed);
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.set(0);
    }
}

impl Limits {
    /// Creates the limits. Uncommitted effects get half as much memory again as connections.
    pub(crate) fn new(settings: &Settings, excess_bytes_max: usize) -> Self {
        let memory_bytes_max = settings.clients_memory_bytes_max;
        Self {
            connections: Limit::new(settings.connections_max),
            memory_bytes: Limit::new(memory_bytes_max),
            uncommitted_bytes: Limit::new((memory_bytes_max / 2).max(UNCOMMITTED_BYTES_MIN)),
            excess_bytes: Limit::new(excess_bytes_max),
            closer: Closer::new(settings.seats),
        }
    }

    /// Number of seats in the lobby of tests.
    #[cfg(test)]
    pub(crate) const TEST_SEATS: usize = 100;

    /// Creates limits that no test reaches.
    #[cfg(test)]
    pub(crate) fn for_tests() -> Self {
        let none = || Limit::new(usize::MAX / 8);
        Self {
            connections: none(),
            memory_bytes: none(),
            uncommitted_bytes: none(),
            excess_bytes: none(),
            closer: Closer::new(Self::TEST_SEATS),
        }
    }
}

impl Budget {
    pub(crate) fn of(limits: &Limits, quotas: Arc<TenantQuotas>) -> Rc<Self> {
        Rc::new(Self {
            connections: limits.connections.share(),
            memory_bytes: limits.memory_bytes.share(),
            uncommitted_bytes: limits.uncommitted_bytes.share(),
            excess_bytes: limits.excess_bytes.share(),
            quotas,
            handshakes: Rc::new(Handshakes::new()),
            stranger_turns: Arc::new(Semaphore::new(STRANGER_TURNS_MAX)),
            loads: Semaphore::new(LOADS_MAX),
            reload_checks: Semaphore::new(1),
            user_changes: Semaphore::new(USER_CHANGES_MAX),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_workers_of_a_tenant_share_a_limit_and_return_their_parts_when_they_end() {
        let limit = Limit::new(1000);
        let (first, second) = (limit.share(), limit.share());
        first.set(900);
        assert!(second.take(101).is_none() && second.take(100).is_some());
        second.set(200);
        assert!(first.is_over());
        drop(first);
        assert_eq!(second.available(), 800);
    }
}
