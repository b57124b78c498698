//! Operation that spreads replicas and primaries evenly over the data nodes.
//! Guarantees that it makes no other moves than those in its response, in that order. One that no longer fits is left out,
//! and one that takes too long is not waited for.

mod plan;

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tenure_admin::{self as api, MoveKind};
use tenure_control_model::{Change, ClusterId, Lock, Role, Shard, ShardId, World, Write};
use tenure_types::{NodeId, WallTime};

use crate::handover::{hand_over, is_handing_over};
use crate::moves::{self, PARALLEL_DEFAULT, PLANNED_MAX, Planner, Target};
use crate::service::{ApiError, Body, Call, DRY_RUN, Decision, Reply, Request, Scope, Shape};
use crate::view::View;
use crate::waits::{follows, is_still_hosted};
use crate::workflow::{self, Progress, Run, Workflow};

const MOVE: &str = "move replicas";

/// Time without progress after which handovers, or moves of replicas, are no longer waited for. A tenant can keep its own from ending.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(60);
const MOVE_TIMEOUT: Duration = Duration::from_secs(3600);

pub(crate) const REQUEST: Request = Request {
    name: "rebalance_nodes",
    doc: "Rebalances the data nodes.\n\n\
          Replicas that share a zone move apart. Then replicas move to nodes with a lower share of reserved memory, and \
          primaries are handed over to nodes with fewer of them. Differences of less than a tenth stay.",
    options: &[DRY_RUN],
    body: Body::Optional(Shape::of::<api::Rebalance>()),
    replies: &[
        Reply::started::<api::Moves>(),
        Reply::of::<api::Moves>(
            200,
            "The nodes are balanced. With `dry_run`: the moves that would be made.",
        ),
    ],
    run: |call| Box::pin(call.decide(|view| plan(call, view))),
    ..Request::change(Role::Operator, Scope::Platform)
};

fn plan(call: &Call, view: &View) -> Result<Decision, ApiError> {
    let requested: api::Rebalance = call.read()?;
    if let Some((running, _)) = workflow::running::<Rebalance>(view).next() {
        return Err(ApiError::in_progress(running));
    }
    let rebalance = Rebalance {
        moves: plan::moves(view, PLANNED_MAX),
        parallel: requested.parallel.unwrap_or(PARALLEL_DEFAULT),
        ..Rebalance::default()
    };
    let show = |next: &Planned| {
        Some(moves::show(
            view,
            next.kind,
            view.shard(next.shard)?,
            next.from,
            next.to,
        ))
    };
    let moves = Vec::from_iter(rebalance.moves.iter().filter_map(show));
    let operation = (!moves.is_empty()).then(|| workflow::new(view, None, &rebalance));
    call.start_moves(
        view,
        Change::default(),
        moves,
        rebalance.moves.len() < PLANNED_MAX,
        operation,
    )
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Rebalance {
    moves: Vec<Planned>,
    /// Number of moves that were begun or left out.
    begun: usize,
    /// Number of the first moves that are no longer waited for.
    #[serde(default)]
    abandoned: usize,
    /// Time at which one of these numbers last rose.
    changed_at: Option<WallTime>,
    parallel: u8,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Planned {
    kind: MoveKind,
    shard: ShardId,
    from: NodeId,
    to: NodeId,
}

impl Rebalance {
    /// Plans handovers that return primaries to these preferred nodes after a failover.
    pub(crate) fn of_primaries(view: &View, to: &BTreeSet<NodeId>) -> Self {
        Self {
            moves: plan::displaced_primaries(view, to, PLANNED_MAX),
            parallel: PARALLEL_DEFAULT,
            ..Self::default()
        }
    }

    fn is_late(&self, run: &Run<'_>) -> bool {
        let timeout = match self.moves.iter().any(|planned| planned.kind == MoveKind::Replica) {
            true => MOVE_TIMEOUT,
            false => HANDOVER_TIMEOUT,
        };
        run.view
            .waited_since(self.changed_at.unwrap_or(run.operation.created_at))
            > timeout
    }

    /// Abandons the moves that still run, one that can't begin, and the further ones of their tenants. Each could take as long again.
    fn abandon_stuck(&self, run: &mut Run<'_>, blocked: Option<&Planned>) {
        let (view, mut next) = (run.view, self.clone());
        let tenant_of = |planned: &Planned| Some(view.cluster(view.shard(planned.shard)?.cluster)?.tenant);
        let is_busy = |planned: &&Planned| view.shard(planned.shard).and_then(|shard| busy(view, shard)).is_some();
        let waited_for = self.moves.iter().take(self.begun).skip(self.abandoned);
        let stuck = BTreeSet::from_iter(waited_for.filter(is_busy).chain(blocked).map(tenant_of));
        let further = next.moves.get_mut(self.begun..).unwrap_or_default();
        further.sort_by_key(|planned| !stuck.contains(&tenant_of(planned)));
        let abandoned = self.begun + further.partition_point(|planned| stuck.contains(&tenant_of(planned)));
        next.go_on(run, abandoned, abandoned);
    }

    /// Stores the numbers of moves that are begun and abandoned.
    fn go_on(&self, run: &mut Run<'_>, begun: usize, abandoned: usize) {
        run.remember(&Self {
            begun,
            abandoned,
            changed_at: Some(run.view.now),
            ..self.clone()
        });
    }

    /// Returns the target of each move.
    pub(crate) fn targets(&self) -> impl Iterator<Item = NodeId> {
        self.moves.iter().map(|planned| planned.to)
    }
}

impl Workflow for Rebalance {
    const KIND: &'static str = "rebalance";
    const STEPS: &'static [&'static str] = &[MOVE];

    fn locks(&self, _: Option<ClusterId>) -> Vec<Lock> {
        vec![Lock(Self::KIND.to_owned())]
    }

    fn target(&self, _: &World, _: String) -> String {
        "all data nodes".to_owned()
    }

    fn advance(&self, run: &mut Run<'_>) -> Progress {
        let (view, all) = (run.view, self.moves.len());
        let begun = self.moves.iter().take(self.begun).skip(self.abandoned);
        let running = Vec::from_iter(begun.filter_map(|begun| busy(view, view.shard(begun.shard)?)));
        let mut waiting = running.first().cloned();
        match self.moves.get(self.begun) {
            _ if !running.is_empty() && self.is_late(run) => self.abandon_stuck(run, None),
            Some(next) if running.len() < self.parallel.into() => match next.begin(view, running.is_empty()) {
                Ok(writes) => {
                    writes.into_iter().for_each(|write| run.write(write));
                    self.go_on(run, self.begun + 1, self.abandoned);
                }
                Err(_) if self.is_late(run) => self.abandon_stuck(run, Some(next)),
                Err(obstacle) => waiting = waiting.or(Some(obstacle)),
            },
            None if running.is_empty() => {
                let made = self.moves.iter().filter(|planned| planned.is_made(view)).count();
                let detail = match all - made {
                    0 => format!("{all} of {all} done"),
                    _ => format!("{made} of {all} done; the others no longer fit or were held up, so rebalance again"),
                };
                run.event("nodes-rebalanced", format!("the data nodes were rebalanced: {detail}"));
                return Progress::Done(detail);
            }
            Some(_) | None => {}
        }
        let waiting = waiting.map(|waiting| format!("; {waiting}")).unwrap_or_default();
        Progress::At(MOVE, format!("{} of {all} done{waiting}", self.begun - running.len()))
    }

    fn cancel(&self, view: &View) -> Result<Change, &'static str> {
        let begun = self
            .moves
            .iter()
            .take(self.begun)
            .filter(|begun| begun.kind == MoveKind::Replica);
        let added = begun.filter_map(|begun| view.members_of(begun.shard).find(|new| new.node == begun.to));
        let writes = moves::abort(view, added, "the rebalance was cancelled");
        Ok(Change { writes })
    }
}

