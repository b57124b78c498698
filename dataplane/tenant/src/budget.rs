//! Resources of a process: connections, the memory that these use, and that of writes on their way to the log.
//! Guarantees that no tenant takes all of them where several share a process, as they do the forwarded connections of a node.
//! A tenant may use up to 80 % of what other tenants leave, so there is always some left for
//! others (A. K. Choudhury and E. L. Hahne, "Dynamic Queue Length Thresholds for Shared-Memory Packet Switches", IEEE/ACM Transactions on
//! Networking, 1998). Connections that have not logged in belong to no tenant: they share a lobby.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};

use tenure_lobby::Closer;
use tenure_types::TenantId;
use tokio::sync::Semaphore;

use crate::quota::TenantQuotas;

/// Maximum share of a tenant, as a multiple of the free amount.
const FREE_MULTIPLE_MAX: usize = 4;

/// Resource that the tenants of a node share.
#[derive(Debug)]
pub struct Pool {
    max: usize,
    /// Amount that each tenant can always have.
    guaranteed: usize,
    taken: AtomicUsize,
    /// Amount taken by each tenant.
    tenants: Mutex<BTreeMap<TenantId, Weak<AtomicUsize>>>,
}

impl Pool {
    /// Creates a pool of this size, of which each tenant can always have the guaranteed amount.
    pub fn new(max: usize, guaranteed: usize) -> Arc<Self> {
        Arc::new(Self {
            max,
            guaranteed,
            taken: AtomicUsize::new(0),
            tenants: Mutex::default(),
        })
    }

    fn free(&self) -> usize {
        self.max.saturating_sub(self.taken.load(Ordering::Relaxed))
    }
}

/// Amount that a tenant has taken from a pool, on all threads.
#[derive(Debug, Clone)]
pub struct Account {
    pool: Arc<Pool>,
    taken: Arc<AtomicUsize>,
}

impl Account {
    /// Returns the account of a tenant.
    pub fn of(pool: &Arc<Pool>, tenant: TenantId) -> Self {
        let mut tenants = pool.tenants.lock().unwrap_or_else(PoisonError::into_inner);
        let taken = tenants.get(&tenant).and_then(Weak::upgrade).unwrap_or_else(|| {
            let taken = Arc::default();
            tenants.retain(|_, taken| taken.strong_count() > 0);
            tenants.insert(tenant, Arc::downgrade(&taken));
            taken
        });
        let pool = Arc::clone(pool);
        Self { pool, taken }
    }

    /// Takes an amount, unless the tenant would exceed its limit.
    pub fn take(&self, amount: usize) -> Option<Share> {
        Some(self.take_anyway(amount)).filter(|share| !share.is_over())
    }

    /// Takes an amount, whatever the limit.
    fn take_anyway(&self, amount: usize) -> Share {
        let share = Share::of(self.clone());
        share.replace(0, amount);
        share
    }
}

/// Part of a pool that one worker of a tenant, or one connection, has taken. Returned on drop.
#[derive(Debug)]
pub struct Share {
    account: Account,
    own: Cell<usize>,
}

impl Share {
    fn of(account: Account) -> Self {
        let own = Cell::new(0);
        Self { account, own }
    }

    /// Whether the tenant exceeds its limit, so that one of its connections must be closed.
    pub(crate) fn is_over(&self) -> bool {
        let Account { pool, taken } = &self.account;
        let of_free = pool.free().saturating_mul(FREE_MULTIPLE_MAX);
        taken.load(Ordering::Relaxed) > of_free.max(pool.guaranteed)
    }

    /// Takes a further amount for the same tenant, unless that would exceed its limit.
    pub(crate) fn take(&self, amount: usize) -> Option<Self> {
        self.account.take(amount)
    }

    /// Takes a further amount for the same tenant.
    pub(crate) fn take_anyway(&self, amount: usize) -> Self {
        self.account.take_anyway(amount)
    }

    /// Returns the amount that the tenant can still take.
    pub fn available(&self) -> usize {
        // The free amount shrinks by what the tenant takes.
        let of_free = self.account.pool.free().saturating_mul(FREE_MULTIPLE_MAX);
        of_free.saturating_sub(self.account.taken.load(Ordering::Relaxed)) / (FREE_MULTIPLE_MAX + 1)
    }

    /// Returns the amount that the tenant could have if others had nothing.
    pub(crate) fn max(&self) -> usize {
        self.account.pool.max / (FREE_MULTIPLE_MAX + 1) * FREE_MULTIPLE_MAX
    }

