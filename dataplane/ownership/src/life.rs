//! Lifecycle state machine of a replica.
//! Guarantees that a replica serves data or takes an epoch only after its image has caught up with the log, and never with a damaged image.
//! Ignores events that don't apply to the phase. Has no side effects: the data node reports events and carries out the [`Actions`]. Leaves
//! to [`Status`] what a phase means for requests and reports.
//!
//! ```text
//!   Asleep ──▶ Loading ──▶ CatchingUp ──▶ Following ◀──▶ TakingOver ──▶ Owning ──▶ CatchingUp, or Loading without the image
//!                 └──▶ Inheriting ────────────┘                           └──idle──▶ … ──▶ Asleep
//!
//!   The steps are `Waking` from the moment at which a cluster is idle until the replica serves or follows again, and `Awake` otherwise.
//!   Any phase ──▶ Sealed, Stopped
//! ```

mod status;
#[cfg(test)]
mod tests;

use std::time::Duration;

use tenure_types::{BootTime, LeaseLength};

pub use self::status::{Admit, Choice, Facts, Keys, Kind, Request, Status, Unavailable};
use crate::{Standing, Validity};

/// Timeout of requests for each step of an owner change, in leases. A wait-out takes slightly more than one lease.
const LEASES_MAX: u32 = 2;

/// Timeout of requests while a waking replica makes no progress.
const WAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// Timeout of requests while the node lacks the memory to wake. Long enough for a move, and below the default of client libraries.
const ROOM_TIMEOUT: Duration = Duration::from_secs(4);

/// Phase of a replica, and the deadline of requests that wait for an owner.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Life {
    phase: Phase,
    lease: LeaseLength,
    waits_until: BootTime,
}

/// Lifecycle phase of a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    /// The cluster is idle, and the replica has no data. Ends with [`Event::Wanted`].
    Asleep(Sleep),
    /// The replica is waking up or falling asleep. Followed by `Asleep` or `Awake`.
    Waking(Step, Wake),
    /// The replica loads, follows or owns its shard.
    Awake(Step),
    /// The replica is a child in a resharding, and replays its parents. Followed by [`Step::Following`].
    Inheriting(Distance),
    /// The stream is sealed, or the replica is retired. It has no data. Final, unless the log loses the seal.
    Sealed,
    /// The replica has failed, and can't recover by itself.
    Stopped(Why),
}

/// Step on the way to owning a shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// The image is empty, and the replica looks for a snapshot.
    Loading(Option<Obstacle>),
    /// The image holds a prefix of the stream. Clients can't read it until it has reached the tail of the log.
    CatchingUp,
    /// The replica applies the records of the owner, and answers reads unless it is stale.
    Following(Follower),
    /// The replica follows, and its fence is in flight.
    TakingOver(Follower),
    /// The replica owns an epoch. The [`Validity`] of its lease determines what it executes.
    Owning,
}

/// Temporary reason why a replica can't load.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Obstacle {
    /// The node has no free memory, because other clusters are awake.
    NoRoom,
    /// The object store returns no usable snapshot, although one may exist.
    NoSnapshot,
    /// The log has trimmed records that no snapshot covers. Ends with a newer snapshot.
    Stranded,
    /// The newest snapshot has a newer engine version.
    NewerSnapshot,
    /// The data needs far more memory than the shard has. Ends with a higher limit, or a smaller snapshot.
    TooLarge,
}

/// State of a replica that follows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Follower {
    /// Time at which it caught up.
    pub since: BootTime,
    /// Whether it is a child that has just inherited its data. Clients are then waiting for its first owner.
    pub is_heir: bool,
}

/// Degree of certainty that a cluster is asleep.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sleep {
    /// The replica has just started in a cluster that can sleep. It polls the log to find out.
    Possible,
    /// The previous replica on this node was asleep. The log is polled until it confirms that.
    Presumed(Clients),
    /// The log has shown a released epoch, and the cluster is idle. Polling is off.
    Confirmed(Clients),
}

