//! `GET /v1/status`: health at a glance, and the reasons.
//! The size of the response does not depend on the number of clusters. A tenant learns nothing that its clusters' conditions do not say.
//! Planned states are no problems: a drained node that is off, or a cluster without replicas.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

use tenure_admin::HealthState::{self, Degraded, Down, Healthy};
use tenure_admin::{Component, ConditionStatus, ConditionType, Finding, Status};
use tenure_control_model::{Cluster, ClusterState, Inventory, NodePolicy, Role, TenantKey, size};
use tenure_types::TenantCode;

use super::discovery::UNLIST_AFTER;
use crate::observed::{is_recent, since};
use crate::service::{Answer, ApiError, Argument, Call, Form, Reply, Request, Scope};
use crate::show::{self, data_node, log_node};
use crate::snapshots::{Idle, idle, responding};
use crate::view::View;

/// Maximum number of subjects that a finding names.
const SUBJECTS_MAX: usize = 20;
/// Maximum number of operations that the summary names.
const OPERATIONS_MAX: usize = 3;
/// Time without a renewal of its row after which a control plane is down.
const CONTROL_PLANE_TIMEOUT: Duration = Duration::from_secs(10);
/// Remaining validity below which a certificate is a problem.
const CERTIFICATE_DAYS_MIN: u64 = 30;

pub(crate) const GET: Request = Request {
    name: "get_status",
    doc: "Gets the health of the platform, with its problems.\n\nA key of a tenant gets that of the tenant's clusters.",
    options: &[Argument(
        "tenant",
        Form::Text,
        "Describes only the clusters of this tenant.",
    )],
    replies: &[Reply::current::<Status>()],
    run: |call| Box::pin(get(call)),
    ..Request::read(Role::Viewer, Scope::Caller)
};

async fn get(call: &Call) -> Result<Answer, ApiError> {
    let (view, tenant) = (&call.view, call.tenant_asked_for()?);
    let mut components = Vec::new();
    if tenant.is_none() {
        let backup_problem = call.service.shared.backup_problem.borrow().clone();
        components.extend([
            control_plane(view, backup_problem),
            log(view),
            data_nodes(view),
            snapshots(view),
        ]);
    }
    components.extend([clusters(view, tenant), operations(view, tenant)]);
    Answer::ok(&Status {
        health: components
            .iter()
            .map(|component| component.health)
            .fold(Healthy, Ord::max),
        tenant: tenant.map(|id| view.tenant_name(id)),
        components,
    })
}

/// Findings of a component. Those with the same reason are merged.
#[derive(Default)]
struct Findings(Vec<Finding>);

impl Findings {
    fn add(&mut self, health: HealthState, reason: &str, subject: &str, message: impl Into<String>, hint: &str) {
        match self.0.iter_mut().find(|known| known.reason == reason) {
            Some(known) => {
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
    let docs = "see ops/docs/recovery.md";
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
        let message = format!(
            "an older copy, so nothing is changed: {} knows a newer state",
            data_node(ahead.node)
        );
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
        let message = format!("silent since {}", show::time(row.seen_at));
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
    let start = "start the log nodes that are down; tenure top shows which";
    let Some(log) = &view.observed.log else {
        found.add(
            Down,
            "LogNotObserved",
            "log",
            "no log node answers the control plane",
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
        let hint = "start it, or replace it: tenure log replace --help";
        found.add(Degraded, "LogNodeSilent", &log_node(**node), message, hint);
    }
    let (answering, led) = (
        voters.difference(&silent).count(),
        log.groups.len() - without_leader.len(),
    );
    let summary = format!(
        "{answering} of {} nodes answer; {led} of {} groups have a leader",
        voters.len(),
        log.groups.len()
    );
    found.into_component("log", summary)
}

fn data_nodes(view: &View) -> Component {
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
    for node in &view.nodes {
        let name = &data_node(node.id);
        if !view.is_alive(node.id) && node.policy != NodePolicy::Drained {
            let (message, hint) = (
                show::time(node.seen_at),
                format!("start it, or remove it: tenure node remove {name}"),
            );
            found.add(Degraded, "DataNodeDown", name, format!("silent since {message}"), &hint);
        }
        if let Some(refusal) = view.report_of(node.id).and_then(|report| report.refusals.first()) {
            let message = format!("refuses a part of its desired state: {}", refusal.reason);
            found.add(Degraded, "DataNodeRefuses", name, message, "see the log of the node");
        }
        let days = node
            .certificate_expires_at
            .map(|end| since(view.now, end).as_secs() / 86_400);
        if let Some(days) = days.filter(|days| *days < CERTIFICATE_DAYS_MIN) {
            let message = format!("its certificate expires in {days} days");
            found.add(
                Degraded,
                "CertificateExpires",
                name,
                message,
                "issue a new one, and restart the node",
            );
        }
    }
    let alive = view.nodes.iter().filter(|node| view.is_alive(node.id)).count();
    let drained = view
        .nodes
        .iter()
        .filter(|node| node.policy != NodePolicy::Active)
        .count();
    let inventory = Inventory::of(view, |node| view.is_alive(node.id));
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

fn snapshots(view: &View) -> Component {
    let mut found = Findings::default();
    let problem = idle(view, view.now).map(|idle| match idle {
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
    let stored = view.saved.iter().map(|saved| saved.stored_bytes);
    let stored = size(stored.fold(0, u64::saturating_add));
    let summary = format!(
        "snapshotters running: {}; {stored} stored",
        responding(view, view.now).count()
    );
    found.into_component("snapshots", summary)
}

fn clusters(view: &View, only: Option<TenantKey>) -> Component {
    let mut found = Findings::default();
    let (mut active, mut available, mut other) = (0, 0, 0);
    for tenant in view
        .tenants
        .iter()
        .filter(|tenant| only.is_none_or(|id| id == tenant.id))
    {
        let name = tenant.name.as_str();
        for code in TenantCode::ALL.into_iter().filter(|code| tenant.is_blocked(*code)) {
            let message = format!("its {} are turned off, because data nodes crashed in them", code.name());
            let hint = format!(
                "an operator turns them on: tenure tenant update {name} --{} on",
                code.name()
            );
            found.add(Degraded, "CodeBlocked", name, message, &hint);
        }
        for cluster in view.clusters_of(tenant.id) {
            let problem = worst_problem(view, cluster);
            let is_active = cluster.state == ClusterState::Active;
            active += usize::from(is_active);
            other += usize::from(!is_active);
            available += usize::from(is_active && !matches!(problem, Some((Down, ..))));
            if let Some((health, reason, message)) = problem {
                let hint = format!("tenure cluster show {} --tenant {name}", cluster.name);
                found.add(health, &reason, &view.cluster_path(cluster), message, &hint);
            }
        }
    }
    let summary = format!(
        "{available} of {active} available{}",
        also(other, "being created or deleted")
    );
    found.into_component("clusters", summary)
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
            (ConditionType::Available | ConditionType::Durable, ConditionStatus::False | ConditionStatus::Unknown) => {
                Down
            }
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

/// Returns a further part of a summary, or nothing if its number is 0.
fn also(count: usize, what: &str) -> String {
    if count == 0 {
        String::new()
    } else {
        format!(", {count} {what}")
    }
}
