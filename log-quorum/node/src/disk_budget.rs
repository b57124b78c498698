//! Accounting of the disk space for the journal and the group snapshots.
//! The free space shrinks with every write and reaches zero at the cap, where no more credit is granted. The process
//! keeps running: a part of the cap is reserved for credit that was granted before.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use tenure_log_storage::{Usage, Wal};
use tenure_types::{BootTime, GroupId, TenantId};

use crate::quota::{self, Retained};

/// Reciprocal of the part of the cap that is never granted as credit. Half of it is for granted credit that is not used
/// yet. The rest is for writes beyond the credit, for fences, releases and trims, for the padding of batches, and for
/// credit granted by earlier leaders, which this one does not know.
const RESERVED_FRACTION: u64 = 8;

/// Size of the records by which 256 streams may exceed their credit together, one each.
const LAST_RECORDS_BYTES: u64 = 64 << 20;

/// Shared count of bytes on a node's disk, used or reserved. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct ByteCounter(Arc<AtomicU64>);

/// Part of a count. Subtracted when it is dropped.
pub(crate) struct CountedBytes {
    space: ByteCounter,
    bytes: u64,
}

impl ByteCounter {
    /// Adds this number of bytes to the count.
    pub(crate) fn add(&self, bytes: u64) -> CountedBytes {
        self.0.fetch_add(bytes, Ordering::Relaxed);
        let space = self.clone();
        CountedBytes { space, bytes }
    }

