//! Topology of a cluster, as known to a worker: the layout with the current primaries, which are learned from the log.
//! Guarantees that the primary of a shard never goes back to an older epoch, in whatever order reports and layouts
//! arrive. A returned layout never changes. It is replaced by another one, so its address shows whether it is current.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tenure_engine::Slot;
use tenure_ownership::life::Unavailable;
use tenure_types::{Address, Epoch, NodeId, StreamId};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::layout::{ClusterLayout, ShardLayout};

/// Time for which the nodes of a handover poll the log more often.
const FAST_POLLING_FOR: Duration = Duration::from_secs(5);

/// Topology of a cluster, shared by its replicas on one worker.
#[derive(Debug)]
pub(crate) struct Topology {
    /// Layout as received from the control plane, with the preferred primaries.
    desired: RefCell<Arc<ClusterLayout>>,
    /// Layout with the current primaries.
    layout: RefCell<Arc<ClusterLayout>>,
    /// Layout after the current resharding, with the current primaries.
    resharded: RefCell<Option<Arc<ClusterLayout>>>,
    /// Newest known epoch of each shard, and its owner. Without one, the first choice counts as the primary.
    owners: RefCell<BTreeMap<StreamId, (Epoch, NodeId)>>,
    /// Sleeping shards whose entry in `owners` is a stand-in for an unreachable last owner.
    stand_ins: RefCell<BTreeSet<StreamId>>,
    /// Epochs to hand over, with the arrival times of the orders.
    handovers: RefCell<BTreeMap<StreamId, (Epoch, Instant)>>,
    was_settled: Cell<bool>,
    /// Notified when the layout is replaced.
    layout_changed: watch::Sender<()>,
}

impl Topology {
    /// Creates the topology, without any known owner.
    pub(crate) fn new(layout: ClusterLayout) -> Rc<Self> {
        let layout = Arc::new(layout);
        let topology = Self {
            desired: RefCell::new(Arc::clone(&layout)),
            layout: RefCell::new(Arc::clone(&layout)),
            resharded: RefCell::default(),
            owners: RefCell::default(),
            stand_ins: RefCell::default(),
            handovers: RefCell::default(),
            was_settled: Cell::new(false),
            layout_changed: watch::Sender::new(()),
        };
        topology.set_layout(layout);
        Rc::new(topology)
    }

    /// Returns the layout with the current primaries.
    pub(crate) fn layout(&self) -> Arc<ClusterLayout> {
        Arc::clone(&self.layout.borrow())
    }

    /// Returns the layout for the clients of a replica. Children and sealed parents show the new shards, so a child never redirects a
    /// client back to a parent.
    pub(crate) fn layout_for(&self, stream: StreamId, is_sealed: bool) -> Arc<ClusterLayout> {
        let is_in = |layout: &ClusterLayout| layout.shards.iter().any(|shard| shard.stream == stream);
        let (layout, resharded) = (self.layout.borrow(), self.resharded.borrow());
        let after = resharded
            .as_ref()
            .filter(|after| is_in(after) || is_sealed && is_in(&layout));
        Arc::clone(after.unwrap_or(&layout))
    }

    /// Reads the layout of a shard, with the first choice as its primary. Returns `None` if the cluster no longer has the shard.
    pub(crate) fn desired_shard<T>(&self, stream: StreamId, read: impl FnOnce(&ShardLayout) -> T) -> Option<T> {
        self.desired.borrow().shard(stream).map(read)
    }

    /// Returns a receiver that is notified when the layout is replaced, a replica is sealed, or an address passes to a successor.
    pub(crate) fn layout_changes(&self) -> watch::Receiver<()> {
        self.layout_changed.subscribe()
    }

    /// Whether this node has ever seen the cluster without a move in progress. If not, its replica may be the target of a move.
    pub(crate) fn was_settled(&self) -> bool {
        self.was_settled.get()
    }

    /// Returns the newest known epoch of a shard.
    pub(crate) fn epoch_of(&self, stream: StreamId) -> Epoch {
        self.owners
            .borrow()
            .get(&stream)
            .map_or(Epoch::NONE, |(epoch, _)| *epoch)
    }

    /// Returns the last known owner of a shard.
    pub(crate) fn owner_of(&self, stream: StreamId) -> Option<NodeId> {
        self.owners.borrow().get(&stream).map(|(_, owner)| *owner)
    }

