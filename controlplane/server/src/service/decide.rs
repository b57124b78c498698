//! Plans a change and writes it: the only way in which a request changes the database.
//! A plan that depends on the desired states is completed while other writers wait, so such plans never conflict. One whose own rows were
//! changed concurrently is repeated, at most 8 times. The rows and the stored response are written in one transaction.

use tenure_admin::{ClusterChange, Move, Moves};
use tenure_control_model::{Change, ClusterId, Expect, Operation, World, Write, check_ports};
use tenure_control_store::StoreError;

use super::{Answer, ApiError, Call, Code, DRY_RUN};
use crate::show;
use crate::view::View;

/// Maximum number of attempts to plan and write a change.
const ATTEMPTS_MAX: usize = 8;

/// Planned change, and its response.
#[derive(Debug)]
pub(crate) struct Decision {
    /// Rows to write. Empty if nothing changes.
    pub(crate) change: Change,
    /// Response after the change was written.
    pub(crate) answer: Answer,
}

impl Decision {
    pub(crate) fn new(change: impl Into<Change>, answer: Answer) -> Self {
        let change = change.into();
        Self { change, answer }
    }

    /// Returns the decision to make a change and to start an operation on a cluster.
    pub(crate) fn start(view: &View, change: Change, operation: &Operation) -> Result<Self, ApiError> {
        let cluster = operation.cluster.ok_or_else(ApiError::internal)?;
        let change = change.with(Write::PutOperation(operation.clone(), Expect::Absent));
        Self::of_cluster(view, change, cluster, Some(operation))
    }

    /// Returns a decision whose response shows a cluster after the change. Its status is 202 if there is an operation to wait for.
    /// Refuses a change that takes more ports than the tenant may have.
    pub(crate) fn of_cluster(
        view: &View,
        change: Change,
        id: ClusterId,
        operation: Option<&Operation>,
    ) -> Result<Self, ApiError> {
        let (before, view) = (view, &view.after(&change));
        let cluster = view.cluster(id).ok_or_else(ApiError::internal)?;
        let tenant = view.tenant(cluster.tenant).ok_or_else(ApiError::internal)?;
        check_ports(before, view, tenant)
            .map_err(|exceeded| ApiError::new(Code::QuotaExceeded, exceeded.to_string()))?;
        let mut body = ClusterChange {
            cluster: show::cluster(view, cluster),
            operation: operation.map(|operation| show::operation(view, operation)),
            shards: show::shards(view, cluster),
        };
        let answer =
            Answer::json(if operation.is_some() { 202 } else { 200 }, &body)?.if_large_remembered_as(|| {
                body.shards.clear();
                body.cluster.users.clear();
                body.cluster.client_certificates = None;
                body
            })?;
        Ok(Self { change, answer })
    }
}

impl Call {
    /// Plans a change from the current view, and writes it. A dry run only plans, and has the status 200.
    pub(crate) async fn decide(
        &self,
        plan: impl Fn(&View) -> Result<Decision, ApiError> + Send + Sync,
    ) -> Result<Answer, ApiError> {
        if self.is_dry_run() {
            let Decision { change, answer } = plan(&self.view)?;
            check_locks(&self.view, &change)?;
            return Ok(answer.with_status(200));
        }
        // Other requests have no row in the audit log.
        if !self.request.is_change {
            return Err(ApiError::internal());
        }
        let shared = &self.service.shared;
        for _ in 0..ATTEMPTS_MAX {
            let view = self.service.view().await?;
            let Decision { mut change, answer } = self.checked(&view, plan(&view)?)?;
            let mut outcome = Ok(answer);
            let written = match change.writes.first() {
                None => return outcome,
                Some(Write::ExpectGeneration(_)) => {
                    let mut current = |world: World| {
                        if world.generation != view.generation {
                            let view = shared.view_of(world, view.watching_for);
                            (change, outcome) = match plan(&view).and_then(|planned| self.checked(&view, planned)) {
                                Ok(Decision { change, answer }) => (change, Ok(answer)),
                                Err(error) => (Change::default(), Err(error)),
                            };
                        }
                        std::mem::take(&mut change)
                    };
                    self.store().decide(&mut current).await
                }
                Some(_) => self.store().apply(change).await,
            };
            match written {
                Ok(_) => {
                    shared.wake.notify_one();
                    return outcome;
                }
                Err(StoreError::Conflict { .. }) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Err(ApiError::conflict())
    }

    /// Checks that a decision may be written, and adds what it expects of the database.
    fn checked(&self, view: &View, mut decision: Decision) -> Result<Decision, ApiError> {
        let Decision { change, answer } = &mut decision;
        if change.writes.is_empty() {
            return Ok(decision);
        }
        check_locks(view, change)?;
        let has = |is_it: fn(&Write) -> bool| change.writes.iter().any(is_it);
        // A change that only starts an operation counts too: it was planned from the desired state, and will change it.
        let concerns_nodes = has(|write| matches!(write, Write::PutOperation(..))) || change.changes_what_nodes_host();
        if concerns_nodes || has(|write| matches!(write, Write::PutTenant(..) | Write::DeleteTenant(..))) {
            check_current(view, change)?;
        }
        if concerns_nodes {
            change.writes.insert(0, Write::ExpectGeneration(view.generation));
        }
        let remember = self.input.idempotency.as_ref().map(|key| key.remember(self, answer));
        change.writes.extend(remember);
        Ok(decision)
    }

    /// Returns the decision to make a change and to start an operation that makes these moves.
    pub(crate) fn start_moves(
        &self,
        view: &View,
        mut change: Change,
        moves: Vec<Move>,
        is_complete: bool,
        operation: Option<Operation>,
    ) -> Result<Decision, ApiError> {
        let started = operation.as_ref().filter(|_| !self.is_dry_run());
        let body = Moves {
            moves,
            is_complete,
            operation: started.map(|operation| show::operation(view, operation)),
        };
        let answer = Answer::json(if started.is_some() { 202 } else { 200 }, &body)?;
        change
            .writes
            .extend(operation.map(|operation| Write::PutOperation(operation, Expect::Absent)));
        Ok(Decision { change, answer })
    }

    /// Whether the request has the option [`DRY_RUN`].
    pub(crate) fn is_dry_run(&self) -> bool {
        self.get(DRY_RUN.0) == Some("true")
    }
}

/// Checks that the database lacks nothing that nodes host.
fn check_current(view: &View, change: &Change) -> Result<(), ApiError> {
    let detail = if let Some(ahead) = view.outrun_by() {
        return Err(ApiError::database_behind(ahead, view.generation));
    } else if view.recovery.is_some() {
        "the control plane was recovered from a backup, and is learning from the data nodes what is newer: try again; if this lasts, the \
         events of the kind recovery-waiting tell the operator what is missing"
    } else if let Some(doubt) = view.doubt().filter(|_| change.changes_what_nodes_host()) {
        doubt
    } else {
        return Ok(());
    };
    Err(ApiError::new(Code::DatabaseBehind, detail))
}

/// Checks that the locks of new operations are free, or that the change ends their holders. The store refuses a race.
fn check_locks(view: &View, change: &Change) -> Result<(), ApiError> {
    let operations = change.writes.iter().filter_map(|write| {
        let Write::PutOperation(operation, _) = write else {
            return None;
        };
        Some(operation)
    });
    let locks = operations.clone().flat_map(|operation| &operation.locks);
    let mut holders = locks.filter_map(|lock| view.holder_of(lock));
    match holders.find(|holder| operations.clone().all(|written| written.id != holder.id)) {
        Some(holder) => Err(ApiError::in_progress(holder)),
        None => Ok(()),
    }
}
