//! Adds events for certificates of data nodes that expire within a month.
//! One event per certificate, repeated after a restart of this process. `certificates` renews those that the control plane issues itself.

use std::collections::BTreeSet;
use std::time::Duration;

use tenure_control_model::{Change, Event, Write};
use tenure_types::NodeId;

use crate::show::data_node;
use crate::view::View;

/// Remaining validity from which an event is added.
const SOON: Duration = Duration::from_secs(30 * DAY_SECONDS);
const DAY_SECONDS: u64 = 24 * 3600;

/// State between two passes.
#[derive(Debug, Default)]
pub(super) struct Expiry {
    /// Nodes whose events were added.
    announced: BTreeSet<NodeId>,
}

impl Expiry {
    pub(super) fn plan(&mut self, view: &View) -> Vec<Change> {
        let mut changes = Vec::new();
        for node in view.nodes.iter().filter(|node| view.is_alive(node.id)) {
            let Some(expires_at) = node.certificate_expires_at else {
                continue;
            };
            let left_millis = expires_at.as_unix_millis().saturating_sub(view.now.as_unix_millis());
            let left = Duration::from_millis(left_millis);
            if left > SOON {
                self.announced.remove(&node.id);
                continue;
            }
            if !self.announced.insert(node.id) {
                continue;
            }
            let (name, days) = (data_node(node.id), left.as_secs() / DAY_SECONDS);
            let message =
                format!("the certificate of {name} expires in {days} days: issue a new one and restart {name}");
            let event = Event {
                node: Some(node.id),
                ..view.event("certificate-expiring", None, message)
            };
            changes.push(Change::from(Write::AddEvent(event)));
        }
        changes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::Options;
    use crate::testing::{NOW, observed, world};
    use tenure_types::WallTime;

    #[test]
    fn an_event_is_added_a_month_before_a_certificate_expires() {
        let (mut world, observed, options) = (world(), observed(), Options::default());
        let mut expiry = Expiry::default();
        let mut events = |days: u64| {
            let expires_at = NOW.as_unix_millis() + days * DAY_SECONDS * 1000;
            world.nodes[1].certificate_expires_at = Some(WallTime::from_unix_millis(expires_at));
            expiry.plan(&View::of(&world, &observed, &options)).len()
        };
        assert_eq!([31, 30, 29, 365, 1].map(&mut events), [0, 1, 0, 0, 1]);
    }
}
