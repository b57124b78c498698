//! Test fixtures: a healthy platform with the tenant `demo` and its cluster `shop`, two shards on nodes 1 and 2, and an empty node 3.

mod database;
pub(crate) mod store;
mod stream;

use std::io;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use async_trait::async_trait;
use tenure_control_model::{
    self as model, Attachment, Beginning, Change, Cluster, ClusterId, ClusterState, Event, Gateway, GatewayNode,
    Moments, Node, NodePolicy, NodeReport, Operation, PluginId, PluginVersion, PortRange, Refusal, Removal, Replica,
    ReplicaSeen, ReplicaState, Revision, SavedPoint, SavedStream, Shard, ShardId, SlotRange, SnapshotFailure,
    Snapshotter, Standing, StreamSeen, Tenant, TenantKey, World,
};
use tenure_log::{GroupStatus, LogStatus, ManualClock, MemoryLog, MemoryOptions};
use tenure_plugin_abi::Manifest;
use tenure_types::{
    BootTime, ClusterSpec, Epoch, GroupId, Incarnation, LeaseLength, Lsn, NodeId, Owner, StreamId, TenantId, WallTime,
};

pub(crate) use self::database::{TestDatabase, rows, shared};
pub(crate) use self::stream::create_stream;
use crate::observed::{Observed, since};
use crate::operations::WORKFLOWS;
use crate::options::Options;
use crate::plugin_check::{PluginCheck, PluginCheckError};
use crate::view::View;
use crate::workflow::{self, Driver, Workflow};

/// Vocabulary with a few commands.
pub(crate) const VOCABULARY: tenure_types::Vocabulary = tenure_types::Vocabulary {
    sha256: |password| <sha2::Sha256 as sha2::Digest>::digest(password).into(),
    knows: |name| ["get", "set", "acl", "@read"].contains(&name),
};

/// Index of `shop` in the list of clusters.
pub(crate) const SHOP: usize = 0;
/// Current time of the fixtures.
pub(crate) const NOW: WallTime = WallTime::from_unix_millis(1_800_000_000_000);
/// Lease length of all epochs.
pub(crate) const L: LeaseLength = LeaseLength::from_millis(1200).unwrap();

impl View {
    /// Returns the view at [`NOW`] of a process that has always been watching.
    pub(crate) fn of(world: &World, observed: &Observed, options: &Options) -> Self {
        let silence = |node: &Node| (node.id, since(node.seen_at, NOW));
        Self {
            world: world.clone(),
            observed: Arc::new(observed.clone()),
            options: Arc::new(options.clone()),
            supplied: crate::SuppliedCertificates::default(),
            backed_up_at: None,
            now: NOW,
            boot: BootTime::from_nanos(0),
            watching_for: Duration::MAX,
            silences: world.nodes.iter().map(silence).collect(),
            allocations: Arc::default(),
            focus: None,
            turns: Arc::default(),
            awaits_bulletin: false,
            stalled_from: None,
        }
    }
}

/// World with nothing but its first authorities.
static AUTHORITIES: LazyLock<World> = LazyLock::new(|| {
    let mut world = World::default();
    world.apply(&crate::first_authorities(None, None, before(1_000_000)).unwrap());
    world
});

/// Page that is large enough for all rows of a test.
pub(crate) const ALL_ROWS: tenure_control_store::Page = tenure_control_store::Page {
    after: None,
    rows_max: 1000,
};

/// Returns a caller with the certificate of a node.
pub(crate) fn peer(role: tenure_types::NodeRole, number: u64) -> crate::node_port::Peer {
    let name = Some(role.node(NodeId::new(number)).into());
    crate::node_port::Peer { name, ip: None }
}

pub(crate) fn gateway_node(number: u8) -> GatewayNode {
    GatewayNode {
        id: NodeId::new(number.into()),
        host: "127.0.0.1".parse().unwrap(),
        identity: None,
        secret: [number; 32],
    }
}

pub(crate) fn before(millis: u64) -> WallTime {
    WallTime::from_unix_millis(NOW.as_unix_millis() - millis)
}

