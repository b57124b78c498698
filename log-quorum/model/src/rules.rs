//! Rules of the protocol. Each one can be disabled to show that a property breaks without it. A rule that no scope
//! needs would be superfluous, or a gap in the model; the tests verify that there is none.

use crate::properties::{DURABLE, FENCED_OUT, FRESH, ONCE_IN_ORDER, ONE_SERVER, ONE_WINNER, RETAINED_IMAGE};
use crate::scope::{self, Scope};

/// Rule of the protocol. The documentation of a variant states the rule. The counterexample that the checker prints shows its purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Rule {
    // Verdicts of the log.
    /// The log refuses a record unless it has the current epoch of the stream.
    EpochCheck,
    /// A renewal contains the incarnation of its sender, and the log checks it.
    RenewalNamesIncarnation,
    /// The log refuses a record unless it follows the tail.
    PrevLsn,
    /// A resend of a committed record gets the same answer and isn't applied again.
    ResendRecognised,
    /// A fence succeeds only if the stream is in the epoch that its sender expects.
    CompareAndSet,
    /// A self-nomination succeeds only if the tail is as the replica expects.
    ExpectTail,
    /// `Fenced` contains the end of the *sender's own* epoch, not the start of the newest one.
    SendersBound,

    // Holding a lease.
    /// Answering for the stream requires a valid lease.
    LeaseCheck,
    /// A lease counts from the first attempt to send the record, not from a resend.
    FirstSendingTime,
    /// A renewal is confirmed by a round of heartbeats that began after its arrival.
    ReadIndex,
    /// A leader answers a renewal only after it has applied everything that was committed at the start of that round.
    AppliedReadIndex,
    /// An owner that drops its image gives up its epoch. An owner that only loses its lease keeps image and records.
    DropEndsOwnership,
    /// An answer starts a lease only for the epoch and the incarnation of the request.
    AnswerOfOwnEpoch,
    /// A lease starts when its renewal was sent, even if the owner takes over the answer late.
    WaitingAnswerAges,
    /// An owner that is fenced with records after the bound drops its image.
    DropBeyondFence,
    /// A new owner has every record before its fence when it starts.
    ReplayToFence,
    /// A reply waits for the records on which it depends.
    HazardHold,

    // Wait-out.
    /// A new owner waits until the preceding lease has ended.
    WaitOut,
    /// The wait includes an allowance for different clock rates.
    WaitOutDrift,
    /// The wait covers the longest lease of all earlier epochs, not only of the preceding one.
    LongestEarlierLease,
    /// Replies are held back during the wait-out, although records may be executed and committed.
    WaitOutHoldsReplies,
    /// An owner that is fenced during its own wait-out sends none of its waiting replies.
    FencedInWaitOutReleasesNothing,
    /// An owner releases its epoch only after its own wait-out.
    ReleaseAfterWaitOut,
    /// An owner that has sent `Release` never serves in that epoch again.
    ReleaseEndsService,
    /// A node releases the epoch of an owner only when the owner's process is gone. Records may still be in flight.
    NodeReleasesAfterEnd,
    /// A node releases the epoch of an owner only if that has said that its wait-out is over.
    NodeReleasesAfterWaitOut,

    // Shortening of the wait-out.
    /// A renewal raises `clear_at` when it arrives.
    RenewalRaisesClearAt,
    /// An append raises `clear_at` when it arrives.
    AppendRaisesClearAt,
    /// Requests of an epoch that the leader hasn't applied yet raise `clear_at` too.
    LaterEpochRaisesClearAt,
    /// Requests of an epoch that the leader hasn't applied yet count with the maximum lease.
    UnappliedEpochHasLongestLease,
    /// `clear_at` never decreases within a leadership.
    ClearAtNeverLowered,
    /// The clock for `clear_at` is read after the request was sent.
    ClearAtReadsClockAfterSending,
    /// `clear_at` includes an allowance for different clock rates.
    ClearAtDrift,
    /// A leadership starts with new times, not with those of an earlier leadership of its node.
    LeadershipStartsAnew,
    /// A new leadership sets `clear_at` based on the maximum lease.
    LeadershipSetsClearAt,
    /// A new leadership also sets `old_until`, for fences that it applied as a follower.
    LeadershipSetsOldUntil,
    /// A new leadership reads its clock after it has won the election.
    LeadershipReadsClockAfterWinning,
    /// A fence sets `old_until` to `clear_at` when the leader applies it.
    FenceSetsOldUntil,
    /// An applied fence is recorded before any request is answered based on its epoch.
    FenceNotedBeforeAnswering,
    /// A renewal gets `clear_in` only if its owner already knew that its fence had committed.
    ClearInAfterFenceKnown,
    /// `clear_in` comes only from the leadership that was confirmed by the round of heartbeats.
    ClearInFromConfirmedLeadership,
    /// The owner counts `clear_in` from the answer, not from the request.
    ClearInCountsFromAnswer,
}

impl Rule {
    /// Rules about the verdicts of the log.
    pub const OF_VERDICTS: [Rule; 7] = [
        Rule::EpochCheck,
        Rule::RenewalNamesIncarnation,
        Rule::PrevLsn,
        Rule::ResendRecognised,
        Rule::CompareAndSet,
        Rule::ExpectTail,
        Rule::SendersBound,
    ];

