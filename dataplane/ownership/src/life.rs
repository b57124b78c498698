//! State machine for the life of a replica.
//! Guarantees that a replica shows data or takes an epoch only after its image has caught up with the log, and that a damaged image never
//! does. An event that doesn't fit the phase leaves it unchanged. Only decides: the data node reports what has happened, and carries out
//! the [`Actions`]. Leaves to [`Status`] what a phase means for requests and reports.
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

/// Maximum wait of requests for one step of an owner change, in leases. A wait-out is slightly longer than one.
const LEASES_MAX: u32 = 2;

/// Maximum wait for a replica that wakes and makes no progress.
const WAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum wait for a replica that lacks the memory to wake. Enough for a move, and less than the default timeout of client libraries.
const ROOM_TIMEOUT: Duration = Duration::from_secs(4);

/// Phase of a replica, and the time for which its requests wait for an owner.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Life {
    phase: Phase,
    lease: LeaseLength,
    waits_until: BootTime,
}

/// Phase in the life of a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    /// The cluster is idle, and the replica has no data. Ends when it is wanted.
    Asleep(Sleep),
    /// The replica is between service and sleep, in either direction. Followed by `Asleep` or `Awake`.
    Waking(Step, Wake),
    /// The replica loads, follows or owns its shard.
    Awake(Step),
    /// The replica is a child in a resharding, and reads its parents. Followed by [`Step::Following`].
    Inheriting(Distance),
    /// The stream has ended with a seal, or the replica is retired. It has no data. Final, unless the log loses the seal.
    Sealed,
    /// The replica can't go on by itself.
    Stopped(Why),
}

/// Step on the way to owning a shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// The image is empty, and the replica looks for a snapshot.
    Loading(Option<Obstacle>),
    /// The image holds a part of the stream. It is hidden until it has reached the tail of the log.
    CatchingUp,
    /// The replica applies the records of the owner, and answers reads unless it is stale.
    Following(Follower),
    /// The replica follows, and its fence is in flight.
    TakingOver(Follower),
    /// The replica owns an epoch. The [`Validity`] of its lease determines what it executes.
    Owning,
}

/// Passing condition that keeps a replica from loading.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Obstacle {
    /// Other clusters hold the memory of the node.
    NoRoom,
    /// The object store returns no usable snapshot, and may have one.
    NoSnapshot,
    /// The log has trimmed records that no snapshot has. Ends with a newer snapshot.
    Stranded,
    /// The newest snapshot has a newer engine version.
    NewerSnapshot,
}

/// Replica that follows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Follower {
    /// Time at which it had caught up.
    pub since: BootTime,
    /// Whether it has inherited its data, so that clients wait for the first owner.
    pub is_heir: bool,
}

/// Certainty that a cluster sleeps.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sleep {
    /// The replica has just started in a cluster that can sleep. It polls the log to find out.
    Possible,
    /// An earlier replica on this node was asleep. The log is polled until it confirms that.
    Presumed(Clients),
    /// The log has shown a released epoch that nobody wants. It isn't polled any more.
    Confirmed(Clients),
}

/// State of the shard of a replica that wakes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Wake {
    /// The shard has no primary. Clients stay connected, and their requests wait while there is progress. The time is that at which the
    /// replica last began to load or to catch up.
    Unowned(Clients, BootTime),
    /// Another replica serves already, while this one still loads.
    Behind,
}

/// Kinds of clients that have come to a replica since its shard last had a primary.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Clients {
    /// No client has come by the URL.
    Direct,
    /// A client has come by the URL. The replica takes the shard before the others, because such clients follow no redirection.
    Forwarded,
}

/// Distance of a child from its parents.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Distance {
    /// The child loads a parent, or lags behind one.
    Far,
    /// The child is close behind all parents, so requests may wait for it.
    Close,
    /// The child has the seals of all parents, and catches up with its own stream.
    Arrived,
}

/// Reason why a replica has stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Why {
    /// The next record has a newer engine version. The replica can sleep, but needs an upgrade of the node to serve.
    Outdated,
    /// The log no longer has the stream. The node has missed a resharding or a deletion, and the next layout ends the replica.
    Deleted,
    /// The settings of the node don't fit the shard or the log. Ends with a restart.
    Misconfigured,
    /// The image doesn't match the stream, or was changed half-way. Ends with a restart.
    Damaged,
}

/// Event in the life of a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Event {
    /// An owner is about to come or go: a request has met a replica that sleeps, the owner stops executing, or a parent is sealed.
    ChangeExpected,
    /// The node knows that the shard slept until now.
    Resumed,
    /// The owner has found the cluster idle, and will release its epoch.
    Idle(Clients),
    /// The log shows a released epoch that nobody wants.
    Unwanted(Clients),
    /// A client of the URL has come.
    Forwarded,
    /// The data is needed, here or at another replica.
    Wanted,
    /// The node has reserved the memory of the replica.
    GotRoom,
    /// An attempt to load has failed. `None`: the next one is likely to succeed.
    Obstructed(Option<Obstacle>),
    /// The replica has loaded more bytes.
    Progressed,
    /// A child loads a parent, or lags behind one.
    FarFromParents,
    /// A child is close behind all of its parents.
    CloseToParents,
    /// The image has its initial data.
    Loaded,
    /// The image holds everything that the log had when it began to catch up.
    CaughtUp,
    /// The replica sends a fence.
    Fencing,
    /// The fence was refused, or has no answer.
    NotGranted,
    /// The log has granted an epoch.
    Granted,
    /// The owner holds its lease.
    Serving,
    /// Another node owns the shard, and is in contact with the log.
    ServedElsewhere,
    /// The image has to be compared with the log again: its epoch has ended, or the log has lost records.
    Doubted,
    /// The image was replaced by an empty one.
    Discarded,
    /// The stream has a seal, or the layout has retired the replica.
    Sealed,
    /// The replica can't go on.
    Stopped(Why),
}

