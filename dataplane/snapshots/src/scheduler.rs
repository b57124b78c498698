//! Scheduler: decides which job the snapshotter begins next. A job is one task on one stream.
//! Guarantees:
//! - Tenants with work get equal shares of time, however many streams they have and however urgent these are.
//! - A tenant has one job at a time. So no files of a stream are removed while a restore reads them.
//! - The running jobs fit into the memory together, and no job holds all of it: an eighth more is spare, for small jobs.
//!
//! The order is that of start-time fair queueing (Goyal, Vin and Cheng, 1996), which needs no estimate of how long a job will take.
//! Reads no clock.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use tenure_types::{BootTime, StreamId, TenantId};

use crate::due::Urgency;

/// Ratio of the memory for jobs of any size to the spare memory.
const SPARE_DIVISOR: u64 = 8;

/// Jobs that are running, and the time that tenants have used.
#[derive(Debug)]
pub(crate) struct Scheduler {
    memory_bytes_max: u64,
    /// Virtual time at which the latest job began. A tenant that was idle begins here, so it can't save time for later.
    now: Duration,
    tenants: BTreeMap<TenantId, Share>,
    /// Whether the last attempt to begin a job failed, and a small one was next that did not fit into the spare memory.
    pub(crate) is_spare_awaited: bool,
}

/// State of a tenant that has work, or has had more than its share.
#[derive(Debug, Default)]
struct Share {
    /// Virtual time at which its next job begins, or the running one began.
    starts_at: Duration,
    /// Memory that is reserved for its running job, in bytes. `None` if none is running.
    reserved: Option<(Pool, u64)>,
    /// Whether its next job is for the stream that has waited longest.
    is_for_oldest: bool,
}

/// Part of the memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Pool {
    /// The largest job can take all of it.
    Main,
    /// For small jobs that would have to wait for the main pool.
    Spare,
}

/// Stream with work that is due.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Due {
    pub(crate) tenant: TenantId,
    pub(crate) stream: StreamId,
    pub(crate) task: Task,
    /// Memory that the work may take.
    pub(crate) memory_bytes: u64,
    /// Time when work on the stream last began.
    pub(crate) worked_at: Option<BootTime>,
}

/// Work that is due for a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Task {
    /// Remove files that have left the restore window.
    CleanUp,
    Snapshot(Urgency),
    /// Set aside snapshots with records that the log has lost. Until then, shards that load them cannot start.
    SetLostAside,
    /// Remove all data of the stream.
    Remove,
    /// Create the initial snapshot, for which a cluster is waiting.
    Begin,
    /// Create the initial snapshot after a failed attempt. Less urgent, since the request may be impossible.
    RetryBegin,
    /// Read the manifests of streams that are new to this process. Each may have thousands.
    List,
}

impl Scheduler {
    /// Creates the state of a snapshotter that has this much memory for the data of shards.
    pub(crate) const fn new(memory_bytes_max: u64) -> Self {
        Self {
            memory_bytes_max,
            now: Duration::ZERO,
            tenants: BTreeMap::new(),
            is_spare_awaited: false,
        }
    }

    /// Begins the next job, which lasts until [`end`](Self::end). Returns `None` if nothing can begin now.
    pub(crate) fn begin(&mut self, due: impl Iterator<Item = Due>) -> Option<Due> {
        let mut waiting: BTreeMap<TenantId, Vec<Due>> = BTreeMap::new();
        for due in due {
            waiting.entry(due.tenant).or_default().push(due);
        }
        let now = self.now;
        self.tenants
            .retain(|tenant, share| waiting.contains_key(tenant) || share.reserved.is_some() || share.starts_at > now);

        for tenant in waiting.keys() {
            let share = self.tenants.entry(*tenant).or_default();
            share.starts_at = share.starts_at.max(now);
        }
        let bytes = |due: &Due| due.memory_bytes.min(self.memory_bytes_max);
        let reserved_bytes = |pool| -> u64 {
            let reserved = self.tenants.values().filter_map(|share| share.reserved);
            reserved.filter(|one| one.0 == pool).map(|one| one.1).sum()
        };
        // An import in the main pool may be stopped again and again.
        let free_spare_bytes = self.spare_bytes() - reserved_bytes(Pool::Spare);
        let is_left_to_spare = |due: &Due| due.task == Task::RetryBegin && bytes(due) <= free_spare_bytes;
        let mut is_spare_awaited = false;
        // Within a pool, smaller jobs don't overtake one that waits for memory, or it could wait forever.
        let next_in = |(pool, size): (Pool, u64)| {
            let may_use = |due: &Due| bytes(due) <= size && !(pool == Pool::Main && is_left_to_spare(due));
            let candidates = waiting.iter().filter_map(|(tenant, due)| {
                let share = self.tenants.get(tenant)?;
                // Small jobs pass a large one of their tenant that waits for memory, but not for ever: it may miss its turn meanwhile.
                let is_critical = |due: &Due| matches!(due.task, Task::Snapshot(Urgency::Critical { .. }));
                let may_pass = !due.iter().any(|due| bytes(due) > size && is_critical(due));
                let next = share.next_of(due.iter().copied().filter(|due| bytes(due) <= size || !may_pass))?;
                Some((share.starts_at, next))
            });
            let possible = candidates.filter(|(_, due)| may_use(due));
            let (starts_at, next) = possible.min_by_key(|(starts_at, due)| (*starts_at, Reverse(due.task.rank())))?;
            let fits = bytes(&next) <= size - reserved_bytes(pool);
            is_spare_awaited = pool == Pool::Spare && !fits;
            fits.then(|| (pool, bytes(&next), starts_at, next))
        };
        let pools = [(Pool::Main, self.memory_bytes_max), (Pool::Spare, self.spare_bytes())];
        let found = pools.into_iter().find_map(next_in);
        self.is_spare_awaited = is_spare_awaited;
        let (pool, bytes, starts_at, next) = found?;
        if pool == Pool::Main {
            self.now = starts_at;
        }
        let share = self.tenants.get_mut(&next.tenant)?;
        (share.reserved, share.is_for_oldest) = (Some((pool, bytes)), !share.is_for_oldest);
        Some(next)
    }

