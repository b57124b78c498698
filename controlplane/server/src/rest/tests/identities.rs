//! Joining, renewing, revoking, and replacing authorities. Nodes here are their keys and grants; `ops/tenure` has a test with processes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use tenure_control_model::{AuthorityState, Expect, Purpose, Snapshotter, Write};
use tenure_identity::{Authority, Certificate, Grant, JoinToken, Key, METRICS_NAME, Settings, Supplied};
use tenure_log::LogMember;
use tenure_types::{Clock, NodeId, NodeRole};
use tenure_wire::control_v1::{EnrolmentRequest, Visit};

use super::fleet::Fleet;
use super::platform::{CLUSTERS, TestPlatform};
use crate::identity::{Refusal, active, decide, visit};

const TOKENS: &str = "/v1/admin/join-tokens";
const ROTATE: &str = "/v1/admin/authorities/rotate";
const DAY: Duration = Duration::from_secs(24 * 3600);

struct Node {
    key: Key,
    request: EnrolmentRequest,
    grant: Option<Grant>,
}

impl Node {
    fn new(role: &str, node: u64, token: &JoinToken) -> Self {
        let request = EnrolmentRequest {
            role: role.to_owned(),
            node,
            token_secret: token.secret.to_vec().into(),
            hosts: vec!["10.0.0.1".to_owned()],
            ..EnrolmentRequest::default()
        };
        let (key, grant) = (Key::generate().unwrap(), None);
        Self { key, request, grant }
    }

    fn grant(&self) -> &Grant {
        self.grant.as_ref().unwrap()
    }

    /// Asks until its grant is current. Returns its name.
    async fn enrol(&mut self, platform: &TestPlatform) -> Result<String, Refusal> {
        for _ in 0..2 {
            let view = platform.shared.view(Duration::ZERO).await.unwrap();
            let enrolled = decide(&view, &self.request, &self.key.public(), [10, 0, 0, 1].into())?;
            platform.shared.store.apply(enrolled.change).await.unwrap();
            let Some(text) = enrolled.grant else {
                return Ok(enrolled.name.to_string());
            };
            let grant: Grant = text.parse().unwrap();
            self.request.token_secret.clear();
            self.request.certificate = grant.certificate.to_string();
            self.request.public_certificate = grant.public_certificate.as_ref().unwrap().to_string();
            self.request.grant_sha256 = grant.fingerprint().0.to_vec().into();
            self.grant = Some(grant);
        }
        panic!("a new grant is not current");
    }

    async fn refusal(&mut self, platform: &TestPlatform) -> String {
        self.enrol(platform).await.unwrap_err().to_string()
    }

    fn trusts(&self, other: &Self) -> bool {
        self.grant()
            .authorities
            .iter()
            .any(|authority| other.grant().certificate.was_issued_by(authority))
    }
}

/// Returns a new token, and the path of its resource.
async fn token(platform: &TestPlatform, body: Value) -> (JoinToken, String) {
    let made = platform.post(TOKENS, &body).await;
    let id = made.body["join_token"]["id"].as_str().expect(&made.text);
    (
        made.body["token"].as_str().unwrap().parse().unwrap(),
        format!("{TOKENS}/{id}"),
    )
}

async fn joined(platform: &TestPlatform, role: &str, node: u64) -> Node {
    let mut node = Node::new(role, node, &token(platform, json!({})).await.0);
    node.enrol(platform).await.unwrap();
    node
}

async fn cluster_certificate(fleet: &Fleet) -> Certificate {
    Certificate::from_pem(
        &fleet.world().await.clusters[0]
            .certificate
            .as_ref()
            .unwrap()
            .certificate_pem,
    )
    .unwrap()
}

async fn with_cluster() -> Fleet {
    let mut fleet = Fleet::new().await;
    let created = fleet.post_cluster("shop").await;
    fleet.finish(&created).await;
    fleet
}

