//! Status: health at a glance, and the reasons, for requests, metrics and upgrades.
//! Its size does not depend on the number of clusters. A tenant learns nothing that its clusters' conditions do not say.
//! Planned states are no problems: a drained node that is off, or a cluster without replicas.

mod isolation;
mod machines;
mod probes;

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

use tenure_admin::HealthState::{self, Degraded, Down, Healthy};
use tenure_admin::{Component, ConditionStatus, ConditionType, Finding, Status};
use tenure_control_model::{Cluster, ClusterState, Node, NodePolicy, Shard, Standing, TenantKey, size};
use tenure_log::{GroupStatus, LogStatus, ROUND_TRIP_MAX};
use tenure_types::{Check, ClusterMode, GroupId, StreamId};

use crate::observed::{is_recent, since};
use crate::processes::{CONTROL_PLANE_TIMEOUT, UNLIST_AFTER};
use crate::show;
use crate::snapshots::{Idle, SNAPSHOTTER_TIMEOUT, idle, responding};
use crate::text::{data_node, log_node, time};
use crate::view::View;

/// Maximum number of subjects that a finding names.
const SUBJECTS_MAX: usize = 20;
/// Maximum number of operations that the summary names.
const OPERATIONS_MAX: usize = 3;
/// Remaining validity below which a supplied certificate is a problem. Clients of ACME renew earlier.
const SUPPLIED_LEFT_MIN: Duration = Duration::from_secs(14 * 24 * 3600);

/// Returns the status of a tenant's clusters, or that of the whole platform.
pub(crate) fn status(view: &View, tenant: Option<TenantKey>, backup_problem: Option<String>) -> Status {
    let mut components = Vec::new();
    if tenant.is_none() {
        components.extend(of_platform(view, backup_problem, &[]));
    }
    components.extend([clusters(view, tenant, &[]), operations(view, tenant)]);
    Status {
        health: components
            .iter()
            .map(|component| component.health)
            .fold(Healthy, Ord::max),
        tenant: tenant.map(|id| view.tenant_name(id)),
        components,
    }
}

/// Returns the components that only operators see, without the findings about the `ignored` tenants.
pub(crate) fn of_platform(
    view: &View,
    backup_problem: Option<String>,
    ignored: &[TenantKey],
) -> impl Iterator<Item = Component> + use<> {
    let always = [
        control_plane(view, backup_problem),
        log(view),
        data_nodes(view, ignored),
        snapshots(view, ignored),
        certificates(view),
        probes::component(view, ignored),
    ];
    (always.into_iter().chain(isolation::component(view))).chain(machines::component(view))
}

/// Returns all problems of the platform and its clusters, without notes and those of the `ignored` tenants.
pub(crate) fn problems(view: &View, ignored: &[TenantKey]) -> impl Iterator<Item = Finding> + use<> {
    let components = of_platform(view, None, ignored).chain([clusters(view, None, ignored)]);
    let findings = components.flat_map(|component| component.findings);
    findings.filter(|finding| finding.health != Healthy)
}

/// Returns the shard of a stream, unless it is one of these tenants.
fn shard_unless<'v>(view: &'v View, stream: StreamId, ignored: &[TenantKey]) -> Option<&'v Shard> {
    let shard = view.shard_of(stream)?;
    (!ignored.contains(&view.cluster(shard.cluster)?.tenant)).then_some(shard)
}

/// Findings of a component. Those with the same reason are merged.
#[derive(Default)]
struct Findings(Vec<Finding>);

impl Findings {
    fn add(&mut self, health: HealthState, reason: &str, subject: &str, message: impl Into<String>, hint: &str) {
        match self.0.iter_mut().find(|known| known.reason == reason) {
            Some(known) => {
                known.health = known.health.max(health);
                if known.subjects.last().is_some_and(|last| last == subject) {
                    return;
                }
                known.count += 1;
                known
                    .subjects
                    .extend((known.count <= SUBJECTS_MAX).then(|| subject.to_owned()));
            }
            None => self.0.push(Finding {
                health,
                reason: reason.to_owned(),
                subjects: vec![subject.to_owned()],
                count: 1,
                message: message.into(),
                hint: hint.to_owned(),
            }),
        }
    }

    fn into_component(mut self, name: &str, summary: String) -> Component {
        self.0.sort_by_key(|finding| Reverse(finding.health));
        Component {
            name: name.to_owned(),
            health: self.0.first().map_or(Healthy, |worst| worst.health),
            summary,
            findings: self.0,
        }
    }
}

