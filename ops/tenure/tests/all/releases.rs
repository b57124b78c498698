//! Files of each release, which this build has to load. `tests/releases` has the folders of a whole platform of that release, after `kill -9`
//! of its processes, with the replies that it gave before. `keep` adds those of this version.
//! No old program runs here: `cargo xtask deploy-test` mixes versions.

mod keep;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use flate2::read::GzDecoder;
use futures::future::try_join_all;
use redis::aio::ConnectionLike;
use redis::{Value, cmd};
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use tempfile::TempDir;
use tenure_control_store::testing::TestServer;
use tenure_devcluster::{Ports, Process};

use crate::support::control_plane::FIXED_PORTS;
use crate::support::control_plane::cluster::Cluster;
use crate::support::control_plane::command_line::{CommandLine, CommandOutput};
use crate::support::server;
use crate::support::wait::{TIMEOUT, until_true};

/// Folder with a folder for each release.
const RELEASES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/releases");
const ARCHIVE: &str = "platform.tar.gz";

/// Files in the archive that are not the platform's own.
const EXPECTED: &str = "expected.json";
const POSTGRES_DUMP: &str = "postgres.sql";

/// Port of the API. The files name their ports, so these can't be chosen. Other tests use ports from 2000 on.
const FIRST_PORT: u16 = 1400;

const LOG_NODES: [&str; 3] = ["log-1", "log-2", "log-3"];
const DATA_NODES: [&str; 3] = ["data-1", "data-2", "data-3"];
const CONTROL: &str = "control-1";
const SNAPSHOTTER: &str = "snapshot-1";

/// Commands with their replies, in order.
type Replies = Vec<(Vec<String>, String)>;

/// Facts about the platform in an archive. Archives never change, so a new field needs a default.
#[derive(Serialize, Deserialize)]
struct Expected {
    /// Clusters by name.
    clusters: BTreeMap<String, KeptCluster>,
    /// Arguments of `tenure`, with the part of their JSON output that doesn't change by itself.
    resources: Vec<(Vec<String>, Json)>,
    /// Cluster and record that only the archive of the object store can restore. The data is that of the cluster.
    archived: (String, u64),
    /// Cluster with the plugin `lock`, and the last token that it gave.
    fencing_token: (String, u64),
}

#[derive(Serialize, Deserialize)]
struct KeptCluster {
    access: Cluster,
    is_standalone: bool,
    replies: Replies,
}

/// Copy of the platform of a release.
struct Unpacked {
    // Dropped first.
    processes: Vec<Process>,
    expected: Expected,
    folder: TempDir,
}

/// One test, because all parts use the same ports.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn every_kind_of_file_of_each_release_is_loaded() {
    let names = (0..FIXED_PORTS).map(|_| "a release".to_owned());
    let _ports = Ports::From(FIRST_PORT).claim(names).await.unwrap();
    let folders = fs::read_dir(RELEASES).unwrap().map(|entry| entry.unwrap().path());
    let releases = Vec::from_iter(folders.filter(|folder| folder.is_dir()));
    assert!(!releases.is_empty());
    for release in releases {
        println!("{}", release.display());
        serves_and_restores(Unpacked::of(&release)).await;
        recovers_from_its_backup(Unpacked::of(&release)).await;
        opens_postgresql(Unpacked::of(&release)).await;
    }
}

async fn serves_and_restores(mut platform: Unpacked) {
    // Without a control plane, each node has only its own files and the object store.
    platform
        .start(&[&LOG_NODES[..], &DATA_NODES, &[SNAPSHOTTER]].concat())
        .await;
    for (name, cluster) in &platform.expected.clusters {
        check_cluster(name, cluster).await;
    }
    let (name, token) = &platform.expected.fencing_token;
    let next = acquire_lock(&platform.expected.clusters[name].access, "{lock}next").await;
    assert!(next > *token, "{next} follows {token}");
    until_true("the snapshotter has read its orders", async || {
        platform
            .output(SNAPSHOTTER)
            .contains("following the orders in the object store")
    })
    .await;

    platform.start(&[CONTROL]).await;
    platform.check_resources();
    let (name, lsn) = &platform.expected.archived;
    let flags = ["--from", name, "--lsn", &format!("0001={lsn}"), "--mode", "standalone"];
    let mut restored = KeptCluster {
        access: platform.shell().restore("restored", &flags),
        is_standalone: true,
        replies: platform.expected.clusters[name].replies.clone(),
    };
    // A restore doesn't copy users.
    restored.replies.retain(|(words, _)| words[0] != "ACL");
    check_cluster("restored", &restored).await;
    platform.stop().await;
}

async fn recovers_from_its_backup(mut platform: Unpacked) {
    let (data, key) = (platform.path(CONTROL).join("data"), platform.path("recovery.key"));
    fs::rename(data.join("recovery.key"), &key).unwrap();
    let shell = platform.shell();
    fs::remove_dir_all(data).unwrap();
    platform.start(&LOG_NODES).await;
    let mut recover = server::command("recover", &platform.path(CONTROL));
    let recovered = CommandOutput::of_command(recover.arg("--recovery-key").arg(key));
    assert_eq!(recovered.code, Some(0), "{recovered:?}");
    // No data node runs, from which the control plane could adopt what it lacks.
    platform.start(&[CONTROL]).await;
    check_resources(&shell, &platform.expected);
    platform.stop().await;
}