/// State of the shard while a replica wakes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Wake {
    /// The shard has no primary. Clients stay connected, and their requests wait while loading makes progress. Holds the time at which the
    /// replica last began to load or to catch up.
    Unowned(Clients, BootTime),
    /// Another replica is already the primary, and this one is still loading.
    Behind,
}

/// Kind of clients that have connected to a replica since its shard last had a primary.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Clients {
    /// No client has connected through the URL.
    Direct,
    /// A client has connected through the URL. Such clients follow no redirects, so this replica has priority for the takeover.
    Forwarded,
}

/// Lag of a child behind its parents.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Distance {
    /// The child loads a parent, or lags behind one.
    Far,
    /// The child has nearly caught up with all parents, so requests may wait for it.
    Close,
    /// The child has applied the seals of all parents, and catches up with its own stream.
    Arrived,
}

/// Reason why a replica has stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Why {
    /// The next record has a newer engine version. The replica can sleep, but needs an upgrade of the node to serve.
    Outdated,
    /// The stream was deleted: the node has missed a resharding or a deletion. The next layout ends the replica.
    Deleted,
    /// The settings of the node don't fit the shard or the log. Ends with a restart.
    Misconfigured,
    /// The image doesn't match the stream, or a change was only partly applied. Ends with a restart.
    Damaged,
}

/// Input of the state machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Event {
    /// An owner change is imminent: a request has reached a sleeping replica, the owner stops or falls silent, or a parent is sealed.
    ChangeExpected,
    /// The replica was restarted from dormancy, so its shard is known to have been asleep.
    Resumed,
    /// The owner has found the cluster idle, and will release its epoch.
    Idle(Clients),
    /// The log shows a released epoch, and the cluster is idle.
    Unwanted(Clients),
    /// A client has connected through the URL.
    Forwarded,
    /// This replica or another one needs the data.
    Wanted,
    /// The node has reserved the memory of the replica.
    GotRoom,
    /// An attempt to load has failed. `None`: a retry is likely to succeed.
    Obstructed(Option<Obstacle>),
    /// The replica has loaded more bytes.
    Progressed,
    /// A child loads a parent, or lags behind one.
    FarFromParents,
    /// A child has nearly caught up with all of its parents.
    CloseToParents,
    /// The image has its initial data.
    Loaded,
    /// The image has reached the tail that the log had when the catch-up began.
    CaughtUp,
    /// The replica sends a fence.
    Fencing,
    /// The fence was refused, or its outcome is unknown.
    NotGranted,
    /// The log has granted an epoch.
    Granted,
    /// The owner holds its lease.
    Serving,
    /// Another node owns the shard, and is in contact with the log.
    ServedElsewhere,
    /// The image must be checked against the log again: its epoch has ended, or the log has lost records.
    Doubted,
    /// The image was replaced by an empty one.
    Discarded,
    /// The stream is sealed, or the layout has retired the replica.
    Sealed,
    /// The replica has failed.
    Stopped(Why),
}

/// Side effects that the data node carries out after an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Actions {
    /// Report the new phase, and wake the tasks that depend on it.
    pub report: bool,
    /// End the tickets, watches, caches and blocked requests of the old role, and drop the pipeline of an owner.
    pub end_role: bool,
    /// Disconnect the clients that can't follow redirects, because the replica is no longer the primary.
    pub demote: bool,
    /// Update the streams that the worker polls, and poll them at once.
    pub poll: bool,
    /// Sync the script cache with the image again. The cache survives sleep.
    pub resume_scripts: bool,
}

impl Life {
    /// Creates the state of a new replica. Requests wait from the start, because the shard will soon have an owner, here or elsewhere.
    pub fn new(can_sleep: bool, lease: LeaseLength, now: BootTime) -> Self {
        let phase = match can_sleep {
            true => Phase::Asleep(Sleep::Possible),
            false => Phase::Awake(Step::Loading(None)),
        };
        Self::waiting(phase, lease, now)
    }

    /// Returns the phase.
    #[inline]
    pub fn phase(self) -> Phase {
        self.phase
    }

