//! Sleep of an idle cluster: its replicas drop their data, and load it again for the next data command.
//! Guarantees that connections stay open throughout, that requests on data wait, and that a replica loads nothing without room on its node.
//! Sleep adds nothing to the log's protocol: the owner releases its epoch as in a handover, and nobody takes that until it is wanted.
//! Leaves to `idle` when it is.
//!
//! ```text
//!   Primary ──idle──▶ release ──▶ Asleep ──wanted──▶ room ──▶ load ──▶ fence ──▶ Primary
//!   Replica ──released, and not wanted──▶ ┘                        └──▶ Replica, if another one is faster
//!                    ╰───────────────────────── the rest ─────────────────────────╯
//! ```

use std::cell::Cell;
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use futures::future::join_all;
use tenure_log::StreamStatus;
use tenure_ownership::Standing;
use tenure_types::BootTime;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use super::Replica;
use super::idle::TICK_MIN;
use super::role::Role;
use crate::relay::is_unreachable;

/// Time for which requests wait for a replica that wakes and makes no progress.
const WAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// The same without room: enough for a move, and less than the default timeout of libraries. See `client/quirks.rs`.
const ROOM_TIMEOUT: Duration = Duration::from_secs(4);

/// Maximum time for which a replica is kept while it sleeps without a connection. Long enough for a last scrape of its metrics.
const UNUSED_MAX: Duration = Duration::from_secs(60);

/// Time for which the result of a probe counts.
const PROBE_AGE_MAX: Duration = Duration::from_secs(1);

/// State of a replica that can sleep.
#[derive(Debug, Default)]
pub(super) struct Sleep {
    /// Time from the release for sleep until the shard has a primary again. `None` outside of it.
    rest: Cell<Option<Rest>>,
    /// Whether the log isn't asked about the cluster for this replica.
    is_unwatched: Cell<bool>,
    lacks_room: Cell<bool>,
    /// Whether the replica began at rest, because its node knew that the shard sleeps.
    pub(super) began_resting: Cell<bool>,
    /// Whether the replica has had no data since it fell asleep.
    pub(super) was_asleep: Cell<bool>,
    /// Time at which the replica last began to load.
    loading_since: Cell<Option<BootTime>>,
    /// Time at which the replica last began to follow.
    pub(super) loaded_at: Cell<Option<BootTime>>,
    probed_at: Cell<Option<Instant>>,
    probe_wanted: Notify,
    changed: watch::Sender<()>,
}

/// Time in which a shard has no primary on purpose.
#[derive(Debug, Clone, Copy)]
struct Rest {
    /// Whether clients of the URL have come to this replica.
    has_forwarded: bool,
}

