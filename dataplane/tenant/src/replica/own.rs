//! Ownership of a shard: from the fence of an epoch to its end.
//! Guarantees that nothing is visible until the image has caught up to the fence and all earlier leases have expired. Before a stop or a
//! handover, the owner drains its clients, waits for all verdicts and releases the epoch, so the next owner needs no wait-out. After
//! sending a release it never serves that epoch again, whatever the log answers.
//! An owner that can't catch up from the log alone abandons the epoch at once, and loads like any replica. It stops renewing, so another
//! replica can take over while this one waits for the object store or an upgrade.
//! If the previous owner logged only part of a turn, the new one drops that part, and says so in its first record. An owner that can't
//! complete its own write, because the log is full, abandons the shard and drops that write.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tenure_log::{Fenced, Granted, Release, Renew};
use tenure_ownership::life::Event;
use tenure_ownership::{LogPosition, Pipeline, Standing};
use tenure_types::{BootTime, Epoch};
use tokio::sync::watch;
use tokio::time::Instant;
use tracing::{debug, info, warn};

use super::Replica;
use super::commit::{EpochEnd, commit, epoch_ended};
use super::follow::catch_up;
use super::halted::{Broken, Halted};
use super::idle::idle;
use super::maintain::maintain;
use super::renew::renew_now;
use super::seal::seal_due;
use super::take_over::TakenEpoch;
use crate::frontend::{Change, Vacated};
use crate::layout::ShardLayout;

/// Timeout for the verdicts of a stopping owner. It then stops without a release.
pub(super) const DRAIN_TIMEOUT: Duration = Duration::from_secs(3);

/// Timeout for the verdicts before a handover or seal: two commits of a high-latency log. Clients are blocked meanwhile, so the owner then
/// resumes. Doubles with each attempt, because a retry finds as many writes in flight.
pub(super) const HANDOVER_TIMEOUT: Duration = Duration::from_secs(2);
const HANDOVER_TIMEOUT_MAX: Duration = Duration::from_secs(8);

/// Pause before an owner retries a failed handover.
pub(super) const HANDOVER_RETRY_AFTER: Duration = Duration::from_secs(10);

/// Pause before an owner retries a seal. Short, because other shards may be waiting for it.
const SEAL_RETRY_AFTER: Duration = Duration::from_secs(1);

/// Reason for the end of an ownership.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Ended {
    /// The epoch was fenced by another owner.
    Fenced,
    /// The epoch ended as planned: by a handover, sleep or a seal.
    HandedOver,
    /// The replica can't serve the shard, and left it to another one.
    Abandoned,
    /// The replica stops.
    Stopped,
}

/// Event that interrupts a serving owner.
enum Next<'r> {
    End(EpochEnd),
    Change(Change, Vacated<'r>),
    /// The stream must be sealed, with this plan ID.
    Seal(u64),
    /// The cluster is idle.
    Sleep,
}