    /// Returns the deadline of requests that wait for an owner, or `None` if it has passed.
    pub fn waits_until(self, now: BootTime) -> Option<BootTime> {
        Some(self.waits_until).filter(|until| now < *until)
    }

    /// Applies an event.
    #[must_use]
    pub fn next(self, event: Event, now: BootTime) -> (Self, Actions) {
        let (before, phase) = (self.phase, self.phase.after(event, now));
        let stops_owning = before.owns() && !phase.owns();
        let restarts_wait = match (phase, event) {
            (_, Event::Wanted | Event::CaughtUp) => phase != before,
            // Only progress restarts the timeout. Otherwise the retries of a replica that can't wake would block requests for ever.
            (Phase::Waking(_, Wake::Unowned(..)), _) => {
                matches!(event, Event::Idle(_) | Event::Progressed) || phase.lacks_room() != before.lacks_room()
            }
            // Retries must not extend the timeout: the log may answer polls but commit no fence.
            (_, Event::Fencing) => self.waits_until(now).is_none(),
            (_, Event::ChangeExpected | Event::Granted) => true,
            _ => stops_owning,
        };
        let end_role = (before.standing(None), before.owns()) != (phase.standing(None), phase.owns());
        let actions = Actions {
            report: phase != before,
            end_role,
            demote: stops_owning && !before.is_resting(),
            poll: phase.polls() != before.polls()
                || end_role && (before.is_asleep() || phase == Phase::Sealed || stops_owning && phase.is_resting()),
            resume_scripts: before.is_resting() && !phase.is_resting(),
        };
        match restarts_wait {
            true => (Self::waiting(phase, self.lease, now), actions),
            false => (Self { phase, ..self }, actions),
        }
    }

    fn waiting(phase: Phase, lease: LeaseLength, now: BootTime) -> Self {
        let timeout = match matches!(phase, Phase::Waking(_, Wake::Unowned(..))) {
            true if phase.lacks_room() => ROOM_TIMEOUT,
            true => WAKE_TIMEOUT,
            false => lease.as_duration() * LEASES_MAX,
        };
        let waits_until = now.saturating_add(timeout);
        Self {
            phase,
            lease,
            waits_until,
        }
    }
}

impl Phase {
    fn after(self, event: Event, now: BootTime) -> Self {
        const LOADING: Step = Step::Loading(None);
        let with = |clients: Clients| self.clients().map_or(clients, |known| known.max(clients));
        match (self, event) {
            (_, Event::Sealed) => Self::Sealed,
            (Self::Stopped(Why::Deleted | Why::Misconfigured | Why::Damaged), _) => self,
            (_, Event::Stopped(why)) => Self::Stopped(why),
            (Self::Sealed, Event::Doubted) => Self::Awake(LOADING),
            (Self::Sealed, _) => self,

            // An owner must release its epoch first. A replica that failed to load stays awake, to retry and to report the failure.
            (_, Event::Unwanted(clients)) if self.may_sleep() => Self::Asleep(Sleep::Confirmed(with(clients))),
            (Self::Stopped(Why::Outdated), _) => self,
            (Self::Asleep(Sleep::Possible), Event::Resumed) => Self::Asleep(Sleep::Presumed(Clients::Direct)),
            (Self::Asleep(Sleep::Presumed(_)), Event::Forwarded) => Self::Asleep(Sleep::Presumed(Clients::Forwarded)),
            (Self::Asleep(Sleep::Confirmed(_)), Event::Forwarded) => Self::Asleep(Sleep::Confirmed(Clients::Forwarded)),
            (Self::Asleep(_), Event::Wanted) => match self.clients() {
                Some(clients) => Self::Waking(LOADING, Wake::Unowned(clients, now)),
                None => Self::Awake(LOADING),
            },
            (Self::Asleep(_), _) => self,

            (Self::Inheriting(Distance::Close), Event::Loaded) => Self::Inheriting(Distance::Arrived),
            (Self::Inheriting(Distance::Arrived), Event::CaughtUp) => Self::Awake(Step::Following(Follower {
                since: now,
                is_heir: true,
            })),
            (Self::Inheriting(Distance::Arrived), Event::Doubted) => Self::Awake(Step::CatchingUp),
            (Self::Inheriting(Distance::Arrived), Event::Discarded) => Self::Awake(LOADING),
            (Self::Inheriting(Distance::Arrived), _) => self,
            (Self::Inheriting(_), Event::Doubted | Event::Discarded) => Self::Inheriting(Distance::Far),
            (_, Event::FarFromParents) if !self.has_data() => Self::Inheriting(Distance::Far),
            (_, Event::CloseToParents) if !self.has_data() => Self::Inheriting(Distance::Close),
            // The child now has its own snapshot, or its parents are no longer in the layout.
            (Self::Inheriting(_), Event::Loaded | Event::Obstructed(_)) => Self::Awake(LOADING.after(event, now)),
            (Self::Inheriting(_), _) => self,

            (_, Event::Idle(clients)) if self.owns() => Self::Waking(Step::Owning, Wake::Unowned(with(clients), now)),
            (Self::Awake(step), _) => Self::Awake(step.after(event, now)),
            (Self::Waking(step, wake), _) => {
                let step = step.after(event, now);
                wake.after(event, step, now)
                    .map_or(Self::Awake(step), |wake| Self::Waking(step, wake))
            }
        }
    }

