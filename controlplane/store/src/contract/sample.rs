//! Sample rows with all fields set and with extreme numbers.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use tenure_control_model::{
    ApiKey, ApiKeyId, Attachment, AuditId, AuditRow, Beginning, Certificate, Change, Cluster, ClusterId, ClusterState,
    Event, EventId, Expect, FailoverAttempt, FailoverId, FailoverOutcome, FailoverReason, FinalSnapshot, Gateway,
    GatewayNode, Lineage, Loading, Lock, Lowered, Moment, Moments, Name, Node, NodePolicy, NodeReport, Operation,
    OperationError, OperationId, OperationState, Origin, Phase, Plugin, PluginId, PluginSeen, PluginVersion, PortRange,
    Refusal, Remembered, Removal, Replica, ReplicaSeen, ReplicaState, Resharding, Revision, Role, SavedPoint,
    SavedStream, Shard, ShardId, SlotRange, Snapshot, SnapshotFailure, Snapshotter, Standing, Step, StepState, Tenant,
    TenantKey, Write,
};
use tenure_types::{
    Check, ClusterSpec, Epoch, EvictionPolicy, GroupId, Incarnation, Lsn, NodeId, Owner, StreamId, TenantId, User,
    WallTime,
};

use crate::{Page, Store, StoreError};

pub(super) fn name(text: &str) -> Name {
    text.parse().unwrap()
}

pub(super) fn at(millis: u64) -> WallTime {
    WallTime::from_unix_millis(millis)
}

/// Creates a page that is large enough for all rows of a test.
pub(super) fn all() -> Page {
    Page {
        after: None,
        rows_max: 10_000,
    }
}

/// Creates a tenant with its own id, number and name.
pub fn tenant(number: u64) -> Tenant {
    Tenant {
        id: TenantKey::new(number.into()),
        number: TenantId::new(number),
        name: name(&format!("tenant-{number}")),
        spec: tenure_types::TenantSpec {
            scripts: number != 1,
            plugins: number != 2,
            ..tenure_types::TenantSpec::default()
        },
        created_at: at(1_700_000_000_000),
        revision: Revision::FIRST,
    }
}

/// Creates a cluster of tenant 1.
pub(super) fn cluster(number: u64) -> Cluster {
    Cluster {
        id: ClusterId::new(number.into()),
        tenant: TenantKey::new(1),
        name: name(&format!("cluster-{number}")),
        state: ClusterState::Creating,
        spec: ClusterSpec {
            shards: 3,
            mode: Some(tenure_types::ClusterMode::Cluster),
            replicas: 1,
            memory_bytes: 1 << 40,
            request_bytes_max: 64 << 20,
            eviction_policy: EvictionPolicy::AllKeysLru,
            tls: true,
            restore_window_seconds: 3_024_000,
            archive_bytes_max: Some(6),
            connections_max: 5,
            clients_memory_bytes_max: Some(1 << 30),
            memory_bytes_min: Some(1 << 20),
            memory_bytes_max: Some(1 << 40),
            ..ClusterSpec::default()
        },
        seed: u64::MAX - number,
        users: vec![
            User::blank("ann".to_owned(), Some(at(5))),
            User::new("default", Some([0xa5; 32])),
        ],
        client_certificates: Some(tenure_types::ClientCertificates {
            authorities_pem: "authorities".to_owned(),
            required: true,
        }),
        certificate: Some(Certificate {
            certificate_pem: "-----BEGIN CERTIFICATE-----\n".to_owned(),
            key_pem: "-----BEGIN PRIVATE KEY-----\n".to_owned(),
            not_after: at(1_800_000_000_000),
            source: Some([9; 32]),
        }),
        port: u16::try_from(number).ok(),
        slots_crossed_at: Some(at(1_700_000_000_002)),
        created_at: at(1_700_000_000_001),
        revision: Revision::FIRST,
        is_protected: true,
        tags: [("team".to_owned(), "\"ü\"".to_owned())].into(),
        lowered: Some(Lowered {
            at: at(4),
            from_bytes: u64::MAX,
        }),
        window_from: Some(at(1_700_000_000_003)),
        held_memory_bytes: None,
        resharding: Some(Resharding {
            phase: Phase::Saving { from: at(17) },
            other: ClusterSpec::default(),
        }),
    }
}

