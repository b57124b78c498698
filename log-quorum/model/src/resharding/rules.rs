//! Rules of resharding. Each one can be disabled to show that a property breaks without it.
//! The origin of a child is its snapshot at position 0, which the snapshotter makes from the sealed parents.

use super::properties::{COMPLETES, CURRENT, EXCLUSIVE, LOADABLE, MONOTONIC};
use super::scope::{self, Scope};

/// Rule of the protocol. The documentation of a variant states the rule. The counterexample that the checker prints shows its purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Rule {
    /// The order to seal is given only after all nodes have stored the plan.
    PlanBeforeOrder,
    /// A node still knows the plan after a restart.
    PlanOnDisk,
    /// A late message about an earlier plan doesn't replace a later plan.
    NodesNeverGoBack,
    /// A plan is never cancelled after the order.
    NoCancelAfterOrder,
    /// Only the first parent obeys the order. The others seal after it.
    FirstSealDecides,
    /// The other parents need no order: they seal when the last record of the first parent is a seal of their plan.
    SealsSpread,
    /// An owner seals only after its own wait-out.
    SealAfterWaitOut,
    /// A child accepts only seals of its own plan. The stream of a cancelled child may not be deleted yet.
    SealNamesPlan,
    /// An owner that has sent the seal never serves in that epoch again.
    SealEndsService,
    /// A replica that has applied a seal never serves or writes that stream.
    SealIsLast,
    /// The seal is part of the image and of its snapshots.
    SnapshotKeepsSeal,
    /// A trim never removes a seal, even if a snapshot covers it: the other parents read it from the log.
    /// The log guarantees this: it trims only up to the second newest snapshot, so the last record stays.
    TrimKeepsSeal,
    /// A child takes its first epoch only after it has applied the seals of all its parents.
    ChildWaitsForAllSeals,
    /// A child that has loaded its origin may take the first epoch. Its parents may be deleted by then.
    OriginCountsAsSeals,
    /// Every later epoch of a child begins with a wait-out.
    OnlyFirstEpochSkipsWaitOut,
    /// The clock of a child starts at the latest time of the seals of its parents.
    TimeFollowsSeals,
    /// The origin contains that time.
    OriginKeepsTime,
    /// A parent is deleted only when its children have their origins.
    ParentOutlivesOrigins,
    /// A parent also waits for the origins of children that share no slot with it: their parents may still need its seal.
    ParentsRetireTogether,
}

impl Rule {
    /// Every rule.
    pub const ALL: [Rule; 19] = [
        Rule::PlanBeforeOrder,
        Rule::PlanOnDisk,
        Rule::NodesNeverGoBack,
        Rule::NoCancelAfterOrder,
        Rule::FirstSealDecides,
        Rule::SealsSpread,
        Rule::SealAfterWaitOut,
        Rule::SealNamesPlan,
        Rule::SealEndsService,
        Rule::SealIsLast,
        Rule::SnapshotKeepsSeal,
        Rule::TrimKeepsSeal,
        Rule::ChildWaitsForAllSeals,
        Rule::OriginCountsAsSeals,
        Rule::OnlyFirstEpochSkipsWaitOut,
        Rule::TimeFollowsSeals,
        Rule::OriginKeepsTime,
        Rule::ParentOutlivesOrigins,
        Rule::ParentsRetireTogether,
    ];

    /// Returns a scope that needs the rule, and the property that breaks there without it.
    pub fn needed_in(self) -> (Scope, &'static str) {
        match self {
            Rule::PlanBeforeOrder
            | Rule::PlanOnDisk
            | Rule::FirstSealDecides
            | Rule::SealsSpread
            | Rule::TrimKeepsSeal
            | Rule::OriginCountsAsSeals => (scope::MERGE, COMPLETES),
            Rule::NodesNeverGoBack => (scope::REPLAN, COMPLETES),
            Rule::NoCancelAfterOrder => (scope::REPLAN, LOADABLE),
            Rule::SealNamesPlan => (scope::REPLAN, EXCLUSIVE),
            Rule::SealAfterWaitOut
            | Rule::SealEndsService
            | Rule::SealIsLast
            | Rule::SnapshotKeepsSeal
            | Rule::OnlyFirstEpochSkipsWaitOut => (scope::SPLIT, EXCLUSIVE),
            Rule::ChildWaitsForAllSeals => (scope::MERGE, CURRENT),
            Rule::TimeFollowsSeals | Rule::OriginKeepsTime => (scope::SPLIT, MONOTONIC),
            Rule::ParentOutlivesOrigins => (scope::SPLIT, LOADABLE),
            Rule::ParentsRetireTogether => (scope::ALIGNED, COMPLETES),
        }
    }
}
