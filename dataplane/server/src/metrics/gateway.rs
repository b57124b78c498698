//! Metrics of forwarded clients: names and labels, in one place. They exist on every data node, also without stable addresses.

use std::slice;
use std::sync::Arc;

use prometheus::Registry;

use super::families::{Families, Family, counter, gauge};
use crate::gateway::{Counters, Refusal};

/// Metrics of the node's gateway. `ops/docs/reference/metrics.md` describes them.
pub(super) const FAMILIES: &[Family<Counters>] = &[
    gauge(
        "tenure_gateway_connections",
        "Client connections that reach a primary by a stable address of this node.",
        |gateway, to| to.add(gateway.connections() as f64),
    ),
    counter(
        "tenure_gateway_bytes_total",
        "Bytes forwarded between clients and primaries on other nodes, in both directions.",
        |gateway, to| to.add(gateway.bytes() as f64),
    ),
    counter(
        "tenure_gateway_refused_connections_total",
        "Clients at stable addresses that were disconnected without having reached a primary, by reason.",
        |gateway, to| {
            for reason in Refusal::ALL {
                to.add_with(&[("reason", reason.label())], gateway.refused(reason) as f64);
            }
        },
    ),
];

/// Registers the metrics of a gateway.
pub(crate) fn register_gateway(registry: &Registry, counters: Arc<Counters>) -> Result<(), prometheus::Error> {
    let gateway = Families {
        labels: &[],
        names: FAMILIES,
    };
    gateway.register(registry, move |gateway| gateway.show(slice::from_ref(&*counters)))
}