fn control_plane(view: &View, backup_problem: Option<String>) -> Component {
    let mut found = Findings::default();
    let docs = "see operate/recovery.md in the book";
    if view.recovery.is_some() {
        let message = "a recovery waits for data nodes, and nothing is changed meanwhile";
        found.add(
            Degraded,
            "Recovering",
            "database",
            message,
            "tenure event list --all-tenants says for which",
        );
    } else if let Some(ahead) = view.outrun_by() {
        let message = format!("an older copy, so nothing is changed: {ahead}");
        found.add(Degraded, "DatabaseBehind", "database", message, docs);
    } else if let Some(problem) = backup_problem {
        found.add(
            Degraded,
            "NoBackups",
            "database",
            format!("not backed up: {problem}"),
            docs,
        );
    }
    let known = view.control_planes.iter();
    let (running, silent): (Vec<_>, Vec<_>) = known
        .filter(|row| is_recent(row.seen_at, view.now, UNLIST_AFTER))
        .partition(|row| is_recent(row.seen_at, view.now, CONTROL_PLANE_TIMEOUT));
    for row in &silent {
        let message = format!("silent since {}", time(row.seen_at));
        found.add(
            Degraded,
            "ControlPlaneDown",
            &row.name,
            message,
            "start it; it is forgotten after a day",
        );
    }
    let leader = view.leader().map_or("none", |leader| &leader.name);
    let summary = format!(
        "{} of {} running; {leader} leads",
        running.len(),
        running.len() + silent.len()
    );
    found.into_component("control plane", summary)
}

fn log(view: &View) -> Component {
    let mut found = Findings::default();
    let start = "start the log nodes that are down; tenure top shows which. If all run, check the network";
    let Some(log) = &view.observed.log else {
        // Primaries lose their leases without a log. If they have not, only this process is cut off.
        let health = if has_primary(view, &view.shards) && !probes::fails_everywhere(view, Check::Log(GroupId::new(0)))
        {
            Degraded
        } else {
            Down
        };
        found.add(
            health,
            "LogNotObserved",
            "log",
            "it does not answer the control plane",
            start,
        );
        return found.into_component("log", "unknown".to_owned());
    };
    let without_leader = Vec::from_iter(log.groups.iter().filter(|group| group.leader.is_none()));
    for group in &without_leader {
        found.add(
            Down,
            "LogWithoutLeader",
            &group.group.to_string(),
            "no leader, so writes wait",
            start,
        );
    }
    let voters = BTreeSet::from_iter(log.groups.iter().flat_map(|group| &group.voters));
    let silent = BTreeSet::from_iter(log.groups.iter().flat_map(|group| &group.silent));
    for node in &silent {
        let message = "does not answer the other log nodes; without a majority, writes stop";
        let name = log_node(**node);
        let hint = machines::how_to_start(view, &name);
        let hint = hint
            .as_deref()
            .unwrap_or("start it, or replace it: tenure log replace --help");
        found.add(Degraded, "LogNodeSilent", &name, message, hint);
    }
    unwritten(log, &mut found);
    let (answering, led) = (
        voters.difference(&silent).count(),
        log.groups.len() - without_leader.len(),
    );
    let distance = distance(log, &mut found).unwrap_or_default();
    let summary = format!(
        "{answering} of {} nodes answer; {led} of {} groups have a leader{distance}",
        voters.len(),
        log.groups.len()
    );
    found.into_component("log", summary)
}

/// Adds the voters that answer, but can't store what the others have.
fn unwritten(log: &LogStatus, found: &mut Findings) {
    let (health, message) = match log.groups.iter().any(GroupStatus::are_disks_full) {
        true => (Down, "its disk is full, so writes are refused"),
        false => (
            Degraded,
            "its disk is full; without a majority of other disks, writes are refused",
        ),
    };
    for node in BTreeSet::from_iter(log.groups.iter().flat_map(|group| &group.full)) {
        let hint = "enlarge the disk, or remove other files, but none of the log. Keep cap_bytes below its size";
        found.add(health, "LogDiskFull", &log_node(*node), message, hint);
    }
    for node in BTreeSet::from_iter(log.groups.iter().flat_map(|group| &group.behind)) {
        let message = "is more than 10 s behind the other log nodes; if one of them is lost, writes may stop";
        let hint = "wait if it has just started; otherwise check its disk and its network";
        found.add(Degraded, "LogNodeBehind", &log_node(*node), message, hint);
    }
}

