//! Driver: advances and cancels operations of every kind.
//! Guarantees that a pass never waits for the log: slow work is a task, which ends with its operation. An operation of an unknown kind
//! is left as it is, because a newer control plane has started it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tenure_control_model::{Change, Cluster, Operation, OperationId, Write};
use tenure_log::Log;
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;

use super::{Progress, Workflow, of, parameters};
use crate::view::View;

/// Driver of all operations, with their tasks.
pub(crate) struct Driver {
    kinds: &'static [Kind],
    log: Arc<dyn Log>,
    wake: Arc<Notify>,
    tasks: BTreeMap<OperationId, Task>,
}

/// Workflow without its type. Both functions return `None` for operations of other kinds.
pub(crate) struct Kind {
    advance: fn(&mut Run<'_>) -> Option<Progress>,
    cancel: fn(&View, &Operation) -> Option<Cancellation>,
}

type Cancellation = Result<Change, &'static str>;

/// One operation in one pass.
pub(crate) struct Run<'a> {
    pub(crate) view: &'a View,
    pub(crate) operation: &'a Operation,
    driver: &'a mut Driver,
    writes: Vec<Write>,
    /// New parameters of the operation.
    parameters: Option<String>,
}

/// Work of one step that takes longer than a pass.
struct Task {
    step: &'static str,
    progress: watch::Receiver<Progress>,
    handle: JoinHandle<()>,
}

impl Driver {
    /// Returns a driver for these kinds. `wake` is notified at the end of each task.
    pub(crate) fn new(kinds: &'static [Kind], log: Arc<dyn Log>, wake: Arc<Notify>) -> Self {
        let tasks = BTreeMap::new();
        Self {
            kinds,
            log,
            wake,
            tasks,
        }
    }

    /// Returns one change for each operation that makes progress.
    pub(crate) fn plan(&mut self, view: &View) -> Vec<Change> {
        self.tasks.retain(|id, _| view.operation(*id).is_some());
        Vec::from_iter(
            view.operations
                .iter()
                .filter_map(|operation| self.advance(view, operation)),
        )
    }

    /// Aborts all tasks. The next plan starts them again.
    pub(crate) fn pause(&mut self) {
        self.tasks.clear();
    }

    fn advance(&mut self, view: &View, operation: &Operation) -> Option<Change> {
        let kinds = self.kinds;
        let mut run = Run {
            view,
            operation,
            driver: self,
            writes: Vec::new(),
            parameters: None,
        };
        let progress = kinds.iter().find_map(|kind| (kind.advance)(&mut run))?;
        let mut next = progress.of(operation, view.now);
        next.parameters = run.parameters.unwrap_or(next.parameters);
        // Also written if only other rows change: they must not if the operation was cancelled meanwhile.
        let is_changed = next != *operation || !run.writes.is_empty();
        let writes = std::iter::once(Write::operation(next)).chain(run.writes).collect();
        is_changed.then_some(Change { writes })
    }
}

/// Returns a cancelled operation with the change that ends it, or what to do instead.
pub(crate) fn cancel(kinds: &[Kind], view: &View, operation: &Operation) -> Result<(Operation, Change), &'static str> {
    let undone = kinds.iter().find_map(|kind| (kind.cancel)(view, operation));
    let undone = undone.unwrap_or(Err("upgrade the control plane, which does not know this kind"))?;
    let ended = Progress::failed("cancelled", "the operation was cancelled").of(operation, view.now);
    let message = format!("{} of {} was cancelled", operation.kind, operation.target);
    let event = view.event(
        "operation-cancelled",
        operation.cluster.and_then(|id| view.cluster(id)),
        message,
    );
    Ok((
        ended.clone(),
        undone.with(Write::operation(ended)).with(Write::AddEvent(event)),
    ))
}

impl Kind {
    pub(crate) const fn of<W: Workflow>() -> Self {
        Self {
            advance: |run| Some(of::<W>(run.operation)?.advance(run)),
            cancel: |view, operation| Some(of::<W>(operation)?.cancel(view)),
        }
    }
}

impl<'a> Run<'a> {
    /// Returns the cluster of the operation, unless it was deleted.
    pub(crate) fn cluster(&self) -> Option<&'a Cluster> {
        self.view.cluster(self.operation.cluster?)
    }

    /// Whether the operation has taken longer than this. Only time in which this process was watching counts.
    pub(crate) fn is_late(&self, timeout: Duration) -> bool {
        self.view.waited_since(self.operation.created_at) > timeout
    }

    /// Adds a write to the transaction that stores the progress.
    pub(crate) fn write(&mut self, write: Write) {
        self.writes.push(write);
    }

    /// Replaces the parameters of the operation, for a fact that later views won't show.
    pub(crate) fn remember(&mut self, workflow: &impl Workflow) {
        self.parameters = Some(parameters(workflow));
    }

    /// Whether the operation has this step. Its request may have left it out.
    pub(crate) fn has_step(&self, name: &str) -> bool {
        self.operation.steps.iter().any(|step| step.name == name)
    }

    /// Adds an event about the cluster of the operation.
    pub(crate) fn event(&mut self, kind: &str, message: String) {
        self.write(Write::AddEvent(self.view.event(kind, self.cluster(), message)));
    }

    /// Returns the progress of the task of a step, and starts it if it has none. `start` gets the log, and a sender for its progress.
    /// After a restart of this process the task is started again, so it has to be idempotent.
    pub(crate) fn task<F>(
        &mut self,
        step: &'static str,
        start: impl FnOnce(Arc<dyn Log>, watch::Sender<Progress>) -> F,
    ) -> Progress
    where
        F: Future<Output = Progress> + Send + 'static,
    {
        let Driver { log, wake, tasks, .. } = &mut *self.driver;
        if let Some(task) = tasks.get(&self.operation.id).filter(|task| task.step == step) {
            return task.progress();
        }
        let starting = Progress::At(step, "starting".to_owned());
        let (sender, progress) = watch::channel(starting.clone());
        let (work, wake) = (start(Arc::clone(log), sender.clone()), Arc::clone(wake));
        let handle = tokio::spawn(async move {
            sender.send_replace(work.await);
            wake.notify_one();
        });
        tasks.insert(self.operation.id, Task { step, progress, handle });
        starting
    }
}

impl Task {
    fn progress(&self) -> Progress {
        // Read first: a task sends its result before it finishes.
        let is_finished = self.handle.is_finished();
        let progress = self.progress.borrow().clone();
        if is_finished && matches!(progress, Progress::At(..)) {
            return Progress::failed("defect", "a step panicked: see the log of the control plane");
        }
        progress
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.handle.abort();
    }
}