pub(crate) fn stream(number: u32) -> StreamId {
    StreamId::new(GroupId::new(0), number)
}

/// Returns the incarnation of a shard's image on a node.
pub(crate) fn incarnation(node: u64, shard: u32) -> Incarnation {
    Incarnation::new(node * 100 + u64::from(shard)).unwrap()
}

pub(crate) fn owner(node: u64, shard: u32) -> Owner {
    Owner::new(NodeId::new(node), incarnation(node, shard))
}

pub(crate) fn world() -> World {
    World {
        logged_generation: 0,
        resting_ports: tenure_control_model::Table::default(),
        plugins: Vec::new().into(),
        generation: 7,
        authorities: AUTHORITIES.authorities.clone(),
        identities: Vec::new().into(),
        join_tokens: Vec::new().into(),
        processes: Vec::new().into(),
        gateway: Gateway {
            host: None,
            shared_port: None,
            nodes: (1..=3).map(gateway_node).collect(),
            last_port: 20_000,
        },
        tenants: vec![Tenant {
            id: TenantKey::new(1),
            number: TenantId::new(1),
            name: "demo".parse().unwrap(),
            spec: tenure_types::TenantSpec::default(),
            created_at: before(1_000_000),
            revision: Revision::FIRST,
        }]
        .into(),
        clusters: vec![Cluster {
            id: ClusterId::new(1),
            tenant: TenantKey::new(1),
            name: "shop".parse().unwrap(),
            state: ClusterState::Active,
            spec: ClusterSpec {
                shards: 2,
                memory_bytes: 1 << 20,
                request_bytes_max: 8 << 20,
                tls: false,
                ..ClusterSpec::default()
            },
            seed: 5,
            users: Vec::new(),
            certificate: None,
            port: Some(20_000),
            slots_crossed_at: None,
            created_at: before(1_000_000),
            revision: Revision::FIRST,
            is_protected: false,
            tags: Default::default(),
            window_from: None,
            lowered: None,
            held_memory_bytes: None,
            client_certificates: None,
            resharding: None,
        }]
        .into(),
        shards: vec![shard(1, 1), shard(2, 2)].into(),
        replicas: vec![replica_of(1, 1), replica_of(1, 2), replica_of(2, 2), replica_of(2, 1)].into(),
        attachments: Default::default(),
        nodes: vec![node(1), node(2), node(3)].into(),
        reports: vec![
            report(1, vec![seen(1, 1, Standing::Primary), seen(1, 2, Standing::Replica)]),
            report(2, vec![seen(2, 1, Standing::Replica), seen(2, 2, Standing::Primary)]),
            report(3, Vec::new()),
        ]
        .into(),
        operations: Default::default(),
        snapshotters: vec![snapshotter(1)].into(),
        platform: "ours".to_owned(),
        object_store: Some("one".to_owned()),
        saved: vec![saved(1, 10), saved(2, 10)].into(),
        removals: Default::default(),
        control_planes: Vec::new().into(),
        recalled: Vec::new().into(),
        recovery: None,
        sweep: None,
    }
}

pub(crate) fn snapshotter(id: u64) -> Snapshotter {
    Snapshotter {
        id: NodeId::new(id),
        process: id,
        version: "0.1.0".to_owned(),
        store: Some("one".to_owned()),
        host: None,
        metrics: None,
        seen_at: before(200),
        memory_bytes: None,
    }
}