async fn opens_postgresql(mut platform: Unpacked) {
    let Some(postgres) = TestServer::start().await else {
        return;
    };
    let mut psql = Command::new("psql");
    psql.args([&postgres.url(), "--quiet", "--set=ON_ERROR_STOP=1", "--file"]);
    let loaded = psql.arg(platform.path(POSTGRES_DUMP)).output().unwrap();
    assert!(loaded.status.success(), "{loaded:?}");
    use_database(&platform.path(CONTROL), &postgres);
    platform.start(&[CONTROL]).await;
    platform.check_resources();
    platform.stop().await;
}

impl Unpacked {
    fn of(release: &Path) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let archive = GzDecoder::new(File::open(release.join(ARCHIVE)).unwrap());
        tar::Archive::new(archive).unpack(&folder).unwrap();
        Self {
            processes: Vec::new(),
            expected: serde_json::from_slice(&fs::read(folder.path().join(EXPECTED)).unwrap()).unwrap(),
            folder,
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Starts nodes, and waits until they serve.
    async fn start(&mut self, nodes: &[&str]) {
        for node in nodes {
            let role = node.split('-').next().unwrap();
            self.processes.push(server::start(node, role, &self.path(node)));
        }
        // Each data node first compiles the plugins, which is slow in a build for tests.
        let ready = self.processes.iter().map(|process| process.wait_ready(TIMEOUT * 5));
        try_join_all(ready).await.unwrap();
    }

    fn output(&self, node: &str) -> String {
        fs::read_to_string(self.path(node).join("output.log")).unwrap()
    }

    fn shell(&self) -> CommandLine {
        let token = fs::read_to_string(self.path(CONTROL).join("data/operator.token")).unwrap();
        let api = format!("https://127.0.0.1:{FIRST_PORT}");
        CommandLine::new(api, token.trim().to_owned(), &self.path("ca.pem"), self.folder.path())
    }

    fn check_resources(&self) {
        check_resources(&self.shell(), &self.expected);
    }

    /// Ends all processes. None may have gone on without a file that it could not read.
    async fn stop(self) {
        for process in &self.processes {
            let output = self.output(process.name());
            let is_complaint = |line: &&str| line.contains(" ERROR ") || line.contains("damaged");
            let complaints = Vec::from_iter(output.lines().filter(is_complaint));
            assert!(complaints.is_empty(), "{}: {complaints:#?}", process.name());
        }
        let killed = self.processes.iter().map(|process| process.kill(TIMEOUT));
        try_join_all(killed).await.unwrap();
    }
}

/// Makes the control plane in this folder use PostgreSQL.
fn use_database(folder: &Path, postgres: &TestServer) {
    let path = folder.join("config.toml");
    let config = format!(
        "database = {:?}\n{}",
        postgres.url(),
        fs::read_to_string(&path).unwrap()
    );
    fs::write(path, config).unwrap();
}

fn check_resources(shell: &CommandLine, expected: &Expected) {
    for (arguments, kept) in &expected.resources {
        let arguments = Vec::from_iter(arguments.iter().map(String::as_str));
        check_contains(&shell.json(&arguments), kept, &arguments.join(" "));
    }
}

/// Checks that a value has everything of an earlier one. Objects may have more fields, and lists more elements at their end.
fn check_contains(found: &Json, kept: &Json, at: &str) {
    match kept {
        Json::Object(fields) => fields
            .iter()
            .for_each(|(name, kept)| check_contains(&found[name], kept, &format!("{at}.{name}"))),
        Json::Array(elements) => elements
            .iter()
            .enumerate()
            .for_each(|(index, kept)| check_contains(&found[index], kept, &format!("{at}[{index}]"))),
        Json::Null | Json::Bool(_) | Json::Number(_) | Json::String(_) => assert_eq!(found, kept, "{at}"),
    }
}

async fn check_cluster(name: &str, cluster: &KeptCluster) {
    let commands = Vec::from_iter(cluster.replies.iter().map(|(words, _)| words.clone()));
    let found = ask_all(&cluster.access, cluster.is_standalone, commands).await;
    for ((words, kept), (_, found)) in cluster.replies.iter().zip(found) {
        assert!(
            found == *kept,
            "{name}: {words:?} returns {found:.300}, not {kept:.300}"
        );
    }
}

/// Sends commands on one connection: at the URL, or with a cluster client.
async fn ask_all(cluster: &Cluster, is_standalone: bool, commands: Vec<Vec<String>>) -> Replies {
    async fn ask(mut client: impl ConnectionLike, commands: Vec<Vec<String>>) -> Replies {
        let mut replies = Vec::new();
        for words in commands {
            let reply = client.req_packed_command(redis::Cmd::new().arg(&words)).await;
            replies.push((words, text(&reply.unwrap())));
        }
        replies
    }
    if is_standalone {
        ask(cluster.at_url().await, commands).await
    } else {
        ask(cluster.client().await, commands).await
    }
}

async fn acquire_lock(cluster: &Cluster, key: &str) -> u64 {
    let mut client = cluster.client().await;
    cmd("LOCK.ACQUIRE")
        .arg(key)
        .arg(1)
        .query_async(&mut client)
        .await
        .unwrap()
}

/// Returns a reply of RESP2 in a form that no client library can change.
#[expect(clippy::wildcard_enum_match_arm, reason = "the others are errors, or types of RESP3")]
fn text(reply: &Value) -> String {
    match reply {
        Value::Nil => "nil".to_owned(),
        Value::Okay => "OK".to_owned(),
        Value::Int(number) => number.to_string(),
        Value::SimpleString(line) => line.clone(),
        Value::BulkString(bytes) => format!("'{}'", bytes.escape_ascii()),
        Value::Array(elements) => format!("[{}]", Vec::from_iter(elements.iter().map(text)).join(" ")),
        other => format!("unexpected: {other:?}"),
    }
}
