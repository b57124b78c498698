//! Admits snapshotters that have shown the platform's object store, and notes the log nodes that the quorum has removed.
//! Both are stored and never taken back, so no outage of the object store, the log or this process changes a grant.

use tenure_control_model::{Admission, Change, Expect, Identity, Write};
use tenure_types::NodeRole;

use crate::view::View;

pub(super) fn plan(view: &View) -> Vec<Change> {
    let change = |row: &Identity| {
        let admission = due(view, row)?;
        let changed = Identity {
            admission,
            ..row.clone()
        };
        Some(Write::PutIdentity(changed, Expect::Revision(row.revision)).into())
    };
    let live = view.identities.iter().filter(|row| row.revoked_at.is_none());
    live.filter_map(change).collect()
}

/// Returns the next admission of a node, if it is due.
fn due(view: &View, row: &Identity) -> Option<Admission> {
    match row.admission {
        Admission::Pending => {
            let mut reports = view.snapshotters.iter();
            let report = reports.find(|report| NodeRole::Snapshot.node(report.id) == row.name)?;
            let has_store = report.store.is_some() && report.store == view.object_store;
            // An earlier report is from another key with the same number.
            (has_store && report.seen_at > row.joined_at).then_some(Admission::Member)
        }
        Admission::Member => view.has_left_quorum(row.name).then_some(Admission::Removed),
        Admission::Removed => None,
    }
}
