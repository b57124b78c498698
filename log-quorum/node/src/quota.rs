//! Quota of each tenant for untrimmed records in the log of a node.
//! A tenant whose records are not trimmed leaves space for the others, however many streams it has, and a tenant that
//! starts later gets space, too. Nothing is configured or coordinated: the leader of a group uses the amounts on its
//! own disk, over all groups. `disk_budget` knows the total space. `credit` divides a tenant's space among its streams.
//!
//! A tenant may retain twice as much as is free. So a single tenant stops at two thirds of the space, and two tenants
//! at two fifths each: the more tenants need space, the less each gets, and a part always stays free. Network switches
//! share packet memory by the same rule (Choudhury and Hahne, "Dynamic queue length thresholds for shared-memory packet
//! switches", 1998).
//!
//! A tenant at its quota gets no more credit, but may use the credit that its idle streams already hold. The free part
//! is larger than that. Owners keep to their credit themselves, unless somebody has taken them over. So the appends of a
//! tenant that is [far beyond](Retained::is_overdrawn) its quota are not taken. Neither are those of a tenant that
//! [wastes](Retained::is_wasteful) the journal with refused or repeated records, which count for no quota and need no credit.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tenure_types::{BootTime, TenantId};

/// Quota of a tenant, as a multiple of the free space. A smaller value would leave much of the log unused when one
/// tenant needs most of it. With a larger value, the credit held by idle streams could fill the rest.
const QUOTA_FACTOR: u64 = 2;

/// Reciprocal of the free fraction below which every tenant counts as short of space. Otherwise many idle tenants with
/// few records each would leave almost nothing for an active one.
const MIN_FREE_FRACTION: u64 = 8;

/// Time after which a wasted byte is forgiven: 8 MB/s. Far less than a group snapshot copies, which must free the journal of them.
const NANOS_PER_WASTED_BYTE: u64 = 125;

/// Returns the quota of each tenant, where there is space for `total_bytes` and all tenants together retain
/// `retained_bytes`.
pub(crate) fn tenant_bytes_max(total_bytes: u64, retained_bytes: u64) -> u64 {
    let free_bytes = total_bytes.saturating_sub(retained_bytes);
    free_bytes.saturating_mul(QUOTA_FACTOR)
}

/// Returns how much more a tenant may write that retains `own_bytes`. Each written byte also reduces the free space,
/// and with it the quota.
pub(crate) fn remaining_bytes(tenant_bytes_max: u64, own_bytes: u64) -> u64 {
    tenant_bytes_max.saturating_sub(own_bytes) / (QUOTA_FACTOR + 1)
}

/// Whether a tenant that retains `own_bytes` will soon reach its quota, or little space is free for any tenant. A
/// single tenant then has used three quarters of its quota, which leaves time for a snapshot.
pub(crate) fn is_short_of_space(total_bytes: u64, retained_bytes: u64, own_bytes: u64) -> bool {
    let free_bytes = total_bytes.saturating_sub(retained_bytes);
    own_bytes > free_bytes || free_bytes < total_bytes / MIN_FREE_FRACTION
}

/// Returns the size of the largest write that a tenant may begin that retains `own_bytes`. No snapshot can end within a
/// write, so a larger one would stop half-way and leave a part in the log.
///
/// A tenant that is short of space may begin what fits into its remaining quota. Snapshots are being made for it, so a
/// write that is refused now fits later. For other tenants no snapshots would be made, and the write would be refused
/// forever. So these may begin whatever fits into an empty log: if the write has to wait half-way, the tenant is short
/// of space by then.
pub(crate) fn write_bytes_max(total_bytes: u64, retained_bytes: u64, own_bytes: u64) -> u64 {
    let (retained_bytes, own_bytes) = if is_short_of_space(total_bytes, retained_bytes, own_bytes) {
        (retained_bytes, own_bytes)
    } else {
        (0, 0)
    };
    remaining_bytes(tenant_bytes_max(total_bytes, retained_bytes), own_bytes)
}

/// Bytes of untrimmed records, in all groups of a node. Clones share the counts.
#[derive(Clone, Default)]
pub(crate) struct Retained(Arc<Mutex<Counts>>);

