//! Renewal of the leases of all tenants, by one thread and in one call.
//! Guarantees that a busy tenant costs no other one its lease, and that a late answer delays no other renewal. Leaves to each tenant which
//! epochs are renewed, and from when their leases count.

use std::collections::BTreeMap;
use std::sync::{Mutex, Weak};
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tenure_log::Renew;
use tenure_tenant::messages::Order;
use tenure_types::{BootTime, StreamId, TenantId};
use tokio::sync::Notify;
use tokio::time::MissedTickBehavior;

use super::Tenants;
use super::inbox::lock;

/// Renewals that tenants have requested, and that were not sent yet.
#[derive(Debug, Default)]
pub(super) struct Renewals {
    requested: Mutex<Requested>,
    added: Notify,
}

/// Newest renewal of each stream, with its tenant and the time from which its lease counts.
type Requested = BTreeMap<StreamId, (TenantId, BootTime, Renew)>;

impl Renewals {
    pub(super) fn add(&self, tenant: TenantId, sent: BootTime, renewals: Vec<Renew>) {
        let entry = |renew: Renew| (renew.stream, (tenant, sent, renew));
        lock(&self.requested).extend(renewals.into_iter().map(entry));
        self.added.notify_one();
    }
}

impl Tenants {
    /// Gives all tenants a tick at this interval, and sends the renewals that they request. Never returns.
    pub(crate) async fn renew_all(&self, every: Duration) {
        let mut ticks = tokio::time::interval(every);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (Renewals { requested, added }, mut calls) = (&self.services.renewals, FuturesUnordered::new());
        loop {
            tokio::select! {
                _ = ticks.tick() => self.links().iter().for_each(|link| link.tell(Order::Tick)),
                () = added.notified() => calls.push(self.renew(std::mem::take(&mut *lock(requested)))),
                Some(()) = calls.next(), if !calls.is_empty() => {}
            }
        }
    }

    async fn renew(&self, requested: Requested) {
        if requested.is_empty() {
            return;
        }
        let mut answers = self
            .process
            .log
            .renew(requested.values().map(|(_, _, renew)| *renew).collect());
        while let Some(answer) = answers.next().await {
            if let Some((tenant, sent, _)) = requested.get(&answer.renew.stream)
                && let Some(link) = { self.lock().running.get(tenant).and_then(Weak::upgrade) }
            {
                link.tell(Order::Renewed(*sent, answer));
            }
        }
    }
}
