//! Completes a recovery: data nodes return the desired states that they have stored, and what is newer than the database is adopted.
//! Guarantees that every difference gets an event, and that the recovery ends only when every node has answered and would lose nothing by the
//! next desired state, unless the operator has abandoned what is missing. Modules of plugins are waited for only a while. Until then nodes are told nothing, and go on serving.
//!
//! Each pass compares again and writes what differs, so a crash needs no care: 1. clusters that are gone, 2. tenants and nodes,
//! 3. clusters, 4. the end.

mod adopt;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use prost::Message;
use tenure_control_model::{Change, ClusterState, PortOwner, Recovery, RestingPort, TenantKey, Write};
use tenure_control_store::StoreError;
use tenure_types::{Address, BootTime, NodeId, StreamId};
use tenure_wire::control_v1 as wire;
use tracing::{info, warn};

use self::adopt::Adoption;
use super::apply;
use crate::shared::Shared;
use crate::text::{data_node, time};
use crate::view::{View, new_id};

/// Maximum number of clusters that a message names.
const NAMED_MAX: usize = 10;

/// Time after a start from which missing things get events. Nodes try to connect at least every two seconds.
const ANSWERS_TIMEOUT: Duration = Duration::from_secs(10);

/// Time in which missing modules can be pushed again, once nothing else is missing. A tenant can see to it that every backup lacks one.
const MODULES_TIMEOUT: Duration = Duration::from_secs(120);

/// State between two passes.
#[derive(Debug, Default)]
pub(super) struct Recovering {
    /// Missing things that have an event.
    announced: BTreeSet<String>,
    /// Time since which nothing is missing but modules of plugins.
    only_modules_since: Option<BootTime>,
}

/// Desired states that nodes have returned, newest first.
struct States(Vec<(NodeId, wire::Desired)>);

impl Recovering {
    pub(super) async fn act(&mut self, shared: &Shared, view: &View) -> Result<(), StoreError> {
        let Some(recovery) = view.recovery else { return Ok(()) };
        let states = States::of(view);
        let unanswered = states.unanswered(view);
        if !unanswered.is_empty() && view.watching_for < ANSWERS_TIMEOUT {
            return Ok(());
        }
        let mut adoption = Adoption::new(view, recovery, &states);
        for stage in 1..=3 {
            let changes = match stage {
                1 => adoption.deletions(),
                2 => adoption.tenants_and_nodes(),
                _ => adoption.clusters(&*shared.store).await?,
            };
            let mut has_written = false;
            for change in changes {
                match shared
                    .store
                    .apply(change.with(Write::ExpectLeader(shared.process)))
                    .await
                {
                    Ok(_) => has_written = true,
                    Err(error @ StoreError::Unavailable { .. }) => return Err(error),
                    Err(error) => adoption
                        .missing
                        .push(format!("something that is newer cannot be stored: {error}")),
                }
            }
            if has_written {
                shared.wake.notify_one();
                return Ok(());
            }
        }
        let mut missing = adoption.missing;
        missing.extend(unanswered);
        self.only_modules_since = missing.is_empty().then(|| self.only_modules_since.unwrap_or(view.boot));
        let is_enough = self.only_modules_since.is_some_and(|since| {
            adoption.missing_modules.is_empty() || view.boot.elapsed_since(since) >= MODULES_TIMEOUT
        });
        missing.extend(adoption.missing_modules);
        if is_enough || recovery.abandons_missing {
            return end(shared, view, recovery, &states, &missing).await;
        }
        // The log may not have been asked yet.
        for what in missing.into_iter().filter(|_| view.watching_for >= ANSWERS_TIMEOUT) {
            if self.announced.contains(&what) {
                continue;
            }
            warn!(missing = what, "the recovery waits");
            let message = format!(
                "{what}. Start what is down, or push the module again within two minutes. Only if it is lost for good: tenure server recover --abandon-missing"
            );
            if apply(
                shared,
                Write::AddEvent(view.event("recovery-waiting", None, message)).into(),
            )
            .await?
            {
                self.announced.insert(what);
            }
        }
        Ok(())
    }
}

async fn end(
    shared: &Shared,
    view: &View,
    recovery: Recovery,
    states: &States,
    missing: &[String],
) -> Result<(), StoreError> {
    let event = |kind, message| Write::AddEvent(view.event(kind, None, message));
    let mut writes = Vec::from_iter(
        missing
            .iter()
            .map(|what| event("recovery-abandoned", format!("the recovery went on although {what}"))),
    );
    for cluster in view
        .clusters
        .iter()
        .filter(|cluster| cluster.state == ClusterState::Active)
    {
        let first = view.shards_of(cluster.id).next();
        if first.is_some_and(|first| states.has_dropped(recovery, first.stream)) {
            let path = view.cluster_path(cluster);
            let message =
                format!("the deletion of {path} began after the backup; it has its data, and is served again");
            writes.push(Write::AddEvent(view.event("recovery-kept", Some(cluster), message)));
        }
    }
    let message = format!(
        "the control plane was recovered from its state of {}. If there were changes since then that data nodes don't know, they are lost: API keys and their \
         revocations, tags, deletion protection, and tenants without clusters",
        time(recovery.at)
    );
    // Applications of abandoned clusters still call their ports.
    let abandoned = states
        .routes()
        .filter(|route| view.shard_of(StreamId::from_bits(route.stream)).is_none());
    writes.extend(abandoned.flat_map(|route| ports_of(view, route)).map(Write::RestPort));
    writes.extend([event("recovered", message), Write::PutRecovery(None)]);
    if apply(shared, Change { writes }).await? {
        info!(timeline = %view.timeline(), "the recovery is complete");
        shared.wake.notify_one();
    }
    Ok(())
}

