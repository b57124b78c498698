//! Operations that empty a data node, for maintenance or for good, and the request that puts it back into service.
//!
//! 1. The request sets the policy of the node, so that it gets no new replicas and closes its ports for clients.
//! 2. The clients that it forwards connect to other nodes.
//! 3. Its replicas move, a few at a time. One that is kept only stops being the primary.
//! 4. A removal waits until the node has stopped, deletes its rows, and revokes its key.
//!
//! Guarantees that a drain which has succeeded leaves a node that no client needs, unless it was asked to keep them.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use tenure_admin::{self as api, MoveKind, reason};
use tenure_control_model::{
    Change, ClusterId, Event, Lock, Node, NodePolicy, Replica, ReplicaState, Role, Shard, World, Write,
};
use tenure_types::{NodeId, NodeRole};

use super::WORKFLOWS;
use crate::handover::{hand_over, is_handing_over, most_advanced};
use crate::identity::revoke;
use crate::moves::{self, PARALLEL_DEFAULT, PARALLEL_MAX, PLANNED_MAX, Planner, Target};
use crate::service::{Answer, ApiError, Body, Call, Code, DRY_RUN, Decision, Reply, Request, Scope, Shape};
use crate::show;
use crate::text::data_node;
use crate::view::View;
use crate::waits::{is_lost, is_still_hosted};
use crate::workflow::{self, Progress, Run, Workflow};

/// Left out if the node keeps its clients.
const CLIENTS: &str = "send clients away";
const MOVE: &str = "move replicas";
const REMOVE: &str = "remove the node";

pub(crate) const DRAIN: Request = Request {
    name: "drain_node",
    doc: "Drains a data node.\n\n\
          The node gets no new replicas, sends away the clients that it forwards, and its replicas move to other nodes. It \
          stays drained until it is undrained, also after a restart.",
    options: &[DRY_RUN],
    body: Body::Optional(Shape::of::<api::DrainNode>()),
    replies: &[
        Reply::started::<api::Moves>(),
        Reply::of::<api::Moves>(200, "With `dry_run`: the moves that would be made."),
    ],
    problems: &[507],
    run: |call| Box::pin(call.decide(|view| drain(call, view))),
    ..Request::change(Role::Operator, Scope::Platform)
};

fn drain(call: &Call, view: &View) -> Result<Decision, ApiError> {
    start(call, view, &call.read()?, std::convert::identity)
}

pub(crate) const REMOVE_NODE: Request = Request {
    name: "remove_node",
    doc: "Removes a data node.\n\n\
          Its replicas move to other nodes, also if it is dead. If it runs, it is drained, and the operation waits until it \
          is stopped. Its certificate is revoked.",
    options: DRAIN.options,
    replies: DRAIN.replies,
    problems: DRAIN.problems,
    run: |call| Box::pin(call.decide(|view| start(call, view, &api::DrainNode::default(), RemoveNode))),
    ..Request::change(Role::Admin, Scope::Platform)
};

/// Plans the start of a workflow that begins with a drain.
fn start<W: Workflow>(
    call: &Call,
    view: &View,
    requested: &api::DrainNode,
    workflow: fn(DrainNode) -> W,
) -> Result<Decision, ApiError> {
    let node = call.node(view)?;
    let policy = if requested.keep_clients {
        NodePolicy::Cordoned
    } else {
        check_forwarders(view, node)?;
        NodePolicy::Drained
    };
    let change = with_policy(view, node, policy, "node-draining", "is being drained");
    let after = view.after(&change);
    let work = Work::of(&after, node.id, requested.keep_replicas);
    let drain = DrainNode {
        node: node.id,
        policy_before: node.policy,
        generation: view.generation + 1,
        keeps_replicas: requested.keep_replicas,
        parallel: requested.parallel.unwrap_or(PARALLEL_DEFAULT),
        shards: work.left(),
        is_for_restart: false,
    };
    let mut operation = workflow::new(view, None, &workflow(drain));
    operation
        .steps
        .retain(|step| step.name != CLIENTS || !requested.keep_clients);
    let moves = work.planned(&after, node.id)?;
    call.start_moves(view, change, moves, work.left() <= PLANNED_MAX, Some(operation))
}

/// Checks that the URLs lead to another node that forwards clients.
fn check_forwarders(view: &View, node: &Node) -> Result<(), ApiError> {
    let is_only_host = view.options.clients.host(view) == Some(node.host.to_string());
    let forwards =
        |other: &&Node| other.id != node.id && other.policy != NodePolicy::Drained && view.is_alive(other.id);
    let mut others = view.nodes.iter().filter(forwards);
    if !view.is_alive(node.id)
        || view.clusters.is_empty()
        || others.any(|other| !is_only_host || other.host == node.host)
    {
        return Ok(());
    }
    let name = data_node(node.id);
    if is_only_host {
        let detail = format!(
            "all URLs have the address {} of {name}, so its clients could not connect to another node",
            node.host
        );
        return Err(ApiError::new(Code::LastForwarder, detail).because(reason::HOST_OF_URLS));
    }
    Err(ApiError::new(
        Code::LastForwarder,
        format!("{name} is the last node that forwards clients"),
    ))
}

