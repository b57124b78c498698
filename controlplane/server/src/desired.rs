//! Desired state of a data node, and the difference between two of them.
//! The same database gives the same bytes. A cluster is included only once its certificate and all the data that it
//! begins with are there, and no longer when it is being deleted. Until then its nodes learn only the memory that it will need.
//! Every node learns the stable addresses of all these clusters.

use std::collections::BTreeMap;

use serde::Serialize;
use sha2::{Digest, Sha256};
use tenure_control_model::{
    Attachment, Beginning, Certificate, Cluster, ClusterState, GatewayNode, NodePolicy, Phase, Replica, Resharding,
    Shard, Stage, Tenant, World,
};
use tenure_types::NodeId;
use tenure_wire::control_v1 as wire;

/// Returns the desired state of `node`.
pub(crate) fn desired(world: &World, node: NodeId) -> wire::Desired {
    desired_of(world, node, world.clusters.iter())
}

/// Returns the change that leads from the desired state of `node` in one world to that in another. `None` if only their generations differ.
pub(crate) fn change(before: &World, after: &World, node: NodeId) -> Option<wire::DesiredChange> {
    let changed = after.changed_clusters(before);
    let [mut old, mut new] =
        [before, after].map(|world| desired_of(world, node, changed.iter().filter_map(|id| world.cluster(*id))));
    let name = |cluster: &wire::Cluster| (cluster.tenant, cluster.name.clone());
    let removed_clusters = subtract(&mut new.clusters, std::mem::take(&mut old.clusters), name);
    let ended = subtract(&mut new.awaited, std::mem::take(&mut old.awaited), |one| one.stream);
    let ended = ended.into_iter().map(|stream| wire::Awaited { stream, bytes: 0 });
    new.awaited.extend(ended);
    let (old_gateway, gateway) = old.gateway.as_mut().zip(new.gateway.as_mut())?;
    let removed_routes = subtract(&mut gateway.routes, std::mem::take(&mut old_gateway.routes), |route| {
        route.stream
    });
    let differences = new.clusters.len() + new.awaited.len() + removed_clusters.len() + removed_routes.len();
    let is_same = old_gateway == gateway && differences == 0;
    let removed_clusters = removed_clusters
        .into_iter()
        .map(|(tenant, name)| wire::ClusterName { tenant, name });
    (!is_same).then(|| wire::DesiredChange {
        after: before.generation,
        desired: Some(new),
        removed_clusters: removed_clusters.collect(),
        removed_routes,
    })
}

/// Returns whether a cluster is in the desired state of `node`.
pub(crate) fn has_cluster(world: &World, node: NodeId, cluster: &Cluster) -> bool {
    Hosted::of(world, cluster).is_some_and(|hosted| hosted.is_on(node))
}

/// Returns the part of a cluster's desired state that says who can log in.
pub(crate) fn users(world: &World, cluster: &Cluster) -> wire::ClusterUsers {
    wire::ClusterUsers {
        name: cluster.name.to_string(),
        tenant: world.tenant(cluster.tenant).map_or(0, |tenant| tenant.number.get()),
        seed: cluster.seed,
        users: json(&cluster.users),
        client_certificates: cluster.client_certificates.as_ref().map(json).unwrap_or_default(),
        revision: cluster.revision.get(),
    }
}

/// Drops the items of `new` that `old` has, too. Returns the keys that only `old` has.
fn subtract<T: PartialEq, K: Ord>(new: &mut Vec<T>, old: Vec<T>, key_of: impl Fn(&T) -> K) -> Vec<K> {
    let mut old = BTreeMap::from_iter(old.into_iter().map(|item| (key_of(&item), item)));
    new.retain(|item| old.remove(&key_of(item)).as_ref() != Some(item));
    old.into_keys().collect()
}

