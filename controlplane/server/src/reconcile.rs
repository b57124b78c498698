//! Reconcilers, one file each: compare the desired with the reported state and plan changes.
//! Each pass starts from the whole state and takes no other input, but skips clusters that are out of its `focus`. Of several control planes,
//! only the one with the `lease` reconciles; the others just read.
//! A reconciler may run twice: each write expects the revision that was read, and epochs are won in the log. While
//! the database or the log does not answer, only reconciliation stops. `turns` orders the changes of a pass.
//!
//! ```text
//!   cleanup   epochs   gateway   moves   ports   sleep   slots_crossed
//!   admission   snapshots   usage                                                   pure: View → changes
//!   certificates   expiry   generation   log_nodes   memory   presence   quarantine
//!   replace   snapshots   spread   upgrades   the driver of operations              with state between passes
//!   failover   forget   recovery   retired   streams                                with requests to the log or the database
//! ```

mod admission;
mod certificates;
mod cleanup;
mod epochs;
mod expiry;
mod failover;
mod forget;
mod gateway;
mod generation;
mod lease;
mod log_nodes;
mod memory;
mod ports;
mod presence;
mod quarantine;
mod recovery;
mod replace;
mod retired;
mod sleep;
mod slots_crossed;
mod snapshots;
mod spread;
mod streams;
#[cfg(test)]
mod tests;
mod turns;
mod upgrades;
mod usage;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use tenure_control_model::{Change, World, Write};
use tenure_control_store::StoreError;
use tenure_wire::control_v1::Engines;
use tokio::sync::watch;
use tracing::{debug, info, warn};

pub(crate) use self::failover::fence_after;
pub(crate) use self::lease::resign;
use self::turns::{Turns, expects_generation, is_only_events};
use crate::metrics::Reconciler;
use crate::operations::WORKFLOWS;
use crate::shared::Shared;
use crate::view::{Focus, View};
use crate::workflow::Driver;

/// Interval between passes without a wake-up. Changes wake the reconcilers, and so does `observe` while an operation
/// runs or an owner is silent.
const INTERVAL: Duration = Duration::from_secs(1);
/// Minimum pause between two passes.
const PAUSE_MIN: Duration = Duration::from_millis(20);
/// Interval between checks for changes by other control planes, which can't wake this one.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Pause after a pass that failed because of the database.
const PAUSE_WITHOUT_DATABASE: Duration = Duration::from_secs(1);
/// Maximum number of changes in one transaction.
const BATCH_CHANGES_MAX: usize = 128;

/// All reconcilers, and their state between two passes.
pub(crate) struct Reconcilers {
    shared: Shared,
    certificates: certificates::Certificates,
    /// Receives every state that was read, for the sessions of data nodes and snapshotters.
    world: watch::Sender<Option<Arc<World>>>,
    /// Receives the engines of all nodes, for the sessions of data nodes.
    engines: watch::Sender<Option<Engines>>,
    presence: presence::Presence,
    lease: lease::Lease,
    /// `None` while another control plane leads.
    leading: Option<Leading>,
}

/// State of the reconcilers that run only under the lease. Begins anew with each lease, as after a restart.
struct Leading {
    focus: Focus,
    spread: spread::Spread,
    memory: memory::Memory,
    recovery: recovery::Recovering,
    log_nodes: log_nodes::LogNodes,
    generation: generation::Generation,
    quarantine: quarantine::Quarantine,
    expiry: expiry::Expiry,
    replace: replace::Replace,
    retired: retired::Retired,
    streams: streams::Streams,
    snapshots: snapshots::Snapshots,
    upgrades: upgrades::Upgrades,
    failover: failover::Failover,
    driver: Driver,
    forget: forget::Forget,
    turns: Turns,
    /// Whether requests have changed the generation that the last pass expected. They wait while the next one plans.
    was_outrun: bool,
    /// Events that the database has not stored yet. The reconcilers that planned them do not plan them again.
    unwritten: Vec<Change>,
}

impl Reconcilers {
    pub(crate) fn new(
        shared: Shared,
        world: watch::Sender<Option<Arc<World>>>,
        engines: watch::Sender<Option<Engines>>,
    ) -> Self {
        Self {
            shared,
            certificates: certificates::Certificates::default(),
            world,
            engines,
            presence: presence::Presence::default(),
            lease: lease::Lease::default(),
            leading: None,
        }
    }

