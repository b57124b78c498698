//! Main task of a replica: alternates between following and owning its shard, and sleeps while the cluster is idle. Ends when the replica
//! is stopped, or when a successor takes its address.
//! Guarantees that the actions of each phase change run, except after a panic. Leaves the decisions to [`tenure_ownership::life`].

use std::convert::Infallible;
use std::rc::Rc;

use tenure_ownership::life::{Event, Facts, Phase, Status, Why};
use tenure_ownership::{STALENESS_MAX, Standing, Validity};
use tenure_types::BootTime;
use tokio::sync::watch;
use tracing::{error, info, warn};

use super::follow::follow;
use super::freshness::watch_freshness;
use super::halted::Broken;
use super::idle::track_activity;
use super::invalidate::send_invalidations;
use super::own::{Ended, own, stopped};
use super::owner_change::wake_waiting;
use super::portions::count_portions;
use super::readers::shed_readers;
use super::renew::receive_renewals;
use super::sleep::{sleep_due, track_wakeups, wake};
use super::succession::watch_switch;
use super::take_over::{await_stream, take_over};
use super::{Replica, State};
use crate::error_chain;
use crate::frontend::Change;
use crate::relay::collect_acks;

/// Runs the replica until `stop` is set.
pub(crate) async fn run_replica(replica: Rc<Replica>, stop: watch::Receiver<bool>) {
    tokio::select! {
        biased;
        () = replica.passed_on() => {}
        () = Box::pin(live(Rc::clone(&replica), stop)) => {}
    }
}

/// Runs the timers and links of the frontend, once the replica holds the address. Never returns.
async fn run_frontend(replica: &Replica) -> Infallible {
    replica.got_address().await;
    tokio::select! {
        never = Box::pin(collect_acks(replica)) => never,
        never = replica.frontend.blocked.time_out_at_deadlines() => never,
        never = replica.frontend.end_pauses() => never,
    }
}

async fn live(replica: Rc<Replica>, mut stop: watch::Receiver<bool>) {
    let lived = tokio::select! {
        lived = run_until_retired(&replica, stop.clone()) => lived,
        never = wake_waiting(&replica) => match never {},
        never = receive_renewals(&replica) => match never {},
        never = track_activity(&replica) => match never {},
        never = Box::pin(watch_switch(&replica)) => match never {},
        never = Box::pin(watch_freshness(&replica)) => match never {},
        never = Box::pin(shed_readers(&replica)) => match never {},
        never = Box::pin(count_portions(&replica)) => match never {},
        never = track_wakeups(&replica) => match never {},
        never = run_frontend(&replica) => match never {},
    };
    if replica.holds_address() {
        replica.frontend.unpause();
    }
    if let Err(broken) = lived {
        let error = error_chain(&broken);
        match broken.why() {
            Why::Deleted => warn!(?replica, error, "the stream is gone, waiting for the next layout"),
            Why::Outdated | Why::Misconfigured | Why::Damaged => error!(?replica, error, "the shard can't continue"),
        }
        replica.reporting.note_trouble(Some(error));
        replica.advance(Event::Stopped(broken.why()));
        tokio::select! {
            () = replica.retired() => replica.redirect_clients(),
            () = stopped(&mut stop) => {}
        }
    }
}

async fn run_until_retired(replica: &Rc<Replica>, mut stop: watch::Receiver<bool>) -> Result<(), Broken> {
    tokio::select! {
        // Check retirement first: the stream of a retired shard may be deleted.
        biased;
        () = replica.retired() => replica.redirect_clients(),
        lived = run_until_broken(replica, stop.clone()) => match lived {
            // The node missed the switch, and doesn't have the new layout yet.
            Err(broken) if broken.why() == Why::Deleted && replica.is_parent() => replica.redirect_clients(),
            lived => return lived,
        },
    }
    stopped(&mut stop).await;
    Ok(())
}

async fn run_until_broken(replica: &Rc<Replica>, mut stop: watch::Receiver<bool>) -> Result<(), Broken> {
    // The stream of a resting shard already exists.
    if !replica.phase().is_resting() {
        tokio::select! {
            exists = await_stream(replica) => exists?,
            () = stopped(&mut stop) => return Ok(()),
        }
    }
    loop {
        info!(?replica, incarnation = %replica.incarnation(), "following");
        let taken = tokio::select! {
            taken = follow_until_taken(replica) => taken?,
            () = stopped(&mut stop) => return Box::pin(follow_until_vacated(replica)).await,
        };
        match own(replica, taken, stop.clone()).await? {
            Ended::Stopped => return Ok(()),
            Ended::Fenced | Ended::HandedOver | Ended::Abandoned => {}
        }
    }
}

