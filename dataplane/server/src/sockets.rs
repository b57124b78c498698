//! Sockets of tenants, as the kernel sees them. Their buffers share one limit with all others of the machine, `net.ipv4.tcp_mem`. At that
//! limit the kernel drops packets, and every connection stalls, also those of the log.
//! Guarantees that no tenant keeps the machine there: before it is reached, the fullest connections of the tenants that hold most are reset.
//! The node keeps a handle of each socket for that, also of one that a tenant has closed with unsent data.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::net::{Shutdown, TcpStream};
use std::os::fd::BorrowedFd;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tenure_types::TenantId;
use tokio::time::{Instant, sleep};
use tracing::warn;

use crate::pool::{Pool, Share};
use crate::process::{Launcher, SocketMemory};

/// Interval between looks at the memory of all sockets together.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);

/// Interval between measurements of each socket, while closed ones are kept.
const MEASURE_INTERVAL: Duration = Duration::from_secs(1);

/// Ratio of the kernel's threshold of pressure to the memory that a tenant's sockets can always hold.
const GUARANTEED_DIVISOR: u64 = 16;

/// Ratio of the files for clients to the spare ones of each kind, and the maximum number of those.
const SPARE_DIVISOR: usize = 32;
const SPARE_FILES_MAX: usize = 1024;

/// Sockets of all tenants of a node.
#[derive(Debug)]
pub(crate) struct Sockets {
    /// Files of the node for them.
    pub(crate) files: Arc<Pool>,
    /// Files for clients that only get an error, and for heartbeats. Without these, all clients of their node are closed.
    spare_files: [Arc<Pool>; 2],
    connections: Mutex<BTreeMap<u64, Connection>>,
    next_id: AtomicU64,
    /// Whether closed sockets are kept. Those that are dropped count for nobody, and may hold half of the threshold together.
    keeps_closed: AtomicBool,
    /// Number of connections that were reset.
    pub(crate) resets: AtomicU64,
}

#[derive(Debug)]
struct Connection {
    files: Share,
    sockets: Arc<[TcpStream]>,
    is_closed: bool,
}

/// Connection of a tenant, which counts as closed when this is dropped.
#[derive(Debug)]
pub(crate) struct Watched {
    all: Arc<Sockets>,
    id: u64,
}

impl Sockets {
    pub(crate) fn new(files: Arc<Pool>) -> Arc<Self> {
        Arc::new(Self {
            spare_files: [(); 2].map(|()| files.resized(|max| (max / SPARE_DIVISOR).min(SPARE_FILES_MAX))),
            files,
            connections: Mutex::default(),
            next_id: AtomicU64::new(0),
            keeps_closed: AtomicBool::new(false),
            resets: AtomicU64::new(0),
        })
    }

    /// Takes a file for a connection that a tenant gets even if it has used its share.
    pub(crate) fn take_spare(&self, tenant: TenantId, is_heartbeat: bool) -> Option<Share> {
        (self.spare_files[usize::from(is_heartbeat)].take(tenant, 1)).or_else(|| self.files.take(tenant, 1))
    }

