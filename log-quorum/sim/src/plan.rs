//! Configuration of a run: the world, and how long it has faults.
//! Without an explicit world, a seed always selects the same one.

use std::time::Duration;

use clap::ValueEnum;
use tenure_types::CLOCK_RATE_ERROR_PER_MILLE;

use crate::chaos::Fault;
use crate::disk::Sabotage;

/// Configuration of a run.
#[derive(Debug, Clone)]
pub struct Plan {
    /// Seed for all random decisions.
    pub seed: u64,
    /// World, which selects the faults.
    pub world: World,
    /// Simulated time with faults. A world with a slow network takes a multiple of it.
    pub chaos_for: Duration,
    /// Guarantee that is broken on purpose.
    pub sabotage: Sabotage,
}

impl Plan {
    /// Simulated time at which all faults are repaired.
    pub(crate) fn repaired_at(&self) -> Duration {
        self.chaos_for * self.world.slowness()
    }

    /// Maximum clock error in thousandths, too fast or too slow. Equals the allowance of leases.
    pub(crate) fn clock_error(&self) -> i64 {
        if self.sabotage == Sabotage::WildClocks {
            200
        } else {
            i64::from(CLOCK_RATE_ERROR_PER_MILLE)
        }
    }
}

/// Combination of faults.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum World {
    /// Processes die, machines lose power or freeze, links fail, syncs fail.
    Mixed,
    /// The whole quorum repeatedly loses power.
    PowerCuts,
    /// Disks run full, sometimes all of them, while nodes die.
    FullDisks,
    /// A voter loses its disk at the worst moment and is replaced, while nodes die and links fail.
    LostDisk,
    /// A bit of a voter's journal flips. The voter must refuse to vote and is replaced, while nodes die and links fail.
    FlippedBit,
    /// A bit flips in the last entry that a voter acknowledged, while nodes die and links fail.
    DamagedEnd,
    /// Reads, writes and syncs fail, while nodes die.
    FailingDisks,
    /// Three voters become five, and then three again, while nodes die and links fail.
    ChangingVoters,
    /// A round trip between nodes takes longer than an election timeout, up to the end of the run, while nodes die.
    Overloaded,
    /// The voters are 300 ms apart and have the timers of production, while nodes die and links fail.
    DistantVoters,
    /// The same, and the clients are as far from all voters.
    DistantClients,
    /// The processes of the writers are killed and frozen, and their nodes release their epochs, while log nodes die and links fail.
    FailingTenants,
}

impl World {
    /// World of a seed for which none was requested.
    pub fn of(seed: u64) -> Self {
        let all = Self::value_variants();
        let index = seed % all.len() as u64;
        all[usize::try_from(index).unwrap_or_default()]
    }

    /// Faults to choose from. A duplicate doubles the probability.
    pub(crate) fn faults(self) -> Vec<Fault> {
        match self {
            // `CutOff` is the most frequent, because only the leader's check with its voters protects against it.
            Self::Mixed => vec![
                Fault::Kill,
                Fault::PowerCut,
                Fault::QuorumPowerCut,
                Fault::Partition,
                Fault::Flap,
                Fault::OneWay,
                Fault::Isolate,
                Fault::CutOff,
                Fault::CutOff,
                Fault::Stall,
                Fault::FailSync,
                Fault::DieWriting,
                Fault::DieWriting,
            ],
            Self::PowerCuts => vec![Fault::QuorumPowerCut],
            Self::Overloaded => vec![Fault::Kill],
            Self::DistantVoters | Self::DistantClients | Self::FailingTenants => vec![
                Fault::Kill,
                Fault::Kill,
                Fault::PowerCut,
                Fault::Partition,
                Fault::CutOff,
            ],
            Self::FullDisks => vec![
                Fault::FillDisk,
                Fault::FillDisk,
                Fault::FillDisk,
                Fault::Kill,
                Fault::PowerCut,
            ],
            // High probability, so that in most runs the voter is replaced early and most faults happen during that.
            // The same applies to the next world.
            Self::LostDisk => vec![
                Fault::LoseDisk,
                Fault::LoseDisk,
                Fault::LoseDisk,
                Fault::Kill,
                Fault::PowerCut,
                Fault::Partition,
                Fault::CutOff,
            ],
            Self::FlippedBit => vec![
                Fault::FlipBit,
                Fault::FlipBit,
                Fault::FlipBit,
                Fault::Kill,
                Fault::PowerCut,
                Fault::Partition,
                Fault::CutOff,
            ],
            Self::DamagedEnd => vec![
                Fault::DamageEnd,
                Fault::DamageEnd,
                Fault::DamageEnd,
                Fault::Kill,
                Fault::PowerCut,
                Fault::Partition,
                Fault::CutOff,
            ],
            Self::FailingDisks => vec![
                Fault::FailRead,
                Fault::FailRead,
                Fault::FailWrite,
                Fault::FailWrite,
                Fault::FailSync,
                Fault::FailSync,
                Fault::Kill,
                Fault::PowerCut,
                Fault::QuorumPowerCut,
            ],
            // High probability, so that in most runs there are five voters early.
            Self::ChangingVoters => vec![
                Fault::ChangeVoters,
                Fault::ChangeVoters,
                Fault::ChangeVoters,
                Fault::Kill,
                Fault::PowerCut,
                Fault::Partition,
                Fault::CutOff,
                Fault::CutOff,
            ],
        }
    }

    /// Number of nodes that can join the quorum.
    pub(crate) fn newcomers(self) -> u64 {
        match self {
            Self::Mixed
            | Self::PowerCuts
            | Self::FullDisks
            | Self::DamagedEnd
            | Self::FailingDisks
            | Self::Overloaded
            | Self::DistantVoters
            | Self::DistantClients
            | Self::FailingTenants => 0,
            Self::LostDisk | Self::FlippedBit => 1,
            Self::ChangingVoters => 2,
        }
    }

    /// Time that a message between two nodes takes, if it is longer than usual.
    pub(crate) fn node_latency(self) -> Option<Duration> {
        let overloaded = (self == Self::Overloaded).then_some(Duration::from_millis(200));
        overloaded.or(self.is_production().then_some(Duration::from_millis(150)))
    }

    /// Whether nodes and clients have the timers of production. In other worlds they are shorter, so that more happens in a run.
    pub(crate) fn is_production(self) -> bool {
        matches!(self, Self::DistantVoters | Self::DistantClients)
    }

    /// Factor for the length of a run, and for the time between its faults. A slow quorum must get to commit between two of them.
    pub(crate) fn slowness(self) -> u32 {
        if self.node_latency().is_some() { 8 } else { 1 }
    }

    /// Number of competing writers.
    pub(crate) fn writers(self) -> u64 {
        if self == Self::PowerCuts { 1 } else { 2 }
    }
}
