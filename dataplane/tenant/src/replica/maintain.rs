//! Maintenance by the owner: deletes expired keys and fields, evicts what is above the memory limit, approaches a lower limit, and writes
//! once that a newer engine version owns the shard.
//! Guarantees that a shard without keys that expire soon causes no work, and that each pass is bounded. If more keys have expired than
//! one pass deletes, the next pass follows as soon as the log accepts it, so expired keys don't accumulate.

use std::time::Duration;

use tenure_engine::command::Flags;
use tenure_ownership::Standing;

use super::{Replica, Turn};
use crate::layout::ShardLayout;

/// Minimum pause between passes, unless the last one reached its limit.
const PAUSE: Duration = Duration::from_millis(100);

/// Work after which a pass ends: about the number of deleted keys and fields.
const WORK_MAX: usize = 1000;

/// Runs until it is cancelled.
pub(super) async fn maintain<T>(replica: &Replica) -> T {
    let mut changes = replica.signals.changes();
    let mut work = 0;
    loop {
        replica.note_engine();
        changes.mark_unchanged();
        if work >= WORK_MAX {
            // Continue after a pause even if the log doesn't answer.
            let _ = tokio::time::timeout(PAUSE, changes.changed()).await;
            // The runtime polls sockets only when it is idle or a task yields. Otherwise clients would wait for dozens of passes.
            tokio::task::yield_now().await;
        } else {
            let expires = async {
                match replica.next_expiry_in() {
                    Some(left) => tokio::time::sleep(left.max(PAUSE)).await,
                    None => std::future::pending().await,
                }
            };
            let changed = async {
                tokio::time::sleep(PAUSE).await;
                if changes.changed().await.is_err() {
                    // No more changes will come.
                    std::future::pending().await
                }
            };
            tokio::select! {
                () = expires => {}
                // Other keys may expire sooner now.
                () = changed => {}
            }
        }
        let (lowered, expired) = (usize::from(replica.lower_limit()) * WORK_MAX, replica.delete_expired());
        work = lowered.max(expired).max(replica.evict_excess());
    }
}

impl Replica {
    /// Returns the time until the next key or field may expire, or `None` if none has an expiry.
    fn next_expiry_in(&self) -> Option<Duration> {
        let next = self.state.borrow().image.next_expiry()?;
        let left_millis = next
            .as_unix_millis()
            .saturating_sub(self.clock().wall().as_unix_millis());
        Some(Duration::from_millis(left_millis))
    }

    /// Runs one pass. Returns its work.
    fn delete_expired(&self) -> usize {
        if self.next_expiry_in().is_none_or(|left| !left.is_zero()) {
            return 0;
        }
        let mut turn = self.begin_turn();
        let work = if may_write(&turn) { turn.expire(WORK_MAX) } else { 0 };
        // Consumers may be blocked on a stream that has expired.
        self.frontend.blocked.wake_if_changed();
        work
    }

    /// Evicts keys if the memory limit is exceeded, because a shard must not keep its margin while nobody writes. Returns the work.
    fn evict_excess(&self) -> usize {
        if !self.state.borrow().image.is_over_limit() {
            return 0;
        }
        let mut turn = self.begin_turn();
        let may_evict = may_write(&turn) && turn.can_run(Flags::WRITE).is_ok() && turn.backlog(true).is_none();
        if may_evict && turn.evict_excess() { WORK_MAX } else { 0 }
    }

    /// Writes a tick if no record shows yet that this engine version owns the shard. Without the control plane, replicas learn engine
    /// versions only from records, and newer ones let older ones go first. Without the tick this would delay each failover of a shard that
    /// nobody writes to.
    fn note_engine(&self) {
        let is_noted = {
            let state = self.state.borrow();
            // Open effects will carry the version. An empty stream stays empty until a client writes.
            state.position.tail.is_none()
                || state.written_by >= self.config.engine_version
                || state.image.effects_bytes() > 0
        };
        if is_noted || self.outdates_others() {
            return;
        }
        let mut turn = self.begin_turn();
        if may_write(&turn) {
            turn.tick();
        }
    }

    /// Whether a node is known that can follow the shard now, but not after a record of this engine version.
    fn outdates_others(&self) -> bool {
        let own = self.config.engine_version;
        // Without reports from the control plane, this replica has already let older engines go first.
        let is_older = |node| {
            self.services
                .node
                .platform()
                .version_of(node, own)
                .is_some_and(|engine| engine < own)
        };
        let leaves = |shard: &ShardLayout| shard.other_candidates(self.config.node, None).any(is_older);
        self.topology.desired_shard(self.config.stream, leaves) == Some(true)
    }
}

/// Whether the owner may write on its own behalf. Part of the credit is reserved for this, so it doesn't wait like writes of clients.
fn may_write(turn: &Turn<'_>) -> bool {
    turn.standing() == Standing::Primary && turn.can_expire()
}
