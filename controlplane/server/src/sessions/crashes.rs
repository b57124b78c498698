//! Blames tenants for the crashes that a data node reports when it registers.
//! A crash that is reported twice in a row counts once. The crashes of a deleted tenant are dropped.

use tenure_control_model::{Change, Crash, Event, EventId, Expect, Tenant, World, Write};
use tenure_types::TenantId;

use crate::shared::Shared;
use crate::text::{data_node, time};
use crate::view::new_id;

/// Returns the change that records these crashes, with events.
pub(super) fn blame(shared: &Shared, world: &World, crashes: &[(TenantId, Crash)]) -> Change {
    let mut change = Change::default();
    for before in &world.tenants {
        let mut after = before.clone();
        for (_, crash) in crashes.iter().filter(|(tenant, _)| *tenant == before.number) {
            let events = events(&mut after, *crash).into_iter().map(|(kind, message)| Event {
                id: EventId::new(new_id()),
                at: shared.now(),
                kind: kind.to_owned(),
                message,
                tenant: Some(before.id),
                cluster: None,
                shard: None,
                node: Some(crash.node),
            });
            change.writes.extend(events.map(Write::AddEvent));
        }
        if after != *before {
            change = change.with(Write::PutTenant(after, Expect::Revision(before.revision)));
        }
    }
    change
}

/// Records a crash, and returns the kinds and messages of its events.
fn events(tenant: &mut Tenant, crash: Crash) -> Vec<(&'static str, String)> {
    if tenant.crashes.contains(&crash) {
        return Vec::new();
    }
    let was_blocked = tenant.is_blocked(crash.code);
    tenant.blame(crash);
    let (name, code, node, at) = (&tenant.name, crash.code.name(), data_node(crash.node), time(crash.at));
    let mut events = vec![(
        "node-crashed",
        format!("{node} crashed at {at} in the {code} of tenant {name}"),
    )];
    if tenant.is_blocked(crash.code) && !was_blocked {
        let message =
            format!("{code} of tenant {name} were turned off: data nodes crashed in them twice within an hour");
        events.push(("tenant-code-blocked", message));
    }
    events
}