    /// Watches the sockets of one connection. `files` has to cover a further handle of each.
    pub(crate) fn watch(self: &Arc<Self>, files: Share, sockets: &[BorrowedFd<'_>]) -> io::Result<Watched> {
        let sockets = sockets
            .iter()
            .map(|socket| socket.try_clone_to_owned().map(TcpStream::from));
        let connection = Connection {
            files,
            sockets: sockets.collect::<io::Result<_>>()?,
            is_closed: false,
        };
        let (all, id) = (Arc::clone(self), self.next_id.fetch_add(1, Ordering::Relaxed));
        self.lock().insert(id, connection);
        Ok(Watched { all, id })
    }

    /// Keeps the machine below its limit. Blocks its thread while it measures. Never returns.
    pub(crate) async fn run(&self, machine: &dyn Launcher) {
        let mut due = Instant::now();
        loop {
            let SocketMemory {
                used_bytes,
                pressure_bytes,
            } = machine.socket_memory();
            let keeps_closed = used_bytes > pressure_bytes / 2;
            let has_kept = self.keeps_closed.swap(keeps_closed, Ordering::Relaxed);
            // The kernel ends the pressure at three quarters of the threshold, and its limit is at one and a half.
            let is_short = used_bytes > pressure_bytes.saturating_add(pressure_bytes / 8);
            if is_short || keeps_closed && due <= Instant::now() {
                let excess_bytes = if is_short {
                    used_bytes - pressure_bytes / 4 * 3
                } else {
                    0
                };
                self.relieve(machine, excess_bytes, pressure_bytes / GUARANTEED_DIVISOR);
                due = Instant::now() + MEASURE_INTERVAL;
            } else if has_kept && !keeps_closed {
                self.lock().retain(|_, connection| !connection.is_closed);
            }
            sleep(LOOK_INTERVAL).await;
        }
    }

    /// Drops the closed connections that are empty, and resets others until this much is free.
    fn relieve(&self, machine: &dyn Launcher, mut excess_bytes: u64, guaranteed_bytes: u64) {
        let listed = |(id, one): (&u64, &Connection)| {
            let entry = || (*id, one.files.tenant(), Arc::clone(&one.sockets), one.is_closed);
            (excess_bytes > 0 || one.is_closed).then(entry)
        };
        let connections = Vec::from_iter(self.lock().iter().filter_map(listed));
        if connections.is_empty() {
            return;
        }
        // For each tenant: its bytes, and its connections with the fullest one last.
        let (queued, mut tenants) = (machine.queued_bytes(), HashMap::<TenantId, (u64, Vec<_>)>::new());
        for (id, tenant, sockets, is_closed) in connections {
            let inodes = sockets
                .iter()
                .filter_map(|socket| Some(rustix::fs::fstat(socket).ok()?.st_ino));
            let bytes: u64 = inodes.filter_map(|inode| queued.get(&inode)).sum();
            if bytes > 0 {
                let (sum, all) = tenants.entry(tenant).or_default();
                *sum += bytes;
                all.push((bytes, sockets));
            } else if is_closed {
                self.lock().remove(&id);
            }
        }
        tenants.retain(|_, (sum, _)| *sum > guaranteed_bytes);
        (tenants.values_mut()).for_each(|(_, all)| all.sort_unstable_by_key(|(bytes, _)| *bytes));
        let mut counts = BTreeMap::<TenantId, u64>::new();
        while let Some((tenant, (sum, all))) = tenants.iter_mut().max_by_key(|(_, (sum, _))| *sum)
            && excess_bytes > 0
            && *sum > guaranteed_bytes
            && let Some((bytes, sockets)) = all.pop()
        {
            reset(&sockets);
            (*sum, excess_bytes) = (*sum - bytes, excess_bytes.saturating_sub(bytes));
            *counts.entry(*tenant).or_default() += 1;
        }
        for (tenant, connections) in counts {
            self.resets.fetch_add(connections, Ordering::Relaxed);
            warn!(%tenant, connections, "the machine lacks memory for sockets: reset the connections with the most unread data");
        }
    }

    /// Locks the connections. A panic can't leave them half changed.
    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Connection>> {
        self.connections.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Watched {
    /// Ends the connection in both directions, whoever else has its sockets.
    pub(crate) fn shut_down(&self) {
        shut_down(&self.sockets(), Shutdown::Both);
    }

    /// Ends the connection with a reset, which frees its memory and its local port at once.
    pub(crate) fn reset(&self) {
        reset(&self.sockets());
    }

    fn sockets(&self) -> Arc<[TcpStream]> {
        (self.all.lock().get(&self.id)).map_or_else(Arc::default, |one| Arc::clone(&one.sockets))
    }
}

impl Drop for Watched {
    fn drop(&mut self) {
        let removed = self.all.lock().remove(&self.id);
        if let Some(connection) = removed.filter(|_| self.all.keeps_closed.load(Ordering::Relaxed)) {
            shut_down(&connection.sockets, Shutdown::Write);
            let is_closed = true;
            self.all.lock().insert(
                self.id,
                Connection {
                    is_closed,
                    ..connection
                },
            );
        }
    }
}

/// Fails silently if the peer is gone, like [`reset`].
fn shut_down(sockets: &[TcpStream], how: Shutdown) {
    sockets.iter().for_each(|socket| drop(socket.shutdown(how)));
}

fn reset(sockets: &[TcpStream]) {
    sockets
        .iter()
        .for_each(|socket| _ = rustix::net::connect_unspec(socket));
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::net::TcpListener;
    use std::os::fd::AsFd;
    use std::os::unix::net::UnixStream;

    use super::*;
    use crate::{Child, Program};

    /// Bytes in each socket, by inode.
    #[derive(Default)]
    struct Machine(HashMap<u64, u64>);

    impl Launcher for Machine {
        fn launch(&self, _: Program, _: TenantId, _: UnixStream) -> io::Result<Arc<dyn Child>> {
            unreachable!()
        }

        fn queued_bytes(&self) -> HashMap<u64, u64> {
            self.0.clone()
        }
    }

    #[test]
    fn the_fullest_connections_of_the_largest_tenant_are_reset_first_also_if_it_has_closed_them() {
        let (sockets, mut machine) = (Sockets::new(Pool::new(100, 0)), Machine::default());
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        // The second tenant has the fullest connection, but less in all.
        let connections = [(1, 30), (1, 50), (1, 40), (1, 0), (2, 60)].map(|(tenant, bytes)| {
            let client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
            let socket = listener.accept().unwrap().0;
            (machine.0).insert(rustix::fs::fstat(&socket).unwrap().st_ino, bytes);
            let files = sockets.files.take(TenantId::new(tenant), 1).unwrap();
            (sockets.watch(files, &[socket.as_fd()]).unwrap(), socket, client)
        });
        let is_open = |(_, socket, _): &(_, TcpStream, _)| (&*socket).write(b"x").is_ok();
        sockets.relieve(&machine, 50, 0);
        assert_eq!(connections.each_ref().map(is_open), [true, false, true, true, true]);

        machine.0.retain(|_, bytes| *bytes != 50);
        sockets.keeps_closed.store(true, Ordering::Relaxed);
        let clients = connections.map(|(watched, socket, client)| {
            drop(watched);
            (socket, client)
        });
        sockets.relieve(&machine, u64::MAX, 60);
        let is_reset = clients.each_ref().map(|(socket, _)| socket.peer_addr().is_err());
        assert_eq!(is_reset, [false, true, true, false, false], "60 bytes are guaranteed");
        assert_eq!(sockets.lock().len(), 3, "the empty ones are dropped");
    }
}
