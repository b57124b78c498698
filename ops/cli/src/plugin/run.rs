//! `tenure plugin run`: a real data node with one shard and one plugin, whose log is in memory. Listens only on loopback.
//!
//! For the tests of the SDK, its clock stands still and it speaks on stdin and stdout. It prints its address. For each line with a number of
//! milliseconds, it moves its clock and prints the new lines of the plugin's log, then an empty line. It ends with its input.

use std::collections::BTreeSet;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, anyhow};
use clap::Args;
use sha2::{Digest, Sha256};
use tenure_engine::SLOTS;
use tenure_log::{Log, ManualClock, MemoryLog, MemoryOptions};
use tenure_plugin_abi::{Compiler, Kind, Module, Unfit};
use tenure_plugin_host::{Options, PluginHost};
use tenure_program::failure::{DEFECT, Failure, OrHint};
use tenure_program::machine_clock::MachineClock;
use tenure_server::{
    ClusterLayout, DataNode, DataNodeOptions, InProcess, Layout, LogFactory, Parts, PluginLayout, ReplicaLayout,
    ShardLayout, SlotRange, Users,
};
use tenure_types::{Clock, ClusterSpec, EvictionPolicy, GroupId, LeaseLength, NodeId, StreamId, TenantId, TenantSpec};
use tokio::runtime::Runtime;

use super::module::{module_in, unfit};
use crate::output::{print_verbatim, size};

const NODE: NodeId = NodeId::new(1);

/// Lease in a test. Short, because it is renewed in real time after the clock has moved beyond it.
const TEST_LEASE: LeaseLength = LeaseLength::from_millis(120).unwrap();

/// Number of checks whether the lease is renewed, which take 30 s.
const LEASE_ATTEMPTS: usize = 3000;

/// Number of free ports that are tried. Another process can take one before the node listens.
const PORT_ATTEMPTS: usize = 5;

/// Interval between checks for new lines of the plugin.
const INTERVAL: Duration = Duration::from_millis(100);

#[derive(Args)]
pub struct Arguments {
    /// Folder of a project, which is built first, or a module: .wasm or .wat.
    #[arg(value_name = "PATH", default_value = ".")]
    path: PathBuf,
    /// Port on 127.0.0.1, without TLS and without a password. Default: a free one.
    #[arg(long)]
    port: Option<u16>,
    /// Memory limit of the shard, such as 1MiB.
    #[arg(long, value_name = "SIZE", default_value = "256MiB", value_parser = size::parse)]
    memory: u64,
    #[arg(long, hide = true)]
    for_test: bool,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let wasm = module_in(&arguments.path)?;
    let host = PluginHost::new(Options::default()).or_hint(DEFECT)?;
    let module = host.compile(&wasm).map_err(unfit)?;
    let cluster = cluster(&wasm, &*module, arguments.memory);
    let runtime = tenure_program::runtime::start()?;
    let mut options = DataNodeOptions::new(NODE, rand::random());
    if !arguments.for_test {
        let node = start(options, Arc::new(MachineClock), module)?;
        let port = serve(&runtime, &node, cluster, arguments.port)?.port();
        print_verbatim(&format!(
            "listening at redis://127.0.0.1:{port}; Ctrl-C ends. Try: redis-cli -p {port}\n"
        ))?;
        loop {
            print_verbatim(&new_lines(&node))?;
            std::thread::sleep(INTERVAL);
        }
    }
    let clock = Arc::new(ManualClock::new());
    (options.lease, options.seed) = (TEST_LEASE, 1);
    let node = start(options, Arc::clone(&clock) as _, module)?;
    let address = serve(&runtime, &node, cluster, arguments.port)?;
    print_verbatim(&format!("{address}\n"))?;
    for line in io::stdin().lines().map_while(Result::ok) {
        let millis = line.parse().or_hint("send a number of milliseconds")?;
        if millis > 0 {
            clock.advance(Duration::from_millis(millis));
            await_lease(address)
                .context("the shard does not serve after the clock has moved")
                .or_hint(DEFECT)?;
        }
        print_verbatim(&(new_lines(&node) + "\n"))?;
    }
    Ok(())
}

