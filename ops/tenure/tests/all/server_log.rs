//! Start and stop of a log node as a process, and its end together with its parent. Its responses are tested elsewhere.

use std::fs;
use std::io::{BufRead, BufReader, Lines};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::mpsc;
use std::thread;

use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
use tenure_devcluster::{LogNodes, LogNodesOptions, State};
use tenure_types::NodeId;
use tokio::net::TcpStream;

use crate::support::server;
use crate::support::wait::TIMEOUT;

const NODE: NodeId = NodeId::new(1);

fn options(folder: &Path) -> LogNodesOptions {
    LogNodesOptions::new(env!("CARGO_BIN_EXE_tenure"), folder)
}

fn one(folder: &Path) -> LogNodesOptions {
    LogNodesOptions {
        count: 1,
        ..options(folder)
    }
}

/// Node that was started by a shell, which waits for it; with the process ids of both, and the output of the node.
struct ShellChild {
    shell: Child,
    node: Pid,
    lines: Lines<BufReader<ChildStdout>>,
}

fn started_by_a_shell(config: &Path, die_with_parent: &str) -> ShellChild {
    // An error of the node goes to the stderr of the test.
    let script = r#""$0" server log --config "$1" "$2" & echo $!; wait"#;
    let mut command = Command::new("sh");
    command
        .args(["-c", script, env!("CARGO_BIN_EXE_tenure")])
        .arg(config)
        .arg(die_with_parent);
    let mut shell = command.stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(shell.stdout.take().unwrap()).lines();
    let node = lines
        .next()
        .unwrap()
        .unwrap()
        .parse()
        .ok()
        .and_then(Pid::from_raw)
        .unwrap();
    ShellChild { shell, node, lines }
}

impl ShellChild {
    /// Whether all processes that could print have ended, which closes the output.
    fn ends(self) -> bool {
        let (tell, ended) = mpsc::channel();
        thread::spawn(move || tell.send(self.lines.count()));
        let ended = ended.recv_timeout(TIMEOUT).is_ok();
        if !ended {
            // The node is still running, so the process id is still its own. A failing test must not leave it behind.
            let _ = kill_process(self.node, Signal::KILL);
        }
        ended
    }
}

#[tokio::test]
async fn three_nodes_become_ready_and_listen() {
    let folder = tempfile::tempdir().unwrap();
    let quorum = LogNodes::start(options(folder.path())).await.unwrap();
    for (node, address) in quorum.addresses() {
        TcpStream::connect(address).await.unwrap();
        assert_eq!(quorum.process(node).unwrap().state(), State::Ready);
    }
}

#[tokio::test]
async fn a_node_stops_cleanly() {
    let folder = tempfile::tempdir().unwrap();
    let quorum = LogNodes::start(one(folder.path())).await.unwrap();
    let status = quorum.stop(NODE).await.unwrap();
    assert!(status.success(), "{status}");
    TcpStream::connect(quorum.address(NODE).unwrap()).await.unwrap_err();
}

/// `mkdir` creates folders that every user of the machine can read, and this one contains the data of all tenants.
#[tokio::test]
async fn other_users_lose_access_to_the_data_folder() {
    let folder = tempfile::tempdir().unwrap();
    let mut quorum = LogNodes::start(one(folder.path())).await.unwrap();
    quorum.kill(NODE).await.unwrap();
    let data = folder.path().join("log-1/data");
    fs::set_permissions(&data, fs::Permissions::from_mode(0o755)).unwrap();
    quorum.restart(NODE).await.unwrap();
    let files = fs::read_dir(&data).unwrap().map(|file| file.unwrap().path());
    let all: Vec<_> = files.chain([data.clone()]).collect();
    assert!(all.len() > 2, "{all:?}");
    for path in all {
        let mode = fs::metadata(&path).unwrap().permissions().mode();
        assert_eq!(mode & 0o077, 0, "{}", path.display());
    }
}

