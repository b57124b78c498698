//! Conditions of clusters: whether a cluster works at the moment, and if not, why.
//! A condition is `True` or `False` only if everything that it depends on was reported. Otherwise it is `Unknown`.

use std::collections::BTreeSet;

use tenure_admin::{Condition, ConditionStatus, ConditionType, ReplicaRole};
use tenure_control_model::{Beginning, Cluster, Shard, Standing};
use tenure_log::GroupStatus;
use tenure_types::{Check, GroupId, NodeId};

use super::shard::role;
use crate::snapshots::{Freshness, Stale, freshness, short_window};
use crate::text::{data_node, log_node};
use crate::view::View;

/// Returns all conditions of a cluster, always in the same order.
pub(crate) fn conditions(view: &View, cluster: &Cluster) -> Vec<Condition> {
    let shards = &Vec::from_iter(view.shards_of(cluster.id));
    vec![
        condition(ConditionType::Available, available(view, cluster, shards)),
        condition(ConditionType::Durable, durable(view, shards)),
        condition(ConditionType::ReplicasReady, replicas_ready(view, cluster, shards)),
        condition(ConditionType::ZoneRedundant, zone_redundant(view, cluster, shards)),
        condition(ConditionType::Scheduled, scheduled(view, cluster, shards)),
        condition(ConditionType::SnapshotsFresh, snapshots_fresh(view, shards)),
        condition(ConditionType::RestoreWindowKept, window_kept(view, cluster, shards)),
        condition(ConditionType::UsersApplied, users_applied(view, cluster)),
    ]
}

