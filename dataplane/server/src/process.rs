//! Process of a node: its settings, its resources, and its ways to the log, the object store and child processes.

use std::collections::HashMap;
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
use tenure_tenant::process::{Clocks, Seeds};
use tenure_types::{StreamId, TenantId};
use tokio::runtime::Handle;
use tokio::time::sleep;

use crate::local_ports::LocalPorts;

/// Maximum interval between looks at a child that was killed.
const END_INTERVAL_MAX: Duration = Duration::from_millis(20);

/// Starter of child processes.
pub trait Launcher: Send + Sync {
    /// Starts a program for a tenant. It gets nothing but this socket, and ends with the node. Is always called on one thread, which lasts as
    /// long as the node. May block for a moment.
    fn launch(&self, program: Program, tenant: TenantId, socket: UnixStream) -> io::Result<Arc<dyn Child>>;

    /// Returns the memory that the machine or pod has left, in bytes.
    fn available_bytes(&self) -> u64 {
        u64::MAX
    }

    /// Returns the memory of all TCP sockets of the machine.
    fn socket_memory(&self) -> SocketMemory {
        SocketMemory::default()
    }

    /// Returns the bytes that wait in each TCP socket, in both directions, by its inode. Blocks for some microseconds for each socket.
    fn queued_bytes(&self) -> HashMap<u64, u64> {
        HashMap::new()
    }
}

/// Memory of all TCP sockets of a machine.
#[derive(Debug, Clone, Copy, Default)]
pub struct SocketMemory {
    /// Memory that they hold.
    pub used_bytes: u64,
    /// Threshold above which the kernel lets large buffers grow no further: the second value of `net.ipv4.tcp_mem`.
    pub pressure_bytes: u64,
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
    /// Returns its use of the machine. 0 where that is unknown, or for a compiler that the usage of its tenant includes.
    fn usage(&self) -> Usage {
        Usage::default()
    }

    /// Has the kernel hold these bounds, as far as it can.
    fn bound(&self, _bounds: Bounds) -> io::Result<()> {
        Ok(())
    }

    /// Whether nothing of it runs any more once it has [ended](Self::end).
    fn can_be_killed(&self) -> bool {
        false
    }

    /// Kills the process unless it has ended. Returns `None` until it has freed its memory. Fails with [`io::ErrorKind::OutOfMemory`] if it
    /// was a tenant that the kernel is known to have killed for its memory.
    fn end(&self) -> io::Result<Option<ExitStatus>>;
}

/// Use of the machine by a process.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Usage {
    /// Memory that it holds, without the pages of files.
    pub memory_bytes: u64,
    /// Number of its threads.
    pub threads: usize,
}

/// Bounds of a tenant's process and its compilers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Bounds {
    /// Memory that is reserved for its replicas that are awake, or was a moment ago.
    pub reserved_bytes: u64,
    /// Memory beyond which it is ended.
    pub memory_bytes_max: u64,
    /// Maximum number of threads.
    pub threads_max: usize,
}

/// Memory for the processes of tenants.
#[derive(Debug, Clone, Copy)]
pub struct Memory {
    /// Memory that a tenant may hold besides twice its reservation.
    pub allowance_bytes: u64,
    /// Maximum memory of all tenants together. Above it, the one that is furthest beyond its reservation is ended.
    pub tenants_bytes_max: u64,
    /// Memory that the machine or pod has to keep free. Otherwise that tenant is ended, too, if it is at least so far beyond.
    pub spare_bytes: u64,
}

/// Launcher that runs tenants as threads of this process, and so isolates nothing. For a node of one person, and for tests.
pub struct InProcess(pub Parts);

/// Socket of a tenant that runs as threads.
struct Threads(UnixStream);

impl Launcher for InProcess {
    fn launch(&self, program: Program, _: TenantId, socket: UnixStream) -> io::Result<Arc<dyn Child>> {
        if program != Program::Tenant {
            return Err(io::ErrorKind::Unsupported.into());
        }
        let (threads, parts) = (Threads(socket.try_clone()?), self.0.clone());
        thread::Builder::new().spawn(|| tenure_tenant::run(socket, parts))?;
        Ok(Arc::new(threads))
    }
}

impl Child for Threads {
    fn end(&self) -> io::Result<Option<ExitStatus>> {
        self.0.shutdown(Shutdown::Both).map(|()| Some(ExitStatus::default()))
    }
}

/// Sends the newest snapshot of a stream to a socket, whose peer may be hostile.
pub type ServeSnapshot = Arc<dyn Fn(StreamId, UnixStream) -> BoxFuture<'static, ()> + Send + Sync>;

/// Services and resources of the node's process.
pub(crate) struct Process {
    pub(crate) settings: Settings,
    /// Time after which a tenant that is stuck is ended.
    pub(crate) end_after: Duration,
    pub(crate) memory: Memory,
    pub(crate) clock: Arc<Clocks>,
    pub(crate) log: Arc<dyn Log>,
    pub(crate) snapshots: Option<ServeSnapshot>,
    pub(crate) launcher: Arc<dyn Launcher>,
    /// Thread of the log's client for data.
    pub(crate) for_log: Handle,
    /// Thread that starts children, and reads snapshots for them.
    pub(crate) for_children: Handle,
    /// Thread that measures children, and ends them.
    pub(crate) for_watch: Handle,
    /// Threads that sign handshakes.
    pub(crate) for_signing: Handle,
    pub(crate) local_ports: Arc<LocalPorts>,
    /// Connections that have not logged in, on all ports and in all processes, by source address.
    pub(crate) lobby: Lobby,
    pub(crate) seeds: Seeds,
}

impl Process {
    pub(crate) async fn launch(
        &self,
        program: Program,
        tenant: TenantId,
        socket: UnixStream,
    ) -> io::Result<Arc<dyn Child>> {
        let launcher = Arc::clone(&self.launcher);
        (self
            .for_children
            .spawn(async move { launcher.launch(program, tenant, socket) }))
        .await?
    }

    /// Ends a child, and waits for that. Starts no thread, because the child may have left the machine none.
    pub(crate) async fn end(&self, child: Arc<dyn Child>) -> io::Result<ExitStatus> {
        let ending = async move {
            let mut pause = Duration::from_millis(1);
            loop {
                if let Some(status) = child.end()? {
                    return Ok(status);
                }
                sleep(pause).await;
                pause = END_INTERVAL_MAX.min(pause * 2);
            }
        };
        self.for_watch.spawn(ending).await?
    }

    /// Returns the interval between two ticks of the tenants.
    pub(crate) fn tick_interval(&self) -> Duration {
        self.settings.lease.as_duration() / 6
    }
}

impl fmt::Debug for Process {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Process").finish_non_exhaustive()
    }
}