async fn findings(platform: &TestPlatform) -> Vec<String> {
    let status: tenure_admin::Status = serde_json::from_value(platform.get("/v1/status").await.body).unwrap();
    let component = status
        .components
        .into_iter()
        .find(|component| component.name == "certificates");
    component
        .unwrap()
        .findings
        .into_iter()
        .map(|finding| finding.reason)
        .collect()
}

#[tokio::test]
async fn a_token_admits_new_nodes_of_its_roles_until_it_expires_or_is_revoked() {
    let platform = TestPlatform::new().await;
    let (hourly, _) = token(&platform, json!({"roles": ["data", "log"]})).await;
    let (lasting, path) = token(&platform, json!({"expires_in_seconds": 0})).await;
    assert!(!platform.get(TOKENS).await.text.contains("tnj_"));
    // The platform has three data nodes without stored keys.
    for (role, number, expected) in [
        ("data", 0, "data-4"),
        ("data", 9, "data-9"),
        ("data", 0, "data-10"),
        ("log", 0, "log-1"),
        ("data", 9, "data-9 exists already"),
        ("data", 2, "data-2 exists already"),
        ("data", u64::MAX, "the request is invalid"),
        ("snapshot", 0, "the join token does not allow the role snapshot"),
    ] {
        let outcome = Node::new(role, number, &hourly).enrol(&platform).await;
        assert!(
            outcome
                .unwrap_or_else(|refusal| refusal.to_string())
                .starts_with(expected),
            "{expected}"
        );
    }
    let mut node = Node::new("log", 0, &lasting);
    let first = node.request.clone();
    platform.clock.advance(DAY);
    assert_eq!(node.enrol(&platform).await.unwrap(), "log-2");
    assert_eq!(platform.delete(&path).await.is(), (204, ""));
    node.request = first;
    assert_eq!(node.enrol(&platform).await.unwrap(), "log-2", "its answer was lost");
    node.request.role = "data".to_owned();
    assert_eq!(node.refusal(&platform).await, "the key of this node belongs to log-2");
    let guessed = JoinToken {
        secret: [0; 16],
        ..hourly
    };
    for (token, expected) in [
        (hourly, "expired at"),
        (lasting, "was revoked at"),
        (guessed, "does not know this join token"),
    ] {
        assert!(
            Node::new("log", 0, &token).refusal(&platform).await.contains(expected),
            "{expected}"
        );
    }
}

#[tokio::test]
async fn a_node_renews_with_its_key_however_late_unless_it_was_removed() {
    let mut fleet = Fleet::new().await;
    let (mut node, mut other) = (joined(&fleet, "data", 4).await, joined(&fleet, "log", 1).await);
    fleet.add_node(4, "a").await;
    fleet
        .get("/v1/events")
        .await
        .assert_contains("data-4 has joined from 10.0.0.1");
    for (days, is_late, renews) in [(29, false, false), (2, false, true), (400, true, true)] {
        let before = node.grant().clone();
        fleet.clock.advance(days * DAY);
        assert_eq!(findings(&fleet).await == ["CertificateExpires"], is_late);
        node.enrol(&fleet).await.unwrap();
        assert_eq!(node.grant().certificate != before.certificate, renews, "{days}");
    }
    fleet.second().await;
    let events = fleet.get("/v1/events").await.text;
    assert!(!events.contains("data-4 does not renew"), "{events}");
    fleet.dead.insert(4);
    let removal = fleet.delete("/v1/admin/nodes/data-4").await;
    fleet.finish(&removal).await;
    assert!(matches!(node.enrol(&fleet).await, Err(Refusal::Revoked(..))));
    other.enrol(&fleet).await.unwrap();
    assert_eq!(other.grant().revoked, [node.key.public().fingerprint()].into());
    joined(&fleet, "data", 4).await;
    let member = LogMember {
        node: NodeId::new(2),
        address: "log-2.test:7411".to_owned(),
        announced: None,
    };
    fleet.observed.send_modify(|observed| {
        let observed = Arc::make_mut(observed);
        (observed.log_members, observed.newest_log_member) = (vec![member], Some(NodeId::new(3)));
    });
    assert!(matches!(other.enrol(&fleet).await, Err(Refusal::LeftQuorum(_))));
    let mut newcomer = joined(&fleet, "log", 0).await;
    newcomer.request.address = "log-4.test:7411".to_owned();
    newcomer.enrol(&fleet).await.unwrap();
    assert_eq!(
        joined(&fleet, "snapshot", 0).await.grant().log_addresses[&NodeId::new(4)].to_string(),
        "log-4.test:7411"
    );
    // Also while a control plane does not know the members.
    super::fleet::reconcilers(&fleet.shared).pass().await.unwrap();
    fleet
        .observed
        .send_modify(|observed| Arc::make_mut(observed).newest_log_member = None);
    assert!(matches!(other.enrol(&fleet).await, Err(Refusal::LeftQuorum(_))));
    for (role, refuses_it) in [("data", true), ("snapshot", true), ("log", false)] {
        let revoked = joined(&fleet, role, 50).await.grant().revoked.clone();
        assert_eq!(
            revoked.contains(&other.key.public().fingerprint()),
            refuses_it,
            "{role}"
        );
    }
}

