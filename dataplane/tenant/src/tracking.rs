//! Client-side caching on one replica: which clients have cached which keys, and the invalidations for them.
//! Guarantees that every change of a tracked key is followed by an invalidation, and that memory and work are bounded. Whatever exceeds a
//! bound is invalidated early, which is always safe. The protocol is that of Redis
//! (<https://redis.io/docs/latest/develop/reference/client-side-caching/>).
//!
//! ```text
//!   read ──▶ table of keys ─┐
//!                           ├─ changed key ──▶ pending ──▶ send ──▶ inbox ──▶ output, after all earlier replies
//!   BCAST ──▶ prefixes ─────┘
//! ```
//!
//! An invalidation doesn't wait for the commit of its write: a client that reads the key again waits then. So caches are invalidated before
//! the writer gets its reply. Leaves to the replica when invalidations are sent, and to the connection that they follow its replies.

mod keys;
mod pending;
mod prefixes;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use tenure_engine::command::{BorrowedSpec, Flags};
use tenure_engine::{Args, ChangedKeys};
use tenure_ownership::Ticket;

pub(crate) use self::keys::ReadKeys;
use self::keys::Readers;
use self::pending::{Invalidated, Pending};
use self::prefixes::Prefixes;
use crate::budget::Share;
use crate::client::{Client, Clients, Push, Tracker, TrackingMode};
use crate::messages::{Invalidations, MeasuredTracking};

/// Default of `tracking-table-max-keys`, as in Redis.
const KEYS_MAX_DEFAULT: usize = 1_000_000;

/// Maximum number of prefixes of all clients together. Those of a client are removed without a pause.
pub(crate) const PREFIXES_MAX: usize = 1_000_000;

/// Maximum memory of the table of keys, as a divisor of `maxmemory-clients`.
const TABLE_MEMORY_DIVISOR: usize = 4;

/// Unit in which the table counts for the tenant, in bytes, so that few reads touch the counters that all threads share.
const COUNTED_BYTES: usize = 256 << 10;

/// Tracking of one replica.
#[derive(Debug)]
pub(crate) struct Tracking {
    tables: RefCell<Tables>,
    counted: RefCell<Invalidations>,
    /// Setting `tracking-table-max-keys`. 0: only the memory limits the table.
    keys_max: Cell<usize>,
    /// Memory limit of all connections, in bytes.
    all_bytes_max: Cell<usize>,
    /// Memory of the table of keys, as a part of that of the tenant's connections.
    memory_bytes: Share,
    /// Whether clients may have read anything since the role of the replica has last changed.
    has_served: Cell<bool>,
    /// Frees a table of keys, which may take long.
    discard: fn(ReadKeys),
}

#[derive(Debug, Default)]
struct Tables {
    /// Clients that have a [`Tracker`], by ID.
    clients: BTreeMap<u64, Rc<Client>>,
    keys: ReadKeys,
    prefixes: Prefixes,
    pending: Pending,
}

impl Tracking {
    pub(crate) fn new(memory_bytes: Share, discard: fn(ReadKeys)) -> Self {
        Self {
            tables: RefCell::default(),
            counted: RefCell::default(),
            keys_max: Cell::new(KEYS_MAX_DEFAULT),
            all_bytes_max: Cell::new(0),
            memory_bytes,
            has_served: Cell::new(false),
            discard,
        }
    }

    /// Whether any client tracks keys.
    #[inline]
    pub(crate) fn is_used(&self) -> bool {
        !self.tables.borrow().clients.is_empty()
    }

    /// Turns tracking on for a client, or changes its settings. Keys and prefixes that it already tracks stay tracked.
    pub(crate) fn enable(&self, client: &Rc<Client>, mut tracker: Tracker) {
        let (tables, mut info) = (&mut *self.tables.borrow_mut(), client.info.borrow_mut());
        tables.clients.insert(client.id, Rc::clone(client));
        for prefix in tracker.prefixes() {
            tables.prefixes.add(prefix, client.id);
        }
        if let Some(earlier) = info.tracker.take() {
            tracker.continue_from(*earlier);
        }
        info.tracker = Some(Box::new(tracker));
    }