pub(super) fn gateway() -> Gateway {
    Gateway {
        host: Some("redis.example.com".to_owned()),
        shared_port: Some(u16::MAX),
        nodes: Vec::from([(1, "data-1.test"), (2, "2001:db8::1")].map(|(id, host)| GatewayNode {
            id: NodeId::new(id),
            host: host.parse().unwrap(),
            identity: Some([8; 32]),
            secret: [7; 32],
        })),
        last_port: 29_999,
    }
}

pub(super) fn node(number: u64) -> Node {
    Node {
        id: NodeId::new(number),
        zone: "zone-a".to_owned(),
        host: "data.test".parse().unwrap(),
        ports: vec![
            PortRange {
                first: 7000,
                last: 7009,
            },
            PortRange {
                first: 65_535,
                last: 65_535,
            },
        ],
        memory_bytes: u64::MAX,
        policy: NodePolicy::Active,
        process: u64::MAX - 7,
        version: "0.1.0".to_owned(),
        engine_version: u16::MAX,
        metrics: Some(SocketAddr::from(([0, 0, 0, 0, 0, 0, 0, 1], 7431))),
        registered_at: at(5),
        seen_at: at(6),
        revision: Revision::FIRST,
    }
}

/// Creates a shard of this cluster with its own stream. Node 1 is preferred.
pub(super) fn shard(cluster: &Cluster, number: u32) -> Shard {
    Shard {
        id: ShardId::new(cluster.id.get() << 32 | u128::from(number)),
        cluster: cluster.id,
        name: format!("{number:04}"),
        slots: vec![SlotRange { first: 0, last: 5460 }],
        stream: StreamId::new(GroupId::new(u32::MAX), number),
        preferred: NodeId::new(1),
        give_up: Some(Epoch::new(3)),
        owned: Some((Epoch::new(u64::MAX), owner())),
        beginning: Beginning::Restoring(Origin::Moments(vec![Moment {
            stream: StreamId::from_bits(u64::MAX),
            at: at(19),
            upto: Lsn::new(u64::MAX),
            slots: vec![SlotRange { first: 3, last: 5 }],
        }])),
        portion_bytes_max: vec![1, 2],
        lineage: Lineage {
            depth: 2,
            began_at: Some(at(18)),
            position: Some(3),
            ..Lineage::default()
        },
        revision: Revision::FIRST,
    }
}

pub(super) fn owner() -> Owner {
    Owner::new(NodeId::new(u64::MAX), Incarnation::new(u64::MAX).unwrap())
}

/// Creates a replica on this node with its own port.
pub(super) fn replica(shard: &Shard, node: u64) -> Replica {
    let port = 7000 + u16::try_from(shard.id.get() & 0xfff).unwrap();
    Replica {
        shard: shard.id,
        node: NodeId::new(node),
        port,
        state: ReplicaState::Wanted,
        why: "zone a has no other replica of the shard".to_owned(),
        since: at(9),
        revision: Revision::FIRST,
        replaces: None,
        shares_port: false,
        inherits_port: false,
    }
}

