//! Voters of a quorum of real processes. Operators' commands replace them while an owner writes, and they are upgraded.
//! Disks are damaged or lost, and a command is killed half-way.

use std::io::{BufRead, BufReader};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use tenure_devcluster::{LogNodes, LogNodesOptions};
use tenure_log::Log;
use tenure_types::NodeId;
use tokio::task::{JoinHandle, spawn_blocking};

use crate::support::quorum::owner::{Owner, stream};
use crate::support::quorum::{Quorum, ends_with_message, follower, leader};
use crate::support::wait::until_true;

const fn node(number: u64) -> NodeId {
    NodeId::new(number)
}

/// Owner that writes until it is stopped.
struct Load {
    stop: Arc<AtomicBool>,
    written: Arc<AtomicUsize>,
    writing: JoinHandle<Owner>,
}

impl Load {
    fn start(mut owner: Owner) -> Self {
        let (stop, written) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicUsize::new(0)));
        let (stopped, count) = (Arc::clone(&stop), Arc::clone(&written));
        let writing = tokio::spawn(async move {
            while !stopped.load(Ordering::Relaxed) {
                let number = count.fetch_add(1, Ordering::Relaxed);
                owner.write(format!("record {number}").into_bytes()).await;
            }
            owner
        });
        Self { stop, written, writing }
    }

    /// Waits until 50 more records are acknowledged.
    async fn wait_for_writes(&self) {
        let target = self.written.load(Ordering::Relaxed) + 50;
        until_true("writes continue", async || {
            self.written.load(Ordering::Relaxed) >= target
        })
        .await;
    }

    async fn stop(self) -> Owner {
        self.stop.store(true, Ordering::Relaxed);
        self.writing.await.unwrap()
    }
}

/// Returns a command `tenure log …` with the configuration of this node.
async fn tenure_log(quorum: &Quorum, of: NodeId, arguments: &[&str]) -> Command {
    let config = quorum.nodes.lock().await.folder(of).unwrap().join("config.toml");
    let mut command = Command::new(env!("CARGO_BIN_EXE_tenure"));
    command.arg("log").args(arguments).arg("--config").arg(config);
    command
}

async fn run(mut command: Command) -> Output {
    // The proxies between the nodes run on this thread.
    spawn_blocking(move || command.output()).await.unwrap().unwrap()
}

async fn succeeds(command: Command) -> String {
    let output = run(command).await;
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{errors}");
    String::from_utf8(output.stdout).unwrap()
}

/// Starts a node that is to join the quorum. Returns it as `NODE=HOST:PORT`.
async fn new_node(quorum: &Quorum, member: NodeId, new_node: NodeId) -> String {
    let join_file = quorum.nodes.lock().await.join_file();
    let out = join_file.to_str().unwrap();
    succeeds(tenure_log(quorum, member, &["invite", "--out", out]).await).await;
    let mut nodes = quorum.nodes.lock().await;
    nodes.prepare_newcomer(new_node).await.unwrap();
    nodes.restart(new_node).await.unwrap();
    format!("{}={}", new_node.get(), nodes.address(new_node).unwrap())
}

/// Returns a client that uses only one node, without a proxy.
async fn only(quorum: &Quorum, node: NodeId) -> Arc<dyn Log> {
    let address = quorum.nodes.lock().await.address(node).unwrap();
    quorum.client_at([(node, address)], false)
}

/// Flips a bit in the middle of the oldest segment.
fn damage(data_dir: &Path) {
    let names = std::fs::read_dir(data_dir).unwrap().map(|entry| entry.unwrap().path());
    let mut segments: Vec<_> = names
        .filter(|path| path.extension().is_some_and(|end| end == "seg") && path.to_str().unwrap().contains("wal-"))
        .collect();
    segments.sort();
    assert!(segments.len() > 1, "{segments:?}");
    let file = std::fs::File::options()
        .read(true)
        .write(true)
        .open(&segments[0])
        .unwrap();
    let (at, mut byte) = (file.metadata().unwrap().len() / 2, [0]);
    file.read_exact_at(&mut byte, at).unwrap();
    file.write_all_at(&[byte[0] ^ 1], at).unwrap();
}

