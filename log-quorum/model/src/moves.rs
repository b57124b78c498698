//! Steps of the model: which ones are possible in a state, and their effects. One file per group of steps, and one that
//! drops data without influence on later steps.

mod append;
mod fence;
mod forget;
mod leader;
mod release;
mod renewal;
mod tick;

use crate::state::{Leader, Sent, State};
use crate::{Protocol, Rule};

/// Step of the model. Processes are identified by their index in the scope.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Move {
    /// True time advances. The clocks in the set `fast` advance by two ticks, the others by one.
    Tick {
        /// Bit set: the processes from bit 0, then the current leadership, then the deposed one.
        fast: u8,
    },
    /// The current leader commits its oldest proposal.
    Commit,
    /// The node of a leadership applies the next committed entry.
    Apply(Leader),
    /// The node of a leadership records an applied fence. Happens only without a rule.
    NoteFence(Leader),
    /// A log node wins an election.
    Elect {
        /// Winner.
        node: u8,
        /// Number of pending proposals that it inherits.
        inherits: u8,
        /// Number of log entries that it has applied.
        applied: u8,
    },
    /// A fence for a process reaches the leader.
    SendFence {
        /// Next owner.
        process: u8,
        /// Lease length of the next epoch.
        lease: u8,
        /// Tail that the process expects if it nominates itself.
        claim: Option<u8>,
    },
    /// A process learns the outcome of its fence.
    LearnFence(u8),
    /// An owner learns that its epoch has ended.
    ReceiveFenced(u8),
    /// A process drops its last renewal and sends another, which reaches a log node and is confirmed there.
    Renew(u8, Leader),
    /// A renewal is answered.
    AnswerRenewal(u8),
    /// An owner takes over an answer that the renewal thread has stored.
    TakeAnswer(u8),
    /// An owner executes a write and sends its record.
    Execute(u8),
    /// An owner resends its records without a verdict. Has an effect only without a rule.
    Resend(u8),
    /// A record reaches the current leader.
    AppendArrives(Sent),
    /// An owner receives `Ok` for its oldest record without a verdict.
    ReceiveOk(u8),
    /// An owner whose lease has expired drops its image and reads it again. Happens only without a rule.
    DropOnLapse(u8),
    /// An owner requests the release of its epoch.
    SendRelease(u8),
    /// A node ends the process of an owner, and starts another.
    EndProcess {
        /// Owner that ends.
        process: u8,
        /// Whether the node requests the release of its epoch.
        releases: bool,
    },
}

impl Protocol {
    /// Lists the possible steps in `state`.
    pub(crate) fn offer(&self, state: &State, moves: &mut Vec<Move>) {
        self.offer_tick(state, moves);
        self.offer_leader(state, moves);
        self.offer_fence(state, moves);
        self.offer_renewal(state, moves);
        self.offer_append(state, moves);
        self.offer_release(state, moves);
        self.offer_end(state, moves);
    }

    /// Executes a step that [`Protocol::offer`] has listed for `state`.
    pub(crate) fn take(&self, state: &mut State, step: Move) {
        match step {
            Move::Tick { fast } => self.tick(state, fast),
            Move::Commit => self.commit(state),
            Move::Apply(at) => self.apply(state, at),
            Move::NoteFence(at) => self.note_fence(state, at),
            Move::Elect {
                node,
                inherits,
                applied,
            } => self.elect(state, node, inherits, applied),
            Move::SendFence { process, lease, claim } => self.send_fence(state, process, lease, claim),
            Move::LearnFence(process) => self.learn_fence(state, process),
            Move::ReceiveFenced(process) => self.receive_fenced(state, process),
            Move::Renew(process, at) => self.renew(state, process, at),
            Move::AnswerRenewal(process) => self.answer_renewal(state, process),
            Move::TakeAnswer(process) => self.take_answer(state, process),
            Move::Execute(process) => self.execute(state, process),
            Move::Resend(process) => self.resend(state, process),
            Move::AppendArrives(sent) => self.append_arrives(state, sent),
            Move::ReceiveOk(process) => self.receive_ok(state, process),
            Move::DropOnLapse(process) => self.drop_on_lapse(state, process),
            Move::SendRelease(process) => self.send_release(state, process),
            Move::EndProcess { process, releases } => self.end_process(state, process, releases),
        }
    }

    /// Records what clients can see now: replies to writes with the verdict `Ok`, and reads.
    pub(crate) fn show(&self, state: &mut State) {
        for process in &state.processes {
            let Some(hold) = process.hold() else { continue };
            let may_reply = hold.wait_left == 0 || !self.follows(Rule::WaitOutHoldsReplies);
            let may_read = self.may_serve(process);
            let held_back = if self.follows(Rule::HazardHold) {
                usize::from(process.known)
            } else {
                process.image.len()
            };
            for (index, record) in process.image.iter().enumerate() {
                let replied = may_reply && record.epoch == hold.epoch && index < usize::from(process.known);
                let read = may_read && index < held_back;
                if replied || read {
                    state.seen |= 1 << record.number;
                }
            }
        }
    }
}

/// Indices of the processes in `state`.
fn indices(state: &State) -> impl Iterator<Item = u8> + use<> {
    (0u8..).take(state.processes.len())
}