/// Returns the view of a healthy platform on three machines. Its processes run version 1, and version 2 is installed.
pub(crate) fn installed() -> View {
    let (mut world, mut change) = (world(), Change::default());
    for name in [
        "control",
        "log-1",
        "log-2",
        "log-3",
        "snapshot-1",
        "snapshot-2",
        "snapshot-3",
        "data-1",
        "data-2",
        "data-3",
    ] {
        let node = name.parse::<tenure_types::NodeName>().ok();
        let number = node.map_or(1, |node| node.id.get());
        let report = tenure_types::ProcessReport {
            started_at: before(1_000_000),
            clock: NOW,
            version: "1".to_owned(),
            installed_version: Some("2".to_owned()),
            config_error: None,
            hostname: format!("m{number}"),
            machine: Some(format!("10.0.0.{number}")),
            is_ready: true,
            disk_bytes: 100 << 30,
            disk_free_bytes: 50 << 30,
            protection: None,
            sandbox: None,
            store: Some(tenure_types::StoreSeen::Named {
                name: "one".to_owned(),
                place: String::new(),
            }),
        };
        let identity = node.map(|node| model::Identity {
            key_sha256: tenure_identity::Fingerprint::of(name.as_bytes()).0,
            name: node,
            admission: model::Admission::Member,
            address: None,
            expires_at: WallTime::from_unix_millis(2 * NOW.as_unix_millis()),
            confirmed: 0,
            joined_at: NOW,
            revoked_at: None,
            revision: Revision::FIRST,
        });
        let (name, seen_at) = (name.to_owned(), NOW);
        change
            .writes
            .push(model::Write::PutProcess(model::Process { name, report, seen_at }));
        change
            .writes
            .extend(identity.map(|row| model::Write::PutIdentity(row, model::Expect::Absent)));
    }
    world.apply(&change);
    let log = Some(log_status(Some(NodeId::new(1))));
    let mut options = Options::default();
    options.clients.host = Some("redis.example.com".to_owned());
    View::of(&world, &Observed { log, ..observed() }, &options)
}

/// Returns the status of a log with one group on the nodes 1, 2 and 3.
pub(crate) fn log_status(leader: Option<NodeId>) -> LogStatus {
    let groups = vec![GroupStatus {
        group: GroupId::new(0),
        leader,
        voters: [1, 2, 3].map(NodeId::new).to_vec(),
        committed: 42,
        silent: Vec::new(),
        full: Vec::new(),
        behind: Vec::new(),
        round_trips: [].into(),
    }];
    LogStatus {
        groups,
        members: Vec::new(),
        newest_member: None,
    }
}

/// Changes the row of a process.
pub(crate) fn edit_process(view: &mut View, name: &str, edit: impl FnOnce(&mut model::Process)) {
    let mut row = view.process(name).unwrap().clone();
    edit(&mut row);
    view.world.apply(&model::Write::PutProcess(row).into());
}

/// Returns an operation on `shop`, requested a second ago.
pub(crate) fn operation(workflow: &impl Workflow) -> Operation {
    let view = View::of(&world(), &observed(), &Options::default());
    Operation {
        created_at: before(1000),
        ..workflow::new(&view, view.clusters.first(), workflow)
    }
}

/// Returns the changes of a driver that has just started.
pub(crate) fn drive(view: &View) -> Vec<Change> {
    let log = MemoryLog::new(Arc::new(ManualClock::new()), MemoryOptions::default());
    Driver::new(WORKFLOWS, Arc::new(log), Arc::default()).plan(view)
}

/// Returns the events of changes that each add one event and do nothing else.
pub(crate) fn events_in(changes: Vec<Change>) -> impl Iterator<Item = Event> {
    changes.into_iter().map(|change| match &change.writes[..] {
        [model::Write::AddEvent(event)] => event.clone(),
        other => panic!("{other:?}"),
    })
}

/// Returns the removal of a deleted cluster's stream, due for a second.
pub(crate) fn removal(number: u32) -> Removal {
    Removal {
        stream: stream(number),
        tenant: TenantId::new(1),
        cluster: "gone".to_owned(),
        shard: "0001".to_owned(),
        keep_until: before(1000),
        stored_bytes: 70,
        final_snapshot: None,
    }
}

/// Returns the snapshots of a shard: the newest was begun a minute ago and reaches to `lsn`. 0 is the snapshot that the shard began with.
pub(crate) fn saved(shard: u32, lsn: u64) -> SavedStream {
    let newest = SavedPoint {
        lsn: Lsn::new(lsn),
        begun_at: before(60_000),
    };
    SavedStream {
        stream: stream(shard),
        newest: Some(newest),
        restorable: Some(Moments {
            from: before(900_000),
            to: before(60_000),
        }),
        failure: None,
        stored_bytes: 500,
        is_truncated: false,
    }
}