/// Keeps a stopping replica following until its clients are drained.
async fn follow_until_vacated(replica: &Replica) -> Result<(), Broken> {
    if replica.standing() == Standing::Replica {
        tokio::select! {
            biased;
            _ = replica.vacate(Change::Stop) => {}
            followed = follow(replica) => match followed? {},
        }
    }
    Ok(())
}

/// Follows until this replica owns the shard.
async fn follow_until_taken(replica: &Replica) -> Result<super::take_over::TakenEpoch, Broken> {
    loop {
        let following = async {
            wake(replica).await;
            follow(replica).await
        };
        let takeover = tokio::select! {
            // Check sleep first, so that a released, idle shard is neither woken nor taken over.
            biased;
            () = sleep_due(replica) => {
                replica.fall_asleep().await;
                continue;
            }
            followed = following => match followed? {},
            takeover = replica.next_takeover() => takeover,
        };
        // Tailing pauses during the fence. If the fence succeeds there is nothing to read, otherwise tailing resumes.
        replica.advance(Event::Fencing);
        match take_over(replica, takeover).await? {
            Some(taken) => return Ok(taken),
            None => replica.advance(Event::NotGranted),
        }
    }
}

impl Replica {
    #[inline]
    pub(crate) fn phase(&self) -> Phase {
        self.life.get().phase()
    }

    /// Returns the state that determines which commands run now.
    pub(crate) fn standing(&self) -> Standing {
        self.phase().standing(self.state.borrow().lease(self.clock().boot()))
    }

    /// Returns the current status. A turn has its own.
    pub(crate) fn status(&self) -> Status {
        let (state, now) = (self.state.borrow(), self.clock().boot());
        self.status_with(&state, state.lease(now), now)
    }

    #[inline]
    pub(super) fn status_with(&self, state: &State, lease: Option<Validity>, now: BootTime) -> Status {
        let mut status = self.life.get().status(lease, now, || self.facts(state, now));
        status.blocked = state.refuses_writes();
        status
    }

    fn facts(&self, state: &State, now: BootTime) -> Facts {
        let (cluster, stream, node) = (self.cluster(), self.stream(), self.config.node);
        let (shard, follows) = (cluster.shard(stream), self.phase().follower().is_some());
        let lacks_promised = follows && state.offset() < self.frontend.acks.promised.get();
        Facts {
            is_standalone: cluster.is_standalone(),
            is_planned: self.topology.layout().resharding.is_some() || self.topology.is_in_handover(stream),
            is_named_primary: shard.is_some_and(|shard| shard.primary == node),
            knows_other_owner: self.topology.owner_of(stream).is_some_and(|owner| owner != node),
            is_owner_silent: self.follows_silent_owner(),
            awaits_log: self.health.awaits_log.get(),
            is_stale: follows && state.freshness.staleness(now) >= STALENESS_MAX,
            is_arriving: lacks_promised && shard.is_some_and(|shard| cluster.is_moving(shard)),
            is_requested: self.used.is_new(),
            has_probed: self.sleep.has_probed(),
            is_spare: self.is_sealed() && self.is_spare(),
            has_left_shard: self.is_sealed() && self.has_left_shard(),
        }
    }

    /// Applies an event, and runs its actions. These borrow the state, so only [`Event::ChangeExpected`] is allowed within a turn.
    pub(crate) fn advance(&self, event: Event) {
        let (life, actions) = self.life.get().next(event, self.clock().boot());
        self.life.set(life);
        if actions.end_role {
            self.end_role(actions.demote);
        }
        if actions.resume_scripts {
            self.scripts.resume(&self.state.borrow().image.metadata().scripts);
        }
        if let Some(listed) = self.signals.listed.get().filter(|_| actions.poll) {
            listed.send_replace(());
        }
        if actions.report {
            self.sleep.notify();
            self.reporting.news.report_now();
            self.signals.notify_change();
        }
    }

    /// Cleans up after a role change: aborts transactions that watch a key, and invalidates client caches. As in Redis, clients stay
    /// connected, unless they have replies that can never be released, or must reconnect after a demotion.
    fn end_role(&self, is_demoted: bool) {
        {
            let mut state = self.state.borrow_mut();
            state.abandon_script();
            if let Some(pipeline) = state.pipeline.take() {
                state.released_before = pipeline.released();
            }
            state.role_start = state.role_start.next_role();
            state.loading.take_if(|_| !self.phase().is_catching_up());
            state.waiting.clear();
        }
        if is_demoted {
            self.frontend.note_demotion();
        }
        self.signals.epoch_end.set(None);
        if self.holds_address() {
            send_invalidations(&self.frontend, &self.state.borrow());
            self.frontend.note_role_change();
        }
        // Evaluate the last status again: the replica may already be the owner, or may be able to take over the shard now.
        self.signals.observed.send_modify(|_| {});
        self.frontend.clients.wake_all();
    }
}