impl Sleep {
    /// Returns a receiver that is notified when the replica is wanted while asleep, and when it falls asleep or wakes.
    pub(super) fn changes(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    pub(super) fn notify(&self) {
        self.changed.send_replace(());
    }
}

/// Resolves when the log shows a released epoch that nobody wants.
pub(super) async fn sleep_due(replica: &Replica) {
    let mut observed = replica.signals.observations();
    loop {
        let ownership = observed
            .borrow_and_update()
            .and_then(|status| status.description.ownership);
        let is_due = ownership.is_some_and(|current| {
            let ordered = || replica.topology.desired_shard(replica.stream(), |shard| shard.give_up);
            current.released && ordered() != Some(Some(current.epoch)) && !replica.is_wanted()
        });
        // A replica that has failed to load keeps trying, and reporting that.
        if is_due && !replica.health.awaits_snapshot.get() {
            return;
        }
        // The sender lives as long as the replica.
        let _ = observed.changed().await;
    }
}

/// Resolves when the replica is awake and has room for its data.
pub(super) async fn wake(replica: &Replica) {
    if replica.is_asleep() {
        tokio::select! {
            () = wanted(replica) => {}
            never = answer_probes(replica) => match never {},
        }
        info!(?replica, "waking");
        replica.expect_owner_change();
        replica.change_role(Role::Loading);
        replica.apply_limits();
        replica.set_watched(true);
    }
    while !replica.services.room.take(replica.stream()) {
        if !replica.sleep.lacks_room.replace(true) {
            warn!(?replica, "the node has no room for a shard that wakes");
            let why = "waiting for memory: other clusters of the node are awake, and the shard doesn't fit beside them";
            replica.reporting.note_trouble(Some(why.to_owned()));
            replica.signals.notify_change();
        }
        sleep(TICK_MIN).await;
    }
    if replica.sleep.lacks_room.take() {
        replica.reporting.note_trouble(None);
    }
    replica.sleep.loading_since.set(Some(replica.clock().boot()));
}

/// Resolves when a replica has to wake. One that has just started also does for a status that [`sleep_due`] has let pass.
async fn wanted(replica: &Replica) {
    let (mut layouts, mut changes) = (replica.topology.layout_changes(), replica.sleep.changes());
    let mut observed = replica.signals.observations();
    while !replica.is_wanted() && observed.borrow_and_update().is_none() {
        tokio::select! {
            _ = layouts.changed() => {}
            _ = changes.changed() => {}
            _ = observed.changed() => {}
        }
    }
}

/// Lets requests wait while the replica wakes, and ends the rest when the shard has a primary. Never returns.
pub(super) async fn end_rests(replica: &Replica) -> Infallible {
    let mut changes = replica.sleep.changes();
    loop {
        if replica.is_resting() && !replica.is_asleep() {
            // Boxed, so that the task of every replica stays small.
            Box::pin(await_primary(replica)).await;
        } else {
            // The sender lives as long as the replica.
            let _ = changes.changed().await;
        }
    }
}

/// Returns when the rest has ended, or the replica is asleep.
async fn await_primary(replica: &Replica) {
    let (mut changes, mut observed) = (replica.signals.changes(), replica.signals.observations());
    let began = Instant::now();
    let (mut progress, mut progressed_at) = ((None, false), began);
    loop {
        match replica.standing() {
            Standing::Asleep => return,
            Standing::Primary => break replica.tallies.wakes.borrow_mut().add(began.elapsed(), 1),
            Standing::Outdated | Standing::Broken | Standing::Sealed => break,
            Standing::Loading | Standing::Replica | Standing::Lapsed => {}
        }
        if replica.is_served_elsewhere() == Some(true) && replica.state.borrow().role.pipeline().is_none() {
            replica.frontend.note_demotion();
            // Reads at this replica wait until it has loaded.
            let loads = replica.standing() == Standing::Loading && !replica.lacks_room();
            if !(loads && replica.frontend.has_replica_clients()) {
                break;
            }
        }
        let loaded = replica
            .state
            .borrow()
            .loading
            .as_ref()
            .and_then(|loading| loading.loading())
            // To read a damaged snapshot again is no progress.
            .filter(|_| !replica.health.awaits_snapshot.get());
        if std::mem::replace(&mut progress, (loaded, replica.lacks_room())) != progress {
            progressed_at = Instant::now();
        }
        replica.await_owner_until(
            progressed_at
                + if replica.lacks_room() {
                    ROOM_TIMEOUT
                } else {
                    WAKE_TIMEOUT
                },
        );
        // The end of that time changes the report.
        replica.reporting.news.note_activity();
        tokio::select! {
            _ = changes.changed() => {}
            _ = observed.changed() => {}
            () = replica.wait_out() => {}
            () = sleep(TICK_MIN) => {}
        }
    }
    replica.sleep.rest.set(None);
    replica.scripts.resume(replica.state.borrow().image.scripts());
    replica.sleep.notify();
    replica.signals.notify_change();
    replica.reporting.news.report_now();
}

/// Checks on request that the last primaries of the cluster can be reached, and names other replicas in place of those that can't. No
/// failover happens during sleep, so cluster clients would be sent to a lost node for ever. Never returns.
async fn answer_probes(replica: &Replica) -> Infallible {
    loop {
        replica.sleep.probe_wanted.notified().await;
        let (mut tried, mut lost) = (BTreeSet::from([replica.config.node]), BTreeSet::new());
        loop {
            let layout = replica.cluster();
            let untried = Vec::from_iter(layout.shards.iter().filter(|shard| tried.insert(shard.primary)));
            if untried.is_empty() {
                break;
            }
            let answers = join_all(untried.iter().map(|shard| is_unreachable(replica, shard))).await;
            let failed = untried.iter().zip(answers).filter(|(_, is_lost)| *is_lost);
            lost.extend(failed.map(|(shard, _)| shard.primary));
            for shard in layout.shards.iter().filter(|shard| lost.contains(&shard.primary)) {
                if let Some(next) = shard.replicas.iter().find(|next| !lost.contains(&next.node)) {
                    replica.topology.stand_in(shard.stream, next.node);
                }
            }
        }
        replica.sleep.probed_at.set(Some(Instant::now()));
        replica.frontend.clients.wake_all();
    }
}

impl Replica {
    pub(crate) fn is_asleep(&self) -> bool {
        matches!(self.state.borrow().role, Role::Asleep)
    }