/// Serves a granted epoch until it is fenced, handed over or abandoned, or the replica stops.
pub(super) async fn own(
    replica: &Rc<Replica>,
    taken: TakenEpoch,
    mut stop: watch::Receiver<bool>,
) -> Result<Ended, Broken> {
    let TakenEpoch { granted, granted_at } = taken;
    info!(?replica, epoch = %granted.epoch, wait_out = ?granted.wait_out, "owning an epoch");
    // The lease is renewed from here on, even while the owner is loading.
    replica.begin_epoch(&granted, granted_at);
    let (mut handover_from, mut seal_from) = (Instant::now(), Instant::now());
    let mut next_within = HANDOVER_TIMEOUT;
    loop {
        let within = next_within;
        next_within = (within * 2).min(HANDOVER_TIMEOUT_MAX);
        let planned = async {
            let change = tokio::select! {
                () = stopped(&mut stop) => Change::Stop,
                () = replica.handover_ordered(granted.epoch, handover_from) => Change::Handover,
            };
            (change, replica.vacate(change).await)
        };
        let next = tokio::select! {
            end = serve(replica, &granted) => Next::End(end),
            (change, vacated) = planned => Next::Change(change, vacated),
            plan = seal_due(replica, seal_from) => Next::Seal(plan),
            () = idle(replica, handover_from) => {
                replica.advance(Event::Idle(replica.connected()));
                Next::Sleep
            }
        };
        // `next` holds the `Vacated` guard, which keeps new forwarded clients out until the change is over.
        let end = match next {
            Next::End(end) => end,
            Next::Seal(plan) => match seal(replica, plan, within, &mut stop).await {
                Some(end) => end,
                None if *stop.borrow() => return Ok(stop_owning(replica, granted.epoch).await),
                None => {
                    seal_from = Instant::now() + SEAL_RETRY_AFTER;
                    continue;
                }
            },
            Next::Change(Change::Stop, _vacated) => return Ok(stop_owning(replica, granted.epoch).await),
            Next::Change(Change::Handover, _) | Next::Sleep => {
                match hand_over(replica, granted.epoch, within, &mut stop).await {
                    HandoverResult::Done => return Ok(Ended::HandedOver),
                    HandoverResult::EpochEnded(end) => end,
                    HandoverResult::Aborted => {
                        handover_from = Instant::now() + HANDOVER_RETRY_AFTER;
                        continue;
                    }
                }
            }
        };
        return match end {
            EpochEnd::Fenced(fenced) => {
                replica.on_fenced(&fenced);
                Ok(Ended::Fenced)
            }
            EpochEnd::Halted(Halted::Sealed) => {
                replica.redirect_clients();
                Ok(Ended::HandedOver)
            }
            EpochEnd::Halted(halted) => {
                warn!(?replica, epoch = %granted.epoch, %halted, "can't load the shard, leaving it to another replica");
                // The log still names the earlier incarnation as the owner.
                replica.state.borrow_mut().change_incarnation();
                replica.advance(Event::Doubted);
                Ok(Ended::Abandoned)
            }
            EpochEnd::Starved => {
                warn!(
                    ?replica,
                    epoch = %granted.epoch,
                    "the log has no space for the rest of a write, giving up the shard without it"
                );
                give_up_starved(replica, granted.epoch).await;
                Ok(Ended::Abandoned)
            }
            EpochEnd::Spoiled => {
                warn!(?replica, epoch = %granted.epoch, "a transaction took too long, giving up the shard without it");
                Ok(Ended::Abandoned)
            }
            EpochEnd::Broken(broken) => Err(broken),
        };
    }
}

/// Catches up to the fence, then commits turns until the epoch ends.
async fn serve(replica: &Rc<Replica>, granted: &Granted) -> EpochEnd {
    // Renew at once: the answer tells how long earlier leases may still last.
    let renewing = async {
        renew_now(replica).await;
        std::future::pending().await
    };
    tokio::select! {
        end = load_and_commit(replica, granted) => end,
        end = epoch_ended(replica) => end,
        never = renewing => never,
    }
}

async fn load_and_commit(replica: &Replica, granted: &Granted) -> EpochEnd {
    let end = LogPosition {
        tail: granted.tail,
        chain: granted.chain,
    };
    match catch_up(replica, end).await {
        Ok(()) => replica.loaded(),
        // The image may hold records that the log has permanently lost. `follow` detects that.
        Err(halted @ Halted::Broken(Broken::Mismatch { .. } | Broken::OtherHistory { .. })) => {
            return EpochEnd::Halted(halted);
        }
        Err(Halted::Broken(broken)) => return EpochEnd::Broken(broken),
        Err(halted @ (Halted::Trimmed { .. } | Halted::Newer { .. } | Halted::Unfit(_) | Halted::Sealed)) => {
            return EpochEnd::Halted(halted);
        }
    }
    tokio::select! {
        end = commit(replica) => end,
        never = maintain(replica) => never,
    }
}

/// Ends an epoch because the replica stops.
async fn stop_owning(replica: &Replica, epoch: Epoch) -> Ended {
    // 1. Stop executing. 2. Wait for all verdicts. 3. Release the epoch. After a crash before 3 the next owner waits for the lease to expire.
    replica.end_epoch();
    match drain(replica, DRAIN_TIMEOUT).await {
        Drained::Complete | Drained::TimedOut => {}
        Drained::EpochEnded(end) => debug!(?replica, ?end, "the epoch ended before it was released"),
    }
    // A replica that starts after a release stays asleep.
    if replica.may_release() && !replica.is_too_large_to_sleep() {
        release(replica, epoch).await;
    } else {
        warn!(?replica, %epoch, "stopping without a release of the epoch, the next owner has to wait");
    }
    Ended::Stopped
}

/// Resolves when the node stops.
pub(super) async fn stopped(stop: &mut watch::Receiver<bool>) {
    // A dropped sender means that the node has stopped.
    let _ = stop.wait_for(|stop| *stop).await;
}

/// Result of a handover.
enum HandoverResult {
    /// The epoch was released, and is never served again.
    Done,
    /// The epoch ended first.
    EpochEnded(EpochEnd),
    /// Nothing was released, and the owner resumes.
    Aborted,
}

