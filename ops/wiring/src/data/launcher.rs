//! Starts the children of a data node, and has the kernel bound them: by a cgroup for each tenant if the node has one, and by resource limits.
//! Guarantees that a child is in its cgroup before it gets anything from a tenant. If the kernel has to end a process for lack of memory, it
//! chooses as the node would. Leaves to the node the size of the bounds, and the watch on what the kernel doesn't bound.

use std::collections::{BTreeMap, HashMap};
use std::num::NonZeroUsize;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::ExitStatusExt;
use std::process::{self, Command, ExitStatus};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::{env, fs, io};

use rustix::process::{Pid, Resource, Rlimit, Signal, getrlimit, prlimit};
use tenure_server::{Bounds, Child, Launcher, Memory, Program, Usage};
use tenure_types::{Protection, TenantId};
use tokio::task::JoinHandle;
use tracing::info;

use super::config::Config;
use super::output;
use crate::cgroups::Cgroup;
use crate::children::{self, Children, Watched};
use crate::logging::{FILTER_VARIABLE, LogFormat};
use crate::memory::{self, Limit};

/// Address space for stacks, the tables of plugins, and what the allocator maps ahead, in bytes.
const UNTOUCHED_BYTES: u64 = 1 << 30;

/// Memory of the kernel for an empty socket, in bytes. It is charged to the node, which has made the socket.
const SOCKET_BYTES: u64 = 4 << 10;

/// Starter of the children of a data node.
pub(super) struct Processes {
    children: Children,
    arguments: Vec<String>,
    log_format: LogFormat,
    workers: NonZeroUsize,
    /// Memory that all tenants share, as the kernel sees it.
    all_bytes: u64,
    limit: Option<Limit>,
    /// Cgroup of the newest process of each tenant.
    cgroups: Mutex<BTreeMap<TenantId, Weak<Cgroup>>>,
    /// Parent of those.
    tenants: Option<Cgroup>,
}

struct Running {
    /// `None` once it has ended, after which another process can have its id.
    alive: Mutex<Option<Alive>>,
    watched: Arc<Watched>,
    /// Copies its log lines.
    output: Option<JoinHandle<()>>,
    program: Program,
    workers: NonZeroUsize,
    all_bytes: u64,
}

struct Alive {
    child: process::Child,
    cgroup: Option<Arc<Cgroup>>,
    /// Highest limit of its memory so far.
    highest_bytes: u64,
}

impl Processes {
    /// Takes over the cgroup of the node, if it was given one. Also returns the protection that tenants get.
    pub(super) fn new(config: &Config, memory: Memory, children: Children) -> (Self, Protection) {
        let take = || {
            let tenants = Cgroup::for_tenants()?;
            // A little more than the node's watch allows, which says why it ends a tenant.
            tenants.limit_memory(memory.tenants_bytes_max + memory.spare_bytes / 2)?;
            io::Result::Ok(tenants)
        };
        let tenants = config.cgroup.then(take).transpose();
        let protection = Protection {
            cgroup_version: tenants.iter().flatten().map(|tenants| tenants.version as u8).next(),
            cgroup_error: tenants.as_ref().err().map(io::Error::to_string),
        };
        info!(by = %protection, error = protection.cgroup_error, "tenants are bounded");
        let mut arguments = Vec::from_iter((config.log_format == LogFormat::Json).then(|| "--json".to_owned()));
        arguments.extend(config.mischief().map(|test| format!("--mischief={}", test.socket)));
        let processes = Self {
            children,
            arguments,
            log_format: config.log_format,
            workers: config.workers,
            all_bytes: protection
                .cgroup_version
                .map_or_else(memory::usable_bytes, |_| memory.tenants_bytes_max),
            limit: Limit::own(),
            cgroups: Mutex::default(),
            tenants: tenants.unwrap_or(None),
        };
        (processes, protection)
    }

    fn command(&self, program: Program, socket: UnixStream) -> Command {
        if let Program::Compiler { memory_bytes } = program {
            return children::command(&["script-compiler", &memory_bytes.to_string()], socket);
        }
        let mut command = children::command(&["tenant-process"], socket);
        let kept = [FILTER_VARIABLE, "RUST_BACKTRACE"].map(|name| Some((name, env::var_os(name)?)));
        command.args(&self.arguments).envs(kept.into_iter().flatten());
        // Each arena of jemalloc costs an idle tenant memory and a thread. Only workers allocate much.
        let (variable, options) = children::ALLOCATOR_OPTIONS;
        command.env(variable, format!("{options},narenas:{}", self.workers));
        command
    }

    /// Moves a child into a new cgroup, or a compiler into that of its tenant.
    fn place(&self, program: Program, tenant: TenantId, id: u32) -> io::Result<Option<Arc<Cgroup>>> {
        let (Some(tenants), mut all) = (&self.tenants, lock(&self.cgroups)) else {
            return Ok(None);
        };
        all.retain(|_, cgroup| cgroup.strong_count() > 0);
        let cgroup = match program {
            Program::Tenant => Arc::new(tenants.child(&format!("{}-{id}", tenant.get()))?),
            Program::Compiler { .. } => all
                .get(&tenant)
                .and_then(Weak::upgrade)
                .ok_or(io::ErrorKind::NotFound)?,
        };
        all.insert(tenant, Arc::downgrade(&cgroup));
        cgroup.add(id).map(|()| Some(cgroup))
    }
}