    /// Whether the shard has no primary on purpose: the replica is asleep, about to be, or wakes.
    pub(crate) fn is_resting(&self) -> bool {
        self.sleep.rest.get().is_some()
    }

    /// See [`super::ReplicaReport::is_waking`].
    pub(super) fn is_waking(&self) -> bool {
        let is_between = match self.standing() {
            Standing::Loading | Standing::Lapsed | Standing::Replica => {
                self.is_resting() || self.sleep.was_asleep.get()
            }
            Standing::Primary | Standing::Asleep | Standing::Outdated | Standing::Broken | Standing::Sealed => false,
        };
        is_between && self.owner_change.is_recent()
    }

    /// Whether the log has to be asked about the cluster for this replica.
    pub(crate) fn is_watched(&self) -> bool {
        !self.sleep.is_unwatched.get()
    }

    pub(super) fn lacks_room(&self) -> bool {
        self.sleep.lacks_room.get()
    }

    /// Whether the replica has no data for lack of room or of a snapshot.
    pub(super) fn cannot_load(&self) -> bool {
        self.lacks_room() || self.health.awaits_snapshot.get()
    }

    /// Whether the replica rests, and takes the shard before the others because the clients come here.
    pub(crate) fn goes_first(&self) -> bool {
        self.sleep
            .rest
            .get()
            .is_some_and(|rest| rest.has_forwarded || self.is_named_primary())
    }

    /// Whether the layout for clients has this replica as the primary.
    pub(super) fn is_named_primary(&self) -> bool {
        self.cluster().shard(self.stream()).map(|shard| shard.primary) == Some(self.config.node)
    }

    /// Whether the replica goes first, and is on its way to the shard.
    pub(super) fn loads_first(&self) -> bool {
        self.goes_first() && !self.cannot_load() && self.standing() == Standing::Loading
    }

    /// Returns the status and the rank by which a replica decides on a takeover. After sleep the time counts from the end of its loading,
    /// or from the end of the idleness if it had not seen the release yet.
    pub(super) fn after_rest(&self, mut status: StreamStatus, rank: u32) -> (StreamStatus, u32) {
        let is_released = status.description.ownership.is_some_and(|current| current.released);
        let loaded_at = self.sleep.loaded_at.get().filter(|_| self.is_resting());
        // A replica that a reader has woken is ahead of the one with the clients of the URL, which therefore gets twice as long to load.
        let began = self.sleep.loading_since.get().filter(|_| !self.goes_first());
        let ready_at = loaded_at.map(|at| at.saturating_add(at.elapsed_since(began.unwrap_or(at))));
        let ready_for = ready_at.map(|at| self.clock().boot().elapsed_since(at));
        let ready_for = ready_for.or_else(|| self.used_for().filter(|time| *time < self.config.lease.as_duration()));
        let is_ordered = self
            .topology
            .desired_shard(self.stream(), |shard| shard.give_up.is_some())
            == Some(true);
        let Some(ready_for) = ready_for.filter(|_| is_released && !is_ordered) else {
            return (status, rank);
        };
        status.last_request_age = status.last_request_age.min(ready_for);
        (status, if self.goes_first() { 0 } else { rank + 1 })
    }

