//! Main thread of a tenant's process: takes the orders of the node.
//! Guarantees that it never waits for a worker, so that it answers each tick. Leaves to the caller what needs more than a socket: clocks,
//! the format of snapshots, and limits of the process.

use std::io;
use std::num::NonZeroUsize;
use std::os::unix::net::UnixStream;
use std::sync::Arc;

use tenure_channel::{Closed, Trust};
use tenure_scripts::{Compiler, CompilerPool};
use tenure_types::Clock;
use tokio::runtime::Builder;

use crate::budget::Limits;
use crate::client::ClientIds;
use crate::clocks::Clocks;
use crate::messages::{Order, Passed, Start};
use crate::node::Node;
use crate::process::{HELPERS_MAX, PluginHostFactory, Prepared, Process, Seeds};
use crate::remote::{LogLink, RemoteSnapshots};
use crate::snapshots::ReadSnapshot;
use crate::tenant::Tenant;

/// Parts of a tenant's process that don't come from its node.
#[derive(Clone)]
pub struct Parts {
    /// Clocks of the machine.
    pub clock: Arc<dyn Clock>,
    /// Reader of snapshots. `None`: all data is read from the log.
    pub read_snapshot: Option<ReadSnapshot>,
    /// Compiler of scripts. `None`: processes that the node starts.
    pub compiler: Option<Arc<dyn Compiler>>,
    /// Source of the compiler of plugins.
    pub plugin_host: PluginHostFactory,
    /// Enters the sandbox. Called before anything of the tenant has arrived. After it, the process only gets file descriptors from its node.
    pub confine: Option<Arc<dyn Fn() -> io::Result<()> + Send + Sync>>,
}

/// Returns a number of threads that a tenant and its compilers never reach: besides helpers, those of the allocator, the plugins and the
/// compilers.
pub const fn threads_max(workers: NonZeroUsize) -> usize {
    32 + workers.get() * (HELPERS_MAX + 16)
}

/// Runs a tenant until its node closes the socket, or ends. The caller should then end the process.
pub fn run(socket: UnixStream, parts: Parts) -> Result<(), Closed> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let (notices, mut orders) = tenure_channel::open(socket, Trust::Full);
    let node = Node::new(Arc::new(move |notice| notices.send(notice)));
    let ended = runtime.block_on(async move {
        let Order::Start(start) = orders.next().await? else {
            return Err(Closed::Invalid);
        };
        let (id, process) = (start.tenant, process(*start, parts, &node)?);
        let (watched, clock) = (Arc::clone(&node), Arc::clone(&process.clock));
        tokio::spawn(async move { watched.users_lease.watch_copy(&clock).await });
        let tenant = Tenant::new(id, process, node);
        loop {
            tenant.execute(orders.next().await?);
        }
    });
    match ended {
        Err(Closed::ByPeer) => Ok(()),
        ended => ended,
    }
}

fn process(start: Start, parts: Parts, node: &Arc<Node>) -> io::Result<Process> {
    let prepare = |socket: Passed<_>| {
        let socket = socket.take().ok_or_else(|| io::Error::other("too many open files"))?;
        Prepared::new(LogLink::new(socket, node))
    };
    let workers = start.logs.into_iter().map(prepare).collect::<io::Result<_>>()?;
    parts.confine.map_or(Ok(()), |confine| confine())?;
    let snapshots = |read| {
        let node = Arc::clone(node);
        Arc::new(RemoteSnapshots { node, read }) as _
    };
    Ok(Process {
        clock: Clocks::after(start.jumps, parts.clock),
        workers,
        snapshots: parts.read_snapshot.map(snapshots),
        compiler: (parts.compiler).unwrap_or_else(|| Arc::new(CompilerPool::new(Arc::clone(node) as _))),
        plugin_host: parts.plugin_host,
        limits: Limits::new(&start.settings, crate::layout::limit(start.excess_bytes_max)),
        seeds: Seeds::new(start.seed),
        client_ids: Arc::new(ClientIds::new()),
        settings: start.settings,
    })
}
