//! Memory of the tenants' processes as the kernel sees it: the last resort for memory that no limit counts, such as the gaps between keys.
//! Guarantees that nothing happens while the node has memory left. Otherwise the tenant that is furthest beyond its reservation is ended,
//! and loads its shards again. One that stays within its reservation is never chosen.

use std::time::Duration;

use super::{Failure, Tenants};

/// Interval between measurements: while half of the memory is free, and otherwise.
const INTERVAL_MAX: Duration = Duration::from_secs(1);
const INTERVAL_MIN: Duration = Duration::from_millis(200);

impl Tenants {
    /// Keeps the memory of all tenants together below `bytes_max`. Never returns.
    pub(crate) async fn limit_memory(&self, bytes_max: u64) {
        loop {
            let free_bytes = self.end_largest(bytes_max);
            self.services.compilers.set_unused_bytes(free_bytes);
            tokio::time::sleep(if free_bytes > bytes_max / 2 {
                INTERVAL_MAX
            } else {
                INTERVAL_MIN
            })
            .await;
        }
    }

    /// Measures the tenants, and ends one if they hold too much. Returns the memory that they leave.
    fn end_largest(&self, bytes_max: u64) -> u64 {
        let mut links = self.links();
        // Its memory will be free in a moment.
        links.retain(|link| link.inbox.end().is_none());
        let held = Vec::from_iter(links.iter().map(|link| (link.inbox.memory_bytes(), link)));
        let all_bytes: u64 = held.iter().map(|(bytes, _)| bytes).sum();
        if all_bytes > bytes_max {
            let excess = held
                .iter()
                .map(|(bytes, link)| (bytes.saturating_sub(link.inbox.reserved_bytes()), link));
            if let Some((excess_bytes @ 1.., link)) = excess.max_by_key(|(bytes, _)| *bytes) {
                link.fail(Failure::Memory { excess_bytes });
            }
        }
        bytes_max.saturating_sub(all_bytes)
    }
}