    /// Returns the size of the spare memory.
    const fn spare_bytes(&self) -> u64 {
        self.memory_bytes_max / SPARE_DIVISOR
    }

    /// Whether the job of this tenant has spare memory, and so delays no large job.
    pub(crate) fn uses_spare(&self, tenant: TenantId) -> bool {
        let reserved = self.tenants.get(&tenant).and_then(|share| share.reserved);
        matches!(reserved, Some((Pool::Spare, _)))
    }

    /// Whether a job of this tenant is running.
    pub(crate) fn is_running(&self, tenant: TenantId) -> bool {
        self.tenants.get(&tenant).is_some_and(|share| share.reserved.is_some())
    }

    /// Ends the job of a tenant.
    pub(crate) fn end(&mut self, tenant: TenantId, took: Duration) {
        if let Some(share) = self.tenants.get_mut(&tenant) {
            (share.starts_at, share.reserved) = (share.starts_at.saturating_add(took), None);
        }
    }
}

impl Share {
    /// Chooses among the streams of the tenant: alternately the most urgent one, and the one that has waited longest. Otherwise, a shard
    /// with constant writes could delay all others forever. Returns `None` while a job is running.
    fn next_of(&self, due: impl Iterator<Item = Due>) -> Option<Due> {
        match (self.reserved, self.is_for_oldest) {
            (Some(_), _) => None,
            (None, true) => due.min_by_key(|due| due.worked_at),
            (None, false) => due.max_by_key(|due| due.task.rank()),
        }
    }
}