    /// Rules about holding a lease.
    pub const OF_LEASES: [Rule; 10] = [
        Rule::LeaseCheck,
        Rule::FirstSendingTime,
        Rule::ReadIndex,
        Rule::AppliedReadIndex,
        Rule::DropEndsOwnership,
        Rule::AnswerOfOwnEpoch,
        Rule::WaitingAnswerAges,
        Rule::DropBeyondFence,
        Rule::ReplayToFence,
        Rule::HazardHold,
    ];

    /// Rules about the wait of a new owner.
    pub const OF_WAIT_OUT: [Rule; 9] = [
        Rule::WaitOut,
        Rule::WaitOutDrift,
        Rule::LongestEarlierLease,
        Rule::WaitOutHoldsReplies,
        Rule::FencedInWaitOutReleasesNothing,
        Rule::ReleaseAfterWaitOut,
        Rule::ReleaseEndsService,
        Rule::NodeReleasesAfterEnd,
        Rule::NodeReleasesAfterWaitOut,
    ];

    /// Rules about shortening the wait.
    pub const OF_SHORTENING: [Rule; 16] = [
        Rule::RenewalRaisesClearAt,
        Rule::AppendRaisesClearAt,
        Rule::LaterEpochRaisesClearAt,
        Rule::UnappliedEpochHasLongestLease,
        Rule::ClearAtNeverLowered,
        Rule::ClearAtReadsClockAfterSending,
        Rule::ClearAtDrift,
        Rule::LeadershipStartsAnew,
        Rule::LeadershipSetsClearAt,
        Rule::LeadershipSetsOldUntil,
        Rule::LeadershipReadsClockAfterWinning,
        Rule::FenceSetsOldUntil,
        Rule::FenceNotedBeforeAnswering,
        Rule::ClearInAfterFenceKnown,
        Rule::ClearInFromConfirmedLeadership,
        Rule::ClearInCountsFromAnswer,
    ];

    /// Iterates over all rules.
    pub fn all() -> impl Iterator<Item = Rule> {
        let families = [
            &Rule::OF_VERDICTS[..],
            &Rule::OF_LEASES,
            &Rule::OF_WAIT_OUT,
            &Rule::OF_SHORTENING,
        ];
        families.into_iter().flatten().copied()
    }

    /// Returns a scope that needs the rule, and the property that breaks there without it.
    pub fn needed_in(self) -> (Scope, &'static str) {
        match self {
            Rule::EpochCheck => (scope::WRITES, FENCED_OUT),
            Rule::RenewalNamesIncarnation => (scope::INCARNATIONS, ONE_SERVER),
            Rule::PrevLsn => (scope::WRITES, FRESH),
            Rule::ResendRecognised => (scope::WRITES, ONCE_IN_ORDER),
            Rule::CompareAndSet => (scope::LEASES, ONE_WINNER),
            Rule::ExpectTail => (scope::SELF_NOMINATION, FRESH),
            Rule::SendersBound => (scope::SUCCESSION, DURABLE),
            Rule::LeaseCheck | Rule::ReadIndex | Rule::AppliedReadIndex => (scope::LEASES, ONE_SERVER),
            Rule::FirstSendingTime => (scope::SUCCESSION, ONE_SERVER),
            Rule::DropEndsOwnership | Rule::ReplayToFence => (scope::WRITES, FRESH),
            Rule::AnswerOfOwnEpoch => (scope::REELECTION, ONE_SERVER),
            Rule::WaitingAnswerAges => (scope::LEASE_THREAD, ONE_SERVER),
            Rule::DropBeyondFence => (scope::WRITES, RETAINED_IMAGE),
            Rule::HazardHold => (scope::WRITES, DURABLE),
            Rule::WaitOut | Rule::WaitOutDrift | Rule::LongestEarlierLease => (scope::LEASES, ONE_SERVER),
            Rule::WaitOutHoldsReplies => (scope::WRITES, FRESH),
            Rule::FencedInWaitOutReleasesNothing => (scope::REELECTION, FRESH),
            Rule::ReleaseAfterWaitOut | Rule::ReleaseEndsService => (scope::HANDOVER, ONE_SERVER),
            Rule::NodeReleasesAfterEnd | Rule::NodeReleasesAfterWaitOut => (scope::TENANT_PROCESSES, ONE_SERVER),
            Rule::AppendRaisesClearAt => (scope::SHORTENED_WRITES, ONE_SERVER),
            Rule::LaterEpochRaisesClearAt | Rule::UnappliedEpochHasLongestLease | Rule::ClearAtNeverLowered => {
                (scope::REELECTION, ONE_SERVER)
            }
            Rule::RenewalRaisesClearAt
            | Rule::ClearAtReadsClockAfterSending
            | Rule::ClearAtDrift
            | Rule::LeadershipStartsAnew
            | Rule::LeadershipSetsClearAt
            | Rule::LeadershipSetsOldUntil
            | Rule::LeadershipReadsClockAfterWinning
            | Rule::FenceSetsOldUntil
            | Rule::FenceNotedBeforeAnswering
            | Rule::ClearInAfterFenceKnown
            | Rule::ClearInFromConfirmedLeadership
            | Rule::ClearInCountsFromAnswer => (scope::LEADERS, ONE_SERVER),
        }
    }
}
