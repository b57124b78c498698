//! Forwarded connections that are so new that they may belong to strangers. A node that forwards can't see a login.
//! Guarantees that a flood from one address doesn't keep another address from a tenant that has used its share of files or ports: the
//! flood loses its oldest connection. Nobody loses one otherwise.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tenure_lobby::Network;
use tenure_types::TenantId;
use tokio::sync::oneshot;
use tokio::time::timeout;

/// Time in which a primary closes a client that doesn't log in: the timeouts of handshake and login.
const NEW_FOR: Duration = Duration::from_secs(20);

/// Number of connections that an address must have more than another one to lose one for it.
const LEAD_MIN: usize = 16;

/// New connections of all tenants.
#[derive(Debug, Default)]
pub(super) struct Newcomers {
    tenants: Mutex<BTreeMap<TenantId, BTreeMap<Network, Connections>>>,
    next_number: AtomicU64,
}

/// New connections of an address, oldest first.
type Connections = BTreeMap<u64, oneshot::Sender<Displaced>>;

/// Order to end a connection. To be dropped when its files and its port are free.
#[derive(Debug)]
pub(super) struct Displaced {
    _is_open: oneshot::Sender<()>,
}

/// Entry of a connection, which is removed when this is dropped.
struct Entry<'a>(&'a Newcomers, TenantId, Network, u64);

impl Newcomers {
    /// Counts a connection while it is new. Returns `None` if it was not displaced in that time.
    pub(super) async fn stay(&self, tenant: TenantId, source: Network) -> Option<Displaced> {
        let ((order, ordered), number) = (oneshot::channel(), self.next_number.fetch_add(1, Ordering::Relaxed));
        let _entry = Entry(self, tenant, source, number);
        (self.lock().entry(tenant).or_default().entry(source).or_default()).insert(number, order);
        timeout(NEW_FOR, ordered).await.ok()?.ok()
    }

    /// Ends a connection of the address that has most, if that has far more than `source`. Returns whether it did.
    pub(super) async fn make_room(&self, tenant: TenantId, source: Network) -> bool {
        let oldest = self.lock().get_mut(&tenant).and_then(|sources| {
            let own = sources.get(&source).map_or(0, BTreeMap::len);
            let most = sources.values_mut().max_by_key(|connections| connections.len());
            most.filter(|most| most.len() >= own + LEAD_MIN)?.pop_first()
        });
        let Some((_, order)) = oldest else { return false };
        let (is_open, closed) = oneshot::channel();
        drop(order.send(Displaced { _is_open: is_open }));
        let _ = closed.await;
        true
    }

    /// Locks the connections. A panic can't leave them half changed.
    fn lock(&self) -> MutexGuard<'_, BTreeMap<TenantId, BTreeMap<Network, Connections>>> {
        self.tenants.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Entry<'_> {
    fn drop(&mut self) {
        let (mut tenants, Self(_, tenant, source, number)) = (self.0.lock(), &*self);
        let sources = tenants.entry(*tenant).or_default();
        let connections = sources.entry(*source).or_default();
        connections.remove(number);
        if connections.is_empty() {
            sources.remove(source);
        }
        if sources.is_empty() {
            tenants.remove(tenant);
        }
    }
}