    /// Returns the total.
    pub(crate) fn bytes(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

impl Drop for CountedBytes {
    fn drop(&mut self) {
        self.space.0.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

/// Disk budget of a write-ahead log and its group snapshots, divided equally between the groups.
pub(crate) struct DiskBudget {
    /// Write-ahead log, once it is recovered.
    pub wal: OnceLock<Wal>,
    /// Limit for the journal and the group snapshots together.
    pub cap_bytes: u64,
    /// Space that the journal needs beside untrimmed records, so that entries can still be purged.
    pub journal_bytes_min: u64,
    /// Number of groups that share the budget.
    pub groups: u32,
    /// Bytes of the group snapshots.
    pub snapshots: ByteCounter,
    /// Bytes of untrimmed records. Space for a copy of them is always reserved, because only copying them into a group
    /// snapshot frees the journal.
    pub retained: Retained,
    /// Bytes of `retained` that are being copied. They are already part of `snapshots`.
    pub copying: ByteCounter,
    /// Whether the disk itself is full, whatever the cap says. See `full_disk`.
    pub is_disk_full: AtomicBool,
}

impl DiskBudget {
    /// Returns a budget without a journal. It grants no credit, and snapshots always fit.
    #[cfg(test)]
    pub(crate) fn for_snapshots() -> Arc<Self> {
        Arc::new(Self {
            wal: OnceLock::new(),
            cap_bytes: 1 << 50,
            journal_bytes_min: 0,
            groups: 1,
            snapshots: ByteCounter::default(),
            retained: Retained::default(),
            copying: ByteCounter::default(),
            is_disk_full: false.into(),
        })
    }

    /// Sets the log once it is recovered.
    pub(crate) fn open(&self, wal: &Wal) {
        // Set only once: a node has a single log.
        let _ = self.wal.set(wal.clone());
    }

    /// Returns the disk usage of the log. Until the log is recovered it counts as stalled, like on a full disk.
    pub(crate) fn usage(&self) -> Usage {
        let stalled = Usage {
            stalled: true,
            ..Usage::default()
        };
        self.wal.get().map_or(stalled, Wal::usage)
    }

    pub(crate) fn is_disk_full(&self) -> bool {
        self.is_disk_full.load(Ordering::Relaxed)
    }

    fn used_bytes(&self, usage: Usage) -> u64 {
        // Counts whole files: the free rest of a file will be used for padding.
        usage
            .allocated_bytes
            .saturating_add(usage.queued_bytes)
            .saturating_add(self.snapshots.bytes())
    }

    /// Returns the used bytes, plus the space that is reserved for a copy of the untrimmed records.
    fn taken_bytes(&self, usage: Usage) -> u64 {
        let to_copy = self.retained.all().saturating_sub(self.copying.bytes());
        self.used_bytes(usage).saturating_add(to_copy)
    }

    fn grantable_bytes(&self) -> u64 {
        self.cap_bytes - self.cap_bytes / RESERVED_FRACTION
    }

    /// Returns the limit for the untrimmed records of all tenants: half of what the journal does not need, because
    /// there must be space for a copy.
    fn untrimmed_bytes_max(&self) -> u64 {
        self.grantable_bytes().saturating_sub(self.journal_bytes_min) / 2
    }

    /// Returns the current quota of each tenant.
    pub(crate) fn tenant_bytes_max(&self) -> u64 {
        quota::tenant_bytes_max(self.untrimmed_bytes_max(), self.retained.all())
    }

    /// Returns the part of one group.
    fn per_group(&self, bytes: u64) -> u64 {
        bytes / u64::from(self.groups.max(1))
    }

    /// Returns the size of the journal at which credit ends, if nothing else changes.
    pub(crate) fn journal_bytes_max(&self) -> u64 {
        let usage = self.usage();
        let others = self.taken_bytes(usage).saturating_sub(usage.segment_bytes);
        let by_disk = if self.is_disk_full() {
            usage.segment_bytes
        } else {
            u64::MAX
        };
        self.grantable_bytes().saturating_sub(others).min(by_disk)
    }

    /// Returns the free bytes of one group's part of the log. At zero no credit is granted.
    pub(crate) fn free_bytes(&self) -> u64 {
        let usage = self.usage();
        if usage.stalled {
            return 0;
        }
        self.per_group(self.grantable_bytes().saturating_sub(self.taken_bytes(usage)))
    }

    /// Returns the maximum credit that all owners in a group may hold together.
    pub(crate) fn credit_bytes_max(&self) -> u64 {
        self.per_group(self.cap_bytes / (2 * RESERVED_FRACTION))
    }

    /// Returns how many more bytes a tenant may retain in one group.
    pub(crate) fn tenant_free_bytes(&self, tenant: TenantId) -> u64 {
        self.per_group(quota::remaining_bytes(
            self.tenant_bytes_max(),
            self.retained.of(tenant),
        ))
    }

    /// Whether a tenant has written more beyond its quota, or in vain, than its credit can explain.
    pub(crate) fn is_overdrawn(&self, tenant: TenantId, now: BootTime) -> bool {
        let credit_bytes = self.cap_bytes / (2 * RESERVED_FRACTION);
        let overdraft_bytes = credit_bytes.max(LAST_RECORDS_BYTES.min(self.cap_bytes / 4));
        (self.retained).is_overdrawn(tenant, self.untrimmed_bytes_max(), overdraft_bytes)
            || self.retained.is_wasteful(tenant, overdraft_bytes, now)
    }

    /// Whether the tenant will soon reach its quota, or little space is free for any tenant.
    pub(crate) fn is_short_of_space(&self, tenant: TenantId) -> bool {
        quota::is_short_of_space(
            self.untrimmed_bytes_max(),
            self.retained.all(),
            self.retained.of(tenant),
        )
    }

    /// Returns the size of the largest write that a tenant may begin. Uses the space of all groups: credit is granted
    /// while the write proceeds.
    pub(crate) fn write_bytes_max(&self, tenant: TenantId) -> u64 {
        quota::write_bytes_max(
            self.untrimmed_bytes_max(),
            self.retained.all(),
            self.retained.of(tenant),
        )
    }

    /// Whether another group snapshot of this size fits beside the existing ones. A snapshot received from another node
    /// replaces all journal entries of the group `replaced`.
    ///
    /// Small snapshots, up to the reserved part for all groups together, always fit: only a snapshot can free a log
    /// that has exceeded its cap. So does a snapshot made on this node if it takes less space than the journal's
    /// entries. A follower's writes are not limited by its own credit, so its journal could otherwise grow without
    /// limit.
    pub(crate) fn fits_snapshot(&self, bytes: u64, replaced: Option<GroupId>) -> bool {
        let usage = self.usage();
        let are_small = self.snapshots.bytes().saturating_add(bytes) <= self.cap_bytes / (2 * RESERVED_FRACTION);
        let replaced_bytes = replaced
            .zip(self.wal.get())
            .map_or(0, |(group, wal)| wal.live_bytes(group));
        let left = self.used_bytes(usage).saturating_sub(replaced_bytes);
        let frees = replaced.is_none() && bytes.max(self.retained.all()) < usage.live_bytes;
        are_small || frees || left.saturating_add(bytes) <= self.cap_bytes
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use tenure_log_storage::fault::SimDisk;
    use tenure_log_storage::{Done, Identity, QuorumId, WalOptions, WalWriter};
    use tenure_types::{Incarnation, LeaseLength, NodeId};

    use super::*;
    use crate::node::{NodeOptions, budget_of};

    const TENANT: TenantId = TenantId::new(1);

    /// Budget of a journal with two files of 1 MiB, including the spare one.
    fn budget(cap_bytes: u64) -> DiskBudget {
        budget_with_writer(cap_bytes).0
    }

    /// Same as [`budget`], with the writer, without which the journal takes no entries.
    fn budget_with_writer(cap_bytes: u64) -> (DiskBudget, WalWriter) {
        let options = WalOptions {
            segment_bytes: 1 << 20,
            ..WalOptions::default()
        };
        let (wal, writer) = Wal::open(Arc::new(SimDisk::new()), 1, options).unwrap();
        assert_eq!(wal.usage().allocated_bytes, 2 << 20);
        let budget = DiskBudget {
            wal: OnceLock::from(wal),
            cap_bytes,
            journal_bytes_min: 2 << 20,
            groups: 1,
            snapshots: ByteCounter::default(),
            retained: Retained::default(),
            copying: ByteCounter::default(),
            is_disk_full: false.into(),
        };
        (budget, writer)
    }

    #[test]
    fn nothing_is_granted_while_the_log_is_recovered() {
        let (opened, recovering) = (budget(8 << 20), budget(8 << 20));
        let recovering = DiskBudget {
            wal: OnceLock::new(),
            ..recovering
        };
        assert_eq!(recovering.free_bytes(), 0);
        recovering.open(opened.wal.get().unwrap());
        assert_eq!(recovering.free_bytes(), opened.free_bytes());
    }

    #[test]
    fn group_snapshots_use_space_while_their_files_exist() {
        let budget = budget(8 << 20);
        assert_eq!(budget.free_bytes(), 5 << 20);
        let taken = budget.snapshots.add(1 << 20);
        assert_eq!(budget.free_bytes(), 4 << 20);
        drop(taken);
        assert_eq!(budget.free_bytes(), 5 << 20);
    }

    #[test]
    fn credit_ends_while_there_is_space_to_copy_all_untrimmed_records() {
        let budget = budget(8 << 20);
        budget.retained.change(TENANT, 0, 1 << 20);
        assert_eq!(budget.free_bytes(), 4 << 20);
        budget.retained.change(TENANT, 0, 4 << 20);
        assert_eq!(budget.free_bytes(), 0);
        assert!(budget.fits_snapshot(5 << 20, None));
    }

    #[test]
    fn an_untrimmed_tenant_reaches_its_quota_while_others_still_have_space() {
        // 5 MiB for records and their copies: 2.5 MiB of records, of which one tenant may have two thirds.
        let (budget, [full, other]) = (budget(8 << 20), [1, 2].map(TenantId::new));
        let share = budget.tenant_free_bytes(full);
        assert_eq!(share, (5 << 20) / 3);
        budget.retained.change(full, 0, share);
        assert_eq!(budget.tenant_free_bytes(full), 0);
        assert!(budget.tenant_free_bytes(other) > 512 << 10);
        assert!(
            budget.free_bytes() > budget.tenant_free_bytes(other),
            "the disk has space for it"
        );
    }

    #[test]
    fn a_write_may_use_its_tenants_quota_of_all_groups() {
        let (budget, tenant) = (budget(8 << 20), TENANT);
        let budget = DiskBudget { groups: 8, ..budget };
        budget.retained.change(tenant, 0, 3 << 19);
        assert!(budget.is_short_of_space(tenant));
        assert_eq!(budget.write_bytes_max(tenant) / 8, budget.tenant_free_bytes(tenant));
        assert!(budget.tenant_free_bytes(tenant) > 0);
    }

    #[test]
    fn in_a_log_of_any_size_a_full_tenant_leaves_space_even_if_it_uses_all_credit_of_idle_streams() {
        let identity = Identity {
            quorum: QuorumId::new(1),
            node: NodeId::new(1),
            incarnation: Incarnation::new(1).unwrap(),
            groups: 1,
            lease_max: LeaseLength::from_millis(1000).unwrap(),
        };
        for cap_bytes in [16 << 20, 256 << 20, 512 << 20, 1 << 30, 8 << 30, 1 << 40] {
            let mut options = NodeOptions::new(identity.node);
            options.disk_cap_bytes = cap_bytes;
            let budget = budget_of(&options, &identity);
            let [full, other] = [1, 2].map(TenantId::new);
            let share = budget.tenant_free_bytes(full);
            assert!(share > cap_bytes / 8, "{share} of {cap_bytes}");
            let written = share + budget.credit_bytes_max();
            budget.retained.change(full, 0, written);
            assert!(
                budget.tenant_free_bytes(other) > cap_bytes / 256,
                "{} of {cap_bytes}",
                budget.tenant_free_bytes(other)
            );
        }
    }

    #[test]
    fn a_copy_uses_the_space_that_was_reserved_for_it() {
        let budget = budget(8 << 20);
        budget.retained.change(TENANT, 0, 2 << 20);
        assert_eq!(budget.free_bytes(), 3 << 20);
        let _copied = (budget.snapshots.add(2 << 20), budget.copying.add(2 << 20));
        assert_eq!(budget.free_bytes(), 3 << 20);
    }

    #[test]
    fn credit_ends_at_the_reported_size_of_the_journal() {
        let budget = budget(8 << 20);
        budget.retained.change(TENANT, 0, 1 << 20);
        let _taken = budget.snapshots.add(1 << 20);
        // One of the two files is a spare, which will still exist.
        assert_eq!(budget.journal_bytes_max(), budget.free_bytes() + (1 << 20));
        budget.retained.change(TENANT, 0, 8 << 20);
        assert_eq!((budget.journal_bytes_max(), budget.free_bytes()), (0, 0));
    }

    #[test]
    fn a_log_at_its_cap_has_space_only_for_the_small_snapshots_that_free_it() {
        let full = budget(2 << 20);
        assert_eq!(full.free_bytes(), 0);
        assert!(full.fits_snapshot(128 << 10, None));
        assert!(!full.fits_snapshot(129 << 10, None));
        let _of_another_group = full.snapshots.add(100 << 10);
        assert!(full.fits_snapshot(28 << 10, None));
        assert!(!full.fits_snapshot(29 << 10, None));
        assert!(budget(4 << 20).fits_snapshot(2 << 20, None));
    }

    #[test]
    fn a_journal_past_the_cap_is_freed_by_snapshots_smaller_than_its_entries() {
        let (budget, _writer) = budget_with_writer(2 << 20);
        let entries = vec![(0, Bytes::from(vec![0; 900 << 10]))];
        let wal = budget.wal.get().unwrap();
        wal.append(GroupId::new(0), entries, Done::Nothing);
        budget.retained.change(TENANT, 0, 800 << 10);
        assert!(budget.fits_snapshot(800 << 10, None));
        budget.retained.change(TENANT, 0, 200 << 10);
        assert!(
            !budget.fits_snapshot(800 << 10, None),
            "the copies of all groups take more"
        );
    }

    #[test]
    fn a_received_snapshot_may_use_the_space_of_the_entries_that_it_replaces() {
        let ((budget, _writer), group) = (budget_with_writer(3 << 20), GroupId::new(0));
        let entries = vec![(0, Bytes::from(vec![0; 512 << 10]))];
        budget.wal.get().unwrap().append(group, entries, Done::Nothing);
        assert!(!budget.fits_snapshot(1000 << 10, None));
        assert!(budget.fits_snapshot(1000 << 10, Some(group)));
    }
}
