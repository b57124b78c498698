//! `tenure dev` with real processes: its output, `dev.json`, signals and crashes.

use std::collections::BTreeSet;
use std::fs;
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt;

use rustix::process::Signal;
use serde_json::{Value, json};
use tenure_devcluster::State;
use tenure_types::NodeId;

use crate::support::platform::take_over::take_over;
use crate::support::platform::{Dev, is_alive, kill, pause};
use crate::support::wait::{TIMEOUT, until_true};

/// Example of `dev.json`, with all keys that scripts rely on.
fn example() -> Value {
    json!({"api": {"url": "https://127.0.0.1:7400", "token": "…", "ca": "…/ca.pem"},
           "metrics": ["https://…/metrics"],
           "processes": [{"role": "log", "name": "log-1", "pid": 1, "ports": {"grpc": 7411}}],
           "clusters": [{"name": "demo", "tenant": "demo", "url": "rediss://default:…@localhost:7472/0",
                         "mode": "standalone", "endpoints": ["127.0.0.1:7501", "127.0.0.1:7502"],
                         "user": "default", "password": "…", "tls": true, "ca": "…/ca.pem",
                         "shards": [{"name": "0001", "primary": {"node": "data-1", "addr": "127.0.0.1:7501"},
                                     "replicas": [{"node": "data-2", "addr": "127.0.0.1:7502"}]}]}]})
}

/// Checks that a value has the same keys and types as the example. Elements of lists are compared with the first one of the example.
fn check_like(found: &Value, example: &Value, at: &str) {
    match (found, example) {
        (Value::Object(found), Value::Object(example)) => {
            assert!(found.keys().eq(example.keys()), "{at}: {:?}", found.keys());
            for (key, value) in found {
                check_like(value, &example[key], &format!("{at}.{key}"));
            }
        }
        (Value::Array(found), Value::Array(example)) => {
            found
                .iter()
                .for_each(|value| check_like(value, &example[0], &format!("{at}[]")));
        }
        (Value::String(_), Value::String(_)) | (Value::Number(_), Value::Number(_)) => {}
        (Value::Bool(_), Value::Bool(_)) => {}
        _ => panic!("{at}: {found} is not like {example}"),
    }
}

#[tokio::test]
async fn dev_json_has_the_documented_keys_and_is_private() {
    let dev = Dev::start(&["--shards", "2", "--log-nodes", "1"]).await;
    let path = dev.folder().join("dev.json");
    assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
    let mut found = dev.contract();
    // Each node has every third port, starting with its own first one.
    let port = |node: u16, round: u16| dev.base_port + 100 + node + 3 * round;
    let on = |node: u16, round: u16| json!({"node": format!("data-{node}"), "addr": format!("127.0.0.1:{}", port(node, round))});
    let cluster = &found["clusters"][0];
    assert_eq!(cluster["mode"], "cluster");
    assert_eq!(cluster["endpoints"].as_array().unwrap().len(), 4);
    let [first, second] = &cluster["shards"].as_array().unwrap()[..] else {
        panic!("{cluster}");
    };
    assert_eq!((&first["primary"], &first["replicas"]), (&on(1, 0), &json!([on(2, 0)])));
    assert_eq!(
        (&second["primary"], &second["replicas"]),
        (&on(3, 0), &json!([on(1, 1)]))
    );
    assert_eq!(cluster["ca"], json!(dev.folder().join("ca.pem")));
    assert_eq!(
        found["api"]["url"],
        json!(format!("https://127.0.0.1:{}", dev.base_port))
    );
    assert_eq!(found["processes"][0]["ports"], json!({"grpc": dev.base_port + 11}));
    assert_eq!(
        found["processes"][1]["ports"],
        json!({"api": dev.base_port, "grpc": dev.base_port + 1})
    );
    let (_, token) = found["metrics"][0].as_str().unwrap().split_once('?').unwrap();
    let metrics =
        [21, 2, 31, 32, 33, 3].map(|offset| format!("https://127.0.0.9:{}/metrics?{token}", dev.base_port + offset));
    assert_eq!(found["metrics"], json!(metrics), "in the order of the processes");
    let names: Vec<_> = dev.pids().into_iter().map(|(name, _)| name).collect();
    assert_eq!(names, ["log-1", "control-1", "data-1", "data-2", "data-3"]);
    // Ports of data nodes are named after the shards.
    assert_eq!(
        found["processes"][2]["ports"],
        json!({"demo/0001": port(1, 0), "demo/0002": port(1, 1)})
    );
    for process in found["processes"].as_array_mut().unwrap() {
        process["ports"] = json!({"grpc": 1});
    }
    // Added after the example, so older scripts do not know it.
    let snapshots = found.as_object_mut().unwrap().remove("snapshots").unwrap();
    assert_eq!(snapshots["folder"], json!(dev.folder().join("snapshots")));
    assert!(snapshots["pid"].is_u64(), "{snapshots}");
    check_like(&found, &example(), "dev.json");
}