pub(super) fn report(node: u64) -> NodeReport {
    // Far enough apart for several pages.
    let mut numbers = (7..).step_by(20);
    let mut seen = |standing, lsn| ReplicaSeen {
        stream: StreamId::new(GroupId::new(0), numbers.next().unwrap()),
        standing,
        incarnation: Incarnation::new(u64::MAX).unwrap(),
        epoch: Epoch::new(2),
        lsn,
        loading: lsn.is_none().then_some(Loading {
            loaded_bytes: 7,
            total_bytes: u64::MAX,
        }),
        keys: 5,
        memory_bytes: u64::MAX,
        clients: 1,
        slots_crossed_at: lsn.map(|_| at(1_700_000_000_001)),
        requested_bytes: 7,
        limit_bytes: Some(9),
        portions: vec![tenure_types::Portion {
            bytes: 3,
            bytes_max: Some(4),
        }],
        access_digest: lsn.map(|_| u64::MAX),
        snapshot_due_at: lsn.map(|_| at(1_700_000_000_003)),
    };
    NodeReport {
        node: NodeId::new(node),
        at: at(1_700_000_000_002),
        generation: 3,
        replicas: vec![
            seen(Standing::Loading, None),
            seen(Standing::Primary, Lsn::new(u64::MAX)),
            seen(Standing::Replica, Lsn::new(1)),
            seen(Standing::Lapsed, Lsn::new(2)),
            seen(Standing::Broken, Lsn::new(3)),
            seen(Standing::Outdated, Lsn::new(4)),
        ]
        .into(),
        refusals: vec![
            Refusal {
                stream: None,
                tenant: TenantId::new(u64::MAX),
                cluster: "shop".to_owned(),
                reason: "its certificate has expired".to_owned(),
                plugin: Some("ratelimit".to_owned()),
            },
            Refusal {
                stream: Some(StreamId::new(GroupId::new(1), 2)),
                tenant: TenantId::new(1),
                cluster: "shop".to_owned(),
                reason: "port 7000 is taken".to_owned(),
                plugin: None,
            },
        ],
        plugins: vec![
            PluginSeen {
                tenant: TenantId::new(u64::MAX),
                cluster: "shop".to_owned(),
                name: "ratelimit".to_owned(),
                sha256: [0x3c; 32],
                quarantined: Some("it ran for longer than its 10 ms".to_owned()),
            },
            PluginSeen {
                tenant: TenantId::new(1),
                cluster: "shop".to_owned(),
                name: "counter".to_owned(),
                sha256: [0x3d; 32],
                quarantined: None,
            },
        ]
        .into(),
        applied_generation: 3,
        forwarded_clients: 12,
        failed_checks: [
            Check::Url,
            Check::Forwarding(NodeId::new(2)),
            Check::Log(GroupId::new(3)),
        ]
        .into_iter()
        .chain([Check::Writes, Check::Reads, Check::Wake].map(|check| check(StreamId::from_bits(u64::MAX))))
        .map(|check| check.failed("it hangs"))
        .collect(),
        loads: vec![tenure_types::TenantLoad {
            tenant: 1,
            connections: 2,
            requests_per_second: 3,
            log_bytes_per_second: 4,
        }]
        .into(),
    }
}

pub(super) fn process(name: &str, second: u64) -> tenure_control_model::Process {
    let report = tenure_types::ProcessReport {
        started_at: at(1),
        clock: at(second),
        version: "0.1.0".to_owned(),
        installed_version: None,
        config_error: None,
        hostname: "m\0ü".to_owned(),
        machine: Some("10.0.0.1".to_owned()),
        is_ready: true,
        disk_bytes: u64::MAX,
        disk_free_bytes: 0,
        store: Some(tenure_types::StoreSeen::Unnamed),
        protection: None,
        sandbox: None,
    };
    let (name, seen_at) = (name.to_owned(), at(second));
    tenure_control_model::Process { name, report, seen_at }
}

pub(super) fn snapshotter(number: u64) -> Snapshotter {
    Snapshotter {
        id: NodeId::new(number),
        process: u64::MAX - 8,
        version: "0.1.0".to_owned(),
        store: Some("bücket".to_owned()),
        host: Some(IpAddr::V4(Ipv4Addr::LOCALHOST)),
        metrics: Some(SocketAddr::from(([10, 0, 0, 1], 7403))),
        seen_at: at(20),
        memory_bytes: Some(1 << 40),
    }
}

/// Creates the state of a shard's snapshots, which must be ordered from oldest to newest.
pub(super) fn saved(shard: &Shard, snapshots: &[Snapshot]) -> SavedStream {
    let newest = snapshots.last().map(|newest| SavedPoint {
        lsn: newest.lsn,
        begun_at: newest.begun_at,
    });
    SavedStream {
        stream: shard.stream,
        newest,
        restorable: newest.map(|newest| Moments {
            from: at(1),
            to: newest.begun_at,
        }),
        failure: Some(failure()),
        stored_bytes: u64::MAX,
        is_truncated: true,
    }
}

pub(super) fn failure() -> SnapshotFailure {
    SnapshotFailure {
        reason: "the moment is too long ago".to_owned(),
        is_final: true,
    }
}