    /// Replaces the layout. Keeps the known primaries that still host their shard.
    pub(crate) fn set_layout(&self, layout: Arc<ClusterLayout>) {
        self.was_settled
            .update(|was| was || !layout.shards.iter().any(|shard| layout.is_moving(shard)));
        self.owners
            .borrow_mut()
            .retain(|stream, _| layout.shard(*stream).is_some());
        let given_up = layout
            .live_shards()
            .filter_map(|shard| Some((shard.stream, shard.give_up?)));
        let mut handovers = BTreeMap::new();
        for (stream, epoch) in given_up {
            let known = self.handovers.borrow().get(&stream).copied();
            // A repeated order keeps its arrival time.
            let since = known.filter(|(known, _)| *known == epoch).map(|(_, since)| since);
            handovers.insert(stream, (epoch, since.unwrap_or_else(Instant::now)));
        }
        self.handovers.replace(handovers);
        self.desired.replace(layout);
        self.show_owners();
        self.notify_change();
    }

    /// Notifies the receivers of [`Self::layout_changes`].
    pub(crate) fn notify_change(&self) {
        self.layout_changed.send_replace(());
    }

    fn show_owners(&self) {
        let desired = self.desired.borrow();
        let resharded = desired.resharded().map(|after| self.with_owners(Arc::new(after)));
        self.resharded.replace(resharded);
        self.layout.replace(self.with_owners(Arc::clone(&desired)));
    }

    fn with_owners(&self, layout: Arc<ClusterLayout>) -> Arc<ClusterLayout> {
        let owners = self.owners.borrow();
        let owner_of = |shard: &ShardLayout| {
            let (_, owner) = owners.get(&shard.stream)?;
            (shard.primary != *owner && shard.address_on(*owner).is_some()).then_some(*owner)
        };
        if layout.shards.iter().all(|shard| owner_of(shard).is_none()) {
            return layout;
        }
        let mut changed = ClusterLayout::clone(&layout);
        for shard in &mut changed.shards {
            shard.primary = owner_of(shard).unwrap_or(shard.primary);
        }
        Arc::new(changed)
    }

    /// Notes the owner of an epoch, as reported by the log. Returns whether it is newer than the known one.
    pub(crate) fn learn(&self, stream: StreamId, epoch: Epoch, owner: NodeId) -> bool {
        let is_newer = epoch > self.epoch_of(stream);
        let has_stand_in = epoch >= self.epoch_of(stream) && self.stand_ins.borrow_mut().remove(&stream);
        if !is_newer && !has_stand_in {
            return false;
        }
        let known = self.layout_for(stream, false);
        // If the owner has no address, the layout is outdated.
        let Some(shard) = known.shard(stream).filter(|shard| shard.address_on(owner).is_some()) else {
            return false;
        };
        self.owners.borrow_mut().insert(stream, (epoch, owner));
        if shard.primary != owner {
            self.show_owners();
        }
        is_newer
    }

    /// Names a node as the primary of a sleeping shard, until the log shows an owner.
    pub(crate) fn stand_in(&self, stream: StreamId, node: NodeId) {
        let epoch = self.epoch_of(stream);
        self.owners.borrow_mut().insert(stream, (epoch, node));
        self.stand_ins.borrow_mut().insert(stream);
        self.show_owners();
    }

    /// Whether a handover was ordered recently, and no newer epoch is known.
    pub(crate) fn is_in_handover(&self, stream: StreamId) -> bool {
        let known = self.epoch_of(stream);
        let handovers = self.handovers.borrow();
        let handover = handovers.get(&stream);
        handover.is_some_and(|(epoch, since)| known <= *epoch && since.elapsed() < FAST_POLLING_FOR)
    }
}

/// Redirection of a client to the primary of a slot. Its text is sent to the client.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("MOVED {} {}:{}", slot.get(), address.host, address.port)]
pub(crate) struct Moved {
    pub(crate) slot: Slot,
    pub(crate) address: Address,
}

impl Moved {
    /// Returns the redirect for a slot, or `None` if the slot is not served.
    pub(crate) fn of(slot: Slot, cluster: &ClusterLayout) -> Option<Self> {
        let address = cluster.shard_of(slot.get())?.primary_address()?;
        Some(Self { slot, address })
    }

