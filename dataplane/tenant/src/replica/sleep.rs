//! Sleep of an idle cluster: its replicas drop their data, and reload them for the next data command.
//! Guarantees that connections stay open, that data commands wait, and that a replica loads only after its node has reserved the memory.
//! Sleep adds nothing to the log protocol: the owner releases its epoch as in a handover, and no replica takes over until it is needed.
//! A shard is *resting* from that release until it has a primary again. Leaves idle detection to `idle`.
//!
//! ```text
//!   Primary ──idle──▶ release ──▶ Asleep ──wanted──▶ room ──▶ load ──▶ fence ──▶ Primary
//!   Replica ──released, and not wanted──▶ ┘                        └──▶ Replica, if another one is faster
//! ```

use std::cell::Cell;
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use futures::future::join_all;
use tenure_log::StreamStatus;
use tenure_ownership::Standing;
use tenure_ownership::life::{Clients, Event, Obstacle, Phase, Step, Wake};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use super::Replica;
use super::idle::TICK_MIN;
use super::loading::Progress;
use crate::background::freed;
use crate::messages::Notice;
use crate::relay::is_unreachable;

/// Maximum delay before a sleeping replica without connections becomes dormant. Long enough for a last metrics scrape.
const UNUSED_MAX: Duration = Duration::from_secs(60);

/// Size of data that is freed so fast that nobody waits for it, in bytes.
const FREED_AT_ONCE_BYTES: usize = 16 << 20;

/// Time for which the result of a probe is cached.
const PROBE_AGE_MAX: Duration = Duration::from_secs(1);

/// Notifications and probe state of a replica that can sleep.
#[derive(Debug, Default)]
pub(super) struct Sleep {
    probed_at: Cell<Option<Instant>>,
    probe_wanted: Notify,
    changed: watch::Sender<()>,
}

impl Sleep {
    /// Returns a receiver that is notified of phase changes, and of activity while the replica is asleep.
    pub(super) fn changes(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    pub(super) fn notify(&self) {
        self.changed.send_replace(());
    }

    pub(super) fn has_probed(&self) -> bool {
        self.probed_at.get().is_some_and(|at| at.elapsed() < PROBE_AGE_MAX)
    }
}

/// Resolves when the log shows a released epoch, the replica is not [wanted](Replica::is_wanted), and no handover is pending.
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
        if is_due && replica.phase().may_sleep() {
            return;
        }
        // The sender lives as long as the replica.
        let _ = observed.changed().await;
    }
}

/// Resolves when the replica is awake, and the node has reserved its memory.
pub(super) async fn wake(replica: &Replica) {
    if replica.phase().is_asleep() {
        tokio::select! {
            () = wanted(replica) => {}
            never = answer_probes(replica) => match never {},
        }
        info!(?replica, "waking");
        replica.advance(Event::Wanted);
        replica.apply_limits();
    }
    while !replica.services.node.take_room(replica.stream()).await {
        replica.advance(Event::Obstructed(Some(Obstacle::NoRoom)));
        // The control plane knows it by its first three words.
        let why = "waiting for memory: other clusters of the node are awake, and the shard doesn't fit beside them";
        if replica.reporting.note_trouble(Some(why.to_owned())) {
            warn!(?replica, "the node has no room for a shard that wakes");
        }
        sleep(TICK_MIN).await;
    }
    if replica.phase().lacks_room() {
        replica.reporting.note_trouble(None);
    }
    replica.advance(Event::GotRoom);
}

/// Resolves when the replica must wake: on activity, or when the log shows that it may not sleep.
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

/// Tracks each wake-up: reports loading progress, and the moment at which the shard has a primary again. Never returns.
pub(super) async fn track_wakeups(replica: &Replica) -> Infallible {
    let mut changes = replica.sleep.changes();
    loop {
        if let Phase::Waking(_, Wake::Unowned(..)) = replica.phase() {
            // Boxed, so that the task of every replica stays small.
            Box::pin(await_primary(replica)).await;
        } else {
            // The sender lives as long as the replica.
            let _ = changes.changed().await;
        }
    }
}

/// Returns when the shard has a primary again, or the replica is no longer waking.
async fn await_primary(replica: &Replica) {
    let (mut changes, mut observed) = (replica.signals.changes(), replica.signals.observations());
    let (began, mut progress) = (Instant::now(), None);
    while let phase @ Phase::Waking(step, Wake::Unowned(..)) = replica.phase() {
        if replica.standing() == Standing::Primary {
            replica.tallies.wakes.borrow_mut().add(began.elapsed(), 1);
            return replica.advance(Event::Serving);
        }
        if replica.is_served_elsewhere() == Some(true) && step != Step::Owning {
            replica.frontend.note_demotion();
            // Stay in this phase while clients read from this replica, so that their reads wait until it has loaded.
            let loads = replica.standing() == Standing::Loading && !phase.lacks_room();
            if !(loads && replica.frontend.has_replica_clients()) {
                return replica.advance(Event::ServedElsewhere);
            }
        }
        let loaded = replica.state.borrow().loading.as_ref().and_then(Progress::loading);
        // Rereading a damaged snapshot doesn't count as progress.
        if std::mem::replace(&mut progress, loaded) != loaded && phase.obstacle().is_none() {
            replica.advance(Event::Progressed);
        }
        // The report changes when requests time out.
        replica.reporting.news.note_activity();
        tokio::select! {
            _ = changes.changed() => {}
            _ = observed.changed() => {}
            () = replica.wait_out() => {}
            () = sleep(TICK_MIN) => {}
        }
    }
}

