//! Limit for the pending calls and their bytes.
//! Every permit is returned when it is dropped. The number of calls never exceeds the limit. Their bytes may exceed
//! theirs by less than one large call plus a quarter. A large call gets a permit as easily as others, and a small one
//! more easily. A tenant gets no permit once it has more than is free, so some always remain for the others.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tenure_types::TenantId;

/// Maximum size of a small call. Small calls may exceed the byte limit by a quarter.
const SMALL_BYTES: usize = 64 << 10;

/// Limit for calls and their bytes.
#[derive(Debug)]
pub(super) struct CallLimit {
    used: Mutex<Used>,
    calls_max: usize,
    bytes_max: usize,
}

#[derive(Debug, Default)]
struct Used {
    all: Amount,
    /// Tenants without calls have no entry.
    tenants: BTreeMap<TenantId, Amount>,
}

#[derive(Debug, Default)]
struct Amount {
    calls: usize,
    bytes: usize,
}

/// Permit for one call, returned when it is dropped.
#[derive(Debug)]
pub(super) struct CallPermit {
    limit: Arc<CallLimit>,
    tenant: Option<TenantId>,
    bytes: usize,
}

impl CallLimit {
    pub(super) fn new(calls_max: usize, bytes_max: usize) -> Arc<Self> {
        Arc::new(Self {
            used: Mutex::default(),
            calls_max,
            bytes_max,
        })
    }

    /// Takes a permit for a call of this size, or returns `None` if the limit is reached. Below the limit a call of any
    /// size gets one. Otherwise small calls would take all capacity as soon as it is free, and there would never be
    /// enough for a large one.
    pub(super) fn take(self: &Arc<Self>, bytes: usize) -> Option<CallPermit> {
        self.take_for(None, bytes)
    }

    /// Same as [`take`](Self::take), within the part of a tenant.
    pub(super) fn take_for(self: &Arc<Self>, tenant: Option<TenantId>, bytes: usize) -> Option<CallPermit> {
        let mut used = self.lock();
        let Used { all, tenants } = &mut *used;
        let own = tenant.and_then(|tenant| tenants.get(&tenant));
        if !self.fits(all, own.unwrap_or(&Amount::default()), bytes) {
            return None;
        }
        let own = tenant.map(|tenant| tenants.entry(tenant).or_default());
        for amount in own.into_iter().chain([all]) {
            amount.calls += 1;
            amount.bytes += bytes;
        }
        drop(used);
        Some(CallPermit {
            limit: Arc::clone(self),
            tenant,
            bytes,
        })
    }

    /// Whether a call of this size would get a permit now.
    pub(super) fn has_capacity(&self, bytes: usize) -> bool {
        self.fits(&self.lock().all, &Amount::default(), bytes)
    }

    /// Whether the calls with a permit are together larger than a small one.
    pub(super) fn has_bulk(&self) -> bool {
        self.lock().all.bytes > SMALL_BYTES
    }

    fn fits(&self, all: &Amount, own: &Amount, bytes: usize) -> bool {
        // Small calls still get a permit while large ones take all capacity as soon as it is free.
        let more = if bytes <= SMALL_BYTES { self.bytes_max / 4 } else { 0 };
        all.calls + own.calls < self.calls_max && all.bytes + own.bytes < self.bytes_max.saturating_add(more)
    }

    fn lock(&self) -> MutexGuard<'_, Used> {
        self.used.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl CallPermit {
    /// Returns the size of the call.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the tenant of the call, if it has one.
    pub(super) fn tenant(&self) -> Option<TenantId> {
        self.tenant
    }
}

impl Drop for CallPermit {
    fn drop(&mut self) {
        let mut used = self.limit.lock();
        let Used { all, tenants } = &mut *used;
        let own = self.tenant.and_then(|tenant| tenants.get_mut(&tenant));
        for amount in own.into_iter().chain([all]) {
            amount.calls -= 1;
            amount.bytes -= self.bytes;
        }
        if let Some(tenant) = self.tenant
            && tenants.get(&tenant).is_some_and(|own| own.calls == 0)
        {
            tenants.remove(&tenant);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_number_of_calls_is_limited() {
        let limit = CallLimit::new(2, 1000);
        let first = limit.take(1);
        let second = limit.take(1);
        assert!(first.is_some() && second.is_some());
        assert!(limit.take(1).is_none());
        drop(first);
        assert!(limit.take(1).is_some());
    }

    #[test]
    fn a_tenant_takes_at_most_half_of_what_others_leave() {
        let large = SMALL_BYTES + 1;
        for limit in [CallLimit::new(16, usize::MAX), CallLimit::new(100, 16 * large)] {
            let all_of = |tenant| std::iter::from_fn(|| limit.take_for(Some(TenantId::new(tenant)), large)).collect();
            let taken: [Vec<_>; 3] = [1, 2, 3].map(all_of);
            assert_eq!(taken.each_ref().map(Vec::len), [8, 4, 2]);
            drop(taken);
            assert!(limit.lock().tenants.is_empty());
        }
    }

    #[test]
    fn a_large_call_may_replace_a_finished_one_and_small_calls_have_extra_capacity() {
        let large = SMALL_BYTES + 1;
        let limit = CallLimit::new(100, 8 * SMALL_BYTES);
        let mut all: Vec<_> = (0..8).map(|_| limit.take(large)).collect();
        assert!(all.iter().all(Option::is_some));
        assert!(limit.take(5 * large).is_none() && !limit.has_capacity(large));
        drop(all.pop());
        let larger = limit.take(2 * large);
        assert!(larger.is_some() && limit.take(large).is_none());
        let small: Vec<_> = std::iter::from_fn(|| limit.take(SMALL_BYTES)).collect();
        assert_eq!(small.len(), 1);
    }
}
