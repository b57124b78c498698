//! Makes the archive of this version, for `cargo xtask release`: uses a platform until it has each kind of file, and kills it.
//! Nothing that `Expected` has may expire or change by itself, because the archive is loaded for years.

use std::collections::BTreeSet;

use flate2::Compression;
use flate2::write::GzEncoder;
use redis::aio::MultiplexedConnection;
use tenure_admin::{List, NodeCertificate};
use tenure_compat::Script;
use tenure_types::Lsn;

use super::*;
use crate::support::control_plane::{Plane, Shape};

/// Longest validity of certificates.
const TEN_YEARS_SECONDS: u64 = 3650 * 24 * 3600;

/// Fields of resources that depend on the time, or on which processes run.
const CHANGING: [&str; 10] = [
    "asleep",
    "conditions",
    "endpoints",
    "etag",
    "health",
    "last_used_at",
    "quotas",
    "restorable",
    "slots_crossed_at",
    "state",
];

/// Commands that only read, besides those for each key.
const OTHER_READS: [&str; 6] = [
    "CONFIG GET notify-keyspace-events",
    "FCALL_RO answer 0",
    // return 'kept'
    "EVALSHA_RO 831718c21eb8cace8e6f31e7782a9d8e38ed5600 0",
    "BF.MEXISTS bloom one two three",
    "IMPORTS.ALL",
    "ACL USERS",
];

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "writes to the repository; `cargo xtask release` runs it"]
async fn keep_the_files_of_this_version() {
    let release = Path::new(RELEASES).join(env!("CARGO_PKG_VERSION"));
    assert!(!release.join(ARCHIVE).exists(), "this version is released");
    let shape = Shape {
        log_nodes: 3,
        log_cap_bytes: 64 << 20,
        ports_per_node: 16,
        first_port: Some(FIRST_PORT),
        certificate_seconds: Some(TEN_YEARS_SECONDS),
        snapshot_after_bytes: Some(1 << 20),
        ..Shape::default()
    };
    let mut plane = Plane::start("keep", shape).await;
    let folder = plane.snapshots().parent().unwrap().to_owned();
    let mut expected = fill(&plane, &folder).await;
    expected.resources = describe(&plane.shell, expected.clusters.keys());
    wait_for_files(&plane, &folder).await;

    // Usage is written to a file only without a control plane. A clean stop makes a last backup.
    plane.control.stop(plane.control.id()).await.unwrap();
    check_cluster("logged", &expected.clusters["logged"]).await;
    until_true("a node has kept usage", async || {
        DATA_NODES
            .iter()
            .any(|node| folder.join(node).join("data/usage").exists())
    })
    .await;
    plane.snapshot.as_ref().unwrap().kill_all().await.unwrap();
    plane.data.kill_all().await.unwrap();
    plane.log.kill_all().await.unwrap();

    let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::best()));
    for node in [&LOG_NODES[..], &DATA_NODES, &[CONTROL, SNAPSHOTTER]].concat() {
        let config = folder.join(node).join("config.toml");
        let relative = fs::read_to_string(&config)
            .unwrap()
            .replace(folder.to_str().unwrap(), "..");
        fs::write(config, relative).unwrap();
        fs::remove_file(folder.join(node).join("output.log")).unwrap();
    }
    // Backups are encrypted, so each would add its whole size.
    let backups = fs::read_dir(folder.join("snapshots/v1/control")).unwrap();
    for older in BTreeSet::from_iter(backups.map(|entry| entry.unwrap().path()))
        .iter()
        .rev()
        .skip(1)
    {
        fs::remove_file(older).unwrap();
    }
    fs::write(folder.join(EXPECTED), serde_json::to_vec_pretty(&expected).unwrap()).unwrap();
    archive.append_dir_all(".", &folder).unwrap();
    // Last, because it changes the log.
    let dump = dump_of_postgresql(&mut plane, &folder).await;
    archive.append_path_with_name(dump, POSTGRES_DUMP).unwrap();
    fs::create_dir_all(&release).unwrap();
    fs::write(release.join(ARCHIVE), archive.into_inner().unwrap().finish().unwrap()).unwrap();
}