impl Planned {
    /// Returns the writes that begin the move, none if it is left out, or what it waits for. `is_next`: whether all earlier ones have ended.
    fn begin(&self, view: &View, is_next: bool) -> Result<Vec<Write>, String> {
        let is_member = |shard: &&Shard| view.members_of(shard.id).any(|replica| replica.node == self.from);
        let Some(shard) = view
            .shard(self.shard)
            .filter(is_member)
            .filter(|_| view.is_open(self.to))
        else {
            return Ok(Vec::new());
        };
        busy(view, shard).map_or(Ok(()), Err)?;
        match self.kind {
            MoveKind::Replica => match Planner::new(view).place(shard, self.from, Target::Node(self.to)) {
                Ok(planned) => Ok(planned.begin(view, "the nodes were rebalanced").to_vec()),
                Err(_) if is_next => Ok(Vec::new()),
                // An earlier move may make room.
                Err(no_capacity) => Err(no_capacity.to_string()),
            },
            MoveKind::Primary => {
                let is_owner = view.primary_of(shard) == Some(self.from);
                if !is_owner
                    || !self.has_target(view)
                    || !follows(view, shard, self.to)
                    || view.left_behind_by(shard, self.to).is_some()
                {
                    return Ok(Vec::new());
                }
                let (waiting, order) = hand_over(view, shard, self.to);
                Ok(vec![
                    order.ok_or_else(|| format!("{}: {waiting}", view.path_of(shard)))?,
                ])
            }
        }
    }

    fn has_target(&self, view: &View) -> bool {
        view.members_of(self.shard).any(|replica| replica.node == self.to)
    }

    fn is_made(&self, view: &View) -> bool {
        match self.kind {
            MoveKind::Replica => self.has_target(view),
            MoveKind::Primary => {
                let owned = view.shard(self.shard).and_then(|shard| view.owned(shard));
                owned.is_some_and(|(_, owner)| owner.node == self.to)
            }
        }
    }
}

/// Returns the status message of the shard's move or handover in progress.
fn busy(view: &View, shard: &Shard) -> Option<String> {
    let replicas = || view.replicas_of(shard.id);
    let moving = replicas().find_map(|replica| moves::in_progress(view, replica));
    let handing_over = is_handing_over(view, shard).then_some("the primary hands over");
    let stopping = replicas().any(|replica| is_still_hosted(view, replica));
    let other = handing_over.or(stopping.then_some("the old replica stops"));
    moving.or_else(|| Some(format!("{}: {}", view.path_of(shard), other?)))
}