/// Returns the desired state of `node` with only these clusters and their routes.
fn desired_of<'a>(world: &'a World, node: NodeId, clusters: impl Iterator<Item = &'a Cluster>) -> wire::Desired {
    let (mut hosted, mut awaited) = (Vec::new(), Vec::new());
    for row in clusters.filter(|row| row.state != ClusterState::Deleting) {
        let cluster = Hosted::of(world, row);
        if cluster.is_none() {
            awaited.extend(awaited_on(world, node, world.shards_of(row.id)));
        } else if is_preparing(row) {
            awaited.extend(awaited_on(world, node, world.shards_in(row.id, Stage::Next)));
        }
        hosted.extend(cluster);
    }
    let here = hosted.iter().filter(|cluster| cluster.is_on(node));
    wire::Desired {
        generation: world.generation,
        clusters: here.map(Hosted::cluster).collect(),
        is_fixed: false,
        awaited,
        gateway: Some(wire::Gateway {
            host: world.gateway.host.clone().unwrap_or_default(),
            shared_port: world.gateway.shared_port.map_or(0, u32::from),
            routes: hosted.iter().filter_map(Hosted::route).collect(),
            peers: peers(world, node),
            is_closed: world.node(node).is_some_and(|node| node.policy == NodePolicy::Drained),
        }),
    }
}

/// Returns the memory that `node` has to keep for these shards, which it doesn't know yet.
fn awaited_on<'a>(world: &World, node: NodeId, shards: impl Iterator<Item = &'a Shard>) -> Vec<wire::Awaited> {
    let here = shards.filter(|shard| world.members_of(shard.id).any(|replica| replica.node == node));
    let awaited = here.map(|shard| wire::Awaited {
        stream: shard.stream.to_bits(),
        bytes: world.reserved_bytes(shard),
    });
    awaited.collect()
}

/// Whether a cluster has children that nodes don't know yet.
fn is_preparing(cluster: &Cluster) -> bool {
    (cluster.resharding).is_some_and(|resharding| matches!(resharding.phase, Phase::Preparing { .. }))
}

/// Returns the key that `node` shares with each data node. So a node that is removed knows no key that is still in use.
fn peers(world: &World, node: NodeId) -> Vec<wire::Peer> {
    let Some(own) = world.gateway.node(node) else {
        return Vec::new();
    };
    let peer = |other: &GatewayNode| wire::Peer {
        node: other.id.get(),
        key: Sha256::digest([own.secret.min(other.secret), own.secret.max(other.secret)].concat())
            .to_vec()
            .into(),
    };
    world.gateway.nodes.iter().map(peer).collect()
}

/// Cluster that data nodes have to host.
struct Hosted<'a> {
    world: &'a World,
    tenant: &'a Tenant,
    row: &'a Cluster,
    tls: Option<&'a Certificate>,
    /// Current shards, by name.
    shards: Vec<&'a Shard>,
}

impl<'a> Hosted<'a> {
    fn of(world: &'a World, row: &'a Cluster) -> Option<Self> {
        if row.state == ClusterState::Deleting {
            return None;
        }
        let tls = match (&row.certificate, row.spec.tls) {
            (Some(certificate), true) => Some(certificate),
            (_, false) => None,
            // Without a certificate the ports would be open in plain text.
            (None, true) => return None,
        };
        let tenant = world.tenant(row.tenant)?;
        let shards: Vec<_> = world.shards_of(row.id).collect();
        let is_restoring = |shard: &&Shard| matches!(shard.beginning, Beginning::Restoring(_));
        (!shards.iter().any(is_restoring)).then_some(Self {
            world,
            tenant,
            row,
            tls,
            shards,
        })
    }

    fn is_on(&self, node: NodeId) -> bool {
        let mut replicas = self.world.answering_for(self.row.id);
        replicas.any(|replica| replica.node == node)
    }

