//! `tenure dev --observe`: runs Prometheus, and Grafana if it is installed.
//! Both listen on loopback only, have every alert and dashboard loaded, and end with `tenure dev`, however that ends.
//! `tenure_observe` provides the alerts, the dashboards, and the configuration of Prometheus.
//!
//! ```text
//! <data-dir>/prometheus/prometheus.yml, alerts.yml, data, output.log
//! <data-dir>/grafana/dashboards/*.json, provisioning, data, output.log
//! ```

use std::convert::Infallible;
use std::future;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, anyhow};
use futures::future::join_all;
use serde_json::{Value, json};
use tenure_admin::calls::{self, KeyScope};
use tenure_admin::{CreateApiKey, Role};
use tenure_devcluster::{Port, Ports, Process, State};
use tenure_program::atomic_file::{PRIVATE, make_folder, replace};
use tenure_program::failure::{DEFECT, Failure, OrHint};
use tokio::task::spawn_blocking;

use super::folder::Folder;
use super::platform::{self, Platform};
use super::programs::{killed_with_parent, on_path, start, wait_until_it_listens};
use super::saved_settings::Shape;
use super::{contract, say};

const STOP_TIMEOUT: Duration = Duration::from_secs(5);
/// Folder of Grafana's static files, as its packages install it.
const GRAFANA_HOME: &str = "/usr/share/grafana";
/// Possible paths of the program itself. `grafana-server` on the PATH is a script that does not forward signals.
const GRAFANA: [&str; 2] = ["/usr/share/grafana/bin/grafana", "/usr/libexec/grafana/grafana"];

/// Programs that are installed on this machine.
pub(super) struct Programs {
    prometheus: PathBuf,
    /// `None` if it is not installed.
    grafana: Option<PathBuf>,
}

/// Running programs.
pub(super) struct Observers {
    processes: Vec<Process>,
    _ports: Vec<Port>,
    /// Addresses of the programs, as a text for people.
    pub(super) text: String,
}

impl Programs {
    /// Finds the programs. Prometheus is required.
    pub(super) fn find() -> Result<Self, Failure> {
        let prometheus = on_path("prometheus").ok_or_else(|| {
            let hint = "install it, for example with apt-get install prometheus, or omit --observe";
            Failure::new(anyhow!("prometheus is not on the PATH"), hint)
        })?;
        Ok(Self {
            prometheus,
            grafana: GRAFANA.map(PathBuf::from).into_iter().find(|file| file.is_file()),
        })
    }

    /// Starts the programs, and returns when Prometheus listens. Grafana takes longer, and the platform does not depend on it.
    pub(super) async fn start(self, folder: &Folder, shape: &Shape, platform: &Platform) -> Result<Observers, Failure> {
        let port = shape.observe_port();
        let claimed = Ports::From(port).claim(["prometheus", "grafana"].map(str::to_owned));
        let ports = claimed
            .await
            .or_hint("stop the process that uses the port, or choose others for a new folder: --data-dir FOLDER --base-port PORT")?;
        let [metrics, dashboards] = [port, port + 1].map(|port| format!("127.0.0.1:{port}"));
        let [prometheus, grafana] = ["prometheus", "grafana"].map(|name| folder.path().join(name));
        let disk = "check the disk and the permissions of the --data-dir folder";
        write_prometheus(&prometheus, folder, platform).or_hint(disk)?;
        write_grafana(&grafana, &metrics).or_hint(disk)?;
        let token = prometheus.join("prometheus.token");
        if !token.exists() {
            replace(&token, &api_key(platform).await?, PRIVATE).or_hint(disk)?;
        }

        let mut processes = vec![start_prometheus(&self.prometheus, &prometheus, &metrics).await?];
        let text = match &self.grafana {
            Some(program) => {
                processes.push(start_grafana(program, &grafana, &dashboards)?);
                format!("Grafana: http://{dashboards}")
            }
            None => {
                let files = grafana.join("dashboards");
                format!(
                    "Grafana is not installed. Dashboards to import elsewhere: {}",
                    files.display()
                )
            }
        };
        Ok(Observers {
            processes,
            _ports: ports,
            text: format!("\nPrometheus: http://{metrics}, alerts at http://{metrics}/alerts\n{text}\n"),
        })
    }
}

impl Observers {
    /// Reports each program that ends. Never returns.
    pub(super) async fn watch(&self) -> Infallible {
        let ends = self.processes.iter().map(async |process| {
            let mut state = process.watch();
            let _ = state.wait_for(|state| matches!(state, State::Ended(_))).await;
            say(&format!("{} ended: see {}", process.name(), process.output().display()));
        });
        join_all(ends).await;
        future::pending().await
    }

    /// Stops the programs. Those that take too long are killed when this value is dropped.
    pub(super) async fn stop(&self) {
        join_all(self.processes.iter().map(|process| process.stop(STOP_TIMEOUT))).await;
    }
}