    /// Turns tracking off for a client. Its keys leave the table when they change or are evicted, or with the last client.
    pub(crate) fn disable(&self, client: &Client) {
        let Some(tracker) = client.info.borrow_mut().tracker.take() else {
            return;
        };
        let tables = &mut *self.tables.borrow_mut();
        tables.clients.remove(&client.id);
        for prefix in tracker.prefixes() {
            tables.prefixes.remove(prefix, client.id);
        }
        if tables.clients.is_empty() {
            tables.pending = Pending::default();
            self.forget_keys(tables);
        }
    }

    /// Remembers the keys of a command that has run for a client, if it only reads and the client tracks it.
    #[inline]
    pub(crate) fn note_command(&self, client: &Client, spec: &BorrowedSpec<'_>, args: Args<'_>) {
        let remembers = client
            .info
            .borrow()
            .tracker
            .as_deref()
            .is_some_and(Tracker::remembers_reads);
        if remembers && spec.flags.has(Flags::READONLY) {
            self.remember(client.id, spec, args);
        }
    }

    fn remember(&self, client: u64, spec: &BorrowedSpec<'_>, args: Args<'_>) {
        let tables = &mut *self.tables.borrow_mut();
        spec.visit_keys(args, |at, _| {
            if let Some(key) = args.get(at).filter(|_| !tables.pending.is_all()) {
                tables.keys.add(key, client, |id| tables.clients.contains_key(&id));
                self.shrink(tables);
            }
        });
    }

    /// Invalidates keys that have changed. `writer`: the ID of the client whose command has changed them.
    pub(crate) fn note_changes(&self, changed: &ChangedKeys, writer: Option<u64>) {
        let tables = &mut *self.tables.borrow_mut();
        if changed.is_flushed() {
            tables.pending.add_all();
        }
        let ignores_own = |id: &u64| {
            let info = tables.clients.get(id).map(|client| client.info.borrow());
            info.is_some_and(|info| info.tracker.as_ref().is_some_and(|tracker| tracker.ignores_own_writes))
        };
        let silent = writer.filter(ignores_own);
        for key in changed.iter() {
            if tables.pending.is_all() {
                break;
            }
            let silent = silent.filter(|_| !key.is_automatic);
            // Redis forgets a silent client, too. But that keeps its cached value if the write is rolled back.
            let readers = tables.keys.remove(key.name, silent);
            tables.invalidate(key.name, &readers);
            tables.prefixes.invalidate(key.name, silent, &mut tables.pending);
        }
        self.shrink(tables);
    }

    /// Notes that clients can read data.
    #[inline]
    pub(crate) fn note_served(&self) {
        self.has_served.set(true);
    }

    /// Whether clients could read data since the last call.
    pub(crate) fn take_has_served(&self) -> bool {
        self.has_served.take()
    }

    /// Whether there are invalidations to send.
    #[inline]
    pub(crate) fn has_pending(&self) -> bool {
        !self.tables.borrow().pending.is_empty()
    }

    /// Whether invalidations must be sent before the next request, so that it has most of their limit.
    #[inline]
    pub(crate) fn has_many_pending(&self) -> bool {
        self.tables.borrow().pending.is_large()
    }

    /// Sends the pending invalidations. Those that are redirected leave after `newest`, the newest ticket for which a reply can wait.
    pub(crate) fn send_pending(&self, clients: &Clients, newest: Option<Ticket>) {
        let pending = std::mem::take(&mut self.tables.borrow_mut().pending);
        let Some(batches) = pending.into_batches() else {
            return self.invalidate_caches(clients, newest);
        };
        for (id, invalidated) in batches {
            if let Some(client) = self.tables.borrow().clients.get(&id) {
                self.send(client, &invalidated, clients, newest);
            }
        }
    }

    /// Invalidates the whole cache of every client. Their keys stay tracked, because some libraries ignore such a message.
    pub(crate) fn invalidate_caches(&self, clients: &Clients, newest: Option<Ticket>) {
        for client in self.tables.borrow().clients.values() {
            self.send(client, &Invalidated::All, clients, newest);
        }
    }

    /// Invalidates the whole cache of a client, if it tracks keys.
    pub(crate) fn invalidate_cache_of(&self, client: &Rc<Client>, clients: &Clients) {
        self.send(client, &Invalidated::All, clients, None);
    }

    fn send(&self, client: &Rc<Client>, invalidated: &Invalidated, clients: &Clients, newest: Option<Ticket>) {
        if let Some((to, push)) = route(client, invalidated, clients, newest) {
            clients.push([&to].into_iter(), &push, self.all_bytes_max.get());
            let counted = &mut *self.counted.borrow_mut();
            counted.invalidated_keys += invalidated.keys().len() as u64;
            counted.invalidated_caches += u64::from(matches!(invalidated, Invalidated::All));
        }
    }

