//! Routing of requests to shards, and the differences between the modes of a cluster.
//!
//! Guarantees that a command runs only on the shard that has the slot of its keys, and that a replica shows keys only to a client
//! that has asked for a replica: by READONLY, or in a standalone cluster by its address. In cluster mode, all keys of a request must
//! be in one slot, however many shards there are. In a standalone cluster any keys may meet, and clients of a URL get no redirection.
//! Each turn uses the layout as it is when the turn begins.

use std::sync::Arc;

use tenure_engine::command::{Begin, BorrowedSpec, Find, Flags, Group, KeySpec};
use tenure_engine::{Args, Slot, key_slot, prefix_slot};
use tenure_ownership::Standing;
use tenure_types::{ClusterMode, NodeId};

use super::{Dispatch, Rejection, SessionError};
use crate::client::Endpoint;
use crate::layout::{ClusterLayout, ShardLayout};
use crate::replica::Replica;

/// Layout of a cluster as seen by one of its replicas.
#[derive(Debug)]
pub(crate) struct Routes {
    cluster: Arc<ClusterLayout>,
    /// Index of the replica's shard in the layout. `None` if the layout no longer has it, or the replica is retired.
    own: Option<usize>,
    node: NodeId,
}

impl Routes {
    pub(crate) fn of(replica: &Replica) -> Self {
        let cluster = replica.cluster();
        let own = cluster
            .shards
            .iter()
            .position(|shard| shard.name == replica.config.shard_name)
            .filter(|_| !replica.is_retired());
        let node = replica.config.node;
        Self { cluster, own, node }
    }

    /// Replaces the layout if it has changed.
    pub(crate) fn refresh(&mut self, replica: &Replica) {
        if !Arc::ptr_eq(&self.cluster, &replica.cluster()) {
            *self = Self::of(replica);
        }
    }

    pub(crate) fn cluster(&self) -> &Arc<ClusterLayout> {
        &self.cluster
    }

    /// Whether this shard has the slot.
    pub(super) fn has(&self, slot: Slot) -> bool {
        self.own().is_some_and(|own| own.has(slot.get()))
    }

    /// Checks whether the mode of the cluster has this command. As in Redis, that is done when it runs, not when it is queued.
    pub(super) fn check_mode(&self, spec: &BorrowedSpec<'_>) -> Result<(), SessionError> {
        match self.cluster.mode() {
            ClusterMode::Standalone if spec.group == Group::Cluster && !spec.flags.has(Flags::BOTH_MODES) => {
                Err(SessionError::NeedsClusterMode)
            }
            ClusterMode::Cluster if spec.flags.has(Flags::STANDALONE) => {
                let command = spec.name.to_ascii_uppercase();
                Err(SessionError::NeedsStandalone { command })
            }
            ClusterMode::Standalone | ClusterMode::Cluster => Ok(()),
        }
    }

    /// Checks whether keys in these slots may meet in one request or transaction.
    pub(super) fn check_together(&self, slots: KeySlots) -> Result<(), Rejection> {
        match slots {
            KeySlots::Several(_) if !self.cluster.is_standalone() => Err(Rejection::CrossSlot),
            KeySlots::None | KeySlots::One(_) | KeySlots::Several(_) => Ok(()),
        }
    }

