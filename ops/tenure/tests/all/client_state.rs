//! State of connections across planned changes, with real libraries at the URL and TLS. A library may get MOVING only if it passes here:
//! see `client/quirks.rs` of the data node. No process is killed or frozen.
//!
//! A client gets the number of a step on its input, and then adds subscriptions and may select another database. It prints each message,
//! the key `cached` as its cache has it, and its name after each write. Its writes say in which database it believes to be.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Stdio;
use std::sync::{Arc, Mutex};

use redis::{AsyncCommands, cmd};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, Command};

use crate::stable_url::Libraries;
use crate::support::control_plane::cluster::Cluster;
use crate::support::control_plane::{Plane, Shape};
use crate::support::wait::until_true;

const FAILOVER: &str = "cluster failover shop --wait";

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn libraries_keep_their_database_subscriptions_cache_and_name_across_planned_changes() {
    let Some(libraries) = Libraries::find() else { return };
    let plane = Plane::start("client_state", Shape::default()).await;
    let shop = plane.create_standalone("shop", 1);
    let command =
        |program: &Path, script| libraries.command(program, script, &shop.stable_url, plane.control.authority());
    let mut clients = Vec::from(
        ["node-redis", "ioredis"].map(|name| Client::start(name, &mut command(Path::new("node"), "state.js"))),
    );
    for version in include_str!("../clients/redis-py-versions.txt").lines() {
        let library = format!("redis-py-{version}");
        for (script, suffix) in [("state.py", ""), ("state_asyncio.py", "-asyncio")] {
            let mut command = command(&libraries.0.join("venv/bin/python"), script);
            command.env("PYTHONPATH", libraries.0.join(&library));
            clients.push(Client::start(&format!("{library}{suffix}"), &mut command));
        }
    }

    for step in 1..=5 {
        for client in &mut clients {
            client.send(step).await;
        }
        check(&shop, &clients, step, "before").await;
        let primary = plane.shard("shop").owner.unwrap();
        match step {
            // The primary stays, so a library can open its next connection while it still has the old one.
            3 => {
                for node in plane.nodes().iter().filter(|node| node.name != primary) {
                    plane.tenure(&format!("node drain {} --keep-replicas --wait", node.name));
                    plane.shell.succeeds(&["node", "undrain", &node.name]);
                }
            }
            4 => _ = plane.shell.succeeds(&["node", "drain", &primary, "--wait"]),
            _ => _ = plane.tenure(FAILOVER),
        }
        check(&shop, &clients, step, "after").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn ioredis_never_runs_a_transaction_whose_watch_a_planned_change_has_ended() {
    let Some(libraries) = Libraries::find() else { return };
    let plane = Plane::start("lost_watch", Shape::default()).await;
    let shop = plane.create_standalone("shop", 1);
    let mut command = libraries.command(
        Path::new("node"),
        "watch.js",
        &shop.stable_url,
        plane.control.authority(),
    );
    let mut client = Client::start("ioredis", &mut command);
    client.prints("watching").await;
    plane.tenure(FAILOVER);
    let mut other = shop.at_url().await;
    let () = other.set("guarded", "changed").await.unwrap();
    client.send(1).await;
    client.process.wait().await.unwrap();
    assert_eq!(other.get("guarded").await, Ok("changed".to_owned()));
    client.prints("WatchError").await;
}

/// Checks that the clients have the state of all steps so far.
async fn check(shop: &Cluster, clients: &[Client], step: u8, when: &str) {
    let (mut server, value) = (shop.at_url().await, format!("{when} change {step}"));
    clients.iter().for_each(|client| client.lines.lock().unwrap().clear());
    for client in clients {
        client.prints(&format!("wrote as {}", client.name)).await;
    }
    for database in 0..=step {
        cmd("SELECT").arg(database).exec_async(&mut server).await.unwrap();
        let mut writers: Vec<String> = server.smembers("writers").await.unwrap();
        writers.retain(|writer| !writer.starts_with(&format!("{database} ")));
        assert!(
            writers.is_empty(),
            "{value}, database {database} has writes for {writers:?}"
        );
    }

    // A cache that was only emptied would get the first value, too.
    cmd("SELECT").arg(1).exec_async(&mut server).await.unwrap();
    for value in [&value, &format!("again {value}")] {
        let () = server.set("cached", value).await.unwrap();
        for client in clients {
            client.prints(&format!("cached {value}")).await;
        }
    }

    for (kind, publish) in [("channel", "PUBLISH"), ("pattern", "PUBLISH"), ("shard", "SPUBLISH")] {
        for channel in (1..=step).map(|step| format!("{kind}:{step}")) {
            let line = format!("heard {channel} {value}");
            for client in clients {
                until_true(&format!("{} {line}", client.name), async || {
                    cmd(publish)
                        .arg(&channel)
                        .arg(&value)
                        .exec_async(&mut server)
                        .await
                        .unwrap();
                    client.has_printed(&line)
                })
                .await;
            }
        }
    }
}

/// Process of a script, which is killed when this is dropped.
struct Client {
    name: String,
    process: Child,
    lines: Arc<Mutex<BTreeSet<String>>>,
}

impl Client {
    fn start(name: &str, command: &mut Command) -> Self {
        let mut process = command
            .arg(name)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut output = BufReader::new(process.stdout.take().unwrap()).lines();
        let (name, lines) = (name.to_owned(), Arc::default());
        let client = Self {
            name: name.clone(),
            process,
            lines: Arc::clone(&lines),
        };
        tokio::spawn(async move {
            while let Ok(Some(line)) = output.next_line().await {
                if line.starts_with("error") {
                    println!("{name}: {line}");
                }
                lines.lock().unwrap().insert(line);
            }
        });
        client
    }

    async fn send(&mut self, step: u8) {
        let input = self.process.stdin.as_mut().unwrap();
        input.write_all(format!("{step}\n").as_bytes()).await.unwrap();
    }

    fn has_printed(&self, line: &str) -> bool {
        self.lines.lock().unwrap().contains(line)
    }

    async fn prints(&self, line: &str) {
        until_true(&format!("{} prints: {line}", self.name), async || {
            self.has_printed(line)
        })
        .await;
    }
}
