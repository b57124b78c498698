//! The snapshotter: works on all streams that the control plane orders. The `scheduler` chooses the next job.
//! Guarantees:
//! - It works only while it is the active snapshotter. When another one becomes active, it abandons its current work, which is safe at any
//!   point.
//! - A stream that fails is paused.
//! - Each job has a `parser` of its own, which ends with it.
//! - A stream that sleeps and needs nothing is looked at once a minute, or when its order changes.
//!
//! `round` and `origin` create the snapshots.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::net::SocketAddr;
use std::num::NonZeroU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, future};
use prometheus::Registry;
use tenure_log::Log;
use tenure_types::{BootTime, Clock, NodeId, StreamId, TenantId, WallTime};
use tenure_wire::control_v1 as wire;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;
use tracing::{info, warn};

use crate::due::{self, Facts, Urgency};
use crate::failure::{Failure, Retry};
use crate::job::{Ended, Job, expected_bytes, grown_bytes, vouched_bytes};
use crate::orders::{Order, Orders, Origin};
use crate::outage::Outage;
use crate::parser::{Parser, StartParser};
use crate::retention;
use crate::round::{Outcome, Progress, Rounds};
use crate::scheduler::{Due, Scheduler, Task};
use crate::store::Store;
use crate::stream_state::{self, StreamState};

/// Pause when nothing is due, and minimum interval between requests for the state of all streams.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

/// Interval between searches for snapshots that the restore window of a stream does not need any more.
const CLEAN_UP_INTERVAL: Duration = Duration::from_secs(3600);

/// Interval between checks that the store still has the same name.
const NAME_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Interval between looks at the streams that are out of focus.
const ALL_INTERVAL: Duration = Duration::from_secs(60);

/// Maximum number of streams that one job lists, concurrently.
const LISTINGS_IN_FLIGHT: usize = 8;

/// Maximum number of jobs that run concurrently. Each keeps about one processor busy.
const JOBS_MAX: usize = 4;

/// Settings of a snapshotter.
#[derive(Debug, Clone)]
pub struct SnapshotterOptions {
    /// Number of the snapshotter, which its certificate names.
    pub node: NodeId,
    /// Random number, drawn at every start of the process.
    pub process: NonZeroU64,
    /// Maximum memory for the data of shards. Default 6 GiB. A larger shard gets no snapshot, and the failure is reported to the control
    /// plane. Shards of different tenants are loaded concurrently if they fit. The machine needs this memory, an eighth more for small shards,
    /// and for each of up to four shards about 200 MiB more, and space for its largest transaction and for a copy of the longest value in a hash,
    /// sorted set, list or set. Since 0.1.
    pub memory_bytes_max: u64,
    /// Minimum size of the log after the newest snapshot at which the next one is created. Default 64 MiB, which takes only a moment to
    /// replay. For larger shards, the limit is the size of the newest snapshot. Since 0.1.
    pub replay_bytes_min: u64,
    /// Time after which a replay ends with a snapshot of what it has reached, so that other tenants are served. Default 5 s. For a large
    /// shard, the limit is four times as long as loading it took. Since 0.1.
    pub replay_time_min: Duration,
    /// Address of the metrics endpoint for Prometheus. Default none. Since 0.1.
    pub metrics: Option<SocketAddr>,
    /// Id of the platform. Orders in the object store are followed only if they name the same. Default empty.
    pub platform: String,
}

impl SnapshotterOptions {
    /// Creates options with the default values.
    pub const fn new(node: NodeId, process: NonZeroU64) -> Self {
        Self {
            node,
            process,
            memory_bytes_max: 6 << 30,
            replay_bytes_min: 64 << 20,
            replay_time_min: Duration::from_secs(5),
            metrics: None,
            platform: String::new(),
        }
    }
}

/// Process that creates, verifies and removes snapshots.
pub struct Snapshotter {
    pub(crate) options: SnapshotterOptions,
    pub(crate) rounds: Rounds,
    start_parser: StartParser,
    pub(crate) outage: Outage,
    pub(crate) orders: watch::Sender<Arc<Orders>>,
    streams: Mutex<BTreeMap<StreamId, StreamState>>,
    /// Locked before `streams`.
    focus: Mutex<Focus>,
    scheduler: Mutex<Scheduler>,
    /// Notified while a tenant that is short of space in the log waits for memory.
    starving: Notify,
    /// Notified while any tenant waits for memory.
    waiting: Notify,
    /// Notified while a small job waits for the spare memory.
    waiting_for_spare: Notify,
    /// Time of the last request for the state of all streams in the log. Locked while the state of the streams is updated.
    asked_at: tokio::sync::Mutex<BootTime>,
}

