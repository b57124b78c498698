//! Operation that restarts the processes one by one, so that they run the installed version. That may also be an older one.
//!
//! For each process, in the order log nodes, control planes, snapshotters, data nodes:
//! 1. The status has no problem.
//! 2. A data node is drained, but keeps its replicas.
//! 3. The process stops, and systemd starts it again.
//! 4. It serves, with the right version, and is put back into service.
//!
//! Guarantees that at most one process is down by this operation, and that none is stopped while the status has a problem that the operator
//! has not accepted. The control plane restarts, too, so the parameters must stay readable for the versions before and after this one.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tenure_admin::{self as api, Finding};
use tenure_control_model::{Change, ClusterId, Expect, Lock, Node, NodePolicy, Process, Role, World, Write};
use tenure_types::{NodeId, NodeName, NodeRole, WallTime};

use super::drain_node::DrainNode;
use crate::service::{Answer, ApiError, Body, Call, Code, DRY_RUN, Decision, Reply, Request, Scope, Shape};
use crate::show;
use crate::status::problems;
use crate::text;
use crate::view::View;
use crate::workflow::{self, Progress, Run, Workflow};

/// Time without a restart before the next one, in which the status catches up.
const SETTLE: Duration = Duration::from_secs(3);

/// Time in which a stopped process has to report again, and in which a problem has to pass.
const PATIENCE: Duration = Duration::from_secs(60);

/// Time after which a data node restarts with the shards that have not left. A tenant can keep its own from doing so.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(3600);

pub(crate) const REQUEST: Request = Request {
    name: "upgrade",
    doc: "Restarts the processes one by one with the version that is installed on their machines.\n\n\
          Data nodes hand over first. The operation fails, and restarts nothing more, if a process does not come back or if a problem \
          lasts for a minute. Only for machines that `tenure init` and `tenure join` have set up.",
    options: &[DRY_RUN],
    body: Body::Optional(Shape::of::<api::Upgrade>()),
    replies: &[
        Reply::started::<api::Restarts>(),
        Reply::of::<api::Restarts>(200, "With `dry_run`, or if there is nothing to do."),
    ],
    run: |call| Box::pin(call.decide(|view| start(call, view))),
    ..Request::change(Role::Admin, Scope::Platform)
};

fn start(call: &Call, view: &View) -> Result<Decision, ApiError> {
    if let Some((running, _)) = workflow::running::<Upgrade>(view).next() {
        return Err(ApiError::in_progress(running));
    }
    let upgrade = Upgrade::plan(view, call.read()?)?;
    // A new version may change the database. Only this process knows of its backups.
    if let Some(problem) = call
        .service
        .shared
        .backups
        .borrow()
        .problem
        .as_ref()
        .filter(|_| !upgrade.accepts("NoBackups"))
    {
        let detail = format!("the database is not backed up: {problem}. To accept that, ignore NoBackups");
        return Err(ApiError::new(Code::Unhealthy, detail));
    }
    let operation = (!upgrade.left.is_empty()).then(|| workflow::new(view, None, &upgrade));
    let started = operation.as_ref().filter(|_| !call.is_dry_run());
    let body = api::Restarts {
        version: upgrade.version,
        processes: upgrade.left,
        operation: started.map(|operation| show::operation(view, operation)),
    };
    let answer = Answer::json(if started.is_some() { 202 } else { 200 }, &body)?;
    let writes = Vec::from_iter(operation.map(|operation| Write::PutOperation(operation, Expect::Absent)));
    Ok(Decision::new(Change { writes }, answer))
}

/// Whether an upgrade wants this start of a process to end.
pub(crate) fn is_ordered(world: &World, process: &Process) -> bool {
    let stopping = Phase::Stopping(process.report.started_at);
    let mut running = workflow::running::<Upgrade>(world);
    running.any(|(_, upgrade)| upgrade.phase == stopping && upgrade.left.first() == Some(&process.name))
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Upgrade {
    version: String,
    /// Reasons of accepted problems.
    ignore: Vec<String>,
    /// Data nodes, which no other operation may drain meanwhile.
    nodes: Vec<NodeId>,
    /// Processes that are not done. The phase is that of the first.
    left: Vec<String>,
    phase: Phase,
    /// Beginning of the phase.
    since: WallTime,
    /// Drain of the first process.
    drain: Option<DrainNode>,
    /// New starts of the processes that have come back.
    restarted: BTreeMap<String, WallTime>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
enum Phase {
    /// Waits until there is no problem.
    Checking,
    /// A data node hands over. Leads back to `Checking`, since that may take long.
    Draining,
    /// The process that began at this time has the order to stop. Ends when another one reports.
    Stopping(WallTime),
    /// The new process reads its data. Has no time limit while it reports.
    Starting,
}

/// Result of a pass that does not end the operation: what it waits for. An error says why it stops.
type Pass = Result<String, String>;

impl Workflow for Upgrade {
    const KIND: &'static str = "upgrade";
    const STEPS: &'static [&'static str] = &[
        "log nodes",
        "control planes",
        "snapshotters",
        "data nodes",
        "last check",
    ];

    fn locks(&self, _: Option<ClusterId>) -> Vec<Lock> {
        let nodes = self.nodes.iter().copied().map(Lock::node);
        nodes.chain([Lock(Self::KIND.to_owned())]).collect()
    }

    fn target(&self, _: &World, _: String) -> String {
        format!("the platform to {}", self.version)
    }

    fn advance(&self, run: &mut Run<'_>) -> Progress {
        let mut next = self.clone();
        let progress = match next.pass(run) {
            Ok(Some(detail)) => Progress::At(Self::STEPS[self.left.first().map_or(4, |name| rank(name))], detail),
            Ok(None) => {
                let message = format!("all processes run {}", self.version);
                run.event("upgraded", message.clone());
                Progress::Done(message)
            }
            Err(reason) => {
                next.undrain(run);
                run.event("upgrade-stopped", reason.clone());
                Progress::failed("trouble", reason)
            }
        };
        run.remember(&next);
        progress
    }

    /// A process that has its order may still restart.
    fn cancel(&self, view: &View) -> Result<Change, &'static str> {
        self.drain
            .as_ref()
            .map_or(Ok(Change::default()), |drain| drain.cancel(view))
    }
}

