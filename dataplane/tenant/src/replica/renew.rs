//! Renewals on the owner's thread: the first one of an epoch, and the answers to those that another thread sends (see
//! [`crate::leases`]).
//! Guarantees that an answer counts only for the epoch of its request.

use std::convert::Infallible;

use futures::StreamExt;
use tenure_log::{CallError, NotHeld, RenewAnswer, Renewed};
use tenure_ownership::Step;
use tenure_types::BootTime;

use super::commit::EpochEnd;
use super::halted::Broken;
use super::invalidate::invalidate_caches_if_lapsed;
use super::{Replica, State};

/// Renews the lease of this replica now, if it owns an epoch.
pub(crate) async fn renew_now(replica: &Replica) {
    // Read the clocks before the call is sent: the lease counts from here.
    let sent = replica.read_clocks().boot;
    let renewal = replica
        .state
        .borrow()
        .pipeline
        .as_deref()
        .map(|owner| owner.renewal(sent));
    let Some(renewal) = renewal else {
        return;
    };
    let mut answers = replica.services.log.renew(vec![renewal]);
    while let Some(answer) = answers.next().await {
        replica.on_renew_answer(sent, answer);
    }
}

/// Processes the answers for which the owner is woken. Never returns.
pub(super) async fn receive_renewals(replica: &Replica) -> Infallible {
    loop {
        replica.signals.renewed.notified().await;
        replica.take_renewal(&mut replica.state.borrow_mut());
        // Without an answer the lease may have expired, which sends no other notification.
        replica.reporting.news.report_now();
        invalidate_caches_if_lapsed(&replica.frontend, replica.standing());
    }
}

impl Replica {
    /// Processes the answer to a renewal. `sent`: the time at which it was sent.
    pub(super) fn on_renew_answer(&self, sent: BootTime, answer: RenewAnswer) {
        let mut state = self.state.borrow_mut();
        let owner = state.pipeline.as_deref();
        if owner.is_some_and(|owner| owner.is_of(&answer.renew)) {
            self.on_renewed(&mut state, sent, answer.outcome);
        }
    }

    /// Processes the newest answer to a renewal, if there is one.
    pub(super) fn take_renewal(&self, state: &mut State) {
        let owner = state.pipeline.as_deref();
        if let Some((sent, outcome)) = owner.and_then(|owner| owner.lease().owned().take_answer()) {
            self.on_renewed(state, sent, outcome);
        }
    }

    fn on_renewed(&self, state: &mut State, sent: BootTime, outcome: Result<Renewed, CallError<NotHeld>>) {
        let now = state.read_clocks(self.clock()).boot;
        let Some(pipeline) = state.pipeline.as_deref_mut() else {
            return;
        };
        let (before, was_starved) = (pipeline.standing(now), pipeline.is_starved());
        let was_blocked = pipeline.blocked().is_some();
        let step = pipeline.on_renewed(sent, now, outcome);
        if pipeline.standing(now) != before || was_blocked || pipeline.blocked().is_some() {
            self.reporting.news.report_now();
        }
        if pipeline.is_starved() != was_starved {
            // There is credit for the rest of a turn.
            self.signals.new_effects.notify_one();
        }
        pipeline.note_awaited(now);
        let epoch_end = &self.signals.epoch_end;
        match step {
            Step::Continue | Step::Resend => {}
            Step::Fenced(fenced) => epoch_end.set(Some(EpochEnd::Fenced(fenced))),
            Step::Starved => epoch_end.set(Some(EpochEnd::Starved)),
            Step::Broken(refused) => epoch_end.set(Some(EpochEnd::Broken(Broken::Refused(refused)))),
        }
        self.signals.notify_change();
    }
}