/// Returns the known ports of a cluster that the database lacks. If it lacks the tenant too, they rest like those of a deleted one.
fn ports_of(view: &View, route: &wire::Route) -> Vec<RestingPort> {
    let tenant = view.tenants.iter().find(|tenant| tenant.number.get() == route.tenant);
    let owner = PortOwner {
        tenant: tenant.map_or_else(|| TenantKey::new(new_id()), |tenant| tenant.id),
        tenant_name: tenant.map_or_else(|| "?".to_owned(), |tenant| tenant.name.to_string()),
        cluster: "?".to_owned(),
    };
    let of_urls = [route.port, route.reader_port].into_iter().filter(|port| *port != 0);
    let of_urls = of_urls.filter_map(|port| Some((None, port.try_into().ok()?)));
    let replicas = route.replicas.iter().filter(|replica| !replica.shares_port);
    let addresses = replicas.filter_map(|replica| replica.address.parse().ok());
    let all = of_urls.chain(addresses.map(|Address { host, port }| (Some(host), port)));
    all.map(|(host, port)| RestingPort::new(host, port, Some(owner.clone())))
        .collect()
}

impl States {
    fn of(view: &View) -> Self {
        let decoded = view
            .recalled
            .iter()
            .filter_map(|row| Some((row.node, wire::Desired::decode(&*row.desired).ok()?)));
        let mut states = Vec::from_iter(decoded);
        states.sort_by_key(|(_, desired)| std::cmp::Reverse(desired.generation));
        Self(states)
    }

    fn has(&self, node: NodeId) -> bool {
        self.0.iter().any(|(answered, _)| *answered == node)
    }

    /// Returns the states that are newer than the database was.
    fn newer(&self, recovery: Recovery) -> impl Iterator<Item = &(NodeId, wire::Desired)> {
        self.0
            .iter()
            .filter(move |(_, desired)| desired.generation > recovery.generation)
    }

    /// Returns the routes of the newest state: one for each cluster of the platform, also for those on other nodes.
    fn routes(&self) -> impl Iterator<Item = &wire::Route> {
        let gateway = self.0.first().and_then(|(_, newest)| newest.gateway.as_ref());
        gateway.into_iter().flat_map(|gateway| &gateway.routes)
    }

    /// Whether a newer state than the database's lacks the cluster that begins with this stream.
    fn has_dropped(&self, recovery: Recovery, first: StreamId) -> bool {
        self.newer(recovery).next().is_some() && self.routes().all(|route| route.stream != first.to_bits())
    }

    /// Returns a message for each node that has not answered. Each may know something newer: all that did answer may have been away.
    fn unanswered(&self, view: &View) -> Vec<String> {
        if self.0.is_empty() {
            return vec!["no data node has connected to the address of this control plane".to_owned()];
        }
        let clusters = self.0.iter().flat_map(|(_, desired)| &desired.clusters);
        let answered = BTreeSet::from_iter(clusters.flat_map(adopt::live_shards).map(|shard| shard.stream));
        // The clusters of each node that no answer has.
        let mut alone = BTreeMap::from_iter(view.nodes.iter().map(|node| (node.id, Vec::new())));
        for route in self.routes() {
            let known = view
                .shard_of(StreamId::from_bits(route.stream))
                .and_then(|shard| view.cluster(shard.cluster));
            let name = match known {
                Some(known) => format!("the newest settings of {}", view.cluster_path(known)),
                None => format!("the cluster with port {}, which the backup lacks", route.port),
            };
            for replica in &route.replicas {
                let names = alone.entry(NodeId::new(replica.node)).or_default();
                names.extend((!answered.contains(&route.stream)).then(|| name.clone()));
            }
        }
        let message = |(node, names): (NodeId, Vec<String>)| {
            let (node, named) = (data_node(node), names[..names.len().min(NAMED_MAX)].join("; "));
            match names.len() {
                0 => format!("{node} has not answered. As far as the other nodes know, they have all of its clusters"),
                1..=NAMED_MAX => format!("{node} has not answered. No other node has {named}"),
                count => format!(
                    "{node} has not answered. No other node has {named}, and {} more",
                    count - NAMED_MAX
                ),
            }
        };
        alone
            .into_iter()
            .filter(|(node, _)| !self.has(*node))
            .map(message)
            .collect()
    }
}
