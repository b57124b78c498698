//! Requests about operations of any kind: list, get, wait and cancel.

use std::time::Duration;

use tenure_admin as api;
use tenure_control_model::{Operation, OperationId, Role};

use super::records::TENANT;
use crate::operations::WORKFLOWS;
use crate::service::concurrency::WAITING_PER_CALLER_MAX;
use crate::service::rate::{Caller, too_many};
use crate::service::{
    Answer, ApiError, Argument, Call, Code, Decision, Form, PAGE_SIZE, PAGE_TOKEN, Paging, Reply, Request, Scope,
};
use crate::view::View;
use crate::{show, workflow};

/// Maximum time that a request waits.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// Interval between reads of an operation that is waited for.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

const WAIT: Argument = Argument(
    "wait",
    Form::Pattern("^[0-9]+s$"),
    "Time to wait for the end, such as `30s`. At most `60s`.",
);

pub(crate) const LIST: Request = Request {
    name: "list_operations",
    doc: "Lists operations, newest first, including finished ones.\n\n\
          A key of a tenant sees only the operations of that tenant.",
    options: &[TENANT, PAGE_SIZE, PAGE_TOKEN],
    replies: &[Reply::page::<api::Operation>()],
    run: |call| Box::pin(list(call)),
    ..Request::read(Role::Viewer, Scope::Caller)
};

async fn list(call: &Call) -> Result<Answer, ApiError> {
    let paging = Paging::read(call, |key| key.parse::<OperationId>().is_ok())?;
    let rows = call
        .store()
        .operations(call.tenant_asked_for()?, &paging.page())
        .await?;
    paging.answer(&rows, |row| row.id.to_string(), |row| show::operation(&call.view, row))
}

pub(crate) const GET: Request = Request {
    name: "get_operation",
    doc: "Gets an operation.\n\n\
          With `wait` the response is sent when the operation has finished, or when the time has passed.",
    options: &[WAIT],
    replies: &[Reply::current::<api::Operation>()],
    run: |call| Box::pin(get(call)),
    ..Request::read(Role::Viewer, Scope::Caller)
};

async fn get(call: &Call) -> Result<Answer, ApiError> {
    let wait = call.get(WAIT.0).map_or(Ok(Duration::ZERO), wait_of)?;
    let mut operation = find(call).await?;
    if !operation.state.is_over() && !wait.is_zero() {
        let of_caller = call
            .service
            .waiting_callers
            .acquire(Caller::of(&call.key), WAITING_PER_CALLER_MAX);
        let _of_caller = of_caller.ok_or_else(too_many_wait)?;
        // Without a free permit the response is sent at once, and the client asks again.
        if let Ok(_permit) = call.service.waiting.try_acquire() {
            let _ = tokio::time::timeout(wait, until_over(call, operation.id)).await;
            operation = find(call).await?;
        }
    }
    Answer::ok(&show::operation(&call.service.view().await?, &operation))
}

pub(crate) const CANCEL: Request = Request {
    name: "cancel_operation",
    doc: "Cancels an operation.\n\n\
          It fails with the code `cancelled`, and no longer blocks other operations. What it has done so far stays. An \
          operation that has ended is returned as it is.",
    replies: &[Reply::of::<api::Operation>(200, "The operation has ended.")],
    run: |call| Box::pin(cancel(call)),
    ..Request::change(Role::Operator, Scope::Caller)
};

async fn cancel(call: &Call) -> Result<Answer, ApiError> {
    call.read_nothing()?;
    let id = find(call).await?.id;
    let plan = |view: &View| {
        let operation = view.operation(id).ok_or_else(ApiError::conflict)?;
        let (ended, change) = workflow::cancel(WORKFLOWS, view, operation).map_err(|instead| {
            let detail = format!(
                "{} of {} cannot be cancelled: {instead}",
                operation.kind, operation.target
            );
            ApiError::new(Code::NotCancellable, detail)
        })?;
        Ok(Decision::new(change, Answer::ok(&show::operation(view, &ended))?))
    };
    let outcome = call.decide(plan).await;
    // The view has no operations that have ended, before this request or during it.
    let operation = find(call).await?;
    match outcome {
        Err(_) if operation.state.is_over() => Answer::ok(&show::operation(&call.view, &operation)),
        outcome => outcome,
    }
}

async fn find(call: &Call) -> Result<Operation, ApiError> {
    let text = call.name("id")?;
    let missing = || ApiError::not_found("operation", text);
    let operation = call.store().operation(text.parse().map_err(|_| missing())?).await?;
    let is_visible = |operation: &Operation| call.key.tenant.is_none() || call.key.tenant == operation.tenant;
    operation.filter(is_visible).ok_or_else(missing)
}

/// Returns when the operation has finished. Also if the database does not answer, which the next read reports.
async fn until_over(call: &Call, id: OperationId) {
    loop {
        // `shared.wake` is not used: it wakes only one task, which has to be a reconciler.
        tokio::time::sleep(POLL_INTERVAL).await;
        match call.store().operation(id).await {
            Ok(Some(operation)) if !operation.state.is_over() => {}
            Ok(_) | Err(_) => return,
        }
    }
}

fn too_many_wait() -> ApiError {
    let who = format!("{WAITING_PER_CALLER_MAX} requests of this caller wait for operations already");
    too_many(Duration::ZERO, &who)
}

fn wait_of(text: &str) -> Result<Duration, ApiError> {
    let digits = text.strip_suffix('s').filter(|digits| !digits.is_empty());
    let seconds = digits.filter(|digits| digits.bytes().all(|byte| byte.is_ascii_digit()));
    let seconds: Option<u64> = seconds.map(|digits| digits.parse().unwrap_or(u64::MAX));
    seconds
        .map(|seconds| Duration::from_secs(seconds).min(WAIT_MAX))
        .ok_or_else(|| ApiError::invalid_field("wait", "a whole number of seconds, such as 30s"))
}
