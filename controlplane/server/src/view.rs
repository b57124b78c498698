//! View: the world and the state of the log at one moment, for reconcilers, requests and metrics.
//! Adds to the lookups of [`World`] what depends on the time. Decisions use only recent reports; `last_…` returns them at any age, for
//! display. Creating a view takes constant time.

mod allocations;
mod focus;
mod sleep;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use tenure_control_model::{
    Change, Cluster, ClusterId, Event, EventId, LeftBehind, Node, NodePolicy, NodeReport, Replica, ReplicaSeen,
    ReplicaState, Shard, Standing, StreamSeen, Tenant, TenantKey, World, quota_use,
};
use tenure_types::{BootTime, Check, Epoch, NodeId, Owner, Quota, QuotaUse, WallTime};

pub(crate) use self::allocations::Allocations;
pub(crate) use self::focus::Focus;
pub(crate) use self::sleep::asleep_in;
use crate::convert::truncated;
use crate::observed::{Observed, is_recent, since};
use crate::options::Options;
use crate::snapshots::SNAPSHOTTER_TIMEOUT;
use crate::supplied::SuppliedCertificates;

/// Time in which all live nodes have connected and reported. They wait up to 2 s between two attempts.
pub(crate) const CATCH_UP_MAX: Duration = Duration::from_secs(3);

/// Maximum age of the log's state for decisions.
const OBSERVATION_AGE_MAX: Duration = Duration::from_millis(1500);

/// Desired and reported state at one moment.
#[derive(Debug, Clone)]
pub(crate) struct View {
    pub(crate) world: World,
    /// Clusters that a loop has to look at; `None` for all. Lookups are not limited to them.
    pub(crate) focus: Option<Arc<BTreeSet<ClusterId>>>,
    /// Number of the last turn of each tenant that has had a change lately. `None` is the platform.
    pub(crate) turns: Arc<BTreeMap<Option<TenantKey>, u64>>,
    pub(crate) allocations: Arc<Allocations>,
    /// Time from which this process may lack reports that nodes have sent. `None` while all control planes keep up.
    pub(crate) stalled_from: Option<WallTime>,
    /// Newest known state of the log.
    pub(crate) observed: Arc<Observed>,
    /// See [`Shared::awaits_bulletin`](crate::Shared::awaits_bulletin).
    pub(crate) awaits_bulletin: bool,
    pub(crate) options: Arc<Options>,
    /// Certificates that the operator has supplied.
    pub(crate) supplied: SuppliedCertificates,
    /// Time before which all changes are in a backup. `None` if this process makes none.
    pub(crate) backed_up_at: Option<WallTime>,
    pub(crate) now: WallTime,
    pub(crate) boot: BootTime,
    /// Time for which this process has been watching without a gap.
    pub(crate) watching_for: Duration,
    /// Time for which this process has seen each node silent. Only the reconcilers measure it.
    pub(crate) silences: BTreeMap<NodeId, Duration>,
}

impl Deref for View {
    type Target = World;

    fn deref(&self) -> &World {
        &self.world
    }
}

impl View {
    /// Returns the view after a change.
    pub(crate) fn after(&self, change: &Change) -> Self {
        let mut after = self.clone();
        after.world.apply(change);
        after
    }

    /// Returns for how long this process has not heard from a node. Time before the start of this process does not count.
    pub(crate) fn silence_of(&self, node: NodeId) -> Duration {
        self.silences.get(&node).copied().unwrap_or_default()
    }

    /// Returns for how long an operation that began then has been waiting while this process was watching. Nodes may
    /// have finished it in the meantime, but nobody was there to receive their reports.
    pub(crate) fn waited_since(&self, begun: WallTime) -> Duration {
        since(begun, self.now).min(self.watching_for)
    }

    /// Whether the node has reported within its lease.
    pub(crate) fn is_alive(&self, node: NodeId) -> bool {
        let seen_at = self.node(node).map(|node| node.seen_at);
        seen_at.is_some_and(|seen_at| self.is_within_lease(seen_at))
    }

    /// Whether a report from this time shows that its node is alive. A stall of this process doesn't count.
    fn is_within_lease(&self, at: WallTime) -> bool {
        let stalled = self.stalled_from.map_or(Duration::ZERO, |from| since(from, self.now));
        is_recent(at, self.now, self.options.node_lease.saturating_add(stalled))
    }