    /// Runs passes forever.
    pub(crate) async fn run(mut self) {
        let mut is_failing = false;
        loop {
            let reloads = self.shared.store.reloads();
            let pause = match self.pass().await {
                Ok(()) => {
                    if is_failing {
                        info!("the database answers again");
                    }
                    is_failing = false;
                    // Other control planes take a late renewal for a stall.
                    self.lease.due_in(self.shared.clock.boot()).unwrap_or(INTERVAL)
                }
                Err(error) => {
                    if !is_failing {
                        warn!(
                            error = crate::error_chain(&error),
                            "the database does not answer, so nothing is reconciled"
                        );
                    }
                    is_failing = true;
                    PAUSE_WITHOUT_DATABASE
                }
            };
            tokio::time::sleep(PAUSE_MIN).await;
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                () = self.shared.wake.notified(), if !is_failing => {}
                () = self.changed_by_others(reloads), if !is_failing => {}
            }
        }
    }

    /// Resolves when the store has read changes of another control plane, after it had done so this many times.
    async fn changed_by_others(&self, reloads: u64) {
        if self
            .world
            .borrow()
            .as_ref()
            .is_none_or(|world| world.control_planes.len() < 2)
        {
            return std::future::pending().await;
        }
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            if self.shared.store.world().await.is_err() || self.shared.store.reloads() != reloads {
                return;
            }
        }
    }

    /// Reads the world and runs every reconciler once.
    pub(crate) async fn pass(&mut self) -> Result<(), StoreError> {
        let passed = self.try_pass().await;
        if passed.is_err() {
            self.presence.reset();
            self.leading
                .iter_mut()
                .for_each(|leading| leading.focus = Focus::default());
        }
        passed
    }

    async fn try_pass(&mut self) -> Result<(), StoreError> {
        let shared = self.shared.clone();
        let (metrics, clock) = (&shared.metrics, &shared.clock);
        let read = async {
            self.lease.hold(&shared).await?;
            shared.view(Duration::ZERO).await
        };
        let mut view = metrics.time_reconciler(Reconciler::Read, clock, read).await?;
        view.silences = self.presence.silences(&view.nodes, view.boot);
        view.watching_for = self.presence.watching_for(view.boot);
        self.world.send_replace(Some(Arc::new(view.world.clone())));
        let leads = view.leader().is_some_and(|leader| leader.process == shared.process);
        metrics.update_state(&view, leads);
        let engines = Some(upgrades::engines(&view));
        self.engines
            .send_if_modified(|sent| std::mem::replace(sent, engines.clone()) != engines);
        if leads != self.leading.is_some() {
            info!(leads, "the lease to reconcile has changed hands");
            self.leading = leads.then(|| Leading::new(&shared));
        }
        let Some(leading) = &mut self.leading else {
            self.presence.forget_states();
            return Ok(());
        };
        view.turns = Arc::clone(&leading.turns.last);
        let view = leading.focus.next_until_quiet(&view);
        // First, because the replicas wait only a sixth of a lease for it.
        let failover = leading.failover.act(&shared, &view);
        metrics.time_reconciler(Reconciler::Failover, clock, failover).await?;
        let mut changes = self.certificates.plan(&view).into_iter().collect::<Vec<_>>();
        changes.extend(self.presence.plan(&view));
        let plan = leading.plan(&shared, &view, changes, &mut self.lease);
        metrics.time_reconciler(Reconciler::Plan, clock, plan).await?;
        let forget = leading.forget.act(&shared);
        metrics.time_reconciler(Reconciler::Forget, clock, forget).await
    }
}

impl Leading {
    fn new(shared: &Shared) -> Self {
        Self {
            driver: Driver::new(WORKFLOWS, Arc::clone(&shared.log), Arc::clone(&shared.wake)),
            focus: Focus::default(),
            spread: spread::Spread::default(),
            memory: memory::Memory::default(),
            recovery: recovery::Recovering::default(),
            log_nodes: log_nodes::LogNodes::default(),
            generation: generation::Generation::default(),
            quarantine: quarantine::Quarantine::default(),
            expiry: expiry::Expiry::default(),
            replace: replace::Replace::default(),
            retired: retired::Retired::default(),
            streams: streams::Streams::default(),
            snapshots: snapshots::Snapshots::default(),
            upgrades: upgrades::Upgrades::default(),
            failover: failover::Failover::default(),
            forget: forget::Forget::default(),
            turns: Turns::default(),
            was_outrun: false,
            unwritten: Vec::new(),
        }
    }

    /// Runs the reconcilers that only plan, and applies their changes after `planned`.
    async fn plan(
        &mut self,
        shared: &Shared,
        view: &View,
        planned: Vec<Change>,
        lease: &mut lease::Lease,
    ) -> Result<(), StoreError> {
        let (turns, was_outrun) = (Arc::clone(&self.turns.last), std::mem::take(&mut self.was_outrun));
        let mut changes = match was_outrun {
            true => self.write_first(shared, view, planned).await?,
            false => self.changes(shared, view, planned),
        };
        if self.generation.may_change(view) {
            self.retired.act(shared, view).await;
        }
        changes.append(&mut self.unwritten);
        let is_done = changes.is_empty() && !was_outrun;
        self.write_all(shared, changes, lease).await?;
        if self.was_outrun {
            self.turns.last = turns;
        }
        if !is_done {
            // The next steps depend on the state after these changes.
            shared.wake.notify_one();
        }
        self.recovery.act(shared, view).await
    }

