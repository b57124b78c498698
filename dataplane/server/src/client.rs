//! Connected client as other parts of the server see it: CLIENT LIST, CLIENT KILL, released replies, a shard that
//! changes its role.
//! They leave messages here and wake the connection. Only the connection itself uses its socket.

mod inbox;
mod memory;
mod monitors;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::task::Waker;
use std::time::Duration;

use tenure_engine::DatabaseNumber;
use tenure_types::BootTime;

use self::inbox::Inbox;
pub(crate) use self::inbox::{LINK_UNREAD_BYTES_MAX, Push, UNREAD_BYTES_MAX};
pub(crate) use self::memory::replies_bytes_max;
pub(crate) use self::monitors::{MONITORS_MAX, MonitorLine};
use crate::budget::{Budget, Connected};
use crate::command_name::CommandName;

/// Connected client.
#[derive(Debug)]
pub(crate) struct Client {
    pub(crate) id: u64,
    pub(crate) address: SocketAddr,
    pub(crate) local_address: SocketAddr,
    /// Whether it came by the stable address of its cluster, which leads to the primary.
    pub(crate) is_forwarded: Cell<bool>,
    pub(crate) since: BootTime,
    /// Time of its latest requests.
    pub(crate) last_active: Cell<BootTime>,
    /// Time since which its first held reply or its next request waits for the log. `None` if neither waits.
    pub(crate) held_since: Cell<Option<BootTime>>,
    /// Bytes that it has sent.
    pub(crate) input_bytes: Cell<u64>,
    /// Bytes that were sent to it.
    pub(crate) output_bytes: Cell<u64>,
    /// Number of commands that have run for it.
    pub(crate) commands: Cell<u64>,
    /// Further properties for CLIENT LIST, written by the session.
    pub(crate) info: RefCell<ClientInfo>,
    /// Whether the client has not authenticated yet.
    is_unauthenticated: Cell<bool>,
    /// Whether it was closed to make space for others.
    ended_for_others: Cell<bool>,
    /// Memory of its connection, as last reported to [`Clients::account`].
    memory_bytes: Cell<usize>,
    inbox: RefCell<Inbox>,
    end: Cell<Option<End>>,
    waker: RefCell<Option<Waker>>,
}

/// Properties of a client that other connections can see.
#[derive(Debug, Clone, Default)]
pub(crate) struct ClientInfo {
    /// Name of the connection, set by CLIENT SETNAME.
    pub(crate) name: Box<[u8]>,
    /// Name of the client library, set by CLIENT SETINFO like its version.
    pub(crate) library_name: Box<[u8]>,
    pub(crate) library_version: Box<[u8]>,
    /// Authenticated user. `None` before authentication.
    pub(crate) user: Option<String>,
    pub(crate) resp3: bool,
    pub(crate) readonly: bool,
    pub(crate) database: DatabaseNumber,
    /// Whether it has sent CLIENT CAPA REDIRECT.
    pub(crate) follows_redirects: bool,
    /// Whether it has sent MONITOR.
    pub(crate) is_monitor: bool,
    /// Whether it waits for keys, or for the end of a pause.
    pub(crate) is_blocked: bool,
    /// Number of commands queued since MULTI. `None` outside of a transaction.
    pub(crate) queued: Option<usize>,
    pub(crate) watched: usize,
    /// Numbers of subscribed channels, patterns and shard channels.
    pub(crate) subscriptions: [u32; 3],
    /// Whether this is the link of another replica.
    pub(crate) is_link: bool,
    /// Full name of the latest command.
    pub(crate) command: CommandName,
    pub(crate) input_bytes: usize,
    pub(crate) output_bytes: usize,
}

