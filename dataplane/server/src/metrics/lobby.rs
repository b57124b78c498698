//! Metrics of connections that have not logged in, or were reset: names and help, in one place.

use std::slice;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use prometheus::Registry;
use tenure_lobby::Lobby;

use super::families::{Families, Family, counter, gauge};
use crate::sockets::Sockets;

/// Metrics of the node's lobby and sockets. `ops/docs/reference/metrics.md` describes them.
pub(super) const FAMILIES: &[Family<(Lobby, Arc<Sockets>)>] = &[
    gauge(
        "tenure_lobby_connections",
        "Client connections that have not logged in, on all ports.",
        |(lobby, _), to| to.add(lobby.taken() as f64),
    ),
    gauge(
        "tenure_lobby_connections_max",
        "Limit of client connections that have not logged in.",
        |(lobby, _), to| to.add(lobby.capacity() as f64),
    ),
    counter(
        "tenure_lobby_evicted_connections_total",
        "Client connections that were closed before their login, because newer ones needed their place.",
        |(lobby, _), to| to.add(lobby.evicted() as f64),
    ),
    counter(
        "tenure_sockets_reset_total",
        "Connections with much unread data that were reset, because the machine lacked memory for sockets.",
        |(_, sockets), to| to.add(sockets.resets.load(Ordering::Relaxed) as f64),
    ),
];

/// Registers the metrics.
pub(crate) fn register_lobby(registry: &Registry, of: (Lobby, Arc<Sockets>)) -> Result<(), prometheus::Error> {
    let families = Families {
        labels: &[],
        names: FAMILIES,
    };
    families.register(registry, move |families| families.show(slice::from_ref(&of)))
}