/// Streams that may need work, a question to the log or a report.
#[derive(Default)]
struct Focus {
    streams: BTreeSet<StreamId>,
    /// Orders whose changes they include.
    orders: Arc<Orders>,
    /// Time at which all streams were last added.
    all_at: Option<BootTime>,
}

impl Snapshotter {
    /// Creates a snapshotter without orders.
    pub fn new(
        options: SnapshotterOptions,
        log: Arc<dyn Log>,
        store: Store,
        clock: Arc<dyn Clock>,
        start_parser: StartParser,
    ) -> Self {
        let rounds = Rounds {
            store,
            log,
            clock,
            memory_bytes_max: options.memory_bytes_max,
            replay_bytes_min: options.replay_bytes_min,
            replay_time_min: options.replay_time_min,
            process: options.process,
            named: Arc::default(),
            accepted: Arc::default(),
            is_awaited: Arc::default(),
        };
        Self {
            outage: Outage::new(rounds.clock.boot()),
            scheduler: Mutex::new(Scheduler::new(options.memory_bytes_max)),
            starving: Notify::new(),
            waiting: Notify::new(),
            waiting_for_spare: Notify::new(),
            options,
            rounds,
            start_parser,
            orders: watch::Sender::new(Arc::default()),
            streams: Mutex::default(),
            focus: Mutex::default(),
            asked_at: tokio::sync::Mutex::new(BootTime::from_nanos(0)),
        }
    }

    /// Registers the metrics of the snapshotter and of its object store.
    pub fn register_metrics(&self, registry: &Registry) -> Result<(), prometheus::Error> {
        self.rounds.store.register_metrics(registry)?;
        self.rounds.store.counts().register_snapshotter(registry)
    }

    /// Runs until `stop` completes, with the orders of the control planes behind these channels.
    pub async fn run(&self, channels: Vec<Channel>, stop: impl Future<Output = ()>) {
        tokio::select! {
            () = stop => {}
            never = self.boxed_work(channels) => match never {},
        }
    }

