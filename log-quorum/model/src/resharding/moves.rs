//! Steps of the model: which ones are possible in a state, and their effects.

use super::scope::{NODES, PARENTS_MAX};
use super::state::{Image, Owner, Plan, Record, Shard, Stage, State, Stream, each};
use super::{Protocol, Rule};

/// Step of the model. The first field is the number of a shard, unless the variant says otherwise.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Move {
    /// The control plane stores this plan and creates the streams of its children.
    Plan(Plan),
    /// The control plane cancels the plan, or gives the order: it stores this stage.
    Decide(Stage),
    /// The control plane deletes the stream of a parent, or of a child of a cancelled plan.
    Delete(usize),
    /// This node stores a stage.
    Learn(u8, Stage),
    /// This node restarts, and its owners die.
    Restart(u8),
    /// An ordinary failover fences the stream for a new process on a node.
    Fence(usize, u8),
    /// The wait-out of the owner ends.
    WaitOut(usize),
    /// The owner commits a write to a slot.
    Write(usize, u8),
    /// The owner sends the seal of a plan.
    SendSeal(usize, Plan),
    /// The seal in flight is committed.
    CommitSeal(usize),
    /// The follower of a child reads the next record of a parent.
    Follow(usize, usize),
    /// The follower of a child loads the newest snapshot of a parent: it has restarted, or fallen behind a trim.
    Load(usize, usize),
    /// The follower of a child takes the first epoch, on a node.
    Take(usize, u8),
    /// The snapshotter stores a snapshot.
    Store(usize),
    /// The stream is trimmed up to its snapshot.
    Trim(usize),
}

impl Protocol {
    /// Lists the possible steps in `state`.
    pub(super) fn offer(&self, state: &State, moves: &mut Vec<Move>) {
        self.offer_control(state, moves);
        let may_fail = state.faults < self.scope.faults;
        let may_write = state.committed.iter().sum::<u8>() < self.scope.writes;
        moves.extend(nodes().filter(|_| may_fail).map(Move::Restart));
        for (number, shard) in state.shards.iter().enumerate() {
            self.offer_progress(state, number, moves);
            if shard.stream == Stream::Deleted {
                continue;
            }
            if may_fail && shard.owner.is_some() && self.load(state, shard).is_some() {
                moves.extend(nodes().map(|node| Move::Fence(number, node)));
            }
            if may_write && self.serving(shard).is_some() {
                moves.extend(each(shard.slots).map(|slot| Move::Write(number, slot)));
            }
            if shard.stream == Stream::Created {
                let ahead = state.parents_of(shard).filter(|&(from, parent)| {
                    parent
                        .snapshot
                        .is_some_and(|snapshot| snapshot.at <= shard.followed[from].at)
                });
                moves.extend(ahead.map(|(from, _)| Move::Load(number, from)));
            }
            if self.scope.snapshots {
                moves.extend([Move::Store(number), Move::Trim(number)]);
            }
        }
    }

    fn offer_control(&self, state: &State, moves: &mut Vec<Move>) {
        let last_plan = state.shards.last().and_then(|shard| shard.plan).unwrap_or(0);
        let may_cancel = match state.control {
            Stage::Idle => {
                moves.push(Move::Plan(last_plan + 1));
                false
            }
            Stage::Planned(plan) => {
                if state.nodes == [state.control; NODES] || !self.follows(Rule::PlanBeforeOrder) {
                    moves.push(Move::Decide(Stage::Ordered(plan)));
                }
                true
            }
            Stage::Ordered(_) => !self.follows(Rule::NoCancelAfterOrder),
        };
        if may_cancel && last_plan < self.scope.plans {
            moves.push(Move::Decide(Stage::Idle));
        }
        moves.extend(nodes().map(|node| Move::Learn(node, state.control)));
        if last_plan > 1 && !self.follows(Rule::NodesNeverGoBack) {
            moves.extend(nodes().map(|node| Move::Learn(node, Stage::Planned(last_plan - 1))));
        }
        let deletable = (0..state.shards.len()).filter(|&number| self.may_delete(state, &state.shards[number]));
        moves.extend(deletable.map(Move::Delete));
    }

    fn may_delete(&self, state: &State, shard: &Shard) -> bool {
        if shard.plan.is_some() {
            return shard.plan != state.control.plan();
        }
        let is_awaited = |child: &&Shard| child.slots & shard.slots != 0 || self.follows(Rule::ParentsRetireTogether);
        let has_origins = state
            .responsible()
            .filter(is_awaited)
            .all(|child| child.snapshot.is_some());
        shard.last_seal().is_some() && (has_origins || !self.follows(Rule::ParentOutlivesOrigins))
    }

