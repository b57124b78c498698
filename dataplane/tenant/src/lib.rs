//! Process of one tenant on a data node: its workers, with their replicas, connections, commands, scripts and plugins.
//! Guarantees that a reply leaves only after everything that it depends on is committed, and that nothing is read after the end of the
//! lease. Leaves to the node what is hosted, the ports, the log, the object store, the control plane and other tenants. The two share
//! nothing but [`messages`].
//!
//! ```text
//!   socket ─▶ TLS ─▶ Connection ─▶ Session ─▶ Turn ─▶ Image        one thread for a shard: no locks, no other thread
//!                        ▲  held     table     │        │ effects
//!                        │ replies    of commands       ▼
//!                        └── released ◀── Pipeline ──▶ Log         one record for each turn or more, many in flight
//! ```
//!
//! A module imports only those after it. `cargo xtask verify` checks that.
//!
//! ```modules
//! program, tenant, worker                             # orders of the node, and the threads that execute them
//! listener, connection, commands, session             # the way of a request
//! replica + relay                                     # a shard, and its links to other replicas
//! frontend, plugin, scripts                           # what the clients of an address share
//! tracking, pubsub, statistics, output, access
//! process, remote, client, topology, tls, entrance
//! meter, leases, observe, node                        # what the node renews, watches and collects
//! budget, quota, clocks, snapshots, batches
//! messages, layout                                    # plain data
//! forwarded, sockets, command_name, background, encodings
//! ```

mod access;
mod background;
mod batches;
mod budget;
mod client;
mod clocks;
mod command_name;
mod commands;
mod connection;
mod encodings;
mod entrance;
pub mod forwarded;
mod frontend;
pub mod layout;
mod leases;
mod listener;
pub mod messages;
mod meter;
mod node;
pub mod observe;
mod output;
mod plugin;
pub mod process;
mod program;
mod pubsub;
mod quota;
mod relay;
mod remote;
mod replica;
mod scripts;
mod session;
mod snapshots;
pub mod sockets;
mod statistics;
mod tenant;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
mod tls;
mod topology;
mod tracking;
mod worker;

pub use batches::Batches;
pub use commands::{VOCABULARY, waits};
pub use node::{LeaseState, UsersLease};
pub use program::{Parts, run, threads_max};
pub use tls::{ClusterKey, UnusableCertificate, check_certificate, without_key};

/// Redis version that clients are told: the one whose commands are supported.
pub const REDIS_VERSION: &str = "7.4.0";

/// Formats an error with its causes.
pub fn error_chain(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(Some(error), |error| error.source());
    causes.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}
