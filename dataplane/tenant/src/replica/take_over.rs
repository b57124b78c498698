//! Takeover of a shard: the fence by which a replica starts its own epoch.
//! Guarantees that the wait-out starts when the grant arrives from the log, not earlier. If the answer to a fence is
//! lost although the fence took effect, the replica still starts the epoch that it was granted.

use std::time::Duration;

use tenure_log::{CallError, Create, CreateRefused, Fence, FenceRefused, Granted, Nomination, StreamStatus, Unknown};
use tenure_ownership::life::Event;
use tenure_ownership::nominate::{self, Candidate, Decision, Takeover};
use tenure_types::BootTime;
use tracing::{debug, info, warn};

use super::Replica;
use super::halted::Broken;
use crate::layout::ShardLayout;

/// Pause before a call is repeated after an unknown outcome. The client of the log already retries until its own deadline, so this is
/// for longer outages.
const PAUSE: Duration = Duration::from_millis(100);

/// Time after which a missing stream is reported, and the pause between attempts from then on.
const STREAM_DUE_AFTER: Duration = Duration::from_secs(5);
const PAUSE_WHILE_OVERDUE: Duration = Duration::from_secs(1);

const NO_STREAM: &str =
    "the log does not have its stream: the control plane has not created it yet, or the log has lost it";

/// Poll interval during a handover.
const HANDOVER_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Epoch that was granted to this replica.
#[derive(Debug, Clone, Copy)]
pub(super) struct TakenEpoch {
    pub(super) granted: Granted,
    /// Time at which the replica learned of the grant.
    pub(super) granted_at: BootTime,
}

/// Waits until the control plane has created the stream. The create of a data node only asks for that, and unlike a description it tells a
/// deleted stream from a new one.
pub(super) async fn await_stream(replica: &Replica) -> Result<(), Broken> {
    let create = Create {
        stream: replica.stream(),
        tenant: replica.cluster().tenant,
        restore_window: replica.config.restore_window,
    };
    let (began, mut is_overdue) = (replica.clock().boot(), false);
    let outcome = loop {
        let answer = replica.services.log.create(create).await;
        replica
            .health
            .awaits_log
            .set(matches!(answer, Err(CallError::Unknown(_))));
        match answer {
            Ok(()) => break Ok(()),
            // The restore window was changed from or to 0. The snapshotter archives records whatever the stream says.
            Err(CallError::Refused(CreateRefused::AlreadyExists { tenant, .. })) if tenant == create.tenant => {
                break Ok(());
            }
            // A log node of 0.1.0 would have created it.
            Err(CallError::Unknown(Unknown::Denied) | CallError::Refused(CreateRefused::GroupFull)) => {
                is_overdue = replica.clock().boot().elapsed_since(began) >= STREAM_DUE_AFTER;
                if is_overdue && replica.reporting.note_trouble(Some(NO_STREAM.to_owned())) {
                    warn!(?replica, "the log does not have the stream");
                }
            }
            Err(CallError::Refused(refused)) => break Err(Broken::NoStream(refused)),
            Err(CallError::Unknown(unknown)) => debug!(?replica, %unknown, "unknown whether the stream exists"),
        }
        tokio::time::sleep(if is_overdue { PAUSE_WHILE_OVERDUE } else { PAUSE }).await;
    };
    if is_overdue {
        replica.reporting.note_trouble(None);
    }
    outcome
}

/// Fences the stream. Returns `None` if another replica won, if the owner has written meanwhile, or if the outcome is unknown. If the
/// fence then took effect, the replica learns from the status of the stream that it is the owner.
pub(super) async fn take_over(replica: &Replica, takeover: Takeover) -> Result<Option<TakenEpoch>, Broken> {
    let fence = Fence {
        stream: replica.stream(),
        expect_epoch: takeover.expect_epoch,
        owner: replica.owner(),
        lease: replica.config.lease,
        nomination: Nomination::BySelf {
            expect_tail: takeover.expect_tail,
        },
    };
    info!(?replica, expect_epoch = %takeover.expect_epoch, "taking the shard over");
    match replica.services.log.fence(fence).await {
        Ok(granted) => Ok(Some(TakenEpoch {
            granted,
            granted_at: replica.clock().boot(),
        })),
        Err(CallError::Refused(refused @ (FenceRefused::Lost { .. } | FenceRefused::TailMoved { .. }))) => {
            info!(?replica, %refused, "the shard was not taken over");
            if let FenceRefused::TailMoved { expected, tail } = refused
                && expected > tail
                && replica.losses() > 0
            {
                // The image holds records that the log has lost, so every fence would be refused. Loading detects that.
                replica.advance(Event::Doubted);
            }
            Ok(None)
        }
        Err(CallError::Refused(
            refused @ (FenceRefused::LeaseTooLong { .. } | FenceRefused::NoEpochsLeft | FenceRefused::NoStream),
        )) => Err(Broken::NoEpoch(refused)),
        Err(CallError::Unknown(unknown)) => {
            warn!(?replica, %unknown, "unknown whether the shard was taken over");
            Ok(None)
        }
    }
}

