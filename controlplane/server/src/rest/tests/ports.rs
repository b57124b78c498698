//! Ports that clusters have left: who gets them, their quota, and the end of their rest.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::{Value, json};
use tenure_control_model::{Expect, PortRange, RestingPort, Write};

use super::fleet::Fleet;
use super::platform::{CLUSTERS, PASSWORD, Reply};

const RESTING: &str = "/v1/admin/resting-ports";
const FREE: &str = "/v1/admin/resting-ports/free";

impl Fleet {
    /// Starts with the tenants `demo` and `red`, and with this many ports on each node. Each has a host of its own.
    async fn with_ports(count: u16) -> Self {
        let fleet = Self::new().await;
        fleet.tenant("red").await;
        for at in 0..3 {
            fleet.set_address(at, &format!("127.0.0.{}", at + 1), count).await;
        }
        fleet
    }

    async fn set_address(&self, at: usize, host: &str, ports: u16) {
        let mut node = self.world().await.nodes[at].clone();
        let expect = Expect::Revision(node.revision);
        let (first, last) = (7501, 7500 + ports);
        (node.host, node.ports) = (host.parse().unwrap(), vec![PortRange { first, last }]);
        self.put(Write::PutNode(node, expect)).await;
    }

    async fn request(&self, tenant: &str, name: &str, mut body: Value) -> Reply {
        (body["name"], body["password"], body["memory_bytes"]) = (name.into(), PASSWORD.into(), (1 << 20).into());
        self.post(&format!("/v1/tenants/{tenant}/clusters"), &body).await
    }

    /// Creates a cluster. Returns its URLs, and the addresses of its replicas.
    async fn addresses(&mut self, tenant: &str, name: &str, body: Value) -> BTreeSet<String> {
        let made = self.request(tenant, name, body).await;
        self.finish(&made).await;
        let urls = ["url", "reader_url"].map(|field| &made.body["cluster"][field]);
        let replicas = made.body["shards"][0]["replicas"].as_array().unwrap();
        let all = urls
            .into_iter()
            .chain(replicas.iter().map(|replica| &replica["address"]));
        all.filter_map(Value::as_str).map(str::to_owned).collect()
    }

    async fn remove(&mut self, name: &str) {
        let deletion = self.delete(&format!("{CLUSTERS}/{name}?final_snapshot=false")).await;
        self.finish(&deletion).await;
        self.second().await;
    }

    async fn after(&mut self, time: Duration) {
        self.advance(time, &[1, 2, 3]).await;
        self.second().await;
    }
}

/// Returns the settings of a cluster that needs a port of its own on three nodes.
fn everywhere() -> Value {
    json!({"mode": "cluster", "replicas": 2})
}

#[tokio::test]
async fn no_way_of_giving_up_a_port_passes_it_to_another_tenant() {
    let mut fleet = Fleet::with_ports(20).await;
    let old = fleet
        .addresses("demo", "shop", json!({"replicas": 2, "reader": true}))
        .await;
    let shop = format!("{CLUSTERS}/shop");
    for (name, resting) in [("reader", 1), ("replica", 2), ("drain", 2), ("deletion", 5)] {
        let change = match name {
            "reader" => fleet.patch(&shop, &json!({"reader": false})).await,
            "replica" => fleet.patch(&shop, &json!({"replicas": 1})).await,
            "drain" => {
                fleet
                    .post("/v1/admin/nodes/data-1/drain", &json!({"keep_clients": true}))
                    .await
            }
            _ => fleet.delete(&shop).await,
        };
        fleet.finish(&change).await;
        fleet.second().await;
        fleet.delete("/v1/admin/nodes/data-1/drain").await;
        // As if the search for a free port had gone through all others.
        let mut gateway = fleet.world().await.gateway;
        gateway.last_port = 0;
        fleet.put(Write::PutGateway(gateway)).await;
        let new = fleet
            .addresses("red", name, json!({"replicas": if name == "deletion" { 2 } else { 1 }}))
            .await;
        assert!(old.is_disjoint(&new), "{name}: {old:?} {new:?}");
        let listed = fleet.get(&format!("{RESTING}?tenant=demo")).await;
        assert_eq!(listed.items().len(), resting, "{name}: {}", listed.text);
    }
}

#[tokio::test]
async fn a_tenant_takes_the_ports_that_have_rested_longest_and_a_name_its_own_url() {
    let mut fleet = Fleet::with_ports(20).await;
    let one = fleet.addresses("demo", "one", everywhere()).await;
    let two = fleet.addresses("demo", "two", everywhere()).await;
    fleet.remove("two").await;
    fleet.remove("one").await;
    assert_eq!(fleet.addresses("demo", "three", everywhere()).await, two);
    fleet.remove("three").await;
    let again = fleet.addresses("demo", "three", everywhere()).await;
    assert_eq!((again.first(), again.last()), (one.first(), two.last()));
}