    /// Lists the steps of one shard that advance a resharding. None is a fault or needs the control plane.
    pub(super) fn offer_progress(&self, state: &State, number: usize, moves: &mut Vec<Move>) {
        let shard = &state.shards[number];
        match (shard.stream, shard.owner) {
            (Stream::Deleted, _) => {}
            (Stream::Created, _) => {
                if self.first_image(state, shard).is_some() {
                    moves.extend(nodes().map(|node| Move::Take(number, node)));
                }
                for (from, parent) in state.parents_of(shard) {
                    let at = shard.followed[from].at;
                    moves.extend(parent.read(at).map(|_| Move::Follow(number, from)));
                    let newer = parent.snapshot.filter(|snapshot| snapshot.at > at);
                    moves.extend(newer.map(|_| Move::Load(number, from)));
                }
            }
            (Stream::Fenced, None) => {
                if self.load(state, shard).is_some() {
                    moves.extend(nodes().map(|node| Move::Fence(number, node)));
                }
            }
            (Stream::Fenced, Some(owner)) => {
                if owner.waits {
                    moves.push(Move::WaitOut(number));
                }
                if owner.sent_seal.is_none() {
                    moves.extend(
                        self.due_seal(state, number, owner)
                            .map(|plan| Move::SendSeal(number, plan)),
                    );
                } else if usize::from(owner.image.at) == shard.records.len() {
                    moves.push(Move::CommitSeal(number));
                }
            }
        }
    }

    /// Returns the plan for which `owner` may seal now.
    fn due_seal(&self, state: &State, number: usize, owner: Owner) -> Option<Plan> {
        let known = state.nodes[usize::from(owner.node)];
        let plan = known.plan()?;
        let obeys = known == Stage::Ordered(plan) && (number == 0 || !self.follows(Rule::FirstSealDecides));
        let may_spread = self.follows(Rule::SealsSpread) || known == Stage::Ordered(plan);
        let spreads = number > 0 && may_spread && state.shards[0].last_seal() == Some(plan);
        let is_open = state.shards[number].plan.is_none() && owner.image.seal.is_none();
        let has_waited = !owner.waits || !self.follows(Rule::SealAfterWaitOut);
        (is_open && has_waited && (obeys || spreads)).then_some(plan)
    }

    /// Executes a step that [`Protocol::offer`] has listed for `state`.
    pub(super) fn take(&self, state: &mut State, step: Move) {
        match step {
            Move::Plan(plan) => {
                state.control = Stage::Planned(plan);
                let child = |&slots| Shard {
                    slots,
                    plan: Some(plan),
                    ..Shard::default()
                };
                state.shards.extend(self.scope.children.iter().map(child));
            }
            Move::Decide(stage) => state.control = stage,
            Move::Delete(number) => {
                // Processes keep their images and their leases.
                let Shard {
                    slots,
                    plan,
                    owner,
                    deposed,
                    ..
                } = state.shards[number];
                state.shards[number] = Shard {
                    slots,
                    plan,
                    owner,
                    deposed,
                    stream: Stream::Deleted,
                    ..Shard::default()
                };
            }
            Move::Learn(node, stage) => state.nodes[usize::from(node)] = stage,
            Move::Restart(node) => {
                state.faults += 1;
                for shard in &mut state.shards {
                    shard.owner.take_if(|owner| owner.node == node);
                }
                if !self.follows(Rule::PlanOnDisk) {
                    state.nodes[usize::from(node)] = Stage::Idle;
                }
            }
            Move::Fence(number, node) => self.fence(state, number, node),
            Move::WaitOut(number) => {
                let shard = &mut state.shards[number];
                shard.owner = shard.owner.map(|owner| Owner { waits: false, ..owner });
                shard.deposed = None;
            }
            Move::Write(number, slot) => write(state, number, slot),
            Move::SendSeal(number, plan) => {
                let shard = &mut state.shards[number];
                shard.owner = shard.owner.map(|owner| Owner {
                    sent_seal: Some(plan),
                    ..owner
                });
            }
            Move::CommitSeal(number) => {
                let shard = &mut state.shards[number];
                if let Some(Owner {
                    node,
                    image,
                    sent_seal: Some(plan),
                    ..
                }) = shard.owner
                {
                    shard.records.push(Record::Seal(plan, image.time.max(node)));
                    state.decided.get_or_insert(plan);
                }
            }
            Move::Follow(number, from) => {
                if let Some(record) = state.shards[from].read(state.shards[number].followed[from].at) {
                    state.shards[number].followed[from].apply(record);
                }
            }
            Move::Load(number, from) => {
                state.shards[number].followed[from] = state.shards[from].snapshot.unwrap_or_default();
            }
            Move::Take(number, node) => {
                let image = self.first_image(state, &state.shards[number]);
                let shard = &mut state.shards[number];
                shard.owner = image.map(|image| Owner {
                    node,
                    image,
                    ..Owner::default()
                });
                shard.stream = Stream::Fenced;
                shard.followed = Default::default();
            }
            Move::Store(number) => self.store(state, number),
            Move::Trim(number) => {
                let shard = &mut state.shards[number];
                let before_seal = shard
                    .records
                    .iter()
                    .take_while(|record| matches!(record, Record::Write(..)));
                let limit = before_seal.map(|_| 1).sum();
                let at = shard.snapshot.map_or(0, |snapshot| snapshot.at);
                shard.trimmed = if self.follows(Rule::TrimKeepsSeal) {
                    at.min(limit)
                } else {
                    at
                };
            }
        }
    }

