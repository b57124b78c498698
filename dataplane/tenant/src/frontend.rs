//! Frontend of an address, which one replica serves at a time: its clients, and what they wait for, subscribe to, watch and cache.
//! Guarantees that no wait, watch or cache outlasts the role in which it began. Leaves to the replica when its role changes. Never touches
//! the data, the lease or the log.

mod acks;
mod blocked;
mod pause;
mod users;
mod vacate;
mod watch;

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use tenure_engine::{Lookups, Message, key_slot};
use tokio::sync::Notify;

pub(crate) use self::acks::{Ack, Acks, Offset};
pub(crate) use self::blocked::{Awaited, Blocked, BlockedRequest, Outcome};
use self::pause::Pause;
pub(crate) use self::pause::Paused;
use self::vacate::Vacating;
pub(crate) use self::vacate::{Change, Vacated, WAIT_ENDED};
pub(crate) use self::watch::Watch;
use self::watch::Watches;
use crate::background::drop_in_background;
use crate::budget::Budget;
use crate::client::{Client, Clients, Endpoint, Push, TrackingMode};
use crate::clocks::Clocks;
use crate::layout::{ClusterLayout, limit};
use crate::pubsub::{Channels, Deadline, Links, Origin};
use crate::topology::{Moved, Topology};
use crate::tracking::Tracking;

/// Error for blocked clients when the shard changes its owner, as in Redis.
const UNBLOCKED: &str = "UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)";

/// Clients of one replica, with the state that they share.
pub(crate) struct Frontend {
    pub(crate) clients: Clients,
    pub(crate) blocked: Blocked,
    pub(crate) channels: Rc<Channels>,
    pub(crate) links: Links,
    pub(crate) acks: Acks,
    pub(crate) tracking: Tracking,
    /// Last reply of TIME, in microseconds since 1970.
    pub(crate) told_micros: Cell<u64>,
    /// Digest of the users that its clients have.
    pub(crate) access_digest: Cell<u64>,
    /// Notified when a client waits for the lease on the users.
    pub(crate) awaits_users: Notify,
    /// Number of seals at this address. Wraps to 1.
    pub(crate) seals: Cell<u8>,
    watches: Rc<RefCell<Watches>>,
    pause: Pause,
    vacating: Vacating,
    /// Layout of the cluster, for its current limits.
    topology: Rc<Topology>,
    clock: Arc<Clocks>,
}

impl Frontend {
    /// Creates a frontend without clients. `budget`: that of the tenant.
    pub(crate) fn new(topology: Rc<Topology>, clock: Arc<Clocks>, budget: &Rc<Budget>) -> Self {
        Self {
            clients: Clients::new(Rc::clone(budget)),
            blocked: Blocked::default(),
            channels: Rc::default(),
            links: Links::default(),
            acks: Acks::default(),
            tracking: Tracking::new(budget.memory_bytes.take_anyway(0), drop_in_background),
            told_micros: Cell::new(0),
            access_digest: Cell::new(0),
            awaits_users: Notify::new(),
            seals: Cell::new(0),
            watches: Rc::default(),
            pause: Pause::default(),
            vacating: Vacating::default(),
            topology,
            clock,
        }
    }

    /// Applies the current limits and users of the cluster.
    pub(crate) fn apply_limits(&self) {
        self.tracking.set_all_bytes_max(self.all_bytes_max());
        if self.access_digest.get() != self.topology.layout().users.digest() {
            self.apply_users();
        }
    }