    /// Checks whether a command with keys in these slots may run here. Returns a redirection if not.
    fn check(
        &self,
        slots: KeySlots,
        spec: &BorrowedSpec<'_>,
        standing: Standing,
        reads_replicas: bool,
    ) -> Result<(), Rejection> {
        self.check_together(slots)?;
        let (KeySlots::One(slot) | KeySlots::Several(slot)) = slots else {
            return Ok(());
        };
        let Some(own) = self.own().filter(|own| own.has(slot.get())) else {
            return Err(moved(slot, self.cluster.shard_of(slot.get())));
        };
        let is_primary_elsewhere = own.primary != self.node;
        match standing {
            Standing::Primary => Ok(()),
            // The layout doesn't have the new shards yet.
            Standing::Sealed => Err(Rejection::SlotNotServed),
            // Any replica serves the shard channels of its slots.
            _ if spec.flags.has(Flags::PUBSUB) => Ok(()),
            // The slot is right. Whether the shard can answer now is checked later.
            Standing::Loading | Standing::Asleep | Standing::Lapsed | Standing::Outdated | Standing::Broken
                if !is_primary_elsewhere =>
            {
                Ok(())
            }
            Standing::Loading
            | Standing::Asleep
            | Standing::Lapsed
            | Standing::Outdated
            | Standing::Broken
            | Standing::Replica
                if reads_replicas && spec.flags.has(Flags::READONLY) =>
            {
                Ok(())
            }
            // A script is redirected when it tries to write.
            Standing::Replica if reads_replicas && is_primary_elsewhere && spec.flags.has(Flags::RUNS_SCRIPT) => Ok(()),
            // The layout still names this node as the primary. A redirection would lead back here.
            Standing::Replica if !is_primary_elsewhere => Err(Rejection::SlotNotServed),
            Standing::Loading
            | Standing::Asleep
            | Standing::Lapsed
            | Standing::Outdated
            | Standing::Broken
            | Standing::Replica => Err(moved(slot, Some(own))),
        }
    }

    fn first_slot(&self) -> Option<Slot> {
        Slot::new(self.own()?.slots.first()?.first)
    }

    fn own(&self) -> Option<&ShardLayout> {
        self.cluster.shards.get(self.own?)
    }
}

impl Dispatch<'_, '_> {
    /// Checks whether a command with keys in these slots may run here. If not, returns a redirection in a form that the client knows.
    /// `reads_replicas`: whether a replica may answer a read.
    pub(super) fn check_route(
        &self,
        slots: KeySlots,
        spec: &BorrowedSpec<'_>,
        reads_replicas: bool,
    ) -> Result<(), Rejection> {
        let standing = self.turn.standing();
        let slots = match (standing, slots) {
            (Standing::Primary | Standing::Sealed, _) => slots,
            // The turn refuses its writes.
            _ if self.has_chosen_replica() => return Ok(()),
            // Commands such as SCAN read keys without naming one. Cluster clients send them to replicas on purpose.
            (Standing::Replica, KeySlots::None)
                if spec.flags.has(Flags::READONLY)
                    && (self.client.endpoint.get() == Endpoint::Primary || self.routes.cluster.is_standalone()) =>
            {
                if !reads_replicas
                    && !self.routes.cluster.is_standalone()
                    && self.client.info.borrow().needs_key_to_move()
                {
                    return Err(Rejection::OldMap);
                }
                self.routes.first_slot().map_or(slots, KeySlots::One)
            }
            _ => slots,
        };
        let checked = self.routes.check(slots, spec, standing, reads_replicas);
        if checked.is_ok() || !self.routes.cluster.is_standalone() {
            return checked;
        }
        if self.client.is_forwarded() {
            // Forwarded clients are disconnected when another node is the primary. So there is none, and the error says why.
            self.turn.can_run(Flags::WRITE)?;
            return Err(Rejection::SlotNotServed);
        }
        if let Err(Rejection::Moved { address, .. }) = &checked
            && self.client.info.borrow().follows_redirects
        {
            return Err(Rejection::Redirect {
                address: address.clone(),
            });
        }
        checked
    }

    /// Whether the client has connected to a replica of a standalone cluster, and wants no redirections.
    pub(super) fn has_chosen_replica(&self) -> bool {
        let has_chosen = match self.client.endpoint.get() {
            Endpoint::Primary => false,
            Endpoint::Replica => !self.client.info.borrow().follows_redirects,
            Endpoint::Reader => true,
        };
        has_chosen && self.routes.cluster.is_standalone()
    }
}

/// Returns the redirection to the primary of a shard.
pub(crate) fn moved(slot: Slot, to: Option<&ShardLayout>) -> Rejection {
    match to.and_then(ShardLayout::primary_address) {
        Some(address) => Rejection::Moved { slot, address },
        None => Rejection::SlotNotServed,
    }
}