/// Creates the clusters and their data.
async fn fill(plane: &Plane, folder: &Path) -> Expected {
    let create = |name, flags: &str| plane.shell.create(name, &Vec::from_iter(flags.split(' ')));
    let [(_, policy), ..] = tenure_plugin_examples::eviction_policies();
    fs::write(folder.join("lru.wasm"), policy).unwrap();
    plane.tenure(&format!("plugin push {}/lru.wasm", folder.display()));
    plane.tenure(&format!("plugin push {RELEASES}/imports.wat"));
    plane.tenure("tenant update demo --clusters-max 20 --requests-per-second-max 100000");
    plane.tenure("api-key create ci --role viewer");
    plane.tenure("join-token create --role data --expires-in never");

    // The same data twice: one cluster has only records in the log, and the other one only snapshots and an archive.
    let mut clusters = BTreeMap::new();
    for name in ["logged", "saved"] {
        let access = create(
            name,
            "--mode standalone --memory 16mb --memory-max 64mb --tag team=shop",
        );
        plane.tenure(&format!("plugin attach {name} bloom --wait"));
        plane.tenure(&format!("plugin attach {name} imports --wait"));
        plane.tenure(&format!("user create {name} reader --rules +@read"));
        write_all(&access).await;
        clusters.insert(name.to_owned(), read_all(access).await);
    }
    let stream = plane.shard("saved").stream;
    let lsn = plane.stream(&stream).await.unwrap().description.tail.unwrap();
    for command in ["SET more data", "DEL more"] {
        ask_all(&clusters["saved"].access, true, vec![words(command)]).await;
        plane.tenure("snapshot create saved --wait");
    }
    until_true("the log has dropped the records", async || {
        plane.stream(&stream).await.unwrap().description.trim >= Some(lsn)
    })
    .await;

    let keys = || (0..20).map(|number| format!("key:{number}"));
    let few_keys = async |access: Cluster, is_standalone| {
        let writes = keys().map(|key| words(&format!("SET {key} {key}")));
        ask_all(&access, is_standalone, writes.collect()).await;
        let reads = keys().map(|key| words(&format!("GET {key}")));
        let replies = ask_all(&access, is_standalone, reads.collect()).await;
        KeptCluster {
            access,
            is_standalone,
            replies,
        }
    };
    let mut split = few_keys(create("split", "--memory 16mb"), false).await;
    plane.tenure("plugin attach split lock --wait");
    plane.tenure("cluster update split --shards 2 --wait");
    split.access = Cluster::new(&plane.show("split"), split.access.password);
    let token = acquire_lock(&split.access, "{lock}first").await;
    clusters.insert("split".to_owned(), split);
    let asleep = create(
        "asleep",
        "--mode standalone --memory 16mb --sleep-after 1s --eviction-policy plugin:lru",
    );
    clusters.insert("asleep".to_owned(), few_keys(asleep, true).await);

    // Writes until every log node has replaced entries by a group snapshot.
    let filler = create(
        "deleted",
        "--mode standalone --memory 16mb --replicas 0 --restore-window 0s",
    );
    let group_snapshots = || LOG_NODES.map(|node| fs::read(folder.join(node).join("data/group-0.snapshot")).ok());
    let (before, mut client) = (group_snapshots(), filler.at_url().await);
    let fill = cmd("SET").arg("filler").arg("x".repeat(200_000)).take();
    until_true("all have a new group snapshot", async || {
        // The log refuses writes while the snapshotter is behind.
        let _ = fill.exec_async(&mut client).await;
        group_snapshots().iter().zip(&before).all(|(now, before)| now != before)
    })
    .await;
    plane.tenure("cluster delete deleted --yes --wait");
    // So the journal has records, too.
    let logged = clusters.remove("logged").unwrap().access;
    ask_all(&logged, true, vec![words("SET last write")]).await;
    clusters.insert("logged".to_owned(), read_all(logged).await);
    let logged = plane.stream(&plane.shard("logged").stream).await.unwrap();
    assert_eq!(logged.description.trim, None);

    Expected {
        clusters,
        resources: Vec::new(),
        archived: ("saved".to_owned(), Lsn::get(lsn)),
        fencing_token: ("split".to_owned(), token),
    }
}

/// Runs `writes.txt`, which must have every command that writes.
async fn write_all(cluster: &Cluster) {
    let script = Script::read(&Path::new(RELEASES).join("writes.txt")).unwrap();
    let mut client = cluster.at_url().await;
    let mut list = cmd("COMMAND");
    list.arg(words("LIST FILTERBY ACLCAT write"));
    let mut unused: BTreeSet<String> = list.query_async(&mut client).await.unwrap();
    for words in script.words() {
        let shown = Vec::from_iter(words.iter().map(|word| String::from_utf8_lossy(word).to_lowercase()));
        unused.retain(|name| !shown.starts_with(&Vec::from_iter(name.split('|').map(str::to_owned))));
        let written = redis::Cmd::new().arg(words).exec_async(&mut client).await;
        written.unwrap_or_else(|error| panic!("{shown:?}: {error}"));
    }
    assert!(unused.is_empty(), "writes.txt lacks {unused:?}");

    // A script can hold neither the payload of this version, nor a value that is larger than a record.
    let payload: Vec<u8> = cmd("DUMP").arg("hash").query_async(&mut client).await.unwrap();
    cmd("RESTORE")
        .arg("restored")
        .arg(0)
        .arg(payload)
        .exec_async(&mut client)
        .await
        .unwrap();
    cmd("SET")
        .arg("sliced")
        .arg("large ".repeat(50_000))
        .exec_async(&mut client)
        .await
        .unwrap();
}