#[tokio::test]
async fn a_folder_in_use_is_refused() {
    let dev = Dev::start(&["--log-nodes", "1"]).await;
    let message = dev.refused(&[]).await;
    assert!(message.contains("is in use by another tenure dev\nhint: "), "{message}");
    assert_eq!(dev.process().state(), State::Ready);
}

#[tokio::test]
async fn a_port_in_use_is_reported_with_its_process_and_others_can_be_chosen() {
    for (offset, process) in [
        (11, "log-1"),
        (0, "control-1 (API)"),
        (102, "data-2"),
        (32, "data-2 (metrics)"),
    ] {
        let mut dev = Dev::new();
        let base_port = dev.base_port.to_string();
        let taken = TcpListener::bind(("127.0.0.1", dev.base_port + offset)).unwrap();
        let message = dev.refused(&["--base-port", &base_port]).await;
        let port = taken.local_addr().unwrap().port();
        let expected = format!("error: port {port} of {process} is in use by another process\nhint: ");
        assert!(
            message.contains(&expected) && message.contains("--base-port"),
            "{message}"
        );
        let other = Dev::new().base_port.to_string();
        assert_ne!(other, base_port);
        dev.run(&["--base-port", &other, "--log-nodes", "1"]).await;
    }
}

/// Lists the hosts of each shard without their roles, because any replica may be the primary after a start.
fn without_roles(mut clusters: Value) -> Value {
    for cluster in clusters.as_array_mut().unwrap() {
        for shard in cluster["shards"].as_array_mut().unwrap() {
            let mut hosts = shard["replicas"].as_array().unwrap().clone();
            hosts.push(shard["primary"].clone());
            hosts.sort_by_key(|host| host["addr"].to_string());
            *shard = json!({"name": shard["name"], "hosts": hosts});
        }
    }
    clusters
}

#[tokio::test]
async fn a_folder_restores_its_cluster_after_a_clean_stop_and_after_a_crash() {
    let mut dev = Dev::start(&["--shards", "2"]).await;
    let authority = fs::read_to_string(dev.folder().join("ca.pem")).unwrap();
    let before = dev.contract();
    for crash in [false, true] {
        let pids = dev.pids();
        if crash {
            dev.process().kill(TIMEOUT).await.unwrap();
        } else {
            assert!(dev.process().stop(TIMEOUT).await.unwrap().success());
        }
        let message = dev.refused(&["--shards", "1"]).await;
        assert!(message.contains("it was created with --shards 2, not 1"), "{message}");
        // Without flags, and without a pause: children of a crashed process may still be ending.
        dev.run(&[]).await;
        let after = dev.contract();
        assert_eq!(
            without_roles(after["clusters"].clone()),
            without_roles(before["clusters"].clone())
        );
        assert_eq!(fs::read_to_string(dev.folder().join("ca.pem")).unwrap(), authority);
        assert_eq!(after["api"], before["api"]);
        let (old, new): (BTreeSet<_>, BTreeSet<_>) = (pids.into_iter().collect(), dev.pids().into_iter().collect());
        assert!(old.is_disjoint(&new), "{old:?} {new:?}");
    }
}

#[tokio::test]
#[ignore = "would slow down all other tests; `cargo xtask soak` runs it"]
async fn dev_starts_and_serves_beside_busy_processes() {
    let mut spin = tokio::process::Command::new("sh");
    spin.args(["-c", "while kill -0 $PPID; do :; done"]).kill_on_drop(true);
    let count = 15 * std::thread::available_parallelism().unwrap().get();
    let _busy: Vec<_> = (0..count).map(|_| spin.spawn().unwrap()).collect();
    let dev = Dev::start(&["--no-tls"]).await;
    for number in 0..200 {
        let (request, reply) = (format!("SET key {number}\r\n"), "+OK\r\n+OK\r\n");
        until_true("a write is acknowledged", async || {
            dev.try_ask(&request, 2).is_ok_and(|got| got == reply)
        })
        .await;
    }
}