    /// Sends messages to their subscribers.
    pub(crate) fn deliver<'m>(&self, messages: impl IntoIterator<Item = Message<'m>>, origin: Origin) {
        let all_bytes_max = self.all_bytes_max();
        let (channels, mut deadline) = (&self.channels, Deadline::new(&self.clock));
        let deliver = |message| channels.deliver(message, origin, &self.clients, all_bytes_max, &mut deadline);
        if messages.into_iter().try_for_each(deliver).is_err() {
            // A subscriber must not miss a message without noticing.
            channels.end_subscribers();
        }
    }

    /// Queues a push for clients.
    pub(crate) fn push<'c>(&self, to: impl Iterator<Item = &'c Rc<Client>>, push: &Push) {
        self.clients.push(to, push, self.all_bytes_max());
    }

    /// Number of clients that wait for keys, for replicas or for the end of a pause.
    pub(crate) fn blocked_clients(&self) -> usize {
        self.blocked.len() + self.pause.waiting_clients()
    }

    /// Whether a client is blocked, subscribed, in a transaction or watching keys, or CLIENT PAUSE is active.
    pub(crate) fn has_open_work(&self) -> bool {
        let is_in_transaction = |client: &Rc<Client>| {
            let info = client.info.borrow();
            info.queued.is_some() || info.watched > 0
        };
        let waits = self.blocked.len() + self.channels.subscribers() > 0 || self.paused().is_some();
        waits || self.clients.list().iter().any(is_in_transaction)
    }

    /// Notes the keys that a command has changed, for the clients that watch them or are blocked on them.
    #[inline]
    pub(crate) fn note_written(&self, written: &Lookups) {
        self.watches.borrow().touch(written);
        self.blocked.note_written(written);
    }

    /// Notes the keys that a record of the owner has changed.
    pub(crate) fn note_replayed(&self, written: &Lookups) {
        self.note_written(written);
        self.blocked.wake_if_changed();
    }

    /// Returns the clients of the reader URL.
    pub(crate) fn readers(&self) -> Vec<Rc<Client>> {
        Vec::from_iter(self.clients.list().into_iter().filter(|client| client.is_reader()))
    }

    /// Whether the cluster is standalone, and a client has logged in here to read from a replica.
    pub(crate) fn has_replica_clients(&self) -> bool {
        let reads = |client: &Rc<Client>| client.has_user() && client.endpoint.get() != Endpoint::Primary;
        self.topology.layout().is_standalone() && self.clients.list().iter().any(reads)
    }

    /// Notes that the replica is too stale to show its data. Closes the clients of the reader URL, so that they reach another one,
    /// invalidates caches, and fails the requests that wait for keys with this error.
    pub(crate) fn note_stale(&self, error: &str) {
        if self.tracking.take_has_served() {
            self.invalidate_caches();
        }
        self.end_clients(Client::is_reader);
        self.blocked
            .end_early(|request| request.has_keys().then(|| Outcome::Failed(error.to_owned().into())));
    }

    /// Notes that the replica is no longer the primary.
    pub(crate) fn note_demotion(&self) {
        self.end_forwarded();
        // CLIENT UNPAUSE now goes to another node. The pause would otherwise resume if this replica became the primary again.
        self.unpause();
    }

    /// Handles a role change: aborts transactions that watch a key, fails blocked requests, and invalidates client caches if the last role
    /// served reads.
    pub(crate) fn note_role_change(&self) {
        self.watches.borrow().touch_all();
        if self.tracking.take_has_served() {
            self.invalidate_caches();
        }
        self.blocked.fail_all(|_| UNBLOCKED.into());
        self.acks.reset();
    }

    /// Handles a seal: redirects blocked requests to the shards of `cluster`. Subscribers stay connected, and get their messages through
    /// links. Their connections unsubscribe from shard channels whose slots have moved.
    pub(crate) fn note_seal(&self, cluster: &ClusterLayout) {
        self.seals.update(|count| count % (u8::MAX - 1) + 1);
        self.blocked.fail_all(|key| match key.map(key_slot) {
            Some(slot) => Moved::text(Moved::of(slot, cluster)).into(),
            None => UNBLOCKED.into(),
        });
    }

    /// Closes the clients that track in broadcast mode. They rely on this address to invalidate keys that they read elsewhere.
    pub(crate) fn end_broadcasts(&self) {
        let mode = |client: &Client| client.info.borrow().tracker.as_ref().map(|tracker| tracker.mode);
        self.end_clients(|client| mode(client) == Some(TrackingMode::Broadcast));
    }

    /// Invalidates the caches of all clients. Waits for no ticket, because none may be released.
    pub(crate) fn invalidate_caches(&self) {
        self.tracking.invalidate_caches(&self.clients, None);
    }

    /// Memory limit for all connections, in bytes.
    fn all_bytes_max(&self) -> usize {
        limit(self.topology.layout().spec.clients_memory_bytes())
    }
}