    /// Plans while other writers wait, and writes the first change if it expects the generation. Returns those that don't.
    async fn write_first(
        &mut self,
        shared: &Shared,
        view: &View,
        planned: Vec<Change>,
    ) -> Result<Vec<Change>, StoreError> {
        let mut changes = planned;
        let mut plan = |world| {
            changes = self.changes(shared, &View { world, ..view.clone() }, std::mem::take(&mut changes));
            let first = changes.first().filter(|first| expects_generation(first)).cloned();
            first.unwrap_or_default().with(Write::ExpectLeader(shared.process))
        };
        let written = outcome(shared, shared.store.decide(&mut plan).await);
        changes.retain(|change| !expects_generation(change));
        if written.is_err() {
            self.unwritten.extend(changes.drain(..).filter(is_only_events));
        }
        written.map(|_| changes)
    }

    /// Returns the changes of the reconcilers that only plan, together with `planned`, in the order in which they are written.
    fn changes(&mut self, shared: &Shared, view: &View, planned: Vec<Change>) -> Vec<Change> {
        let plans: [fn(&View) -> Vec<Change>; 10] = [
            admission::plan,
            epochs::plan,
            crate::moves::plan,
            sleep::plan,
            snapshots::plan,
            cleanup::plan,
            gateway::plan,
            ports::plan,
            slots_crossed::plan,
            usage::plan,
        ];
        let mut changes = planned;
        changes.extend(plans.iter().flat_map(|plan| plan(view)));
        changes.extend(self.log_nodes.plan(view));
        changes.extend(self.generation.plan(view));
        changes.extend(self.quarantine.plan(view));
        changes.extend(self.expiry.plan(view));
        changes.extend(self.replace.plan(view));
        changes.extend(self.snapshots.plan(view));
        changes.extend(self.upgrades.plan(view));
        if self.generation.may_change(view) {
            self.streams.act(&shared.log, view);
            // First within its tenant, because writes may wait for it.
            changes.splice(..0, self.memory.plan(view, &shared.history));
            changes.extend(self.driver.plan(view));
            changes.extend(self.spread.plan(view));
            changes.extend(self.retired.plan(view));
        } else {
            // No operation runs: one in an older copy of the database might delete what is in use again.
            self.driver.pause();
            self.focus = Focus::default();
            changes.retain(|change| !change.changes_what_nodes_host());
        }
        self.turns.order(changes, view.boot)
    }

    /// Writes changes in few transactions, because the next pass waits for all of them. A batch that has a conflict is halved.
    async fn write_all(
        &mut self,
        shared: &Shared,
        changes: Vec<Change>,
        lease: &mut lease::Lease,
    ) -> Result<(), StoreError> {
        let runs = changes.chunk_by(|one, next| !expects_generation(one) && !expects_generation(next));
        let mut batches = VecDeque::from_iter(runs.flat_map(|run| run.chunks(BATCH_CHANGES_MAX)));
        while let Some(batch) = batches.pop_front() {
            let writes = Vec::from_iter(batch.iter().flat_map(|change| change.writes.iter().cloned()));
            let applied = async {
                // Thousands of changes take longer than the lease.
                if lease.is_due(shared.clock.boot()) {
                    lease.hold(shared).await?;
                }
                apply(shared, Change { writes }).await
            };
            match applied.await {
                Ok(true) if batch.iter().any(Change::changes_what_nodes_host) => {
                    batches.retain(|later| !later.iter().any(expects_generation));
                }
                Ok(false) if batch.len() > 1 => {
                    let (first, second) = batch.split_at(batch.len() / 2);
                    batches.push_front(second);
                    batches.push_front(first);
                }
                Ok(is_written) => self.was_outrun |= !is_written && batch.iter().any(expects_generation),
                Err(error) => {
                    // The next pass plans the others again.
                    let rest = std::iter::once(batch).chain(batches).flatten();
                    self.unwritten = rest.filter(|change| is_only_events(change)).cloned().collect();
                    return Err(error);
                }
            }
        }
        Ok(())
    }
}

/// Applies a change if this process still holds the lease.
async fn apply(shared: &Shared, change: Change) -> Result<bool, StoreError> {
    write(shared, change.with(Write::ExpectLeader(shared.process))).await
}

/// Applies a change. Returns `false` after a conflict with a concurrent change: the next pass plans again.
async fn write(shared: &Shared, change: Change) -> Result<bool, StoreError> {
    outcome(shared, shared.store.apply(change).await)
}

fn outcome(shared: &Shared, written: Result<u64, StoreError>) -> Result<bool, StoreError> {
    match written {
        Ok(_) => Ok(true),
        Err(error @ (StoreError::Conflict { .. } | StoreError::InUse { .. })) => {
            debug!(%error, "a concurrent change was faster, planning again");
            shared.wake.notify_one();
            Ok(false)
        }
        // `Full` does not occur: no reconciler adds rows that count against a limit.
        Err(error @ (StoreError::Full { .. } | StoreError::Unavailable { .. })) => Err(error),
    }
}
