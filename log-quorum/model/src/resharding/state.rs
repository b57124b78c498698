//! State of the model: the control plane, the disks of the nodes, and each shard with its stream and its processes.
//! Positions are record counts, so 0 is before the first record. A set of slots is a bit mask with slot 0 in the lowest bit.

use arrayvec::ArrayVec;

use super::scope::{NODES, PARENTS_MAX, RECORDS_MAX, SHARDS_MAX, SLOTS, Scope};

/// Identity of a plan. Starts at 1.
pub type Plan = u8;

/// Complete state of the model.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct State {
    /// Stage that the control plane has stored.
    pub control: Stage,
    /// Stage that each node has stored.
    pub nodes: [Stage; NODES],
    /// Parents in order, followed by the children of each plan.
    pub shards: ArrayVec<Shard, SHARDS_MAX>,
    /// Plan that the first committed seal names.
    pub decided: Option<Plan>,
    /// Number of committed writes per slot.
    pub committed: [u8; SLOTS],
    /// Time of the last write per slot.
    pub times: [u8; SLOTS],
    /// Whether a write had an earlier time than the previous write of its slot.
    pub time_went_back: bool,
    /// Whether a stream was fenced with a seal in flight.
    pub seal_was_fenced: bool,
    /// Number of restarts and of fences against a live owner so far.
    pub faults: u8,
}

/// Progress of a resharding.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Stage {
    /// There is no plan, or it was cancelled.
    #[default]
    Idle,
    /// Children follow their parents. Ends with a cancel or with the order.
    Planned(Plan),
    /// The first parent must seal. Final.
    Ordered(Plan),
}

/// Shard with its stream and its processes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Shard {
    /// Slots of the shard. They never change.
    pub slots: u8,
    /// Plan that created a child. `None` for a parent.
    pub plan: Option<Plan>,
    /// Condition of the stream.
    pub stream: Stream,
    /// Committed records, including the trimmed ones.
    pub records: ArrayVec<Record, RECORDS_MAX>,
    /// Number of trimmed records.
    pub trimmed: u8,
    /// Newest snapshot. A child starts without one.
    pub snapshot: Option<Image>,
    /// Owner of the current epoch, unless it died.
    pub owner: Option<Owner>,
    /// Image of a fenced owner that still serves reads.
    pub deposed: Option<Image>,
    /// Images of the parents in the follower of a child, until the first epoch.
    pub followed: [Image; PARENTS_MAX],
}

/// Condition of a stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Stream {
    /// Has had no epoch. Ends with the first fence or with the deletion.
    #[default]
    Created,
    /// Accepts the records of its current epoch.
    Fenced,
    /// Can't be read, written or fenced. Final.
    Deleted,
}

/// Record of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Record {
    /// Write to a slot, at a time.
    Write(u8, u8),
    /// Seal for a plan, at a time.
    Seal(Plan, u8),
}

/// Data of a shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Image {
    /// Position up to which the stream was applied.
    pub at: u8,
    /// Number of applied writes per slot.
    pub writes: [u8; SLOTS],
    /// Lower limit for the time of the next record.
    pub time: u8,
    /// Plan of the applied seal.
    pub seal: Option<Plan>,
}

/// Process that has the current epoch of a stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Owner {
    /// Node of the process. Its number is also the time on its clock, so the clocks differ.
    pub node: u8,
    /// Data of the process.
    pub image: Image,
    /// Whether the wait-out is still running.
    pub waits: bool,
    /// Plan of the seal that was sent in this epoch.
    pub sent_seal: Option<Plan>,
}

impl State {
    /// Creates a cluster whose first parent is served by `first_node`.
    pub fn new(scope: &Scope, first_node: usize) -> State {
        let nodes = (0u8..).take(NODES).cycle().skip(first_node);
        let parents = scope.parents.iter().zip(nodes).map(|(&slots, node)| Shard {
            slots,
            stream: Stream::Fenced,
            snapshot: Some(Image::default()),
            owner: Some(Owner {
                node,
                ..Owner::default()
            }),
            ..Shard::default()
        });
        State {
            shards: parents.collect(),
            ..State::default()
        }
    }

    /// Returns the parents whose slots overlap with those of `child`, with their numbers.
    pub fn parents_of(&self, child: &Shard) -> impl Iterator<Item = (usize, &Shard)> {
        let parents = self.shards.iter().take_while(|shard| shard.plan.is_none());
        parents
            .enumerate()
            .filter(|(_, parent)| parent.slots & child.slots != 0)
    }

    /// Returns the children of the plan that the first seal names, or the parents before that seal.
    pub fn responsible(&self) -> impl Iterator<Item = &Shard> {
        self.shards.iter().filter(|shard| shard.plan == self.decided)
    }
}

impl Stage {
    /// Returns the current plan.
    pub fn plan(self) -> Option<Plan> {
        match self {
            Stage::Idle => None,
            Stage::Planned(plan) | Stage::Ordered(plan) => Some(plan),
        }
    }
}

impl Shard {
    /// Returns the record after position `at`, unless it is trimmed.
    pub fn read(&self, at: u8) -> Option<Record> {
        self.records
            .get(usize::from(at))
            .copied()
            .filter(|_| at >= self.trimmed)
    }

    /// Returns the plan of the last record, if that is a seal and can still be read.
    pub fn last_seal(&self) -> Option<Plan> {
        match self.records[usize::from(self.trimmed)..].last()? {
            Record::Seal(plan, _) => Some(*plan),
            Record::Write(..) => None,
        }
    }

    /// Applies all later records to `image`. Returns `None` if one of them is lost.
    pub fn replay(&self, mut image: Image) -> Option<Image> {
        while let Some(record) = self.read(image.at) {
            image.apply(record);
        }
        (self.stream != Stream::Deleted && usize::from(image.at) == self.records.len()).then_some(image)
    }
}

impl Image {
    /// Advances the image by one record.
    pub fn apply(&mut self, record: Record) {
        let (Record::Write(_, time) | Record::Seal(_, time)) = record;
        self.at += 1;
        self.time = time;
        match record {
            Record::Write(slot, _) => self.writes[usize::from(slot)] += 1,
            Record::Seal(plan, _) => self.seal = Some(plan),
        }
    }
}

/// Returns the slots in a set.
pub fn each(slots: u8) -> impl Iterator<Item = u8> {
    (0u8..).take(SLOTS).filter(move |slot| slots >> slot & 1 == 1)
}
