//! Status of streams: queries the log once for all tenants of a node, and notifies each tenant only of changes that
//! concern it. Guarantees that a new owner is reported within one interval after its fence, and that replicas that may
//! take over from a silent owner get each new status. Other replicas get one every few seconds. Log groups are queried independently.
//!
//! ```text
//!   worker's Watcher ──▶ tenant's Watchers ══ messages ══ node's Watcher for the tenant ──▶ node's Watchers ──▶ observe_all
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use tenure_log::{DescribeAnswer, Log, StreamStatus};
use tenure_types::{BootTime, GroupId, StreamId};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use crate::messages::{Notice, Observed};
use crate::node::Node;

/// Minimum pause between two queries, and what each of their streams adds. So no tenant can keep the node or the log busy with them.
const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_PER_STREAM: Duration = Duration::from_micros(20);

/// Maximum interval between two queries, however long leases are.
const INTERVAL_MAX: Duration = Duration::from_secs(1);

/// Time after which a replica gets a status that has not changed, as proof that it is not stale.
const REPEAT_AFTER: Duration = Duration::from_secs(2);

/// Watchers of a node, which [`observe_all`] serves, or of a tenant, which its node serves.
#[derive(Debug, Default)]
pub struct Watchers {
    all: Mutex<Vec<Weak<Watcher>>>,
    /// Notified when a watcher changes its streams.
    changed: watch::Sender<()>,
    /// Notified when a watcher needs a status earlier.
    due_changed: watch::Sender<()>,
    /// Node that queries the log for the watchers of a tenant.
    node: Option<Arc<Node>>,
    /// Streams of each watcher of a tenant. A copy, so that the node never waits while they are merged.
    lists: Mutex<Vec<(Weak<Watcher>, Streams)>>,
}

/// Watched streams, each with whether its watcher has a replica of it.
type Streams = BTreeMap<StreamId, bool>;

/// Streams that one thread watches, and status changes that it has not processed yet.
#[derive(Debug)]
pub struct Watcher {
    watchers: Arc<Watchers>,
    state: Mutex<State>,
    has_news: Notify,
}

#[derive(Debug, Default)]
struct State {
    streams: BTreeMap<StreamId, Interest>,
    /// A slow thread needs only the newest status of each stream.
    news: BTreeMap<StreamId, Observed>,
}

/// Interest of a thread in a stream.
#[derive(Debug, Clone, Copy)]
struct Interest {
    /// Whether the thread has a replica of the stream. Otherwise only a new owner is reported.
    is_hosted: bool,
    /// Last status that was reported to the thread.
    reported: Option<Observed>,
    /// Time at which the thread needs the next status, even if nothing has changed.
    due: Option<Instant>,
}

impl Interest {
    fn is_news(&self, Observed { status, asked_at, .. }: &Observed) -> bool {
        let Some(last) = self.reported.as_ref().filter(|_| self.due.is_none()) else {
            return true;
        };
        let reported = &last.status;
        if self.is_hosted {
            let is_unowned = lease_left(reported).is_zero() || lease_left(status).is_zero();
            reported.description != status.description
                || is_unowned
                || asked_at.elapsed_since(last.asked_at) >= REPEAT_AFTER
        } else {
            reported.description.ownership != status.description.ownership
        }
    }
}

/// Returns the time until the owner's lease expires if the log gets no further request from it. Zero without a lease.
fn lease_left(status: &StreamStatus) -> Duration {
    let current = status.description.ownership.filter(|current| !current.released);
    current.map_or(Duration::ZERO, |current| {
        current.lease.as_duration().saturating_sub(status.last_request_age)
    })
}

impl Watcher {
    /// Adds a watcher without streams.
    pub fn new(watchers: &Arc<Watchers>) -> Arc<Self> {
        let watcher = Arc::new(Self {
            watchers: Arc::clone(watchers),
            state: Mutex::default(),
            has_news: Notify::new(),
        });
        let mut all = watchers.lock();
        all.retain(|watcher| watcher.strong_count() > 0);
        all.push(Arc::downgrade(&watcher));
        watcher
    }

