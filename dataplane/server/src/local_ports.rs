//! Local ports for connections to the ports of replicas. The kernel has a fixed number for each remote address, and many tenants share one.
//! Guarantees that no tenant takes all of them, and that no source address takes all those of a tenant by connecting and leaving. A port
//! counts until the kernel can use it again: if this side closes first, that is after the state TIME-WAIT (RFC 9293, section 3.6.1).

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use tenure_lobby::Network;
use tenure_types::{Address, TenantId};
use tokio::runtime::Handle;

use crate::pool::{Pool, Share};

/// Length of TIME-WAIT in Linux, and the slack of its timer.
const TIME_WAIT: Duration = Duration::from_secs(65);

/// Time after which Linux reuses a port in that state, if it may. With the same slack.
const REUSE_AFTER: Duration = Duration::from_secs(2);

/// Ports that each tenant can always have.
const GUARANTEED: usize = 4;

/// Ratio of all ports to those that are left for heartbeats and probes.
const RESERVE_DIVISOR: usize = 16;

/// Maximum number of ports in TIME-WAIT for one source address, as a multiple of those that its tenant can still take.
const AVAILABLE_MULTIPLE_MAX: usize = 16;

/// Tenant that pays for telling clients that they are refused. No real one has this number.
pub(crate) const NOBODY: TenantId = TenantId::new(u64::MAX);

/// Settings of the kernel for the ports of outgoing connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PortSettings {
    /// Number of ports that this node may use for each remote address.
    pub count: usize,
    /// Value of `net.ipv4.tcp_tw_reuse`. Ports in TIME-WAIT are reused always (1), on loopback (2), or never (0).
    pub reuse: u16,
}

impl Default for PortSettings {
    /// Returns the defaults of Linux: the even ports of its range.
    fn default() -> Self {
        Self {
            count: 14_116,
            reuse: 2,
        }
    }
}

/// Local ports of a node.
#[derive(Debug, Default)]
pub(crate) struct LocalPorts {
    settings: PortSettings,
    taken: Mutex<Taken>,
}

#[derive(Debug, Default)]
struct Taken {
    pools: BTreeMap<Address, Weak<Pool>>,
    /// Number of ports in TIME-WAIT.
    waiting: BTreeMap<Client, usize>,
}

/// Remote address, tenant and source of a forwarded client.
type Client = (Address, TenantId, Option<Network>);

/// Port of one connection. Is free when this is dropped, unless it [waits](Self::wait).
#[derive(Debug)]
pub(crate) struct LocalPort {
    all: Arc<LocalPorts>,
    /// Boxed, so that the task of a connection stays small.
    client: Box<Client>,
    share: Option<Share>,
}

impl LocalPorts {
    pub(crate) fn new(settings: PortSettings) -> Arc<Self> {
        let taken = Mutex::default();
        Arc::new(Self { settings, taken })
    }

    /// Takes a port for a connection of a tenant. `source` is the address of the client that it forwards, who may be a stranger. Fails with
    /// [`io::ErrorKind::QuotaExceeded`] if either has used its share.
    pub(crate) fn take(
        self: &Arc<Self>,
        to: &Address,
        tenant: TenantId,
        source: Option<IpAddr>,
    ) -> io::Result<LocalPort> {
        let (mut taken, count) = (self.lock(), self.settings.count);
        let pool = taken.pools.get(to).and_then(Weak::upgrade).unwrap_or_else(|| {
            let pool = Pool::new(count - count / RESERVE_DIVISOR, GUARANTEED);
            taken.pools.retain(|_, pool| pool.strong_count() > 0);
            taken.pools.insert(to.clone(), Arc::downgrade(&pool));
            pool
        });
        let client = (to.clone(), tenant, source.map(Network::from));
        let waiting = taken.waiting.get(&client).copied().unwrap_or(0);
        let share = pool.take(tenant, 1);
        let share = share.filter(|_| waiting <= pool.available(tenant).saturating_mul(AVAILABLE_MULTIPLE_MAX));
        let text = "the tenant has used up its share of this node's local ports";
        Ok(LocalPort {
            all: Arc::clone(self),
            client: Box::new(client),
            share: Some(share.ok_or_else(|| io::Error::new(io::ErrorKind::QuotaExceeded, text))?),
        })
    }

    /// Locks the state. A panic can't leave it half changed.
    fn lock(&self) -> MutexGuard<'_, Taken> {
        self.taken.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl LocalPort {
    /// Keeps the port taken during TIME-WAIT. `local` is the address from which the connection was made.
    pub(crate) fn wait(&mut self, local: IpAddr) {
        let (Some(share), Ok(runtime)) = (self.share.take(), Handle::try_current()) else {
            return;
        };
        let (all, client) = (Arc::clone(&self.all), Client::clone(&self.client));
        let is_reused = all.settings.reuse == 1 || all.settings.reuse == 2 && local.is_loopback();
        *all.lock().waiting.entry(client.clone()).or_default() += 1;
        runtime.spawn(async move {
            tokio::time::sleep(if is_reused { REUSE_AFTER } else { TIME_WAIT }).await;
            let waiting = &mut all.lock().waiting;
            let left = waiting.remove(&client).filter(|count| *count > 1);
            waiting.extend(left.map(|count| (client, count - 1)));
            drop(share);
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOURCE: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, 1));

    fn take_all(ports: &Arc<LocalPorts>, to: &str, tenant: u64, source: IpAddr) -> impl Iterator<Item = LocalPort> {
        let to: Address = to.parse().unwrap();
        std::iter::from_fn(move || ports.take(&to, TenantId::new(tenant), Some(source)).ok())
    }

    #[test]
    fn a_tenant_leaves_ports_for_others_at_each_address() {
        let ports = LocalPorts::new(PortSettings { count: 1600, reuse: 2 });
        let taken = [("a:1", 1), ("a:1", 2), ("a:2", 1)]
            .map(|(to, tenant)| Vec::from_iter(take_all(&ports, to, tenant, SOURCE)));
        assert_eq!(taken.each_ref().map(Vec::len), [1200, 240, 1200]);
    }

    #[tokio::test(start_paused = true)]
    async fn ports_count_until_the_kernel_reuses_them_and_one_source_leaves_some_for_the_others() {
        let loopback = IpAddr::from([127, 0, 0, 1]);
        for (reuse, local, time) in [
            (2, SOURCE, TIME_WAIT),
            (0, loopback, TIME_WAIT),
            (2, loopback, REUSE_AFTER),
            (1, SOURCE, REUSE_AFTER),
        ] {
            let ports = LocalPorts::new(PortSettings { count: 1600, reuse });
            let flood = take_all(&ports, "a:1", 1, SOURCE)
                .map(|mut port| port.wait(local))
                .count();
            tokio::time::sleep(time - Duration::from_millis(1)).await;
            let others = Vec::from_iter(take_all(&ports, "a:1", 1, loopback));
            assert_eq!((flood, others.len()), (1129, 71));
            drop(others);
            tokio::time::sleep(Duration::from_millis(2)).await;
            assert_eq!(Vec::from_iter(take_all(&ports, "a:1", 1, SOURCE)).len(), 1200);
            assert!(ports.lock().waiting.is_empty());
        }
    }
}
