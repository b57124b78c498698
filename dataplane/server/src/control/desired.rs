//! Conversion of a desired state from the control plane to a layout.
//! Guarantees that every value is checked, whoever sent it. A cluster or a stable address with an invalid value is refused on its own, with
//! a reason that never contains a secret. Leaves to the node the checks of slots, certificates and ports.

use std::collections::BTreeSet;

use tenure_plugin_abi::MODULE_BYTES_MAX;
use tenure_preface::PeerKey;
use tenure_tenant::messages::Refused;
use tenure_types::{Epoch, NodeId, StreamId, TenantId, TenantSpec, User};
use tenure_wire::control_v1::{self as wire, Desired};

use crate::layout::{
    ClusterLayout, ClusterName, GatewayLayout, Layout, PluginLayout, PrivateKey, ReplicaLayout, Resharding,
    RouteLayout, ServerCertificate, ShardLayout, SlotRange, Users,
};

/// Maximum length of the name of a cluster, a shard or a user.
const NAME_BYTES_MAX: usize = 256;

/// Valid clusters of a desired state, and the refused parts.
#[derive(Debug, PartialEq)]
pub(super) struct Converted {
    pub(super) layout: Layout,
    pub(super) refused: Vec<Refused>,
}

/// Reason for refusing a cluster or a plugin.
#[derive(Debug, thiserror::Error)]
enum Invalid {
    #[error("the name of {what} is empty, longer than {NAME_BYTES_MAX} bytes or not printable")]
    Name { what: &'static str },
    #[error("there are two {what} {name}")]
    Duplicate { what: &'static str, name: String },
    #[error("the cluster has no {what}")]
    Missing { what: &'static str },
    #[error("{what} is {value}, which is out of range")]
    Number { what: &'static str, value: u64 },
    #[error("its settings are invalid: {0}")]
    Spec(serde_json::Error),
    // The cause could contain the hash of a password.
    #[error("its users are invalid, at character {at} of the list")]
    Users { at: usize },
    #[error("the module of plugin {plugin} has no valid SHA-256 hash: it has {bytes} bytes")]
    Sha256 { plugin: String, bytes: usize },
    #[error("shard {shard}: {address:?} is not an address of the form host:port")]
    Address { shard: String, address: String },
    #[error("the server name {name:?} is not in lower case")]
    ServerName { name: String },
}

/// Converts each cluster independently.
pub(super) fn convert(desired: &Desired) -> Converted {
    let mut converted = Converted {
        layout: Layout::default(),
        refused: Vec::new(),
    };
    let mut names = BTreeSet::new();
    for wire in &desired.clusters {
        let name = ClusterName {
            tenant: TenantId::new(wire.tenant),
            name: wire.name.clone(),
        };
        let is_first = names.insert(name.clone());
        let cluster = if is_first {
            cluster(wire, &name, &mut converted.refused)
        } else {
            Err(duplicate("clusters", &wire.name))
        };
        match cluster {
            Ok(cluster) => converted.layout.clusters.push(cluster),
            Err(invalid) => converted.refused.push(Refused {
                cluster: name,
                stream: None,
                plugin: None,
                reason: invalid.to_string(),
            }),
        }
    }
    if let Some(wire) = &desired.gateway {
        converted.layout.gateway = gateway(wire, &mut converted.refused);
    }
    converted
}

/// Converts the stable addresses. An invalid one is refused on its own, and so is the second one with the same port, name or stream.
fn gateway(wire: &wire::Gateway, refused: &mut Vec<Refused>) -> GatewayLayout {
    let shared_port = port("the shared port of stable addresses", wire.shared_port);
    let shared_port = shared_port.unwrap_or_else(|invalid| {
        refused.push(Refused::of_node(invalid.to_string()));
        None
    });
    let mut known = Known {
        ports: shared_port.into_iter().collect(),
        ..Known::default()
    };
    let mut routes = Vec::with_capacity(wire.routes.len());
    for wire in &wire.routes {
        match route(wire).and_then(|route| known.add(&route).map(|()| route)) {
            Ok(route) => routes.push(route),
            Err(invalid) => {
                let stream = StreamId::from_bits(wire.stream);
                refused.push(Refused::of_node(format!("the stable address of {stream}: {invalid}")));
            }
        }
    }
    let peer = |peer: &wire::Peer| Some((NodeId::new(peer.node), PeerKey(peer.key[..].try_into().ok()?)));
    GatewayLayout {
        host: Some(wire.host.clone()).filter(|host| !host.is_empty()),
        shared_port,
        routes,
        peers: wire.peers.iter().filter_map(peer).collect(),
        is_closed: wire.is_closed,
    }
}

/// Ports, names and streams of the stable addresses so far.
#[derive(Default)]
struct Known {
    ports: BTreeSet<u16>,
    names: BTreeSet<String>,
    streams: BTreeSet<StreamId>,
}

impl Known {
    fn add(&mut self, route: &RouteLayout) -> Result<(), Invalid> {
        let other_port = route.ports().find(|port| self.ports.contains(port));
        let other_name = route.names().find(|name| self.names.contains(*name));
        if let Some(port) = other_port {
            return Err(duplicate("stable addresses with port", &port));
        }
        if let Some(name) = other_name {
            return Err(duplicate("stable addresses with the name", name));
        }
        if !self.streams.insert(route.stream) {
            return Err(duplicate("stable addresses of", &route.stream));
        }
        self.ports.extend(route.ports());
        self.names.extend(route.names().cloned());
        Ok(())
    }
}

fn route(wire: &wire::Route) -> Result<RouteLayout, Invalid> {
    let server_name = |given: &str| match given {
        "" => Ok(None),
        given if given.chars().any(char::is_uppercase) => Err(Invalid::ServerName { name: given.to_owned() }),
        given => name("a server", given).map(Some),
    };
    let stream = StreamId::from_bits(wire.stream);
    Ok(RouteLayout {
        tenant: TenantId::new(wire.tenant),
        port: port("its port", wire.port)?,
        server_name: server_name(&wire.server_name)?,
        reader_port: port("the port of its reader URL", wire.reader_port)?,
        reader_name: server_name(&wire.reader_name)?,
        stream,
        replicas: replicas(&stream.to_string(), &wire.replicas)?,
        any_replica: wire.any_replica,
        sleeps: wire.sleeps,
    })
}

fn port(what: &'static str, value: u32) -> Result<Option<u16>, Invalid> {
    let port = u16::try_from(value).map_err(|_| number(what, u64::from(value)))?;
    Ok(Some(port).filter(|port| *port > 0))
}

fn cluster(wire: &wire::Cluster, of: &ClusterName, refused: &mut Vec<Refused>) -> Result<ClusterLayout, Invalid> {
    let shards = |wire: &[wire::Shard]| wire.iter().map(shard).collect::<Result<Vec<_>, Invalid>>();
    let limits = |shard: &wire::Shard| (StreamId::from_bits(shard.stream), shard.portion_bytes_max.clone());
    let parents = &wire.shards;
    let resharding = |wire: &wire::Resharding| {
        Ok(Resharding {
            portion_bytes_max: parents.iter().map(limits).collect(),
            children: shards(&wire.children)?,
            spec: serde_json::from_str(&wire.spec).map_err(Invalid::Spec)?,
            is_sealing: wire.is_sealing,
        })
    };
    if wire.shards.is_empty() {
        return Err(Invalid::Missing { what: "shards" });
    }
    let users: Vec<User> = serde_json::from_str(&wire.users).map_err(|error| Invalid::Users { at: error.column() })?;
    for user in &users {
        name("a user", &user.name)?;
    }
    check_unique("users", users.iter().map(|user| &user.name))?;
    let certificates = Some(&wire.client_certificates).filter(|json| !json.is_empty());
    let certificates = certificates.map(|json| serde_json::from_str(json)).transpose();
    let mut cluster = ClusterLayout {
        name: name("the cluster", &wire.name)?,
        tenant: TenantId::new(wire.tenant),
        tenant_name: wire.tenant_name.clone(),
        tenant_spec: match wire.tenant_spec.as_str() {
            "" => TenantSpec::default(),
            json => serde_json::from_str(json).map_err(Invalid::Spec)?,
        },
        seed: wire.seed,
        users: Users::new(users, certificates.map_err(Invalid::Spec)?),
        spec: serde_json::from_str(&wire.spec).map_err(Invalid::Spec)?,
        lower_memory_bytes: wire.lower_memory_bytes,
        tls: wire.tls.as_ref().map(|shown| ServerCertificate {
            certificate_pem: shown.certificate_pem.clone(),
            key: PrivateKey::Pem(shown.key_pem.clone()),
        }),
        shards: shards(&wire.shards)?,
        resharding: wire.resharding.as_ref().map(resharding).transpose()?,
        retired: shards(&wire.retired)?,
        plugins: Vec::new(),
    };
    check_unique("shards", cluster.all_shards().map(|shard| &shard.name))?;
    check_unique("shards with", cluster.all_shards().map(|shard| shard.stream))?;
    for (retired, wire) in cluster.retired.iter_mut().zip(&wire.retired) {
        let present = wire
            .position
            .and_then(|position| cluster.shards.get(usize::try_from(position).ok()?));
        retired.slots = present.map_or_else(Vec::new, |present| present.slots.clone());
    }
    let children = wire.resharding.iter().flat_map(|resharding| &resharding.children);
    for live in wire
        .shards
        .iter()
        .chain(children)
        .filter(|live| !live.retired_replicas.is_empty())
    {
        let replicas = replicas(&live.name, &live.retired_replicas)?;
        cluster.retired.push(ShardLayout {
            replicas,
            ..shard(live)?
        });
    }
    let plugins = plugins(wire, of, refused);
    Ok(ClusterLayout { plugins, ..cluster })
}

/// Converts the plugins of a cluster, without their modules. An invalid plugin is refused on its own.
fn plugins(wire: &wire::Cluster, of: &ClusterName, refused: &mut Vec<Refused>) -> Vec<PluginLayout> {
    let mut plugins: Vec<PluginLayout> = Vec::new();
    for wire in &wire.plugins {
        let is_known = plugins.iter().any(|known| known.name == wire.name);
        let plugin = if is_known {
            Err(duplicate("plugins", &wire.name))
        } else {
            plugin(wire)
        };
        match plugin {
            Ok(plugin) => plugins.push(plugin),
            Err(invalid) => refused.push(Refused {
                cluster: of.clone(),
                stream: None,
                plugin: Some(wire.name.clone()),
                reason: invalid.to_string(),
            }),
        }
    }
    plugins
}

fn plugin(wire: &wire::Plugin) -> Result<PluginLayout, Invalid> {
    if usize::try_from(wire.bytes).is_ok_and(|bytes| bytes > MODULE_BYTES_MAX) {
        return Err(number("bytes of a plugin", wire.bytes));
    }
    let sha256 = <[u8; 32]>::try_from(&*wire.sha256).map_err(|_| Invalid::Sha256 {
        plugin: wire.name.clone(),
        bytes: wire.sha256.len(),
    })?;
    Ok(PluginLayout {
        name: name("a plugin", &wire.name)?,
        version: name("a version", &wire.version)?,
        sha256,
        is_stored: false,
    })
}

fn shard(wire: &wire::Shard) -> Result<ShardLayout, Invalid> {
    let name = name("a shard", &wire.name)?;
    let replicas = replicas(&name, &wire.replicas)?;
    let give_up = wire.give_up_epoch.map(|epoch| match epoch {
        0 => Err(number("give_up_epoch", 0)),
        epoch => Ok(Epoch::new(epoch)),
    });
    Ok(ShardLayout {
        stream: StreamId::from_bits(wire.stream),
        slots: wire.slots.iter().map(slots).collect::<Result<_, Invalid>>()?,
        primary: node("preferred", wire.preferred)?,
        replicas,
        give_up: give_up.transpose()?,
        begins_with_snapshot: wire.begins_with_snapshot,
        name,
    })
}

fn replicas(shard: &str, wire: &[wire::Replica]) -> Result<Vec<ReplicaLayout>, Invalid> {
    let replicas = wire.iter().map(|replica| {
        let invalid = || Invalid::Address {
            shard: shard.to_owned(),
            address: replica.address.clone(),
        };
        Ok(ReplicaLayout {
            node: node("a replica's node", replica.node)?,
            address: replica.address.parse().map_err(|_| invalid())?,
            shares_port: replica.shares_port,
        })
    });
    let replicas: Vec<ReplicaLayout> = replicas.collect::<Result<_, Invalid>>()?;
    check_unique("replicas of one shard on", replicas.iter().map(|replica| replica.node))?;
    Ok(replicas)
}

fn slots(wire: &wire::SlotRange) -> Result<SlotRange, Invalid> {
    let slot = |value: u32| u16::try_from(value).map_err(|_| number("a slot", u64::from(value)));
    Ok(SlotRange {
        first: slot(wire.first)?,
        last: slot(wire.last)?,
    })
}

fn node(what: &'static str, value: u64) -> Result<NodeId, Invalid> {
    match value {
        0 => Err(number(what, 0)),
        value => Ok(NodeId::new(value)),
    }
}

fn name(what: &'static str, name: &str) -> Result<String, Invalid> {
    let is_name = !name.is_empty() && name.len() <= NAME_BYTES_MAX && !name.chars().any(char::is_control);
    if is_name {
        Ok(name.to_owned())
    } else {
        Err(Invalid::Name { what })
    }
}

fn number(what: &'static str, value: u64) -> Invalid {
    Invalid::Number { what, value }
}

fn duplicate(what: &'static str, name: &dyn ToString) -> Invalid {
    Invalid::Duplicate {
        what,
        name: name.to_string(),
    }
}

fn check_unique<T: Ord + ToString>(what: &'static str, names: impl Iterator<Item = T>) -> Result<(), Invalid> {
    let mut known = BTreeSet::new();
    for name in names {
        if known.contains(&name) {
            return Err(duplicate(what, &name));
        }
        known.insert(name);
    }
    Ok(())
}

/// Returns a valid cluster with one shard on nodes 1 and 2, as sent by the control plane.
#[cfg(test)]
pub(super) fn valid_cluster() -> wire::Cluster {
    wire::Cluster {
        name: "c".to_owned(),
        tenant: 1,
        tenant_name: "demo".to_owned(),
        tenant_spec: String::new(),
        users_generation: 0,
        lower_memory_bytes: None,
        client_certificates: String::new(),
        seed: 7,
        users: r#"[{"name":"default","password_sha256":null}]"#.to_owned(),
        spec: r#"{"eviction_policy":"allkeys-lru"}"#.to_owned(),
        tls: None,
        shards: vec![wire::Shard {
            name: "0001".to_owned(),
            stream: StreamId::new(tenure_types::GroupId::new(1), 1).to_bits(),
            slots: vec![wire::SlotRange { first: 0, last: 16_383 }],
            preferred: 1,
            replicas: [(1, 7501), (2, 7502)]
                .map(|(node, port)| wire::Replica {
                    node,
                    address: format!("127.0.0.1:{port}"),
                    shares_port: false,
                })
                .into(),
            give_up_epoch: None,
            begins_with_snapshot: false,
            ..wire::Shard::default()
        }],
        resharding: None,
        retired: Vec::new(),
        plugins: Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use tenure_types::{ClusterSpec, EvictionPolicy};

    use super::*;

    #[test]
    fn a_valid_cluster_is_converted_completely() {
        let mut wire = valid_cluster();
        wire.users = wire.users.replace("null", &format!("{:?}", [9; 32]));
        wire.tls = Some(wire::ServerCertificate {
            certificate_pem: "certificate".to_owned(),
            key_pem: "key".to_owned(),
        });
        wire.shards[0].give_up_epoch = Some(4);
        wire.shards[0].begins_with_snapshot = true;
        wire.plugins = vec![wire::Plugin {
            name: "limits".to_owned(),
            version: "1.0.0".to_owned(),
            sha256: vec![3; 32].into(),
            bytes: 100,
        }];
        let Converted { layout, refused } = convert(&Desired {
            generation: 1,
            clusters: vec![wire],
            gateway: None,
            is_fixed: false,
            awaited: Vec::new(),
        });
        assert_eq!(refused, []);
        let replica = |node, port| ReplicaLayout {
            node: NodeId::new(node),
            address: format!("127.0.0.1:{port}").parse().unwrap(),
            shares_port: false,
        };
        let expected = ClusterLayout {
            name: "c".to_owned(),
            tenant: TenantId::new(1),
            tenant_name: "demo".to_owned(),
            tenant_spec: TenantSpec::default(),
            seed: 7,
            users: Users::of_default(Some([9; 32])),
            spec: ClusterSpec {
                eviction_policy: EvictionPolicy::AllKeysLru,
                ..ClusterSpec::default()
            },
            lower_memory_bytes: None,
            tls: Some(ServerCertificate {
                certificate_pem: "certificate".to_owned(),
                key: crate::layout::PrivateKey::Pem("key".to_owned()),
            }),
            shards: vec![ShardLayout {
                name: "0001".to_owned(),
                stream: StreamId::new(tenure_types::GroupId::new(1), 1),
                slots: vec![SlotRange { first: 0, last: 16_383 }],
                primary: NodeId::new(1),
                replicas: vec![replica(1, 7501), replica(2, 7502)],
                give_up: Some(Epoch::new(4)),
                begins_with_snapshot: true,
            }],
            plugins: vec![PluginLayout {
                name: "limits".to_owned(),
                version: "1.0.0".to_owned(),
                sha256: [3; 32],
                is_stored: false,
            }],
            resharding: None,
            retired: Vec::new(),
        };
        assert_eq!(layout.clusters, [expected]);
    }

    #[test]
    fn an_invalid_cluster_is_refused_with_a_reason_and_without_effect_on_others() {
        type Change = fn(&mut wire::Cluster);
        let cases: [(Change, &str); 17] = [
            (|c| c.name.clear(), "the name of the cluster is empty"),
            (
                |c| c.name = "a\nb".to_owned(),
                "the name of the cluster is empty, longer",
            ),
            (|c| c.name = "n".repeat(257), "the name of the cluster is empty, longer"),
            (
                |c| {
                    c.users = r#"[{"name":"default","password_sha256":null},{"name":"default","password_sha256":null}]"#
                        .to_owned()
                },
                "there are two users default",
            ),
            (
                |c| c.users = r#"[{"name":"","password_sha256":null}]"#.to_owned(),
                "the name of a user is empty",
            ),
            (
                |c| c.users = r#"[{"name":"default","password_sha256":[1]}]"#.to_owned(),
                "its users are invalid, at character ",
            ),
            (|c| c.spec.clear(), "its settings are invalid: EOF"),
            (
                |c| c.spec = r#"{"eviction_policy":"lru"}"#.to_owned(),
                "its settings are invalid: there is no eviction policy \"lru\"",
            ),
            (|c| c.shards.clear(), "the cluster has no shards"),
            (|c| c.shards.push(c.shards[0].clone()), "there are two shards 0001"),
            (
                |c| {
                    c.shards.push(c.shards[0].clone());
                    c.shards[1].name = "0002".to_owned();
                },
                "there are two shards with stream-1-1",
            ),
            (|c| c.shards[0].preferred = 0, "preferred is 0, which is out of range"),
            (
                |c| c.shards[0].slots[0].last = 70_000,
                "a slot is 70000, which is out of range",
            ),
            (
                |c| c.shards[0].give_up_epoch = Some(0),
                "give_up_epoch is 0, which is out of range",
            ),
            (
                |c| c.shards[0].replicas[0].node = 0,
                "a replica's node is 0, which is out of range",
            ),
            (
                |c| c.shards[0].replicas[0].node = 2,
                "there are two replicas of one shard on node-2",
            ),
            (
                |c| c.shards[0].replicas[0].address = "localhost:0".to_owned(),
                "shard 0001: \"localhost:0\" is not an address",
            ),
        ];
        for (change, reason) in cases {
            let mut bad = valid_cluster();
            change(&mut bad);
            let mut good = valid_cluster();
            good.tenant = 2;
            let converted = convert(&Desired {
                generation: 1,
                clusters: vec![bad, good],
                gateway: None,
                is_fixed: false,
                awaited: Vec::new(),
            });
            assert_eq!(converted.layout.clusters.len(), 1, "{reason}");
            let [refused] = &converted.refused[..] else {
                panic!("{reason}: {:?}", converted.refused);
            };
            assert!(refused.reason.starts_with(reason), "{}, not {reason}", refused.reason);
            assert_eq!((refused.cluster.tenant, refused.stream), (TenantId::new(1), None));
        }
    }

    #[test]
    fn an_invalid_stable_address_is_refused_without_effect_on_others() {
        type Change = fn(&mut wire::Route);
        let cases: [(Change, &str); 7] = [
            (|route| route.port = 70_000, "its port is 70000, which is out of range"),
            (
                |route| route.port = 7600,
                "there are two stable addresses with port 7600",
            ),
            (
                |route| route.port = 7601,
                "there are two stable addresses with port 7601",
            ),
            (
                |route| route.server_name = "1.test".to_owned(),
                "there are two stable addresses with the name 1.test",
            ),
            (
                |route| route.server_name = "A.test".to_owned(),
                "the server name \"A.test\" is not in lower case",
            ),
            (|route| route.stream = 1, "there are two stable addresses of"),
            (
                |route| route.replicas[0].address.clear(),
                "shard stream-0-2: \"\" is not an address",
            ),
        ];
        let route = |number: u32| wire::Route {
            tenant: 1,
            port: 7600 + number,
            server_name: format!("{number}.test"),
            stream: u64::from(number),
            replicas: valid_cluster().shards[0].replicas.clone(),
            any_replica: false,
            reader_port: 0,
            reader_name: String::new(),
            sleeps: false,
        };
        for (change, reason) in cases {
            let mut bad = route(2);
            change(&mut bad);
            let converted = convert(&Desired {
                generation: 1,
                clusters: vec![valid_cluster()],
                is_fixed: false,
                awaited: Vec::new(),
                gateway: Some(wire::Gateway {
                    host: String::new(),
                    shared_port: 7600,
                    routes: vec![route(1), bad, route(3)],
                    peers: Vec::from([(1, 32), (2, 32), (3, 31)].map(|(node, bytes)| wire::Peer {
                        node,
                        key: vec![7; bytes].into(),
                    })),
                    is_closed: false,
                }),
            });
            let gateway = &converted.layout.gateway;
            let ports = gateway.routes.iter().filter_map(|route| route.port);
            assert_eq!(
                Vec::from_iter(gateway.shared_port.into_iter().chain(ports)),
                [7600, 7601, 7603],
                "{reason}"
            );
            assert_eq!((converted.layout.clusters.len(), gateway.peers.len()), (1, 2));
            let [refused] = &converted.refused[..] else {
                panic!("{reason}: {:?}", converted.refused);
            };
            assert!(refused.reason.contains(reason), "{}, not {reason}", refused.reason);
        }
    }

    #[test]
    fn the_second_of_two_clusters_with_the_same_name_is_refused() {
        let converted = convert(&Desired {
            generation: 1,
            clusters: vec![valid_cluster(), valid_cluster()],
            gateway: None,
            is_fixed: false,
            awaited: Vec::new(),
        });
        assert_eq!((converted.layout.clusters.len(), converted.refused.len()), (1, 1));
        assert_eq!(converted.refused[0].reason, "there are two clusters c");
    }
}