impl Replica {
    /// Resolves when a new poll result calls for a takeover.
    pub(super) async fn next_takeover(&self) -> Takeover {
        let mut observed = self.signals.observed.subscribe();
        loop {
            if observed.changed().await.is_err() {
                return std::future::pending().await;
            }
            // Don't hold the borrow across an await: it locks the channel.
            let status = *observed.borrow_and_update();
            match status.and_then(|status| self.decide(&status)) {
                Some(Decision::TakeOver(takeover) | Decision::Adopt(takeover)) => return takeover,
                Some(Decision::Follow | Decision::FollowFor(_)) | None => {}
            }
        }
    }

    /// Returns the maximum delay until the next poll: until a takeover is allowed, or a short interval during a handover.
    pub(super) fn due_in(&self, status: &StreamStatus) -> Option<Duration> {
        let silence = match self.decide(status) {
            Some(Decision::FollowFor(silence)) => Some(silence),
            Some(Decision::TakeOver(_) | Decision::Adopt(_) | Decision::Follow) | None => None,
        };
        let hurry = self.takes_part_in_handover().then_some(HANDOVER_POLL_INTERVAL);
        silence.into_iter().chain(hurry).min()
    }

    /// Whether the replica takes part in a handover: as the new owner, or as the old one, which has clients to redirect.
    fn takes_part_in_handover(&self) -> bool {
        let takes = |shard: &ShardLayout| shard.primary == self.config.node;
        let gives = || self.topology.owner_of(self.config.stream) == Some(self.config.node);
        self.topology.is_in_handover(self.config.stream)
            && (self.topology.desired_shard(self.config.stream, takes) == Some(true) || gives())
    }

    /// Decides whether to keep following or to fence. Returns `None` if the replica isn't following or the layout no longer has the shard.
    fn decide(&self, status: &StreamStatus) -> Option<Decision> {
        let (state, follower) = (self.state.borrow(), self.phase().follower()?);
        let current = status.description.ownership;
        let owner = current.map(|current| current.owner.node);
        // An empty stream doesn't tell the engine versions of the others. Assume this one: replicas that can't follow it lose no data.
        let at_least = if state.position.tail.is_some() {
            state.written_by
        } else {
            self.config.engine_version
        };
        let engine_of = |node| self.services.node.platform().version_of(node, at_least);
        let is_newer = |node| engine_of(node) > Some(self.config.engine_version);
        // Can follow the existing records, but not those of this engine version.
        let is_older = |node| {
            engine_of(node).is_some_and(|engine| (state.written_by..self.config.engine_version).contains(&engine))
        };
        let (rank, is_first_choice, is_given_up, outdates_others) =
            self.topology.desired_shard(self.config.stream, |shard| {
                (
                    shard.rank_of(self.config.node, owner, is_newer),
                    shard.primary == self.config.node,
                    shard.give_up.is_some() && shard.give_up == current.map(|current| current.epoch),
                    shard.other_candidates(self.config.node, owner).any(is_older),
                )
            })?;
        let (status, rank) = self.adjust_for_wakeup(*status, rank);
        let since = if follower.is_heir {
            follower.since
        } else {
            self.started_at
        };
        let candidate = Candidate {
            owner: self.owner(),
            tail: state.position.tail,
            rank,
            is_first_choice,
            is_given_up,
            outdates_others,
            uptime: (self.clock().boot()).elapsed_since(since),
            is_heir: follower.is_heir,
            lease: self.config.lease,
        };
        Some(nominate::decide(&candidate, &status))
    }

    /// Whether this replica lets a starting node become ready.
    pub(crate) fn is_settled(&self) -> bool {
        self.status().is_settled(self.is_served_elsewhere())
    }

    /// Whether the replica follows, and the newest status shows an owner that has let its lease expire.
    pub(super) fn follows_silent_owner(&self) -> bool {
        let is_silent = |status: &StreamStatus| {
            let current = status.description.ownership.filter(|current| !current.released);
            current.is_some_and(|current| status.last_request_age >= current.lease.as_duration())
        };
        self.phase().follower().is_some() && self.signals.observed.borrow().as_ref().is_some_and(is_silent)
    }

    /// Whether another node owns the shard, and is in contact with the log. `None` without a status.
    pub(super) fn is_served_elsewhere(&self) -> Option<bool> {
        self.signals.observed.borrow().map(|status| {
            status.description.ownership.is_some_and(|current| {
                let is_alive = status.last_request_age < current.lease.as_duration();
                current.owner.node != self.config.node && !current.released && is_alive
            })
        })
    }
}