/// Adds a finding if the log nodes are far apart. Returns the end of the summary, if a round trip was measured.
fn distance(log: &LogStatus, found: &mut Findings) -> Option<String> {
    let measured = || log.groups.iter().flat_map(|group| &group.round_trips);
    // Each group measures for itself, and a busy one measures too much.
    let shortest_to = |node| measured().filter(|(to, _)| *to == node).map(|(_, time)| *time).min();
    let longest = measured().filter_map(|(node, _)| shortest_to(node)).max()?;
    let millis = longest.as_micros().div_ceil(1000);
    if longest > ROUND_TRIP_MAX {
        let message =
            format!("a round trip between its nodes takes {millis} ms, so writes are slow and leases may expire");
        let hint = "check the network and the load of the machines: see operate/log.md#distance in the book";
        found.add(Degraded, "LogNodesFarApart", "log", message, hint);
    }
    Some(format!("; round trips up to {millis} ms"))
}

fn data_nodes(view: &View, ignored: &[TenantKey]) -> Component {
    let mut found = Findings::default();
    if view.nodes.is_empty() {
        found.add(
            Degraded,
            "NoDataNodes",
            "data nodes",
            "none has connected yet",
            "start one: tenure server data",
        );
    }
    let alive = view.nodes.iter().filter(|node| view.is_alive(node.id)).count();
    let is_expected = |node: &&Node| view.is_alive(node.id) || node.policy != NodePolicy::Drained;
    for node in view.nodes.iter().filter(is_expected) {
        let name = &data_node(node.id);
        if !view.is_alive(node.id) {
            let message = format!("silent since {}", time(node.seen_at));
            let is_revoked = view.is_revoked(tenure_types::NodeRole::Data.node(node.id));
            let hint = match alive > 0 && view.watching_for > view.options.node_lease {
                true if is_revoked => {
                    format!("its certificate is revoked: let it join again, or tenure node remove {name}")
                }
                true => machines::how_to_start(view, name)
                    .unwrap_or_else(|| format!("start it; if it is lost for good: tenure node remove {name}")),
                false => "ask again in a few seconds, then check the nodes and their network".to_owned(),
            };
            let health = if alive > 0 || view.shards.iter().any(|shard| view.may_be_heard(shard)) {
                Degraded
            } else {
                Down
            };
            found.add(health, "DataNodeDown", name, message, &hint);
        }
        let mut refusals = view.report_of(node.id).into_iter().flat_map(|report| &report.refusals);
        let is_ignored =
            |number| (ignored.iter().filter_map(|id| view.tenant(*id))).any(|tenant| tenant.number == number);
        if let Some(refusal) = refusals.find(|refusal| !is_ignored(refusal.tenant)) {
            let tenant = view.tenants.iter().find(|tenant| tenant.number == refusal.tenant);
            let part = tenant.map_or_else(String::new, |tenant| format!(", {}/{}", tenant.name, refusal.cluster));
            let message = format!("refuses a part of its desired state{part}: {}", refusal.reason);
            found.add(Degraded, "DataNodeRefuses", name, message, "see the log of the node");
        }
    }
    let drained = view
        .nodes
        .iter()
        .filter(|node| node.policy != NodePolicy::Active)
        .count();
    let inventory = view.inventory();
    for (pool, [used, resting, free]) in view.port_pools(&inventory) {
        // As the alert TenureFewPorts. Only a note, so that it holds up no upgrade.
        if free < resting && free * 10 < used + resting + free {
            let message = format!("few ports are left: {free} free, {resting} resting, {used} in use");
            found.add(
                Healthy,
                "FewPorts",
                &pool,
                message,
                "add ports, or see tenure port list and tenure port free",
            );
        }
    }
    let memory = Vec::from_iter(inventory.memory().filter(|memory| view.is_alive(memory.node)));
    let reserved = memory
        .iter()
        .map(|node| node.promised_bytes)
        .fold(0, u64::saturating_add);
    let offered = memory.iter().map(|node| node.bytes).fold(0, u64::saturating_add);
    let (all, drained) = (view.nodes.len(), also(drained, "drained"));
    let summary = format!(
        "{alive} of {all} alive{drained}; {} of {} reserved",
        size(reserved),
        size(offered)
    );
    found.into_component("data nodes", summary)
}