/// Status, reason and message of a condition.
type Finding = (ConditionStatus, &'static str, String);

fn condition(kind: ConditionType, (status, reason, message): Finding) -> Condition {
    Condition {
        kind,
        status,
        reason: reason.to_owned(),
        message,
    }
}

/// Returns the first finding that is `False`, otherwise the first one, and `fine` if there is none.
fn worst(findings: impl Iterator<Item = Option<Finding>>, fine: Finding) -> Finding {
    let is_false = |finding: &Finding| finding.0 == ConditionStatus::False;
    let findings: Vec<Finding> = findings.flatten().collect();
    let first = findings.iter().find(|finding| is_false(finding)).or(findings.first());
    first.cloned().unwrap_or(fine)
}

fn available(view: &View, cluster: &Cluster, shards: &[&Shard]) -> Finding {
    let fine = (
        ConditionStatus::True,
        "AllShardsAnswer",
        "every shard has a primary that answers".to_owned(),
    );
    worst(shards.iter().map(|shard| unavailable(view, cluster, shard)), fine)
}

fn unavailable(view: &View, cluster: &Cluster, shard: &Shard) -> Option<Finding> {
    let name = &shard.name;
    let failed = |reason, message| Some((ConditionStatus::False, reason, message));
    let Some(stream) = view.last_stream(shard) else {
        let message = format!("the log has not reported shard {name} yet");
        return Some((ConditionStatus::Unknown, "NotObserved", message));
    };
    let (Some((_, owner)), Some(lease)) = (stream.owned, stream.lease) else {
        return failed("NoPrimary", format!("shard {name} has had no primary yet"));
    };
    // Replicas that can load it come first.
    if let Some(Some(too_large)) = live_nodes(view, shard)
        .map(|node| too_large(view, cluster, shard, node))
        .min()
    {
        return failed("DataTooLarge", too_large);
    }
    if view.is_asleep(shard) {
        let lacks_store = |node| {
            view.process(&data_node(node))
                .and_then(|row| view.store_problem(row))
                .is_some()
        };
        if (stream.is_trimmed || shard.beginning != Beginning::Empty) && live_nodes(view, shard).all(lacks_store) {
            return failed(
                "CannotWake",
                format!("shard {name} cannot wake: its nodes cannot read the object store"),
            );
        }
        let message = format!("shard {name} is asleep, and wakes for the next data command");
        return Some((ConditionStatus::True, "Asleep", message));
    }
    let waking = || Some((ConditionStatus::True, "Waking", format!("shard {name} is waking")));
    let mut standings = view
        .members_of(shard.id)
        .filter_map(|replica| view.seen(shard, replica.node));
    // The log and the reports show the steps of waking at different times.
    if !view.is_served(shard) && standings.any(|seen| seen.standing == Standing::Waking) {
        return waking();
    }
    if stream.released && cluster.spec.sleep_after().is_some() {
        // Replicas without a problem come first.
        match live_nodes(view, shard)
            .map(|node| view.last_refusal(cluster, shard, node))
            .min()
        {
            Some(None) => return waking(),
            Some(Some(problem)) => return failed("CannotWake", format!("shard {name} cannot wake: {problem}")),
            None => {}
        }
    }
    let node = data_node(owner.node);
    let failed = |reason, message| {
        failed(
            reason,
            with_cause(message, view.last_refusal(cluster, shard, owner.node)),
        )
    };
    if stream.released {
        return failed(
            "NoPrimary",
            format!("{node} released shard {name}, and no other node has taken it yet"),
        );
    }
    let silent = view.silent(stream);
    if silent >= lease.as_duration() {
        let message = format!(
            "the log has not heard from {node} about shard {name} for {} ms",
            silent.as_millis()
        );
        return failed("PrimarySilent", message);
    }
    let standing = view.last_seen(shard, owner.node).map(|seen| seen.standing);
    if standing == Some(Standing::Primary) {
        return None;
    }
    if standing == Some(Standing::Asleep) {
        return waking();
    }
    failed(
        "PrimaryNotReady",
        format!("{node} owns shard {name} but does not serve it yet"),
    )
}

fn with_cause(message: String, cause: Option<&str>) -> String {
    message + &cause.map(|cause| format!(": {cause}")).unwrap_or_default()
}

/// Returns the message if the data of a shard doesn't fit into its replica on a node.
fn too_large(view: &View, cluster: &Cluster, shard: &Shard, node: NodeId) -> Option<String> {
    let (reason, node) = (view.failure(node, Check::Memory(shard.stream))?, data_node(node));
    Some(format!(
        "shard {} cannot be loaded on {node}: {reason}. Raise that with `tenure cluster update {} --memory`",
        shard.name, cluster.name
    ))
}

/// Returns the live nodes that report a replica of the shard.
fn live_nodes(view: &View, shard: &Shard) -> impl Iterator<Item = NodeId> {
    let nodes = view.members_of(shard.id).map(|replica| replica.node);
    nodes.filter(|node| view.seen(shard, *node).is_some())
}

/// Returns why the primary of a shard can't write. Without a primary, why none of its nodes could.
fn unwritable(view: &View, shard: &Shard) -> Option<Finding> {
    let (name, primary) = (&shard.name, view.primary_of(shard));
    if let Some(reason) = live_nodes(view, shard).find_map(|node| view.failure(node, Check::Writes(shard.stream))) {
        return Some((
            ConditionStatus::False,
            "WritesRefused",
            format!("shard {name} refuses writes: {reason}"),
        ));
    }
    let writers = live_nodes(view, shard).filter(|node| primary.is_none_or(|primary| primary == *node));
    // Nodes without a failure come first.
    let reason = writers
        .map(|node| view.failure(node, Check::Log(shard.stream.group())))
        .min()??;
    Some((
        ConditionStatus::False,
        "WritesFail",
        format!("shard {name} cannot write to its log: {reason}"),
    ))
}

fn durable(view: &View, shards: &[&Shard]) -> Finding {
    let unwritable = shards.iter().map(|shard| unwritable(view, shard));
    let Some(log) = &view.observed.log else {
        let message = "the log does not answer the control plane".to_owned();
        return worst(unwritable, (ConditionStatus::Unknown, "LogNotObserved", message));
    };
    let with_leader: BTreeSet<GroupId> = log
        .groups
        .iter()
        .filter(|group| group.leader.is_some())
        .map(|group| group.group)
        .collect();
    let fine = (
        ConditionStatus::True,
        "LogHasLeaders",
        "every shard's log group has a leader".to_owned(),
    );
    let without_leader = |shard: &&Shard| {
        let group = shard.stream.group();
        let message = format!("{group} of shard {} has no leader: writes wait", shard.name);
        (!with_leader.contains(&group)).then_some((ConditionStatus::False, "LogWithoutLeader", message))
    };
    let silent = |group: &GroupStatus| {
        let node = log_node(*group.silent.first()?);
        let message = format!("{node} does not answer the other log nodes: if more of them are lost, writes stop");
        Some((ConditionStatus::True, "LogNodeSilent", message))
    };
    let silent = log.groups.iter().map(silent);
    worst(shards.iter().map(without_leader).chain(unwritable).chain(silent), fine)
}

fn replicas_ready(view: &View, cluster: &Cluster, shards: &[&Shard]) -> Finding {
    let fine = (
        ConditionStatus::True,
        "AllReplicasFollow",
        "every replica follows its primary".to_owned(),
    );
    worst(shards.iter().map(|shard| not_ready(view, cluster, shard)), fine)
}

fn not_ready(view: &View, cluster: &Cluster, shard: &Shard) -> Option<Finding> {
    let failed = |reason, message| Some((ConditionStatus::False, reason, message));
    let name = &shard.name;
    let mut members = 0;
    for replica in view.settled_members_of(shard.id) {
        members += 1;
        let node = data_node(replica.node);
        if let Some(reason) = view.failure(replica.node, Check::Reads(shard.stream)) {
            return failed(
                "ReplicaStale",
                format!("the replica of shard {name} on {node} refuses reads: {reason}"),
            );
        }
        if let Some(too_large) = too_large(view, cluster, shard, replica.node) {
            return failed("DataTooLarge", too_large);
        }
        match role(view, shard, replica) {
            ReplicaRole::Primary | ReplicaRole::Replica | ReplicaRole::Asleep | ReplicaRole::Waking => {}
            ReplicaRole::Lost => {
                return failed(
                    "ReplicaLost",
                    format!("{node}, which hosts shard {name}, is not responding"),
                );
            }
            ReplicaRole::Broken => return failed("ReplicaBroken", format!("shard {name} has failed on {node}")),
            ReplicaRole::Outdated => {
                return failed(
                    "ReplicaOutdated",
                    format!("shard {name} is written by a newer engine than that of {node}: upgrade {node}"),
                );
            }
            ReplicaRole::Pending
            | ReplicaRole::Loading
            | ReplicaRole::Lapsed
            | ReplicaRole::Sealed
            | ReplicaRole::Leaving => {
                let cause = view.last_refusal(cluster, shard, replica.node);
                return failed(
                    "ReplicaNotReady",
                    with_cause(format!("shard {name} is not ready on {node}"), cause),
                );
            }
        }
    }
    if members < members_of(cluster) {
        return failed("ReplicaMissing", missing(shard, members, cluster));
    }
    None
}

fn zone_redundant(view: &View, cluster: &Cluster, shards: &[&Shard]) -> Finding {
    if cluster.spec.replicas == 0 {
        let message = "the cluster has no replicas: a shard is unavailable if its zone fails".to_owned();
        return (ConditionStatus::False, "NoReplicas", message);
    }
    let fine = (
        ConditionStatus::True,
        "ZonesDiffer",
        "no zone has two replicas of one shard".to_owned(),
    );
    worst(shards.iter().map(|shard| shares_zone(view, shard)), fine)
}

fn shares_zone(view: &View, shard: &Shard) -> Option<Finding> {
    let mut zones = BTreeSet::new();
    for replica in view.settled_members_of(shard.id) {
        let Some(zone) = view.zone_of(replica.node) else {
            let message = format!(
                "{}, which hosts shard {}, is unknown",
                data_node(replica.node),
                shard.name
            );
            return Some((ConditionStatus::Unknown, "NodeUnknown", message));
        };
        if !zones.insert(zone) {
            let message = format!(
                "zone {zone} has two replicas of shard {}: no other zone had room",
                shard.name
            );
            return Some((ConditionStatus::False, "ZoneShared", message));
        }
    }
    if zones.len() < 2 {
        let message = format!("shard {} has fewer than two replicas", shard.name);
        return Some((ConditionStatus::False, "ReplicaMissing", message));
    }
    None
}

fn snapshots_fresh(view: &View, shards: &[&Shard]) -> Finding {
    let shards = shards.iter().copied();
    match freshness(view, &view.observed, view.now, view.watching_for, shards) {
        Freshness::Fresh => (
            ConditionStatus::True,
            "SnapshotsMade",
            "snapshots are up to date".to_owned(),
        ),
        Freshness::Unknown => (
            ConditionStatus::Unknown,
            "NoSnapshotterYet",
            "the control plane has just started, and no snapshotter has reported yet".to_owned(),
        ),
        Freshness::Stale(stale, message) => {
            let reason = match stale {
                Stale::NoSnapshotter => "NoSnapshotter",
                Stale::OtherStore => "OtherObjectStore",
                Stale::Failing => "SnapshotsFail",
                Stale::Late => "SnapshotsLate",
            };
            (ConditionStatus::False, reason, message)
        }
    }
}

fn window_kept(view: &View, cluster: &Cluster, shards: &[&Shard]) -> Finding {
    match short_window(view, cluster, shards.iter().copied(), view.now) {
        Some(message) => (ConditionStatus::False, "ArchiveFull", message),
        None => (
            ConditionStatus::True,
            "ArchiveFits",
            "the archive has room for the restore window".to_owned(),
        ),
    }
}

fn users_applied(view: &View, cluster: &Cluster) -> Finding {
    let fine = (
        ConditionStatus::True,
        "AllReplicasCurrent",
        "every replica has the current users".to_owned(),
    );
    let behind = view.with_other_users(cluster, &[cluster.access_digest()]);
    let Some(node) = behind.iter().min_by_key(|node| view.is_alive(**node)) else {
        return fine;
    };
    let (reason, state) = match view.is_alive(*node) {
        true => ("NotAppliedYet", "has not applied the last change of users yet"),
        false => (
            "NodeCutOff",
            "has not confirmed the last change of users: it is not responding. If it still runs, it gets the change through the log or stops serving",
        ),
    };
    (ConditionStatus::False, reason, format!("{} {state}", data_node(*node)))
}

fn scheduled(view: &View, cluster: &Cluster, shards: &[&Shard]) -> Finding {
    let fine = (
        ConditionStatus::True,
        "AllReplicasPlaced",
        "every replica has a node".to_owned(),
    );
    let lacks = |shard: &&Shard| {
        let members = view.members_of(shard.id).count();
        let finding = (
            ConditionStatus::False,
            "ReplicaMissing",
            missing(shard, members, cluster),
        );
        (members < members_of(cluster)).then_some(finding)
    };
    worst(shards.iter().map(lacks), fine)
}

fn missing(shard: &Shard, members: usize, cluster: &Cluster) -> String {
    format!("shard {} has {members} of {} replicas", shard.name, members_of(cluster))
}

fn members_of(cluster: &Cluster) -> usize {
    usize::from(cluster.spec.replicas) + 1
}
