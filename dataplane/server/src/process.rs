//! Process of a node: its settings, its resources, and its ways to the log, the object store and child processes.

use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::process::ExitStatus;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io, thread};

use futures::future::BoxFuture;
use tenure_lobby::Lobby;
use tenure_log::Log;
use tenure_tenant::Parts;
use tenure_tenant::messages::Settings;
use tenure_tenant::process::{Clocks, Pools, Seeds};
use tenure_types::StreamId;
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;

/// Starter of child processes.
pub trait Launcher: Send + Sync {
    /// Starts a program, which gets nothing but this socket, and ends with the node. Is always called on one thread, which lasts as long as
    /// the node. May block for a moment.
    fn launch(&self, program: Program, socket: UnixStream) -> io::Result<Arc<dyn Child>>;
}

/// Program of a child process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Program {
    /// [`tenure_tenant::run`].
    Tenant,
    /// Compiler of the scripts of one tenant.
    Compiler {
        /// Limit of its memory.
        memory_bytes: u64,
    },
}

/// Child process.
pub trait Child: Send + Sync {
    /// Returns the memory that only this process holds, in bytes. 0 if that is unknown.
    fn memory_bytes(&self) -> u64;

    /// Kills the process unless it has ended, and blocks until it has freed its memory.
    fn end(&self) -> io::Result<ExitStatus>;
}

/// Launcher that runs tenants as threads of this process, and so isolates nothing. For a node of one person, and for tests.
pub struct InProcess(pub Parts);

/// Socket of a tenant that runs as threads.
struct Threads(UnixStream);

impl Launcher for InProcess {
    fn launch(&self, program: Program, socket: UnixStream) -> io::Result<Arc<dyn Child>> {
        if program != Program::Tenant {
            return Err(io::ErrorKind::Unsupported.into());
        }
        let (threads, parts) = (Threads(socket.try_clone()?), self.0.clone());
        thread::Builder::new().spawn(|| tenure_tenant::run(socket, parts))?;
        Ok(Arc::new(threads))
    }
}

impl Child for Threads {
    fn memory_bytes(&self) -> u64 {
        0
    }

    fn end(&self) -> io::Result<ExitStatus> {
        self.0.shutdown(Shutdown::Both).map(|()| ExitStatus::default())
    }
}

/// Sends the newest snapshot of a stream to a socket, whose peer may be hostile.
pub type ServeSnapshot = Arc<dyn Fn(StreamId, UnixStream) -> BoxFuture<'static, ()> + Send + Sync>;

/// Services and resources of the node's process.
pub(crate) struct Process {
    pub(crate) settings: Settings,
    /// Time after which a tenant that is stuck is ended.
    pub(crate) end_after: Duration,
    pub(crate) clock: Arc<Clocks>,
    pub(crate) log: Arc<dyn Log>,
    pub(crate) snapshots: Option<ServeSnapshot>,
    pub(crate) launcher: Arc<dyn Launcher>,
    /// Thread of the log's client for data.
    pub(crate) for_log: Handle,
    /// Thread that starts children, and reads snapshots for them.
    pub(crate) for_children: Handle,
    /// Forwarded connections.
    pub(crate) pools: Pools,
    /// Connections that have not logged in, on all ports and in all processes, by source address.
    pub(crate) lobby: Lobby,
    pub(crate) seeds: Seeds,
}

impl Process {
    pub(crate) async fn launch(&self, program: Program, socket: UnixStream) -> io::Result<Arc<dyn Child>> {
        let launcher = Arc::clone(&self.launcher);
        (self.for_children.spawn(async move { launcher.launch(program, socket) })).await?
    }

    /// Returns the interval between two ticks of the tenants.
    pub(crate) fn tick_interval(&self) -> Duration {
        self.settings.lease.as_duration() / 6
    }
}

/// Ends a child, and waits for that.
pub(crate) async fn end(child: Arc<dyn Child>) -> io::Result<ExitStatus> {
    spawn_blocking(move || child.end()).await?
}

impl fmt::Debug for Process {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Process").finish_non_exhaustive()
    }
}
