//! Control plane for one test, with a database that is deleted afterwards.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::{self, Body};
use axum::http::{HeaderMap, Request, StatusCode};
use serde_json::{Value, json};
use tenure_control_model::{
    ApiKey, ApiKeyId, Attachment, Change, Cluster, ClusterState, Expect, Node, NodeReport, Operation, PluginSeen,
    PortRange, ReplicaSeen, Role, Shard, Snapshotter, Standing, StepState, StreamSeen, TenantKey, World, Write,
};
use tenure_control_store::Store;
use tenure_control_store::contract::UnderTest;
use tenure_control_store::testing::TestStore;
use tenure_log::{ManualClock, MemoryLog, MemoryOptions};
use tenure_types::{Clock, Epoch, Incarnation, LeaseLength, Lsn, NodeId, Owner, WallTime};
use tokio::sync::watch;
use tower::ServiceExt;

use super::store::FaultyStore;
use crate::rest::{Rest, rest, router_of};
use crate::service::{Token, WAITING_MAX};
use crate::testing::{self, log_status};
use crate::view::new_id;
use crate::{Observed, Options, Shared};

/// Valid password.
pub(super) const PASSWORD: &str = "correct-horse-battery";
/// Path of the clusters of the tenant `demo`.
pub(super) const CLUSTERS: &str = "/v1/tenants/demo/clusters";
/// Path of its cluster `shop`.
pub(super) const SHOP: &str = "/v1/tenants/demo/clusters/shop";
pub(super) const MIB: u64 = 1 << 20;

/// Control plane with three data nodes, and a key for its API.
pub(super) struct TestPlatform {
    pub(super) store: Arc<FaultyStore>,
    pub(super) clock: Arc<ManualClock>,
    pub(super) log: Arc<MemoryLog>,
    pub(super) observed: watch::Sender<Arc<Observed>>,
    pub(super) backups: watch::Sender<crate::BackupState>,
    pub(super) supplied: watch::Sender<crate::SuppliedCertificates>,
    pub(super) shared: Shared,
    pub(super) router: Router,
    pub(super) rest: Rest,
    /// Token of a key with the role owner.
    pub(super) owner: String,
    pub(super) database: TestStore,
}

/// Response to a request.
#[derive(Debug)]
pub(super) struct Reply {
    pub(super) status: StatusCode,
    pub(super) headers: HeaderMap,
    pub(super) body: Value,
    pub(super) text: String,
}

impl Reply {
    pub(super) fn code(&self) -> &str {
        self.body["code"].as_str().unwrap_or("")
    }

    pub(super) fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", |value| value.to_str().unwrap())
    }

    /// Returns the rows of a list.
    pub(super) fn items(&self) -> &[Value] {
        self.body["items"].as_array().expect(&self.text)
    }

    /// Checks that the body contains this text.
    #[track_caller]
    pub(super) fn assert_contains(&self, part: &str) {
        assert!(self.text.contains(part), "{part:?} is not in {}", self.text);
    }

    /// Returns the status and the error code.
    pub(super) fn is(&self) -> (u16, &str) {
        (self.status.as_u16(), self.code())
    }

    /// Returns the code and the reason of a problem.
    pub(super) fn why(&self) -> (&str, &str) {
        (self.code(), self.body["reason"].as_str().unwrap_or_default())
    }
}

impl TestPlatform {
    /// Creates a control plane with three nodes in three zones.
    pub(super) async fn new() -> Self {
        Self::with(Options {
            requests_per_second: 1_000_000,
            shrink_after: Duration::from_secs(30),
            ..Options::default()
        })
        .await
    }

    /// Creates a control plane with the tenant `demo`.
    pub(super) async fn with_demo() -> Self {
        let platform = Self::new().await;
        platform.tenant("demo").await;
        platform
    }

    /// Creates a control plane with the cluster of [`Self::shop`].
    pub(super) async fn with_shop() -> Self {
        let platform = Self::new().await;
        platform.shop().await;
        platform
    }

    pub(super) async fn with(options: Options) -> Self {
        let database = TestStore::new().await;
        let store = Arc::new(FaultyStore::new(database.store()));
        let clock = Arc::new(ManualClock::new());
        let log = Arc::new(MemoryLog::new(clock.clone(), MemoryOptions::default()));
        let (observed, receiver) = watch::channel(Arc::new(Observed::default()));
        let backups = watch::Sender::default();
        let supplied = watch::Sender::default();
        store
            .apply(crate::first_authorities(None, None, clock.wall()).unwrap())
            .await
            .unwrap();
        let shared = Shared {
            backups: backups.subscribe(),
            observed: receiver,
            supplied: supplied.subscribe(),
            options: Arc::new(options),
            ..testing::shared(store.clone(), log.clone(), clock.clone())
        };
        let rest = rest(shared.clone());
        let mut platform = Self {
            store,
            clock,
            log,
            observed,
            backups,
            supplied,
            router: router_of(rest.clone()),
            rest,
            shared,
            owner: String::new(),
            database,
        };
        platform.owner = platform.key(None, Role::Owner).await;
        for (number, zone) in [(1, "a"), (2, "b"), (3, "c")] {
            platform.add_node(number, zone).await;
        }
        platform
    }

