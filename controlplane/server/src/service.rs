//! Service: carries out the requests of operators and tenants, whatever protocol they arrived by.
//! Guarantees that a handler sees only authorized requests, that a change is in the audit log before it begins, and that it is carried
//! out once for its idempotency key. All but long polls continue when their caller disconnects. Statuses are the numbers of HTTP, as in the audit
//! log; nothing else here knows HTTP. `requests` and `operations` have the handlers, and `rest` translates.
//!
//! ```text
//!   key ─▶ role ─▶ rate ─▶ tenant ─▶ input ─▶ permit ─▶ audit row ─▶ repeated? ─▶ handler ─▶ decide ─▶ audit outcome
//!                                                       └─── changes only ──┘                └── changes only ──┘
//! ```

mod answer;
mod audit;
mod auth;
pub(crate) mod body;
mod call;
pub(crate) mod concurrency;
mod decide;
mod error;
pub(crate) mod formats;
mod idempotency;
mod paging;
pub(crate) mod rate;
mod request;
mod schema;
pub(crate) mod sign_in;
mod thread_time;
mod token;

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use tenure_control_model::{ApiKey, OperationId, Tenant, World};
use tenure_lobby::Network;
use tenure_types::BootTime;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep};
use tracing::error;

pub(crate) use self::answer::Answer;
use self::audit::Audit;
pub(crate) use self::audit::truncated;
pub(crate) use self::call::{Call, Input};
use self::concurrency::{
    CallerPermit, CallerPermits, InTurns, MODULES_PER_CALLER_MAX, RUNNING_PER_TENANT_MAX, acquire,
};
pub(crate) use self::decide::Decision;
pub(crate) use self::error::{ApiError, Code, limit_reached};
pub(crate) use self::idempotency::IdempotencyKey;
pub(crate) use self::paging::{PAGE_SIZE, PAGE_TOKEN, PAGED, Paging};
use self::rate::{Account, Caller, Class, too_many};
pub(crate) use self::request::{Argument, Body, DRY_RUN, Form, IF_MATCH, Reply, Request, Schemas, Scope, Shape};
use self::thread_time::ThreadTime;
pub use self::token::{ParseTokenError, Token};
use crate::shared::Shared;
use crate::view::{CATCH_UP_MAX, View};

/// Maximum number of requests that wait for the end of an operation. Each reads the database five times a second.
pub(crate) const WAITING_MAX: usize = 256;

/// Maximum number of concurrent changes. Others wait.
pub(crate) const CHANGES_MAX: usize = 32;

/// Maximum number of concurrent plugin checks. Each takes a processor and some memory.
pub(crate) const CHECKS_MAX: usize = 2;

/// Maximum number of plugin modules in memory. Each takes a few times 4 MiB.
pub(crate) const MODULES_MAX: usize = 8;

/// Maximum number of connections to clusters. Each takes a few times the size of its replies.
const CONNECTIONS_MAX: usize = 64;

/// Maximum number of keys that are looked up at the same time, and the timeout for that permit.
const AUTHENTICATING_MAX: usize = 2;
const AUTHENTICATING_TIMEOUT: Duration = Duration::from_secs(10);

/// Processor time that other threads take to read a byte of an answer from the database, and to send it.
const SENDING_PER_BYTE: Duration = Duration::from_nanos(4);

/// Timeout for a permit to run a request.
const PERMIT_TIMEOUT: Duration = Duration::from_secs(2);

/// State that all requests share.
#[derive(Debug)]
pub(crate) struct Service {
    pub(crate) shared: Shared,
    pub(crate) limits: rate::Limits,
    /// Permits to wait for the end of an operation.
    pub(crate) waiting: Semaphore,
    /// Number of these permits per caller.
    pub(crate) waiting_callers: CallerPermits,
    /// Running requests of each tenant.
    pub(crate) running_callers: CallerPermits,
    pub(crate) thread_time: ThreadTime,
    /// Permits to look up a key. Anybody can ask for that, and the reconcilers need the other connections to the database.
    authenticating: InTurns<Option<Network>>,
    /// Permits for changes.
    pub(crate) changes: Semaphore,
    /// Permit to add up usage. That can take seconds, in which the reconcilers need the other connections to the database.
    pub(crate) summing: InTurns<Caller>,
    /// Permits for plugin checks.
    pub(crate) checks: Semaphore,
    /// Permits to hold a plugin module in memory.
    pub(crate) modules: Semaphore,
    /// Number of these permits per caller.
    pub(crate) pushing_callers: CallerPermits,
    /// Connections of each tenant to its clusters.
    pub(crate) connecting_callers: CallerPermits,
    /// Permits for these connections.
    pub(crate) connections: Semaphore,
    /// Time since which data nodes and snapshotters can report.
    started_at: BootTime,
    /// End of the wait for their first reports.
    reports_due: Instant,
}