/// Returns a cluster with this module, and without shards.
fn cluster(wasm: &[u8], module: &dyn Module, memory_bytes: u64) -> ClusterLayout {
    let manifest = module.manifest().clone();
    ClusterLayout {
        name: "local".to_owned(),
        tenant: TenantId::new(1),
        tenant_name: "local".to_owned(),
        tenant_spec: TenantSpec::default(),
        seed: 1,
        users: Users::of_default(None),
        spec: ClusterSpec {
            memory_bytes,
            eviction_policy: match manifest.kind {
                Kind::Command => EvictionPolicy::NoEviction,
                Kind::Evict => EvictionPolicy::AllKeysLru,
            },
            ..ClusterSpec::default()
        },
        lower_memory_bytes: None,
        tls: None,
        shards: Vec::new(),
        plugins: vec![PluginLayout {
            name: manifest.name,
            version: manifest.version,
            sha256: Sha256::digest(wasm).into(),
            is_stored: true,
        }],
        resharding: None,
        retired: Vec::new(),
    }
}

/// Compiler whose only module is compiled already, so it needs no bytes.
#[derive(Debug)]
struct Precompiled(Arc<dyn Module>);

impl Compiler for Precompiled {
    fn compile(&self, _wasm: &[u8]) -> Result<Arc<dyn Module>, Unfit> {
        Ok(Arc::clone(&self.0))
    }
}

fn start(options: DataNodeOptions, clock: Arc<dyn Clock>, module: Arc<dyn Module>) -> Result<DataNode, Failure> {
    let log = MemoryLog::new(Arc::clone(&clock), MemoryOptions::default());
    let log: LogFactory = Arc::new(move |_, _| Ok(Arc::new(log.clone()) as Arc<dyn Log>));
    let host: Arc<dyn Compiler> = Arc::new(Precompiled(module));
    let tenants = InProcess(Parts {
        clock: Arc::clone(&clock) as _,
        read_snapshot: None,
        confine: None,
        compiler: Some(Arc::new(tenure_scripts::CompileInProcess)),
        plugin_host: Arc::new(move || Ok(Arc::clone(&host))),
    });
    let node = DataNode::start(options, clock, log, None, Arc::new(tenants)).or_hint(DEFECT)?;
    node.set_module_reader(Arc::new(|_| Some(Vec::new())));
    Ok(node)
}

/// Lets the node host the cluster with one shard, and waits until it serves. Returns its address.
fn serve(
    runtime: &Runtime,
    node: &DataNode,
    mut cluster: ClusterLayout,
    port: Option<u16>,
) -> Result<SocketAddr, Failure> {
    const HINT: &str = "check --port and --memory";
    let mut reason = String::new();
    for _ in 0..PORT_ATTEMPTS {
        let free = TcpListener::bind((Ipv4Addr::LOCALHOST, port.unwrap_or(0))).and_then(|socket| socket.local_addr());
        let address = free.context("could not listen").or_hint(HINT)?;
        cluster.shards = vec![ShardLayout {
            name: "0001".to_owned(),
            stream: StreamId::new(GroupId::new(1), 1),
            slots: vec![SlotRange {
                first: 0,
                last: SLOTS - 1,
            }],
            primary: NODE,
            replicas: vec![ReplicaLayout {
                node: NODE,
                address: address.into(),
                shares_port: false,
            }],
            give_up: None,
            begins_with_snapshot: false,
        }];
        let layout = Layout::of(vec![cluster.clone()]);
        let Some(refused) = runtime.block_on(node.apply(layout, &BTreeSet::new())).pop() else {
            runtime.block_on(node.ready());
            return Ok(address);
        };
        reason = refused.reason;
    }
    Err(Failure::new(anyhow!("the shard does not start: {reason}"), HINT))
}

/// Waits until the shard answers a read, for which it needs its lease.
fn await_lease(shard: SocketAddr) -> io::Result<()> {
    let mut client = BufReader::new(TcpStream::connect(shard)?);
    for _ in 0..LEASE_ATTEMPTS {
        client.get_mut().write_all(b"DBSIZE\r\n")?;
        if client
            .by_ref()
            .lines()
            .next()
            .transpose()?
            .is_some_and(|reply| reply.starts_with(':'))
        {
            return Ok(());
        }
        std::thread::sleep(TEST_LEASE.as_duration() / 12);
    }
    Err(io::ErrorKind::TimedOut.into())
}

fn new_lines(node: &DataNode) -> String {
    let lines = node.collect_plugin_logs().into_iter();
    lines
        .map(|line| format!("{} {}\n", line.level_name(), line.text))
        .collect()
}
