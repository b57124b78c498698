//! Readiness of a node after its start. A rolling restart waits for it, and a load balancer may send no clients before it.
//! Guarantees that one tenant can't keep a node that others need from getting ready, or their clients from getting in. While most
//! tenants that are awake can't load, and more than one, the node is not ready: the cause may be its configuration, and then a rolling restart has to stop.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use tenure_ownership::Standing;
use tenure_types::TenantId;
use tokio::time::sleep;

use super::Control;
use crate::node::DataNode;

/// Time for which the node waits for plugins, and for states that follow its first one.
const PLUGINS_TIMEOUT: Duration = Duration::from_secs(60);

/// Time for which the node waits for the replicas of every tenant. Enough to load about 50 GiB.
const REPLICAS_TIMEOUT: Duration = Duration::from_secs(600);

/// Interval between checks after that.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

impl Control {
    /// Waits until the newest desired state is applied as far as possible, with the plugins whose modules are on disk, and the node is
    /// [ready](DataNode::ready). Without a stored state it first waits for one. Tenants that take too long are left behind.
    pub async fn ready(&self, node: &DataNode) {
        let without_plugins = async {
            self.first_applied().await;
            sleep(PLUGINS_TIMEOUT).await;
            node.ready().await;
        };
        let without_some_tenants = async {
            self.first_applied().await;
            sleep(REPLICAS_TIMEOUT).await;
            while !serves_most(awake_replicas(node), self.has_several_tenants()) {
                sleep(CHECK_INTERVAL).await;
            }
        };
        tokio::select! {
            () = self.complete(node) => {}
            () = without_plugins => {}
            () = without_some_tenants => {}
        }
    }

    /// Keeps telling whether the node has to take clients even if it is not ready, because no other node would. Never returns.
    pub async fn follow_need(&self, tell: &(dyn Fn(bool) + Sync)) -> Infallible {
        self.first_applied().await;
        let mut none_is_ready = self.none_is_ready.subscribe();
        loop {
            tell(*none_is_ready.borrow_and_update());
            // The sender is a part of `self`.
            let _ = none_is_ready.changed().await;
        }
    }

    /// Whether the platform has the clusters of more than one tenant.
    fn has_several_tenants(&self) -> bool {
        let wanted = self.received.wanted.borrow();
        let gateway = wanted.iter().filter_map(|desired| desired.gateway.as_ref());
        let mut tenants = gateway.flat_map(|gateway| &gateway.routes).map(|route| route.tenant);
        tenants.next().is_some_and(|first| tenants.any(|other| other != first))
    }

    async fn first_applied(&self) {
        let mut applied = self.applied.subscribe();
        let _ = applied.wait_for(|applied| applied.generation > 0).await;
    }

    async fn complete(&self, node: &DataNode) {
        let (mut wanted, mut applied) = (self.received.wanted.subscribe(), self.applied.subscribe());
        loop {
            wanted.mark_unchanged();
            applied.mark_unchanged();
            let newest = self.generation();
            let is_applied = newest > 0 && self.applied.borrow().is_complete(newest);
            tokio::select! {
                biased;
                _ = wanted.changed() => {}
                _ = applied.changed() => {}
                () = node.ready(), if is_applied => return,
            }
        }
    }
}

/// Returns the tenant of each replica that is awake, and whether it has settled.
fn awake_replicas(node: &DataNode) -> Vec<(TenantId, bool)> {
    let reports = node.report().into_iter();
    let awake = reports.filter(|report| report.standing != Standing::Asleep);
    let hosted = node.tenants.services.reports.hosted.borrow();
    (awake.filter_map(|report| Some((hosted.get(&report.stream)?.tenant, report.has_settled)))).collect()
}

/// Whether at least half of the tenants have only replicas that have settled. One tenant alone has no say if there are others.
fn serves_most(replicas: Vec<(TenantId, bool)>, has_several_tenants: bool) -> bool {
    let all = BTreeSet::from_iter(replicas.iter().map(|(tenant, _)| *tenant));
    let unsettled = replicas.into_iter().filter(|(_, has_settled)| !has_settled);
    let late = BTreeSet::from_iter(unsettled.map(|(tenant, _)| tenant));
    !all.is_empty() && late.len() * 2 <= all.len() || late.len() == 1 && has_several_tenants
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_tenant_is_left_behind_however_many_replicas_it_has_but_not_most_tenants() {
        let cases: [(&[(u64, bool)], bool); 5] = [
            (&[], false),
            (&[(1, true), (1, false)], false),
            (&[(1, false), (1, false), (1, false), (2, true)], true),
            (&[(1, false), (2, false), (3, true), (3, true), (3, true)], false),
            (&[(1, true)], true),
        ];
        for (replicas, expected) in cases {
            let named = replicas.iter().map(|&(tenant, has)| (TenantId::new(tenant), has));
            assert_eq!(serves_most(named.collect(), false), expected, "{replicas:?}");
        }
        let late = |tenants| Vec::from_iter((0..tenants).map(|tenant| (TenantId::new(tenant), false)));
        assert!(serves_most(late(1), true) && !serves_most(late(2), true));
    }
}
