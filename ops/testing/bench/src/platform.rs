//! Starts Tenure as it runs in production: three log nodes, a control plane, three data nodes and a snapshotter, with mutual TLS between
//! them and the default timers. Its cluster has one shard with a primary and a replica. Clients use the port of the cluster's URL.
//! Each data node has an address of its own, so that a load can choose the node.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use tenure_devcluster::{ControlNode, Fleet, Platform, PlatformOptions, Profile};
use tenure_proxies::Delay;

use crate::channel::{Channel, Endpoint};
use crate::server::{Kind, Member, Server};

/// Round trip between the log nodes of [`Kind::Distant`].
pub(crate) const ROUND_TRIP: Duration = Duration::from_millis(1);

/// Memory limit of the shard, and disk limit of each log node. More than any load needs.
const MEMORY: &str = "4gb";
const LOG_CAP_BYTES: u64 = 8 << 30;

/// Name of the tenant and of its cluster.
const NAME: &str = "bench";

/// Returns the binary to measure: `named`, or the one next to this program.
pub(crate) fn find(named: Option<PathBuf>) -> Result<PathBuf> {
    let binary = match named {
        Some(named) => named,
        None => std::env::current_exe()
            .context("could not find this program's own file")?
            .with_file_name("tenure"),
    };
    ensure!(
        binary.is_file(),
        "{} does not exist\nhint: run cargo build --release -p tenure, or set --tenure FILE",
        binary.display()
    );
    Ok(binary)
}

/// Starts a platform. Returns it twice: at the node of the primary as this kind, and at the node without a replica.
pub(crate) async fn start(
    binary: &Path,
    kind: Kind,
    channel: Channel,
    within: &Path,
    has_throttle: bool,
) -> Result<[Server; 2]> {
    let files = tempfile::Builder::new().prefix("tenure-bench-").tempdir_in(within)?;
    let mut options = PlatformOptions::new(binary, files.path());
    (options.log.profile, options.data.profile) = (Profile::Conservative, Profile::Conservative);
    options.log.cap_bytes = LOG_CAP_BYTES;
    options.data.own_addresses = true;
    let hosts = options.data.clone();
    let mut platform = Platform::prepare(options).await?;
    let delays = (kind == Kind::Distant).then(|| Delay::between(&platform.log, ROUND_TRIP));
    let delays = delays.transpose()?;
    platform.start_control().await?;
    platform.data.launch_all()?;
    platform.snapshot.launch_all()?;
    platform.data.wait_all_ready().await?;
    platform.snapshot.wait_all_ready().await?;

    let tls = if channel == Channel::Tls { "--tls" } else { "--no-tls" };
    let create = ["cluster", "create", NAME, "--memory", MEMORY, tls, "--wait"];
    let _: IgnoredAny = run(binary, &platform.control, files.path(), &["tenant", "create", NAME])?;
    let created: Created = run(binary, &platform.control, files.path(), &create)?;
    let attach = ["plugin", "attach", NAME, "throttle", "--wait"];
    if has_throttle {
        let _: IgnoredAny = run(binary, &platform.control, files.path(), &attach)?;
    }
    let role_on = |node| created.role_on(&platform.data.name(node));
    let with_role = |role| {
        let found = platform.data.nodes().into_iter().find(|node| role_on(*node) == role);
        found.with_context(|| format!("no data node has the role {role:?}"))
    };
    let (primary, other) = (with_role(Some("PRIMARY"))?, with_role(None)?);

    let mut processes = Vec::new();
    let fleets: [&Fleet; 4] = [&platform.data, &platform.log, &platform.control, &platform.snapshot];
    for (fleet, node) in fleets
        .into_iter()
        .flat_map(|fleet| fleet.nodes().into_iter().map(move |node| (fleet, node)))
    {
        let (name, pid) = (fleet.name(node), fleet.process(node)?.id());
        processes.push(Member { name, pid });
    }
    processes.sort_by_key(|member| member.name != platform.data.name(primary));
    let authority = (channel == Channel::Tls).then(|| platform.control.authority().to_owned());
    let running = Rc::new((platform, delays, files));
    let server = |kind, node| {
        anyhow::Ok(Server {
            kind,
            endpoint: Endpoint {
                address: (hosts.host_of(node)?, created.port()?).into(),
                password: Some(created.password.clone()),
                authority: authority.clone(),
            },
            processes: processes.clone(),
            _running: running.clone(),
        })
    };
    Ok([server(kind, primary)?, server(Kind::Forwarded, other)?])
}

/// Runs the command line as the operator.
fn run<T: DeserializeOwned>(binary: &Path, control: &ControlNode, home: &Path, arguments: &[&str]) -> Result<T> {
    let mut command = Command::new(binary);
    command.args(arguments).args(["--output", "json"]);
    command.env_remove("XDG_CONFIG_HOME").env("HOME", home);
    command.env("TENURE_API", format!("https://{}", control.api()));
    command.env("TENURE_TOKEN", control.token()?);
    command.env("TENURE_CA", control.authority()).env("TENURE_TENANT", NAME);
    let (line, output) = (arguments.join(" "), command.output()?);
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "tenure {line} failed: {stderr}");
    serde_json::from_slice(&output.stdout).with_context(|| format!("tenure {line} printed unexpected output"))
}

/// Part of the output of `tenure cluster create`.
#[derive(Debug, Deserialize)]
struct Created {
    cluster: Cluster,
    shards: Vec<Shard>,
    password: String,
}

#[derive(Debug, Deserialize)]
struct Cluster {
    url: String,
}

#[derive(Debug, Deserialize)]
struct Shard {
    replicas: Vec<Replica>,
}

#[derive(Debug, Deserialize)]
struct Replica {
    node: String,
    role: String,
}

impl Created {
    fn port(&self) -> Result<u16> {
        let url = &self.cluster.url;
        let port = url.trim_end_matches("/0").rsplit(':').next();
        port.and_then(|port| port.parse().ok())
            .with_context(|| format!("the URL {url} has no port"))
    }

    fn role_on(&self, node: &str) -> Option<&str> {
        let mut replicas = self.shards.iter().flat_map(|shard| &shard.replicas);
        replicas
            .find(|replica| replica.node == node)
            .map(|replica| &*replica.role)
    }
}