    /// Returns the error for a client: MOVED, or CLUSTERDOWN without a redirect.
    pub(crate) fn text(moved: Option<Self>) -> String {
        moved.map_or_else(|| Unavailable::SlotNotServed.to_string(), |moved| moved.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::harness::layout;

    fn primaries(topology: &Topology) -> Vec<u64> {
        let layout = topology.layout();
        layout.shards.iter().map(|shard| shard.primary.get()).collect()
    }

    #[test]
    fn the_newest_epoch_determines_the_primary_and_older_ones_are_ignored() {
        let topology = Topology::new(layout());
        let stream = topology.layout().shards[0].stream;
        let learn = |epoch, node| topology.learn(stream, Epoch::new(epoch), NodeId::new(node));
        assert!(learn(3, 2));
        assert_eq!(
            (primaries(&topology), topology.epoch_of(stream)),
            (vec![2, 3], Epoch::new(3))
        );
        assert!(!learn(2, 1) && !learn(3, 1));
        assert_eq!(primaries(&topology), [2, 3]);
        assert!(learn(4, 1));
        assert_eq!(primaries(&topology), [1, 3]);
    }

    #[test]
    fn an_owner_that_is_missing_in_the_layout_is_ignored() {
        let topology = Topology::new(layout());
        let stream = topology.layout().shards[0].stream;
        assert!(!topology.learn(stream, Epoch::new(1), NodeId::new(9)));
        assert!(!topology.learn(StreamId::from_bits(99), Epoch::new(1), NodeId::new(1)));
        assert_eq!(primaries(&topology), [1, 3]);
    }

    #[test]
    fn a_returned_layout_never_changes() {
        let topology = Topology::new(layout());
        let before = topology.layout();
        let stream = before.shards[0].stream;
        topology.learn(stream, Epoch::new(1), before.shards[0].primary);
        assert!(Arc::ptr_eq(&before, &topology.layout()), "the layout is still current");
        topology.learn(stream, Epoch::new(2), NodeId::new(2));
        assert!(!Arc::ptr_eq(&before, &topology.layout()));
        assert_eq!(before.shards[0].primary, NodeId::new(1));
    }

    #[test]
    fn a_new_layout_keeps_the_known_primaries() {
        let topology = Topology::new(layout());
        let stream = layout().shards[0].stream;
        assert!(topology.learn(stream, Epoch::new(3), NodeId::new(2)));
        let mut next = layout();
        let moved: tenure_types::Address = "127.0.0.9:7009".parse().unwrap();
        next.shards[0].replicas[1].address = moved.clone();
        topology.set_layout(Arc::new(next.clone()));
        assert_eq!(primaries(&topology), [2, 3]);
        assert_eq!(topology.layout().shards[0].primary_address(), Some(moved));
        assert_eq!(
            topology.desired_shard(stream, |shard| shard.primary),
            Some(NodeId::new(1))
        );
        assert!(!topology.learn(stream, Epoch::new(2), NodeId::new(1)));
        // The owner is removed from the layout, and added again.
        let without = ClusterLayout {
            shards: vec![
                ShardLayout {
                    replicas: vec![next.shards[0].replicas[0].clone()],
                    ..next.shards[0].clone()
                },
                next.shards[1].clone(),
            ],
            ..next.clone()
        };
        topology.set_layout(Arc::new(without));
        assert_eq!(
            (primaries(&topology), topology.epoch_of(stream)),
            (vec![1, 3], Epoch::new(3))
        );
        topology.set_layout(Arc::new(next));
        assert_eq!(primaries(&topology), [2, 3]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_handover_has_priority_for_a_limited_time_or_until_a_newer_epoch_is_known() {
        let order = |epoch| {
            let mut layout = layout();
            layout.shards[0].give_up = Some(Epoch::new(epoch));
            Arc::new(layout)
        };
        let topology = Topology::new(layout());
        let stream = layout().shards[0].stream;
        topology.learn(stream, Epoch::new(3), NodeId::new(1));
        assert!(!topology.is_in_handover(stream));
        topology.set_layout(order(2));
        assert!(!topology.is_in_handover(stream), "the epoch has already ended");
        topology.set_layout(order(3));
        assert!(topology.is_in_handover(stream));
        tokio::time::advance(FAST_POLLING_FOR / 2).await;
        topology.set_layout(order(3));
        tokio::time::advance(FAST_POLLING_FOR / 2).await;
        assert!(
            !topology.is_in_handover(stream),
            "a repeated order doesn't extend the time"
        );
        topology.learn(stream, Epoch::new(4), NodeId::new(2));
        topology.set_layout(order(4));
        assert!(topology.is_in_handover(stream));
        topology.learn(stream, Epoch::new(5), NodeId::new(1));
        assert!(!topology.is_in_handover(stream));
    }
}