    /// Returns the standing, which determines the commands that run. `lease`: the state of the lease, if the replica is the owner.
    #[inline]
    pub fn standing(self, lease: Option<Validity>) -> Standing {
        match self {
            Self::Asleep(_) => Standing::Asleep,
            Self::Inheriting(_) => Standing::Loading,
            Self::Sealed => Standing::Sealed,
            Self::Stopped(Why::Outdated) => Standing::Outdated,
            Self::Stopped(Why::Deleted | Why::Misconfigured | Why::Damaged) => Standing::Broken,
            Self::Waking(step, _) | Self::Awake(step) => match step {
                Step::Loading(Some(Obstacle::Stranded | Obstacle::TooLarge)) => Standing::Broken,
                Step::Loading(Some(Obstacle::NewerSnapshot)) => Standing::Outdated,
                Step::Loading(None | Some(Obstacle::NoRoom | Obstacle::NoSnapshot)) | Step::CatchingUp => {
                    Standing::Loading
                }
                Step::Following(_) | Step::TakingOver(_) => Standing::Replica,
                Step::Owning => lease.map_or(Standing::Loading, Validity::standing),
            },
        }
    }

    /// Returns the step of a replica that is waking or awake.
    #[inline]
    pub fn step(self) -> Option<Step> {
        match self {
            Self::Waking(step, _) | Self::Awake(step) => Some(step),
            Self::Asleep(_) | Self::Inheriting(_) | Self::Sealed | Self::Stopped(_) => None,
        }
    }

    /// Whether the replica owns an epoch, with or without a valid lease.
    pub fn owns(self) -> bool {
        self.step() == Some(Step::Owning)
    }

    /// Whether a fence of the replica is in flight.
    pub fn is_taking_over(self) -> bool {
        matches!(self.step(), Some(Step::TakingOver(_)))
    }

    /// Returns the follower state, if the replica follows.
    pub fn follower(self) -> Option<Follower> {
        match self.step()? {
            Step::Following(follower) | Step::TakingOver(follower) => Some(follower),
            Step::Loading(_) | Step::CatchingUp | Step::Owning => None,
        }
    }

    /// Whether the image holds the stream up to its position, even if clients can't read it yet.
    pub fn has_data(self) -> bool {
        self.is_catching_up() || self.follower().is_some() || self.owns()
    }

    /// Whether the image is loaded, but hidden from clients until it reaches the tail of the log.
    pub fn is_catching_up(self) -> bool {
        self == Self::Inheriting(Distance::Arrived) || self.step() == Some(Step::CatchingUp)
    }

    /// Returns the reason why the last attempt to load failed, if any.
    pub fn obstacle(self) -> Option<Obstacle> {
        match self.step()? {
            Step::Loading(obstacle) => obstacle,
            Step::CatchingUp | Step::Following(_) | Step::TakingOver(_) | Step::Owning => None,
        }
    }