/// An ERROR in a log means that somebody has to act.
#[tokio::test]
async fn a_healthy_platform_logs_no_error() {
    let dev = Dev::start(&["--no-tls"]).await;
    assert_eq!(dev.ask("SET key value\r\n", 2).await, "+OK\r\n+OK\r\n");
    let nodes = dev.pids();
    assert!(dev.process().stop(TIMEOUT).await.unwrap().success());
    for (node, _) in nodes {
        let log = fs::read_to_string(dev.folder().join(&node).join("output.log")).unwrap();
        let errors: Vec<_> = log.lines().filter(|line| line.contains(" ERROR ")).collect();
        assert!(errors.is_empty(), "{node}: {errors:#?}");
    }
}

#[tokio::test]
async fn acknowledged_writes_survive_a_crash_of_all_processes() {
    let mut dev = Dev::start(&["--no-tls"]).await;
    assert_eq!(dev.ask("SET key value\r\n", 2).await, "+OK\r\n+OK\r\n");
    dev.process().kill(TIMEOUT).await.unwrap();
    dev.run(&[]).await;
    assert_eq!(dev.ask("GET key\r\n", 3).await, "+OK\r\n$5\r\nvalue\r\n");
}

#[tokio::test]
async fn a_dead_process_is_reported_and_the_others_keep_running() {
    let dev = Dev::start(&[]).await;
    let victim = dev.pid("log-2");
    kill(victim);
    dev.wait_for_output("log-2 ended: signal: 9 (SIGKILL)").await;
    until_true("dev.json no longer lists it", async || {
        !dev.pids().contains(&("log-2".to_owned(), victim))
    })
    .await;
    assert_eq!(dev.pids().len(), 6);
    assert!(!dev.printed().contains("will be restarted"), "without --respawn");
    assert_eq!(dev.process().state(), State::Ready);
    for (name, pid) in dev.pids() {
        assert!(is_alive(pid), "{name}");
    }
}

#[tokio::test]
async fn with_respawn_a_dead_process_is_restarted() {
    let dev = Dev::start(&["--respawn"]).await;
    for name in ["data-1", "log-1", "control-1"] {
        let victim = dev.pid(name);
        kill(victim);
        dev.wait_for_output(&format!("{name} serves again")).await;
        assert_ne!(dev.pid(name), victim);
        assert!(is_alive(dev.pid(name)));
    }
}

#[tokio::test]
async fn a_new_owner_is_reported_and_stays_in_dev_json_without_the_log() {
    let dev = Dev::start(&["--shards", "2"]).await;
    let replica = |node: u16, offset: u16| {
        let address = format!("127.0.0.1:{}", dev.base_port + offset);
        json!({"node": format!("data-{node}"), "addr": address})
    };
    let mut expected = dev.contract()["clusters"].clone();
    let shards = [
        ("0001", 2, replica(2, 102), replica(1, 101)),
        ("0002", 1, replica(1, 104), replica(3, 103)),
    ];
    for (index, (name, owner, primary, former)) in shards.into_iter().enumerate() {
        // Killed, so that it does not take the shard back.
        kill(dev.pid(former["node"].as_str().unwrap()));
        take_over(&dev, index, NodeId::new(owner)).await;
        dev.wait_for_output(&format!("demo/{name} is now served by data-{owner}"))
            .await;
        expected[0]["shards"][index] = json!({"name": name, "primary": primary, "replicas": [former]});
        until_true("dev.json has the new primary", async || {
            dev.contract()["clusters"] == expected
        })
        .await;
    }

    for name in ["log-1", "log-2", "log-3"] {
        kill(dev.pid(name));
        until_true("dev.json no longer lists it", async || {
            dev.pids().iter().all(|(named, _)| named != name)
        })
        .await;
    }
    assert_eq!(dev.contract()["clusters"], expected);
    assert!(dev.process().stop(TIMEOUT).await.unwrap().success());
    assert_eq!(dev.contract()["clusters"], expected);
    assert_eq!(
        dev.printed().matches("is now served by").count(),
        2,
        "{}",
        dev.printed()
    );
}