pub(crate) const UNDRAIN: Request = Request {
    name: "undrain_node",
    doc: "Puts a drained data node back into service.\n\n\
          It forwards clients and gets new replicas again. A drain or a removal in progress is cancelled. Replicas that have \
          left come back only by a rebalance.",
    replies: &[Reply::current::<api::Node>()],
    run: |call| Box::pin(call.decide(|view| undrain(call, view))),
    ..Request::change(Role::Operator, Scope::Platform)
};

fn undrain(call: &Call, view: &View) -> Result<Decision, ApiError> {
    let running = view.holder_of(&Lock::node(call.node(view)?.id));
    let cancelled =
        running.map(|running| workflow::cancel(WORKFLOWS, view, running).map_err(|_| ApiError::in_progress(running)));
    let mut change = cancelled.transpose()?.map(|(_, change)| change).unwrap_or_default();
    let cancelled = view.after(&change);
    let node = call.node(&cancelled)?;
    if node.policy != NodePolicy::Active {
        let undrained = with_policy(view, node, NodePolicy::Active, "node-undrained", "is back in service");
        change.writes.extend(undrained.writes);
    }
    let after = view.after(&change);
    Ok(Decision::new(
        change,
        Answer::ok(&show::node(&after, call.node(&after)?, None))?,
    ))
}

fn with_policy(view: &View, node: &Node, policy: NodePolicy, kind: &str, message: &str) -> Change {
    Change::from(Write::PutNodePolicy(node.id, policy, node.revision)).with(event(view, node.id, kind, message))
}

fn event(view: &View, node: NodeId, kind: &str, message: &str) -> Write {
    Write::AddEvent(Event {
        node: Some(node),
        ..view.event(kind, None, format!("{} {message}", data_node(node)))
    })
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct DrainNode {
    node: NodeId,
    policy_before: NodePolicy,
    /// Generation of the desired states with the new policy.
    generation: u64,
    keeps_replicas: bool,
    parallel: u8,
    /// Number of shards that needed the node at first.
    shards: usize,
    /// Whether shards stay that have nowhere to go.
    #[serde(default)]
    is_for_restart: bool,
}

impl Workflow for DrainNode {
    const KIND: &'static str = "drain-node";
    const STEPS: &'static [&'static str] = &[CLIENTS, MOVE];

    fn locks(&self, _: Option<ClusterId>) -> Vec<Lock> {
        vec![Lock::node(self.node)]
    }

    fn target(&self, _: &World, _: String) -> String {
        data_node(self.node)
    }

    fn advance(&self, run: &mut Run<'_>) -> Progress {
        self.empty(run, run.has_step(CLIENTS)).unwrap_or_else(|| {
            run.write(event(run.view, self.node, "node-drained", "is drained"));
            let done = match run.has_step(CLIENTS) {
                true => "can be stopped",
                false => "has no primary, and still forwards clients",
            };
            Progress::Done(format!("{} {done}", data_node(self.node)))
        })
    }

    /// The node gets its earlier policy back, and keeps the replicas that have not left yet.
    fn cancel(&self, view: &View) -> Result<Change, &'static str> {
        let added = view.replicas_on(self.node).filter_map(|old| view.successor_of(old));
        let mut writes = moves::abort(view, added, "the drain was cancelled");
        let node = view.node(self.node);
        writes.extend(node.map(|node| Write::PutNodePolicy(node.id, self.policy_before, node.revision)));
        Ok(Change { writes })
    }
}

impl DrainNode {
    /// Plans a drain before a restart, as a part of another workflow. `None` if the node is not in service.
    pub(super) fn for_restart(view: &View, node: NodeId) -> Option<(Self, Change)> {
        let node = view.node(node).filter(|node| node.policy == NodePolicy::Active)?;
        let policy = check_forwarders(view, node).map_or(NodePolicy::Cordoned, |()| NodePolicy::Drained);
        let change = with_policy(view, node, policy, "node-draining", "is being drained for a restart");
        let drain = Self {
            node: node.id,
            policy_before: node.policy,
            generation: view.generation + 1,
            keeps_replicas: true,
            parallel: PARALLEL_DEFAULT,
            shards: Work::of(&view.after(&change), node.id, true).left(),
            is_for_restart: true,
        };
        Some((drain, change))
    }