fn snapshots(view: &View, ignored: &[TenantKey]) -> Component {
    let mut found = Findings::default();
    let is_known = |idle: &Idle| *idle != Idle::Silent || view.watching_for > SNAPSHOTTER_TIMEOUT;
    let problem = idle(view, view.now).filter(is_known).map(|idle| match idle {
        Idle::Silent => ("NoSnapshotter", "none responds, so the log fills up".to_owned()),
        Idle::Refused(message) => ("OtherObjectStore", message),
    });
    if let Some((reason, message)) = problem {
        found.add(
            Degraded,
            reason,
            "snapshotters",
            message,
            "check tenure server snapshot and its log",
        );
    }
    for (saved, shard) in view
        .saved
        .iter()
        .filter_map(|saved| Some((saved, shard_unless(view, saved.stream, ignored)?)))
    {
        if let Some(failure) = &saved.failure {
            found.add(
                Degraded,
                "SnapshotsFail",
                &view.path_of(shard),
                &failure.reason,
                "see operate/object-store.md in the book",
            );
        }
    }
    let deleted = view
        .removals
        .iter()
        .filter(|removal| view.shard_of(removal.stream).is_none());
    let stored = view.saved.iter().map(|saved| saved.stored_bytes);
    let stored = stored.chain(deleted.map(|removal| removal.stored_bytes));
    let stored = size(stored.fold(0, u64::saturating_add));
    let summary = format!(
        "snapshotters running: {}; {stored} stored",
        responding(view, view.now).count()
    );
    found.into_component("snapshots", summary)
}

fn certificates(view: &View) -> Component {
    let mut found = Findings::default();
    for row in view.members().filter(|row| view.validity().is_late(row.expires_at)) {
        let message = format!(
            "does not renew its certificate, which is valid until {}",
            time(row.expires_at)
        );
        let hint = format!(
            "see its log; if it is gone for good: tenure certificate revoke {}",
            row.name
        );
        found.add(Degraded, "CertificateExpires", &row.name.to_string(), message, &hint);
    }
    let mut summary = format!("nodes with one: {}", view.members().count());
    if view.shares_api_authority() {
        let message = "has the same CA as the clusters, so a stolen node could pass as it";
        found.add(
            Healthy,
            "SharedAuthority",
            "API",
            message,
            "see operate/certificates.md in the book",
        );
    }
    let of_clients = ("supplied certificate", "replace the files under [clients.certificate]");
    let of_api = (
        "supplied certificate of the API",
        "replace the files under [api_certificate]",
    );
    for ((subject, hint), supplied) in [(of_clients, &view.supplied.clients), (of_api, &view.supplied.api)] {
        let Some(not_after) = supplied.as_ref().map(|supplied| supplied.certificate.not_after) else {
            continue;
        };
        let (valid, left) = (format!("valid until {}", time(not_after)), since(view.now, not_after));
        summary += &format!("; the {subject} is {valid}");
        if left < SUPPLIED_LEFT_MIN {
            let health = if left.is_zero() { Down } else { Degraded };
            found.add(health, "SuppliedCertificateExpires", subject, valid, hint);
        }
    }
    if let Some(supplied) = view.supplied.clients.as_ref().map(|supplied| &supplied.certificate) {
        let (subject, hint) = of_clients;
        // Only clients in cluster mode connect to the nodes themselves.
        let has_cluster_mode = |cluster: &Cluster| {
            cluster.spec.tls && (cluster.spec.mode == Some(ClusterMode::Cluster) || cluster.spec.shards > 1)
        };
        let nodes = view.clusters.iter().any(has_cluster_mode).then_some(&view.nodes);
        let hosts = nodes.into_iter().flatten().map(|node| node.host.to_string());
        if let Some(host) = supplied.lacks(&hosts.chain(view.options.clients.host(view)).collect()) {
            let message = format!("not valid for {host}, to which clients connect");
            found.add(Degraded, "SuppliedCertificateLacksHost", subject, message, hint);
        }
    }
    found.into_component("certificates", summary)
}