/// Drains and releases the epoch, for a handover or for sleep.
async fn hand_over(
    replica: &Replica,
    epoch: Epoch,
    within: Duration,
    stop: &mut watch::Receiver<bool>,
) -> HandoverResult {
    info!(?replica, %epoch, is_idle = replica.phase().is_resting(), "handing the shard over");
    // 1. Stop executing: requests wait for the next owner. 2. Wait for all verdicts. 3. Release the epoch. 4. Follow with a new
    // incarnation. After a crash before 3 the next owner waits for the lease to expire.
    replica.pause_epoch();
    let drained = tokio::select! {
        drained = drain(replica, within) => drained,
        // Abort the handover. The caller then handles the stop.
        () = stopped(stop) => Drained::TimedOut,
    };
    match drained {
        Drained::EpochEnded(end) => return HandoverResult::EpochEnded(end),
        Drained::Complete if replica.may_release() => {}
        Drained::Complete | Drained::TimedOut => {
            warn!(?replica, %epoch, "the shard could not be handed over, continuing as its owner");
            replica.resume_epoch();
            return HandoverResult::Aborted;
        }
    }
    release(replica, epoch).await;
    // The release may not have reached the log, which would then grant this epoch again to the same incarnation.
    replica.state.borrow_mut().change_incarnation();
    replica.follow_from_here();
    HandoverResult::Done
}

/// Seals the stream. Returns `None` if the replica stops, or if the owner resumes without having sent the seal.
async fn seal(replica: &Replica, plan: u64, within: Duration, stop: &mut watch::Receiver<bool>) -> Option<EpochEnd> {
    info!(?replica, plan, "sealing the shard");
    // 1. Stop executing: requests wait. 2. Wait for all verdicts. 3. Append the seal, and never serve again whatever the log answers.
    // After a crash the next owner either reads the seal, or seals itself.
    replica.pause_epoch();
    match drain(replica, within).await {
        Drained::EpochEnded(end) => return Some(end),
        Drained::Complete if replica.may_release() => {}
        Drained::Complete | Drained::TimedOut => {
            warn!(?replica, "the shard could not be sealed, continuing as its owner");
            replica.resume_epoch();
            return None;
        }
    }
    // An empty turn updates the clock, which timestamps the seal.
    drop(replica.begin_turn());
    replica.state.borrow_mut().image.write_seal(plan);
    tokio::select! {
        end = commit(replica) => Some(end),
        () = replica.drained() => Some(EpochEnd::Halted(Halted::Sealed)),
        () = stopped(stop) => None,
    }
}

/// Ends an epoch whose image holds a write that the log has no space for.
async fn give_up_starved(replica: &Replica, epoch: Epoch) {
    // 1. Stop executing. 2. Release the epoch: nothing is in flight, and no part of the write was visible. 3. Reload the data. After a
    // crash before 2, or if this owner is still in its wait-out, the next owner waits for the lease to expire.
    replica.pause_epoch();
    if replica.wait_out_left().is_none() {
        release(replica, epoch).await;
    }
    replica.discard_image();
}

/// Result of waiting for verdicts.
#[derive(Debug)]
enum Drained {
    /// Every record has a verdict.
    Complete,
    /// The timeout has expired.
    TimedOut,
    /// The epoch has ended.
    EpochEnded(EpochEnd),
}

async fn drain(replica: &Replica, within: Duration) -> Drained {
    tokio::select! {
        end = commit(replica) => Drained::EpochEnded(end),
        () = replica.drained() => Drained::Complete,
        () = tokio::time::sleep(within) => Drained::TimedOut,
    }
}

/// Releases the epoch, so that the next owner doesn't have to wait. Whatever the result, the epoch must never be served again.
async fn release(replica: &Replica, epoch: Epoch) {
    let release = Release {
        stream: replica.stream(),
        epoch,
        incarnation: replica.incarnation(),
    };
    match replica.services.log.release(release).await {
        Ok(_) => info!(?replica, %epoch, "released the epoch"),
        Err(error) => {
            warn!(?replica, %epoch, ?error, "could not release the epoch, the next owner has to wait")
        }
    }
}

impl Replica {
    pub(super) fn begin_epoch(&self, granted: &Granted, granted_at: BootTime) {
        if self.topology.learn(self.stream(), granted.epoch, self.config.node) && !self.phase().is_resting() {
            self.tallies.epochs.update(|count| count + 1);
        }
        // Wakes the other replicas, and starts the idle timer.
        self.note_use();
        self.advance(Event::Granted);
        if !self.phase().owns() {
            // A panic has stopped the replica while its fence was in flight.
            return;
        }
        let begun = self.state.borrow().role_start;
        let renewal = Renew {
            stream: self.stream(),
            epoch: granted.epoch,
            incarnation: self.incarnation(),
            under_lease: false,
        };
        let wake_owner = Arc::clone(&self.signals.renewed);
        let owned = self
            .services
            .leases
            .begin(renewal, granted.lease.as_duration(), &self.services.pulse, wake_owner);
        let pipeline = Pipeline::begin(
            self.config.engine_version,
            self.config.slice_bytes_max,
            granted,
            owned,
            granted_at,
            begun,
        );
        self.state.borrow_mut().pipeline = Some(Box::new(pipeline));
    }