#[tokio::test]
async fn a_dead_primary_is_replaced_in_dev_json() {
    let mut dev = Dev::start(&["--no-tls"]).await;
    assert_eq!(dev.ask("SET key value\r\n", 2).await, "+OK\r\n+OK\r\n");
    kill(dev.pid("data-1"));
    dev.wait_for_output("demo/0001 is now served by data-2").await;
    until_true("dev.json has the new primary", async || {
        dev.primary()["node"] == "data-2"
    })
    .await;
    // The new primary may have to wait until the previous lease has expired.
    let serves = |dev: &Dev| {
        let answer = dev.try_ask("SET other value\r\n", 2);
        answer.is_ok_and(|answer| answer == "+OK\r\n+OK\r\n")
    };
    until_true("it serves", async || serves(&dev)).await;
    assert_eq!(dev.ask("GET key\r\n", 3).await, "+OK\r\n$5\r\nvalue\r\n");

    // Any replica may be the primary after the next start. `dev.json` has the current one.
    dev.process().kill(TIMEOUT).await.unwrap();
    dev.run(&[]).await;
    until_true("it serves again", async || serves(&dev)).await;
    assert_eq!(dev.ask("GET key\r\n", 3).await, "+OK\r\n$5\r\nvalue\r\n");
}

#[tokio::test]
async fn a_signal_stops_every_process_even_a_paused_one() {
    for signal in [Signal::TERM, Signal::INT] {
        let dev = Dev::start(&[]).await;
        let pids = dev.pids();
        pause(dev.pid("data-3"));
        dev.process().signal(signal).unwrap();
        assert!(dev.process().wait_ended(TIMEOUT).await.unwrap().success());
        for (name, pid) in pids {
            assert!(!is_alive(pid), "{name}");
        }
        assert!(!dev.printed().contains("killed: "), "{}", dev.printed());
        assert_eq!(dev.contract()["processes"], json!([]));
    }
}

#[tokio::test]
async fn no_process_outlives_a_dev_that_is_killed() {
    let dev = Dev::start(&["--observe"]).await;
    let pids = dev.pids();
    let prometheus = || TcpStream::connect(("127.0.0.1", dev.base_port + 4));
    assert!(prometheus().is_ok());
    dev.process().kill(TIMEOUT).await.unwrap();
    until_true("all processes have ended", async || {
        pids.iter().all(|(_, pid)| !is_alive(*pid)) && prometheus().is_err()
    })
    .await;
}

#[tokio::test]
async fn a_temporary_folder_is_removed_at_the_end() {
    let mut dev = Dev::new();
    let temporary = tempfile::tempdir().unwrap();
    let count = || fs::read_dir(temporary.path()).unwrap().count();
    // A terminal sends SIGHUP when it is closed.
    for signal in [Signal::TERM, Signal::HUP] {
        dev.run_temporary(temporary.path()).await;
        assert_eq!(count(), 1);
        dev.process().signal(signal).unwrap();
        let ended = dev.process().wait_ended(TIMEOUT).await;
        assert!(ended.unwrap().success(), "{signal:?}; under nohup, SIGHUP is ignored");
        assert_eq!(count(), 0, "{signal:?}");
    }
}

#[tokio::test]
async fn the_output_has_a_redis_cli_line_and_ends_with_ready() {
    let dev = Dev::start(&["--no-tls", "--log-nodes", "1"]).await;
    let printed = dev.printed();
    let password = dev.contract()["clusters"][0]["password"].as_str().unwrap().to_owned();
    let port = dev.base_port + 72;
    let line = format!("REDISCLI_AUTH={password} redis-cli -c -h localhost -p {port} --user default");
    assert!(printed.contains(&format!("\n  {line}\n")), "{printed}");
    let url = format!("redis://default:{password}@localhost:{port}/0");
    assert!(printed.contains(&format!("\n  {url}\n")), "{printed}");
    assert_eq!(dev.contract()["clusters"][0]["url"], url);
    assert!(printed.ends_with("\nready\n"), "{printed}");
    let cluster = &dev.contract()["clusters"][0];
    assert_eq!((&cluster["tls"], &cluster["ca"]), (&json!(false), &Value::Null));
}
