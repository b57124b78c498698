//! Queries that a group's leader answers after a confirmation round: renewals and descriptions.
//! Every query gets exactly one answer. Queries that a node did not judge are repeated until the deadline: at another
//! node if this one is not the leader, is unreachable or timed out, and at the same node if it was busy or discarded
//! the query. If a node is late the others are asked, too, but its answer still counts. Groups never wait for each other.

use std::collections::btree_map::{BTreeMap, Entry};
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::stream::{FuturesUnordered, StreamExt};
use tenure_log::Unknown;
use tenure_types::GroupId;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::time::{Instant, sleep_until};
use tonic::transport::Channel;
use tonic::{Code, Status};

use super::group::Group;
use super::hedge::HEDGE_AFTER;
use super::later;
use super::leader_search::LeaderSearch;
use super::options::ClientOptions;
use crate::convert::BadMessage;

/// Query about one stream, sent to its group together with others.
pub(super) trait Query: Copy + Send + Sync + 'static {
    /// Answer to one query.
    type Outcome: Send + Sync + 'static;

    /// Returns the group of the stream.
    fn target_group(&self) -> GroupId;

    /// Sends queries to one node, which answers all of them or none. `zone` is the zone of this client.
    fn ask(
        channel: Channel,
        group: GroupId,
        queries: Vec<Self>,
        claim: LeaseClaim,
        zone: Arc<str>,
    ) -> impl Future<Output = Result<Vec<Self::Outcome>, Failed>> + Send;

    /// Returns the answer for an unknown outcome.
    fn unknown(unknown: Unknown) -> Self::Outcome;

    /// Returns the reason if the outcome is unknown, or `None` if the query was judged.
    fn why_unknown(outcome: &Self::Outcome) -> Option<Unknown>;
}

/// Time in which a query may claim that the lease of its sender is live.
#[derive(Debug, Clone, Copy)]
pub(super) struct LeaseClaim {
    /// Time at which the query was submitted.
    submitted_at: Instant,
    lasts: Duration,
}

impl LeaseClaim {
    /// Whether a query that is sent now may claim a lease.
    pub(super) fn holds(self, now: Instant) -> bool {
        now.saturating_duration_since(self.submitted_at) <= self.lasts
    }
}

/// Queries with their answers.
pub(super) type Answers<Q> = Vec<(Q, <Q as Query>::Outcome)>;