#[tokio::test]
async fn resting_ports_count_for_the_quota_and_can_be_taken_at_its_limit() {
    let mut fleet = Fleet::with_ports(20).await;
    let quota = |tenant: Reply| tenant.body["quotas"].as_array().unwrap().last().unwrap().clone();
    let old = fleet
        .addresses("demo", "shop", json!({"replicas": 0, "reader": true}))
        .await;
    fleet.remove("shop").await;
    let derived = quota(fleet.patch("/v1/tenants/demo", &json!({"replicas_max": 1})).await);
    assert_eq!(derived, json!({"name": "ports_max", "max": 4, "used": 3}));
    fleet
        .patch("/v1/tenants/demo", &json!({"replicas_max": 9, "ports_max": 3}))
        .await;
    let refused = fleet.request("demo", "two", json!({"replicas": 1})).await;
    assert_eq!(refused.code(), "quota-exceeded");
    assert!(
        refused.text.contains("3 of its ports rest") && refused.text.contains("--ports-max"),
        "{}",
        refused.text
    );
    // Now the node with the old port is the fullest one.
    fleet.addresses("red", "other", json!({"replicas": 0})).await;
    assert!(
        fleet
            .addresses("demo", "one", json!({"replicas": 0}))
            .await
            .is_subset(&old)
    );
    let larger = fleet
        .patch(&format!("{CLUSTERS}/one?dry_run=true"), &json!({"replicas": 1}))
        .await;
    assert_eq!(larger.code(), "quota-exceeded");
    let drain = fleet
        .post("/v1/admin/nodes/data-1/drain", &json!({"keep_clients": true}))
        .await;
    assert_eq!(fleet.finish(&drain).await["state"], "SUCCEEDED");
}

#[tokio::test]
async fn a_rest_ends_only_long_after_the_tenant_was_deleted() {
    let mut fleet = Fleet::with_ports(1).await;
    fleet.addresses("demo", "shop", everywhere()).await;
    fleet.remove("shop").await;
    fleet.after(RestingPort::REST * 12).await;
    assert_eq!(fleet.delete("/v1/tenants/demo").await.is(), (204, ""));
    fleet.tenant("demo").await;
    fleet.second().await;
    fleet
        .after(RestingPort::REST.saturating_sub(Duration::from_secs(2)))
        .await;
    let refused = fleet.request("demo", "shop", everywhere()).await;
    refused.assert_contains("other tenants have left 3 ports");
    fleet.second().await;
    assert_eq!(fleet.request("red", "shop", everywhere()).await.is(), (202, ""));
}

#[tokio::test]
async fn an_operator_frees_the_ports_that_meet_all_conditions() {
    let mut fleet = Fleet::with_ports(1).await;
    fleet.addresses("demo", "shop", everywhere()).await;
    fleet.remove("shop").await;
    fleet.after(Duration::from_secs(100)).await;
    let first = fleet.get(&format!("{RESTING}?page_size=2")).await.body;
    let token = first["next_page_token"].as_str().unwrap();
    let next = fleet.get(&format!("{RESTING}?page_token={token}")).await.body;
    assert_eq!(
        (&first["items"][0]["port"], &next["items"][0]["host"]),
        (&json!(20_000), &json!("127.0.0.2"))
    );
    assert_eq!(fleet.post(FREE, &json!({})).await.code(), "invalid");
    assert_eq!(fleet.post(FREE, &json!({"tenant": "typo"})).await.code(), "not-found");
    for (options, body, count) in [
        ("?dry_run=true", json!({"older_than_seconds": 0}), 4),
        ("", json!({"tenant": "red"}), 0),
        ("", json!({"tenant": "demo", "older_than_seconds": 200}), 0),
        ("", json!({"port": 7501, "older_than_seconds": 100}), 3),
    ] {
        assert_eq!(fleet.request("red", "shop", everywhere()).await.code(), "no-capacity");
        fleet.get("/v1/status").await.assert_contains("FewPorts");
        let freed = fleet.post(&format!("{FREE}{options}"), &body).await;
        assert_eq!(freed.body["ports"].as_array().unwrap().len(), count, "{body}");
    }
    assert_eq!(fleet.request("red", "shop", everywhere()).await.is(), (202, ""));
    assert!(!fleet.get("/v1/status").await.text.contains("FewPorts"));
    fleet.get("/v1/events?tenant=demo").await.assert_contains("ports-freed");
}

#[tokio::test]
async fn a_port_that_was_shared_is_only_shared_again() {
    let mut fleet = Fleet::with_ports(1).await;
    for name in ["one", "two"] {
        fleet.addresses("demo", name, json!({"replicas": 2})).await;
    }
    for (name, resting) in [("one", 1), ("two", 5)] {
        fleet.remove(name).await;
        assert_eq!(fleet.world().await.resting_ports.len(), resting);
    }
    assert_eq!(
        fleet.request("red", "own", everywhere()).await.why(),
        ("no-capacity", "no-port")
    );
    fleet.addresses("red", "shared", json!({"replicas": 2})).await;
    assert_eq!(fleet.world().await.resting_ports.len(), 2);
}

