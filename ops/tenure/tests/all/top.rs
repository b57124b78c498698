//! `tenure top --once` with a complete platform.

use std::thread;

use serde_json::Value;

use crate::support::platform::{Dev, kill};
use crate::support::wait::until;

const ONCE: [&str; 4] = ["top", "--once", "--interval", "1"];

#[tokio::test]
async fn top_shows_operations_of_clusters_and_processes_that_are_down() {
    let dev = Dev::start(&["--no-tls"]).await;
    let terminal = dev.shell();

    let shown: Value = until("top shows all processes, and operations", async || {
        let terminal = terminal.clone();
        let top = thread::spawn(move || terminal.json::<Value>(&ONCE));
        while !top.is_finished() {
            assert_eq!(dev.ask("SET key value\r\n", 2).await, "+OK\r\n+OK\r\n");
        }
        let shown = top.join().unwrap();
        let is_whole = shown["nodes"].as_array().unwrap().len() == 8;
        (is_whole && shown["clusters"][0]["ops_per_second"].as_f64() > Some(0.0)).then_some(shown)
    })
    .await;
    assert_eq!(shown["problems"], Value::Array(Vec::new()));
    assert_eq!(shown["clusters"][0]["cluster"], "demo");
    assert!(
        shown["nodes"]
            .as_array()
            .unwrap()
            .iter()
            .all(|node| node["state"] == "up"),
        "{shown}"
    );
    assert_eq!(shown["log_groups"][0]["voters"], serde_json::json!([3.0, 3.0]));

    kill(dev.pid("log-2"));
    let shown = terminal.succeeds(&ONCE);
    assert!(
        shown.contains("problem: log-2 is down: ") && shown.contains("processes 7/8 up"),
        "{shown}"
    );
    let row = shown.lines().find(|line| line.starts_with("log-2 "));
    assert!(row.is_some_and(|row| row.contains("DOWN")), "{shown}");
}