fn clusters(view: &View, only: Option<TenantKey>, ignored: &[TenantKey]) -> Component {
    let mut found = Findings::default();
    let (mut active, mut available, mut asleep, mut other) = (0, 0, 0, 0);
    for tenant in view
        .tenants
        .iter()
        .filter(|tenant| only.is_none_or(|id| id == tenant.id) && !ignored.contains(&tenant.id))
    {
        let name = tenant.name.as_str();
        for cluster in view.clusters_of(tenant.id) {
            let problem = worst_problem(view, cluster);
            let is_active = cluster.state == ClusterState::Active;
            active += usize::from(is_active);
            asleep += usize::from(is_active && view.shards_of(cluster.id).all(|shard| view.is_asleep(shard)));
            other += usize::from(!is_active);
            available += usize::from(is_active && !matches!(problem, Some((Down, ..))));
            if let Some((health, reason, message)) = problem {
                let hint = format!("tenure cluster show {} --tenant {name}", cluster.name);
                found.add(health, &reason, &view.cluster_path(cluster), message, &hint);
            }
            // Only a note, or any tenant could hold up an upgrade.
            if let Some(shard) = view.shards_of(cluster.id).find(|shard| is_full(view, cluster, shard)) {
                let message = format!("shard {} is at its memory limit, so writes may get OOM", shard.name);
                let hint = "raise --memory or --memory-max, or delete keys; if it should grow by itself, its event memory-stuck says why not";
                found.add(Healthy, "MemoryFull", &view.cluster_path(cluster), message, hint);
            }
        }
    }
    let summary = format!(
        "{available} of {active} available{}{}",
        also(asleep, "of them asleep"),
        also(other, "being created or deleted")
    );
    found.into_component("clusters", summary)
}

/// Whether a shard that can't evict every key has less than a hundredth of its memory left.
fn is_full(view: &View, cluster: &Cluster, shard: &Shard) -> bool {
    let seen = view.primary_of(shard).and_then(|node| view.seen(shard, node));
    let needed_bytes = seen.map_or(0, |seen| seen.memory_bytes.max(seen.requested_bytes));
    !cluster.spec.eviction_policy.evicts_all() && needed_bytes > cluster.held_spec().memory_bytes / 100 * 99
}

/// Returns health, reason and message of the worst problem of a cluster.
fn worst_problem(view: &View, cluster: &Cluster) -> Option<(HealthState, String, String)> {
    let shown = show::cluster(view, cluster);
    if cluster.state != ClusterState::Active {
        let message = "its creation or deletion has failed: delete it".to_owned();
        return shown
            .operation
            .is_none()
            .then(|| (Degraded, "NotActive".to_owned(), message));
    }
    let conditions = shown.conditions.into_iter().filter_map(|condition| {
        let health = match (condition.kind, condition.status) {
            (ConditionType::Available | ConditionType::Durable, ConditionStatus::False) => Down,
            (ConditionType::Available, ConditionStatus::Unknown) if !has_primary(view, view.shards_of(cluster.id)) => {
                Down
            }
            (ConditionType::Available, ConditionStatus::Unknown) => Degraded,
            (ConditionType::ZoneRedundant, _) | (_, ConditionStatus::True | ConditionStatus::Unknown) => return None,
            (_, ConditionStatus::False) => Degraded,
        };
        Some((health, condition.reason, condition.message))
    });
    let plugins = shown.plugins.iter().filter_map(|plugin| {
        let problem = plugin.problems.first()?;
        let message = format!(
            "plugin {} does not run on {}: {}",
            plugin.name, problem.node, problem.reason
        );
        Some((Degraded, "PluginDegraded".to_owned(), message))
    });
    conditions.chain(plugins).min_by_key(|(health, ..)| Reverse(*health))
}

fn operations(view: &View, only: Option<TenantKey>) -> Component {
    let mut running = view
        .operations
        .iter()
        .filter(|row| only.is_none() || row.tenant == only);
    let named = running.by_ref().take(OPERATIONS_MAX);
    let named = Vec::from_iter(named.map(|row| format!("{} of {}", row.kind, row.target)));
    let named = if named.is_empty() {
        "none".to_owned()
    } else {
        named.join(", ")
    };
    let summary = format!("in progress: {named}{}", also(running.count(), "more"));
    Findings::default().into_component("operations", summary)
}

/// Whether a live node reports that it is the primary of one of these shards.
fn has_primary<'a>(view: &View, shards: impl IntoIterator<Item = &'a Shard>) -> bool {
    shards.into_iter().any(|shard| {
        let mut seen = view
            .replicas_of(shard.id)
            .filter_map(|replica| view.seen(shard, replica.node));
        seen.any(|seen| matches!(seen.standing, Standing::Primary | Standing::Asleep | Standing::Waking))
    })
}

/// Returns a further part of a summary, or nothing if its number is 0.
fn also(count: usize, what: &str) -> String {
    if count == 0 {
        String::new()
    } else {
        format!(", {count} {what}")
    }
}