#[tokio::test]
async fn ports_keep_their_tenant_when_a_host_gets_another_node_or_a_node_another_host() {
    let mut fleet = Fleet::with_ports(20).await;
    for name in ["gone", "shop"] {
        fleet.addresses("demo", name, everywhere()).await;
    }
    fleet.remove("gone").await;
    fleet.set_address(0, "m1.test", 20).await;
    fleet.dead.insert(3);
    fleet.advance(Duration::from_secs(60), &[1, 2]).await;
    fleet.add_node(4, "c").await;
    fleet.set_address(3, "127.0.0.3", 20).await;
    let new = fleet.addresses("red", "new", everywhere()).await;
    assert_eq!(
        Vec::from_iter(new)[..3],
        ["127.0.0.2:7503", "127.0.0.3:7503", "m1.test:7503"]
    );
    assert!(
        fleet
            .world()
            .await
            .resting_port("127.0.0.1".parse().ok(), 7502)
            .is_some()
    );
}

#[tokio::test]
async fn a_tenant_with_its_share_of_the_ports_of_a_node_reuses_those_of_its_retired_replicas() {
    // The share is half of the quota in the first case, and follows from the node's ports in the others.
    for (ports, ports_max, [old, new], reuses) in [
        (20, 20, [8, 3], true),
        (200, 800, [40, 32], true),
        (400, 800, [40, 32], false),
    ] {
        let mut fleet = Fleet::with_ports(ports).await;
        for at in [1, 2] {
            let mut node = fleet.world().await.nodes[at].clone();
            let expect = Expect::Revision(node.revision);
            node.memory_bytes = 1;
            fleet.put(Write::PutNode(node, expect)).await;
        }
        fleet.patch("/v1/tenants/demo", &json!({"ports_max": ports_max})).await;
        fleet.create("shop", old, 0, 1).await;
        fleet.reshard(1).await;
        let before = fleet.world().await.replicas.len();
        fleet.create("other", new, 0, 1).await;
        assert_eq!(fleet.world().await.replicas.len() == before, reuses, "{ports} ports");
    }
}

#[tokio::test]
async fn the_port_of_a_retired_replica_goes_only_to_its_tenant_and_only_in_need() {
    for (ports, ports_max, retired) in [(3, 800, 3), (2, 800, 0), (3, 8, 0)] {
        let mut fleet = Fleet::with_ports(ports).await;
        fleet.patch("/v1/tenants/demo", &json!({"ports_max": ports_max})).await;
        fleet.create("shop", 2, 2, 1).await;
        fleet.reshard(1).await;
        if ports == 2 {
            assert_eq!(fleet.request("red", "other", everywhere()).await.code(), "no-capacity");
        }
        fleet.addresses("demo", "other", everywhere()).await;
        assert_eq!(
            fleet.world().await.replicas.len(),
            6 + retired,
            "{ports} ports, {ports_max} allowed"
        );
    }
}

#[tokio::test]
async fn the_name_of_a_deleted_tenant_rests_with_its_ports_if_it_is_part_of_urls() {
    let mut fleet = Fleet::with_ports(4).await;
    fleet.addresses("red", "shop", json!({})).await;
    let deleted = fleet.delete("/v1/tenants/red/clusters/shop?final_snapshot=false").await;
    fleet.finish(&deleted).await;
    assert_eq!(fleet.delete("/v1/tenants/red").await.status, 204);
    let mut gateway = fleet.world().await.gateway;
    gateway.shared_port = Some(6379);
    fleet.put(Write::PutGateway(gateway)).await;
    let create = async || fleet.post("/v1/tenants", &json!({"name": "red"})).await;
    assert_eq!(create().await.is(), (409, "already-exists"));
    fleet.post(FREE, &json!({"tenant": "red"})).await;
    assert_eq!(create().await.status, 201);
}

#[tokio::test]
async fn a_new_address_of_a_node_is_foreign_if_another_tenant_has_or_had_its_port_there() {
    let mut fleet = Fleet::with_ports(1).await;
    for (tenant, name) in [("demo", "one"), ("demo", "two"), ("red", "shop")] {
        fleet
            .addresses(tenant, name, json!({"mode": "cluster", "replicas": 0}))
            .await;
    }
    let moves = |world: tenure_control_model::World| {
        let pairs = world
            .nodes
            .iter()
            .flat_map(|node| world.nodes.iter().map(|to| (node.id, &to.host)));
        pairs
            .filter_map(|(node, host)| world.foreign_port_at(node, host))
            .count()
    };
    assert_eq!(moves(fleet.world().await), 4, "between red and each of demo");
    let deleted = fleet.delete("/v1/tenants/red/clusters/shop?final_snapshot=false").await;
    fleet.finish(&deleted).await;
    assert_eq!(moves(fleet.world().await), 2, "from each of demo");
}