impl Upgrade {
    /// Decides which processes are restarted. Refuses what cannot succeed.
    fn plan(view: &View, asked: api::Upgrade) -> Result<Self, ApiError> {
        let not_installed = |detail: String| ApiError::new(Code::NotInstalled, detail);
        let mut all = Vec::from_iter(view.current_processes());
        all.sort_by_key(|row| (rank(&row.name), row.name.parse::<NodeName>().ok()));
        let first = all.iter().find(|row| !view.is_silent(row));
        let first = first.ok_or_else(|| not_installed("no process has reported yet".to_owned()))?;
        if let Some(row) = all.iter().find(|row| row.report.machine.is_none()) {
            let detail = format!(
                "{} was not set up by tenure init or tenure join, so nothing would start it again",
                row.name
            );
            return Err(not_installed(detail));
        }
        let installed = |row: &Process| {
            row.report
                .installed_version
                .clone()
                .unwrap_or_else(|| "no working program".to_owned())
        };
        let mut upgrade = Self {
            version: installed(first),
            ignore: asked.ignore,
            nodes: view.nodes.iter().map(|node| node.id).collect(),
            left: Vec::new(),
            phase: Phase::Checking,
            since: view.now,
            drain: None,
            restarted: BTreeMap::new(),
        };
        if let Some(problem) = upgrade.problem(view) {
            let detail = format!("{}. To accept that, ignore {}", describe(&problem), problem.reason);
            return Err(ApiError::new(Code::Unhealthy, detail));
        }
        // Only if the operator has accepted that some are down.
        all.retain(|row| !view.is_silent(row));
        if let Some(other) = all.iter().find(|row| !upgrade.is_installed(row)) {
            let (one, another) = (&all[0].report.hostname, &other.report.hostname);
            return Err(not_installed(format!(
                "{one} has {}, but {another} has {}",
                installed(all[0]),
                installed(other)
            )));
        }
        let outdated = all
            .iter()
            .filter(|row| asked.all || row.report.version != upgrade.version);
        upgrade.left = outdated.map(|row| row.name.clone()).collect();
        Ok(upgrade)
    }

    fn is_installed(&self, process: &Process) -> bool {
        process.report.installed_version.as_ref() == Some(&self.version)
    }

    /// Returns the first problem that is not accepted.
    fn problem(&self, view: &View) -> Option<Finding> {
        // Reasons begin with a capital letter, and names never do.
        let tenants = self.ignore.iter().filter_map(|name| Some(view.tenant_named(name)?.id));
        problems(view, &Vec::from_iter(tenants)).find(|problem| !self.accepts(&problem.reason))
    }

    fn accepts(&self, reason: &str) -> bool {
        reason == "VersionsDiffer" || self.ignore.iter().any(|accepted| accepted == reason)
    }

    /// Takes the next step. Returns what the operation waits for, `None` at its end, or the reason to stop.
    fn pass(&mut self, run: &mut Run<'_>) -> Result<Option<String>, String> {
        let view = run.view;
        let has_crashed =
            |(name, at): &(&String, &WallTime)| view.process(name).is_some_and(|row| row.report.started_at != **at);
        if let Some((name, _)) = self.restarted.iter().find(has_crashed) {
            return Err(format!("{name} has ended again after its restart"));
        }
        // The clients of the drained node may have no other one left.
        let is_other = |node: &&Node| self.left.first() != Some(&text::data_node(node.id));
        let is_lost = |node: &Node| node.policy == NodePolicy::Active && view.is_dead(node.id);
        if self.drain.is_some()
            && !self.accepts("DataNodeDown")
            && let Some(lost) = view.nodes.iter().filter(is_other).find(|node| is_lost(node))
        {
            return Err(format!("{} is down", text::data_node(lost.id)));
        }
        if self.phase == Phase::Checking
            && let Some(waiting) = self.check(view)?
        {
            return Ok(Some(waiting));
        }
        let Some(name) = self.left.first() else { return Ok(None) };
        let process = view.process(name).ok_or_else(|| format!("{name} is gone"))?;
        let waiting = match self.phase {
            Phase::Checking => self.begin(run, process),
            Phase::Draining => Ok(self.hand_over(run, process)),
            Phase::Stopping(started_at) => self.wait_for_start(view, process, started_at),
            Phase::Starting => self.wait_until_ready(run, process),
        };
        waiting.map(Some)
    }

