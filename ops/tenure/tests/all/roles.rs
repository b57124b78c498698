//! Rights that a stolen join token or key gives, on a platform of real processes.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;

use futures::StreamExt;
use tenure_admin::NewJoinToken;
use tenure_devcluster::credentials_file;
use tenure_identity::{Certificate, Credentials, JoinToken, Key, enrol};
use tenure_log::{CallError, Delete, Log, StreamPoint, Trim, Unknown};
use tenure_types::{NodeId, NodeRole, StreamId};
use tenure_wire::control_v1::EnrolmentRequest;
use tenure_wire::control_v1::enrolment_answer::Outcome;
use tokio::net::TcpStream;

use crate::support::control_plane::cluster::{check_keys, write_keys};
use crate::support::control_plane::{Plane, Shape};
use crate::support::log_client::log_client_of;
use crate::support::wait::{until, until_true};

fn credentials_in(folder: &Path) -> Credentials {
    Credentials::from_pem(&fs::read_to_string(credentials_file(folder)).unwrap()).unwrap()
}

/// Joins as a snapshotter that claims the host of the API and of the clusters.
async fn join_as_snapshotter(plane: &Plane) -> Credentials {
    let made: NewJoinToken = plane.shell.json(&["join-token", "create", "--role", "snapshot"]);
    let (token, key): (JoinToken, _) = (made.token.unwrap().parse().unwrap(), Key::generate().unwrap());
    let request = EnrolmentRequest {
        role: "snapshot".to_owned(),
        token_secret: token.secret.to_vec().into(),
        hosts: vec!["127.0.0.1".to_owned()],
        ..EnrolmentRequest::default()
    };
    let socket = TcpStream::connect(plane.control.nodes_port()).await.unwrap();
    let answer = enrol(socket, &key, token.authority, &request).await.unwrap();
    let Some(Outcome::Grant(grant)) = answer.outcome else {
        panic!("{answer:?}")
    };
    Credentials::new(key, grant.parse().unwrap()).unwrap()
}

/// Whether a client that trusts these authorities accepts the server at an address.
fn trusts(ca_pem: &str, address: SocketAddr) -> bool {
    let config = tenure_identity::client_config(&Certificate::all_in(ca_pem).unwrap()).unwrap();
    let mut tls = rustls::ClientConnection::new(config, address.ip().into()).unwrap();
    tls.complete_io(&mut std::net::TcpStream::connect(address).unwrap())
        .is_ok()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_token_for_a_snapshotter_reads_and_destroys_nothing_and_no_node_passes_as_the_api() {
    let shape = Shape::default().with_data_nodes(1).with_snapshots_after(1 << 30);
    let mut plane = Plane::start("stolen", shape).await;
    let shop = plane.create("shop", 0);
    write_keys(&shop.client().await, 0..3).await;
    let stream: StreamId = plane.shard("shop").stream.parse().unwrap();
    let of_log_node = || credentials_in(plane.log.folder(NodeId::new(1)).unwrap()).grant();
    let is_admitted = async || of_log_node().snapshotters == Some([NodeId::new(1)].into());
    until_true("the real snapshotter is admitted", is_admitted).await;

    let stolen = join_as_snapshotter(&plane).await;
    let log = log_client_of(stolen.clone(), plane.log.addresses(), false);
    let described = plane.stream(&stream.to_string()).await.unwrap().description;
    // The real snapshotter may trim earlier records at any time.
    let last = described.tail.unwrap();
    let newest = StreamPoint {
        lsn: last,
        chain: described.chain,
    };
    let trim = Trim {
        stream,
        upto: last,
        newest,
        second_newest: newest,
        archived: Some(newest),
    };
    assert_eq!(log.trim(trim).await, Err(CallError::Unknown(Unknown::Denied)));
    assert_eq!(log.delete(Delete { stream }).await, Err(Unknown::Denied));
    assert!(log.tail(stream, last).next().await.unwrap().is_err());

    let public = stolen.grant().public_certificate.clone().unwrap();
    for host in ["127.0.0.1", "localhost"] {
        assert!(public.lacks(&[host.to_owned()].into()).is_some(), "{host}");
    }
    let of_api = plane.tenure("ca show");
    assert!(trusts(&of_api, plane.control.api()) && trusts(&shop.ca_pem, shop.url_address()));
    assert!(
        !trusts(&of_api, shop.url_address()),
        "the data node has the key of that certificate"
    );

    // Neither the replica nor the real snapshotter needs a control plane for its rights.
    plane.kill_control().await;
    plane.crash_data().await;
    check_keys(&shop.client().await, 0..3).await;
    let snapshotter = credentials_in(plane.snapshot.as_ref().unwrap().folder(NodeId::new(1)).unwrap());
    let log = log_client_of(snapshotter, plane.log.addresses(), false);
    log.tail(stream, last).next().await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_log_node_that_was_removed_is_refused_by_all_but_the_voters() {
    let plane = Plane::start("removed", Shape::default().with_log_nodes(3).with_data_nodes(1)).await;
    let shop = plane.create("shop", 0).client().await;
    write_keys(&shop, 0..1).await;
    let (kept, removed) = (NodeId::new(1), NodeId::new(3));
    let config = plane.log.folder(kept).unwrap().join("config.toml");
    let stolen = credentials_in(plane.log.folder(removed).unwrap());
    let (name, key) = (NodeRole::Log.node(removed).into(), stolen.key().public().fingerprint());
    let refuses = |folder| credentials_in(folder).grant().revokes(name, key);
    let has_key = async || plane.tenure("certificate list").contains("log-3");
    until_true("the control plane knows its key", has_key).await;
    plane
        .shell
        .succeeds(&["log", "remove", "3", "--config", config.to_str().unwrap()]);
    until_true("the data node refuses it", async || {
        refuses(plane.data.folder(kept).unwrap())
    })
    .await;
    assert!(plane.tenure("certificate list").contains("removed from the log"));
    assert!(!refuses(plane.log.folder(kept).unwrap()));
    let log = log_client_of(stolen, plane.log.addresses(), false);
    let status = until("it learns the members", async || log.status().await.ok()).await;
    assert_eq!(status.members.len(), 2);
    write_keys(&shop, 1..2).await;
    check_keys(&shop, 0..2).await;
}