/// Reason why the server closes a connection, ordered by ascending priority.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub(crate) enum End {
    /// The client came by the stable address of its cluster, and this replica is no longer the primary. Pending replies are sent first.
    #[error("the primary has changed")]
    PrimaryChanged,
    /// The node stops. Pending replies are sent first.
    #[error("the node stops")]
    Stopping,
    /// CLIENT KILL by another client. A client that kills itself receives the reply first, see
    /// [`crate::session::Then::Close`].
    #[error("another client has sent CLIENT KILL")]
    Killed,
    /// The client reads pushes more slowly than they arrive.
    #[error("the client has too many unread messages")]
    PushesUnread,
    /// The messages of one request could not be delivered in time, so the client may have missed some.
    #[error("messages take too long to deliver")]
    DeliveryTooSlow,
    /// The client has stopped reading an RDB file.
    #[error("the client stopped reading")]
    ExportUnread,
    /// The connections together use too much memory, and this one uses the most.
    #[error("connections exceed 'maxmemory-clients'")]
    KeepsMostMemory,
    /// The client didn't authenticate in time, or others need its place.
    #[error("the client did not log in")]
    NoLogin,
    /// Held replies waited too long for the log. The outcome of their writes is unknown.
    #[error("the log did not answer in time")]
    RepliesOverdue,
    /// A command panicked while it changed data. Held replies may never be committed.
    #[error("the shard has stopped")]
    ShardBroke,
}

impl Client {
    pub(crate) fn new(id: u64, address: SocketAddr, local_address: SocketAddr, now: BootTime) -> Rc<Self> {
        Rc::new(Self {
            id,
            address,
            local_address,
            is_forwarded: Cell::new(false),
            since: now,
            last_active: Cell::new(now),
            held_since: Cell::new(None),
            input_bytes: Cell::new(0),
            output_bytes: Cell::new(0),
            commands: Cell::new(0),
            info: RefCell::default(),
            is_unauthenticated: Cell::new(false),
            ended_for_others: Cell::new(false),
            memory_bytes: Cell::new(0),
            inbox: RefCell::default(),
            end: Cell::new(None),
            waker: RefCell::new(None),
        })
    }

    /// Sets the waker that [`Client::wake`] uses.
    pub(crate) fn set_waker(&self, waker: &Waker) {
        let mut slot = self.waker.borrow_mut();
        if !slot.as_ref().is_some_and(|present| present.will_wake(waker)) {
            *slot = Some(waker.clone());
        }
    }

    /// Wakes the connection.
    pub(crate) fn wake(&self) {
        if let Some(waker) = self.waker.borrow().as_ref() {
            waker.wake_by_ref();
        }
    }

    /// Closes the connection. The reason with the highest priority counts: after some reasons, replies must not be sent
    /// any more.
    pub(crate) fn end(&self, reason: End) {
        if self.end.get() < Some(reason) {
            self.end.set(Some(reason));
            self.wake();
        }
    }

    /// Returns the reason if the connection must end.
    pub(crate) fn must_end(&self) -> Option<End> {
        self.end.get()
    }
}

/// Generator of IDs for the connections of a process.
#[derive(Debug)]
pub(crate) struct ClientIds(AtomicU64);

impl ClientIds {
    pub(crate) const fn new() -> Self {
        Self(AtomicU64::new(1))
    }

    /// Returns an ID that no connection of this process has had.
    pub(crate) fn next(&self) -> u64 {
        self.0.fetch_add(1, Ordering::Relaxed)
    }
}

/// Timeout for authentication. Clients authenticate as soon as they connect.
pub(crate) const LOGIN_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum number of unauthenticated clients from one address. One more closes the oldest of them.
const UNAUTHENTICATED_MAX: usize = 256;

/// Maximum number of clients that are being closed to make space. Until they have ended, the number of connections
/// exceeds its limit by as many.
const ENDING_MAX: usize = 8;

/// Connections of one replica.
#[derive(Debug)]
pub(crate) struct Clients {
    all: RefCell<BTreeMap<u64, Rc<Client>>>,
    /// Unauthenticated clients by address. They are closed first when connections or memory run short.
    unauthenticated: RefCell<BTreeSet<(IpAddr, u64)>>,
    /// Number of clients that were closed to make space and haven't ended yet.
    ending: Cell<usize>,
    /// Sum of the memory of the clients, in bytes.
    memory_bytes: Cell<usize>,
    /// Memory of the messages that they share, in bytes.
    shared_bytes: Arc<AtomicUsize>,
    /// IDs of the clients that were closed for their memory and haven't ended yet.
    shedding: RefCell<BTreeSet<u64>>,
    budget: Rc<Budget>,
    /// Clients that wait until unread replies to others leave enough memory for their own.
    awaiting_memory: RefCell<Vec<Rc<Client>>>,
    monitors: RefCell<Vec<Rc<Client>>>,
}

