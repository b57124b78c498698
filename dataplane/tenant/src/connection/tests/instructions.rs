//! Instructions that a request takes, from the bytes of a connection to the log in memory and back.
//! The test runs itself under callgrind, whose counts don't depend on what else the machine does. They are those of the test profile,
//! which optimizes little of our code, so they show added work and not speed. `tenure-bench` measures that.

use std::io::{self, Write};
use std::process::Command;
use std::{env, fs};

use tenure_scripts::Interpreter;
use tokio::runtime::{Builder, Runtime};
use tokio::task::LocalSet;

use crate::testing::{Peer, cluster, request, serve};

/// Instructions for one request of each load. Record new counts after a change that is worth its cost, and after a gain.
const RECORDED: [(&str, u64); 3] = [("GET", 22_300), ("SET", 31_200), ("EVALSHA", 85_000)];

/// Build to which the counts belong.
const RECORDED_WITH: &str = "rustc 1.100.1 x86_64 debug";

/// Difference from a recorded count at which the test fails, in percent.
const TOLERANCE: u64 = 5;

/// Number of requests that are sent together.
const PIPELINE: usize = 16;

/// Number of pipelines of each load. The cheapest one counts: the first fills caches, and scripts pause by the real clock.
const ROUNDS: usize = 12;

/// Variable that is set for the process under callgrind.
const IS_COUNTED: &str = "TENURE_IS_COUNTED";

const SCRIPT: &str = "return(redis.call('get',KEYS[1]))";

#[test]
fn get_set_and_eval_take_as_many_instructions_as_recorded() {
    if env::var_os(IS_COUNTED).is_some() {
        return send_loads();
    }
    if let Some(reason) = obstacle() {
        // `eprintln!` would not be shown for a test that passes.
        let _ = writeln!(io::stderr(), "not run: {reason}");
        return;
    }
    let counted = count();
    println!("counted {counted:?}, recorded {RECORDED:?}");
    for ((load, recorded), counted) in RECORDED.into_iter().zip(counted) {
        let percent = 100 * recorded.abs_diff(counted) / recorded;
        assert!(
            percent < TOLERANCE,
            "the instructions of {load} have changed by {percent} %"
        );
    }
}

/// Returns the reason why no counts can be compared here.
fn obstacle() -> Option<String> {
    let version = |program| Command::new(program).arg("--version").output();
    if version("valgrind").is_err() {
        return Some("valgrind is not installed".to_owned());
    }
    let rustc = version("rustc").map(|output| output.stdout).unwrap_or_default();
    let rustc = String::from_utf8_lossy(&rustc);
    let rustc = rustc.split(" (").next().unwrap_or_default();
    let profile = if cfg!(debug_assertions) { "debug" } else { "release" };
    let build = format!("{rustc} {} {profile}", env::consts::ARCH);
    (build != RECORDED_WITH).then(|| format!("instructions were recorded with {RECORDED_WITH}, and this is {build}"))
}

/// Returns the instructions for one request of each load.
fn count() -> Vec<u64> {
    let folder = tempfile::tempdir().unwrap();
    let output = Command::new("valgrind")
        .args(["--tool=callgrind", "--callgrind-out-file=counts"])
        .args(["--collect-atstart=no", "--toggle-collect=*::instructions::counted*"])
        .arg("--dump-after=*::instructions::end_round")
        .arg(env::current_exe().unwrap())
        .arg("connection::tests::instructions::")
        .env(IS_COUNTED, "yes")
        .current_dir(&folder)
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    let of_round = |round: usize| {
        let dump = fs::read_to_string(folder.path().join(format!("counts.{}", round + 1))).unwrap();
        let total = dump.lines().find_map(|line| line.strip_prefix("totals: ")).unwrap();
        total.parse::<u64>().unwrap() / PIPELINE as u64
    };
    let of_load = |load| (load * ROUNDS..(load + 1) * ROUNDS).map(of_round).min().unwrap();
    (0..RECORDED.len()).map(of_load).collect()
}

fn send_loads() {
    let runtime = Builder::new_current_thread().enable_all().build().unwrap();
    let tasks = LocalSet::new();
    let (value, name) = ("v".repeat(100), Interpreter::name(SCRIPT.as_bytes()));
    let pipeline = |(before, after): &(String, String)| {
        Vec::from_iter((0..PIPELINE).flat_map(|key| request(&format!("{before} key:{key:012}{after}"))))
    };
    let (set, found) = (("SET".to_owned(), format!(" {value}")), format!("$100\r\n{value}\r\n"));
    let (_served, mut peer) = tasks.block_on(&runtime, async {
        let served = serve(cluster()).await;
        let (socket, connection) = served.connect_in_memory_of(1 << 16);
        tokio::task::spawn_local(connection);
        let mut peer = Peer(socket);
        let loaded = format!("$40\r\n{name}\r\n");
        peer.ask(&format!("SCRIPT LOAD {SCRIPT}"), &loaded).await;
        peer.send(pipeline(&set)).await;
        peer.expect("+OK\r\n".repeat(PIPELINE)).await;
        // Timers would add work by the real clock.
        tokio::time::pause();
        (served, peer)
    });
    for (words, reply) in [
        (("GET".to_owned(), String::new()), found.as_str()),
        (set, "+OK\r\n"),
        ((format!("EVALSHA {name} 1"), String::new()), &found),
    ] {
        let (requests, replies) = (pipeline(&words), reply.repeat(PIPELINE));
        for _ in 0..ROUNDS {
            counted(&runtime, &tasks, async {
                peer.send(&requests).await;
                peer.expect(&replies).await;
            });
            end_round();
        }
    }
}

/// Callgrind counts only within this function.
fn counted(runtime: &Runtime, tasks: &LocalSet, work: impl Future<Output = ()>) {
    tasks.block_on(runtime, work);
}

/// Callgrind writes its count to a new file when this returns.
fn end_round() {}