/// Creates a snapshot up to this record, started this many milliseconds after the Unix epoch.
pub(super) fn snapshot(lsn: u64) -> Snapshot {
    Snapshot {
        lsn: Lsn::new(lsn),
        written_at: at(lsn / 2),
        begun_at: at(lsn),
        keys: u64::MAX,
        bytes: u64::MAX - 1,
        file: format!("v1/ü/{lsn}.rdb"),
    }
}

pub(super) fn removal(stream: u64) -> Removal {
    Removal {
        stream: StreamId::from_bits(stream),
        tenant: TenantId::new(u64::MAX),
        cluster: "shop".to_owned(),
        shard: "0001".to_owned(),
        keep_until: at(21),
        stored_bytes: u64::MAX,
        final_snapshot: Some(FinalSnapshot {
            cluster: ClusterId::new(u128::MAX),
            spec: cluster(1).spec,
            lowered: cluster(1).lowered,
            port: Some(20_000),
            plugins: vec![("gdsf".to_owned(), "1.0.0".to_owned())],
            slots: vec![SlotRange { first: 0, last: 9 }],
            began_with_data: true,
            engine_min: 3,
            lsn: u64::MAX,
            restorable: Moments { from: at(1), to: at(2) },
            lineage: Lineage::default(),
        }),
    }
}

/// Creates a plugin version of tenant 1 with its own name, version and hash.
pub(super) fn plugin(number: u64) -> Plugin {
    let mut sha256 = [0; 32];
    sha256[..8].copy_from_slice(&number.to_be_bytes());
    Plugin {
        id: PluginId::new(number.into()),
        tenant: TenantKey::new(1),
        name: format!("plugin_{number}"),
        version: PluginVersion {
            numbers: [1, 0, u32::try_from(number).unwrap()],
        },
        sha256,
        bytes: 5,
        manifest: "{\"name\":\"ü\"}".to_owned(),
        evicts: number % 2 == 1,
        created_at: at(1_700_000_000_003),
    }
}

/// Returns the module of a plugin version.
pub(super) fn module(plugin: &Plugin) -> Vec<u8> {
    vec![0, b'a', 0xff, b's', plugin.sha256[7]]
}

pub(super) fn attachment(cluster: &Cluster, plugin: &Plugin) -> Attachment {
    Attachment {
        cluster: cluster.id,
        name: plugin.name.clone(),
        plugin: plugin.id,
        version: plugin.version,
        sha256: plugin.sha256,
        bytes: plugin.bytes,
        evicts: plugin.evicts,
        attached_at: at(18),
        revision: Revision::FIRST,
    }
}

/// Creates a running operation of tenant 1 on the cluster with the same number.
pub(super) fn operation(number: u64) -> Operation {
    let step = |name: &str, state| Step {
        name: name.to_owned(),
        state,
        detail: "3 of 4".to_owned(),
    };
    Operation {
        id: OperationId::new(number.into()),
        tenant: Some(TenantKey::new(1)),
        cluster: Some(ClusterId::new(number.into())),
        kind: "failover".to_owned(),
        parameters: r#"{"to":2}"#.to_owned(),
        target: "démo/shop".to_owned(),
        locks: vec![Lock::cluster(ClusterId::new(number.into()))],
        state: OperationState::Running,
        steps: vec![
            step("place shards", StepState::Done),
            step("start", StepState::Running),
            step("serve", StepState::Pending),
            step("rejoice", StepState::Failed),
        ],
        error: None,
        created_at: at(11),
        finished_at: None,
        revision: Revision::FIRST,
    }
}

/// Creates an operation that has failed at this time.
pub(super) fn finished_operation(number: u64, finished_at: WallTime) -> Operation {
    Operation {
        state: OperationState::Failed,
        error: Some(OperationError {
            code: "no-capacity".to_owned(),
            detail: "3 nodes needed, 2 qualify".to_owned(),
        }),
        finished_at: Some(finished_at),
        ..operation(number)
    }
}

/// Creates an API key of tenant 1.
pub(super) fn api_key(number: u64) -> ApiKey {
    ApiKey {
        id: ApiKeyId::new(number.into()),
        tenant: Some(TenantKey::new(1)),
        name: "ci".to_owned(),
        role: Role::Operator,
        secret_sha256: [0x5a; 32],
        created_at: at(12),
        expires_at: Some(at(13)),
        revoked_at: None,
    }
}

