//! Desired state of a data node: it serves what the control plane assigned to it last, also after a restart without a control plane.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use tenure_devcluster::{Authority, LogNodes, LogNodesOptions, Port, State};
use tenure_types::{GroupId, NodeId, NodeRole, StreamId};
use tenure_wire::control_v1::{Cluster, Desired, Replica, Shard, SlotRange, Standing};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::support::fixed_cluster::FixedCluster;
use crate::support::nodes_service::{NodesService, Received};
use crate::support::server;
use crate::support::wait::TIMEOUT;

const NODE: NodeId = NodeId::new(1);

/// Writes all files that a node needs. Returns its folder.
fn configure(folder: &Path, log: &LogNodes, control: &[SocketAddr]) -> PathBuf {
    let folder = folder.join("node");
    log.authority().admit(NodeRole::Data.node(NODE), &folder).unwrap();
    let addresses: Vec<String> = control.iter().map(|address| format!("\"{address}\"")).collect();
    let log: Vec<String> = log
        .addresses()
        .iter()
        .map(|(node, address)| format!("{} = \"{address}\"", node.get()))
        .collect();
    let text = format!(
        "node = 1\nprofile = \"fast\"\ndata_dir = \"data\"\n[control]\naddresses = [{}]\nzone = \"a\"\nhost = \"127.0.0.1\"\nports = \
         [\"7501-7516\"]\nmemory_bytes = 1000000\n[snapshots]\nfolder = \"snapshots\"\n[log]\n{}\n[identity]\nfile = \"credentials.pem\"\n",
        addresses.join(", "),
        log.join("\n"),
    );
    fs::write(folder.join("config.toml"), text).unwrap();
    folder
}

fn desired(generation: u64, address: Option<SocketAddr>) -> Desired {
    let cluster = |address: SocketAddr| Cluster {
        name: "demo".to_owned(),
        tenant: 1,
        tenant_name: "demo".to_owned(),
        tenant_spec: "{}".to_owned(),
        users_generation: 0,
        lower_memory_bytes: None,
        seed: 7,
        client_certificates: String::new(),
        users: r#"[{"name":"default","password_sha256":null}]"#.to_owned(),
        spec: r#"{"memory_bytes":1048576}"#.to_owned(),
        tls: None,
        plugins: Vec::new(),
        shards: vec![Shard {
            name: "0001".to_owned(),
            stream: StreamId::new(GroupId::new(0), 1).to_bits(),
            slots: vec![SlotRange { first: 0, last: 16_383 }],
            preferred: 1,
            replicas: vec![Replica {
                node: 1,
                address: address.to_string(),
                shares_port: false,
            }],
            ..Shard::default()
        }],
        resharding: None,
        retired: Vec::new(),
    };
    Desired {
        generation,
        clusters: address.map(cluster).into_iter().collect(),
        gateway: None,
        is_fixed: false,
        awaited: Vec::new(),
    }
}

async fn wait_for(received: &mut watch::Receiver<Received>, what: impl Fn(&Received) -> bool) -> Received {
    let newest = received.clone();
    match timeout(TIMEOUT, received.wait_for(|received| what(received))).await {
        Ok(received) => received.unwrap().clone(),
        Err(_) => unreachable!("the expected report did not arrive: {:?}", newest.borrow()),
    }
}

async fn ask(address: SocketAddr, request: &str, reply: &str) {
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(format!("{request}\r\n").as_bytes()).await.unwrap();
    let mut read = vec![0; reply.len()];
    timeout(TIMEOUT, stream.read_exact(&mut read)).await.unwrap().unwrap();
    assert_eq!(String::from_utf8_lossy(&read), reply);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_data_node_serves_its_desired_state_also_after_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    let log = LogNodesOptions {
        count: 1,
        ..LogNodesOptions::new(env!("CARGO_BIN_EXE_tenure"), folder.path())
    };
    let log = LogNodes::start(log).await.unwrap();
    FixedCluster::new(1, 0).create_streams(&log).await;
    let (nobody, control, shard) = (Port::claim().unwrap(), Port::claim().unwrap(), Port::claim().unwrap());
    let node_folder = configure(folder.path(), &log, &[nobody.address(), control.address()]);
    let mut service = NodesService::start(log.authority(), control.address());

    let process = server::start("data-1", "data", &node_folder);
    let received = wait_for(&mut service.received, |received| received.report.is_some()).await;
    let hello = received.hello.unwrap();
    assert_eq!((hello.node, &*hello.zone, &*hello.host), (1, "a", "127.0.0.1"));
    assert_eq!((hello.memory_bytes, hello.ports.len()), (1_000_000, 1));
    assert_eq!(received.report.unwrap().generation, 0);
    assert_eq!(process.state(), State::Starting, "it has no desired state");

    service.send(desired(1, Some(shard.address())));
    process.wait_ready(TIMEOUT).await.unwrap();
    ask(shard.address(), "SET k v", "+OK\r\n").await;
    let is_primary = |received: &Received| {
        let Some(report) = &received.report else {
            return false;
        };
        let standing = i32::from(Standing::Primary);
        report.generation == 1
            && report
                .replicas
                .iter()
                .any(|replica| replica.standing == standing && replica.keys == 1)
    };
    wait_for(&mut service.received, is_primary).await;

    // The node is killed while the control plane is down.
    drop(service);
    process.kill(TIMEOUT).await.unwrap();
    let process = server::start("data-1", "data", &node_folder);
    process.wait_ready(TIMEOUT).await.unwrap();
    ask(shard.address(), "GET k", "$1\r\nv\r\n").await;

    // The control plane returns with the same authority. A server of another authority is not trusted.
    let other_authority = Authority::new().unwrap();
    let mut other = NodesService::start(&other_authority, nobody.address());
    let mut service = NodesService::start(log.authority(), control.address());
    let received = wait_for(&mut service.received, is_primary).await;
    assert_ne!(received.hello.unwrap().process, hello.process);
    service.send(desired(2, None));
    let is_empty = |received: &Received| {
        let report = received.report.as_ref().unwrap();
        report.generation == 2 && report.replicas.is_empty()
    };
    wait_for(&mut service.received, is_empty).await;
    assert!(TcpStream::connect(shard.address()).await.is_err());
    assert!(other.received.borrow_and_update().hello.is_none());
    assert!(process.stop(TIMEOUT).await.unwrap().success());
}