#[tokio::test]
async fn a_damaged_voter_is_replaced_by_one_command_while_an_owner_writes() {
    let quorum = Quorum::start(|_| {}).await;
    let log = quorum.client();
    let mut owner = Owner::fencing(&log, stream(1), 1).await;
    for _ in 0..40 {
        owner.write(vec![7; 64 << 10]).await;
    }
    let damaged = follower(log.as_ref()).await;
    {
        let mut nodes = quorum.nodes.lock().await;
        nodes.kill(damaged).await.unwrap();
        damage(&nodes.data_dir(damaged).unwrap());
        nodes.launch(damaged).unwrap();
    }
    ends_with_message(&quorum, damaged, "the journal cannot be recovered").await;

    let load = Load::start(owner);
    let old: Vec<_> = (1..=3).map(node).filter(|node| *node != damaged).collect();
    let with = new_node(&quorum, old[0], node(4)).await;
    let removed = damaged.get().to_string();
    let replace = tenure_log(&quorum, old[0], &["replace", &removed, "--with", &with]).await;
    let voters = format!("voters: log-{} log-{} log-4\n", old[0].get(), old[1].get());
    assert_eq!(succeeds(replace).await, voters);
    load.wait_for_writes().await;
    // The new voter fully replaces the old one: with it, the quorum works without another one.
    let leader = leader(log.as_ref(), |_| true).await;
    let dies = if old.contains(&leader) { leader } else { old[0] };
    quorum.nodes.lock().await.kill(dies).await.unwrap();
    load.wait_for_writes().await;

    let owner = load.stop().await;
    owner.check_read_through(log.as_ref()).await;
    let itself = only(&quorum, node(4)).await;
    owner.check_read_through(itself.as_ref()).await;
}

#[tokio::test]
async fn a_removed_voter_and_a_voter_that_lost_its_disk_cannot_come_back() {
    let quorum = Quorum::start(|_| {}).await;
    let log = quorum.client();
    let load = Load::start(Owner::fencing(&log, stream(1), 1).await);
    load.wait_for_writes().await;
    let lost = follower(log.as_ref()).await;
    let member = (1..=3).map(node).find(|node| *node != lost).unwrap();
    quorum.nodes.lock().await.kill(lost).await.unwrap();
    let with = new_node(&quorum, member, node(4)).await;
    let removed = lost.get().to_string();
    let replace = ["replace", &removed, "--with", &with];
    let replaced = succeeds(tenure_log(&quorum, member, &replace).await).await;
    // With the certificate of the removed node, the command reports that the change is done, but cannot make another one.
    assert_eq!(succeeds(tenure_log(&quorum, lost, &replace).await).await, replaced);
    let refused = run(tenure_log(&quorum, lost, &["remove", "4"]).await).await;
    let message = String::from_utf8(refused.stderr).unwrap();
    assert!(message.contains("was removed from the quorum"), "{message}");
    load.wait_for_writes().await;

    // The removed node starts with all its data, learns that it was removed, and ends. The next time it ends at once.
    for _ in 0..2 {
        quorum.nodes.lock().await.launch(lost).unwrap();
        ends_with_message(&quorum, lost, "was removed from its quorum").await;
    }
    // The new node loses its disk, and is started again with the same files.
    {
        let mut nodes = quorum.nodes.lock().await;
        nodes.kill(node(4)).await.unwrap();
        nodes.wipe(node(4)).unwrap();
        nodes.restart(node(4)).await.unwrap();
    }
    let again = run(tenure_log(&quorum, member, &["add", &with]).await).await;
    let message = String::from_utf8(again.stderr).unwrap();
    assert!(
        message.contains("node-4 has another data folder than when it joined"),
        "{message}"
    );
    load.wait_for_writes().await;
    // It receives no data, so it cannot vote as if it had what it lost.
    let itself = only(&quorum, node(4)).await.status().await.unwrap();
    assert!(itself.groups.iter().all(|group| group.voters.is_empty()), "{itself:?}");

    let with = new_node(&quorum, member, node(5)).await;
    succeeds(tenure_log(&quorum, member, &["replace", "4", "--with", &with]).await).await;
    quorum.nodes.lock().await.kill(member).await.unwrap();
    load.wait_for_writes().await;
    load.stop().await.check_read_through(log.as_ref()).await;
}

#[tokio::test]
async fn voters_are_added_and_removed_while_an_owner_writes() {
    let quorum = Quorum::start(|options| options.groups = 2).await;
    let log = quorum.client();
    let load = Load::start(Owner::fencing(&log, stream(1), 1).await);
    let four = new_node(&quorum, node(1), node(4)).await;
    let five = new_node(&quorum, node(1), node(5)).await;
    let added = succeeds(tenure_log(&quorum, node(1), &["add", &four, &five]).await).await;
    assert_eq!(added, "voters: log-1 log-2 log-3 log-4 log-5\n");
    load.wait_for_writes().await;
    // Five voters work without two of them.
    for dies in [1, 2] {
        quorum.nodes.lock().await.kill(node(dies)).await.unwrap();
    }
    load.wait_for_writes().await;
    let removed = succeeds(tenure_log(&quorum, node(3), &["remove", "1", "2"]).await).await;
    assert_eq!(removed, "voters: log-3 log-4 log-5\n");
    load.wait_for_writes().await;
    // None of the nodes that the client knew initially is left.
    quorum.nodes.lock().await.kill(node(3)).await.unwrap();
    load.wait_for_writes().await;
    load.stop().await.check_read_through(log.as_ref()).await;
    let refused = run(tenure_log(&quorum, node(4), &["remove", "5"]).await).await;
    let message = String::from_utf8(refused.stderr).unwrap();
    assert!(
        message.contains("without a majority") && message.contains("\nhint: "),
        "{message}"
    );
}