    /// Whether the replica waits for memory on its node.
    pub fn lacks_room(self) -> bool {
        self.obstacle() == Some(Obstacle::NoRoom)
    }

    /// Whether the replica has no data, and loads none until it is wanted.
    pub fn is_asleep(self) -> bool {
        matches!(self, Self::Asleep(_))
    }

    /// Whether the replica falls asleep once the epoch is released and the cluster is idle.
    pub fn may_sleep(self) -> bool {
        match self {
            Self::Asleep(_) | Self::Stopped(Why::Outdated) => true,
            Self::Waking(..) | Self::Awake(_) => !self.owns() && (self.obstacle().is_none() || self.lacks_room()),
            Self::Inheriting(_) | Self::Sealed | Self::Stopped(_) => false,
        }
    }

    /// Whether the shard has no primary because of sleep: from the release of the epoch until the next primary serves.
    pub fn is_resting(self) -> bool {
        self.clients().is_some()
    }

    /// Returns the kind of clients, if the replica is [resting](Self::is_resting).
    pub fn clients(self) -> Option<Clients> {
        match self {
            Self::Asleep(Sleep::Presumed(clients) | Sleep::Confirmed(clients))
            | Self::Waking(_, Wake::Unowned(clients, _)) => Some(clients),
            Self::Asleep(Sleep::Possible)
            | Self::Waking(_, Wake::Behind)
            | Self::Awake(_)
            | Self::Inheriting(_)
            | Self::Sealed
            | Self::Stopped(_) => None,
        }
    }

    /// Whether polling is on. Polls tell the replica who owns the shards of its cluster.
    pub fn polls(self) -> bool {
        !matches!(self, Self::Asleep(Sleep::Confirmed(_)))
    }

    /// Whether the replica is a child that can serve right after the seals.
    fn is_close(self) -> bool {
        matches!(self, Self::Inheriting(Distance::Close | Distance::Arrived))
    }
}

impl Step {
    fn after(self, event: Event, now: BootTime) -> Self {
        match (self, event) {
            (Self::Loading(Some(Obstacle::NoRoom)), Event::GotRoom) => Self::Loading(None),
            (Self::Loading(_), Event::Obstructed(obstacle)) => Self::Loading(obstacle),
            (Self::Loading(_), Event::Loaded) => Self::CatchingUp,
            (Self::Loading(_), _) => self,
            (_, Event::Discarded) => Self::Loading(None),
            (_, Event::Doubted) => Self::CatchingUp,
            (Self::CatchingUp, Event::CaughtUp) => Self::Following(Follower {
                since: now,
                is_heir: false,
            }),
            (Self::Following(follower), Event::Fencing) => Self::TakingOver(follower),
            (Self::TakingOver(follower), Event::NotGranted) => Self::Following(follower),
            (Self::TakingOver(_), Event::Granted) => Self::Owning,
            _ => self,
        }
    }
}

impl Wake {
    /// Returns the next state, or `None` if the replica is no longer waking. `step`: the step after the event.
    fn after(self, event: Event, step: Step, now: BootTime) -> Option<Self> {
        match (self, event, step) {
            // These obstacles outlast any client timeout, so requests fail at once with the reason.
            (_, _, Step::Loading(Some(Obstacle::Stranded | Obstacle::NewerSnapshot | Obstacle::TooLarge))) => None,
            (_, Event::Serving, Step::Owning) => None,
            (Self::Behind, _, _) | (_, Event::ServedElsewhere, _) if step != Step::Owning => {
                matches!(step, Step::Loading(_) | Step::CatchingUp).then_some(Self::Behind)
            }
            (Self::Unowned(_, since), Event::Forwarded, _) => Some(Self::Unowned(Clients::Forwarded, since)),
            (Self::Unowned(clients, _), Event::GotRoom, _) => Some(Self::Unowned(clients, now)),
            _ => Some(self),
        }
    }
}