/// Properties of a request that are known before its input is read.
#[derive(Debug)]
pub(crate) struct Origin {
    /// Address of the caller.
    pub(crate) source: String,
    /// Name of the tenant whose resource the request names.
    pub(crate) tenant: Option<String>,
    /// Operation that the request names. The audit log of its tenant shows the request.
    pub(crate) operation: Option<OperationId>,
    /// Method and path for the audit log.
    pub(crate) method: String,
    pub(crate) path: String,
}

/// Request that has a valid key and is within its rate limits.
pub(crate) struct Admitted {
    service: Arc<Service>,
    request: &'static Request,
    key: ApiKey,
}

impl Service {
    pub(crate) fn new(shared: Shared) -> Arc<Self> {
        Arc::new(Self {
            limits: rate::Limits::new(&shared.clock, shared.options.requests_per_second),
            waiting: Semaphore::new(WAITING_MAX),
            waiting_callers: CallerPermits::default(),
            running_callers: CallerPermits::default(),
            thread_time: ThreadTime::default(),
            authenticating: InTurns::new(AUTHENTICATING_MAX),
            changes: Semaphore::new(CHANGES_MAX),
            checks: Semaphore::new(CHECKS_MAX),
            modules: Semaphore::new(MODULES_MAX),
            pushing_callers: CallerPermits::default(),
            summing: InTurns::new(1),
            connecting_callers: CallerPermits::default(),
            connections: Semaphore::new(CONNECTIONS_MAX),
            started_at: shared.clock.boot(),
            reports_due: Instant::now() + CATCH_UP_MAX,
            shared,
        })
    }

    /// Counts a request against the rate limits of its key, which [`authenticate`](Self::authenticate) has returned.
    pub(crate) fn admit(self: &Arc<Self>, request: &'static Request, key: ApiKey) -> Result<Admitted, ApiError> {
        let account = Account::of(&key, request);
        self.limits.request(account)?;
        if request.is_change {
            self.limits.change(account, request.waits_for_cluster)?;
        }
        let service = Arc::clone(self);
        Ok(Admitted { service, request, key })
    }

    /// Waits for a permit to look up a key. Addresses take turns.
    pub(crate) async fn lookup_permit(&self, from: Option<IpAddr>) -> Result<SemaphorePermit<'_>, ApiError> {
        self.authenticating
            .acquire(from.map(Network::from), AUTHENTICATING_TIMEOUT)
            .await
    }

    /// Returns the current view.
    pub(crate) async fn view(&self) -> Result<View, ApiError> {
        // Otherwise the request would take live nodes for dead.
        let after_stall = Instant::now() + CATCH_UP_MAX;
        loop {
            let watching_for = self.shared.clock.boot().elapsed_since(self.started_at);
            let view = self.shared.view(watching_for).await?;
            let deadline = view.stalled_from.map_or(self.reports_due, |_| after_stall);
            if !view.is_catching_up() || Instant::now() >= deadline {
                return Ok(view);
            }
            sleep(CATCH_UP_MAX / 60).await;
        }
    }

    /// Acquires the permits for a plugin module. They bound the memory of concurrent and slow requests, per caller and in total.
    async fn module_permits(&self, caller: Caller) -> Result<(CallerPermit<'_>, SemaphorePermit<'_>), ApiError> {
        let too_many = || too_many(Duration::ZERO, "another module of this caller is being checked");
        let of_caller = self.pushing_callers.acquire(caller, MODULES_PER_CALLER_MAX);
        Ok((
            of_caller.ok_or_else(too_many)?,
            acquire(&self.modules, PERMIT_TIMEOUT).await?,
        ))
    }
}

