//! `tenure dev --observe`: a real Prometheus finds every process, dashboards have data, and faults fire their alerts.

use std::fs;
use std::time::Duration;

use serde_json::Value;
use tenure_devcluster::{Authority, Process};
use tenure_program::atomic_file::{PRIVATE, replace};

use crate::certificates::{DAY, reissue};
use crate::support::platform::{Dev, kill};
use crate::support::server;
use crate::support::wait::{TIMEOUT, until_true};

/// The Prometheus of one `tenure dev`.
struct Prometheus(String);

impl Prometheus {
    fn get(&self, path: &str, parameters: &[(&str, &str)]) -> Option<Value> {
        let request = ureq::get(format!("{}{path}", self.0)).query_pairs(parameters.iter().copied());
        let text = request.call().ok()?.body_mut().read_to_string().ok()?;
        Some(serde_json::from_str::<Value>(&text).unwrap()["data"].take())
    }

    /// Returns the series that a query finds now.
    fn query(&self, promql: &str) -> Vec<Value> {
        let found = self.get("/api/v1/query", &[("query", promql)]);
        found.map_or_else(Vec::new, |mut data| {
            serde_json::from_value(data["result"].take()).unwrap()
        })
    }

    /// Returns the alerts with these labels that are firing.
    fn firing(&self, labels: &str) -> Vec<Value> {
        self.query(&format!("ALERTS{{alertstate=\"firing\", {labels}}}"))
    }

    /// Breaks something until the alert with these labels fires. Then repairs it, and waits until the alert has cleared.
    async fn check_alert(&self, labels: &str, mut break_it: impl AsyncFnMut(), repair: impl AsyncFnOnce()) {
        until_true(&format!("{labels} fires"), async || {
            break_it().await;
            !self.firing(labels).is_empty()
        })
        .await;
        repair().await;
        until_true(&format!("{labels} clears"), async || self.firing(labels).is_empty()).await;
    }
}

/// Restarts a process of the platform, as a person would do in a terminal.
fn start(dev: &Dev, role: &str, name: &str) -> Process {
    server::start(name, role, &dev.folder().join(name))
}

/// Makes alerts fire at once, and look back only for seconds. Their conditions stay the same.
async fn shorten_alert_intervals(dev: &Dev, prometheus: &Prometheus) {
    let folder = dev.folder().join("prometheus");
    for file in ["prometheus.yml", "alerts.yml"] {
        let text = fs::read_to_string(folder.join(file)).unwrap();
        let lines = text.lines().map(|line| match line.split_once("for: ") {
            Some((indent, _)) if indent.trim().is_empty() => format!("{indent}for: 0s\n"),
            _ => format!("{line}\n"),
        });
        let text = lines.collect::<String>();
        let text = text
            .replace("interval: 15s", "interval: 1s")
            .replace("interval: 5s", "interval: 1s");
        replace(&folder.join(file), &text.replace("[2m]", "[10s]"), PRIVATE).unwrap();
    }
    ureq::post(format!("{}/-/reload", prometheus.0)).send_empty().unwrap();
}

async fn every_dashboard_has_data(dev: &Dev, prometheus: &Prometheus) {
    let shell = dev.shell();
    let tally = concat!(env!("CARGO_MANIFEST_DIR"), "/../../plugins/examples/tally/tally.wat");
    shell.succeeds(&["plugin", "push", tally, "--tenant", "demo"]);
    shell.succeeds(&["plugin", "attach", "demo", "tally", "--tenant", "demo", "--wait"]);
    let values = [("tenant", "demo"), ("cluster", "demo"), ("__rate_interval", "10s")];
    for dashboard in tenure_observe::dashboards() {
        for (panel, promql) in dashboard.queries(&values) {
            until_true(&format!("{}, {}: {promql}", dashboard.title, panel.title), async || {
                dev.ask("TALLY.ADD 1 a\r\nGET a\r\n", 3).await;
                panel.may_be_empty || !prometheus.query(&promql).is_empty()
            })
            .await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn prometheus_finds_every_process_and_each_fault_fires_its_alert() {
    let dev = Dev::start(&["--observe", "--no-tls", "--memory", "4mb"]).await;
    let prometheus = Prometheus(format!("http://127.0.0.1:{}", dev.base_port + 4));
    until_true("all processes are scraped", async || {
        prometheus.query("up == 1").len() == 8
    })
    .await;
    // Prometheus renames a label of the target that is also set by the service discovery.
    let renamed = prometheus.query("{exported_instance!=\"\"} or {exported_component!=\"\"} or {exported_zone!=\"\"}");
    assert_eq!(renamed, Vec::<Value>::new());
    shorten_alert_intervals(&dev, &prometheus).await;
    every_dashboard_has_data(&dev, &prometheus).await;
    until_true("nothing is wrong", async || prometheus.firing("").is_empty()).await;

    let mut restarted = Vec::new();
    let log = dev.pid("log-2");
    let down = "alertname=\"TenureLogNodeDown\", instance=\"log-2\"";
    kill(log);
    // Restart log-2 with a certificate that is valid for a day, and without a control plane to renew it.
    let file = dev.folder().join("log-2/config.toml");
    let config = fs::read_to_string(&file).unwrap();
    let mut without_control: toml::Table = config.parse().unwrap();
    without_control.remove("control");
    fs::write(&file, without_control.to_string()).unwrap();
    let authority = Authority::kept_in(&dev.folder()).unwrap();
    reissue(&authority, &dev.folder().join("log-2"), Duration::ZERO, DAY);
    prometheus
        .check_alert(down, async || {}, async || restarted.push(start(&dev, "log", "log-2")))
        .await;
    let renew = async || {
        restarted.pop().unwrap().kill(TIMEOUT).await.unwrap();
        fs::write(&file, &config).unwrap();
        restarted.push(start(&dev, "log", "log-2"));
    };
    let expires = "alertname=\"TenureCertificateExpires\", instance=\"log-2\"";
    prometheus.check_alert(expires, async || {}, renew).await;

    kill(dev.pid("data-1"));
    let down = "alertname=\"TenureDataNodeDown\", instance=\"data-1\"";
    prometheus
        .check_alert(
            down,
            async || {},
            async || restarted.push(start(&dev, "data", "data-1")),
        )
        .await;

    let full = "alertname=\"RedisOutOfMemory\", tenant=\"demo\", cluster=\"demo\"";
    let mut number = 0;
    let fill = async || {
        number += 1;
        let _ = dev.try_ask(&format!("SET {number} {}\r\n", "v".repeat(60_000)), 2);
    };
    let empty = async || {
        until_true("the cluster is empty", async || {
            dev.try_ask("FLUSHALL\r\n", 2)
                .is_ok_and(|reply| reply.ends_with("+OK\r\n+OK\r\n"))
        })
        .await
    };
    prometheus.check_alert(full, fill, empty).await;
    until_true("nothing is wrong", async || prometheus.firing("").is_empty()).await;
}