#[tokio::test]
async fn a_node_whose_key_is_unknown_is_refused_by_its_name_until_that_joins_again() {
    let fleet = Fleet::new().await;
    let (mut log, name) = (joined(&fleet, "log", 1).await, NodeRole::Data.node(NodeId::new(3)));
    let key = Key::generate().unwrap().public().fingerprint();
    fleet.delete("/v1/admin/certificates/data-3").await;
    log.enrol(&fleet).await.unwrap();
    assert!(log.grant().revokes(name.into(), key));
    joined(&fleet, "data", 3).await;
    log.enrol(&fleet).await.unwrap();
    assert!(!log.grant().revokes(name.into(), key));
}

#[tokio::test]
async fn a_snapshotter_is_admitted_to_the_log_once_its_own_key_has_shown_the_object_store() {
    let mut fleet = Fleet::new().await;
    let (mut log, id) = (joined(&fleet, "log", 1).await, NodeId::new(7));
    fleet
        .shared
        .store
        .apply(Write::PutObjectStore("one".to_owned()).into())
        .await
        .unwrap();
    let mut is_admitted_after = async |fleet: &mut Fleet, store: Option<&str>| {
        fleet.second().await;
        let report = Snapshotter {
            store: store.map(str::to_owned),
            seen_at: fleet.clock.wall(),
            ..crate::testing::snapshotter(id.get())
        };
        let reason = crate::snapshots::refusal(&fleet.world().await, &report);
        assert!(!reason.unwrap_or_default().contains("\"one\""), "the name is its proof");
        fleet
            .shared
            .store
            .apply(Write::PutSnapshotter(report).into())
            .await
            .unwrap();
        fleet.second().await;
        log.enrol(fleet).await.unwrap();
        log.grant().admits_snapshotter(id)
    };
    joined(&fleet, "snapshot", id.get()).await;
    for (store, is_admitted) in [
        (None, false),
        (Some("two"), false),
        (Some("one"), true),
        (None, true),
        (Some("one"), true),
    ] {
        assert_eq!(is_admitted_after(&mut fleet, store).await, is_admitted, "{store:?}");
    }
    fleet.delete("/v1/admin/certificates/snapshot-7").await;
    joined(&fleet, "snapshot", id.get()).await;
    assert!(
        !is_admitted_after(&mut fleet, None).await,
        "the last report was from the old key"
    );
}

