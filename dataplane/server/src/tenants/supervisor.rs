//! Life of a tenant's process: starts it, takes its notices, and ends it.
//! Guarantees that its replicas count as ended only when the process is gone, with its sockets and its memory. So no stream has two
//! replicas on a node, and no reservation is used twice. Only then are its epochs released, so that no successor waits for their leases: see
//! `NodeReleasesAfterEnd` in the model.
//!
//! ```text
//!   started ──▶ runs ──unneeded, evicted, or failed──▶ killed ──gone──▶ its replicas have ended
//!      ▲                                                                       │ failed
//!      └────────────────────────────pause that grows───────────────────────────┘
//! ```

use std::convert::Infallible;
use std::future::pending;
use std::io;
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::StreamExt;
use futures::stream::{self, FuturesUnordered};
use tenure_channel::{Closed, Receiver, Sender, Trust};
use tenure_log::Release;
use tenure_tenant::error_chain;
use tenure_tenant::messages::{Notice, Order, Start};
use tenure_wire::control_v1 as wire;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};
use tracing::{debug, error};

use super::inbox::Inbox;
use super::{Link, Probation, Tenants, Undelivered, log_calls};
use crate::layout::ClusterLayout;
use crate::process::{Process, Program};
use crate::task::Task;

/// Limits of a tenant on its channel for notices. The measurements of a replica have a few KiB.
const TRUST: Trust = Trust::None {
    frame_bytes_max: 16 << 20,
};

/// Rate at which the node takes the notices of a tenant, on threads that all tenants share: so many bytes in an interval. A notice counts with
/// some more than it has. A tenant that floods the node delays only itself.
const PACE: (usize, Duration) = (1 << 20, Duration::from_millis(64));
const NOTICE_BYTES: usize = 512;

/// Pause before a process that has failed starts again. Doubles with each further failure.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// Time without a failure after which the pause is the shortest again, and the failures are forgotten.
const FORGET_AFTER: Duration = Duration::from_secs(900);

/// Minimum interval between the events of a tenant whose pause is the longest.
const EVENT_INTERVAL: Duration = Duration::from_secs(300);

/// Maximum number of clusters that get an event about one failure.
const EVENT_CLUSTERS_MAX: usize = 16;

/// Maximum number of releases in flight for a process that is gone.
const RELEASES_MAX: usize = 16;

/// Reason why a process ends.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum End {
    /// The process has no replica left.
    Unneeded,
    /// Only clients without a login have used the process, and others wait for one.
    Evicted,
    Failed(Failure),
}

/// Reason why a process has to start again.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Failure {
    #[error("it has crashed: {0}")]
    Crashed(String),
    #[error("it did not answer for a minute")]
    Stuck,
    #[error("it did not let go of a replica that was removed")]
    Unremoved,
    #[error("the node lacked memory, and it held {} MiB more than is reserved for it", excess_bytes >> 20)]
    Memory { excess_bytes: u64 },
    #[error("it ran out of memory, of which it may have {} MiB on this node", memory_bytes_max >> 20)]
    OutOfMemory { memory_bytes_max: u64 },
    #[error("it had {0} threads, and needs only a few")]
    Threads(usize),
}

/// Recent failures of a tenant's processes.
#[derive(Debug, Clone)]
pub(crate) struct Restarts {
    pub(crate) tenant_name: String,
    /// Number of failures for each of [`Failure::KINDS`].
    pub(crate) counts: [u64; 3],
    last: Failure,
    failed_at: Instant,
    pause: Duration,
    /// Time of the last failure that became an event.
    told_at: Instant,
}

impl Failure {
    /// Values of the label `reason`.
    pub(crate) const KINDS: [&str; 3] = ["crashed", "stuck", "memory"];

    const fn kind(&self) -> usize {
        match self {
            Self::Crashed(_) | Self::Threads(_) => 0,
            Self::Stuck | Self::Unremoved => 1,
            Self::Memory { .. } | Self::OutOfMemory { .. } => 2,
        }
    }
}

impl Restarts {
    fn after(before: Option<Self>, tenant_name: &str, last: Failure) -> Self {
        let before = before.filter(Self::is_recent);
        let (mut counts, pause) =
            (before.as_ref()).map_or(([0; 3], PAUSE_MIN), |before| (before.counts, before.pause * 2));
        let failed_at = Instant::now();
        let told_at = before.map(|before| before.told_at);
        counts[last.kind()] += 1;
        Self {
            tenant_name: tenant_name.to_owned(),
            counts,
            last,
            failed_at,
            pause: pause.min(PAUSE_MAX),
            told_at: (told_at.filter(|at| pause > PAUSE_MAX && failed_at - *at < EVENT_INTERVAL)).unwrap_or(failed_at),
        }
    }