    /// Whether a request for the map of slots has to wait for a probe. Its client is woken afterwards.
    pub(crate) fn awaits_probe(&self) -> bool {
        let is_known = self
            .sleep
            .probed_at
            .get()
            .is_some_and(|at| at.elapsed() < PROBE_AGE_MAX);
        let waits = !is_known && self.is_resting();
        if waits {
            self.sleep.probe_wanted.notify_one();
        }
        waits
    }

    /// Notes a client of the URL. Returns whether the replica rests, and may become the primary.
    pub(super) fn note_forwarded(&self) -> bool {
        if self.is_served_elsewhere() == Some(true) {
            return false;
        }
        self.sleep
            .rest
            .update(|rest| rest.map(|_| Rest { has_forwarded: true }));
        self.is_resting()
    }

    /// Begins the rest. From here on, clients stay connected, and their requests on data wait.
    pub(super) fn begin_rest(&self) {
        let has_forwarded = self
            .frontend
            .clients
            .list()
            .iter()
            .any(|client| client.is_forwarded_to_primary());
        let has_forwarded = has_forwarded || self.sleep.rest.get().is_some_and(|rest| rest.has_forwarded);
        self.sleep.rest.set(Some(Rest { has_forwarded }));
        self.sleep.notify();
    }

    /// Continues the rest of an earlier replica on this node. Clients can log in before the log has answered.
    pub(crate) fn continue_rest(&self) {
        if self.is_asleep() {
            self.sleep.began_resting.set(true);
            self.begin_rest();
        }
    }

    /// Resolves when the replica has slept for as long again as it was idle, or for a minute.
    pub(crate) async fn slept(&self) {
        let mut changes = self.sleep.changes();
        loop {
            let after = self.sleeps_after().filter(|_| !self.is_watched() && !self.is_wanted());
            tokio::select! {
                biased;
                _ = changes.changed() => {}
                () = sleep(after.unwrap_or_default().min(UNUSED_MAX)), if after.is_some() => return,
            }
        }
    }

    /// Drops the data, frees the room, and stops asking the log.
    pub(super) fn fall_asleep(&self) {
        info!(replica = ?self, "falling asleep");
        self.begin_rest();
        self.change_role(Role::Asleep);
        self.used.forget();
        self.scripts.suspend();
        self.discard_data();
        self.forget_scripts_if_unused();
        self.services.room.free(self.stream());
        self.sleep.lacks_room.set(false);
        self.reporting.note_trouble(None);
        self.signals.observed.send_replace(None);
        self.set_watched(false);
    }

    /// Frees the interpreter of a replica that is asleep without clients. Connected ones may rely on its scripts: see `client/quirks.rs`.
    pub(crate) fn forget_scripts_if_unused(&self) {
        if self.frontend.clients.len() == 0 && self.is_resting() && self.is_asleep() {
            self.scripts.unload();
        }
    }

    /// Sets whether the log is asked about the cluster. If so, it is asked at once.
    pub(super) fn set_watched(&self, is_watched: bool) {
        self.sleep.is_unwatched.set(!is_watched);
        self.sleep.notify();
        if let Some(listed) = self.signals.listed.get() {
            listed.send_replace(());
        }
    }
}
