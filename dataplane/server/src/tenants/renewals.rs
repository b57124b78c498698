//! Renewal of the leases of all tenants, by one thread and in one call.
//! Guarantees that a busy or frozen tenant costs no other one its lease, and that a late answer delays no other renewal. A lease counts from
//! a time before its renewal was sent, which the tenant compares with its own clock: so the tenants of a frozen node stop serving. Leaves
//! to each tenant which epochs are renewed.

use std::collections::BTreeMap;
use std::sync::Weak;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tenure_log::Renew;
use tenure_types::{BootTime, StreamId, TenantId};
use tokio::time::MissedTickBehavior;

use super::Tenants;

/// Maximum number of answers that are passed on together.
const ANSWERS_MAX: usize = 1024;

/// Renewal of each stream, with its tenant.
type Requested = BTreeMap<StreamId, (TenantId, Renew)>;

impl Tenants {
    /// Renews the epochs that the tenants have named, and gives each tenant a tick, six times in a lease length. Never returns.
    pub(crate) async fn renew_all(&self) {
        let mut ticks = tokio::time::interval(self.process.tick_interval());
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut calls = FuturesUnordered::new();
        loop {
            tokio::select! {
                _ = ticks.tick() => {
                    // Read the clock before the call is sent: the leases count from here.
                    let sent = self.process.clock.boot();
                    calls.push(self.renew(sent, self.tick(sent)));
                }
                Some(()) = calls.next(), if !calls.is_empty() => {}
            }
        }
    }

    fn tick(&self, now: BootTime) -> Requested {
        let (mut requested, links) = (Requested::new(), self.links());
        for link in &links {
            link.count_tick(&self.users_lease);
            let entry = |renew: Renew| (renew.stream, (link.inbox.tenant, renew));
            requested.extend(link.inbox.renewals(now).into_iter().map(entry));
        }
        requested
    }

    async fn renew(&self, sent: BootTime, requested: Requested) {
        if requested.is_empty() {
            return;
        }
        let answers = self
            .process
            .log
            .renew(requested.values().map(|(_, renew)| *renew).collect());
        let mut answers = answers.ready_chunks(ANSWERS_MAX);
        while let Some(answers) = answers.next().await {
            let mut by_tenant = BTreeMap::<_, Vec<_>>::new();
            for answer in answers {
                if let Some((tenant, _)) = requested.get(&answer.renew.stream) {
                    by_tenant.entry(*tenant).or_default().push((sent, answer));
                }
            }
            for (tenant, renewed) in by_tenant {
                if let Some(link) = { self.lock().running.get(&tenant).and_then(Weak::upgrade) } {
                    link.tick(renewed, &self.users_lease);
                }
            }
        }
    }
}