/// Returns a failure that a retry may resolve.
pub(crate) fn failure(reason: &str) -> SnapshotFailure {
    SnapshotFailure {
        reason: reason.to_owned(),
        is_final: false,
    }
}

/// Returns the state of the log: node 1 owns shard 1, node 2 owns shard 2.
pub(crate) fn observed() -> Observed {
    let seen = |shard: u32, node: u64| StreamSeen {
        stream: stream(shard),
        at: NOW,
        owned: Some((Epoch::new(3), owner(node, shard))),
        lease: Some(L),
        released: false,
        tail: Lsn::new(10),
        silent: Duration::from_millis(100),
        retained_bytes: 1000,
        is_trimmed: false,
    };
    Observed {
        streams: [(stream(1), seen(1, 1)), (stream(2), seen(2, 2))].into(),
        ..Observed::default()
    }
}

/// Returns the state in which both shards of `shop` are asleep.
pub(crate) fn asleep() -> (World, Observed) {
    let (mut world, mut observed) = (world(), observed());
    world.clusters[SHOP].spec.sleep_after_seconds = Some(600);
    for (node, replica) in [(0, 0), (0, 1), (1, 0), (1, 1)] {
        world.reports[node].replicas[replica].standing = Standing::Asleep;
    }
    for seen in observed.streams.values_mut() {
        (seen.released, seen.silent) = (true, Duration::from_secs(60));
    }
    (world, observed)
}

fn shard(number: u32, preferred: u64) -> Shard {
    let half = tenure_control_model::SLOTS / 2;
    let first = if number == 1 { 0 } else { half };
    Shard {
        id: ShardId::new(number.into()),
        cluster: ClusterId::new(1),
        name: format!("{number:04}"),
        slots: vec![SlotRange {
            first,
            last: first + half - 1,
        }],
        stream: stream(number),
        preferred: NodeId::new(preferred),
        give_up: None,
        owned: Some((Epoch::new(3), owner(preferred, number))),
        beginning: Beginning::Empty,
        revision: Revision::FIRST,
        lineage: tenure_control_model::Lineage::default(),
        portion_bytes_max: Vec::new(),
    }
}

pub(crate) fn replica_of(shard: u32, node: u64) -> Replica {
    let port = 7000 + u16::try_from(node * 100).unwrap() + u16::try_from(shard).unwrap();
    Replica {
        shard: ShardId::new(shard.into()),
        node: NodeId::new(node),
        port,
        state: ReplicaState::Wanted,
        why: "it was placed".to_owned(),
        since: before(900_000),
        revision: Revision::FIRST,
        replaces: None,
        shares_port: false,
        inherits_port: false,
    }
}

/// Returns the attachment of version 1.0.0 of a plugin to `shop`. Each byte of its hash is `number`.
pub(crate) fn attachment(name: &str, number: u8) -> Attachment {
    Attachment {
        cluster: ClusterId::new(1),
        name: name.to_owned(),
        plugin: PluginId::new(number.into()),
        version: PluginVersion { numbers: [1, 0, 0] },
        sha256: [number; 32],
        bytes: 8,
        evicts: false,
        attached_at: before(1000),
        revision: Revision::FIRST,
    }
}

pub(crate) fn node(id: u64) -> Node {
    let first = 7000 + u16::try_from(id * 100).unwrap();
    Node {
        id: NodeId::new(id),
        zone: format!("zone-{id}"),
        host: "127.0.0.1".parse().unwrap(),
        ports: vec![PortRange {
            first,
            last: first + 15,
        }],
        memory_bytes: 1 << 30,
        policy: NodePolicy::Active,
        process: id,
        version: "0.1.0".to_owned(),
        engine_version: 1,
        metrics: None,
        registered_at: before(1_000_000),
        seen_at: before(200),
        revision: Revision::FIRST,
    }
}