impl Launcher for Processes {
    fn launch(&self, program: Program, tenant: TenantId, socket: UnixStream) -> io::Result<Arc<dyn Child>> {
        let (mut command, mut output) = (self.command(program, socket), None);
        if program == Program::Tenant {
            let (own, theirs) = UnixStream::pair()?;
            own.set_nonblocking(true)?;
            let (own, name) = (
                tokio::net::UnixStream::from_std(own)?,
                format!("tenant-{}", tenant.get()),
            );
            output = Some(tokio::spawn(output::copy(own, self.log_format, name)));
            command.stderr(OwnedFd::from(theirs));
        }
        let mut child = command.spawn()?;
        let placed = self.place(program, tenant, child.id());
        let cgroup = placed.inspect_err(|_| drop(child.kill().and_then(|()| child.wait())))?;
        let label = if program == Program::Tenant {
            "worker"
        } else {
            "compiler"
        };
        Ok(Arc::new(Running {
            watched: self.children.watch(child.id(), label),
            alive: Mutex::new(Some(Alive {
                child,
                cgroup,
                highest_bytes: 0,
            })),
            output,
            program,
            workers: self.workers,
            all_bytes: self.all_bytes,
        }))
    }

    fn available_bytes(&self) -> u64 {
        memory::available_bytes(self.limit.as_ref())
    }

    fn socket_memory(&self) -> tenure_server::SocketMemory {
        super::tcp::memory()
    }

    fn queued_bytes(&self) -> HashMap<u64, u64> {
        super::tcp::queued_bytes()
    }
}

impl Child for Running {
    fn usage(&self) -> Usage {
        let (mut usage, Some(alive)) = (self.watched.usage(), &mut *lock(&self.alive)) else {
            return Usage::default();
        };
        if usage.memory_bytes == 0 && self.watched.is_zombie() {
            let _ = alive.child.kill();
        }
        let charged_bytes = alive.cgroup.as_ref().and_then(|cgroup| cgroup.memory_bytes());
        if self.program != Program::Tenant && charged_bytes.is_some() {
            return Usage::default();
        }
        // The size of this folder is the number of open files, and 0 before Linux 6.2.
        let files = fs::metadata(format!("/proc/{}/fd", alive.child.id())).map_or(0, |folder| folder.len());
        usage.memory_bytes = usage.memory_bytes.max(charged_bytes.unwrap_or(0)) + files * SOCKET_BYTES;
        usage
    }

    fn bound(&self, bounds: Bounds) -> io::Result<()> {
        let Some(Alive {
            child,
            cgroup,
            highest_bytes,
        }) = &mut *lock(&self.alive)
        else {
            return Ok(());
        };
        // The kernel adds this part of all memory to what a process holds. So it ends the one that is furthest beyond its reservation.
        let reserved = bounds.reserved_bytes / (self.all_bytes / 1000).max(1);
        // Some containers don't allow this.
        let _ = fs::write(
            format!("/proc/{}/oom_score_adj", child.id()),
            (1000 - reserved.min(900)).to_string(),
        );
        if let Some(cgroup) = cgroup {
            cgroup.limit_memory(bounds.memory_bytes_max)?;
            cgroup.limit_threads(bounds.threads_max)?;
        }
        // This limit counts address space, which each arena of the allocator keeps. Large blocks have a further one.
        *highest_bytes = bounds.memory_bytes_max.max(*highest_bytes);
        let mapped_bytes = highest_bytes.saturating_mul(self.workers.get() as u64 + 1);
        // A core file would keep the sockets of the process open for minutes.
        for (resource, max) in [
            (Resource::Core, 0),
            (Resource::Data, mapped_bytes.saturating_add(UNTOUCHED_BYTES)),
        ] {
            let Rlimit { current, maximum } = getrlimit(resource);
            let current = Some(current.map_or(max, |own| own.min(max)));
            prlimit(Some(Pid::from_child(child)), resource, Rlimit { current, maximum })?;
        }
        Ok(())
    }

    fn can_be_killed(&self) -> bool {
        true
    }

    fn end(&self) -> io::Result<Option<ExitStatus>> {
        let mut alive = lock(&self.alive);
        let child = &mut alive.as_mut().ok_or(io::ErrorKind::NotFound)?.child;
        child.kill()?;
        // Its last lines may say why it has ended. Until it is reaped, no other process gets its id.
        if self.output.as_ref().is_some_and(|output| !output.is_finished()) {
            return Ok(None);
        }
        let Some(status) = child.try_wait()? else {
            return Ok(None);
        };
        let cgroup = alive.take().and_then(|alive| alive.cgroup);
        drop(alive);
        let was_killed = self.program == Program::Tenant && status.signal() == Some(Signal::KILL.as_raw());
        match was_killed && cgroup.is_some_and(|cgroup| cgroup.has_run_out()) {
            true => Err(io::ErrorKind::OutOfMemory.into()),
            false => Ok(Some(status)),
        }
    }
}

fn lock<T>(state: &Mutex<T>) -> MutexGuard<'_, T> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}