    /// Boxed, so that it is compiled in this package, which is optimized.
    fn boxed_work(&self, channels: Vec<Channel>) -> BoxFuture<'_, Infallible> {
        let exchanging = async {
            // Read before the first report, which would otherwise contain no store name.
            self.check_name().await;
            self.learn_timeline().await;
            self.exchange_all(channels).await
        };
        Box::pin(async {
            tokio::select! {
                never = exchanging => never,
                never = Box::pin(self.work()) => never,
                never = self.watch_store_name() => never,
                never = Box::pin(self.outlast_outages()) => never,
            }
        })
    }

    /// Checks the name of the store periodically, since its volume may be unmounted and leave an empty folder.
    async fn watch_store_name(&self) -> Infallible {
        let mut orders = self.orders.subscribe();
        loop {
            // A new store is named as soon as the control plane allows it.
            let is_to_be_named = orders.wait_for(|orders| orders.platform.is_some()).map(drop);
            let _ = timeout(NAME_CHECK_INTERVAL, is_to_be_named).await;
            self.check_name().await;
            sleep(IDLE_INTERVAL).await;
        }
    }

    pub(crate) async fn check_name(&self) {
        let platform = self.orders.borrow().platform.clone();
        let new = platform.map(|platform| format!("{platform}-{:016x}", self.rounds.unique()));
        match self.rounds.store.name_or(new).await {
            Ok(name) => {
                let name = name.unwrap_or_default();
                if self.rounds.accepted.set_name(&name) {
                    // The name stays out of the log: a snapshotter that knows it gets its rights.
                    info!(has_name = !name.is_empty(), "the name of the object store has changed");
                }
            }
            Err(error) => warn!(
                error = crate::error_chain(&error),
                "the name of the object store cannot be read"
            ),
        }
    }

    pub(crate) fn store_name(&self) -> String {
        self.rounds.accepted.name()
    }

    /// Carries out the orders, forever.
    pub(crate) async fn work(&self) -> Infallible {
        let mut updates = self.orders.subscribe();
        let mut last_refusal = None;
        loop {
            let (works, refusal) = {
                let orders = updates.borrow_and_update();
                (orders.works, orders.refusal.clone())
            };
            if refusal != last_refusal {
                if let Some(refusal) = &refusal {
                    warn!(
                        refusal,
                        "the control plane does not allow this snapshotter to become active"
                    );
                }
                last_refusal = refusal;
            }
            self.rounds.store.counts().works.set(f64::from(works));
            if !works {
                // Another snapshotter may be active now, so the cached state becomes outdated.
                *self.focus() = Focus::default();
                self.lock().clear();
                self.rounds.store.retain_cached_manifests(|_| false);
                // Fails only if the sender was dropped, but this object owns it.
                drop(updates.changed().await);
                continue;
            }
            info!("this snapshotter is active");
            let lanes = [(); JOBS_MAX].map(|()| Box::pin(self.process_streams()));
            tokio::select! {
                (never, ..) = future::select_all(lanes) => match never {},
                _ = updates.wait_for(|orders| !orders.works) => info!("another snapshotter is active"),
            }
        }
    }

    async fn process_streams(&self) -> Infallible {
        loop {
            // In any other store, all snapshots would seem to be missing.
            let has_worked = if self.rounds.accepted.accepted().is_some() {
                self.pass().await
            } else {
                self.pass_over(|task| task == Task::List).await
            };
            if !has_worked {
                sleep(IDLE_INTERVAL).await;
            }
        }
    }

    /// Updates the state of all streams and does the next job. Returns false if none could begin.
    pub(crate) async fn pass(&self) -> bool {
        self.pass_over(|_| true).await
    }

    /// The same, with only these tasks. Goes on after a listing, which only finds out what is due.
    async fn pass_over(&self, is_allowed: fn(Task) -> bool) -> bool {
        loop {
            let orders = self.take_orders();
            self.refresh(&orders).await;
            let Some(job) = self.begin_job(&orders, is_allowed) else {
                return false;
            };
            if job.task != Task::List {
                self.run_job(job).await;
                return true;
            }
            self.list_new(&orders, job.order.tenant).await;
        }
    }

    async fn run_job(&self, job: Job<'_>) {
        let (order, task, began) = (job.order, job.task, job.began);
        let stream = order.stream;
        self.with(stream, |state| state.worked_at = Some(began));
        let timeout = self.rounds.store.objects.retry_policy.parser;
        let mut parser = Parser::new(Arc::clone(&self.start_parser), job.reserved_bytes, timeout);
        let work = async |parser: &mut Parser| {
            // The store of another platform may have been mounted instead. Nothing must be removed there.
            self.check_store().await?;
            self.carry_out(parser, order, task).await
        };
        let ended = job
            .run(&mut parser, self.orders.subscribe(), &self.starving, work)
            .await;
        // A parser that has ended may have reached the limit of its memory.
        let all_bytes = self.options.memory_bytes_max;
        let grown_bytes = grown_bytes(job.reserved_bytes, job.vouched_bytes, all_bytes);
        self.with(stream, |state| match ended {
            _ if parser.has_ended() => state.needed_bytes = grown_bytes,
            Ended::Done | Ended::Withdrawn => state.needed_bytes = 0,
            Ended::Failed(_) => {}
        });
        drop(parser);
        let (now, can_grow) = (self.rounds.clock.boot(), job.reserved_bytes < all_bytes);
        match ended {
            Ended::Done => {
                self.with(stream, StreamState::succeeded);
                self.list(order).await;
            }
            Ended::Withdrawn => {}
            Ended::Failed(failure) if failure.retry == Retry::WithMoreMemory && can_grow => {
                self.with(stream, |state| state.needed_bytes = grown_bytes);
                self.list(order).await;
            }
            Ended::Failed(failure) => {
                warn!(%stream, ?task, error = failure.reason, "work on a stream failed, it is paused for a while");
                let counts = self.rounds.store.counts();
                counts.failures.inc();
                let at_millis = self.rounds.clock.wall().as_unix_millis();
                counts.last_failure_at_seconds.set(at_millis as f64 / 1000.0);
                self.with(stream, |state| state.failed(failure, began, now));
                // The attempt may have changed the store, and must not repeat the same steps forever.
                if self.check_store().await.is_ok() {
                    self.list(order).await;
                }
            }
        }
        self.focus().streams.insert(stream);
    }

    /// Returns the newest orders. Brings the streams whose orders have changed into focus, and forgets those without one.
    fn take_orders(&self) -> Arc<Orders> {
        let (mut focus, now) = (self.focus(), self.rounds.clock.boot());
        let orders = self.orders.borrow().clone();
        let before = std::mem::replace(&mut focus.orders, Arc::clone(&orders));
        let is_all = focus.all_at.is_none_or(|at| now.elapsed_since(at) >= ALL_INTERVAL);
        if !is_all && Arc::ptr_eq(&before, &orders) {
            return orders;
        }
        let mut earlier = before.streams.iter().peekable();
        let mut is_any_withdrawn = false;
        for (stream, order) in orders.streams.iter() {
            while earlier.next_if(|(other, _)| *other < stream).is_some() {
                is_any_withdrawn = true;
            }
            let known = earlier.next_if(|(other, _)| *other == stream);
            if is_all || known.is_none_or(|(_, known)| known != order) {
                focus.streams.insert(*stream);
            }
        }
        if is_all || is_any_withdrawn || earlier.next().is_some() {
            let is_ordered = |stream: &StreamId| orders.streams.contains_key(stream);
            focus.streams.retain(is_ordered);
            self.lock().retain(|stream, _| is_ordered(stream));
            self.rounds.store.retain_cached_manifests(is_ordered);
        }
        focus.all_at = is_all.then_some(now).or(focus.all_at);
        orders
    }

    /// Returns the orders of the streams in focus.
    fn in_focus<'a>(&self, orders: &'a Orders) -> Vec<&'a Order> {
        let focus = self.focus();
        let orders = focus.streams.iter().filter_map(|stream| orders.streams.get(stream));
        orders.map(|order| &**order).collect()
    }

    async fn carry_out(&self, parser: &mut Parser, order: &Order, task: Task) -> Result<(), Failure> {
        let (stream, rounds, order) = (order.stream, &self.rounds, &self.with_its_share(order));
        match (task, &order.origin) {
            (Task::Begin | Task::RetryBegin, Some(origin)) => {
                let mut checkpoint = self.with(stream, |state| state.checkpoint.take());
                let begun = rounds.begin(parser, order, origin, &mut checkpoint).await;
                self.with(stream, |state| state.checkpoint = checkpoint);
                begun?;
                self.check_store().await
            }
            (Task::Begin | Task::RetryBegin, None) | (Task::List, _) => Ok(()),
            (Task::Remove, _) => self.remove(order).await,
            (Task::SetLostAside, _) => self.set_lost_aside(order).await,
            (Task::Snapshot(_), _) => {
                self.set_lost_aside(order).await?;
                self.make_snapshot(parser, order).await
            }
            (Task::CleanUp, _) => {
                self.set_lost_aside(order).await?;
                let now = rounds.clock.boot();
                self.with(stream, |state| state.cleaned_up_at = Some(now));
                if rounds.clean_up(parser, order).await? {
                    return Ok(());
                }
                self.make_snapshot(parser, order).await
            }
        }
    }

    /// Returns an order with the stream's share of the snapshots of its tenant. As for bytes, it is twice as large while a restore waits.
    pub(crate) fn with_its_share(&self, order: &Order) -> Order {
        let (orders, mut order) = (self.orders.borrow().clone(), order.clone());
        let streams = self.lock();
        let count = |order: &Order| Some(streams.get(&order.stream)?.contents.as_ref()?.snapshots.len());
        // Most streams have few, and then need not look at all others.
        if order.archived_snapshots_max.is_some() && count(&order) > Some(retention::ARCHIVED_SNAPSHOTS_MIN) {
            let all = || orders.streams.values().filter(|one| one.tenant == order.tenant);
            let share = retention::archived_snapshots_max(all().filter_map(|one| count(one)).collect());
            let mut waiting = all().filter(|one| count(one).is_none_or(|count| count == 0));
            let is_awaited = waiting.any(|one| one.sources().any(|source| source == order.stream));
            order.archived_snapshots_max = Some(if is_awaited { share * 2 } else { share });
        }
        order
    }

    /// Removes all data of a stream. Keeps the data of another platform's stream with the same number, whose log may have dropped the
    /// records.
    async fn remove(&self, order: &Order) -> Result<(), Failure> {
        let (stream, store) = (order.stream, &self.rounds.store);
        let contents = store.contents(stream).await?;
        match contents.check_own(order) {
            Ok(()) => store.remove_all(stream).await?,
            Err(foreign) => {
                warn!(%stream, error = crate::error_chain(&foreign), "the snapshots of another platform are kept")
            }
        }
        self.check_store().await?;
        self.with(stream, |state| state.removed = true);
        Ok(())
    }

    /// Fails unless the store is still the accepted one. Work that was done in another store does not count.
    async fn check_store(&self) -> Result<(), Failure> {
        Ok(self.rounds.check_store().await?)
    }

    /// Sets aside files with records that the log has lost. Done once for each loss, before any other work on the stream.
    async fn set_lost_aside(&self, order: &Order) -> Result<(), Failure> {
        let (done, losses) = self.with(order.stream, |state| {
            let losses = state.description.map_or(0, |description| description.losses());
            (state.losses, losses)
        });
        if losses <= done {
            return Ok(());
        }
        self.rounds.set_lost_aside(order).await?;
        self.check_store().await?;
        self.with(order.stream, |state| {
            (state.losses, state.progress) = (losses, Progress::default())
        });
        Ok(())
    }

    async fn make_snapshot(&self, parser: &mut Parser, order: &Order) -> Result<(), Failure> {
        let began = self.rounds.clock.boot();
        let short_of_room = self.with(order.stream, |state| state.short_of_room);
        let mut progress = self.with(order.stream, |state| std::mem::take(&mut state.progress));
        let made = self.rounds.snapshot(parser, order, &mut progress, short_of_room).await;
        self.with(order.stream, |state| state.progress = progress);
        let outcome = made?;
        let now = self.rounds.clock.boot();
        self.with(order.stream, |state| match outcome {
            Outcome::Made { trimmed } => state.trimmed(trimmed),
            Outcome::PartialWrite { trimmed } => {
                state.trimmed(trimmed);
                state.wait(began, now);
            }
        });
        Ok(())
    }

    /// Asks the log about the streams in focus. Does nothing while an update is running. All tenants wait for it, so it never uses the store.
    async fn refresh(&self, orders: &Orders) {
        let Ok(mut asked_before) = self.asked_at.try_lock() else {
            return;
        };
        let in_focus = self.in_focus(orders);
        let (now, mut has_new) = (self.rounds.clock.boot(), false);
        for order in &in_focus {
            has_new |= !self.with(order.stream, |state| std::mem::replace(&mut state.is_asked, true));
        }
        // Limited in frequency, since there may be thousands of streams to work on at first.
        if !has_new && now.elapsed_since(*asked_before) < IDLE_INTERVAL {
            return;
        }
        *asked_before = now;
        let asked_at = self.rounds.clock.wall();
        // A shard that sleeps may hold the space that others lack.
        let is_short = |order: &&Order| self.with(order.stream, |state| state.short_of_room);
        let is_short = in_focus.iter().any(is_short);
        let asked = if is_short {
            orders.streams.keys().copied().collect()
        } else {
            let mut streams = self.lock();
            let is_asked = |order: &&Order| {
                let state = streams.entry(order.stream).or_default();
                !state.confirm_asleep(order.asleep_in, asked_at)
            };
            Vec::from_iter(in_focus.into_iter().filter(is_asked).map(|order| order.stream))
        };
        let mut answers = self.rounds.log.describe(asked);
        while let Some(answer) = answers.next().await {
            // If the log does not answer, the previous state is kept.
            if let Ok(status) = answer.outcome {
                self.with(answer.stream, |state| state.described(status, asked_at));
            }
        }
        self.focus().all_at.take_if(|_| is_short);
    }

    /// Lists some streams of a tenant for which that is due.
    async fn list_new(&self, orders: &Orders, tenant: TenantId) {
        let (boot, now) = (self.rounds.clock.boot(), self.rounds.clock.wall());
        let is_new = |order: &&Order| {
            let due = |state: &mut StreamState| self.due(order, state, boot, now).filter(|_| !state.is_paused(boot));
            order.tenant == tenant && self.with(order.stream, due) == Some(Task::List)
        };
        let new = self.in_focus(orders).into_iter().filter(is_new);
        let listings = Vec::from_iter(new.take(LISTINGS_IN_FLIGHT).map(|order| self.list(order)));
        future::join_all(listings).await;
    }

    async fn list(&self, order: &Order) {
        let began = self.rounds.clock.boot();
        let listed = self.rounds.store.contents(order.stream).await;
        let now = self.rounds.clock.boot();
        self.with(order.stream, |state| match listed {
            Ok(contents) => match contents.check_own(order) {
                Ok(()) => state.listed(contents),
                Err(error) => {
                    state.contents = None;
                    state.failed(error.into(), began, now);
                }
            },
            Err(error) => state.failed(error.into(), began, now),
        });
    }

    /// Begins the next job.
    fn begin_job<'a>(&'a self, orders: &'a Orders, is_allowed: fn(Task) -> bool) -> Option<Job<'a>> {
        let in_focus = self.in_focus(orders);
        let (mut focus, mut streams) = (self.focus(), self.lock());
        let (boot, now) = (self.rounds.clock.boot(), self.rounds.clock.wall());
        let is_current = std::ptr::eq(orders, &raw const *focus.orders);
        let (mut quiet, mut waiting) = (Vec::new(), Vec::new());
        let due = in_focus.into_iter().filter_map(|order| {
            let state = streams.get(&order.stream).filter(|state| !state.is_paused(boot))?;
            let Some(task) = self.due(order, state, boot, now) else {
                quiet.extend(is_current.then_some(order));
                return None;
            };
            if !is_allowed(task) {
                return None;
            }
            let appended_bytes = state.description.map_or(0, |known| known.appended_bytes);
            let contents = |stream| streams.get(&stream)?.contents.as_ref();
            let expected_bytes = expected_bytes(order, task, (appended_bytes, self.options.memory_bytes_max), contents);
            let needed_bytes = if task == Task::List { 0 } else { state.needed_bytes };
            waiting.push((order.tenant, state.short_of_room));
            Some(Due {
                tenant: order.tenant,
                stream: order.stream,
                task,
                memory_bytes: expected_bytes.max(needed_bytes),
                worked_at: state.worked_at,
            })
        });
        let next = self.scheduler().begin(due);
        waiting.retain(|(tenant, _)| !self.scheduler().is_running(*tenant));
        self.rounds.is_awaited.store(!waiting.is_empty(), Relaxed);
        if next.is_none() && !waiting.is_empty() {
            self.waiting.notify_waiters();
        }
        if self.scheduler().is_spare_awaited {
            self.waiting_for_spare.notify_waiters();
        }
        if next.is_none() && waiting.iter().any(|(_, is_short)| *is_short) {
            self.starving.notify_waiters();
        }
        for order in quiet {
            let is_quiet = |state: &mut StreamState| state.confirm_asleep(order.asleep_in, now) && state.is_settled();
            if streams.get_mut(&order.stream).is_some_and(is_quiet) {
                focus.streams.remove(&order.stream);
            }
        }

        let counts = self.rounds.store.counts();
        let states = || focus.streams.iter().filter_map(|stream| streams.get(stream));
        let failing = states().filter(|state| state.is_failing()).count();
        counts.streams.set(streams.len() as f64);
        counts.streams_failing.set(failing as f64);
        let stalest = states().filter_map(behind_since).min().unwrap_or(now);
        counts.stalest_at_seconds.set(stalest.as_unix_millis() as f64 / 1000.0);
        let next = next?;
        let order = orders.streams.get(&next.stream)?;
        Some(Job {
            order,
            task: next.task,
            began: boot,
            reserved_bytes: next.memory_bytes.min(self.options.memory_bytes_max),
            vouched_bytes: vouched_bytes(order, orders),
            is_retry: streams.get(&next.stream).is_some_and(StreamState::is_failing),
            waiting: match self.scheduler().uses_spare(order.tenant) {
                true => &self.waiting_for_spare,
                false => &self.waiting,
            },
            scheduler: &self.scheduler,
            clock: &*self.rounds.clock,
        })
    }

    fn due(&self, order: &Order, state: &StreamState, boot: BootTime, now: WallTime) -> Option<Task> {
        if order.remove {
            return (!state.removed).then_some(Task::Remove);
        }
        let Some(contents) = &state.contents else {
            return Some(Task::List);
        };
        let newest = contents.snapshots.last().map(|newest| &newest.manifest);
        if order.origin.is_some() && newest.is_none() {
            if matches!(order.origin, Some(Origin::Parents(_))) {
                // A child gets an owner only after all of its parents are sealed.
                state.description?.ownership?;
            }
            return Some(if state.is_failing() {
                Task::RetryBegin
            } else {
                Task::Begin
            });
        }
        // Absent if the stream does not exist in the log yet, or was deleted.
        let description = state.description?;
        let ends_behind_log = newest.is_some_and(|newest| newest.lsn > description.tail);
        if ends_behind_log && description.losses() > state.losses {
            return Some(Task::SetLostAside);
        }
        let mut older = contents.snapshots.iter().rev().map(|older| &older.manifest);
        let facts = Facts {
            newest,
            trim: description.trim,
            second_newest: older.find(|older| newest.is_some_and(|newest| older.lsn < newest.lsn)),
            appended_bytes: description.appended_bytes,
            tail: description.tail,
            begun_from: order.begun_from,
            now,
            replay_bytes_min: self.options.replay_bytes_min,
            short_of_room: state.short_of_room,
            is_released: state.released_epoch().is_some(),
        };
        // The rest of a replay that was cut may be short in the log, and slow as well.
        let rest = state.progress.goal.map(|_| Urgency::Grown { per_mille: 1000 });
        let urgency = due::urgency(facts).max(rest).map(Task::Snapshot);
        let is_clean = state
            .cleaned_up_at
            .is_some_and(|at| boot.elapsed_since(at) < CLEAN_UP_INTERVAL);
        urgency.or((!is_clean).then_some(Task::CleanUp))
    }

    pub(crate) fn changes(&self) -> Vec<wire::StreamSnapshots> {
        if self.orders.borrow().works {
            let focus = self.focus();
            stream_state::changes(&mut self.lock(), &focus.streams)
        } else {
            Vec::new()
        }
    }

    /// Handles the orders with which the control plane has answered a report.
    pub(crate) fn handle_answer(&self, report: wire::SnapshotterReport, orders: wire::SnapshotterOrders) {
        self.rounds.accepted.handle_answer(&report.store, orders.works);
        if orders.control_process != self.orders.borrow().control_process {
            stream_state::mark_all_unreported(&mut self.lock());
            self.focus().all_at = None;
        }
        if orders.works {
            // The control plane ignores the reports of a snapshotter that is not active.
            stream_state::mark_answered(&mut self.lock(), &report.streams);
        }
        self.outage.answered(self.rounds.clock.boot(), &orders);
        let known = self.orders.borrow().clone();
        // If an outage has replaced the orders meanwhile, the next report asks for complete ones.
        if !orders.is_partial || known.number == report.orders_number {
            self.follow(known.after(orders));
        }
    }

    /// Replaces the orders.
    pub(crate) fn follow(&self, orders: Orders) {
        self.orders.send_if_modified(|newest| {
            let is_new = **newest != orders;
            if is_new {
                *newest = Arc::new(orders);
            }
            is_new
        });
    }

    pub(crate) fn with<T>(&self, stream: StreamId, change: impl FnOnce(&mut StreamState) -> T) -> T {
        change(self.lock().entry(stream).or_default())
    }

    /// Locks the state. A panic cannot leave it inconsistent, so poisoning is ignored.
    fn lock(&self) -> MutexGuard<'_, BTreeMap<StreamId, StreamState>> {
        self.streams.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn focus(&self) -> MutexGuard<'_, Focus> {
        self.focus.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn scheduler(&self) -> MutexGuard<'_, Scheduler> {
        self.scheduler.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the start time of the newest snapshot if the stream has newer records.
fn behind_since(state: &StreamState) -> Option<WallTime> {
    let newest = &state.contents.as_ref()?.snapshots.last()?.manifest;
    (state.description?.tail > newest.lsn).then_some(newest.begun_at)
}
