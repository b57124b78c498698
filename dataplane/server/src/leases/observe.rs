//! Status of streams: queries the log once for all tenants of a node, and notifies each thread only of changes that
//! concern it. Guarantees that a new owner is reported within one interval after its fence, and that replicas that may
//! take over from a silent owner get each new status. Other replicas get one every few seconds. Log groups are queried independently.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use tenure_log::{DescribeAnswer, Log, StreamStatus};
use tenure_types::{BootTime, GroupId, StreamId};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

/// Minimum pause between two queries.
const PAUSE_MIN: Duration = Duration::from_millis(5);

/// Maximum interval between two queries, however long leases are.
const INTERVAL_MAX: Duration = Duration::from_secs(1);

/// Time after which a replica gets a status that has not changed, as proof that it is not stale.
const REPEAT_AFTER: Duration = Duration::from_secs(2);

/// Watchers of all threads. Shared by the threads of tenants and the thread that queries the log.
#[derive(Debug, Default)]
pub(crate) struct Watchers {
    all: Mutex<Vec<Weak<Watcher>>>,
    /// Notified when a watcher changes its streams.
    changed: watch::Sender<()>,
    /// Notified when a watcher needs a status earlier.
    due_changed: watch::Sender<()>,
}

/// Streams that one thread watches, and status changes that it has not processed yet.
#[derive(Debug)]
pub(crate) struct Watcher {
    watchers: Arc<Watchers>,
    state: Mutex<State>,
    has_news: Notify,
}

#[derive(Debug, Default)]
struct State {
    streams: BTreeMap<StreamId, Interest>,
    news: Vec<Observed>,
}

/// Status of a stream, as reported by the leader of its log group.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Observed {
    pub(crate) stream: StreamId,
    pub(crate) status: StreamStatus,
    /// Time before the query was sent.
    pub(crate) asked_at: BootTime,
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
    pub(crate) fn new(watchers: &Arc<Watchers>) -> Arc<Self> {
        let watcher = Arc::new(Self {
            watchers: Arc::clone(watchers),
            state: Mutex::default(),
            has_news: Notify::new(),
        });
        watchers.lock().push(Arc::downgrade(&watcher));
        watcher
    }

    /// Replaces the watched streams. The status of each is reported as soon as it is known. `true`: the thread has a replica of the stream.
    pub(crate) fn watch(&self, streams: BTreeMap<StreamId, bool>) {
        let interest = |is_hosted| Interest {
            is_hosted,
            reported: None,
            due: None,
        };
        self.lock().streams = streams
            .into_iter()
            .map(|(stream, is_hosted)| (stream, interest(is_hosted)))
            .collect();
        self.watchers.changed.send_replace(());
    }

    /// Requests the status of a stream within this time, even if nothing changes.
    pub(crate) fn poll_within(&self, stream: StreamId, pause: Duration) {
        if let Some(interest) = self.lock().streams.get_mut(&stream) {
            let due = Instant::now() + pause;
            interest.due = Some(interest.due.map_or(due, |earlier| earlier.min(due)));
        }
        self.watchers.due_changed.send_replace(());
    }

    /// Waits for status changes. Only one task may call this.
    pub(crate) async fn news(&self) -> Vec<Observed> {
        loop {
            let news = std::mem::take(&mut self.lock().news);
            if !news.is_empty() {
                return news;
            }
            self.has_news.notified().await;
        }
    }

    fn report(&self, observed: Observed) {
        let mut state = self.lock();
        let Some(interest) = state.streams.get_mut(&observed.stream) else {
            return;
        };
        if !interest.is_news(&observed) {
            return;
        }
        (interest.reported, interest.due) = (Some(observed), None);
        // A slow thread needs only the newest status of each stream.
        state.news.retain(|older| older.stream != observed.stream);
        state.news.push(observed);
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
    /// Returns the watched streams by log group.
    fn groups(&self) -> BTreeMap<GroupId, Group> {
        let mut all = self.lock();
        all.retain(|watcher| watcher.strong_count() > 0);
        let mut groups = BTreeMap::<GroupId, Group>::new();
        for watcher in all.iter().filter_map(Weak::upgrade) {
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
pub(crate) async fn observe_all(
    log: Arc<dyn Log>,
    watchers: Arc<Watchers>,
    now: impl Fn() -> BootTime,
    every: Duration,
) {
    let (mut changed, mut running, mut observed) =
        (watchers.changed.subscribe(), FuturesUnordered::new(), BTreeSet::new());
    loop {
        changed.mark_unchanged();
        for (id, group) in watchers.groups().into_iter().filter(|(id, _)| observed.insert(*id)) {
            let changes = (changed.clone(), watchers.due_changed.subscribe());
            running.push(observe(&*log, id, group, changes, &now, every.min(INTERVAL_MAX)).map(move |()| id));
        }
        tokio::select! {
            Some(id) = running.next() => drop(observed.remove(&id)),
            _ = changed.changed() => {}
        }
        // More changes may follow soon, and each of them causes a query to all groups.
        tokio::time::sleep(PAUSE_MIN).await;
        while let Some(Some(id)) = running.next().now_or_never() {
            observed.remove(&id);
        }
    }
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
        let earliest = Instant::now() + PAUSE_MIN;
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