/// Reads everything of a standalone cluster.
async fn read_all(access: Cluster) -> KeptCluster {
    let mut client = access.at_url().await;
    let mut reads = Vec::from(OTHER_READS.map(words));
    for database in 0..16 {
        cmd("SELECT").arg(database).exec_async(&mut client).await.unwrap();
        reads.extend([words(&format!("SELECT {database}")), words("DBSIZE")]);
        let keys: BTreeSet<String> = cmd("KEYS").arg("*").query_async(&mut client).await.unwrap();
        for key in keys {
            reads.extend(reads_of(&key, &mut client).await.iter().map(|line| words(line)));
        }
    }
    let replies = ask_all(&access, true, reads).await;
    assert!(
        replies.iter().all(|(_, reply)| !reply.contains("unexpected")),
        "{replies:?}"
    );
    KeptCluster {
        access,
        is_standalone: true,
        replies,
    }
}

/// Returns commands that show all of a key, in an order that doesn't depend on how it is stored.
async fn reads_of(key: &str, client: &mut MultiplexedConnection) -> Vec<String> {
    let kind: String = cmd("TYPE").arg(key).query_async(client).await.unwrap();
    let mut reads = match kind.as_str() {
        "string" => vec![format!("GET {key}")],
        "list" => vec![format!("LRANGE {key} 0 -1")],
        "set" => vec![format!("SORT_RO {key} ALPHA")],
        "zset" => vec![format!("ZRANGE {key} 0 -1 WITHSCORES")],
        "hash" => {
            let fields: Vec<String> = cmd("HKEYS").arg(key).query_async(client).await.unwrap();
            let (count, fields) = (fields.len(), fields.join(" "));
            vec![
                format!("HLEN {key}"),
                format!("HMGET {key} {fields}"),
                format!("HPEXPIRETIME {key} FIELDS {count} {fields}"),
            ]
        }
        "stream" => vec![
            format!("XRANGE {key} - +"),
            format!("XINFO GROUPS {key}"),
            format!("XPENDING {key} group"),
        ],
        other => panic!("{key} has the new type {other}"),
    };
    reads.push(format!("PEXPIRETIME {key}"));
    reads
}

/// Returns what the control plane says of its resources.
fn describe<'a>(shell: &CommandLine, clusters: impl Iterator<Item = &'a String>) -> Vec<(Vec<String>, Json)> {
    fn remove_changing(value: &mut Json) {
        if let Json::Object(fields) = value {
            fields.retain(|name, _| !CHANGING.contains(&name.as_str()));
            fields.values_mut().for_each(remove_changing);
        } else if let Json::Array(elements) = value {
            elements.iter_mut().for_each(remove_changing);
        }
    }
    let lists = [
        "tenant list",
        "api-key list",
        "join-token list",
        "plugin show imports@1.0.0",
        "user list logged",
    ];
    let lines = lists.map(str::to_owned).into_iter();
    let ask = |line: String| {
        let mut shown: Json = shell.json(&Vec::from_iter(line.split(' ')));
        shown.as_object_mut().unwrap().remove("shards");
        remove_changing(&mut shown);
        (words(&line), shown)
    };
    lines
        .chain(clusters.map(|name| format!("cluster show {name}")))
        .map(ask)
        .collect()
}

/// Waits for what the platform does by itself.
async fn wait_for_files(plane: &Plane, folder: &Path) {
    until_true("the cluster is asleep", async || plane.show("asleep").cluster.asleep).await;
    let in_nine_years = (time::OffsetDateTime::now_utc().year() + 9).to_string();
    until_true("all certificates are renewed", async || {
        let list: List<NodeCertificate> = plane.shell.json(&["certificate", "list"]);
        list.items.len() == 7 && list.items.iter().all(|row| row.expires_at > in_nine_years)
    })
    .await;
    until_true("the snapshotter has stored its orders", async || {
        folder.join("snapshots/v1/snapshotter").exists()
    })
    .await;
}

/// Moves the database to PostgreSQL, and returns a file that psql loads.
async fn dump_of_postgresql(plane: &mut Plane, folder: &Path) -> PathBuf {
    let postgres = TestServer::start().await.expect("PostgreSQL is installed");
    plane.log.launch_all().unwrap();
    plane.log.wait_all_ready().await.unwrap();
    use_database(&folder.join(CONTROL), &postgres);
    let config = folder.join(CONTROL).join("config.toml");
    plane
        .shell
        .succeeds(&["server", "recover", "--config", config.to_str().unwrap()]);
    let dumped = Command::new("pg_dump")
        .args(["--no-owner", &postgres.url()])
        .output()
        .unwrap();
    assert!(dumped.status.success(), "{dumped:?}");
    let sql = String::from_utf8(dumped.stdout).unwrap();
    // Older versions of psql don't know `\restrict` and `\unrestrict`.
    let is_portable = |line: &&str| !(line.starts_with('\\') && line.contains("restrict "));
    let path = folder.join(POSTGRES_DUMP);
    fs::write(&path, String::from_iter(sql.split_inclusive('\n').filter(is_portable))).unwrap();
    path
}

fn words(line: &str) -> Vec<String> {
    line.split(' ').map(str::to_owned).collect()
}
