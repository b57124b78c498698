//! Connected client as other parts of the server see it: CLIENT LIST, CLIENT KILL, released replies, a shard that
//! changes its role.
//! They leave messages here and wake the connection. Only the connection itself uses its socket.

mod departure;
mod inbox;
mod line;
mod memory;
mod monitors;
mod quirks;
mod tracker;

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::task::Waker;
use std::time::Duration;

use tenure_engine::DatabaseNumber;
use tenure_ownership::Ticket;
use tenure_types::{BootTime, Selector, User};

pub(crate) use self::departure::{DRAIN_TIMEOUT, Departure, Involved, Notifications, QUIET};
use self::inbox::Inbox;
pub(crate) use self::inbox::{Push, UNREAD_BYTES_MAX, link_unread_bytes_max};
pub(crate) use self::memory::OUTPUT_BYTES_AHEAD;
pub(crate) use self::monitors::{MONITORS_MAX, MonitorLine};
pub(crate) use self::tracker::{PREFIX_BYTES, Tracker, TrackingMode};
use crate::budget::{Budget, Share};
use crate::command_name::CommandName;
use crate::forwarded::ForwarderId;
use crate::quota::Counted;

/// Connected client.
#[derive(Debug)]
pub(crate) struct Client {
    pub(crate) id: u64,
    pub(crate) address: SocketAddr,
    pub(crate) local_address: SocketAddr,
    pub(crate) endpoint: Cell<Endpoint>,
    /// Set if it came by a stable address of its cluster.
    pub(crate) via: OnceCell<Box<Via>>,
    /// State in a planned change.
    pub(crate) departure: Cell<Departure>,
    pub(crate) since: BootTime,
    /// Time of its latest requests.
    pub(crate) last_active: Cell<BootTime>,
    /// Time since which its first held reply or its next request waits for the log. `None` if neither waits.
    pub(crate) held_since: Cell<Option<BootTime>>,
    /// Newest turn that WAIT covers: that of its latest write, or of an uncommitted one that it has read. At first the newest one before it
    /// connected, because a library may have replaced the connection between a write and its WAIT.
    pub(crate) written: Cell<Ticket>,
    /// Bytes that it has sent.
    pub(crate) input_bytes: Cell<u64>,
    /// Bytes that were sent to it.
    pub(crate) output_bytes: Cell<u64>,
    /// Number of commands that have run for it.
    pub(crate) commands: Cell<u64>,
    /// Further properties for CLIENT LIST, written by the session.
    pub(crate) info: RefCell<ClientInfo>,
    /// Whether it has shown a certificate of one of the cluster's authorities.
    pub(crate) has_certificate: Cell<bool>,
    /// Number of its logins that have failed.
    pub(crate) failed_logins: Cell<u8>,
    /// Authenticated user. `None`: only AUTH, HELLO, QUIT and RESET are allowed.
    user: RefCell<Option<Arc<User>>>,
    /// Whether that user may do everything, so that no request needs a check.
    is_unrestricted: Cell<bool>,
    /// Whether it has logged in at some time. From then on its connection and its memory count for the tenant.
    is_admitted: Cell<bool>,
    has_had_user: Cell<bool>,
    /// Memory of its connection, as last reported to [`Clients::account`].
    memory_bytes: Cell<usize>,
    inbox: RefCell<Inbox>,
    end: Cell<Option<End>>,
    waker: RefCell<Option<Waker>>,
}

/// Kind of server that a client has connected to, which determines what it may expect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Endpoint {
    /// The URL, or the own address of a primary. The client reads no key from a replica, unless it has sent READONLY. Final.
    Primary,
    /// The own address of a replica. In a standalone cluster the client reads there. Followed by `Primary` when it writes after a promotion.
    Replica,
    /// The reader URL. The client reads in any role, and never writes. Final.
    Reader,
}

/// Path of a forwarded client.
#[derive(Debug)]
pub(crate) struct Via {
    pub(crate) forwarder: ForwarderId,
    /// `host:port` at which it can connect again. `None` if that is unknown.
    pub(crate) address: Option<Box<str>>,
}