#[tokio::test]
async fn a_killed_node_restarts_without_the_bootstrap_file() {
    let folder = tempfile::tempdir().unwrap();
    let mut quorum = LogNodes::start(one(folder.path())).await.unwrap();
    let address = quorum.address(NODE).unwrap();
    quorum.kill(NODE).await.unwrap();
    fs::remove_file(folder.path().join("bootstrap.toml")).unwrap();
    quorum.restart(NODE).await.unwrap();
    assert_eq!(quorum.address(NODE).unwrap(), address);
    TcpStream::connect(address).await.unwrap();
}

#[tokio::test]
async fn a_quorum_that_lost_all_disks_does_not_start_with_its_old_bootstrap_file() {
    let folder = tempfile::tempdir().unwrap();
    let mut quorum = LogNodes::start(one(folder.path())).await.unwrap();
    quorum.kill(NODE).await.unwrap();
    quorum.wipe(NODE).unwrap();
    let file = folder.path().join("bootstrap.toml");
    let lines = fs::read_to_string(&file).unwrap();
    let aged = lines.lines().map(|line| match line.split_once(" = ") {
        Some(("good_until", _)) => "good_until = \"2020-01-01T00:00:00Z\"",
        _ => line,
    });
    fs::write(&file, aged.collect::<Vec<_>>().join("\n")).unwrap();
    quorum.launch(NODE).unwrap();
    let process = quorum.process(NODE).unwrap();
    assert!(!process.wait_ended(TIMEOUT).await.unwrap().success());
    let message = fs::read_to_string(process.output()).unwrap();
    assert!(
        message.contains("the bootstrap file has expired")
            && message.contains("hint: if the quorum has been started before"),
        "{message}"
    );
}

#[tokio::test]
async fn an_empty_folder_without_a_bootstrap_file_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let mut quorum = LogNodes::prepare(one(folder.path())).await.unwrap();
    fs::remove_file(folder.path().join("bootstrap.toml")).unwrap();
    let message = quorum.restart(NODE).await.unwrap_err().to_string();
    assert!(
        message.contains("exit status: 1") && message.contains("hint: set bootstrap_file"),
        "{message}"
    );
}

#[tokio::test]
async fn a_second_process_on_one_folder_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let quorum = LogNodes::start(one(folder.path())).await.unwrap();
    let mut second = server::command("log", &folder.path().join("log-1"));
    let output = second.output().unwrap();
    let message = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(1), "{message}");
    assert!(
        message.contains("is in use by another process") && message.contains("\nhint: "),
        "{message}"
    );
    drop(quorum);
}

#[tokio::test]
async fn a_node_dies_with_its_parent_even_if_it_is_paused() {
    for pause in [false, true] {
        let folder = tempfile::tempdir().unwrap();
        let _prepared = LogNodes::prepare(one(folder.path())).await.unwrap();
        let mut child = started_by_a_shell(&folder.path().join("log-1/config.toml"), "--die-with-parent");
        assert_eq!(child.lines.next().unwrap().unwrap(), "ready");
        if pause {
            kill_process(child.node, Signal::STOP).unwrap();
        }
        child.shell.kill().unwrap();
        child.shell.wait().unwrap();
        assert!(child.ends());
    }
}

#[tokio::test]
async fn a_node_whose_parent_is_dead_does_not_start() {
    let folder = tempfile::tempdir().unwrap();
    let _prepared = LogNodes::prepare(one(folder.path())).await.unwrap();
    let mut dead = Command::new("true").spawn().unwrap();
    // Until the process is reaped, its id is not reused.
    let parent = Pid::from_child(&dead);
    waitid(WaitId::Pid(parent), WaitIdOptions::EXITED | WaitIdOptions::NOWAIT).unwrap();
    let flag = format!("--die-with-parent={}", dead.id());
    let config = folder.path().join("log-1/config.toml");
    let mut child = started_by_a_shell(&config, &flag);
    assert!(child.shell.wait().unwrap().success());
    assert_eq!(child.lines.count(), 0);
    dead.wait().unwrap();
}