    /// Notes that the image holds everything up to the fence.
    pub(super) fn loaded(&self) {
        {
            let mut state = self.state.borrow_mut();
            if state.image.drop_open_turn() {
                // Replicas buffer the incomplete turn until another one starts, and no snapshot can cover it before that.
                state.image.tick();
            }
            if let Some(pipeline) = state.pipeline.as_deref_mut() {
                pipeline.loaded();
            }
            self.apply_memory_limit(&mut state);
        }
        self.reporting.news.report_now();
        self.signals.notify_change();
    }

    /// Releases the replies to committed records. Discards the image if it holds uncommitted writes, because those will never commit.
    fn on_fenced(&self, fenced: &Fenced) {
        self.state.borrow_mut().abandon_script();
        let now = self.clock().boot();
        let retained = {
            let mut state = self.state.borrow_mut();
            let open_bytes = state.image.effects_bytes();
            let retained = state
                .pipeline
                .as_deref_mut()
                .and_then(|pipeline| pipeline.on_fenced(fenced, open_bytes, now));
            state.wake_released();
            retained
        };
        info!(replica = ?self, %fenced, retained = retained.is_some(), "fenced");
        match retained {
            Some(position) => {
                self.state.borrow_mut().position = position;
                self.advance(Event::Doubted);
            }
            None => self.discard_image(),
        }
    }

    /// Resolves when the layout orders a handover of this epoch and the owner serves, so all earlier leases have expired. Not before
    /// `from`.
    async fn handover_ordered(&self, epoch: Epoch, from: Instant) {
        tokio::time::sleep_until(from).await;
        let (mut orders, mut changes) = (self.topology.layout_changes(), self.signals.changes());
        let is_ordered = || {
            let gives_up = |shard: &ShardLayout| shard.give_up == Some(epoch) && shard.primary != self.config.node;
            self.topology.desired_shard(self.config.stream, gives_up) == Some(true)
        };
        loop {
            if is_ordered() && self.standing() == Standing::Primary {
                return;
            }
            let is_gone = tokio::select! {
                ordered = orders.changed() => ordered.is_err(),
                // `changes` fires on every verdict, so listen only once there is an order.
                changed = changes.changed(), if is_ordered() => changed.is_err(),
                () = self.wait_out(), if is_ordered() => false,
            };
            if is_gone {
                return std::future::pending().await;
            }
        }
    }

    fn may_release(&self) -> bool {
        let now = self.clock().boot();
        let state = self.state.borrow();
        let open_bytes = state.image.effects_bytes();
        let pipeline = state.pipeline.as_deref();
        pipeline.is_some_and(|pipeline| pipeline.may_release(open_bytes, now))
    }

    /// Stops executing commands in this epoch. Released replies are still sent.
    fn end_epoch(&self) {
        self.state.borrow_mut().abandon_script();
        if let Some(pipeline) = self.state.borrow_mut().pipeline.as_deref_mut() {
            pipeline.end();
        }
        self.reporting.news.report_now();
        self.signals.notify_change();
    }

    /// Like [`Self::end_epoch`], but requests wait for the next owner.
    fn pause_epoch(&self) {
        self.advance(Event::ChangeExpected);
        self.end_epoch();
    }

    /// Resumes an epoch that was ended but not released.
    fn resume_epoch(&self) {
        {
            let mut state = self.state.borrow_mut();
            if let Some(pipeline) = state.pipeline.as_deref_mut() {
                pipeline.resume();
                // Releases the hazards of an abandoned script.
                state.image.tick();
            }
        }
        self.reporting.news.report_now();
        self.signals.notify_change();
    }

    /// Becomes a follower at the end of the released epoch. All of its records are committed, so the image matches the log.
    fn follow_from_here(&self) {
        {
            let mut state = self.state.borrow_mut();
            if let Some(position) = state.pipeline.as_deref().map(Pipeline::position) {
                state.position = position;
            }
        }
        self.advance(Event::Doubted);
    }

    async fn drained(&self) {
        let mut changes = self.signals.changes();
        let is_drained = || {
            let state = self.state.borrow();
            state.image.effects_bytes() == 0 && state.pipeline.as_deref().is_none_or(Pipeline::is_drained)
        };
        while !is_drained() {
            if changes.changed().await.is_err() {
                return;
            }
        }
    }
}
