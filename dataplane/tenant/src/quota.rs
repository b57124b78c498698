//! Quotas that data nodes enforce: the connections of a tenant, its requests per second, and the bytes per second that these write to the log.
//! They hold for all nodes together. Each node reports the load of its tenants, learns from the control plane what they have on the others,
//! and allows its fair share. Guarantees that no request waits for the control plane: without one, each node allows the whole quota.
//! Leaves to the connection what happens to a client above a quota.

mod rate;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tenure_types::{BootTime, Quota, QuotaUse, TenantLoad, TenantSpec, fair_share};

use self::rate::Rate;

/// Quotas of one tenant on this node.
#[derive(Debug, Default)]
pub(crate) struct TenantQuotas {
    pub(crate) requests: Rate,
    pub(crate) log_bytes: Rate,
    connections: AtomicU64,
    known: Mutex<Known>,
}

/// Facts from the control plane.
#[derive(Debug, Default)]
struct Known {
    spec: TenantSpec,
    /// Load of the tenant on each other node that has some.
    elsewhere: Vec<TenantLoad>,
}

impl TenantQuotas {
    /// Applies the settings of the tenant.
    pub(crate) fn set(&self, spec: TenantSpec, now: BootTime) {
        self.change(now, |known| known.spec = spec);
    }

    /// Counts a client that has logged in, unless the quota is reached. `follows_primary`: whether it may have been counted on another node,
    /// which it has just left.
    pub(crate) fn connect(self: &Arc<Self>, follows_primary: bool) -> Result<Counted, QuotaUse> {
        // Locked until the client is counted, because other workers count theirs, too.
        let known = lock(&self.known);
        let own = self.connections.load(Ordering::Relaxed);
        let reached = known.quota_use(Quota::Connections, own, |load| load.connections);
        if if follows_primary { own } else { reached.used } >= reached.max {
            return Err(reached);
        }
        self.connections.fetch_add(1, Ordering::Relaxed);
        Ok(Counted(Arc::clone(self)))
    }

    /// Returns the use of [`Quota::LogBytes`], or of [`Quota::Requests`] for any other.
    pub(crate) fn rate_use(&self, quota: Quota, now: BootTime) -> QuotaUse {
        let of = |load: &TenantLoad| match quota == Quota::LogBytes {
            true => load.log_bytes_per_second,
            false => load.requests_per_second,
        };
        let own = of(&self.load(0, now));
        lock(&self.known).quota_use(quota, own, of)
    }

    /// Returns the load of the tenant on this node.
    pub(crate) fn load(&self, tenant: u64, now: BootTime) -> TenantLoad {
        TenantLoad {
            tenant,
            connections: self.connections.load(Ordering::Relaxed),
            requests_per_second: self.requests.measure(now),
            log_bytes_per_second: self.log_bytes.measure(now),
        }
    }

    /// Replaces the loads on the other nodes.
    pub(crate) fn set_elsewhere(&self, loads: Vec<TenantLoad>, now: BootTime) {
        self.change(now, |known| known.elsewhere = loads);
    }

    /// Changes what is known, and gives each rate the share of this node.
    fn change(&self, now: BootTime, change: impl FnOnce(&mut Known)) {
        let mut known = lock(&self.known);
        change(&mut known);
        let share = |max, of: fn(&TenantLoad) -> u64| fair_share(max, known.elsewhere.iter().map(of).collect());
        let requests = share(known.spec.requests_per_second_max, |load| load.requests_per_second);
        let log_bytes = share(known.spec.log_bytes_per_second_max, |load| load.log_bytes_per_second);
        self.requests.set(requests, now);
        self.log_bytes.set(log_bytes, now);
    }
}

impl Known {
    fn quota_use(&self, quota: Quota, own: u64, of: impl Fn(&TenantLoad) -> u64) -> QuotaUse {
        let (max, used) = (
            self.spec.quota(quota),
            self.elsewhere.iter().map(of).fold(own, u64::saturating_add),
        );
        QuotaUse { quota, max, used }
    }
}

/// Connection that counts against a quota until it is dropped.
#[derive(Debug)]
pub(crate) struct Counted(Arc<TenantQuotas>);

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.connections.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Locks a state that a panic can't leave half changed.
fn lock<T>(state: &Mutex<T>) -> MutexGuard<'_, T> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}
