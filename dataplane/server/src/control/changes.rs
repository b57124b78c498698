//! Changes of a desired state, and its parts.
//! Guarantees that a state is the same whether it has arrived whole or as changes: its lists are kept sorted.

use tenure_types::{StreamId, TenantId};
use tenure_wire::control_v1::{Cluster, Desired, DesiredChange, Gateway};

use crate::layout::{ClusterName, Scope};

/// Returns a state in the order that the other functions need.
pub(super) fn sorted(mut desired: Desired) -> Desired {
    desired.clusters.sort_by(|one, other| key(one).cmp(&key(other)));
    desired.awaited.sort_by_key(|awaited| awaited.stream);
    if let Some(gateway) = &mut desired.gateway {
        gateway.routes.sort_by_key(|route| route.stream);
    }
    desired
}

/// Applies a change. Returns its scope.
pub(super) fn patch(desired: &mut Desired, change: DesiredChange) -> Scope {
    let (new, clusters) = (change.desired.unwrap_or_default(), &mut desired.clusters);
    let mut gateway = new.gateway.unwrap_or_default();
    let removed = change
        .removed_clusters
        .iter()
        .map(|name| (name.tenant, name.name.as_str()));
    let names = Vec::from_iter(
        removed
            .chain(new.clusters.iter().map(key))
            .map(|(tenant, name)| ClusterName {
                tenant: TenantId::new(tenant),
                name: name.to_owned(),
            }),
    );
    for name in &change.removed_clusters {
        let at = position(clusters, (name.tenant, &name.name));
        put(clusters, at, None);
    }
    for cluster in new.clusters {
        let at = position(clusters, key(&cluster));
        put(clusters, at, Some(cluster));
    }
    for awaited in new.awaited {
        let at = desired.awaited.binary_search_by_key(&awaited.stream, |old| old.stream);
        put(&mut desired.awaited, at, (awaited.bytes > 0).then_some(awaited));
    }
    let routes = desired.gateway.take().unwrap_or_default().routes;
    let added = std::mem::replace(&mut gateway.routes, routes).into_iter();
    let removed = change.removed_routes.into_iter().map(|stream| (stream, None));
    let mut streams = Vec::new();
    for (stream, route) in removed.chain(added.map(|route| (route.stream, Some(route)))) {
        let at = gateway.routes.binary_search_by_key(&stream, |route| route.stream);
        put(&mut gateway.routes, at, route);
        streams.push(StreamId::from_bits(stream));
    }
    (desired.generation, desired.gateway) = (new.generation, Some(gateway));
    Scope::of(names, streams)
}

/// Returns a state with only the clusters and routes in scope.
pub(super) fn part(desired: &Desired, scope: &Scope) -> Desired {
    let cluster = |name| cluster(desired, name).cloned();
    let gateway = |whole: &Gateway| {
        let route = |stream: &StreamId| {
            let at = whole
                .routes
                .binary_search_by_key(&stream.to_bits(), |route| route.stream);
            whole.routes.get(at.ok()?).cloned()
        };
        let routes = scope.routes.as_ref();
        Gateway {
            shared_port: whole.shared_port,
            routes: routes.map_or_else(
                || whole.routes.clone(),
                |streams| streams.iter().filter_map(route).collect(),
            ),
            host: whole.host.clone(),
            is_closed: whole.is_closed,
            peers: whole.peers.clone(),
        }
    };
    let names = scope.clusters.as_ref();
    Desired {
        generation: desired.generation,
        clusters: names.map_or_else(
            || desired.clusters.clone(),
            |names| names.iter().filter_map(cluster).collect(),
        ),
        gateway: desired.gateway.as_ref().map(gateway),
        is_fixed: desired.is_fixed,
        awaited: desired.awaited.clone(),
    }
}

pub(super) fn cluster<'d>(desired: &'d Desired, name: &ClusterName) -> Option<&'d Cluster> {
    let at = position(&desired.clusters, (name.tenant.get(), &name.name));
    desired.clusters.get(at.ok()?)
}

fn key(cluster: &Cluster) -> (u64, &str) {
    (cluster.tenant, &cluster.name)
}

fn position(clusters: &[Cluster], wanted: (u64, &str)) -> Result<usize, usize> {
    clusters.binary_search_by(|cluster| key(cluster).cmp(&wanted))
}

/// Replaces, inserts or removes the item at the result of a binary search.
fn put<T>(items: &mut Vec<T>, at: Result<usize, usize>, item: Option<T>) {
    items.splice(at.map_or_else(|at| at..at, |at| at..at + 1), item);
}