    fn cluster(&self) -> wire::Cluster {
        let (world, id) = (self.world, self.row.id);
        let in_stage = |stage| Vec::from_iter(world.shards_in(id, stage).map(|shard| shard_of(world, shard)));
        // Nodes learn of the switch from the log. For them the parents are the shards of the cluster until they are retired.
        let (parents, children) = world.stages_of(id).unzip();
        let spec = match self.row.resharding {
            Some(Resharding {
                phase: Phase::Saving { .. },
                other,
            }) => other,
            Some(_) | None => self.row.spec_of_nodes(),
        };
        let known = self.row.resharding.filter(|_| !is_preparing(self.row));
        let retired = world.all_shards_of(id).filter(|shard| shard.is_retired());
        wire::Cluster {
            name: self.row.name.to_string(),
            tenant: self.tenant.number.get(),
            seed: self.row.seed,
            users: json(&self.row.users),
            client_certificates: self.row.client_certificates.as_ref().map(json).unwrap_or_default(),
            spec: json(&spec),
            lower_memory_bytes: self.row.awaits_lowering().then_some(self.row.spec.memory_bytes),
            tls: self.tls.map(server_certificate),
            shards: in_stage(parents.unwrap_or_default()),
            resharding: known.zip(children).map(|(resharding, children)| wire::Resharding {
                children: in_stage(children),
                spec: json(&self.row.requested_spec()),
                is_sealing: resharding.phase.has_sealed(),
            }),
            retired: retired.map(|shard| shard_of(world, shard)).collect(),
            plugins: plugins(self.world, self.row),
            tenant_name: self.tenant.name.to_string(),
            tenant_spec: json(&self.tenant.spec),
            users_generation: 0,
        }
    }

    /// Returns the stable address of the cluster, with the preferred replica of the first shard first.
    fn route(&self) -> Option<wire::Route> {
        let (shared, tenant) = (self.world.gateway.shared(), self.tenant.name.as_str());
        let server_name = shared.as_ref().and_then(|shared| shared.server_name(tenant, self.row));
        let reader_name = shared.and_then(|shared| shared.reader_name(tenant, self.row));
        if self.row.port.is_none() && server_name.is_none() {
            return None;
        }
        let first = self.shards.first()?;
        let mut replicas: Vec<_> = self.world.members_of(first.id).collect();
        replicas.sort_by_key(|replica| replica.node != first.preferred);
        Some(wire::Route {
            tenant: self.tenant.number.get(),
            port: self.row.port.map_or(0, u32::from),
            server_name: server_name.unwrap_or_default(),
            reader_port: self.row.spec.reader_port.map_or(0, u32::from),
            reader_name: reader_name.unwrap_or_default(),
            stream: first.stream.to_bits(),
            any_replica: self.row.resharding.is_some(),
            sleeps: self.row.spec.sleep_after().is_some(),
            replicas: replicas
                .into_iter()
                .filter_map(|row| replica(self.world, row))
                .collect(),
        })
    }
}

/// Returns the plugins of a cluster by name.
fn plugins(world: &World, cluster: &Cluster) -> Vec<wire::Plugin> {
    let plugin = |attachment: &Attachment| wire::Plugin {
        name: attachment.name.clone(),
        version: attachment.version.to_string(),
        sha256: attachment.sha256.to_vec().into(),
        bytes: attachment.bytes,
    };
    world.attachments_of(cluster.id).map(plugin).collect()
}

fn shard_of(world: &World, shard: &Shard) -> wire::Shard {
    let mut replicas = Vec::from_iter(world.members_of(shard.id).filter_map(|row| replica(world, row)));
    let mut retired_replicas = Vec::from_iter(world.retired_of(shard.id).filter_map(|row| replica(world, row)));
    if shard.is_retired() {
        replicas.append(&mut retired_replicas);
    }
    wire::Shard {
        name: shard.name.clone(),
        stream: shard.stream.to_bits(),
        slots: shard
            .slots
            .iter()
            .map(|range| wire::SlotRange {
                first: range.first.into(),
                last: range.last.into(),
            })
            .collect(),
        preferred: shard.preferred.get(),
        replicas,
        retired_replicas,
        position: shard.lineage.position,
        portion_bytes_max: shard.portion_bytes_max.clone(),
        give_up_epoch: shard.give_up.map(|epoch| epoch.get()),
        begins_with_snapshot: shard.beginning != Beginning::Empty,
    }
}

