//! Pool of something that the tenants of a node share, such as its files or its local ports.
//! Guarantees that no tenant takes all of it. A tenant may use up to 80 % of what other tenants leave (A. K. Choudhury and E. L. Hahne, "Dynamic
//! Queue Length Thresholds for Shared-Memory Packet Switches", IEEE/ACM Transactions on Networking, 1998).

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tenure_types::TenantId;

/// Maximum share of a tenant, as a multiple of the free amount.
const FREE_MULTIPLE_MAX: usize = 4;

/// Resource that tenants share.
#[derive(Debug)]
pub(crate) struct Pool {
    max: usize,
    /// Amount that each tenant can always have.
    guaranteed: usize,
    taken: Mutex<Taken>,
}

#[derive(Debug, Default)]
struct Taken {
    all: usize,
    tenants: BTreeMap<TenantId, usize>,
}

/// Part of a pool. Returned on drop.
#[derive(Debug)]
pub(crate) struct Share {
    pool: Arc<Pool>,
    tenant: TenantId,
    amount: usize,
}

impl Pool {
    pub(crate) fn new(max: usize, guaranteed: usize) -> Arc<Self> {
        let taken = Mutex::default();
        Arc::new(Self { max, guaranteed, taken })
    }

    /// Returns a further pool with the same guarantee, whose size is a function of this one's.
    pub(crate) fn resized(&self, max: impl FnOnce(usize) -> usize) -> Arc<Self> {
        Self::new(max(self.max), self.guaranteed)
    }

    /// Takes an amount, unless the tenant would exceed its share.
    pub(crate) fn take(self: &Arc<Self>, tenant: TenantId, amount: usize) -> Option<Share> {
        let mut taken = self.lock();
        (amount <= self.available_of(&taken, tenant)).then(|| {
            taken.all += amount;
            *taken.tenants.entry(tenant).or_default() += amount;
            let pool = Arc::clone(self);
            Share { pool, tenant, amount }
        })
    }

    /// Returns the amount that a tenant can still take.
    pub(crate) fn available(&self, tenant: TenantId) -> usize {
        self.available_of(&self.lock(), tenant)
    }

    fn available_of(&self, taken: &Taken, tenant: TenantId) -> usize {
        let own = taken.tenants.get(&tenant).copied().unwrap_or(0);
        // The free amount shrinks by what the tenant takes.
        let of_free = self.max.saturating_sub(taken.all).saturating_mul(FREE_MULTIPLE_MAX);
        (of_free.saturating_sub(own) / (FREE_MULTIPLE_MAX + 1)).max(self.guaranteed.saturating_sub(own))
    }

    /// Locks the amounts. A panic can't leave them half changed.
    fn lock(&self) -> MutexGuard<'_, Taken> {
        self.taken.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Share {
    pub(crate) const fn tenant(&self) -> TenantId {
        self.tenant
    }

    /// Moves a part of the amount to a new share.
    pub(crate) fn split(&mut self, amount: usize) -> Self {
        let (pool, tenant, amount) = (Arc::clone(&self.pool), self.tenant, amount.min(self.amount));
        self.amount -= amount;
        Self { pool, tenant, amount }
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        let mut taken = self.pool.lock();
        taken.all -= self.amount;
        let left = taken.tenants.remove(&self.tenant).filter(|own| *own > self.amount);
        taken.tenants.extend(left.map(|own| (self.tenant, own - self.amount)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tenant_that_takes_all_it_can_leaves_some_for_others_and_each_can_always_have_a_little() {
        let pool = Pool::new(1000, 16);
        let take_all = |tenant| Vec::from_iter(std::iter::from_fn(|| pool.take(TenantId::new(tenant), 1)));
        let taken = [1, 2, 3, 4, 5].map(take_all);
        assert_eq!(taken.each_ref().map(Vec::len), [800, 160, 32, 16, 16]);
        drop(taken);
        assert!(pool.lock().tenants.is_empty() && pool.available(TenantId::new(5)) == 800);
    }
}