    /// Changes the whole amount.
    pub(crate) fn set(&self, now: usize) {
        let before = self.own.get();
        if before != now {
            self.replace(before, now);
        }
    }

    /// Changes the amount used by one of the tenant's connections.
    pub(crate) fn replace(&self, before: usize, now: usize) {
        self.own.set(self.own.get().saturating_sub(before).saturating_add(now));
        // Wraps around if the amount decreases, like the addition below.
        let change = now.wrapping_sub(before);
        self.account.taken.fetch_add(change, Ordering::Relaxed);
        self.account.pool.taken.fetch_add(change, Ordering::Relaxed);
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.replace(self.own.get(), 0);
    }
}

/// Pools of a process.
#[derive(Debug, Clone)]
pub struct Pools {
    /// Connections of clients that have logged in, and between nodes.
    pub connections: Arc<Pool>,
    /// Memory for connections, scripts and plugins.
    pub memory_bytes: Arc<Pool>,
    /// Effects that were applied to an image and have no verdict of the log yet.
    uncommitted_bytes: Arc<Pool>,
    /// Data that replicas have loaded beyond their limits.
    excess_bytes: Arc<Pool>,
    /// Connections that have ended, and whose clients may still send.
    pub closer: Closer,
}

/// Shares of one worker of a tenant.
#[derive(Debug)]
pub(crate) struct Budget {
    pub(crate) connections: Share,
    pub(crate) memory_bytes: Share,
    pub(crate) uncommitted_bytes: Share,
    pub(crate) excess_bytes: Share,
    pub(crate) quotas: Arc<TenantQuotas>,
    /// Permits to run a step of a handshake.
    pub(crate) handshakes: Arc<Semaphore>,
    /// Permits to load a snapshot.
    pub(crate) loads: Semaphore,
    /// Permit to check a snapshot before sleep. Separate, so that waking shards never wait for these checks.
    pub(crate) reload_checks: Semaphore,
    /// Permits to send a change of users to the control plane.
    pub(crate) user_changes: Semaphore,
}

/// Uncommitted effects that each tenant can always have, in bytes: as much as one busy shard keeps in flight.
const UNCOMMITTED_BYTES_GUARANTEED: usize = 8 << 20;

/// Maximum number of snapshots that one worker loads at the same time. Each load takes a thread, and a twelfth of the node's transfers.
const LOADS_MAX: usize = 4;

/// Maximum number of handshakes of one worker that wait for the node's signature. Each takes a thread.
const HANDSHAKES_MAX: usize = 4;

/// Maximum number of changes of users that one worker has in flight. All tenants share the connection to the control plane.
const USER_CHANGES_MAX: usize = 2;

/// Number of connections that each tenant can always have.
const CONNECTIONS_GUARANTEED: usize = 16;

/// Memory for connections that each tenant can always have.
pub(crate) const MEMORY_BYTES_GUARANTEED: usize = 256 << 10;

/// Memory of a connection that has not logged in, in bytes: what it may send and receive, and the buffers of TLS.
const SEAT_BYTES: usize = 128 << 10;

/// Limits of the number of seats in the lobby.
const SEATS_MIN: usize = 16;
const SEATS_MAX: usize = 8192;

impl Pools {
    /// Returns the number of seats in the lobby: a sixteenth of the connections, as long as they need no more than half as much memory again.
    pub fn seats(connections_max: usize, memory_bytes_max: usize) -> usize {
        let seats = (connections_max / 16).min(memory_bytes_max / 2 / SEAT_BYTES);
        seats.clamp(SEATS_MIN, SEATS_MAX)
    }

    /// Creates the pools, without the connections in the lobby. As many may linger. Uncommitted effects get half as much memory again.
    pub fn new(connections_max: usize, memory_bytes_max: usize) -> Self {
        let seats = Self::seats(connections_max, memory_bytes_max);
        Self {
            connections: Pool::new(connections_max.saturating_sub(2 * seats), CONNECTIONS_GUARANTEED),
            memory_bytes: Pool::new(memory_bytes_max, MEMORY_BYTES_GUARANTEED),
            uncommitted_bytes: Pool::new(memory_bytes_max / 2, UNCOMMITTED_BYTES_GUARANTEED),
            excess_bytes: Pool::new(0, 0),
            closer: Closer::new(seats),
        }
    }