    /// Creates a key directly in the database, and returns its token.
    pub(super) async fn key(&self, tenant: Option<TenantKey>, role: Role) -> String {
        let token = Token::mint(ApiKeyId::new(new_id()), [7; 32]);
        let key = ApiKey {
            id: token.id(),
            tenant,
            name: "test".to_owned(),
            role,
            secret_sha256: token.secret_sha256(),
            created_at: self.clock.wall(),
            expires_at: None,
            revoked_at: None,
        };
        self.put(Write::PutApiKey(key, Expect::Absent)).await;
        token.to_string()
    }

    /// Creates a tenant, and returns its id.
    pub(super) async fn tenant(&self, name: &str) -> TenantKey {
        let made = self.post("/v1/tenants", &json!({"name": name})).await;
        assert_eq!(made.status, StatusCode::CREATED, "{}", made.text);
        made.body["id"].as_str().unwrap().parse().unwrap()
    }

    /// Creates the active cluster `shop` of the tenant `demo`, with one shard on nodes 1 and 2. Node 1 owns it.
    pub(super) async fn shop(&self) -> (Cluster, Shard) {
        self.tenant("demo").await;
        let made = self.post_cluster("shop").await;
        assert_eq!(made.status, StatusCode::ACCEPTED, "{}", made.text);
        self.finish().await;
        self.put_shop(|shop| shop.state = ClusterState::Active).await;
        self.report_all(NodeId::new(1)).await;
        let world = self.world().await;
        (world.clusters[0].clone(), world.shards[0].clone())
    }

    /// Completes all running operations.
    pub(super) async fn finish(&self) {
        for operation in self.world().await.operations {
            let done = Operation {
                state: tenure_control_model::OperationState::Succeeded,
                finished_at: Some(self.clock.wall()),
                ..operation
            };
            self.put(Write::operation(done)).await;
        }
    }

    /// Lets a driver that has just started advance all operations. Returns the step that the oldest is at, and what it waits for.
    pub(super) async fn drive(&self) -> Option<String> {
        for change in testing::drive(&self.rest.service.view().await.unwrap()) {
            self.store.apply(change).await.unwrap();
        }
        let steps = self.world().await.operations.first()?.steps.clone();
        let step = steps.iter().find(|step| step.state == StepState::Running)?;
        Some(format!("{}: {}", step.name, step.detail))
    }

    /// Reports all nodes, a snapshotter and the log as healthy. `owner` is the primary of every shard. The others
    /// follow, with fewer records for higher numbers.
    pub(super) async fn report_all(&self, owner: NodeId) {
        let world = self.world().await;
        let mut seen = Observed {
            log: Some(log_status(Some(NodeId::new(2)))),
            ..Observed::default()
        };
        for shard in &world.shards {
            seen.streams.insert(shard.stream, self.stream_seen(shard, owner));
        }
        self.observed.send_replace(Arc::new(seen));
        for node in &world.nodes {
            self.report(&world, node.id, owner).await;
        }
        self.report_snapshotter().await;
    }

    pub(super) async fn report_snapshotter(&self) {
        self.put(Write::PutObjectStore("one".to_owned())).await;
        self.put(Write::PutSnapshotter(Snapshotter {
            seen_at: self.clock.wall(),
            memory_bytes: Some(1 << 50),
            ..testing::snapshotter(1)
        }))
        .await;
    }

    pub(super) fn stream_seen(&self, shard: &Shard, owner: NodeId) -> StreamSeen {
        StreamSeen {
            stream: shard.stream,
            at: self.clock.wall(),
            owned: Some((Epoch::new(3), owner_of(owner))),
            lease: LeaseLength::from_millis(1200),
            released: false,
            tail: Lsn::new(100),
            silent: Duration::from_millis(10),
            retained_bytes: 4096,
            is_trimmed: false,
        }
    }

    async fn report(&self, world: &World, node: NodeId, owner: NodeId) {
        let standing = if node == owner {
            Standing::Primary
        } else {
            Standing::Replica
        };
        let of_shard = |shard: &Shard| ReplicaSeen {
            stream: shard.stream,
            incarnation: owner_of(node).incarnation,
            lsn: Lsn::new(100 - node.get()),
            memory_bytes: 1000,
            ..testing::seen(node.get(), 1, standing)
        };
        let hosts = |shard: &&Shard| world.members_of(shard.id).any(|replica| replica.node == node);
        self.put(Write::PutReport(NodeReport {
            at: self.clock.wall(),
            generation: world.generation,
            plugins: self.plugins_seen(world).into(),
            applied_generation: world.generation,
            ..testing::report(node.get(), world.shards.iter().filter(hosts).map(of_shard).collect())
        }))
        .await;
    }