/// Whether a user of the API would accept a certificate of the node or of a cluster for a host.
async fn passes_as_api(fleet: &Fleet, node: &Node) -> [bool; 2] {
    let authorities = fleet.get("/v1/admin/authorities").await;
    let trusted = Certificate::all_in(authorities.body["ca_pem"].as_str().unwrap()).unwrap();
    let of_node = node.grant().public_certificate.clone().unwrap();
    assert_eq!(of_node.lacks(&[METRICS_NAME.to_owned()].into()), None);
    assert!(
        trusted.iter().any(|authority| of_node.claims_issuer(authority)),
        "Prometheus trusts it"
    );
    [(of_node, "10.0.0.1"), (cluster_certificate(fleet).await, "127.0.0.1")].map(|(held, host)| {
        held.lacks(&[host.to_owned()].into()).is_none() && trusted.iter().any(|authority| held.claims_issuer(authority))
    })
}

#[tokio::test]
async fn no_certificate_that_a_node_has_passes_as_that_of_the_api() {
    let fleet = with_cluster().await;
    assert_eq!(passes_as_api(&fleet, &joined(&fleet, "log", 1).await).await, [false; 2]);
    let (public, key) = (Authority::generate("a company").unwrap(), Key::generate().unwrap());
    let validity = fleet.shared.options.validity(fleet.clock.wall());
    let issued = public.issue_for_hosts(&["127.0.0.1".to_owned()].into(), &key.public(), validity);
    let pem = public.certificate().to_string();
    let supplied = Supplied::from_pem(&issued.unwrap().to_string(), &key.to_pem(), Some(&pem)).unwrap();
    fleet.supplied.send_modify(|all| all.clients = Some(Arc::new(supplied)));
    assert!(fleet.supplied.borrow().shown_by_api(&fleet.world().await).is_none());
    let authorities = fleet.get("/v1/admin/authorities").await.body;
    let has_it = |field: &str| authorities[field].as_str().unwrap().contains(&pem);
    assert_eq!((has_it("ca_pem"), has_it("clients_ca_pem")), (false, true));
}

#[tokio::test]
async fn an_older_platform_keeps_its_certificates_until_the_authority_for_the_api_is_replaced() {
    let mut fleet = with_cluster().await;
    let mut own = fleet
        .world()
        .await
        .authority(Purpose::Api, AuthorityState::Active)
        .unwrap()
        .clone();
    own.state = AuthorityState::Retired;
    let without = Write::PutAuthority(own.clone(), Expect::Revision(own.revision));
    fleet.shared.store.apply(without.into()).await.unwrap();
    let (mut node, api) = (joined(&fleet, "log", 1).await, json!({"purpose": "api"}));
    let before = cluster_certificate(&fleet).await;
    assert_eq!(fleet.post(ROTATE, &api).await.is(), (409, "not-prepared"));
    for _ in 0..2 {
        node.enrol(&fleet).await.unwrap();
        assert_eq!(passes_as_api(&fleet, &node).await, [true; 2]);
        assert_eq!(findings(&fleet).await, ["SharedAuthority"]);
        assert_eq!(fleet.post("/v1/admin/authorities/prepare", &api).await.is(), (200, ""));
    }
    let rotation = fleet.post(ROTATE, &api).await;
    while fleet.detail_after(1, &rotation).await != "ended" {
        node.enrol(&fleet).await.unwrap();
    }
    assert_eq!(passes_as_api(&fleet, &node).await, [false; 2]);
    assert_eq!(
        (findings(&fleet).await.len(), cluster_certificate(&fleet).await),
        (0, before)
    );
}