/// Probes the last known primaries on request, and replaces unreachable ones with other replicas in the slot map. There is no failover
/// during sleep, so cluster clients would otherwise be redirected to a dead node for ever. Never returns.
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
    /// Whether this resting replica fences first on waking, because clients connect here.
    pub(crate) fn has_takeover_priority(&self) -> bool {
        let clients = self.phase().clients();
        clients.is_some_and(|clients| clients == Clients::Forwarded || self.is_named_primary())
    }

    /// Whether the slot map names this replica as the primary.
    pub(super) fn is_named_primary(&self) -> bool {
        self.cluster().shard(self.stream()).map(|shard| shard.primary) == Some(self.config.node)
    }

    /// Whether the replica has priority, and is loading without an obstacle.
    pub(super) fn loads_with_priority(&self) -> bool {
        self.has_takeover_priority() && self.phase().obstacle().is_none() && self.standing() == Standing::Loading
    }

    /// Adjusts the status and the rank for a takeover after sleep. The takeover delay then counts from the end of loading, not from the
    /// release. For a replica that had not fallen asleep yet, it counts from the start of the new activity.
    pub(super) fn adjust_for_wakeup(&self, mut status: StreamStatus, rank: u32) -> (StreamStatus, u32) {
        let is_released = status.description.ownership.is_some_and(|current| current.released);
        let ready_at = match (self.phase(), self.phase().follower()) {
            (Phase::Waking(..), Some(follower)) if self.has_takeover_priority() => Some(follower.since),
            // A replica woken by a reader has a head start. It waits for its load time again, so that the one with URL clients can win.
            (Phase::Waking(_, Wake::Unowned(_, began)), Some(follower)) => {
                Some(follower.since.saturating_add(follower.since.elapsed_since(began)))
            }
            _ => None,
        };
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
        (status, if self.has_takeover_priority() { 0 } else { rank + 1 })
    }

    /// Requests a probe of the primaries. Waiting requests are tried again when it ends.
    pub(crate) fn request_probe(&self) {
        self.sleep.probe_wanted.notify_one();
    }

    /// Records a client of the URL. Returns whether the replica is resting, and so may become the primary.
    pub(super) fn note_forwarded(&self) -> bool {
        if self.is_served_elsewhere() == Some(true) {
            return false;
        }
        self.advance(Event::Forwarded);
        self.phase().is_resting()
    }

    /// Returns the kind of the connected clients.
    pub(super) fn connected(&self) -> Clients {
        let clients = self.frontend.clients.list();
        match clients.iter().any(|client| client.is_forwarded_to_primary()) {
            true => Clients::Forwarded,
            false => Clients::Direct,
        }
    }

    /// Resolves when the replica has been asleep for `sleep_after`, or for [`UNUSED_MAX`] if that is shorter.
    pub(crate) async fn slept(&self) {
        let mut changes = self.sleep.changes();
        loop {
            let after = self
                .sleeps_after()
                .filter(|_| !self.phase().polls() && !self.is_wanted());
            tokio::select! {
                biased;
                _ = changes.changed() => {}
                () = sleep(after.unwrap_or_default().min(UNUSED_MAX)), if after.is_some() => return,
            }
        }
    }

    /// Drops the data, and stops polling the log. Ends the reservation once the memory is free.
    pub(super) async fn fall_asleep(&self) {
        let is_large = self.state.borrow().image.memory_bytes() > FREED_AT_ONCE_BYTES;
        info!(replica = ?self, "falling asleep");
        self.advance(Event::Unwanted(self.connected()));
        self.used.forget();
        self.fit.unfit.set(None);
        self.scripts.suspend();
        self.discard_data();
        self.forget_scripts_if_unused();
        self.reporting.note_trouble(None);
        self.signals.observed.send_replace(None);
        // Falling asleep may have cancelled a probe that clients wait for.
        self.frontend.clients.wake_all();
        if is_large {
            freed().await;
        }
        self.services.node.tell(Notice::FreeRoom(self.stream()));
    }

    /// Frees the interpreter of a sleeping replica without clients. Connected clients may rely on its scripts: see `client/quirks.rs`.
    pub(crate) fn forget_scripts_if_unused(&self) {
        if self.frontend.clients.len() == 0 && self.phase().is_resting() && self.phase().is_asleep() {
            self.scripts.unload();
        }
    }
}
