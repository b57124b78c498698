//! Cluster of a `tenure dev`. It is created and read with the control plane's API, like any other.
//! An existing cluster is not changed. Every wait has a timeout.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow, bail, ensure};
use tenure_admin::calls;
use tenure_admin::{
    ClientError, ClusterSettings, CreateCluster, CreateTenant, Node, Operation, OperationState, Shard, UpdateTenant,
};
use tenure_cli::api_client::{ApiClient, CallError};
use tenure_engine::SLOTS;
use tenure_program::failure::{DEFECT, Failure, OrHint};
use tenure_server::{ClusterLayout, ReplicaLayout, ServerCertificate, ShardLayout, SlotRange};
use tenure_types::{NodeId, Quota, TenantId, TenantSpec};

use super::platform::DEMO;
use super::saved_settings::SavedSettings;

/// Timeout for the platform to reach a state. Long, because the machine may be busy.
const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const LONG_POLL: Duration = Duration::from_secs(10);
/// Number of attempts to place the cluster. On a busy machine, a node that has just connected may look lost again, and the log may
/// have no leader yet.
const PLACEMENT_ATTEMPTS_MAX: u32 = 5;
/// Limit for lists: more elements than any dev platform has.
const ALL: usize = 10_000;

/// Creates the tenant and the cluster, unless they exist. Returns when the cluster is ready.
pub(super) fn create(api: &ApiClient, saved: &SavedSettings) -> Result<(), Failure> {
    if exists(api)? {
        return Ok(());
    }
    let tenant = CreateTenant { name: DEMO.to_owned() };
    match api.try_send(calls::create_tenant(&tenant), Duration::ZERO) {
        Ok(_) => {}
        // An earlier start was interrupted after this step.
        Err(error) if code_of(&error) == Some("already-exists") => {}
        Err(error) => return Err(api.failure(error)),
    }
    // The developer is the operator: only the machine limits this tenant.
    let mut unlimited = UpdateTenant::default();
    for quota in Quota::ALL {
        *unlimited.quota_mut(quota) = Some(quota.unlimited());
    }
    api.send(calls::update_tenant(DEMO, &unlimited))?;
    let shape = saved.shape;
    let cluster = CreateCluster {
        name: DEMO.to_owned(),
        settings: ClusterSettings {
            shards: Some(shape.shards),
            mode: Some(shape.mode),
            replicas: u8::try_from(shape.replicas).ok(),
            memory_bytes: u64::try_from(shape.shard_memory_bytes()).ok(),
            ..ClusterSettings::default()
        },
        tls: Some(shape.tls),
        password: saved.password.clone(),
        ..CreateCluster::default()
    };
    let mut attempts = 1..PLACEMENT_ATTEMPTS_MAX;
    let change = loop {
        wait_for_nodes(api, shape.data_nodes)?;
        match api.try_send(calls::create_cluster(DEMO, &cluster, false), Duration::ZERO) {
            Err(error)
                if matches!(code_of(&error), Some("no-capacity" | "log-unavailable")) && attempts.next().is_some() => {}
            created => break created.map_err(|error| api.failure(error))?,
        }
    };
    match change.operation {
        Some(operation) => wait_until_ended(api, operation),
        None => Err(Failure::new(
            anyhow!("the control plane created a cluster without an operation"),
            DEFECT,
        )),
    }
}

/// Returns the URL of the cluster, without user and password.
pub(super) fn url(api: &ApiClient) -> Result<String, Failure> {
    let url = api.send(calls::get_cluster(DEMO, DEMO))?.url;
    url.context("the control plane has no URL for the cluster")
        .or_hint(DEFECT)
}

/// Returns the layout of the cluster. `primary` is the preferred node of each shard.
pub(super) fn layout(api: &ApiClient, saved: &SavedSettings) -> Result<ClusterLayout, Failure> {
    let spec = api.send(calls::get_cluster(DEMO, DEMO))?.spec;
    let shards = api.all(ALL, |page| calls::list_shards(DEMO, DEMO, page))?.items;
    let shards = shards
        .iter()
        .map(shard)
        .collect::<anyhow::Result<_>>()
        .or_hint(DEFECT)?;
    Ok(ClusterLayout {
        name: DEMO.to_owned(),
        tenant: TenantId::new(0),
        tenant_name: String::new(),
        tenant_spec: TenantSpec::default(),
        seed: 0,
        users: tenure_server::Users::new(Vec::new(), None),
        spec,
        // Not used to serve clients. It only marks that TLS is on.
        tls: saved.shape.tls.then(|| ServerCertificate {
            certificate_pem: String::new(),
            key: tenure_server::PrivateKey::Pem(String::new()),
        }),
        shards,
        plugins: Vec::new(),
        resharding: None,
        lower_memory_bytes: None,
        retired: Vec::new(),
    })
}