/// Properties of a client that other connections can see.
#[derive(Debug, Clone, Default)]
pub(crate) struct ClientInfo {
    /// Name of the connection, set by CLIENT SETNAME.
    pub(crate) name: Box<[u8]>,
    /// Name of the client library, set by CLIENT SETINFO like its version.
    pub(crate) library_name: Box<[u8]>,
    pub(crate) library_version: Box<[u8]>,
    pub(crate) resp3: bool,
    pub(crate) readonly: bool,
    pub(crate) database: DatabaseNumber,
    /// Whether it has sent CLIENT CAPA REDIRECT.
    pub(crate) follows_redirects: bool,
    /// Set by CLIENT NO-EVICT ON.
    pub(crate) no_evict: bool,
    /// Set by CLIENT NO-TOUCH ON.
    pub(crate) no_touch: bool,
    /// Set by CLIENT MAINT_NOTIFICATIONS ON.
    pub(crate) notifications: Option<Notifications>,
    /// Set by CLIENT TRACKING ON.
    pub(crate) tracker: Option<Box<Tracker>>,
    /// Whether it has sent MONITOR.
    pub(crate) is_monitor: bool,
    /// Whether it waits for keys, for replicas, or for the end of a pause.
    pub(crate) is_blocked: bool,
    /// Number of commands queued since MULTI. `None` outside of a transaction.
    pub(crate) queued: Option<u32>,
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
    /// The client must reconnect before a planned change. It is served until all of its requests are answered, or one of them blocks.
    #[error("the client must connect again")]
    Leaving,
    /// The drain has timed out. No further request accesses data. Followed by `SentAway`, at once or after an open transaction has failed.
    #[error("the client must end its transaction")]
    Aborting,
    /// The replica stops, or the client came by the stable address of its cluster, which now leads elsewhere. No further request runs.
    /// Pending replies are sent first.
    #[error("the client is no longer served here")]
    SentAway,
    /// The data node that forwards the client sends no heartbeats.
    #[error("the node that forwards the client is silent")]
    ForwarderSilent,
    /// Its user was deleted, has expired, or may no longer get what it receives. The reply to a change of users is sent first.
    #[error("its user has lost its permissions")]
    Revoked,
    /// CLIENT KILL by another client. A client that kills itself receives the reply first, see
    /// [`crate::session::Next::Close`].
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
    /// The client didn't log in within its limits of time and bytes, or others need its seat in the lobby.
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
            endpoint: Cell::new(Endpoint::Primary),
            via: OnceCell::new(),
            departure: Cell::default(),
            since: now,
            last_active: Cell::new(now),
            held_since: Cell::new(None),
            written: Cell::default(),
            input_bytes: Cell::new(0),
            output_bytes: Cell::new(0),
            commands: Cell::new(0),
            info: RefCell::default(),
            has_certificate: Cell::new(false),
            failed_logins: Cell::new(0),
            user: RefCell::new(None),
            is_unrestricted: Cell::new(false),
            is_admitted: Cell::new(false),
            has_had_user: Cell::new(false),
            memory_bytes: Cell::new(0),
            inbox: RefCell::default(),
            end: Cell::new(None),
            waker: RefCell::new(None),
        })
    }

    /// Whether it came by the reader URL.
    pub(crate) fn is_reader(&self) -> bool {
        self.endpoint.get() == Endpoint::Reader
    }

    /// Whether it came by the URL that leads to the primary.
    pub(crate) fn is_forwarded_to_primary(&self) -> bool {
        self.is_forwarded() && !self.is_reader()
    }

    /// Whether it came by a stable address of its cluster.
    pub(crate) fn is_forwarded(&self) -> bool {
        self.via.get().is_some()
    }

    /// Marks it as forwarded.
    #[cfg(test)]
    pub(crate) fn forward_for_tests(&self) {
        self.endpoint.set(Endpoint::Primary);
        self.via.get_or_init(|| {
            Box::new(Via {
                forwarder: ForwarderId(1),
                address: None,
            })
        });
    }

    /// Returns its user.
    pub(crate) fn user(&self) -> Option<Arc<User>> {
        self.user.borrow().clone()
    }

    /// Returns the name of its user. Before the login that is `default`, as in Redis.
    pub(crate) fn user_name(&self) -> String {
        self.user()
            .map_or_else(|| User::DEFAULT.to_owned(), |user| user.name.clone())
    }

    /// Whether it is logged in.
    #[inline]
    pub(crate) fn has_user(&self) -> bool {
        self.is_unrestricted.get() || self.user.borrow().is_some()
    }

    /// Whether it has proved who it is: a user, or another replica.
    pub(crate) fn has_logged_in(&self) -> bool {
        self.has_user() || self.info.borrow().is_link
    }

    /// Whether it is logged in as a user who may do everything.
    #[inline]
    pub(crate) fn is_unrestricted(&self) -> bool {
        self.is_unrestricted.get()
    }

    /// Logs it in or out.
    pub(crate) fn set_user(&self, user: Option<Arc<User>>) {
        let is_unrestricted = user.as_ref().is_some_and(|user| user.root == Selector::UNRESTRICTED);
        self.is_unrestricted.set(is_unrestricted);
        self.has_had_user.update(|before| before || user.is_some());
        self.user.replace(user);
    }

    /// Whether its requests and bytes count as usage: it has had a user, whatever RESET has done since, and is no link of a replica.
    #[inline]
    pub(crate) fn is_billed(&self) -> bool {
        self.has_had_user.get() && !self.info.borrow().is_link
    }

    /// Returns the bytes that were read from it and written to it, or zeros unless it [is billed](Self::is_billed).
    #[inline]
    pub(crate) fn billed_bytes(&self) -> (u64, u64) {
        match self.is_billed() {
            true => (self.input_bytes.get(), self.output_bytes.get()),
            false => (0, 0),
        }
    }

    /// Whether it has logged in at some time.
    pub(crate) fn is_admitted(&self) -> bool {
        self.is_admitted.get()
    }

    /// Sets the waker that [`Client::wake`] uses.
    pub(crate) fn set_waker(&self, waker: &Waker) {
        let mut slot = self.waker.borrow_mut();
        if !slot.as_ref().is_some_and(|present| present.will_wake(waker)) {
            *slot = Some(waker.clone());
        }
    }

    /// Returns the waker of the connection.
    pub(crate) fn waker(&self) -> Waker {
        self.waker.borrow().clone().unwrap_or_else(|| Waker::noop().clone())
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

    /// Whether its requests are still answered. For that time it must get its messages and invalidations.
    pub(crate) fn is_served(&self) -> bool {
        self.end.get() <= Some(End::Aborting)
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

/// Maximum size of the requests of a client that has not logged in, in bytes. Bounds its memory.
pub(crate) const LOGIN_BYTES_MAX: u64 = 64 << 10;

/// Maximum size of its replies: about a hundred errors, which cost as much as its handshake.
pub(crate) const LOGIN_REPLY_BYTES_MAX: u64 = 4 << 10;

/// Connections of one replica.
#[derive(Debug)]
pub(crate) struct Clients {
    all: RefCell<BTreeMap<u64, Rc<Client>>>,
    /// Connections of the tenant that its admitted clients have taken, by ID.
    admitted: RefCell<BTreeMap<u64, (Share, Option<Counted>)>>,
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
            admitted: RefCell::default(),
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

    /// Returns the number of clients with a property.
    pub(crate) fn count(&self, which: impl Fn(&ClientInfo) -> bool) -> usize {
        self.all
            .borrow()
            .values()
            .filter(|client| which(&client.info.borrow()))
            .count()
    }

    /// Returns the largest of a size that each client has.
    pub(crate) fn max(&self, size: impl Fn(&ClientInfo) -> usize) -> usize {
        self.all
            .borrow()
            .values()
            .map(|client| size(&client.info.borrow()))
            .max()
            .unwrap_or(0)
    }

    /// Adds a client that has not logged in yet.
    pub(crate) fn add(&self, client: &Rc<Client>) {
        self.all.borrow_mut().insert(client.id, Rc::clone(client));
    }

    /// Whether one more client may log in, within `connections_max` of this replica and the tenant's share of the node.
    pub(crate) fn has_room(&self, connections_max: usize) -> bool {
        self.admitted.borrow().len() < connections_max && self.budget.connections.available() > 0
    }

    /// Counts a client that has logged in for the tenant. The caller has checked [`Clients::has_room`]. `counted`: its part of the quota.
    pub(crate) fn admit(&self, client: &Client, counted: Option<Counted>) {
        client.is_admitted.set(true);
        self.admitted
            .borrow_mut()
            .insert(client.id, (self.budget.connections.take_anyway(1), counted));
    }

    pub(crate) fn remove(&self, id: u64) {
        let removed = self.all.borrow_mut().remove(&id);
        if let Some(client) = removed {
            self.admitted.borrow_mut().remove(&id);
            self.remove_monitor(&client);
            self.set_memory(&client, 0);
            if self.shedding.borrow_mut().remove(&id) {
                self.wake_awaiting_memory();
            }
        }
    }

    /// Returns the client with this ID, if it has logged in and is no link of another replica.
    pub(crate) fn get(&self, id: u64) -> Option<Rc<Client>> {
        let is_user = |client: &Rc<Client>| client.is_admitted() && !client.info.borrow().is_link;
        self.all.borrow().get(&id).cloned().filter(is_user)
    }

    /// Returns all clients, ordered by ID.
    pub(crate) fn list(&self) -> Vec<Rc<Client>> {
        self.all.borrow().values().cloned().collect()
    }

    pub(crate) fn wake_all(&self) {
        self.list().iter().for_each(|client| client.wake());
    }

    pub(crate) fn end_all(&self, reason: End) {
        self.list().iter().for_each(|client| client.end(reason));
    }
}