    /// Begins the next moves. Returns the progress, or `None` when the node is drained.
    pub(super) fn empty(&self, run: &mut Run<'_>, sends_clients_away: bool) -> Option<Progress> {
        let (view, name) = (run.view, data_node(self.node));
        if sends_clients_away && !is_lost(view, self.node) {
            let report = view
                .report_of(self.node)
                .filter(|report| report.generation >= self.generation);
            match report.map(|report| report.forwarded_clients) {
                None => return Some(Progress::At(CLIENTS, format!("waiting for {name}"))),
                Some(0) => {}
                Some(_) => return Some(Progress::At(CLIENTS, format!("{name} still forwards clients"))),
            }
        }
        let work = Work::of(view, self.node, self.keeps_replicas);
        let mut free = usize::from(self.parallel).saturating_sub(work.running.len());
        let (mut planner, mut obstacle, mut may_go_on) = (None, None, !work.running.is_empty());
        for (kind, shard) in work.next(view, free) {
            if free == 0 {
                break;
            }
            let begun = match kind {
                MoveKind::Replica => {
                    let planner = planner.get_or_insert_with(|| Planner::new(view));
                    let planned = planner.place(shard, self.node, Target::Anywhere);
                    let begun = planned.map(|planned| planned.begin(view, &format!("{name} was drained")).to_vec());
                    begun.map_err(|no_capacity| no_capacity.to_string())
                }
                MoveKind::Primary => match next_primary(view, shard, self.node).map(|to| hand_over(view, shard, to)) {
                    Some((_, Some(order))) => Ok(vec![order]),
                    Some((waiting, None)) => Err(waiting),
                    None => Err("no replica on another node follows yet".to_owned()),
                },
            };
            may_go_on |= begun.is_ok() || *kind == MoveKind::Primary;
            match begun {
                Ok(writes) => {
                    writes.into_iter().for_each(|write| run.write(write));
                    free -= 1;
                }
                Err(reason) => obstacle = obstacle.or(Some(format!("{}: {reason}", view.path_of(shard)))),
            }
        }
        if work.left() == 0 || self.is_for_restart && !may_go_on {
            let is_hosting = view
                .replicas_on(self.node)
                .any(|replica| is_still_hosted(view, replica));
            return is_hosting.then(|| Progress::At(MOVE, format!("{name} stops its last replicas")));
        }
        let running = work.running.first().map(|(_, state)| state);
        let (all, waiting) = (self.shards.max(work.left()), running.or(obstacle.as_ref()));
        let waiting = waiting.map(|waiting| format!("; {waiting}")).unwrap_or_default();
        Some(Progress::At(
            MOVE,
            format!("{} of {all} done{waiting}", all - work.left()),
        ))
    }
}