fn exists(api: &ApiClient) -> Result<bool, Failure> {
    match api.try_send(calls::get_cluster(DEMO, DEMO), Duration::ZERO) {
        Ok(cluster) => {
            if let Some(operation) = cluster.operation {
                let operation = api.send(calls::get_operation(&operation, None))?;
                wait_until_ended(api, operation)?;
            }
            Ok(true)
        }
        Err(error) if code_of(&error) == Some("not-found") => Ok(false),
        Err(error) => Err(api.failure(error)),
    }
}

fn wait_for_nodes(api: &ApiClient, count: u16) -> Result<(), Failure> {
    let started = Instant::now();
    loop {
        let nodes: Vec<Node> = api.all(ALL, calls::list_nodes)?.items;
        let alive = nodes.iter().filter(|node| node.alive).count();
        if alive >= usize::from(count) {
            return Ok(());
        }
        if started.elapsed() > TIMEOUT {
            let error = anyhow!("only {alive} of {count} data nodes have connected to the control plane");
            return Err(Failure::new(error, "see output.log of the data nodes"));
        }
        sleep(POLL_INTERVAL);
    }
}

fn wait_until_ended(api: &ApiClient, mut operation: Operation) -> Result<(), Failure> {
    let started = Instant::now();
    loop {
        match operation.state {
            OperationState::Succeeded => return Ok(()),
            OperationState::Failed => {
                let why = operation
                    .error
                    .map_or_else(|| "unknown reason".to_owned(), |error| error.detail);
                return Err(Failure::new(
                    anyhow!("the cluster was not created: {why}"),
                    "see output.log of control-1",
                ));
            }
            OperationState::Pending | OperationState::Running if started.elapsed() > TIMEOUT => {
                let waits = operation.steps.iter().rfind(|step| !step.detail.is_empty());
                let waits = waits.map_or("the operation has not started", |step| step.detail.as_str());
                return Err(Failure::new(
                    anyhow!("the cluster is not ready: {waits}"),
                    "see output.log of the nodes",
                ));
            }
            OperationState::Pending | OperationState::Running => {}
        }
        let next = api.try_send(calls::get_operation(&operation.id, Some(LONG_POLL)), LONG_POLL);
        operation = next.map_err(|error| api.failure(error))?;
    }
}

fn code_of(error: &CallError) -> Option<&str> {
    match error {
        CallError::Answered(ClientError::Problem(problem)) => Some(&problem.code),
        CallError::Answered(_) | CallError::Unreachable { .. } => None,
    }
}

fn shard(shard: &Shard) -> anyhow::Result<ShardLayout> {
    let replicas = shard
        .replicas
        .iter()
        .filter(|replica| replica.role != tenure_admin::ReplicaRole::Leaving);
    let replicas = replicas.map(|replica| {
        Ok(ReplicaLayout {
            node: node(&replica.node)?,
            address: replica.address.parse()?,
            shares_port: replica.shares_port,
        })
    });
    Ok(ShardLayout {
        name: shard.name.clone(),
        stream: shard.stream.parse()?,
        slots: shard
            .slots
            .iter()
            .map(|slots| range(slots))
            .collect::<anyhow::Result<_>>()?,
        primary: node(&shard.preferred)?,
        replicas: replicas.collect::<anyhow::Result<_>>()?,
        give_up: None,
        begins_with_snapshot: false,
    })
}

fn node(name: &str) -> anyhow::Result<NodeId> {
    match name.strip_prefix("data-").map(str::parse) {
        Some(Ok(number)) => Ok(NodeId::new(number)),
        _ => bail!("{name:?} is not a data node"),
    }
}

fn range(slots: &str) -> anyhow::Result<SlotRange> {
    let (first, last) = slots.split_once('-').unwrap_or((slots, slots));
    let (first, last) = (first.parse()?, last.parse()?);
    ensure!(first <= last && last < SLOTS, "{slots:?} is not a range of slots");
    Ok(SlotRange { first, last })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_and_nodes_are_read_as_the_api_writes_them() {
        let read = |slots| range(slots).map(|range| (range.first, range.last)).ok();
        assert_eq!(read("0-8191"), Some((0, 8191)));
        assert_eq!(read("7"), Some((7, 7)));
        for wrong in ["", "8-7", "0-16384", "a"] {
            assert_eq!(read(wrong), None, "{wrong}");
        }
        assert_eq!(node("data-3").unwrap(), NodeId::new(3));
        assert!(node("log-3").is_err());
    }
}