fn replica(world: &World, replica: &Replica) -> Option<wire::Replica> {
    // Unlike the host in the row of the node, this one changes only with the generation.
    let stored = world.gateway.node(replica.node).map(|node| node.host.at(replica.port));
    Some(wire::Replica {
        node: replica.node.get(),
        address: stored.or_else(|| world.address_of(replica))?.to_string(),
        shares_port: replica.shares_port,
    })
}

/// Serializes numbers and text, which cannot fail. If it did, the node would refuse the cluster.
fn json(value: &impl Serialize) -> String {
    serde_json::to_string(value).unwrap_or_default()
}

fn server_certificate(certificate: &Certificate) -> wire::ServerCertificate {
    wire::ServerCertificate {
        certificate_pem: certificate.certificate_pem.clone(),
        key_pem: certificate.key_pem.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{SHOP, attachment, world};
    use prost::Message;
    use tenure_control_model::Origin;
    use tenure_control_model::ReplicaState;

    #[test]
    fn a_node_gets_only_clusters_of_which_it_hosts_a_replica() {
        let world = world();
        let sent = |node| desired(&world, NodeId::new(node)).clusters;
        assert_eq!(
            sent(1)[0].shards.len(),
            2,
            "all shards: clients are redirected to the others"
        );
        assert_eq!(sent(1), sent(2));
        assert_eq!((sent(1)[0].tenant, sent(1)[0].tenant_name.as_str()), (1, "demo"));
        assert!(sent(9).is_empty());
    }

    #[test]
    fn a_cluster_with_tls_is_sent_only_once_it_has_a_certificate() {
        let mut world = world();
        world.clusters[SHOP].spec.tls = true;
        assert!(desired(&world, NodeId::new(1)).clusters.is_empty());
        world.clusters[SHOP].spec.tls = false;
        assert_eq!(desired(&world, NodeId::new(1)).clusters.len(), 1);
    }

    #[test]
    fn every_node_learns_the_addresses_of_all_clusters() {
        let mut world = world();
        let routes = |world: &World| desired(world, NodeId::new(3)).gateway.unwrap();
        let at = |node, port: u16| wire::Replica {
            node,
            address: format!("127.0.0.1:{port}"),
            shares_port: false,
        };
        let mut route = wire::Route {
            tenant: world.tenants[0].number.get(),
            port: 20_000,
            server_name: String::new(),
            stream: world.shards[0].stream.to_bits(),
            replicas: vec![at(1, 7101), at(2, 7201)],
            any_replica: false,
            reader_port: 0,
            reader_name: String::new(),
            sleeps: false,
        };
        let gateway = wire::Gateway {
            host: String::new(),
            shared_port: 0,
            routes: vec![route.clone()],
            peers: peers(&world, NodeId::new(3)),
            is_closed: false,
        };
        assert_eq!(routes(&world), gateway);
        world.shards[0].preferred = NodeId::new(2);
        route.replicas.reverse();
        assert_eq!(routes(&world).routes, [route.clone()], "the preferred one is the first");

        (world.gateway.host, world.gateway.shared_port) = (Some("redis.example.com".to_owned()), Some(6379));
        assert_eq!(routes(&world).host, "redis.example.com");
        assert_eq!(routes(&world).shared_port, 6379);
        assert_eq!(routes(&world).routes, [route.clone()], "there are no names without TLS");
        world.clusters[SHOP].spec.tls = true;
        assert_eq!(routes(&world).routes, [], "it has no certificate yet");
        world.clusters[SHOP].certificate = Some(Certificate {
            certificate_pem: String::new(),
            key_pem: String::new(),
            not_after: crate::testing::NOW,
            source: Some([9; 32]),
        });
        world.clusters[SHOP].port = None;
        (route.port, route.server_name) = (0, "shop.demo.redis.example.com".to_owned());
        assert_eq!(routes(&world).routes, [route]);
        world.gateway.shared_port = None;
        assert_eq!(routes(&world).routes, []);
    }

    #[test]
    fn plugins_are_sent_in_a_stable_order() {
        let mut world = world();
        world.attachments = vec![attachment("counter", 2), attachment("ratelimit", 1)].into();
        let sent = desired(&world, NodeId::new(1));
        assert_eq!(sent.encode_to_vec(), desired(&world, NodeId::new(1)).encode_to_vec());
        let plugins: Vec<_> = sent.clusters[0].plugins.iter().collect();
        let names: Vec<_> = plugins.iter().map(|plugin| plugin.name.as_str()).collect();
        assert_eq!(names, ["counter", "ratelimit"]);
        let ratelimit = wire::Plugin {
            name: "ratelimit".to_owned(),
            version: "1.0.0".to_owned(),
            sha256: vec![1; 32].into(),
            bytes: 8,
        };
        assert_eq!(*plugins[1], ratelimit);
        world.attachments[0].cluster = tenure_control_model::ClusterId::new(9);
        assert_eq!(desired(&world, NodeId::new(1)).clusters[0].plugins, [ratelimit]);
    }

    #[test]
    fn a_restored_cluster_is_sent_only_once_every_shard_has_its_data() {
        let mut world = world();
        let sent = |world: &World| desired(world, NodeId::new(1)).clusters;
        let begin = |world: &World| -> Vec<bool> {
            let shards = sent(world).remove(0).shards;
            shards.iter().map(|shard| shard.begins_with_snapshot).collect()
        };
        assert_eq!(begin(&world), [false, false]);
        world.shards[0].beginning = Beginning::Restored;
        world.shards[1].beginning = Beginning::Restoring(Origin::RdbFile("imports/a.rdb".to_owned()));
        assert!(sent(&world).is_empty());
        world.shards[1].beginning = Beginning::Restored;
        assert_eq!(begin(&world), [true, true]);
    }

    #[test]
    fn its_nodes_keep_the_memory_of_a_cluster_until_it_is_restored() {
        let (restored, mut restoring) = (world(), world());
        restoring.shards[1].beginning = Beginning::Restoring(Origin::RdbFile("imports/a.rdb".to_owned()));
        let mib = |desired: wire::Desired| Vec::from_iter(desired.awaited.iter().map(|one| one.bytes >> 20));
        let node = NodeId::new(1);
        assert_eq!(mib(desired(&restoring, node)), [4, 4]);
        assert!(desired(&restoring, NodeId::new(3)).awaited.is_empty());
        assert_eq!(
            mib(change(&restoring, &restored, node).unwrap().desired.unwrap()),
            [0, 0]
        );
    }

    #[test]
    fn leaving_replicas_and_deleted_clusters_are_not_sent() {
        let mut world = world();
        let leaving = world
            .replicas
            .iter_mut()
            .find(|replica| replica.node == NodeId::new(2))
            .unwrap();
        leaving.state = ReplicaState::Leaving;
        let shards = &desired(&world, NodeId::new(1)).clusters[0].shards;
        assert_eq!(shards[0].replicas.len(), 1);
        world.clusters[SHOP].state = ClusterState::Deleting;
        assert!(desired(&world, NodeId::new(1)).clusters.is_empty());
    }

    #[test]
    fn replicas_follow_the_host_of_their_node_with_the_next_generation() {
        let mut world = world();
        let address = |world: &World| {
            desired(world, NodeId::new(2)).clusters[0].shards[0].replicas[0]
                .address
                .clone()
        };
        let before = address(&world);
        world.nodes[0].host = "data-1.test".parse().unwrap();
        assert_eq!(address(&world), before);
        world.gateway.nodes[0].host = world.nodes[0].host.clone();
        assert_eq!(address(&world), before.replace("127.0.0.1", "data-1.test"));
    }

    #[test]
    fn only_two_nodes_know_the_key_between_them() {
        let world = world();
        let keys =
            [1, 2, 3].map(|node| Vec::from_iter(peers(&world, NodeId::new(node)).into_iter().map(|peer| peer.key)));
        assert_eq!(keys[0][1], keys[1][0]);
        assert!(!keys[2].contains(&keys[0][1]));
    }
}