    fn fence(&self, state: &mut State, number: usize, node: u8) {
        let image = self.load(state, &state.shards[number]);
        let shard = &mut state.shards[number];
        if let Some(owner) = shard.owner {
            state.faults += 1;
            state.seal_was_fenced |= owner.sent_seal.is_some() && usize::from(owner.image.at) == shard.records.len();
        }
        shard.deposed = self.serving(shard).or(shard.deposed);
        let waits = shard.plan.is_none() || self.follows(Rule::OnlyFirstEpochSkipsWaitOut);
        shard.owner = image.map(|image| Owner {
            node,
            image,
            waits,
            sent_seal: None,
        });
    }

    fn store(&self, state: &mut State, number: usize) {
        let shard = &state.shards[number];
        let image = match shard.snapshot {
            Some(snapshot) => shard.replay(snapshot).map(|image| Image {
                seal: image.seal.filter(|_| self.follows(Rule::SnapshotKeepsSeal)),
                ..image
            }),
            None => self.origin(state, shard).map(|image| Image {
                time: if self.follows(Rule::OriginKeepsTime) {
                    image.time
                } else {
                    0
                },
                ..image
            }),
        };
        state.shards[number].snapshot = image.or(shard.snapshot);
    }

    /// Returns the image from which the current owner may answer clients, if it may.
    pub(super) fn serving(&self, shard: &Shard) -> Option<Image> {
        let owner = shard.owner?;
        let has_sent = owner.sent_seal.is_some() && self.follows(Rule::SealEndsService);
        let has_applied = owner.image.seal.is_some() && self.follows(Rule::SealIsLast);
        (!owner.waits && !has_sent && !has_applied).then_some(owner.image)
    }

    /// Returns the image of a new process that has read the whole stream.
    pub(super) fn load(&self, state: &State, shard: &Shard) -> Option<Image> {
        shard.replay(shard.snapshot.or_else(|| self.origin(state, shard))?)
    }

    /// Returns the image with which the follower of `child` may take the first epoch.
    fn first_image(&self, state: &State, child: &Shard) -> Option<Image> {
        let own = child.snapshot.filter(|_| self.follows(Rule::OriginCountsAsSeals));
        self.join(state, child, child.followed).or(own)
    }

    /// Returns the image of `child` at position 0, made from the snapshots and streams of its sealed parents.
    fn origin(&self, state: &State, child: &Shard) -> Option<Image> {
        let mut images = [Image::default(); PARENTS_MAX];
        for (from, parent) in state.parents_of(child) {
            images[from] = parent.replay(parent.snapshot?)?;
        }
        self.join(state, child, images)
    }

    /// Joins the slots of `child` from the images of its parents. Returns `None` if a seal is missing.
    fn join(&self, state: &State, child: &Shard, images: [Image; PARENTS_MAX]) -> Option<Image> {
        let mut joined = Image::default();
        let (mut has_all, mut has_any) = (true, false);
        for (from, parent) in state.parents_of(child) {
            let image = images[from];
            let is_sealed = image.seal == child.plan || image.seal.is_some() && !self.follows(Rule::SealNamesPlan);
            has_all &= is_sealed;
            has_any |= is_sealed;
            for slot in each(parent.slots & child.slots).map(usize::from) {
                joined.writes[slot] = image.writes[slot];
            }
            if self.follows(Rule::TimeFollowsSeals) {
                joined.time = joined.time.max(image.time);
            }
        }
        (has_any && (has_all || !self.follows(Rule::ChildWaitsForAllSeals))).then_some(joined)
    }
}

fn write(state: &mut State, number: usize, slot: u8) {
    let shard = &mut state.shards[number];
    let Some(owner) = &mut shard.owner else { return };
    let time = owner.image.time.max(owner.node);
    shard.records.push(Record::Write(slot, time));
    owner.image.apply(Record::Write(slot, time));
    let slot = usize::from(slot);
    state.committed[slot] += 1;
    state.time_went_back |= time < state.times[slot];
    state.times[slot] = time;
}

fn nodes() -> impl Iterator<Item = u8> {
    (0..).take(NODES)
}
