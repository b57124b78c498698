//! Memory limit of a replica, and how it falls.
//! Guarantees that an owner takes a lower limit only if its keys fit or can be evicted, and reports it only once it holds. The control plane
//! keeps the old limit reserved until then, so no write that races with the change gets memory that nobody counts.

use tenure_types::{ClusterSpec, EvictionPolicy};

use super::{Replica, State};
use crate::layout::limit;

/// Step in which a lower memory limit is approached, in bytes. Far less than the margin above the limit, so that no write fails.
const LOWERING_BYTES: usize = 256 << 10;

impl Replica {
    /// Applies the limit of the cluster, and its eviction policy.
    pub(super) fn apply_memory_limit(&self, state: &mut State) {
        // If keys can be evicted, `maintain` approaches a lower limit. Otherwise writes would fail until enough were evicted.
        let evicts = self.cluster().spec.eviction_policy != EvictionPolicy::NoEviction;
        let current = state.image.options().memory_bytes_max.filter(|_| evicts).unwrap_or(0);
        self.limit_memory(state, current.min(state.image.lasting_bytes()));
    }

    /// Takes the next step to a lower limit, once the keys of the last step are being evicted. Returns whether it has taken one.
    pub(super) fn lower_limit(&self) -> bool {
        let state = &mut *self.state.borrow_mut();
        let is_due = self.is_lowering(state) && state.image.excess_bytes() < LOWERING_BYTES && state.script.is_none();
        if is_due {
            self.limit_memory(state, state.image.memory_bytes().saturating_sub(LOWERING_BYTES));
        }
        is_due
    }

    /// Whether the replica is on its way to a lower limit.
    pub(super) fn is_lowering(&self, state: &State) -> bool {
        state.image.options().memory_bytes_max > Some(limit(self.wanted_limit(state)))
    }

    /// Returns the limit that the replica enforces, or would enforce as the owner.
    pub(super) fn reported_limit(&self, state: &State) -> u64 {
        let cluster = self.cluster();
        match state.image.options().memory_bytes_max.filter(|_| is_owner(state)) {
            Some(enforced) => enforced as u64,
            None => cluster.lower_memory_bytes.unwrap_or(cluster.spec.memory_bytes),
        }
    }

    /// Returns the lowest limit that the owner of a cache can reach, if it is asked for a lower one.
    pub(super) fn unevictable_bytes(&self, state: &State) -> Option<u64> {
        let cluster = self.cluster();
        let is_asked = is_owner(state) && cluster.spec.eviction_policy.evicts_all();
        (is_asked && self.wanted_limit(state) > cluster.lower_memory_bytes?).then(|| limit_min(state))
    }

    /// Returns the limit that the replica has or approaches. One that loads keeps the higher limit: its snapshot may be that large.
    fn wanted_limit(&self, state: &State) -> u64 {
        let (cluster, image) = (self.cluster(), &state.image);
        let is_possible = |lower: &u64| {
            let is_taken = image.options().memory_bytes_max == Some(limit(*lower));
            let bytes_max = image.ceiling_bytes().filter(|_| is_taken).unwrap_or(limit(*lower));
            let fits = image.lasting_bytes() <= bytes_max;
            is_owner(state) && (fits || cluster.spec.eviction_policy.evicts_all() && limit_min(state) <= *lower)
        };
        (cluster.lower_memory_bytes.filter(is_possible)).unwrap_or(cluster.spec.memory_bytes)
    }

    /// Sets the eviction policy, and lowers the limit of the image to `bytes`, but not below the wanted one.
    fn limit_memory(&self, state: &mut State, bytes: usize) {
        let (spec, memory_bytes) = (self.cluster().spec, self.wanted_limit(state));
        let wanted = limit(memory_bytes);
        if self.is_lowering(state) {
            self.signals.notify_change();
            self.reporting.news.note_activity();
            if bytes <= wanted {
                // Replicas that start would load the larger snapshot first, for which their nodes reserve no memory any more.
                self.statistics.note_snapshot_due(self.clock().wall());
            }
        }
        state.image.set_limits(Some(bytes.max(wanted)), spec.eviction_policy);
        self.growth.apply_limits(&ClusterSpec { memory_bytes, ..spec });
    }
}

/// Whether the replica owns its shard, and has all of its data.
fn is_owner(state: &State) -> bool {
    state.pipeline.as_deref().is_some_and(|pipeline| pipeline.has_loaded())
}

/// Returns the lowest limit that eviction can reach: libraries and scripts stay, and an eighth is left for keys.
fn limit_min(state: &State) -> u64 {
    state.image.metadata().memory_bytes() as u64 * 8 / 7
}
