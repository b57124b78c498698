//! Operations and their locks.

use serde::{Deserialize, Serialize};
use tenure_control_model::{
    Expect, Lock, Operation, OperationError, OperationId, OperationState, Step, StepState, TenantKey,
};
use tenure_types::WallTime;

use crate::column::{List, word_columns};
use crate::sql::{Row, SqlError, Transaction, Value, insert_or_update, put as put_one, read, read_one, values};
use crate::{FORGET_ROWS_MAX, Page, StoreError};

macro_rules! select {
    ($rest:literal) => {
        concat!(
            "
SELECT
    id,
    tenant,
    cluster,
    kind,
    parameters,
    target,
    locks,
    state,
    steps,
    error_code,
    error_detail,
    created_at,
    finished_at,
    revision
FROM operations
",
            $rest
        )
    };
}

const BY_ID: &str = select!("WHERE id = $1");

const UNFINISHED: &str = select!(
    "WHERE state IN ('pending', 'running')
ORDER BY id"
);

const PAGE: &str = select!(
    "WHERE id < $1
ORDER BY id DESC
LIMIT $2"
);

const PAGE_OF_TENANT: &str = select!(
    "WHERE tenant = $1 AND id < $2
ORDER BY id DESC
LIMIT $3"
);

const UNFINISHED_OF_TENANT: &str = "
SELECT id
FROM operations
WHERE tenant = $1 AND state IN ('pending', 'running')
LIMIT 1";

const INSERT: &str = "
INSERT INTO operations (
    id,
    tenant,
    cluster,
    kind,
    parameters,
    target,
    locks,
    state,
    steps,
    error_code,
    error_detail,
    created_at,
    finished_at,
    revision
)
VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, 1)";

const UPDATE: &str = "
UPDATE operations
SET
    tenant = $2,
    cluster = $3,
    kind = $4,
    parameters = $5,
    target = $6,
    locks = $7,
    state = $8,
    steps = $9,
    error_code = $10,
    error_detail = $11,
    created_at = $12,
    finished_at = $13,
    revision = revision + 1
WHERE id = $1 AND revision = $14";

const LOCK: &str = "
INSERT INTO locks (
    name,
    operation
)
VALUES ($1, $2)";

const UNLOCK: &str = "
DELETE FROM locks
WHERE operation = $1";

const FORGET: &str = "
DELETE FROM operations
WHERE id IN (
    SELECT id
    FROM operations
    WHERE state IN ('succeeded', 'failed') AND finished_at < $1
    ORDER BY finished_at
    LIMIT $2
)";

pub(crate) async fn by_id(sql: &mut dyn Transaction, id: OperationId) -> Result<Option<Operation>, StoreError> {
    read_one(&sql.rows(BY_ID, values![id]).await?, operation)
}

/// Returns the unfinished operations, ordered by id.
pub(crate) async fn unfinished(sql: &mut dyn Transaction) -> Result<Vec<Operation>, StoreError> {
    read(&sql.rows(UNFINISHED, values![]).await?, operation)
}

/// Returns a page of operations, newest first.
pub(crate) async fn page(
    sql: &mut dyn Transaction,
    tenant: Option<TenantKey>,
    page: &Page,
) -> Result<Vec<Operation>, StoreError> {
    let rows = match tenant {
        Some(tenant) => {
            let values = values![tenant, page.before(), page.rows_max];
            sql.rows(PAGE_OF_TENANT, values).await?
        }
        None => sql.rows(PAGE, values![page.before(), page.rows_max]).await?,
    };
    read(&rows, operation)
}

/// Returns whether the tenant has unfinished operations.
pub(crate) async fn has_unfinished(sql: &mut dyn Transaction, tenant: TenantKey) -> Result<bool, StoreError> {
    Ok(!sql.rows(UNFINISHED_OF_TENANT, values![tenant]).await?.is_empty())
}

pub(crate) async fn put(sql: &mut dyn Transaction, operation: &Operation, expect: Expect) -> Result<(), StoreError> {
    let written = insert_or_update(sql, INSERT, UPDATE, columns(operation), expect).await;
    put_one(written, || format!("operation {}", operation.id))?;
    sql.change(UNLOCK, values![operation.id]).await?;
    for Lock(name) in operation.locks.iter().filter(|_| !operation.state.is_over()) {
        let locked = sql.change(LOCK, values![name.as_str(), operation.id]).await;
        put_one(locked, || format!("lock {name}"))?;
    }
    Ok(())
}

/// Deletes finished operations.
pub(crate) async fn forget(sql: &mut dyn Transaction, before: WallTime) -> Result<(), StoreError> {
    sql.change(FORGET, values![before, FORGET_ROWS_MAX]).await?;
    Ok(())
}

word_columns! {
    OperationState {
        Pending => "pending",
        Running => "running",
        Succeeded => "succeeded",
        Failed => "failed",
    }
}

#[derive(Serialize, Deserialize)]
struct StoredStep {
    name: String,
    state: StoredStepState,
    detail: String,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum StoredStepState {
    Pending,
    Running,
    Done,
    Failed,
}

impl StoredStep {
    fn of(step: &Step) -> Self {
        Self {
            name: step.name.clone(),
            state: match step.state {
                StepState::Pending => StoredStepState::Pending,
                StepState::Running => StoredStepState::Running,
                StepState::Done => StoredStepState::Done,
                StepState::Failed => StoredStepState::Failed,
            },
            detail: step.detail.clone(),
        }
    }

    fn step(self) -> Step {
        Step {
            name: self.name,
            state: match self.state {
                StoredStepState::Pending => StepState::Pending,
                StoredStepState::Running => StepState::Running,
                StoredStepState::Done => StepState::Done,
                StoredStepState::Failed => StepState::Failed,
            },
            detail: self.detail,
        }
    }
}

fn columns(operation: &Operation) -> Vec<Value> {
    let error = operation.error.as_ref();
    values![
        operation.id,
        operation.tenant,
        operation.cluster,
        operation.kind.as_str(),
        operation.parameters.as_str(),
        operation.target.as_str(),
        List(operation.locks.iter().map(|lock| lock.0.clone()).collect()),
        operation.state,
        List(operation.steps.iter().map(StoredStep::of).collect()),
        error.map(|error| error.code.as_str()),
        error.map(|error| error.detail.as_str()),
        operation.created_at,
        operation.finished_at,
    ]
}

fn operation(row: &Row) -> Result<Operation, SqlError> {
    let (List(steps), List(locks)) = (row.get("steps")?, row.get("locks")?);
    Ok(Operation {
        id: row.get("id")?,
        tenant: row.get("tenant")?,
        cluster: row.get("cluster")?,
        kind: row.get("kind")?,
        parameters: row.get("parameters")?,
        target: row.get("target")?,
        locks: locks.into_iter().map(Lock).collect(),
        state: row.get("state")?,
        steps: steps.into_iter().map(StoredStep::step).collect(),
        error: error(row)?,
        created_at: row.get("created_at")?,
        finished_at: row.get("finished_at")?,
        revision: row.get("revision")?,
    })
}

/// Reads the error. The schema guarantees that its two columns are NULL together.
fn error(row: &Row) -> Result<Option<OperationError>, SqlError> {
    let Some(code) = row.get("error_code")? else {
        return Ok(None);
    };
    let detail = row.get("error_detail")?;
    Ok(Some(OperationError { code, detail }))
}