#[derive(Default)]
struct Counts {
    /// Bytes of all tenants together.
    all: u64,
    tenants: BTreeMap<TenantId, u64>,
    /// Tenants that are at their quota, with what they retained when that was first seen.
    at_quota: BTreeMap<TenantId, u64>,
    /// Tenants that have wasted bytes lately, with the time at which all of these are forgiven.
    forgiven_at: BTreeMap<TenantId, BootTime>,
}

impl Retained {
    /// Whether a tenant has written more than `overdraft_bytes` since it reached its quota. There is space for `total_bytes`.
    pub(crate) fn is_overdrawn(&self, tenant: TenantId, total_bytes: u64, overdraft_bytes: u64) -> bool {
        let mut counts = self.lock();
        let own_bytes = counts.tenants.get(&tenant).copied().unwrap_or(0);
        if own_bytes < tenant_bytes_max(total_bytes, counts.all).max(1) {
            counts.at_quota.remove(&tenant);
            return false;
        }
        // It may have written through other leaders. No quota is larger than that in an empty log.
        let reached = own_bytes.min(remaining_bytes(tenant_bytes_max(total_bytes, 0), 0));
        let reached = *(counts.at_quota.entry(tenant))
            .and_modify(|before| *before = reached.min(*before))
            .or_insert(reached);
        own_bytes - reached > overdraft_bytes
    }

    /// Counts bytes of a tenant that are in the journal, but in no stream.
    pub(crate) fn note_waste(&self, tenant: TenantId, bytes: u64, now: BootTime) {
        let mut counts = self.lock();
        counts.forgiven_at.retain(|_, at| *at > now);
        let at = counts.forgiven_at.entry(tenant).or_insert(now);
        *at = at.saturating_add(time_to_forgive(bytes));
    }

    /// Whether a tenant has wasted more than `overdraft_bytes` that are not forgiven yet.
    pub(crate) fn is_wasteful(&self, tenant: TenantId, overdraft_bytes: u64, now: BootTime) -> bool {
        let latest = now.saturating_add(time_to_forgive(overdraft_bytes));
        self.lock().forgiven_at.get(&tenant).is_some_and(|at| *at > latest)
    }

    /// Returns the bytes that all tenants retain together.
    pub(crate) fn all(&self) -> u64 {
        self.lock().all
    }

    /// Returns the bytes that a tenant retains.
    pub(crate) fn of(&self, tenant: TenantId) -> u64 {
        self.lock().tenants.get(&tenant).copied().unwrap_or(0)
    }

    /// Changes the share of one group in a tenant's count from `before` to `now`.
    pub(crate) fn change(&self, tenant: TenantId, before: u64, now: u64) {
        self.lock().change(tenant, before, now);
    }

    /// Changes the counts of all tenants of a group, like [`change`](Self::change).
    pub(crate) fn change_all(&self, before: &BTreeMap<TenantId, u64>, now: &BTreeMap<TenantId, u64>) {
        let mut counts = self.lock();
        for (tenant, bytes) in before {
            counts.change(*tenant, *bytes, 0);
        }
        for (tenant, bytes) in now {
            counts.change(*tenant, 0, *bytes);
        }
    }

    fn lock(&self) -> MutexGuard<'_, Counts> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Counts {
    /// Changes a tenant's count, and removes it at zero.
    fn change(&mut self, tenant: TenantId, before: u64, now: u64) {
        self.all = (self.all + now).saturating_sub(before);
        let bytes = self.tenants.entry(tenant).or_default();
        *bytes = (*bytes + now).saturating_sub(before);
        if *bytes == 0 {
            self.tenants.remove(&tenant);
            self.at_quota.remove(&tenant);
        }
    }
}