    /// Replaces the watched streams. The status of each is reported as soon as it is known. `true`: the thread has a replica of the stream.
    pub fn watch(self: &Arc<Self>, streams: BTreeMap<StreamId, bool>) {
        let interest = |is_hosted| Interest {
            is_hosted,
            reported: None,
            due: None,
        };
        let interests = streams
            .iter()
            .map(|(stream, is_hosted)| (*stream, interest(*is_hosted)))
            .collect();
        self.lock().streams = interests;
        self.watchers.changed.send_replace(());
        if let Some(node) = &self.watchers.node {
            // Locked until it is sent, so that the newest list arrives last.
            let mut lists = self.watchers.lists.lock().unwrap_or_else(PoisonError::into_inner);
            lists.retain(|(other, _)| other.strong_count() > 0 && other.as_ptr() != Arc::as_ptr(self));
            lists.push((Arc::downgrade(self), streams));
            let mut all = Streams::new();
            for (stream, is_hosted) in lists.iter().flat_map(|(_, streams)| streams) {
                *all.entry(*stream).or_default() |= is_hosted;
            }
            node.tell(Notice::Watch(all));
        }
    }

    /// Requests the status of a stream within this time, even if nothing changes.
    pub fn poll_within(&self, stream: StreamId, pause: Duration) {
        if let Some(node) = &self.watchers.node {
            return node.tell(Notice::PollWithin(stream, pause));
        }
        if let Some(interest) = self.lock().streams.get_mut(&stream) {
            // Streams are polled that often anyway.
            let due = Instant::now() + pause.min(INTERVAL_MAX);
            interest.due = Some(interest.due.map_or(due, |earlier| earlier.min(due)));
        }
        self.watchers.due_changed.send_replace(());
    }

    /// Waits for status changes. Only one task may call this.
    pub async fn news(&self) -> Vec<Observed> {
        loop {
            let news = std::mem::take(&mut self.lock().news);
            if !news.is_empty() {
                return news.into_values().collect();
            }
            self.has_news.notified().await;
        }
    }

    fn report(&self, observed: Observed) {
        let mut state = self.lock();
        let Some(interest) = state.streams.get_mut(&observed.stream) else {
            return;
        };
        if self.watchers.node.is_none() && !interest.is_news(&observed) {
            return;
        }
        (interest.reported, interest.due) = (Some(observed), None);
        state.news.insert(observed.stream, observed);
        drop(state);
        self.has_news.notify_one();
    }

    fn clear_due(&self, stream: StreamId) {
        if let Some(interest) = self.lock().streams.get_mut(&stream) {
            interest.due = None;
        }
    }

