//! Restore window of a cluster: whether the limit of its archive has made it shorter than its setting.

use std::time::Duration;

use tenure_control_model::{Cluster, Shard, World};
use tenure_types::WallTime;

use crate::observed::since;
use crate::show::time;

/// Returns a message if some moments of the restore window can't be restored any more. `shards` are those of the cluster.
pub(crate) fn short_window<'a>(
    world: &World,
    cluster: &Cluster,
    shards: impl Iterator<Item = &'a Shard>,
    now: WallTime,
) -> Option<String> {
    let truncated = shards.filter_map(|shard| {
        let saved = world.saved_of(shard.stream).filter(|saved| saved.is_truncated)?;
        Some((saved.restorable?.from, &shard.name))
    });
    let (from, shard) = truncated.max()?;
    let is_short = since(from, now) < Duration::from_secs(cluster.spec.restore_window_seconds);
    is_short.then(|| {
        let (from, mib) = (time(from), cluster.spec.archive_bytes() >> 20);
        format!("moments before {from} cannot be restored: the archive of shard {shard} is limited to {mib} MiB")
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{NOW, SHOP, before, world};
    use tenure_control_model::Moments;

    #[test]
    fn a_window_is_short_if_moments_within_it_were_removed() {
        // Window in seconds, age of the first moment in seconds, whether there were earlier ones; expected result.
        let cases = [
            (600, 599, true, true),
            (600, 600, true, false),
            (600, 599, false, false),
            (0, 0, true, false),
        ];
        for case @ (window, age, is_truncated, is_short) in cases {
            let mut world = world();
            world.clusters[SHOP].spec.restore_window_seconds = window;
            let from = before(age * 1000);
            (world.saved[1].restorable, world.saved[1].is_truncated) = (Some(Moments { from, to: NOW }), is_truncated);
            let message = short_window(&world, &world.clusters[SHOP], world.shards.iter(), NOW);
            assert_eq!(message.is_some(), is_short, "{case:?}");
        }
    }
}
