//! `tenure demo` with real processes, beside the redis-server of this machine.

use std::fs;
use std::path::Path;
use std::process::Stdio;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;

use crate::support::wait::until_true;

fn demo(folder: &TempDir, flags: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_tenure"));
    command
        .arg("demo")
        .args(flags.split(' '))
        .env("TMPDIR", folder.path())
        .kill_on_drop(true);
    command
}

/// Counts the processes that have their configuration or their working folder below a folder.
fn processes_in(folder: &Path) -> usize {
    let is_inside = |process: &fs::DirEntry| {
        let arguments = fs::read_to_string(process.path().join("cmdline")).unwrap_or_default();
        let working = fs::read_link(process.path().join("cwd")).unwrap_or_default();
        working.starts_with(folder) || arguments.contains(folder.to_str().unwrap())
    };
    fs::read_dir("/proc").unwrap().flatten().filter(is_inside).count()
}

#[tokio::test]
async fn the_demo_finds_every_write_of_tenure_and_counts_those_that_redis_has_lost() {
    let folder = TempDir::new().unwrap();
    let output = demo(&folder, "--interval 1 -o json -- --repl-diskless-sync-delay 0")
        .output()
        .await
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    let (tenure, redis) = (&report["tenure"], &report["redis"]);
    assert!(
        tenure["acknowledged"].as_u64() > Some(0) && tenure["found"] == tenure["acknowledged"],
        "{report}"
    );
    for (index, killed) in ["data-", "log-", "all 8 processes"].into_iter().enumerate() {
        let fault = &tenure["faults"][index];
        assert!(fault["killed"].as_str().unwrap().starts_with(killed), "{report}");
        assert!(
            fault["pause_millis"].as_u64() > Some(0) && fault["lost"] == 0,
            "{report}"
        );
    }
    assert_eq!(
        (&redis["failure"], &redis["faults"][1]["killed"]),
        (&json!(null), &json!(null)),
        "{report}"
    );
    assert!(redis["faults"][2]["lost"].as_u64() > Some(0), "{report}");
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
}

#[tokio::test]
async fn an_interrupted_demo_leaves_no_process_and_no_file() {
    let folder = TempDir::new().unwrap();
    let mut demo = demo(&folder, "--interval 1 -- --repl-diskless-sync-delay 0")
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(demo.stderr.take().unwrap()).lines();
    while !lines.next_line().await.unwrap().unwrap().contains("killed") {}
    assert!(processes_in(folder.path()) >= 9);
    kill_process(Pid::from_raw(demo.id().unwrap().cast_signed()).unwrap(), Signal::INT).unwrap();
    assert_eq!(demo.wait().await.unwrap().code(), Some(1));
    until_true("all processes have ended", async || processes_in(folder.path()) == 0).await;
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
}