    /// Whether this process has just started or stalled, and may not have heard yet from all that run.
    pub(crate) fn is_catching_up(&self) -> bool {
        let is_unheard = |node: &Node| {
            !self.is_alive(node.id) || self.last_report(node.id).is_some() && self.report_of(node.id).is_none()
        };
        let is_starting = self.watching_for < CATCH_UP_MAX && self.nodes.iter().any(is_unheard);
        let Some(from) = self.stalled_from.filter(|_| !is_starting) else {
            return is_starting;
        };
        let is_behind = |at, age_max| since(at, from) <= age_max && since(at, self.now) > age_max;
        let (mut snapshotters, mut streams) = (self.snapshotters.iter(), self.observed.streams.values().take(1));
        self.nodes
            .iter()
            .any(|node| is_behind(node.seen_at, self.options.node_lease))
            || snapshotters.any(|snapshotter| is_behind(snapshotter.seen_at, SNAPSHOTTER_TIMEOUT))
            || streams.any(|seen| is_behind(seen.at, OBSERVATION_AGE_MAX))
    }

    /// Whether the node is not alive, and this process has been waiting for it for a whole lease. Right after a start
    /// no node has reported yet.
    pub(crate) fn is_dead(&self, node: NodeId) -> bool {
        !self.is_alive(node) && self.silence_of(node) > self.options.node_lease
    }