impl Task {
    /// Returns the priority of the task. Greater values are more urgent.
    fn rank(self) -> (u8, Option<Urgency>) {
        match self {
            Self::RetryBegin => (0, None),
            Self::CleanUp => (1, None),
            Self::Snapshot(urgency @ Urgency::Critical { .. }) => (6, Some(urgency)),
            Self::Snapshot(urgency) => (2, Some(urgency)),
            Self::Remove => (3, None),
            Self::Begin => (4, None),
            Self::List => (5, None),
            Self::SetLostAside => (6, None),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tenure_types::GroupId;

    const CRITICAL: Task = Task::Snapshot(Urgency::Critical { per_mille: 9000 });
    const SECOND: Duration = Duration::from_secs(1);

    /// Returns streams with these tenants, tasks and sizes. Streams later in the list have waited longer.
    fn due(streams: &[(u64, Task, u64)]) -> impl Iterator<Item = Due> {
        (0..).zip(streams).map(|(number, (tenant, task, memory_bytes))| Due {
            tenant: TenantId::new(*tenant),
            stream: StreamId::new(GroupId::new(0), number),
            task: *task,
            memory_bytes: *memory_bytes,
            worked_at: Some(BootTime::from_nanos(100 - u64::from(number))),
        })
    }

    fn begin(scheduler: &mut Scheduler, streams: &[(u64, Task, u64)]) -> Option<u64> {
        scheduler.begin(due(streams)).map(|due| due.tenant.get())
    }

    /// A full log blocks all writes of the tenant. A restore that failed may be impossible.
    #[test]
    fn a_stream_that_fills_the_log_comes_first_and_a_failed_restore_last() {
        let ranked = [
            Task::RetryBegin,
            Task::CleanUp,
            Task::Snapshot(Urgency::Old),
            Task::Snapshot(Urgency::First),
            Task::Snapshot(Urgency::Grown { per_mille: 1100 }),
            Task::Snapshot(Urgency::Grown { per_mille: 1900 }),
            Task::Snapshot(Urgency::Requested),
            Task::Remove,
            Task::Begin,
            Task::List,
            Task::SetLostAside,
            Task::Snapshot(Urgency::Critical { per_mille: 2000 }),
        ];
        let streams = ranked.map(|task| (1, task, 1));
        for count in 1..=ranked.len() {
            let chosen = Scheduler::new(1).begin(due(&streams[..count])).unwrap();
            assert_eq!(chosen.task, ranked[count - 1]);
        }
    }

    #[test]
    fn every_second_job_of_a_tenant_is_for_its_stream_that_has_waited_longest() {
        let (streams, mut scheduler) = ([(1, CRITICAL, 1), (1, Task::RetryBegin, 1)], Scheduler::new(1));
        for task in [CRITICAL, Task::RetryBegin, CRITICAL, Task::RetryBegin] {
            let next = scheduler.begin(due(&streams)).unwrap();
            assert_eq!(next.task, task);
            scheduler.end(next.tenant, SECOND);
        }
    }

    #[test]
    fn tenants_get_equal_time_whatever_their_streams_and_urgency() {
        let mut streams = vec![(1, CRITICAL, 1); 50];
        streams.push((2, Task::CleanUp, 1));
        let (mut scheduler, mut seconds) = (Scheduler::new(1), BTreeMap::new());
        for _ in 0..110 {
            let tenant = begin(&mut scheduler, &streams).unwrap();
            let took = if tenant == 1 { 10 } else { 1 };
            scheduler.end(TenantId::new(tenant), took * SECOND);
            *seconds.entry(tenant).or_insert(0) += took;
        }
        assert_eq!(seconds, BTreeMap::from([(1, 100), (2, 100)]));
    }

    #[test]
    fn a_tenant_that_was_idle_is_next_but_has_saved_no_time() {
        let (streams, mut scheduler) = ([(1, CRITICAL, 1), (2, Task::CleanUp, 1)], Scheduler::new(1));
        let mut run = |streams: &[_]| {
            let tenant = begin(&mut scheduler, streams).unwrap();
            scheduler.end(TenantId::new(tenant), SECOND);
            tenant
        };
        for _ in 0..100 {
            run(&streams[..1]);
        }
        assert_eq!([(); 4].map(|()| run(&streams)), [2, 1, 2, 1]);
    }

    #[test]
    fn a_tenant_has_one_job_at_a_time() {
        let streams = [(1, CRITICAL, 1), (1, CRITICAL, 1), (2, Task::CleanUp, 1)];
        let mut scheduler = Scheduler::new(100);
        assert_eq!(
            [(); 3].map(|()| begin(&mut scheduler, &streams)),
            [Some(1), Some(2), None]
        );
    }

    #[test]
    fn small_jobs_run_beside_one_that_holds_all_memory_or_waits_for_it() {
        let streams = [
            (1, Task::Begin, u64::MAX),
            (2, Task::Begin, u64::MAX),
            (3, Task::CleanUp, 10),
        ];
        let (streams, mut scheduler) = ([&streams[..], &[(4, Task::CleanUp, 10)]].concat(), Scheduler::new(100));
        assert_eq!(
            [(); 3].map(|()| begin(&mut scheduler, &streams)),
            [Some(1), Some(3), None]
        );
        assert!(scheduler.is_spare_awaited);
        scheduler.end(TenantId::new(3), SECOND);
        assert_eq!(begin(&mut scheduler, &streams), Some(4));
        assert_eq!(begin(&mut scheduler, &streams[..2]), None);
        assert!(!scheduler.is_spare_awaited, "a large job displaces no small one");
        scheduler.end(TenantId::new(1), SECOND);
        assert_eq!(
            begin(&mut scheduler, &streams),
            Some(2),
            "a small job delays no large one"
        );
    }

    #[test]
    fn a_large_job_that_waits_holds_up_the_small_ones_of_its_tenant_only_if_the_log_is_filling() {
        for (large, expected) in [(Task::Begin, Some(2)), (CRITICAL, None)] {
            let streams = [(1, Task::Begin, 100), (2, Task::CleanUp, 10), (2, large, 50)];
            let mut scheduler = Scheduler::new(100);
            assert_eq!(begin(&mut scheduler, &streams[..1]), Some(1));
            assert_eq!(begin(&mut scheduler, &streams), expected);
        }
    }

    #[test]
    fn a_small_restore_that_has_failed_delays_no_large_job() {
        let mut scheduler = Scheduler::new(100);
        assert_eq!(begin(&mut scheduler, &[(1, Task::RetryBegin, 10)]), Some(1));
        assert_eq!(begin(&mut scheduler, &[(2, CRITICAL, u64::MAX)]), Some(2));
        assert_eq!(
            [1, 2].map(|tenant| scheduler.uses_spare(TenantId::new(tenant))),
            [true, false]
        );
    }

    #[test]
    fn a_shard_waits_for_memory_and_is_not_overtaken() {
        let streams = [(1, CRITICAL, 20), (2, Task::Begin, u64::MAX), (3, Task::CleanUp, 20)];
        let mut scheduler = Scheduler::new(100);
        for tenant in [1, 2, 3] {
            let waiting = &streams[usize::try_from(tenant).unwrap() - 1..];
            assert_eq!([(); 2].map(|()| begin(&mut scheduler, waiting)), [Some(tenant), None]);
            scheduler.end(TenantId::new(tenant), SECOND);
        }
    }
}