    /// Returns what has to pass before the next restart.
    fn check(&self, view: &View) -> Result<Option<String>, String> {
        let waited = view.waited_since(self.since);
        if waited < SETTLE && self.drain.is_none() {
            return Ok(Some("checking the health".to_owned()));
        }
        match self.problem(view).as_ref().map(describe) {
            Some(problem) if waited > PATIENCE => Err(problem),
            problem => Ok(problem.map(|problem| format!("waiting, because {problem}"))),
        }
    }

    fn begin(&mut self, run: &mut Run<'_>, process: &Process) -> Pass {
        let (view, name) = (run.view, &process.name);
        if !self.is_installed(process) {
            return Err(format!(
                "{} is no longer installed on {}",
                self.version, process.report.hostname
            ));
        }
        let node = data_node(name).filter(|_| self.drain.is_none());
        if let Some((drain, change)) = node.and_then(|node| DrainNode::for_restart(view, node)) {
            change.writes.into_iter().for_each(|write| run.write(write));
            self.drain = Some(drain);
            self.enter(Phase::Draining, view);
            return Ok(format!("{name} hands over"));
        }
        self.enter(Phase::Stopping(process.report.started_at), view);
        Ok(format!("{name} restarts"))
    }

    fn hand_over(&mut self, run: &mut Run<'_>, Process { name, .. }: &Process) -> String {
        let node = data_node(name).and_then(|node| run.view.node(node));
        let sends_clients_away = node.is_some_and(|node| node.policy == NodePolicy::Drained);
        match self
            .drain
            .as_ref()
            .and_then(|drain| drain.empty(run, sends_clients_away))
        {
            Some(Progress::At(_, detail)) if run.view.waited_since(self.since) <= DRAIN_TIMEOUT => {
                format!("{name} hands over: {detail}")
            }
            Some(Progress::At(_, detail)) => {
                run.event(
                    "node-drained",
                    format!("{name} restarts after an hour of draining: {detail}"),
                );
                self.enter(Phase::Checking, run.view);
                format!("{name} keeps its last shards")
            }
            Some(Progress::Done(_) | Progress::Failed(_)) | None => {
                self.enter(Phase::Checking, run.view);
                format!("{name} has handed over")
            }
        }
    }

    fn wait_for_start(&mut self, view: &View, Process { name, report, .. }: &Process, before: WallTime) -> Pass {
        if report.started_at != before {
            if report.version != self.version {
                return Err(format!("{name} has come back with {}", report.version));
            }
            self.restarted.insert(name.clone(), report.started_at);
            self.enter(Phase::Starting, view);
        } else if view.waited_since(self.since) > PATIENCE {
            return Err(format!(
                "{name} has not come back: run tenure doctor on {}",
                report.hostname
            ));
        }
        Ok(format!("{name} restarts"))
    }

    fn wait_until_ready(&mut self, run: &mut Run<'_>, process: &Process) -> Pass {
        let Process { name, report, .. } = process;
        if run.view.is_silent(process) {
            return Err(format!(
                "{name} is silent after its restart: run tenure doctor on {}",
                report.hostname
            ));
        }
        if !report.is_ready {
            return Ok(format!("{name} starts"));
        }
        self.undrain(run);
        self.left.remove(0);
        self.enter(Phase::Checking, run.view);
        Ok(format!("{name} runs {}", self.version))
    }

    fn undrain(&mut self, run: &mut Run<'_>) {
        let undone = self.cancel(run.view).unwrap_or_default();
        undone.writes.into_iter().for_each(|write| run.write(write));
        self.drain = None;
    }

    fn enter(&mut self, phase: Phase, view: &View) {
        (self.phase, self.since) = (phase, view.now);
    }
}

/// Returns the number of the step in which a process is restarted.
fn rank(name: &str) -> usize {
    match name.parse::<NodeName>().map(|name| name.role) {
        Ok(NodeRole::Log) => 0,
        Err(_) => 1,
        Ok(NodeRole::Snapshot) => 2,
        Ok(NodeRole::Data) => 3,
    }
}

fn data_node(name: &str) -> Option<NodeId> {
    let name: NodeName = name.parse().ok()?;
    (name.role == NodeRole::Data).then_some(name.id)
}

fn describe(problem: &Finding) -> String {
    format!(
        "{}: {}",
        problem.subjects.first().map_or("", String::as_str),
        problem.message
    )
}

#[cfg(test)]
mod tests;