    /// Returns why it is not known yet whether the database is an older copy. That shows only until its generation has overtaken the newest.
    pub(crate) fn doubt(&self) -> Option<&'static str> {
        let within = self.watching_for.saturating_add(self.options.node_lease);
        // The bulletin is empty after an upgrade from 0.1.0, and may be old after a recovery of the log.
        if !self.nodes.is_empty() && self.nodes.iter().all(|node| since(node.seen_at, self.now) > within) {
            return Some(
                "no data node has connected since the control plane started, so its database may be an older copy: try again when one runs",
            );
        }
        (self.awaits_bulletin && !self.nodes.iter().all(|node| self.is_alive(node.id))).then_some(
            "a data node is silent, and the log has not answered since the control plane started, so its database may be an older copy: \
             try again when the log runs",
        )
    }

    /// Whether the node is alive, and accepts new replicas.
    pub(crate) fn is_open(&self, node: NodeId) -> bool {
        self.is_alive(node) && self.node(node).is_some_and(|node| node.policy == NodePolicy::Active)
    }

    pub(crate) fn zone_of(&self, node: NodeId) -> Option<&str> {
        self.node(node).map(|node| node.zone.as_str())
    }

    /// Returns the newest report of a live node.
    pub(crate) fn report_of(&self, node: NodeId) -> Option<&NodeReport> {
        let report = self.last_report(node)?;
        // A node that has just reconnected may not have reported yet: this report is from its previous process.
        let is_fresh = self.is_within_lease(report.at);
        (self.is_alive(node) && is_fresh).then_some(report)
    }

    /// Returns the reason why a check fails on a live node.
    pub(crate) fn failure(&self, node: NodeId, check: Check) -> Option<&str> {
        self.report_of(node)?.failure(check)
    }

    /// Returns all quotas of a tenant with their use.
    pub(crate) fn quotas_of(&self, tenant: &Tenant) -> [QuotaUse; Quota::ALL.len()] {
        let reports = Vec::from_iter(self.nodes.iter().filter_map(|node| self.report_of(node.id)));
        Quota::ALL.map(|quota| quota_use(self, &reports, tenant, quota))
    }

    /// Returns the replica as reported by its node, if the node is alive.
    pub(crate) fn seen(&self, shard: &Shard, node: NodeId) -> Option<&ReplicaSeen> {
        self.report_of(node)?.replica(shard.stream)
    }

    /// Returns the replica as its node last reported it.
    pub(crate) fn last_seen(&self, shard: &Shard, node: NodeId) -> Option<&ReplicaSeen> {
        self.last_report(node)?.replica(shard.stream)
    }

    /// Returns why a node could not host a shard, if its last report has a reason.
    pub(crate) fn last_refusal(&self, cluster: &Cluster, shard: &Shard, node: NodeId) -> Option<&str> {
        let refusals = &self.last_report(node)?.refusals;
        let tenant = self.tenant(cluster.tenant)?.number;
        let of_shard = refusals.iter().find(|refusal| refusal.stream == Some(shard.stream));
        let of_cluster = || {
            refusals
                .iter()
                .find(|refusal| refusal.is_of_whole(tenant, &cluster.name))
        };
        of_shard.or_else(of_cluster).map(|refusal| refusal.reason.as_str())
    }

    /// Returns the replicas that a cluster change must reach. A retired one counts only while its node is up, since that may never return.
    pub(crate) fn awaited_replicas(&self, cluster: ClusterId) -> impl Iterator<Item = &Replica> {
        self.answering_for(cluster)
            .filter(|replica| replica.state == ReplicaState::Wanted || self.is_alive(replica.node))
    }

    /// Returns the nodes whose replicas of a cluster enforced, at their last report, users with none of these digests.
    pub(crate) fn with_other_users(&self, cluster: &Cluster, digests: &[u64]) -> BTreeSet<NodeId> {
        let differs = |replica: &&Replica| {
            self.shard(replica.shard).is_some_and(|shard| {
                self.last_seen(shard, replica.node)
                    .is_some_and(|seen| match seen.access_digest {
                        Some(digest) => !digests.contains(&digest),
                        // A node of an earlier build ignores certificates, and refuses users with restrictions.
                        None => {
                            cluster.client_certificates.is_some()
                                || self.last_refusal(cluster, shard, replica.node).is_some()
                        }
                    })
            })
        };
        self.awaited_replicas(cluster.id)
            .filter(differs)
            .map(|replica| replica.node)
            .collect()
    }

    /// Whether the node of a leaving replica reports that it no longer hosts it.
    pub(crate) fn is_removed(&self, replica: &Replica) -> bool {
        let Some(shard) = self.shard(replica.shard) else {
            return true;
        };
        self.report_of(replica.node).is_some_and(|report| {
            let is_hosted = report.replica(shard.stream).is_some();
            // The report must be from after the node was told to remove the replica. Its time alone is not enough, because the clock may have
            // been set back. Its generation alone is not enough either: while other changes go on, every report is behind.
            let is_recent_enough = report.at > replica.since || report.generation == self.generation;
            is_recent_enough && !is_hosted
        })
    }

    /// Returns the state of a shard's stream in the log, unless it is outdated.
    pub(crate) fn stream(&self, shard: &Shard) -> Option<&StreamSeen> {
        let seen = self.last_stream(shard)?;
        is_recent(seen.at, self.now, OBSERVATION_AGE_MAX).then_some(seen)
    }

    /// Returns the newest known state of a shard's stream in the log.
    pub(crate) fn last_stream(&self, shard: &Shard) -> Option<&StreamSeen> {
        self.observed.streams.get(&shard.stream)
    }

    /// Returns for how long the log has not heard from the owner, including the time since the log's answer.
    pub(crate) fn silent(&self, stream: &StreamSeen) -> Duration {
        stream.silent.saturating_add(since(stream.at, self.now))
    }

    /// Returns the newest known epoch and its owner.
    pub(crate) fn owned(&self, shard: &Shard) -> Option<(Epoch, Owner)> {
        let reported = self.last_stream(shard).and_then(|stream| stream.owned);
        // Either the database or the last answer of the log may be newer.
        let known = [reported, shard.owned].into_iter().flatten();
        known.max_by_key(|(epoch, _)| *epoch)
    }

    /// Whether the shard has a primary that serves it.
    pub(crate) fn is_served(&self, shard: &Shard) -> bool {
        self.stream(shard).is_some_and(|seen| {
            let owner = seen.owned.map(|(_, owner)| owner.node);
            let reported = owner.and_then(|node| self.seen(shard, node));
            seen.is_heard() && reported.is_some_and(|seen| seen.standing == Standing::Primary)
        })
    }

    /// Whether the owner of a shard may be in contact with the log, even if this process cannot reach its node.
    pub(crate) fn may_be_heard(&self, shard: &Shard) -> bool {
        self.stream(shard).is_none_or(StreamSeen::is_heard)
    }

    /// Returns a replica that could own the shard next, but could not follow `primary` because of its older engine.
    pub(crate) fn left_behind_by(&self, shard: &Shard, primary: NodeId) -> Option<LeftBehind> {
        let owner = self.owned(shard).map(|(_, owner)| owner.node);
        self.left_behind(shard, primary, |node| owner != Some(node) && self.is_alive(node))
    }

    /// Returns a new event about a cluster, or about the platform. Shortens the message, since a tenant is limited only in rows.
    pub(crate) fn event(&self, kind: &str, cluster: Option<&Cluster>, message: String) -> Event {
        Event {
            id: EventId::new(new_id()),
            at: self.now,
            kind: kind.to_owned(),
            message: truncated(message),
            tenant: cluster.map(|cluster| cluster.tenant),
            cluster: cluster.map(|cluster| cluster.id),
            shard: None,
            node: None,
        }
    }
}

/// Returns a new id: a UUID of version 7, so ids sort by age. Takes the time and random bytes of the machine.
pub(crate) fn new_id() -> u128 {
    uuid::Uuid::now_v7().as_u128()
}