#[tokio::test]
async fn an_unknown_key_is_adopted_only_with_its_own_certificate_from_a_trusted_authority() {
    let platform = TestPlatform::new().await;
    let (known, (token, _)) = (joined(&platform, "log", 1).await, token(&platform, json!({})).await);
    let world = platform.world().await;
    let [trusted, for_clients] = [Purpose::Nodes, Purpose::Clients].map(|purpose| active(&world, purpose).unwrap());
    let validity = platform.shared.options.validity(platform.clock.wall());
    platform.clock.advance(100 * DAY);
    for (authority, number, is_own, expected) in [
        (&for_clients, 2, true, "the control plane does not know the key"),
        (&trusted, 2, false, "the control plane does not know the key"),
        (&trusted, 1, true, "log-1 exists already"),
        (&trusted, 2, true, "log-2"),
    ] {
        let mut node = Node::new("log", 0, &token);
        let key = if is_own { node.key.public() } else { known.key.public() };
        let name = NodeRole::Log.node(NodeId::new(number));
        node.request.certificate = authority.issue(name.into(), &key, validity).unwrap().to_string();
        let outcome = node
            .enrol(&platform)
            .await
            .unwrap_or_else(|refusal| refusal.to_string());
        assert!(outcome.starts_with(expected), "{outcome}");
    }
}

#[tokio::test]
async fn all_nodes_trust_each_other_at_every_moment_while_their_authority_is_replaced() {
    let mut fleet = Fleet::new().await;
    let mut nodes = [joined(&fleet, "log", 1).await, joined(&fleet, "log", 2).await];
    let old = nodes[0].grant().clone();
    fleet.report_snapshotter().await;
    fleet
        .backups
        .send_modify(|state| state.complete_at = Some(fleet.clock.wall()));
    let rotation = fleet.post(ROTATE, &json!({"purpose": "nodes"})).await;
    assert_eq!(
        fleet.detail_after(3, &rotation).await,
        "waiting for a backup of the control plane"
    );
    fleet.backups.send_modify(|state| state.complete_at = None);
    // The control plane knows no keys of these. They would be cut off.
    assert!(fleet.detail_after(3, &rotation).await.contains("data-1"));
    let (mut by_hand, name) = (
        Node::new("data", 0, &token(&fleet, json!({})).await.0),
        NodeRole::Data.node(NodeId::new(1)),
    );
    let (authority, validity) = (
        active(&fleet.world().await, Purpose::Nodes).unwrap(),
        fleet.shared.options.validity(fleet.clock.wall()),
    );
    by_hand.request.certificate = authority
        .issue(name.into(), &by_hand.key.public(), validity)
        .unwrap()
        .to_string();
    for name in ["data-1", "data-2", "data-3", "snapshot-1"] {
        assert_eq!(
            fleet.delete(&format!("/v1/admin/certificates/{name}")).await.is(),
            (204, "")
        );
    }
    assert!(matches!(by_hand.enrol(&fleet).await, Err(Refusal::Revoked(..))));
    assert!(
        fleet
            .detail_after(40, &rotation)
            .await
            .starts_with("waiting for log-1, log-2: start it")
    );
    for turn in 0.. {
        nodes[turn % 2].enrol(&fleet).await.unwrap();
        assert!(nodes[0].trusts(&nodes[1]) && nodes[1].trusts(&nodes[0]), "turn {turn}");
        if fleet.detail_after(3, &rotation).await == "ended" {
            break;
        }
    }
    for grant in nodes.iter().map(Node::grant) {
        assert!(grant.authorities.len() == 1 && grant.authorities != old.authorities && grant.platform == old.platform);
    }
    let rotation = fleet
        .post(ROTATE, &json!({"purpose": "nodes", "skip_silent": true}))
        .await;
    assert_eq!(fleet.finish(&rotation).await["state"], "SUCCEEDED");
    nodes[0].enrol(&fleet).await.unwrap();
    assert!(!nodes[0].trusts(&nodes[1]));
    nodes[1].enrol(&fleet).await.unwrap();
    assert!(
        nodes[0].trusts(&nodes[1]),
        "a node that was skipped comes back with its key"
    );
}

