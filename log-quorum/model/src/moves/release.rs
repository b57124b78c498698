//! Release of an epoch: by its owner, which stops and waits for its verdicts, or by the node, which has ended the owner's process.

use super::{Move, indices};
use crate::state::{Proposal, Role, State};
use crate::stream::Owner;
use crate::{Protocol, Rule};

impl Protocol {
    pub(super) fn offer_release(&self, state: &State, moves: &mut Vec<Move>) {
        if !self.scope.releases || state.pending.is_full() {
            return;
        }
        for process in indices(state) {
            let owner = &state.processes[usize::from(process)];
            let Some(hold) = owner.hold() else { continue };
            let drained = usize::from(owner.known) == owner.image.len();
            let waited = hold.wait_left == 0 || !self.follows(Rule::ReleaseAfterWaitOut);
            if drained && waited {
                moves.push(Move::SendRelease(process));
            }
        }
    }

    /// The sender stops serving, whatever the outcome of the request.
    pub(super) fn send_release(&self, state: &mut State, process: u8) {
        let owner = state.identity(process);
        let retiring = &mut state.processes[usize::from(process)];
        let Some(hold) = retiring.hold() else { return };
        if self.follows(Rule::ReleaseEndsService) {
            retiring.step_down();
            retiring.role = Role::Retired { epoch: hold.epoch };
        }
        propose_release(state, hold.epoch, owner);
    }

    /// The node may never learn that the wait-out is over, and its request may be lost.
    pub(super) fn offer_end(&self, state: &State, moves: &mut Vec<Move>) {
        for process in indices(state).filter(|_| self.scope.ends_processes) {
            let Some(hold) = state.processes[usize::from(process)].hold() else {
                continue;
            };
            let waited = hold.wait_left == 0 || !self.follows(Rule::NodeReleasesAfterWaitOut);
            let choices = [false, true].into_iter();
            let allowed = choices.filter(|releases| !releases || waited && !state.pending.is_full());
            moves.extend(allowed.map(|releases| Move::EndProcess { process, releases }));
        }
    }

    /// The next incarnation gets the answer to a renewal that is in flight.
    pub(super) fn end_process(&self, state: &mut State, process: u8, releases: bool) {
        let owner = state.identity(process);
        let ended = &mut state.processes[usize::from(process)];
        let Some(hold) = ended.hold() else { return };
        if !releases || self.follows(Rule::NodeReleasesAfterEnd) {
            ended.step_down();
            ended.incarnation += 1;
        }
        if releases {
            propose_release(state, hold.epoch, owner);
        }
    }
}

fn propose_release(state: &mut State, epoch: u8, owner: Owner) {
    let release = Proposal::Release { epoch, owner };
    if !state.pending.contains(&release) {
        state.pending.push(release);
    }
}