    /// Returns the last failure for the control plane, unless the tenant keeps failing and has had an event lately.
    fn event(&self, inbox: &Inbox) -> Option<wire::TenantRestart> {
        (self.told_at == self.failed_at).then(|| wire::TenantRestart {
            tenant: inbox.tenant.get(),
            clusters: inbox.cluster_names().into_iter().take(EVENT_CLUSTERS_MAX).collect(),
            reason: self.last.to_string(),
            count: self.counts.iter().sum(),
            pause_millis: u64::try_from(self.pause.as_millis()).unwrap_or(u64::MAX),
        })
    }

    /// Whether its processes keep running out of memory.
    pub(super) fn lacks_memory(&self) -> bool {
        self.is_recent() && self.counts[Failure::Memory { excess_bytes: 0 }.kind()] > 1
    }

    pub(super) fn is_recent(&self) -> bool {
        self.failed_at.elapsed() < FORGET_AFTER
    }

    /// Fails until the pause is over.
    pub(super) fn check_pause(&self) -> Result<(), Undelivered> {
        match self.failed_at.elapsed() < self.pause {
            true => Err(Undelivered::Restarting(self.last.clone())),
            false => Ok(()),
        }
    }
}

/// Task that owns a process.
struct Supervisor {
    tenants: Weak<Tenants>,
    inbox: Arc<Inbox>,
    /// Dropping this ends all replies, and so the replicas.
    notices: Receiver<Notice>,
    _alive: mpsc::Sender<Infallible>,
}

/// Starts a process for the tenant of a cluster. Orders wait in its socket until it runs.
pub(super) fn start(
    tenants: &Arc<Tenants>,
    of: &ClusterLayout,
    (probation, lacks_memory): (Option<Probation>, bool),
    alive: mpsc::Sender<Infallible>,
) -> io::Result<Arc<Link>> {
    let (process, (own, theirs)) = (&tenants.process, UnixStream::pair()?);
    let pairs = (0..process.settings.workers.get()).map(|_| UnixStream::pair());
    let (own_logs, logs): (Vec<_>, Vec<_>) = pairs.collect::<io::Result<_>>()?;
    let (orders, notices) = tenure_channel::open(own, TRUST);
    orders.send(Order::Start(Box::new(Start {
        tenant: of.tenant,
        settings: process.settings.clone(),
        seed: process.seeds.split(),
        jumps: process.clock.jumps(),
        // Without any, a shard that doesn't fit says so, and no longer takes the tenant's other clusters with it.
        excess_bytes_max: if lacks_memory {
            0
        } else {
            process.memory.allowance_bytes / 5 * 2
        },
        logs: logs.into_iter().map(Into::into).collect(),
    })));
    let inbox = Inbox::new(of, Arc::clone(process), Arc::clone(&tenants.services));
    let supervisor = Supervisor {
        tenants: Arc::downgrade(tenants),
        inbox: Arc::clone(&inbox),
        notices,
        _alive: alive,
    };
    (tenants.services.runtime).spawn(supervisor.run(theirs, own_logs, orders.clone(), probation));
    Ok(Link::new(orders, inbox))
}

/// Releases epochs. One that fails only costs its successor a wait.
async fn release(process: Arc<Process>, epochs: Vec<Release>) {
    let calls = stream::iter(epochs).map(|epoch| process.log.release(epoch));
    calls.buffer_unordered(RELEASES_MAX).count().await;
}

