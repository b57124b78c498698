//! Spreads the primaries out again after a data node has come back: starts a rebalance that only hands primaries over to it.
//! Guarantees that the node has been alive for `spread_after`, and that a primary stays where an operator or a tenant has put it.
//! A handover disconnects clients, so one is planned only if it improves the balance.

use std::collections::{BTreeMap, BTreeSet};

use tenure_control_model::{Change, Expect, Node, Standing, Write};
use tenure_types::{BootTime, NodeId};

use crate::moves::PLANNED_MAX;
use crate::operations::rebalance::Rebalance;
use crate::text::data_node;
use crate::view::View;
use crate::workflow;

/// Multiple of `spread_after` from which replicas of the node that are still loading are not waited for.
const LOADING_FACTOR: u32 = 30;

/// State between two passes: the process of each live node, and since when it waits for its primaries. `None` once it has got them.
#[derive(Debug, Default)]
pub(super) struct Spread(BTreeMap<NodeId, (u64, Option<BootTime>)>);

impl Spread {
    pub(super) fn plan(&mut self, view: &View) -> Option<Change> {
        let known = |node: &Node| {
            let known = self.0.get(&node.id).filter(|(process, _)| *process == node.process);
            (node.id, known.copied().unwrap_or((node.process, Some(view.boot))))
        };
        self.0 = view
            .nodes
            .iter()
            .filter(|node| view.is_open(node.id))
            .map(known)
            .collect();
        // Drains, upgrades and rebalances have plans of their own.
        let is_free = view.operations.iter().all(|operation| operation.cluster.is_some());
        let after = view.options.spread_after.filter(|_| is_free)?;
        let is_due = |node: NodeId, since: BootTime| {
            let (waited, report) = (view.boot.elapsed_since(since), view.report_of(node));
            let mut replicas = report.into_iter().flat_map(|report| &report.replicas);
            waited >= after.saturating_mul(LOADING_FACTOR)
                || waited >= after && replicas.all(|seen| seen.standing != Standing::Loading)
        };
        let due = self
            .0
            .iter()
            .filter_map(|(node, (_, since))| is_due(*node, (*since)?).then_some(*node));
        let due = Some(BTreeSet::from_iter(due)).filter(|due| !due.is_empty())?;
        let rebalance = Rebalance::of_primaries(view, &due);
        let targets = Vec::from_iter(rebalance.targets());
        for (_, (_, since)) in self.0.iter_mut().filter(|(node, _)| due.contains(node)) {
            *since = (targets.len() == PLANNED_MAX).then_some(view.boot);
        }
        let names = Vec::from_iter(BTreeSet::from_iter(&targets).into_iter().map(|node| data_node(*node)));
        let message = format!("primaries go back to {}: {} in all", names.join(" and "), targets.len());
        let writes = vec![
            Write::PutOperation(workflow::new(view, None, &rebalance), Expect::Absent),
            Write::AddEvent(view.event("primaries-spreading", None, message)),
        ];
        (!targets.is_empty()).then_some(Change { writes })
    }
}