async fn start_prometheus(program: &Path, folder: &Path, address: &str) -> Result<Process, Failure> {
    let mut command = killed_with_parent(program);
    command.args(["--config.file=prometheus.yml", "--storage.tsdb.path=data"]);
    command.arg(format!("--web.listen-address={address}"));
    // Allows to reload changed rules with POST /-/reload.
    command.arg("--web.enable-lifecycle");
    let process = start("prometheus", command, folder)?;
    wait_until_it_listens(&process, address).await?;
    Ok(process)
}

fn start_grafana(program: &Path, folder: &Path, address: &str) -> Result<Process, Failure> {
    let mut command = killed_with_parent(program);
    command.args(["server", "--homepath", GRAFANA_HOME]);
    command.envs(grafana_settings(folder, address));
    start("grafana", command, folder)
}

/// Creates an API key that can only read the list of processes, and returns its token.
async fn api_key(platform: &Platform) -> Result<String, Failure> {
    let client = platform::client(&platform.control)?;
    let key = CreateApiKey {
        name: "prometheus".to_owned(),
        role: Role::Metrics,
        expires_in_days: None,
    };
    let create = calls::create_api_key(KeyScope::Platform, &key);
    let made = spawn_blocking(move || client.send(create)).await.or_hint(DEFECT)??;
    made.token
        .context("the control plane returned no token")
        .or_hint(DEFECT)
}

fn write_prometheus(folder: &Path, of_platform: &Folder, platform: &Platform) -> anyhow::Result<()> {
    make_folder(folder)?;
    let url = format!("https://{}", platform.control.api());
    // A JSON string is also a YAML string.
    let quoted = |path: &Path| Value::from(path.display().to_string()).to_string();
    let config = tenure_observe::PROMETHEUS
        .replace("https://127.0.0.1:7400", &url)
        .replace("\"ca.pem\"", &quoted(&contract::authority(of_platform)))
        .replace("[\"127.0.0.1:9093\"]", "[]")
        .replace("15s", "5s")
        .replace("30s", "5s");
    replace(&folder.join("prometheus.yml"), &config, PRIVATE)?;
    replace(&folder.join("alerts.yml"), tenure_observe::ALERTS, PRIVATE)
}

/// Writes the dashboards, and the provisioning files that make Grafana load them and query Prometheus at `address`.
/// They are YAML, which includes JSON.
fn write_grafana(folder: &Path, address: &str) -> anyhow::Result<()> {
    let dashboards = folder.join("dashboards");
    make_folder(&dashboards)?;
    for dashboard in tenure_observe::dashboards() {
        replace(&dashboards.join(dashboard.file_name()), &dashboard.json(), PRIVATE)?;
    }
    let source = json!({
        "name": "Prometheus",
        "type": "prometheus",
        "access": "proxy",
        "url": format!("http://{address}"),
        "isDefault": true,
        "jsonData": { "timeInterval": "5s" },
    });
    let provider = json!({ "name": "Tenure", "type": "file", "options": { "path": dashboards } });
    for (kind, text) in [
        ("datasources", json!({ "apiVersion": 1, "datasources": [source] })),
        ("dashboards", json!({ "apiVersion": 1, "providers": [provider] })),
    ] {
        let folder = folder.join("provisioning").join(kind);
        make_folder(&folder)?;
        replace(&folder.join("tenure.yaml"), &text.to_string(), PRIVATE)?;
    }
    Ok(())
}

/// Returns the environment of Grafana: all files in `folder`, read access without a login, and no requests to the internet.
fn grafana_settings(folder: &Path, address: &str) -> Vec<(String, String)> {
    let (host, port) = address.rsplit_once(':').unwrap_or_default();
    let path = |name: &str| folder.join(name).display().to_string();
    let home = path("dashboards/tenure-platform.json");
    let settings = [
        ("SERVER_HTTP_ADDR", host.to_owned()),
        ("SERVER_HTTP_PORT", port.to_owned()),
        ("PATHS_DATA", path("data")),
        ("PATHS_LOGS", path("data")),
        ("PATHS_PLUGINS", path("data/plugins")),
        ("PATHS_PROVISIONING", path("provisioning")),
        ("AUTH_ANONYMOUS_ENABLED", "true".to_owned()),
        ("DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH", home),
        ("SECURITY_DISABLE_INITIAL_ADMIN_CREATION", "true".to_owned()),
        ("ANALYTICS_REPORTING_ENABLED", "false".to_owned()),
        ("ANALYTICS_CHECK_FOR_UPDATES", "false".to_owned()),
        ("ANALYTICS_CHECK_FOR_PLUGIN_UPDATES", "false".to_owned()),
        ("PLUGINS_PREINSTALL_DISABLED", "true".to_owned()),
        ("PLUGINS_PUBLIC_KEY_RETRIEVAL_DISABLED", "true".to_owned()),
    ];
    settings.map(|(name, value)| (format!("GF_{name}"), value)).into()
}