#[tokio::test]
async fn the_authority_for_clients_is_replaced_only_after_they_could_trust_the_next_one() {
    let mut fleet = with_cluster().await;
    let trusted = async |fleet: &Fleet| {
        let cluster = fleet.get(&format!("{CLUSTERS}/shop")).await;
        Certificate::all_in(cluster.body["ca_pem"].as_str().unwrap()).unwrap()
    };
    let rotate = json!({"purpose": "clients"});
    assert_eq!(fleet.post(ROTATE, &rotate).await.is(), (409, "not-prepared"));
    for _ in 0..2 {
        assert_eq!(
            fleet.post("/v1/admin/authorities/prepare", &json!({})).await.is(),
            (200, "")
        );
        fleet.second().await;
    }
    let [old, new] = <[_; 2]>::try_from(trusted(&fleet).await).unwrap();
    assert!(cluster_certificate(&fleet).await.claims_issuer(&old));
    let rotation = fleet.post(ROTATE, &rotate).await;
    while fleet.detail_after(1, &rotation).await != "ended" {
        let shown = cluster_certificate(&fleet).await;
        assert!(
            trusted(&fleet)
                .await
                .iter()
                .any(|authority| shown.claims_issuer(authority))
        );
    }
    assert!(cluster_certificate(&fleet).await.claims_issuer(&new));
    assert_eq!(trusted(&fleet).await, [new]);
}

#[tokio::test]
async fn clusters_get_each_certificate_that_the_operator_supplies() {
    let mut fleet = with_cluster().await;
    let (public, key) = (Authority::generate("the public").unwrap(), Key::generate().unwrap());
    for (host, expected) in [
        ("other.test", &["SuppliedCertificateLacksHost"][..]),
        ("127.0.0.1", &[]),
    ] {
        let validity = fleet.shared.options.validity(fleet.clock.wall());
        let issued = public
            .issue_for_hosts(&BTreeSet::from([host.to_owned()]), &key.public(), validity)
            .unwrap();
        let supplied = Supplied::from_pem(&issued.to_string(), &key.to_pem(), None).unwrap();
        fleet.supplied.send_modify(|all| all.clients = Some(Arc::new(supplied)));
        fleet.second().await;
        assert_eq!(cluster_certificate(&fleet).await, issued);
        assert_eq!(findings(&fleet).await, expected);
    }
    assert_eq!(fleet.get(&format!("{CLUSTERS}/shop")).await.body.get("ca_pem"), None);
    fleet.clock.advance(80 * DAY);
    assert_eq!(findings(&fleet).await, ["SuppliedCertificateExpires"]);
    fleet.supplied.send_modify(|all| all.clients = None);
    fleet.second().await;
    assert!(!cluster_certificate(&fleet).await.claims_issuer(public.certificate()));
}

#[tokio::test]
async fn the_settings_reach_only_data_nodes_snapshotters_and_holders_of_a_token_for_all_roles() {
    let settings = Settings(r#"{"secret": "a b"}"#.to_owned());
    let platform = TestPlatform::with(crate::Options {
        settings: settings.clone(),
        ..crate::Options::default()
    })
    .await;
    let events_of_visit = async |node: &Node| {
        let request = EnrolmentRequest {
            visit: Some(Visit::default()),
            ..node.request.clone()
        };
        let view = platform.shared.view(Duration::ZERO).await.unwrap();
        visit(&view, &request, &node.key.public(), [10, 0, 0, 1].into())
            .ok()
            .map(|change| change.writes.len())
    };
    for (role, gets_them) in [("log", false), ("data", true), ("snapshot", true)] {
        let node = joined(&platform, role, 50).await;
        assert_eq!(
            (node.grant().settings == settings, events_of_visit(&node).await),
            (gets_them, gets_them.then_some(0))
        );
        platform.delete(&format!("/v1/admin/certificates/{role}-50")).await;
        assert_eq!(events_of_visit(&node).await, None);
    }
    let ((all, path), (some, _)) = (
        token(&platform, json!({})).await,
        token(&platform, json!({"roles": ["log"]})).await,
    );
    assert_eq!(events_of_visit(&Node::new("", 0, &all)).await, Some(1));
    platform.delete(&path).await;
    for refused in [all, some] {
        assert_eq!(events_of_visit(&Node::new("", 0, &refused)).await, None);
    }
}
