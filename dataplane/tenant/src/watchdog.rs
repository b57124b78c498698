//! Watchdog of the workers: the last resort for work that no limit has stopped. A thread can't be ended from outside.
//! Guarantees that a worker that doesn't answer is known as stuck, and gets the lowest priority once it has used much processor time in
//! that state. So a frozen or overloaded process loses no priority. Never waits for a worker.
//!
//! ```text
//!   answers ──10 s──▶ stuck ──60 s of processor time──▶ demoted ──answers──▶ restarted on a new thread
//!      ▲───answers────┘
//! ```

use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rustix::process::{Pid, setpriority_process};
use tenure_types::BootTime;
use tokio::sync::Notify;
use tracing::{error, info, warn};

use crate::heap::{Heap, Heaps};
use crate::leases::Pulse;

/// Processor time that a stuck thread may use before it is demoted. Far more than a command takes on the largest values: a demoted worker
/// loads its shards again, and would meet the same record there.
pub const DEMOTE_AFTER: Duration = Duration::from_secs(60);

/// Nice value of a demoted thread. It gets about a seventieth of the time of any other thread that wants to run.
const IDLE_NICE: i32 = 19;

/// Unit of processor time in `/proc`, on all architectures that Linux runs Rust on.
const TICK: Duration = Duration::from_millis(10);

/// Worker as other threads see it.
#[derive(Debug)]
pub(crate) struct Watched {
    pub(crate) pulse: Arc<Pulse>,
    pub(crate) heap: Arc<Heap>,
    is_stuck: AtomicBool,
    thread: Mutex<Thread>,
    demoted: Notify,
}

/// Current thread of a worker.
#[derive(Debug, Default)]
struct Thread {
    /// `None` without `/proc`, and after the thread was demoted.
    id: Option<Pid>,
    /// Processor time that it had used when it was found stuck.
    used_before: Option<Duration>,
}

impl Watched {
    pub(crate) fn new(tenant_name: &str, heaps: &Heaps) -> Arc<Self> {
        Arc::new(Self {
            pulse: Arc::default(),
            heap: heaps.add(tenant_name),
            is_stuck: AtomicBool::default(),
            thread: Mutex::default(),
            demoted: Notify::new(),
        })
    }

    /// Notes that the worker runs on the calling thread from now on.
    pub(crate) fn enter(&self) {
        let path = fs::read_link("/proc/thread-self").unwrap_or_default();
        // The numbers are those of another namespace if the process has none of its own in `/proc`.
        let id = path.strip_prefix(format!("{}/task", std::process::id())).ok();
        lock(&self.thread).id = id.and_then(|id| Pid::from_raw(id.to_str()?.parse().ok()?));
        self.heap.enter();
        self.pulse.set_awake(true);
    }

    /// Whether the worker was stuck at the last check.
    pub(crate) fn is_stuck(&self) -> bool {
        self.is_stuck.load(Ordering::Relaxed)
    }

    /// Returns the processor time of the current thread, in steps of 10 ms.
    pub(crate) fn processor_time(&self) -> Option<Duration> {
        let id = lock(&self.thread).id;
        used_by(id?)
    }

    /// Resolves when the thread was demoted. Only a privileged process could raise its priority again.
    pub(crate) async fn demoted(&self) {
        self.demoted.notified().await;
    }

    /// Returns whether the worker is stuck, and demotes it if that is due.
    pub(crate) fn check(&self, now: BootTime, demote_after: Duration) -> bool {
        let (tenant, is_stuck) = (&self.heap.tenant_name, self.pulse.is_stuck(now));
        let has_changed = self.is_stuck.swap(is_stuck, Ordering::Relaxed) != is_stuck;
        match (has_changed, is_stuck) {
            (true, true) => warn!(tenant, "a thread of a tenant doesn't answer, its shards may fail over"),
            (true, false) => info!(tenant, "a thread of a tenant answers again"),
            (false, _) => {}
        }
        let mut thread = lock(&self.thread);
        let Some((id, used)) = thread.id.filter(|_| is_stuck).and_then(|id| Some((id, used_by(id)?))) else {
            thread.used_before = None;
            return is_stuck;
        };
        if used.saturating_sub(*thread.used_before.get_or_insert(used)) > demote_after {
            thread.id = None;
            let result = setpriority_process(Some(id), IDLE_NICE);
            error!(tenant, thread = %id, ?result, "a thread of a tenant is stuck, giving it the lowest priority");
            self.demoted.notify_one();
        }
        is_stuck
    }
}

/// Returns the processor time of a thread of this process: the fields `utime` and `stime` of proc_pid_stat(5).
fn used_by(thread: Pid) -> Option<Duration> {
    let stat = fs::read_to_string(format!("/proc/self/task/{thread}/stat")).ok()?;
    let fields = stat.rsplit_once(") ")?.1.split(' ').skip(11).take(2);
    fields.map(|ticks| TICK.checked_mul(ticks.parse().ok()?)).sum()
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