    /// Returns all attached plugins as running.
    pub(super) fn plugins_seen(&self, world: &World) -> Vec<PluginSeen> {
        let seen = |attachment: &Attachment| {
            let cluster = world.clusters.iter().find(|cluster| cluster.id == attachment.cluster)?;
            let tenant = world.tenants.iter().find(|tenant| tenant.id == cluster.tenant)?;
            Some(PluginSeen {
                tenant: tenant.number,
                cluster: cluster.name.to_string(),
                name: attachment.name.clone(),
                sha256: attachment.sha256,
                quarantined: None,
            })
        };
        world.attachments.iter().filter_map(seen).collect()
    }

    pub(super) async fn add_node(&self, number: u64, zone: &str) {
        let first = 7401 + u16::try_from(number * 100).unwrap();
        let node = Node {
            zone: zone.to_owned(),
            ports: vec![PortRange {
                first,
                last: first + 99,
            }],
            memory_bytes: 4 << 30,
            registered_at: self.clock.wall(),
            seen_at: self.clock.wall(),
            ..testing::node(number)
        };
        self.put(Write::PutNode(node, Expect::Absent)).await;
    }

    /// Upgrades a node to the next engine version.
    pub(super) async fn upgrade(&self, number: u64) {
        let nodes = self.world().await.nodes;
        let node = nodes.into_iter().find(|node| node.id == NodeId::new(number)).unwrap();
        let expect = Expect::Revision(node.revision);
        let upgraded = Node {
            engine_version: node.engine_version + 1,
            ..node
        };
        self.put(Write::PutNode(upgraded, expect)).await;
    }

    /// Advances the clock. Only the nodes in `alive` report.
    pub(super) async fn advance(&self, by: Duration, alive: &[u64]) {
        self.clock.advance(by);
        let alive: Vec<NodeId> = alive.iter().copied().map(NodeId::new).collect();
        self.renew(&alive, self.clock.wall()).await;
    }

    pub(super) async fn renew(&self, nodes: &[NodeId], at: WallTime) {
        for node in nodes {
            self.put(Write::RenewNode(*node, at)).await;
        }
    }

    /// Returns the number of requests that wait for the end of an operation.
    pub(super) fn waiting(&self) -> usize {
        WAITING_MAX - self.rest.service.waiting.available_permits()
    }

    pub(super) async fn put(&self, write: Write) {
        self.store.apply(Change::default().with(write)).await.unwrap();
    }

    pub(super) async fn world(&self) -> World {
        self.store.world().await.unwrap()
    }

    pub(super) async fn get(&self, path: &str) -> Reply {
        self.send("GET", path, &self.owner, &[], None).await
    }

    pub(super) async fn post(&self, path: &str, body: &Value) -> Reply {
        self.send("POST", path, &self.owner, &[], Some(body)).await
    }

    pub(super) async fn post_with(&self, path: &str, headers: &[(&str, &str)], body: &Value) -> Reply {
        self.send("POST", path, &self.owner, headers, Some(body)).await
    }

    /// Requests a cluster of the tenant `demo` with default settings.
    pub(super) async fn post_cluster(&self, name: &str) -> Reply {
        self.post(CLUSTERS, &json!({"name": name, "password": PASSWORD})).await
    }

    pub(super) async fn patch(&self, path: &str, body: &Value) -> Reply {
        self.send("PATCH", path, &self.owner, &[], Some(body)).await
    }

    pub(super) async fn delete(&self, path: &str) -> Reply {
        self.send("DELETE", path, &self.owner, &[], None).await
    }

    /// Sends a request with this token.
    pub(super) async fn send(
        &self,
        method: &str,
        path: &str,
        token: &str,
        headers: &[(&str, &str)],
        body: Option<&Value>,
    ) -> Reply {
        let mut request = Request::builder().method(method).uri(path);
        request = request.header("authorization", format!("Bearer {token}"));
        if body.is_some() {
            request = request.header("content-type", "application/json");
        }
        for (name, value) in headers {
            request = request.header(*name, value.as_bytes());
        }
        let body = body.map_or_else(Body::empty, |body| Body::from(body.to_string()));
        self.raw(request.body(body).unwrap()).await
    }

    /// Sends a request unchanged.
    pub(super) async fn raw(&self, request: Request<Body>) -> Reply {
        let response = self.router.clone().oneshot(request).await.unwrap();
        let (parts, body) = response.into_parts();
        let bytes = body::to_bytes(body, usize::MAX).await.unwrap();
        let text = String::from_utf8(bytes.to_vec()).unwrap();
        Reply {
            status: parts.status,
            headers: parts.headers,
            body: serde_json::from_str(&text).unwrap_or(Value::Null),
            text,
        }
    }
}

pub(super) fn owner_of(node: NodeId) -> Owner {
    let incarnation = Incarnation::new(node.get() + 0xa0).unwrap();
    Owner::new(node, incarnation)
}