/// Slots of the keys of a request or transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum KeySlots {
    /// There are no keys, or the arguments are invalid: the command reports that itself.
    #[default]
    None,
    /// All keys are in this slot.
    One(Slot),
    /// The keys are in different slots. The first key is in this one.
    Several(Slot),
}

impl KeySlots {
    /// Returns the slots of a command's keys.
    pub(super) fn of(spec: &BorrowedSpec<'_>, args: Args<'_>) -> Self {
        let one = |at: usize| args.get(at).map_or(Self::None, |key| Self::One(key_slot(key)));
        match spec.keys {
            [] => Self::None,
            // The most frequent case needs no list of positions.
            [
                KeySpec {
                    begin: Begin::At(at),
                    find: Find::Range { last: 0, .. },
                    ..
                },
            ] => one(*at),
            _ => {
                let positions = spec.key_positions(args).unwrap_or_default();
                let slots = positions.into_iter().map(one).fold(Self::None, Self::and);
                let prefixes = spec.option_keys.map(|find| find(args).prefixes).unwrap_or_default();
                prefixes
                    .into_iter()
                    .fold(slots, |slots, prefix| match (slots, prefix_slot(prefix)) {
                        (Self::One(slot), other) if other != Some(slot) => Self::Several(slot),
                        _ => slots,
                    })
            }
        }
    }

    /// Combines the slots of two groups of keys.
    pub(super) fn and(self, other: Self) -> Self {
        match (self, other) {
            (Self::None, slots) | (slots, Self::None) => slots,
            (Self::One(slot), Self::One(other)) if slot == other => self,
            (Self::One(slot) | Self::Several(slot), Self::One(_) | Self::Several(_)) => Self::Several(slot),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use tenure_engine::command::Spec;

    use super::*;
    use crate::testing::two_shards;

    fn spec(name: &str) -> &'static Spec {
        let specs = tenure_engine::commands::all().map(|command| &command.spec);
        specs.into_iter().find(|spec| spec.name == name).unwrap()
    }

    #[test]
    fn routing_depends_on_the_layout_the_standing_and_readonly() {
        use Standing::{Broken, Lapsed, Loading, Primary, Replica};
        let (get, set) = (spec("get"), spec("set"));
        // Standing, whether the node is the primary in the layout, command, READONLY, expected result.
        let cases = [
            (Primary, true, set, false, "here"),
            // The standing is newer than the layout.
            (Primary, false, set, false, "here"),
            (Loading, true, get, false, "here"),
            (Lapsed, true, get, false, "here"),
            (Broken, true, get, false, "here"),
            (Loading, false, get, false, "MOVED"),
            (Lapsed, false, get, false, "MOVED"),
            (Replica, false, get, false, "MOVED"),
            (Replica, false, get, true, "here"),
            (Replica, false, set, true, "MOVED"),
            // A redirection would lead back to this node.
            (Replica, true, get, false, "CLUSTERDOWN"),
            (Replica, true, get, true, "here"),
            (Replica, true, set, true, "CLUSTERDOWN"),
        ];
        let cluster = Arc::new(two_shards());
        let primary = cluster.shards[0].primary;
        let slot = Slot::new(0).unwrap();
        for (standing, is_primary, spec, readonly, expected) in cases {
            let routes = Routes {
                cluster: Arc::clone(&cluster),
                own: Some(0),
                node: if is_primary { primary } else { NodeId::new(9) },
            };
            let answer = match routes.check(KeySlots::One(slot), spec, standing, readonly) {
                Ok(()) => "here".to_owned(),
                Err(rejection) => rejection.to_string(),
            };
            let case = format!("{standing:?} {is_primary} {} {readonly}: {answer}", spec.name);
            assert!(answer.starts_with(expected), "{case}");
        }
    }

    #[test]
    fn a_shard_that_was_removed_from_the_layout_has_no_slots() {
        let routes = Routes {
            cluster: Arc::new(two_shards()),
            own: None,
            node: NodeId::new(1),
        };
        let slot = Slot::new(0).unwrap();
        let moved = routes.check(KeySlots::One(slot), spec("get"), Standing::Primary, false);
        assert!(matches!(moved, Err(Rejection::Moved { .. })), "{moved:?}");
    }
}