impl Admitted {
    /// Carries out the request. `input` is awaited only if the request is authorized.
    pub(crate) async fn run(
        self,
        origin: Origin,
        input: impl Future<Output = Result<Input, ApiError>> + Send + 'static,
    ) -> Result<Answer, ApiError> {
        let view = self.service.view().await?;
        let named = origin
            .tenant
            .as_ref()
            .map(|name| auth::visible_tenant(&view, &self.key, name));
        let tenant = named.transpose().map(Option::<&Tenant>::cloned);
        let subject = tenant.iter().flatten().map(|tenant| tenant.id).next();
        // The tenant is checked before the role, so that the response is the same for tenants that the caller may not see.
        let authorized = tenant.and_then(|tenant| self.request.permit(&self.key).map(|()| tenant));
        if !self.request.is_change {
            let mut call = self.call(authorized?, input.await?, view);
            // Long polls have a limit of their own, and get no world: each could keep another old copy of it for a minute.
            if call.get("wait").is_some() {
                call.view.world = World::default();
                return self.charged(async { (self.request.run)(&call).await }).await;
            }
            // The database would go on with the statement of an abandoned read, so that keeps its permits.
            return to_its_end(async move {
                let _running = self.running_permit().await?;
                self.charged(async { (self.request.run)(&call).await }).await
            })
            .await;
        }
        let of_operation = origin.operation.and_then(|id| view.operation(id)?.tenant);
        let audit = Audit::of(
            &self.key,
            subject.or(self.key.tenant).or(of_operation),
            origin,
            view.now,
        );
        // Not kept while the input arrives, which the caller can delay.
        drop(view);
        to_its_end(self.change(authorized, audit, input)).await
    }

    async fn change(
        self,
        authorized: Result<Option<Tenant>, ApiError>,
        audit: Audit,
        input: impl Future<Output = Result<Input, ApiError>>,
    ) -> Result<Answer, ApiError> {
        let (service, shared) = (&self.service, &self.service.shared);
        let _module_permits = match (&authorized, self.request.body) {
            (Ok(_), Body::Module) => Some(service.module_permits(Caller::of(&self.key)).await?),
            _ => None,
        };
        // The input is read before the permits are taken, so that a slow sender delays nobody.
        let received = async { Ok::<_, ApiError>((authorized?, input.await?)) }.await;
        let running = self.running_permit().await?;
        let changing = acquire(&service.changes, PERMIT_TIMEOUT).await?;
        let (tenant, input) = match received {
            Ok(received) => received,
            Err(error) => return Err(audit.refuse(shared, error).await),
        };
        // 1. Write the row. 2. Make the change. 3. Write the outcome.
        // After a crash between 1 and 3 the row has no outcome. The resource shows whether the change was made.
        audit.begin(shared).await?;
        // A tenant can make its cluster slow.
        let permits = (!self.request.waits_for_cluster).then_some((running, changing));
        let call = service.view().await.map(|view| self.call(tenant, input, view));
        let outcome = (self.charged(async { call.as_ref().map_err(ApiError::clone)?.run_once().await })).await;
        audit.complete(shared, &outcome).await;
        // Without the permits: a tenant can make its nodes slow.
        drop(permits);
        if let (Some(confirm), Ok(call), Ok(_)) = (self.request.confirm, call, &outcome) {
            confirm(call).await?;
        }
        outcome
    }

    /// Waits until the tenant may run another request. Requests share one thread and a few database connections, and some cost far more
    /// than others, so their rate alone would not keep a tenant from taking all of that. The last permit is for its admins.
    async fn running_permit(&self) -> Result<Option<CallerPermit<'_>>, ApiError> {
        let Some(tenant) = self.key.tenant else { return Ok(None) };
        let (service, account) = (&self.service, Account::of(&self.key, self.request));
        let permits_max = RUNNING_PER_TENANT_MAX - usize::from(account.class != Class::Admin);
        let permit = async {
            let permit = service.running_callers.wait(Caller::Tenant(tenant), permits_max).await;
            service.thread_time.until_paid(account).await;
            permit
        };
        let permit = tokio::time::timeout(PERMIT_TIMEOUT, permit).await;
        let too_many = |_| {
            too_many(
                Duration::ZERO,
                "other requests of this tenant are still running, or have used up its time",
            )
        };
        permit.map(Some).map_err(too_many)
    }

    /// Runs the work of the request, and charges its account for that and for sending the answer.
    async fn charged(&self, work: impl Future<Output = Result<Answer, ApiError>>) -> Result<Answer, ApiError> {
        let (time, account) = (&self.service.thread_time, Account::of(&self.key, self.request));
        let answer = time.charged(account, work).await?;
        time.charge(
            account,
            SENDING_PER_BYTE * u32::try_from(answer.body.len()).unwrap_or(u32::MAX),
        );
        Ok(answer)
    }

    fn call(&self, tenant: Option<Tenant>, input: Input, view: View) -> Call {
        Call {
            service: Arc::clone(&self.service),
            request: self.request,
            key: self.key.clone(),
            tenant,
            input,
            view,
        }
    }
}

/// Runs work that goes on when its caller disconnects.
async fn to_its_end(work: impl Future<Output = Result<Answer, ApiError>> + Send + 'static) -> Result<Answer, ApiError> {
    tokio::spawn(work).await.unwrap_or_else(|error| {
        error!(error = %error, "a request panicked");
        Err(ApiError::internal())
    })
}