/// Work for the data node after an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Actions {
    /// Report the new phase, and wake the tasks that depend on it.
    pub report: bool,
    /// End the tickets, watches, caches and blocked requests of the old role, and drop the pipeline of an owner.
    pub end_role: bool,
    /// Send away the clients that know no redirections, because the replica is no longer the primary.
    pub demote: bool,
    /// Update the streams that the worker polls, and poll them at once.
    pub poll: bool,
    /// Let the cache of scripts follow the image again. It outlasts sleep.
    pub resume_scripts: bool,
}

impl Life {
    /// Creates the life of a replica that has read nothing yet. Requests wait from the start, because the shard soon has an owner, here or
    /// elsewhere.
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

    /// Returns the time until which requests wait for an owner if there is none, or `None` if that has passed.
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
            // Only progress counts, so that the attempts of a replica that can't wake hold no request for ever.
            (Phase::Waking(_, Wake::Unowned(..)), _) => {
                matches!(event, Event::Idle(_) | Event::Progressed) || phase.lacks_room() != before.lacks_room()
            }
            // A log that reports a status but commits no fence must not prolong the wait with each attempt.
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

            // An owner has to release its epoch first. A replica that has failed to load keeps trying, and reporting that.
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
            // The child has got a snapshot of its own, or the layout no longer has its parents.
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

    /// Returns the state that determines which commands run. `lease`: that of an owner.
    #[inline]
    pub fn standing(self, lease: Option<Validity>) -> Standing {
        match self {
            Self::Asleep(_) => Standing::Asleep,
            Self::Inheriting(_) => Standing::Loading,
            Self::Sealed => Standing::Sealed,
            Self::Stopped(Why::Outdated) => Standing::Outdated,
            Self::Stopped(Why::Deleted | Why::Misconfigured | Why::Damaged) => Standing::Broken,
            Self::Waking(step, _) | Self::Awake(step) => match step {
                Step::Loading(Some(Obstacle::Stranded)) => Standing::Broken,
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

    /// Whether the replica owns an epoch, whatever its lease.
    pub fn owns(self) -> bool {
        self.step() == Some(Step::Owning)
    }

    /// Whether a fence of the replica is in flight.
    pub fn is_taking_over(self) -> bool {
        matches!(self.step(), Some(Step::TakingOver(_)))
    }

    /// Returns the replica if it follows.
    pub fn follower(self) -> Option<Follower> {
        match self.step()? {
            Step::Following(follower) | Step::TakingOver(follower) => Some(follower),
            Step::Loading(_) | Step::CatchingUp | Step::Owning => None,
        }
    }

    /// Whether the image holds the stream up to its position, visible or not.
    pub fn has_data(self) -> bool {
        self.is_catching_up() || self.follower().is_some() || self.owns()
    }

    /// Whether the image is hidden until it has reached the tail of the log.
    pub fn is_catching_up(self) -> bool {
        self == Self::Inheriting(Distance::Arrived) || self.step() == Some(Step::CatchingUp)
    }

    /// Returns the reason why the replica has no data, if it has tried to load them.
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

    /// Whether the replica falls asleep if nobody wants its shard.
    pub fn may_sleep(self) -> bool {
        match self {
            Self::Asleep(_) | Self::Stopped(Why::Outdated) => true,
            Self::Waking(..) | Self::Awake(_) => !self.owns() && (self.obstacle().is_none() || self.lacks_room()),
            Self::Inheriting(_) | Self::Sealed | Self::Stopped(_) => false,
        }
    }

    /// Whether the shard has no primary because of sleep: from the release until it has one again.
    pub fn is_resting(self) -> bool {
        self.clients().is_some()
    }

    /// Returns the clients of a replica that [rests](Self::is_resting).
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

    /// Whether the log is polled for the owners of the cluster's shards.
    pub fn polls(self) -> bool {
        !matches!(self, Self::Asleep(Sleep::Confirmed(_)))
    }

    /// Whether the replica is a child that can serve within a moment after the seals.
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
    /// Returns `None` if the replica is no longer waking. `step`: its step after the event.
    fn after(self, event: Event, step: Step, now: BootTime) -> Option<Self> {
        match (self, event, step) {
            // Requests get the reason, because this takes longer than any client waits.
            (_, _, Step::Loading(Some(Obstacle::Stranded | Obstacle::NewerSnapshot))) => None,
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
