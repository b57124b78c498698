//! Response bodies for snapshots, and the range that can be restored.

use tenure_admin as api;
use tenure_control_model::{Cluster, ListedSnapshot, Moments};
use tenure_types::Lsn;

use crate::snapshots::inherited_from;
use crate::text::time;
use crate::view::View;

/// Returns a snapshot, as the snapshotter reported it.
pub(crate) fn snapshot(listed: ListedSnapshot) -> api::Snapshot {
    let ListedSnapshot { shard, snapshot, .. } = listed;
    api::Snapshot {
        shard,
        lsn: snapshot.lsn.map_or(0, Lsn::get),
        begun_at: time(snapshot.begun_at),
        written_at: (snapshot.written_at.as_unix_millis() > 0).then(|| time(snapshot.written_at)),
        keys: snapshot.keys,
        bytes: snapshot.bytes,
        file: snapshot.file,
    }
}

/// Returns the time range that all shards have in common.
pub(super) fn restorable(view: &View, cluster: &Cluster) -> Option<api::Restorable> {
    let shards = view.shards_of(cluster.id);
    let moments = Moments::shared(shards.map(|shard| view.saved_of(shard.stream)?.restorable))?;
    let from = inherited_from(view, cluster, view.now).unwrap_or(moments.from);
    Some(api::Restorable {
        from: time(from.max(cluster.created_at)),
        to: time(moments.to),
    })
}