/// Shards that still need a node.
struct Work<'v> {
    /// States of the moves and handovers in progress.
    running: Vec<(&'v Shard, String)>,
    /// The others, largest first, because those are the hardest to place.
    waiting: Vec<(MoveKind, &'v Shard)>,
}

impl<'v> Work<'v> {
    fn of(view: &'v View, node: NodeId, keeps_replicas: bool) -> Self {
        let (mut running, mut waiting) = (Vec::new(), Vec::new());
        let members = view
            .replicas_on(node)
            .filter(|replica| replica.state == ReplicaState::Wanted);
        for (replica, shard) in members.filter_map(|replica| Some((replica, view.shard(replica.shard)?))) {
            let is_primary = view.primary_of(shard) == Some(node);
            if let Some(state) = moves::in_progress(view, replica) {
                running.push((shard, state));
            } else if shard.has_ended() {
                // The replica has no data, and is retired soon.
            } else if !keeps_replicas || open_members(view, shard).next().is_none() {
                waiting.push((MoveKind::Replica, shard));
            } else if is_handing_over(view, shard) {
                running.push((shard, format!("{}: the primary hands over", view.path_of(shard))));
            } else if is_primary {
                waiting.push((MoveKind::Primary, shard));
            }
        }
        waiting.sort_by_key(|(_, shard)| Reverse(view.cluster(shard.cluster).map(|cluster| cluster.spec.memory_bytes)));
        Self { running, waiting }
    }

    fn left(&self) -> usize {
        self.running.len() + self.waiting.len()
    }

    /// Returns the shards that a pass tries to move, with so many free slots: the largest ones, and at least one of each tenant.
    /// Not all, because a placement that fails is tried again in every pass. For the last slot, a tenant that has all others comes last:
    /// its moves may never end.
    fn next(&self, view: &View, free: usize) -> Vec<&(MoveKind, &'v Shard)> {
        let tenant_of = |shard: &Shard| view.cluster(shard.cluster).map(|cluster| cluster.tenant);
        let mut tenants = BTreeSet::new();
        let ranked = self.waiting.iter().enumerate();
        let tried = ranked.filter(|(rank, (_, shard))| tenants.insert(tenant_of(shard)) || *rank < PARALLEL_MAX.into());
        let mut tried = Vec::from_iter(tried.map(|(_, waiting)| waiting));
        let others = self.running.iter().map(|(shard, _)| *shard);
        let (first, last) = tried.split_at_mut_checked(free.saturating_sub(1)).unwrap_or_default();
        let holders = BTreeSet::from_iter(others.chain(first.iter().map(|(_, shard)| *shard)).map(tenant_of));
        last.sort_by_key(|(_, shard)| holders.len() == 1 && holders.contains(&tenant_of(shard)));
        tried
    }

    /// Returns the first moves as they would be made now. Fails if one of them has no room.
    fn planned(&self, view: &'v View, node: NodeId) -> Result<Vec<api::Move>, ApiError> {
        let mut planner = Planner::new(view);
        let plan = |(kind, shard): &(MoveKind, &'v Shard)| {
            let to = match kind {
                MoveKind::Replica => planner
                    .place(shard, node, Target::Anywhere)
                    .map(|planned| planned.to.node),
                MoveKind::Primary => {
                    let other = open_members(view, shard).next().map(|replica| replica.node);
                    Ok(next_primary(view, shard, node).or(other).unwrap_or(node))
                }
            };
            let to = to.map_err(|no_capacity| {
                let is_last = open_members(view, shard).next().is_none();
                let last = if is_last {
                    " has no other replica in service, and"
                } else {
                    ""
                };
                let (path, name) = (view.path_of(shard), data_node(node));
                let detail = format!("{path}{last} cannot leave {name}: {no_capacity}");
                ApiError {
                    reason: is_last.then_some(reason::LAST_REPLICA),
                    ..ApiError::new(Code::NoRoomToMove, detail)
                }
            })?;
            Ok(moves::show(view, *kind, shard, node, to))
        };
        self.waiting.iter().take(PLANNED_MAX).map(plan).collect()
    }
}

fn open_members<'v>(view: &'v View, shard: &Shard) -> impl Iterator<Item = &'v Replica> {
    view.future_members_of(shard.id)
        .filter(|replica| view.is_open(replica.node))
}

fn next_primary(view: &View, shard: &Shard, owner: NodeId) -> Option<NodeId> {
    most_advanced(view, shard, Some(owner)).filter(|next| view.is_open(*next))
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct RemoveNode(DrainNode);

impl Workflow for RemoveNode {
    const KIND: &'static str = "remove-node";
    const STEPS: &'static [&'static str] = &[CLIENTS, MOVE, REMOVE];

    fn locks(&self, cluster: Option<ClusterId>) -> Vec<Lock> {
        self.0.locks(cluster)
    }

    fn target(&self, world: &World, cluster: String) -> String {
        self.0.target(world, cluster)
    }

    fn advance(&self, run: &mut Run<'_>) -> Progress {
        let (view, id, name) = (run.view, self.0.node, data_node(self.0.node));
        if let Some(progress) = self.0.empty(run, true) {
            return progress;
        }
        if !view.is_dead(id) {
            return Progress::At(REMOVE, format!("{name} is drained: stop it now"));
        }
        // Only shards of clusters that are being deleted are left. Their final snapshots wait for an owner by the row of its replica.
        let shards = view.replicas_on(id).filter_map(|replica| view.shard(replica.shard));
        let is_served =
            |shard: &&Shard| view.owned(shard).is_some_and(|(_, owner)| owner.node == id) && view.may_be_heard(shard);
        let other = view.nodes.iter().map(|node| node.id).find(|other| *other != id);
        let preferring = view.shards.iter().filter(|shard| shard.preferred == id);
        if let Some(shard) = shards
            .filter(is_served)
            .chain(preferring.clone().filter(|_| other.is_none()))
            .next()
        {
            return Progress::At(REMOVE, format!("{name} may still serve {}", view.path_of(shard)));
        }
        for (shard, preferred) in preferring.filter_map(|shard| Some((shard.clone(), other?))) {
            run.write(Write::shard(Shard { preferred, ..shard }));
        }
        view.all_replicas_on(id)
            .for_each(|replica| run.write(replica.deleted()));
        view.node(id)
            .into_iter()
            .for_each(|node| run.write(Write::DeleteNode(id, node.revision)));
        revoke(view, NodeRole::Data.node(id))
            .into_iter()
            .for_each(|write| run.write(write));
        run.write(event(view, id, "node-removed", "was removed"));
        Progress::Done(format!("{name} was removed"))
    }

    fn cancel(&self, view: &View) -> Result<Change, &'static str> {
        self.0.cancel(view)
    }
}
