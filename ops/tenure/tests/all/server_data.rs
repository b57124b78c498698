//! Start and stop of a data node as a process, also without a log. Serving clients is tested elsewhere.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;

use tenure_devcluster::{DataNodes, DataNodesOptions, LogNodes, LogNodesOptions, State};
use tenure_types::NodeId;
use tokio::net::TcpStream;

use crate::support::fixed_cluster::FixedCluster;
use crate::support::wait::until_true;

const BINARY: &str = env!("CARGO_BIN_EXE_tenure");
const NODE: NodeId = NodeId::new(1);

fn log_options(folder: &Path) -> LogNodesOptions {
    LogNodesOptions {
        count: 1,
        ..LogNodesOptions::new(BINARY, folder)
    }
}

/// Prepares three data nodes with a cluster. Also returns the address of its primary, on [`NODE`].
async fn data_nodes(folder: &Path, log: &LogNodes) -> (DataNodes, SocketAddr) {
    let nodes = DataNodes::prepare(DataNodesOptions::new(BINARY, folder), log)
        .await
        .unwrap();
    let shards = FixedCluster::new(1, 1).install(&nodes, log.authority());
    (nodes, shards[0].replicas[0].1)
}

/// Waits until a node has started its work. From then on it handles signals.
async fn until_started(nodes: &DataNodes) {
    let output = nodes.process(NODE).unwrap().output().to_owned();
    until_true("the node starts", async || {
        let message = fs::read_to_string(&output).unwrap_or_default();
        message.contains("starting node=node-1")
    })
    .await;
}

#[tokio::test]
async fn data_nodes_become_ready_and_stop_cleanly() {
    let folder = tempfile::tempdir().unwrap();
    let log = LogNodes::start(log_options(folder.path())).await.unwrap();
    let (mut nodes, _) = data_nodes(folder.path(), &log).await;
    FixedCluster::new(1, 1).create_streams(&log).await;
    nodes.launch_all().unwrap();
    nodes.wait_all_ready().await.unwrap();
    for node in nodes.nodes() {
        assert_eq!(nodes.process(node).unwrap().state(), State::Ready);
        assert!(nodes.stop(node).await.unwrap().success());
    }
}

#[tokio::test]
async fn a_node_without_a_log_stops_cleanly() {
    let folder = tempfile::tempdir().unwrap();
    let log = LogNodes::prepare(log_options(folder.path())).await.unwrap();
    let (mut nodes, _) = data_nodes(folder.path(), &log).await;
    nodes.launch(NODE).unwrap();
    until_started(&nodes).await;
    let ended = nodes.stop(NODE).await.unwrap();
    assert!(ended.success(), "{ended}");
}

#[tokio::test]
async fn a_node_is_not_ready_before_the_log_is_available_and_has_its_streams() {
    let folder = tempfile::tempdir().unwrap();
    let mut log = LogNodes::prepare(log_options(folder.path())).await.unwrap();
    let (mut nodes, address) = data_nodes(folder.path(), &log).await;
    nodes.launch(NODE).unwrap();
    until_started(&nodes).await;
    // Its port is open already.
    until_true("it listens", async || TcpStream::connect(address).await.is_ok()).await;
    assert_eq!(nodes.process(NODE).unwrap().state(), State::Starting);
    log.launch_all().unwrap();
    // The node can't create the stream itself.
    let output = nodes.process(NODE).unwrap().output().to_owned();
    until_true("the node says what it waits for", async || {
        fs::read_to_string(&output)
            .unwrap()
            .contains("the log does not have the stream")
    })
    .await;
    assert_eq!(nodes.process(NODE).unwrap().state(), State::Starting);
    FixedCluster::new(1, 1).create_streams(&log).await;
    nodes.wait_ready(NODE).await.unwrap();
}

#[tokio::test]
async fn an_invalid_key_is_refused_before_anything_is_started() {
    let folder = tempfile::tempdir().unwrap();
    let log = LogNodes::prepare(log_options(folder.path())).await.unwrap();
    let (mut nodes, _) = data_nodes(folder.path(), &log).await;
    fs::write(nodes.folder(NODE).unwrap().join("credentials.pem"), "no key").unwrap();
    let message = nodes.restart(NODE).await.unwrap_err().to_string();
    assert!(
        message.contains("exit status: 1") && message.contains("hint: set token_file under [identity]"),
        "{message}"
    );
}

#[tokio::test]
async fn a_quorum_keeps_the_ports_and_certificates_of_its_folder() {
    let folder = tempfile::tempdir().unwrap();
    let options = || log_options(folder.path());
    let authority = tenure_devcluster::Authority::new().map(std::sync::Arc::new).unwrap();
    let with_authority = || LogNodesOptions {
        authority: Some(authority.clone()),
        ..options()
    };
    let first = LogNodes::start(with_authority()).await.unwrap();
    let addresses = first.addresses();
    let read = |name: &str| fs::read_to_string(folder.path().join("log-1").join(name)).unwrap();
    let certificate = read("credentials.pem");
    drop(first);
    let second = LogNodes::start(with_authority()).await.unwrap();
    assert_eq!(second.addresses(), addresses);
    assert_eq!(read("credentials.pem"), certificate);
    drop(second);
    let more = LogNodesOptions {
        count: 3,
        ..with_authority()
    };
    let message = LogNodes::prepare(more).await.unwrap_err().to_string();
    assert!(
        message.contains("has other nodes or ports than the options"),
        "{message}"
    );
    // With another authority, the old certificates would not be trusted.
    let _third = LogNodes::start(options()).await.unwrap();
    assert_ne!(read("credentials.pem"), certificate);
}