pub(crate) fn report(node: u64, replicas: Vec<ReplicaSeen>) -> NodeReport {
    NodeReport {
        node: NodeId::new(node),
        at: before(200),
        generation: 7,
        replicas: replicas.into(),
        refusals: Vec::new(),
        failed_checks: Vec::new().into(),
        plugins: Default::default(),
        applied_generation: 7,
        forwarded_clients: 0,
        loads: Vec::new().into(),
    }
}

/// Returns the refusal of a node to start a shard of `shop`, or to apply its settings.
pub(crate) fn refusal(stream: Option<StreamId>, reason: &str) -> Refusal {
    Refusal {
        stream,
        tenant: TenantId::new(1),
        cluster: "shop".to_owned(),
        reason: reason.to_owned(),
        plugin: None,
    }
}

pub(crate) fn seen(node: u64, shard: u32, standing: Standing) -> ReplicaSeen {
    ReplicaSeen {
        stream: stream(shard),
        standing,
        incarnation: incarnation(node, shard),
        epoch: Epoch::new(3),
        lsn: Lsn::new(10),
        loading: None,
        keys: 5,
        memory_bytes: 500,
        clients: 1,
        slots_crossed_at: None,
        snapshot_due_at: None,
        requested_bytes: 0,
        limit_bytes: None,
        portions: Vec::new(),
        access_digest: None,
    }
}

/// Plugin check without a compiler: the manifest of a module follows its first four bytes. For the manifest `nobody`
/// the check is unavailable.
#[derive(Debug)]
pub(crate) struct FakePluginCheck;

/// Returns one built-in plugin: `bloom@1.0.0`, with the command `BF.TAKE`.
pub(crate) fn built_in_plugins() -> &'static [crate::BuiltInPlugin] {
    const MANIFEST: &[u8] = br#"{"name":"bloom","version":"1.0.0","kind":"command",
        "commands":[{"name":"BF.TAKE","arity":1,"flags":["write"],"keys":[]}]}"#;
    static ALL: std::sync::LazyLock<[crate::BuiltInPlugin; 1]> = std::sync::LazyLock::new(|| {
        let (manifest, module) = (Manifest::parse(MANIFEST).unwrap(), [b"\0asm", MANIFEST].concat());
        [crate::BuiltInPlugin { manifest, module }]
    });
    &*ALL
}

#[async_trait]
impl PluginCheck for FakePluginCheck {
    async fn check(&self, module: &[u8]) -> Result<Manifest, PluginCheckError> {
        let unfit = |reason: String| PluginCheckError::Unfit { reason };
        let Some(manifest) = module.trim_ascii_end().strip_prefix(b"\0asm") else {
            return Err(unfit("the module is invalid or uses unsupported features".to_owned()));
        };
        if manifest == b"nobody" {
            let source = io::Error::other("no process can be started");
            return Err(PluginCheckError::Unavailable { source });
        }
        Manifest::parse(manifest).map_err(|error| unfit(error.to_string()))
    }
}

/// Returns the origin of a shard that is restored from one other shard.
pub(crate) fn moment(stream: StreamId, at: WallTime, upto: Option<Lsn>) -> tenure_control_model::Origin {
    let slots = Vec::new();
    tenure_control_model::Origin::Moments(vec![tenure_control_model::Moment {
        stream,
        at,
        upto,
        slots,
    }])
}

/// Process whose object store has files for the tenant `importer`, and fails for `unlisted`.
pub(crate) struct FakeProcess;

#[async_trait]
impl crate::OwnProcess for FakeProcess {
    async fn report(&self) -> Option<tenure_types::ProcessReport> {
        None
    }

    fn stop(&self) {}

    async fn has_probe(&self, _probe: u64) -> bool {
        false
    }

    async fn may_be_store(&self, name: &str) -> io::Result<bool> {
        Ok(!name.ends_with("-elsewhere"))
    }

    async fn has_imports(&self, tenant: &str) -> io::Result<bool> {
        match tenant {
            "unlisted" => Err(io::Error::other("access denied")),
            _ => Ok(tenant == "importer"),
        }
    }
}
