//! Bound on the series whose labels a tenant chooses: names of commands and codes of errors.
//! Guarantees a bounded number in an hour, also if the tenant resets its statistics. Prometheus keeps each series in memory for hours.

use std::collections::{BTreeMap, HashSet};
use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use tenure_types::{StreamId, TenantId};
use tokio::time::Instant;

/// Maximum number of names of a tenant on a node in a window, counted for each shard: 100 for each shard of the default quota.
const NAMES_MAX: usize = 20_000;
const WINDOW: Duration = Duration::from_secs(3600);

/// Names that each tenant has had in the current window.
#[derive(Debug, Default)]
pub(super) struct Names {
    began: Option<Instant>,
    hashes: BTreeMap<TenantId, HashSet<u64>>,
    hasher: RandomState,
}

impl Names {
    /// Counts a name. Returns whether it may have series.
    pub(super) fn admit(&mut self, tenant: TenantId, stream: StreamId, name: &str, now: Instant) -> bool {
        if self.began.is_none_or(|began| now >= began + WINDOW) {
            (self.began, self.hashes) = (Some(now), BTreeMap::new());
        }
        let (known, hash) = (
            self.hashes.entry(tenant).or_default(),
            self.hasher.hash_one((stream, name)),
        );
        known.contains(&hash) || known.len() < NAMES_MAX && known.insert(hash)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tenant_gets_a_bounded_number_of_new_names_in_an_hour() {
        let (mut names, now, stream) = (Names::default(), Instant::now(), StreamId::from_bits(1));
        let mut admit = |tenant, name: usize, now| names.admit(TenantId::new(tenant), stream, &name.to_string(), now);
        assert!((0..NAMES_MAX).all(|name| admit(1, name, now)));
        assert!(!admit(1, NAMES_MAX, now) && admit(1, 0, now) && admit(2, NAMES_MAX, now));
        assert!(admit(1, NAMES_MAX, now + WINDOW));
    }
}