    /// Lets replicas load so much beyond their limits, all together.
    pub(crate) fn with_excess(self, bytes_max: usize) -> Self {
        let excess_bytes = Pool::new(bytes_max, 0);
        Self { excess_bytes, ..self }
    }
}

impl Budget {
    pub(crate) fn of(pools: &Pools, tenant: TenantId, quotas: Arc<TenantQuotas>) -> Rc<Self> {
        let share = |pool| Share::of(Account::of(pool, tenant));
        Rc::new(Self {
            connections: share(&pools.connections),
            memory_bytes: share(&pools.memory_bytes),
            uncommitted_bytes: share(&pools.uncommitted_bytes),
            excess_bytes: share(&pools.excess_bytes),
            quotas,
            handshakes: Arc::new(Semaphore::new(HANDSHAKES_MAX)),
            loads: Semaphore::new(LOADS_MAX),
            reload_checks: Semaphore::new(1),
            user_changes: Semaphore::new(USER_CHANGES_MAX),
        })
    }

    /// Takes a connection, unless the tenant would exceed its limit.
    pub(crate) fn connect(self: &Rc<Self>) -> Option<Connected> {
        let connected = self.connect_anyway();
        (!self.connections.is_over()).then_some(connected)
    }

    /// Takes a connection, whatever the limit.
    pub(crate) fn connect_anyway(self: &Rc<Self>) -> Connected {
        self.connections.replace(0, 1);
        Connected(Rc::clone(self))
    }
}

/// Connection of a tenant. Returned to the pool on drop.
#[derive(Debug)]
pub(crate) struct Connected(Rc<Budget>);

impl Drop for Connected {
    fn drop(&mut self) {
        self.0.connections.replace(1, 0);
    }
}

#[cfg(any(test, feature = "testing"))]
impl Pools {
    /// Number of seats in the lobby of tests.
    pub const TEST_SEATS: usize = 100;

    /// Creates pools without limits for tenants.
    pub fn for_tests() -> Self {
        Self::with(usize::MAX / 8, usize::MAX / 8)
    }

    /// Creates pools of this size, without guarantees.
    pub fn with(connections: usize, memory_bytes: usize) -> Self {
        Self {
            connections: Pool::new(connections, 0),
            memory_bytes: Pool::new(memory_bytes, 0),
            uncommitted_bytes: Pool::new(memory_bytes / 2, 0),
            excess_bytes: Pool::new(memory_bytes, 0),
            closer: Closer::new(Self::TEST_SEATS),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn budget(pools: &Pools, tenant: u64) -> Rc<Budget> {
        Budget::of(pools, TenantId::new(tenant), Arc::default())
    }

    fn connect_all(budget: &Rc<Budget>) -> Vec<Connected> {
        std::iter::from_fn(|| budget.connect()).collect()
    }

    #[test]
    fn a_tenant_that_takes_all_it_can_leaves_some_for_others() {
        let pools = Pools::with(1000, 0);
        let (greedy, second, third) = (budget(&pools, 1), budget(&pools, 2), budget(&pools, 3));
        let taken = connect_all(&greedy);
        assert_eq!(taken.len(), 800);
        let (of_second, of_third) = (connect_all(&second), connect_all(&third));
        assert_eq!((of_second.len(), of_third.len()), (160, 32));
        drop(taken);
        assert!(second.connect().is_some() && third.connect().is_some());
    }

    #[test]
    fn several_workers_of_a_tenant_share_its_limit() {
        let pools = Pools::with(1000, 0);
        let workers = [budget(&pools, 1), budget(&pools, 1)];
        let taken: Vec<_> = workers.iter().flat_map(connect_all).collect();
        assert_eq!(taken.len(), 800);
    }

    #[test]
    fn each_tenant_can_always_have_a_few_connections() {
        let pools = Pools::new(100, 0);
        let greedy = budget(&pools, 1);
        let _all: Vec<_> = (0..100).map(|_| greedy.connect_anyway()).collect();
        assert_eq!(connect_all(&budget(&pools, 2)).len(), CONNECTIONS_GUARANTEED);
    }

    #[test]
    fn the_amount_of_a_tenant_is_free_after_its_last_worker_has_ended() {
        let pools = Pools::with(0, 1000);
        let budget = budget(&pools, 1);
        budget.memory_bytes.replace(0, 900);
        assert!(budget.memory_bytes.is_over());
        budget.memory_bytes.replace(900, 500);
        assert!(!budget.memory_bytes.is_over());
        drop(budget);
        assert_eq!(pools.memory_bytes.free(), 1000);
    }
}