/// Reason for which a node gave no answer.
#[derive(Debug, thiserror::Error)]
pub(super) enum Failed {
    /// The node was unreachable or did not respond.
    #[error("{:?}: {}", .0.code(), .0.message())]
    Rpc(#[from] Status),
    /// The response could not be decoded.
    #[error(transparent)]
    Unreadable(#[from] BadMessage),
    /// The number of answers does not match the number of queries.
    #[error("the number of answers does not match the number of queries")]
    Miscounted,
}

/// Queries to one group, with their deadline.
pub(super) struct QueryTask<Q: Query> {
    pending: PendingQueries<Q>,
    group: Arc<Group>,
    options: Arc<ClientOptions>,
    submitted_at: Instant,
    within: Duration,
    _permit: OwnedSemaphorePermit,
}

impl<Q: Query> QueryTask<Q> {
    /// Prepares queries that are submitted now. Returns `None` if the group has too many pending requests; the queries
    /// are then answered as `Busy`.
    pub(super) fn begin(
        queries: Vec<Q>,
        to: mpsc::Sender<Answers<Q>>,
        group: Arc<Group>,
        options: Arc<ClientOptions>,
        within: Duration,
    ) -> Option<Self> {
        let pending = PendingQueries::new(queries, to);
        let Ok(permit) = Arc::clone(&group.asking).try_acquire_owned() else {
            pending.answer(Unknown::Busy);
            return None;
        };
        Some(Self {
            pending,
            group,
            options,
            submitted_at: Instant::now(),
            within,
            _permit: permit,
        })
    }

    /// Sends requests until every query is answered or the deadline passes.
    pub(super) async fn ask(mut self) {
        let deadline = later(self.submitted_at, self.within);
        let leader = Arc::clone(&self.group.leader);
        let mut search = LeaderSearch::new(self.group.confirming.nodes().entries(), leader.first());
        // At most one request per node is in flight. `sent` has their times.
        let (mut requests, mut sent) = (FuturesUnordered::new(), BTreeMap::new());
        let (mut why, mut next_at) = (Unknown::TimedOut { after: self.within }, Instant::now());
        while Instant::now() < deadline {
            while next_at <= Instant::now() {
                let (at, now) = (search.at(), Instant::now());
                next_at = match sent.entry(at) {
                    Entry::Occupied(_) => later(now, search.failed()),
                    Entry::Vacant(unasked) => {
                        requests.push(self.request(at).map(move |outcomes| (at, now, outcomes)));
                        later(*unasked.insert(now), HEDGE_AFTER)
                    }
                };
            }
            let (at, sent_at, outcomes) = tokio::select! {
                biased;
                Some(response) = requests.next() => response,
                () = sleep_until(next_at.min(deadline)) => continue,
            };
            sent.remove(&at);
            let Settled { judged, unknown } = self.settle(at, outcomes);
            if judged {
                leader.found(at, sent_at);
                // The other requests contain queries that are answered now.
                requests.clear();
                sent.clear();
                search.restart_at(at);
            }
            let Some(unknown) = unknown else { break };
            why = unknown;
            // The search has left a late node already.
            if at == search.at() {
                next_at = later(Instant::now(), self.search_on(&mut search, unknown));
            }
            leader.demote(at, sent_at, search.at());
        }
        for (silent, sent_at) in sent {
            search.restart_at(silent);
            search.failed();
            leader.demote(silent, sent_at, search.at());
        }
        self.pending.answer(why);
    }

    /// Sends the pending queries to one node.
    fn request(&self, at: usize) -> impl Future<Output = Result<Vec<Q::Outcome>, Failed>> + use<Q> {
        let claim = LeaseClaim {
            submitted_at: self.submitted_at,
            lasts: self.options.lease_claim_max,
        };
        let (channel, queries) = (self.group.confirming.channel(at), self.pending.queries.clone());
        let (group, zone, count) = (self.group.id, Arc::clone(&self.options.zone), queries.len());
        async move {
            let channel = channel.map_err(|error| Status::unavailable(error.to_string()))?;
            let outcomes = Q::ask(channel, group, queries, claim, zone).await?;
            (outcomes.len() == count).then_some(outcomes).ok_or(Failed::Miscounted)
        }
    }

    /// Stores the answers of one node.
    fn settle(&mut self, at: usize, outcomes: Result<Vec<Q::Outcome>, Failed>) -> Settled {
        match outcomes {
            Ok(outcomes) => self.pending.settle(outcomes),
            Err(failed) => {
                let node = self.group.confirming.nodes().id(at);
                tracing::debug!(group = %self.group.id, ?node, %failed, "a log node did not respond");
                let (judged, unknown) = (false, Some(self.unknown_of(&failed)));
                Settled { judged, unknown }
            }
        }
    }

    /// Selects the node to ask after the current one has not judged. Returns the pause before that.
    fn search_on(&self, search: &mut LeaderSearch, unknown: Unknown) -> Duration {
        let nodes = self.group.confirming.nodes();
        search.update_nodes(nodes.entries());
        let hint = match unknown {
            Unknown::Busy | Unknown::Discarded => return search.stay(),
            Unknown::NoLeader { hint } => hint,
            // The node may be cut off from the others.
            Unknown::TimedOut { .. } | Unknown::Disconnected | Unknown::Denied => None,
        };
        nodes.suspect_change(hint);
        search.refused(hint)
    }

    fn unknown_of(&self, failed: &Failed) -> Unknown {
        let Failed::Rpc(status) = failed else {
            return Unknown::Disconnected;
        };
        unknown_of(status, self.within)
    }
}

/// Converts the gRPC status of a call with this timeout to an unknown outcome.
pub(super) fn unknown_of(status: &Status, within: Duration) -> Unknown {
    match status.code() {
        Code::DeadlineExceeded => Unknown::TimedOut { after: within },
        Code::ResourceExhausted => Unknown::Busy,
        Code::Ok
        | Code::Cancelled
        | Code::Unknown
        | Code::InvalidArgument
        | Code::NotFound
        | Code::AlreadyExists
        | Code::PermissionDenied
        | Code::FailedPrecondition
        | Code::Aborted
        | Code::OutOfRange
        | Code::Unimplemented
        | Code::Internal
        | Code::Unavailable
        | Code::DataLoss
        | Code::Unauthenticated => Unknown::Disconnected,
    }
}

/// Answers all queries as unknown without sending a request.
pub(super) fn refuse<Q: Query>(queries: Vec<Q>, to: mpsc::Sender<Answers<Q>>, unknown: Unknown) {
    PendingQueries::new(queries, to).answer(unknown);
}

/// Effect of one node's answers.
#[derive(Debug, PartialEq, Eq)]
struct Settled {
    /// The node judged at least one query, so it is the leader.
    judged: bool,
    /// Reason for which queries are left, preferring one that requires another node. `None` if all were judged.
    unknown: Option<Unknown>,
}

/// Unanswered queries to one group, and the answers so far. All answers are sent together when this is dropped.
struct PendingQueries<Q: Query> {
    queries: Vec<Q>,
    settled: Answers<Q>,
    /// Answer for the remaining queries.
    unknown: Unknown,
    to: mpsc::Sender<Answers<Q>>,
}

impl<Q: Query> PendingQueries<Q> {
    fn new(queries: Vec<Q>, to: mpsc::Sender<Answers<Q>>) -> Self {
        Self {
            settled: Vec::with_capacity(queries.len()),
            queries,
            unknown: Unknown::Disconnected,
            to,
        }
    }

    /// Stores the judged answers. The other queries remain.
    fn settle(&mut self, outcomes: Vec<Q::Outcome>) -> Settled {
        let sends_on = |unknown: &Unknown| !matches!(unknown, Unknown::Busy | Unknown::Discarded);
        let mut all = Settled {
            judged: false,
            unknown: None,
        };
        for (query, outcome) in std::mem::take(&mut self.queries).into_iter().zip(outcomes) {
            match Q::why_unknown(&outcome) {
                Some(unknown) => {
                    all.unknown = all.unknown.filter(sends_on).or(Some(unknown));
                    self.queries.push(query);
                }
                None => {
                    all.judged = true;
                    self.settled.push((query, outcome));
                }
            }
        }
        all
    }

    fn answer(mut self, unknown: Unknown) {
        self.unknown = unknown;
    }
}

impl<Q: Query> Drop for PendingQueries<Q> {
    fn drop(&mut self) {
        let mut answers = std::mem::take(&mut self.settled);
        let left = std::mem::take(&mut self.queries).into_iter();
        answers.extend(left.map(|query| (query, Q::unknown(self.unknown))));
        // Fails only if the caller has dropped the stream. Otherwise there is capacity for one message per request.
        let _ = self.to.try_send(answers);
    }
}

#[cfg(test)]
mod tests;