impl Supervisor {
    async fn run(
        mut self,
        socket: UnixStream,
        logs: Vec<UnixStream>,
        orders: Sender<Order>,
        mut probation: Option<Probation>,
    ) {
        let inbox = Arc::clone(&self.inbox);
        // 1. Run the process until it has to end. 2. Kill it, and wait until it is gone. 3. Release its epochs. 4. Note why. 5. End its replicas.
        let failure = match inbox.process.launch(Program::Tenant, inbox.tenant, socket).await {
            Ok(child) => {
                let child = Arc::clone(inbox.child.get_or_init(|| child));
                // Until it is served, it has got no data, no code and no client of its tenant.
                inbox.bound(None);
                let closed = self.serve(logs, &orders, &mut probation).await;
                let ended = (inbox.process.end(Arc::clone(&child)).await).map_err(|error| error.kind());
                if child.can_be_killed() && matches!(ended, Ok(_) | Err(io::ErrorKind::OutOfMemory)) {
                    drop(
                        inbox
                            .process
                            .for_log
                            .spawn(release(Arc::clone(&inbox.process), inbox.releases())),
                    );
                }
                match (closed, ended) {
                    (None, _) => Failure::Crashed(String::new()),
                    (_, Err(io::ErrorKind::OutOfMemory)) => Failure::OutOfMemory {
                        memory_bytes_max: inbox.bounds().map_or(0, |bounds| bounds.memory_bytes_max),
                    },
                    (Some(Closed::ByPeer), Ok(status)) => Failure::Crashed(status.to_string()),
                    (Some(closed), _) => Failure::Crashed(error_chain(&closed)),
                }
            }
            Err(error) => Failure::Crashed(format!("it could not be started: {error}")),
        };
        inbox.fail(failure);
        let (tenant, end) = (&inbox.tenant_name, inbox.end().unwrap_or(End::Unneeded));
        if let Some(tenants) = self.tenants.upgrade() {
            let mut all = tenants.lock();
            // An unneeded process may have a successor already.
            let link = all.running.get(&inbox.tenant).and_then(Weak::upgrade);
            if link.is_some_and(|link| Arc::ptr_eq(&link.inbox, &inbox)) {
                all.running.remove(&inbox.tenant);
            }
            if let End::Failed(failure) = &end {
                let restarts = Restarts::after(all.restarts.remove(&inbox.tenant), tenant, failure.clone());
                error!(tenant, reason = %failure, pause = ?restarts.pause, "the process of a tenant has failed");
                // Events are lost if the control plane is away for long.
                let _ = restarts.event(&inbox).map(|event| tenants.events.try_send(event));
                all.restarts.insert(inbox.tenant, restarts);
            }
        }
        debug!(tenant, ?end, "the process of a tenant is gone");
        inbox.report_end(&end);
    }

    /// Serves the process until it has to end. Returns the reason if that is the end of a channel.
    async fn serve(
        &mut self,
        logs: Vec<UnixStream>,
        orders: &Sender<Order>,
        probation: &mut Option<Probation>,
    ) -> Option<Closed> {
        let (inbox, mut end) = (&self.inbox, self.inbox.end.subscribe());
        let serve_log = |socket| Task(inbox.process.for_log.spawn(log_calls::serve(Arc::clone(inbox), socket)));
        let mut logs = FuturesUnordered::from_iter(logs.into_iter().map(serve_log));
        let receiving = async {
            loop {
                let (began, mut bytes) = (Instant::now(), 0);
                while bytes < PACE.0 {
                    match self.notices.next().await {
                        Ok(notice) => inbox.receive(notice),
                        Err(closed) => return closed,
                    }
                    bytes += self.notices.last_bytes() + NOTICE_BYTES;
                }
                sleep_until(began + PACE.1.mul_f64(bytes as f64 / PACE.0 as f64)).await;
            }
        };
        let observing = async {
            loop {
                orders.send(Order::Observed(inbox.watcher.news().await));
                // Meanwhile the watcher keeps only the newest status of each stream.
                orders.flushed().await;
            }
        };
        let proving = async {
            if let Some(held) = probation {
                tokio::select! {
                    biased;
                    () = inbox.needed.notified() => probation.take().map_or((), Probation::pass),
                    () = held.overdue() => inbox.set_end(End::Evicted),
                }
            }
            pending().await
        };
        tokio::select! {
            biased;
            _ = end.wait_for(Option::is_some) => None,
            closed = receiving => Some(closed),
            Some(closed) = logs.next() => Some(closed.unwrap_or(Closed::Invalid)),
            never = observing => never,
            never = proving => never,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_tenant_that_keeps_failing_gets_few_events_and_no_excess_after_the_second_lack_of_memory() {
        let (mut restarts, mut told, mut strict) = (None, Vec::new(), Vec::new());
        for number in 1..=25 {
            let failure = if number < 5 {
                Failure::Stuck
            } else {
                Failure::Memory { excess_bytes: 1 }
            };
            let next = Restarts::after(restarts, "red", failure);
            told.extend((next.told_at == next.failed_at).then_some(number));
            strict.extend(next.lacks_memory().then_some(number));
            tokio::time::advance(next.pause).await;
            restarts = Some(next);
        }
        assert_eq!((&told[..], strict[0]), (&[1, 2, 3, 4, 5, 6, 7, 8, 9, 20][..], 6));
    }
}
