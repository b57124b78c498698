//! Sealing of a parent in a resharding: when its owner seals, and how sealed or retired replicas behave.
//! Guarantees that all slots pass to the children, or none: the seal of the first parent is the commit point. Only that parent waits for
//! the control plane. The others seal after reading its seal in the log. Leaves to `own` how the seal is written.

use std::time::Duration;

use tenure_engine::Slot;
use tenure_engine::slices::seal_in;
use tenure_ownership::Standing;
use tenure_ownership::life::{Event, Phase};
use tenure_types::StreamId;
use tokio::time::{Instant, sleep, sleep_until};
use tracing::info;

use super::initial_data::describe;
use super::{Refusal, Replica};
use crate::batches::Batches;
use crate::topology::Moved;

/// Limits of the interval at which the first parent is polled for its seal. The interval grows with the wait.
const PAUSE_MIN: Duration = Duration::from_millis(4);
const PAUSE_MAX: Duration = Duration::from_millis(250);

/// Maximum wait for a running script before a seal. The script is then rolled back.
pub(super) const SCRIPT_TIMEOUT: Duration = Duration::from_secs(1);

/// Resolves with the plan ID when the owner must seal its stream and is able to. Not before `from`.
pub(super) async fn seal_due(replica: &Replica, from: Instant) -> u64 {
    sleep_until(from).await;
    let mut orders = replica.topology.layout_changes();
    let (mut expected_at, mut decided_at) = (None, None);
    loop {
        let layout = replica.topology.layout();
        let resharding = layout.resharding.as_ref().filter(|_| replica.is_parent());
        let Some((resharding, first)) = resharding.zip(layout.shards.first()) else {
            // The sender lives as long as the replica.
            let _ = orders.changed().await;
            continue;
        };
        let plan = resharding.plan();
        let is_decided = match first.stream == replica.stream() {
            true => resharding.is_sealing,
            false => seal_of(replica, first.stream).await == Some(plan),
        };
        if is_decided && replica.can_seal(decided_at.get_or_insert_with(Instant::now).elapsed()) {
            return plan;
        }
        let pause = match is_decided || resharding.is_sealing {
            true => (expected_at.get_or_insert_with(Instant::now).elapsed() / 50).clamp(PAUSE_MIN, PAUSE_MAX),
            false => PAUSE_MAX,
        };
        tokio::select! {
            () = sleep(pause) => {}
            _ = orders.changed() => {}
        }
    }
}

/// Returns the plan ID in a stream's seal. `None` if the last record is no seal, or can't be read.
async fn seal_of(replica: &Replica, stream: StreamId) -> Option<u64> {
    let last = describe(replica, stream).await.tail?;
    let batch = Batches::of(stream).reported(&*replica.services.log, last).await.ok()?;
    seal_in(&batch.records.last()?.payload)
}

impl Replica {
    /// Whether the owner can seal now: it is the primary, the log accepts writes, and no script runs. A script counts only until
    /// `waited`, the time since the seal was due, exceeds [`SCRIPT_TIMEOUT`].
    fn can_seal(&self, waited: Duration) -> bool {
        let state = self.state.borrow();
        let is_quiet = state.script.is_none() || waited > SCRIPT_TIMEOUT;
        self.standing() == Standing::Primary && state.refuses_writes().is_none() && is_quiet
    }

    #[inline]
    pub(crate) fn is_sealed(&self) -> bool {
        self.phase() == Phase::Sealed
    }

    /// Whether the shard is a parent in the current resharding.
    pub(super) fn is_parent(&self) -> bool {
        let layout = self.topology.layout();
        layout.resharding.is_some() && layout.shards.iter().any(|shard| shard.stream == self.stream())
    }

    /// Whether the replica is retired: it only serves clients that still know its address.
    pub(crate) fn is_retired(&self) -> bool {
        let layout = self.topology.layout();
        layout.retired_on(self.stream(), self.config.node).is_some()
    }

    /// Whether the replica is retired, but its shard still exists on other nodes.
    pub(super) fn has_left_shard(&self) -> bool {
        let layout = self.topology.layout();
        self.is_retired() && layout.live_shards().any(|shard| shard.stream == self.stream())
    }

    /// Whether the address of this sealed replica maps to no shard.
    pub(super) fn is_spare(&self) -> bool {
        let cluster = self.cluster();
        let own = cluster.retired_on(self.stream(), self.config.node);
        own.is_some_and(|own| own.slots.is_empty())
    }

    /// Returns a sealed replica's redirect for a command without keys: to the shard that its address maps to, or else to the first shard.
    pub(crate) fn redirection(&self) -> Refusal {
        let cluster = self.cluster();
        let own = cluster.retired_on(self.stream(), self.config.node);
        let slot = own.and_then(|own| Slot::new(own.slots.first().map_or(0, |range| range.first)));
        Refusal::Sealed(Moved::text(slot.and_then(|slot| Moved::of(slot, &cluster))).into())
    }

    /// Whether the shard currently has slots. One without exports no metrics: it would seem to lack a primary, and keys would count twice.
    pub(crate) fn has_slots(&self) -> bool {
        let layout = self.topology.layout();
        let pending = layout.resharding.iter().filter(|resharding| !resharding.is_sealing);
        let is_pending = pending
            .flat_map(|resharding| &resharding.children)
            .any(|child| child.stream == self.stream());
        self.holds_address() && !self.is_sealed() && (!is_pending || self.phase().has_data())
    }

    /// Resolves when the replica is retired.
    pub(super) async fn retired(&self) {
        self.got_address().await;
        let mut orders = self.topology.layout_changes();
        while !self.is_retired() {
            // The sender lives as long as the replica.
            let _ = orders.changed().await;
        }
    }

    /// Enters the sealed phase: drops the data, and passes clients to the successor or redirects them to other nodes.
    pub(super) fn redirect_clients(&self) {
        if self.is_sealed() {
            return;
        }
        info!(replica = ?self, "other replicas have taken over the slots");
        let after = self.topology.layout_for(self.stream(), !self.is_retired());
        self.frontend.note_seal(&after);
        self.advance(Event::Sealed);
        if self.expected_successor().is_none() {
            self.scripts.unload();
        }
        self.discard_data();
        self.reporting.note_trouble(None);
        self.pass_on_if_due();
        if self.holds_address() && !self.is_spare() {
            self.frontend.end_broadcasts();
        }
        self.topology.notify_change();
    }
}