fn time_to_forgive(bytes: u64) -> Duration {
    Duration::from_nanos(bytes.saturating_mul(NANOS_PER_WASTED_BYTE))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Tenants that all write and are never trimmed.
    struct Tenants {
        total_bytes: u64,
        retained: Vec<u64>,
    }

    impl Tenants {
        fn new(tenants: usize, total_bytes: u64) -> Self {
            Self {
                total_bytes,
                retained: vec![0; tenants],
            }
        }

        fn free(&self) -> u64 {
            self.total_bytes - self.retained.iter().sum::<u64>()
        }

        fn tenant_free_bytes(&self, tenant: usize) -> u64 {
            let bytes_max = tenant_bytes_max(self.total_bytes, self.retained.iter().sum());
            remaining_bytes(bytes_max, self.retained[tenant])
        }
    }

    #[test]
    fn a_single_tenant_gets_two_thirds_of_the_space_and_each_later_one_two_thirds_of_the_rest() {
        let mut tenants = Tenants::new(4, 10_000);
        for tenant in 0..4 {
            tenants.retained[tenant] = tenants.tenant_free_bytes(tenant);
            assert_eq!(tenants.tenant_free_bytes(tenant), 0, "it has used its whole quota");
        }
        assert_eq!(tenants.retained, [6666, 2222, 741, 247]);
    }

    #[test]
    fn equally_active_tenants_get_equal_quotas_and_leave_some_space() {
        for count in [1, 2, 10, 100] {
            let mut tenants = Tenants::new(count, 10_000);
            while let Some(tenant) = (0..count).find(|tenant| tenants.tenant_free_bytes(*tenant) > 0) {
                // The tenant with the least goes first.
                let least = (tenant..count).min_by_key(|other| tenants.retained[*other]);
                tenants.retained[least.unwrap()] += 1;
            }
            let (min, max) = (tenants.retained.iter().min(), tenants.retained.iter().max());
            assert!(max.unwrap() - min.unwrap() <= 1, "{:?}", tenants.retained);
            let share = 10_000 / (count as u64 * QUOTA_FACTOR + 1);
            assert!(tenants.free() >= share, "{count} tenants leave {}", tenants.free());
        }
    }

    #[test]
    fn a_tenant_with_many_records_waits_while_others_need_space() {
        let mut tenants = Tenants::new(2, 10_000);
        tenants.retained = vec![6000, 0];
        assert!(tenants.tenant_free_bytes(0) > 0);
        tenants.retained[1] = 2500;
        assert_eq!(tenants.tenant_free_bytes(0), 0);
        assert!(tenants.tenant_free_bytes(1) > 0);
        tenants.retained[1] = 100;
        assert!(tenants.tenant_free_bytes(0) > 0, "the other was trimmed");
    }

    #[test]
    fn a_tenant_is_short_of_space_shortly_before_it_reaches_its_quota() {
        for (retained, is_short_of_space) in [(0, false), (5000, false), (5001, true), (6666, true)] {
            assert_eq!(
                super::is_short_of_space(10_000, retained, retained),
                is_short_of_space,
                "{retained}"
            );
            assert!(!super::is_short_of_space(10_000, retained, 0), "another tenant is not");
        }
    }

    #[test]
    fn many_small_tenants_are_all_short_of_space_before_the_log_is_full() {
        for (each, is_short_of_space) in [(87, false), (88, true)] {
            assert_eq!(
                super::is_short_of_space(10_000, 100 * each, each),
                is_short_of_space,
                "{each}"
            );
        }
    }

    #[test]
    fn the_largest_write_fits_the_remaining_quota_if_space_is_short_and_an_empty_log_otherwise() {
        // Bytes retained by all tenants, bytes retained by this one, and the resulting limit.
        for (retained, own, bytes_max) in [
            (0, 0, 6666),
            (5000, 5000, 6666),
            (5001, 5001, 1665),
            (6000, 6000, 666),
            (6666, 6666, 0),
            (8750, 0, 6666),
            (8751, 0, 832),
        ] {
            assert_eq!(write_bytes_max(10_000, retained, own), bytes_max, "{own} of {retained}");
        }
    }

    #[test]
    fn an_overfull_log_leaves_no_quota() {
        for own_bytes in [0, 1, 2000] {
            assert_eq!(remaining_bytes(tenant_bytes_max(1000, 2000), own_bytes), 0);
        }
        assert!(
            remaining_bytes(tenant_bytes_max(u64::MAX, 0), 0) > 1 << 60,
            "no overflow"
        );
    }

    #[test]
    fn a_tenants_records_in_several_groups_count_together() {
        let (retained, tenant, other) = (Retained::default(), TenantId::new(1), TenantId::new(2));
        retained.change(tenant, 0, 10);
        let before = BTreeMap::from([(tenant, 0)]);
        let now = BTreeMap::from([(tenant, 5), (other, 3)]);
        retained.change_all(&before, &now);
        assert_eq!((retained.of(tenant), retained.of(other), retained.all()), (15, 3, 18));
        retained.change_all(&now, &before);
        retained.change(tenant, 10, 0);
        assert_eq!(retained.all(), 0);
        assert!(
            retained.lock().tenants.is_empty(),
            "tenants without records are removed"
        );
    }
}
