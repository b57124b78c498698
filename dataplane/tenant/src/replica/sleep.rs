//! Sleep of an idle cluster: its replicas drop their data, and load it again for the next data command.
//! Guarantees that connections stay open throughout, that requests on data wait, and that a replica loads nothing without room on its node.
//! Sleep adds nothing to the log's protocol: the owner releases its epoch as in a handover, and nobody takes that until it is wanted.
//! The time from that release until the shard has a primary again is called its rest. Leaves to `idle` when a cluster is idle.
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
use crate::messages::Notice;
use crate::relay::is_unreachable;

/// Maximum time for which a replica is kept while it sleeps without a connection. Long enough for a last scrape of its metrics.
const UNUSED_MAX: Duration = Duration::from_secs(60);

/// Time for which the result of a probe counts.
const PROBE_AGE_MAX: Duration = Duration::from_secs(1);

/// Notifications of a replica that can sleep.
#[derive(Debug, Default)]
pub(super) struct Sleep {
    probed_at: Cell<Option<Instant>>,
    probe_wanted: Notify,
    changed: watch::Sender<()>,
}

impl Sleep {
    /// Returns a receiver that is notified when the replica is wanted while asleep, and when its phase changes.
    pub(super) fn changes(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    pub(super) fn notify(&self) {
        self.changed.send_replace(());
    }

    /// Whether the result of the last probe still counts.
    pub(super) fn has_probed(&self) -> bool {
        self.probed_at.get().is_some_and(|at| at.elapsed() < PROBE_AGE_MAX)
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
        if is_due && replica.phase().may_sleep() {
            return;
        }
        // The sender lives as long as the replica.
        let _ = observed.changed().await;
    }
}

/// Resolves when the replica is awake and has room for its data.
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

/// Reports the progress of a replica that wakes, and the end of its rest. Never returns.
pub(super) async fn end_rests(replica: &Replica) -> Infallible {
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

/// Returns when the rest has ended, or the replica is asleep.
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
            // Reads at this replica wait until it has loaded.
            let loads = replica.standing() == Standing::Loading && !phase.lacks_room();
            if !(loads && replica.frontend.has_replica_clients()) {
                return replica.advance(Event::ServedElsewhere);
            }
        }
        let loaded = replica.state.borrow().loading.as_ref().and_then(Progress::loading);
        // To read a damaged snapshot again is no progress.
        if std::mem::replace(&mut progress, loaded) != loaded && phase.obstacle().is_none() {
            replica.advance(Event::Progressed);
        }
        // The end of the wait changes the report.
        replica.reporting.news.note_activity();
        tokio::select! {
            _ = changes.changed() => {}
            _ = observed.changed() => {}
            () = replica.wait_out() => {}
            () = sleep(TICK_MIN) => {}
        }
    }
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
    /// Whether the replica rests, and takes the shard before the others because the clients come here.
    pub(crate) fn goes_first(&self) -> bool {
        let clients = self.phase().clients();
        clients.is_some_and(|clients| clients == Clients::Forwarded || self.is_named_primary())
    }

    /// Whether the layout for clients has this replica as the primary.
    pub(super) fn is_named_primary(&self) -> bool {
        self.cluster().shard(self.stream()).map(|shard| shard.primary) == Some(self.config.node)
    }

    /// Whether the replica goes first, and is on its way to the shard.
    pub(super) fn loads_first(&self) -> bool {
        self.goes_first() && self.phase().obstacle().is_none() && self.standing() == Standing::Loading
    }

    /// Returns the status and the rank by which a replica decides on a takeover. After sleep the time counts from the end of its loading,
    /// or from the end of the idleness if it had not seen the release yet.
    pub(super) fn after_rest(&self, mut status: StreamStatus, rank: u32) -> (StreamStatus, u32) {
        let is_released = status.description.ownership.is_some_and(|current| current.released);
        let ready_at = match (self.phase(), self.phase().follower()) {
            (Phase::Waking(..), Some(follower)) if self.goes_first() => Some(follower.since),
            // A replica that a reader has woken is ahead of the one with the clients of the URL, which therefore gets twice as long to load.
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
        (status, if self.goes_first() { 0 } else { rank + 1 })
    }

    /// Requests a probe of the primaries. All clients are woken afterwards.
    pub(crate) fn request_probe(&self) {
        self.sleep.probe_wanted.notify_one();
    }

    /// Notes a client of the URL. Returns whether the replica rests, and may become the primary.
    pub(super) fn note_forwarded(&self) -> bool {
        if self.is_served_elsewhere() == Some(true) {
            return false;
        }
        self.advance(Event::Forwarded);
        self.phase().is_resting()
    }

    /// Returns the kind of the clients that are connected now.
    pub(super) fn connected(&self) -> Clients {
        let clients = self.frontend.clients.list();
        match clients.iter().any(|client| client.is_forwarded_to_primary()) {
            true => Clients::Forwarded,
            false => Clients::Direct,
        }
    }

    /// Resolves when the replica has slept for as long again as it was idle, or for a minute.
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

    /// Drops the data, frees the room, and stops asking the log.
    pub(super) fn fall_asleep(&self) {
        info!(replica = ?self, "falling asleep");
        self.advance(Event::Unwanted(self.connected()));
        self.used.forget();
        self.scripts.suspend();
        self.discard_data();
        self.forget_scripts_if_unused();
        self.services.node.tell(Notice::FreeRoom(self.stream()));
        self.reporting.note_trouble(None);
        self.signals.observed.send_replace(None);
        // This may have cancelled a probe for which they wait.
        self.frontend.clients.wake_all();
    }

    /// Frees the interpreter of a replica that is asleep without clients. Connected ones may rely on its scripts: see `client/quirks.rs`.
    pub(crate) fn forget_scripts_if_unused(&self) {
        if self.frontend.clients.len() == 0 && self.phase().is_resting() && self.phase().is_asleep() {
            self.scripts.unload();
        }
    }
}