#[tokio::test]
async fn a_change_that_was_killed_half_way_continues_when_it_is_run_again() {
    let quorum = Quorum::start(|options| options.groups = 4).await;
    let log = quorum.client();
    let load = Load::start(Owner::fencing(&log, stream(1), 1).await);
    let with = new_node(&quorum, node(1), node(4)).await;
    let replace = ["replace", "2", "--with", &with];
    for killed_at in ["the new voters have all data", "group-0 has its new voters"] {
        let mut command = tenure_log(&quorum, node(1), &replace).await;
        let killed = spawn_blocking(move || {
            let mut child = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
            let lines = BufReader::new(child.stderr.take().unwrap()).lines();
            let reached = lines.map_while(Result::ok).any(|line| line == killed_at);
            child.kill().unwrap();
            child.wait().unwrap();
            reached
        });
        assert!(killed.await.unwrap(), "{killed_at}");
        load.wait_for_writes().await;
    }
    for _ in 0..2 {
        let replaced = succeeds(tenure_log(&quorum, node(1), &replace).await).await;
        assert_eq!(replaced, "voters: log-1 log-3 log-4\n");
    }
    // The node that responds may be slightly behind the leaders.
    let voters = [1, 3, 4].map(node);
    until_true("all groups have the new voters", async || {
        let status = log.status().await;
        status.is_ok_and(|all| all.groups.iter().all(|group| group.voters == voters))
    })
    .await;
    load.stop().await.check_read_through(log.as_ref()).await;
}

#[tokio::test]
async fn a_survivor_continues_alone_when_the_others_are_lost_for_good() {
    let quorum = Quorum::start(|options| options.groups = 2).await;
    let log = quorum.client();
    let load = Load::start(Owner::fencing(&log, stream(1), 1).await);
    load.wait_for_writes().await;
    let owner = load.stop().await;
    let survivor = node(3);
    let itself = quorum.client_of([survivor]);
    owner.check_read_through(itself.as_ref()).await;

    let recover = ["recover", "--unsafe", "--yes"];
    let refused = run(tenure_log(&quorum, survivor, &recover).await).await;
    assert!(!refused.status.success(), "the node still runs");
    quorum.nodes.lock().await.kill_all().await.unwrap();
    let output = succeeds(tenure_log(&quorum, survivor, &["recover"]).await).await;
    let [_group, term, ..] = output.lines().nth(1).unwrap().split_whitespace().collect::<Vec<_>>()[..] else {
        unreachable!("{output}");
    };
    assert!(term.parse::<u64>().unwrap() > 0, "there was a leader: {output}");
    assert!(output.contains("log-1 log-2 log-3"), "{output}");
    let ends = output.lines().find(|line| line.contains("stream-0-1")).unwrap();
    let records = owner.acknowledged.len().to_string();
    assert!(
        ends.split_whitespace()
            .eq(["tenant-1", "stream-0-1", &records, "2023-11-14T22:13:20Z"]),
        "{output}"
    );
    succeeds(tenure_log(&quorum, survivor, &recover).await).await;
    quorum.nodes.lock().await.restart(survivor).await.unwrap();
    owner.check_read_through(log.as_ref()).await;
    // The previous owners of the streams are fenced.
    let load = Load::start(Owner::fencing(&log, stream(1), 2).await);
    load.wait_for_writes().await;

    // The lost nodes start again, although they would be a majority of the voters that they know.
    for lost in [1, 2] {
        quorum.nodes.lock().await.launch(node(lost)).unwrap();
    }
    for lost in [1, 2] {
        ends_with_message(&quorum, node(lost), "was removed from its quorum").await;
    }
    let four = new_node(&quorum, survivor, node(4)).await;
    let added = succeeds(tenure_log(&quorum, survivor, &["add", &four]).await).await;
    assert_eq!(added, "voters: log-3 log-4\n");
    load.wait_for_writes().await;
    load.stop().await.check_read_through(log.as_ref()).await;
}

/// Makes a node behave as the next version, or as this one again, from its next start on. The next version writes a
/// format that this one cannot read.
#[cfg(debug_assertions)]
async fn set_version(quorum: &Quorum, node: NodeId, is_next: bool) {
    let path = quorum.nodes.lock().await.folder(node).unwrap().join("config.toml");
    let mut config: toml::Table = std::fs::read_to_string(&path).unwrap().parse().unwrap();
    config.insert("pretended_format".to_owned(), is_next.into());
    std::fs::write(&path, config.to_string()).unwrap();
}

