//! Adds events for certificates of nodes that were not renewed in time.
//! One event per certificate, repeated after a restart of this process.

use std::collections::BTreeSet;
use std::time::Duration;

use tenure_control_model::Change;
use tenure_types::NodeName;

use crate::identity::event;
use crate::text::time;
use crate::view::View;

/// Time after a start in which running nodes have renewed their certificates.
const RENEWED_WITHIN: Duration = Duration::from_secs(10);

/// State between two passes.
#[derive(Debug, Default)]
pub(super) struct Expiry {
    /// Nodes whose events were added.
    announced: BTreeSet<NodeName>,
}

impl Expiry {
    pub(super) fn plan(&mut self, view: &View) -> Vec<Change> {
        let late = view
            .members()
            .filter(|row| view.watching_for > RENEWED_WITHIN && view.validity().is_late(row.expires_at));
        let (before, mut changes) = (std::mem::take(&mut self.announced), Vec::new());
        for row in late {
            self.announced.insert(row.name);
            let (name, end) = (row.name, time(row.expires_at));
            let message = format!("{name} does not renew its certificate, which is valid until {end}: see its log");
            changes
                .extend((!before.contains(&name)).then(|| event(view, name, "certificate-expiring", message).into()));
        }
        changes
    }
}