impl Clients {
    pub(crate) fn new(budget: Rc<Budget>) -> Self {
        Self {
            all: RefCell::default(),
            unauthenticated: RefCell::default(),
            ending: Cell::new(0),
            memory_bytes: Cell::new(0),
            shared_bytes: Arc::default(),
            shedding: RefCell::default(),
            budget,
            awaiting_memory: RefCell::default(),
            monitors: RefCell::default(),
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.all.borrow().len()
    }

    /// Adds a connection, within `connections_max` of this replica and the tenant's share of the node. At these limits,
    /// the oldest unauthenticated client is closed to make space. `None` if there is no such client.
    pub(crate) fn connect(&self, connections: usize, connections_max: usize) -> Option<Connected> {
        let connected = self.budget.connect().filter(|_| connections < connections_max);
        connected.or_else(|| {
            let oldest = self.oldest_unauthenticated()?;
            self.end_unauthenticated(&oldest);
            // Exceeds the limit by one until that client has ended.
            Some(self.budget.connect_anyway())
        })
    }

    /// Whether new connections have to wait until closed clients have ended.
    pub(crate) fn awaits_ended_clients(&self) -> bool {
        self.ending.get() >= ENDING_MAX
    }

    fn end_unauthenticated(&self, client: &Client) {
        if client.must_end().is_none() {
            client.end(End::NoLogin);
            client.ended_for_others.set(true);
            self.ending.set(self.ending.get() + 1);
        }
    }

    fn oldest_unauthenticated(&self) -> Option<Rc<Client>> {
        let (all, unauthenticated) = (self.all.borrow(), self.unauthenticated.borrow());
        let unauthenticated = unauthenticated.iter().filter_map(|(_, id)| all.get(id));
        let staying = unauthenticated.filter(|client| client.must_end().is_none());
        staying.min_by_key(|client| client.id).cloned()
    }

    pub(crate) fn add(&self, client: &Rc<Client>, has_logged_in: bool) {
        self.all.borrow_mut().insert(client.id, Rc::clone(client));
        if has_logged_in {
            return;
        }
        client.is_unauthenticated.set(true);
        let origin = origin(client.address.ip());
        let mut unauthenticated = self.unauthenticated.borrow_mut();
        unauthenticated.insert((origin, client.id));
        let of_origin = (origin, 0)..=(origin, u64::MAX);
        if unauthenticated.range(of_origin.clone()).count() > UNAUTHENTICATED_MAX
            && let Some(oldest) = unauthenticated.range(of_origin).next().copied()
        {
            unauthenticated.remove(&oldest);
            if let Some(oldest) = self.all.borrow().get(&oldest.1) {
                self.end_unauthenticated(oldest);
            }
        }
    }

    /// Marks a client as authenticated.
    pub(crate) fn note_login(&self, client: &Client) {
        if client.is_unauthenticated.replace(false) {
            let key = (origin(client.address.ip()), client.id);
            self.unauthenticated.borrow_mut().remove(&key);
        }
    }

    /// Closes clients that didn't authenticate in time. Returns whether there are unauthenticated clients.
    pub(crate) fn end_overdue_logins(&self, now: BootTime) -> bool {
        let (all, unauthenticated) = (self.all.borrow(), self.unauthenticated.borrow());
        for client in unauthenticated.iter().filter_map(|(_, id)| all.get(id)) {
            if now.elapsed_since(client.since) > LOGIN_TIMEOUT {
                self.end_unauthenticated(client);
            }
        }
        !unauthenticated.is_empty()
    }

    pub(crate) fn remove(&self, id: u64) {
        let removed = self.all.borrow_mut().remove(&id);
        if let Some(client) = removed {
            self.note_login(&client);
            self.remove_monitor(&client);
            self.set_memory(&client, 0);
            if self.shedding.borrow_mut().remove(&id) {
                self.wake_awaiting_memory();
            }
            if client.ended_for_others.take() {
                self.ending.set(self.ending.get().saturating_sub(1));
            }
        }
    }

    /// Returns all clients, ordered by ID.
    pub(crate) fn list(&self) -> Vec<Rc<Client>> {
        self.all.borrow().values().cloned().collect()
    }

    pub(crate) fn end_all(&self, reason: End) {
        self.list().iter().for_each(|client| client.end(reason));
    }
}

/// Returns the address by which unauthenticated clients are counted. For IPv6 it is the /64 network, because a host can
/// use all of it.
fn origin(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V4(address) => IpAddr::V4(address),
        IpAddr::V6(address) => {
            let [a, b, c, d, ..] = address.segments();
            IpAddr::V6(Ipv6Addr::new(a, b, c, d, 0, 0, 0, 0))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::budget::Pools;

    const PLENTY: usize = usize::MAX / 16;

    fn client(id: u64, address: &str) -> Rc<Client> {
        let address = SocketAddr::new(address.parse().unwrap(), 5000);
        Client::new(id, address, address, BootTime::from_nanos(id))
    }

    fn clients(pools: &Pools) -> Clients {
        Clients::new(Budget::of(pools, tenure_types::TenantId::new(1)))
    }

    #[test]
    fn too_many_unauthenticated_clients_from_one_address_close_the_oldest() {
        let clients = clients(&Pools::for_tests());
        let other = client(1, "10.0.0.2");
        clients.add(&other, false);
        let count = UNAUTHENTICATED_MAX as u64;
        // A host can have many IPv6 addresses.
        let all: Vec<_> = (2..=count + 2).map(|id| client(id, &format!("fd00::{id:x}"))).collect();
        let (newest, before) = all.split_last().unwrap();
        before.iter().for_each(|client| clients.add(client, false));
        assert!(all.iter().all(|client| client.must_end().is_none()));
        clients.note_login(&all[0]);
        clients.add(newest, false);
        assert!(
            all.iter().all(|client| client.must_end().is_none()),
            "one has authenticated"
        );
        clients.add(&client(count + 9, "fd00::1"), false);
        assert_eq!((all[0].must_end(), all[1].must_end()), (None, Some(End::NoLogin)));
        assert_eq!(other.must_end(), None);
    }

    #[test]
    fn unauthenticated_clients_are_closed_before_authenticated_ones() {
        let clients = clients(&Pools::with(PLENTY, 1000 << 10));
        let (authenticated, unauthenticated) = (client(1, "10.0.0.1"), client(2, "10.0.0.1"));
        clients.add(&authenticated, true);
        clients.add(&unauthenticated, false);
        clients.account(&unauthenticated, 10, PLENTY);
        clients.account(&authenticated, 900 << 10, PLENTY);
        assert_eq!(
            (authenticated.must_end(), unauthenticated.must_end()),
            (None, Some(End::KeepsMostMemory))
        );
        clients.remove(unauthenticated.id);
        let unauthenticated = client(3, "10.0.0.1");
        clients.add(&unauthenticated, false);
        assert!(clients.connect(2, 2).is_some());
        assert_eq!(
            (authenticated.must_end(), unauthenticated.must_end()),
            (None, Some(End::NoLogin))
        );
        clients.remove(unauthenticated.id);
        assert!(clients.connect(2, 2).is_none());
    }

    #[test]
    fn clients_that_do_not_authenticate_in_time_are_closed() {
        let clients = clients(&Pools::for_tests());
        let (authenticated, unauthenticated) = (client(1, "10.0.0.1"), client(2, "10.0.0.1"));
        clients.add(&authenticated, true);
        clients.add(&unauthenticated, false);
        let soon = BootTime::from_nanos(2).saturating_add(LOGIN_TIMEOUT);
        assert!(clients.end_overdue_logins(soon) && unauthenticated.must_end().is_none());
        clients.end_overdue_logins(soon.saturating_add(Duration::from_nanos(1)));
        assert_eq!(
            (authenticated.must_end(), unauthenticated.must_end()),
            (None, Some(End::NoLogin))
        );
    }
}