#[cfg(debug_assertions)]
async fn restart_as(quorum: &Quorum, node: NodeId, is_next: bool) {
    quorum.nodes.lock().await.stop(node).await.unwrap();
    set_version(quorum, node, is_next).await;
    quorum.nodes.lock().await.restart(node).await.unwrap();
}

/// Whether a leader has switched its group to a newer format.
#[cfg(debug_assertions)]
async fn has_newer_format(quorum: &Quorum) -> bool {
    let nodes = quorum.nodes.lock().await;
    nodes.nodes().into_iter().any(|node| {
        let message = std::fs::read_to_string(nodes.process(node).unwrap().output()).unwrap();
        message.contains("all members read a newer format")
    })
}

#[cfg(debug_assertions)]
#[tokio::test]
async fn log_nodes_are_upgraded_in_the_worst_order_and_cannot_be_downgraded() {
    let quorum = Quorum::start(|options| options.log_filter = Some("info,openraft=warn".to_owned())).await;
    let log = quorum.client();
    let load = Load::start(Owner::fencing(&log, stream(1), 1).await);
    // The leader is the first one, and leads again while no other node can read the format that it could write.
    let first = leader(log.as_ref(), |_| true).await;
    restart_as(&quorum, first, true).await;
    let itself = only(&quorum, first).await;
    let leads_again = async {
        while leader(itself.as_ref(), |_| true).await != first {
            quorum.kill_leader(log.as_ref()).await;
        }
    };
    tokio::time::timeout(crate::support::wait::TIMEOUT, leads_again)
        .await
        .expect("it leads again");
    load.wait_for_writes().await;
    let others: Vec<_> = (1..=3).map(node).filter(|node| *node != first).collect();
    // Until the last node is upgraded, each can be downgraded.
    for is_next in [true, false, true] {
        restart_as(&quorum, others[0], is_next).await;
        load.wait_for_writes().await;
    }
    assert!(!has_newer_format(&quorum).await, "one node cannot read it");
    restart_as(&quorum, others[1], true).await;
    until_true("the new version writes its own format", async || {
        has_newer_format(&quorum).await
    })
    .await;
    load.wait_for_writes().await;
    let owner = load.stop().await;
    for each in (1..=3).map(node) {
        let itself = only(&quorum, each).await;
        owner.check_read_through(itself.as_ref()).await;
    }

    let back = others[0];
    quorum.nodes.lock().await.stop(back).await.unwrap();
    set_version(&quorum, back, false).await;
    quorum.nodes.lock().await.launch(back).unwrap();
    let refusal = "has format version 2, this version of Tenure reads up to 1; upgrade this node";
    ends_with_message(&quorum, back, refusal).await;
    let load = Load::start(owner);
    load.wait_for_writes().await;
    let with = new_node(&quorum, first, node(4)).await;
    let refused = run(tenure_log(&quorum, first, &["add", &with]).await).await;
    let message = String::from_utf8(refused.stderr).unwrap();
    assert!(
        message.contains("node-4 cannot join: it reads formats up to 1, and the leader of group-0 up to 2"),
        "{message}"
    );
    set_version(&quorum, back, true).await;
    quorum.nodes.lock().await.restart(back).await.unwrap();
    load.wait_for_writes().await;
    load.stop().await.check_read_through(log.as_ref()).await;
}

/// Restarts a quorum in its folder, as `tenure dev` does.
#[tokio::test]
async fn a_quorum_restarts_with_its_last_voters() {
    let folder = tempfile::tempdir().unwrap();
    let options = || LogNodesOptions::new(env!("CARGO_BIN_EXE_tenure"), folder.path());
    let mut nodes = LogNodes::start(options()).await.unwrap();
    let config = nodes.folder(node(2)).unwrap().join("config.toml");
    let tenure_log = |arguments: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_tenure"));
        command.arg("log").args(arguments).arg("--config").arg(&config);
        command
    };
    let join_file = nodes.join_file();
    // Refused until the quorum has started.
    let invite = ["invite", "--out", join_file.to_str().unwrap()];
    let is_invited = async || run(tenure_log(&invite)).await.status.success();
    until_true("the quorum invites a node", is_invited).await;
    nodes.kill(node(1)).await.unwrap();
    nodes.wipe(node(1)).unwrap();
    nodes.prepare_newcomer(node(4)).await.unwrap();
    nodes.restart(node(4)).await.unwrap();
    let with = format!("4={}", nodes.address(node(4)).unwrap());
    succeeds(tenure_log(&["replace", "1", "--with", &with])).await;
    drop(nodes);
    let again = LogNodes::start(options()).await.unwrap();
    assert_eq!(again.nodes(), [2, 3, 4].map(node));
}