    /// Returns the number of prefixes that clients can add.
    pub(crate) fn prefixes_left(&self) -> usize {
        PREFIXES_MAX.saturating_sub(self.tables.borrow().prefixes.items())
    }

    /// Returns `tracking-table-max-keys`.
    pub(crate) fn keys_max(&self) -> usize {
        self.keys_max.get()
    }

    /// Sets `tracking-table-max-keys`, and invalidates the keys above it.
    pub(crate) fn set_keys_max(&self, keys_max: usize) {
        self.keys_max.set(keys_max);
        self.shrink(&mut self.tables.borrow_mut());
    }

    /// Sets the memory limit of all connections, in bytes.
    pub(crate) fn set_all_bytes_max(&self, all_bytes_max: usize) {
        self.all_bytes_max.set(all_bytes_max);
    }

    pub(crate) fn measure(&self) -> MeasuredTracking {
        let tables = self.tables.borrow();
        MeasuredTracking {
            clients: tables.clients.len(),
            keys: tables.keys.len(),
            items: tables.keys.items(),
            prefixes: tables.prefixes.len(),
            memory_bytes: tables.keys.memory_bytes(),
            counted: *self.counted.borrow(),
        }
    }

    /// Invalidates keys while the table exceeds a limit, and counts its memory for the tenant.
    fn shrink(&self, tables: &mut Tables) {
        while self.is_full(&tables.keys)
            && !tables.pending.is_all()
            && let Some((key, readers)) = tables.keys.evict()
        {
            tables.invalidate(&key, &readers);
            // It is work even if all of its readers have left.
            tables.pending.count(&key);
            self.counted.borrow_mut().evicted_keys += 1;
        }
        if tables.pending.is_all() {
            self.forget_keys(tables);
        }
        let bytes = tables.keys.memory_bytes();
        self.memory_bytes.set(bytes - bytes % COUNTED_BYTES);
    }

    fn is_full(&self, keys: &ReadKeys) -> bool {
        let (keys_max, bytes) = (self.keys_max.get(), keys.memory_bytes());
        // On a node with little memory, at least as much as the table has must be left for the tenant's connections.
        let is_node_full = || bytes > COUNTED_BYTES && bytes > self.memory_bytes.available();
        (keys_max > 0 && keys.len() > keys_max)
            || bytes > self.all_bytes_max.get() / TABLE_MEMORY_DIVISOR
            || is_node_full()
    }

    fn forget_keys(&self, tables: &mut Tables) {
        let keys = std::mem::take(&mut tables.keys);
        if keys.memory_bytes() >= COUNTED_BYTES {
            (self.discard)(keys);
        }
        self.memory_bytes.set(0);
    }
}

impl Tables {
    /// Adds an invalidation for those readers of a key that still track keys.
    fn invalidate(&mut self, key: &[u8], readers: &Readers) {
        let readers = readers.iter().filter(|id| self.clients.contains_key(id));
        self.pending.add(key, None, readers.copied());
    }
}

/// Returns the message that tells a client of an invalidation, and the connection that gets it. `None` if no connection can.
fn route(
    client: &Rc<Client>,
    invalidated: &Invalidated,
    clients: &Clients,
    newest: Option<Ticket>,
) -> Option<(Rc<Client>, Push)> {
    let info = client.info.borrow();
    let (resp3, tracker) = (info.resp3, info.tracker.as_deref()?);
    if tracker.mode == TrackingMode::Broadcast && matches!(invalidated, Invalidated::Read(_)) {
        // The client has read these keys in another mode.
        return None;
    }
    let Some(id) = tracker.redirect else {
        return resp3.then(|| (Rc::clone(client), invalidated.push(true, None)));
    };
    drop(info);
    let Some(to) = clients.get(id) else {
        client.info.borrow_mut().tracker.as_mut()?.is_redirect_broken = true;
        let broken = || Push::notification("tracking-redir-broken", &[id], None);
        return resp3.then(|| (Rc::clone(client), broken()));
    };
    let info = to.info.borrow();
    // In RESP2 only a subscriber can tell messages from replies.
    let push = (info.resp3 || info.subscriptions != [0; 3]).then(|| invalidated.push(info.resp3, newest))?;
    drop(info);
    Some((to, push))
}