/// Creates an owner key of the platform that never expires.
pub(super) fn platform_owner(number: u64) -> ApiKey {
    ApiKey {
        tenant: None,
        role: Role::Owner,
        expires_at: None,
        ..api_key(number)
    }
}

pub(super) fn failover(number: u64) -> FailoverAttempt {
    FailoverAttempt {
        id: FailoverId::new(number.into()),
        shard: ShardId::new(1),
        expect: Epoch::new(4),
        to: owner(),
        reason: FailoverReason::OwnerSilent,
        outcome: FailoverOutcome::Unknown,
        begun_at: at(14),
        ended_at: None,
    }
}

/// Creates an event of tenant 1 and cluster 1.
pub(super) fn event(number: u64) -> Event {
    Event {
        id: EventId::new(number.into()),
        at: at(15),
        kind: "failover".to_owned(),
        message: "node-2 owns shard 0001".to_owned(),
        tenant: Some(TenantKey::new(1)),
        cluster: Some(ClusterId::new(1)),
        shard: Some(ShardId::new(1)),
        node: Some(NodeId::new(u64::MAX)),
    }
}

/// Creates an audit log entry of tenant 1.
pub(super) fn audit_row(number: u64) -> AuditRow {
    AuditRow {
        id: AuditId::new(number.into()),
        started_at: at(16),
        completed_at: None,
        key: ApiKeyId::new(1),
        tenant: Some(TenantKey::new(1)),
        method: "POST".to_owned(),
        path: "/v1/tenants/shop/clusters".to_owned(),
        source: "127.0.0.1:5".to_owned(),
        status: None,
        problem: None,
    }
}

pub(super) fn remembered(number: u64) -> Remembered {
    Remembered {
        by: ApiKeyId::new(1),
        key: format!("key {number}"),
        request_sha256: [0x77; 32],
        status: 201,
        body: "{\"name\":\"shop\"}".to_owned(),
        expires_at: at(17),
    }
}

/// Creates a change with a single write.
pub(super) fn single(write: Write) -> Change {
    Change::default().with(write)
}

/// Checks that the world in memory follows the database.
pub(super) async fn apply(store: &Arc<dyn Store>, change: impl Into<Change>) -> u64 {
    store.world().await.unwrap();
    let generation = store.apply(change.into()).await.unwrap();
    assert_eq!(store.world().await.unwrap(), store.read_world().await.unwrap());
    generation
}

/// Adds tenant 1 and the nodes 1 and 2.
pub(super) async fn apply_base(store: &Arc<dyn Store>) {
    let base = single(Write::PutTenant(tenant(1), Expect::Absent))
        .with(Write::PutNode(node(1), Expect::Absent))
        .with(Write::PutNode(node(2), Expect::Absent));
    apply(store, base).await;
}

/// Adds tenant 1, the nodes 1 and 2, and a cluster with two shards on these nodes.
pub(super) async fn apply_cluster(store: &Arc<dyn Store>) -> Cluster {
    apply_base(store).await;
    let cluster = cluster(1);
    let mut change = single(Write::PutCluster(cluster.clone(), Expect::Absent));
    for number in [1, 2] {
        let shard = shard(&cluster, number);
        change = change.with(Write::PutShard(shard.clone(), Expect::Absent));
        for node in [1, 2] {
            change = change.with(Write::PutReplica(replica(&shard, node), Expect::Absent));
        }
    }
    apply(store, change).await;
    cluster
}

pub(super) fn assert_conflict(result: Result<u64, StoreError>, row: &str) {
    match result {
        Err(StoreError::Conflict { row: named }) => assert!(named.contains(row), "{named:?} does not name {row:?}"),
        other => panic!("not a conflict of {row}: {other:?}"),
    }
}

pub(super) fn assert_in_use(result: Result<u64, StoreError>, row: &str) {
    match result {
        Err(StoreError::InUse { row: named }) => assert!(named.contains(row), "{named:?} does not name {row:?}"),
        other => panic!("{row} is not in use: {other:?}"),
    }
}