    fn due(&self, group: GroupId) -> Option<Instant> {
        let state = self.lock();
        let streams = state.streams.iter().filter(|(stream, _)| stream.group() == group);
        streams.filter_map(|(_, interest)| interest.due).min()
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Watchers {
    /// Creates the watchers of a tenant.
    pub(crate) fn through(node: &Arc<Node>) -> Arc<Self> {
        let node = Some(Arc::clone(node));
        Arc::new(Self {
            node,
            ..Self::default()
        })
    }

    /// Gives news from the node to all that watch their streams.
    pub(crate) fn deliver(&self, news: &[Observed]) {
        for watcher in self.lock().iter().filter_map(Weak::upgrade) {
            news.iter().for_each(|observed| watcher.report(*observed));
        }
    }

    /// Returns the watched streams by log group.
    fn groups(&self) -> BTreeMap<GroupId, Group> {
        let mut groups = BTreeMap::<GroupId, Group>::new();
        for watcher in self.lock().iter().filter_map(Weak::upgrade) {
            for stream in watcher.lock().streams.keys() {
                let group = groups.entry(stream.group()).or_default();
                group.streams.entry(*stream).or_default().push(Arc::clone(&watcher));
                if !group.watchers.last().is_some_and(|last| Arc::ptr_eq(last, &watcher)) {
                    group.watchers.push(Arc::clone(&watcher));
                }
            }
        }
        groups
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Weak<Watcher>>> {
        self.all.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Watched streams of one log group.
#[derive(Default)]
struct Group {
    /// Watchers of each stream.
    streams: BTreeMap<StreamId, Vec<Arc<Watcher>>>,
    /// Watchers of any stream, without duplicates.
    watchers: Vec<Arc<Watcher>>,
}

/// Queries the status of all watched streams, and never returns. Queries are sent at this interval, earlier if an owner's lease may have
/// expired or a watcher needs a status, and soon after the watched streams change. That cancels no query: with a slow log and many changes,
/// none would ever be answered.
pub async fn observe_all(log: Arc<dyn Log>, watchers: Arc<Watchers>, now: impl Fn() -> BootTime, every: Duration) {
    let (mut changed, mut running, mut observed) =
        (watchers.changed.subscribe(), FuturesUnordered::new(), BTreeSet::new());
    loop {
        changed.mark_unchanged();
        let groups = watchers.groups();
        let pause = pause_after(groups.values().map(|group| group.streams.len()).sum(), every);
        for (id, group) in groups.into_iter().filter(|(id, _)| observed.insert(*id)) {
            let changes = (changed.clone(), watchers.due_changed.subscribe());
            running.push(observe(&*log, id, group, changes, &now, every.min(INTERVAL_MAX)).map(move |()| id));
        }
        tokio::select! {
            Some(id) = running.next() => drop(observed.remove(&id)),
            _ = changed.changed() => {}
        }
        // More changes may follow soon, and each of them causes a query to all groups.
        tokio::time::sleep(pause).await;
        while let Some(Some(id)) = running.next().now_or_never() {
            observed.remove(&id);
        }
    }
}

fn pause_after(streams: usize, every: Duration) -> Duration {
    PAUSE_MIN + (PAUSE_PER_STREAM * u32::try_from(streams).unwrap_or(u32::MAX)).min(every / 2)
}

/// Queries one group again and again. Returns between two queries if the watched streams have changed.
async fn observe(
    log: &dyn Log,
    id: GroupId,
    group: Group,
    (mut changed, mut due_changed): (watch::Receiver<()>, watch::Receiver<()>),
    now: impl Fn() -> BootTime,
    every: Duration,
) {
    loop {
        let polled_at = Instant::now();
        let lease_left = poll(log, &group, now()).await;
        let earliest = Instant::now() + pause_after(group.streams.len(), every);
        loop {
            due_changed.mark_unchanged();
            let due = group.watchers.iter().filter_map(|watcher| watcher.due(id)).min();
            let regular = polled_at + lease_left.unwrap_or(every).min(every);
            let next = due.unwrap_or(regular).min(regular).max(earliest);
            tokio::select! {
                // Both senders outlive this task.
                biased;
                _ = changed.changed() => return,
                () = tokio::time::sleep_until(next) => break,
                _ = due_changed.changed() => {}
            }
        }
    }
}

/// Queries the log once, and notifies the watchers. Returns the time until the first valid lease expires.
async fn poll(log: &dyn Log, group: &Group, asked_at: BootTime) -> Option<Duration> {
    let mut answers = log.describe(group.streams.keys().copied().collect());
    let mut shortest: Option<Duration> = None;
    while let Some(DescribeAnswer { stream, outcome }) = answers.next().await {
        let watchers = || group.streams.get(&stream).into_iter().flatten();
        let status = match outcome {
            Ok(Some(status)) => status,
            // The stream doesn't exist, so no early query is needed.
            Ok(None) => {
                watchers().for_each(|watcher| watcher.clear_due(stream));
                continue;
            }
            Err(_) => continue,
        };
        let left = Some(lease_left(&status)).filter(|left| !left.is_zero());
        shortest = shortest.into_iter().chain(left).min();
        watchers().for_each(|watcher| {
            watcher.report(Observed {
                stream,
                status,
                asked_at,
            })
        });
    }
    shortest
}
