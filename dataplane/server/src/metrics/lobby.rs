//! Metrics of connections that have not logged in: names and help, in one place.

use std::slice;

use prometheus::Registry;
use tenure_lobby::Lobby;

use super::families::{Families, Family, counter, gauge};

/// Metrics of the node's lobby. `ops/docs/reference/metrics.md` describes them.
pub(super) const FAMILIES: &[Family<Lobby>] = &[
    gauge(
        "tenure_lobby_connections",
        "Client connections that have not logged in, on all ports.",
        |lobby, to| to.add(lobby.taken() as f64),
    ),
    gauge(
        "tenure_lobby_connections_max",
        "Limit of client connections that have not logged in.",
        |lobby, to| to.add(lobby.capacity() as f64),
    ),
    counter(
        "tenure_lobby_evicted_connections_total",
        "Client connections that were closed before their login, because newer ones needed their place.",
        |lobby, to| to.add(lobby.evicted() as f64),
    ),
];

/// Registers the metrics of a lobby.
pub(crate) fn register_lobby(registry: &Registry, lobby: Lobby) -> Result<(), prometheus::Error> {
    let families = Families {
        labels: &[],
        names: FAMILIES,
    };
    families.register(registry, move |families| families.show(slice::from_ref(&lobby)))
}
