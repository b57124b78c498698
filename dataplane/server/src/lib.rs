//! Data plane: serves the shards of many clusters to Redis clients. Each write is committed to the log before it is acknowledged.
//! Guarantees that a reply leaves only after everything that it depends on is committed, and that nothing is read after the end of the
//! lease.
//! Leaves to the caller the log (a [`tenure_log::Log`]), the clock and the layout.
//!
//! ```text
//!   socket ─▶ TLS ─▶ Connection ─▶ Session ─▶ Turn ─▶ Image        one thread per tenant: no locks, no other thread
//!                        ▲  held     table     │        │ effects
//!                        │ replies    of commands       ▼
//!                        └── released ◀── Pipeline ──▶ Log         one record for each turn or more, many in flight
//! ```
//!
//! Imports point one way: `control` → `node` → `metrics` and `probe` → `gateway` and `worker` → `listener` → `connection` and `commands` →
//! `session` and `relay` → `replica` → `frontend` → `plugin` and `pubsub` → `client` → all others.

mod access;
mod background;
mod budget;
mod client;
mod clocks;
mod cluster_name;
mod command_name;
mod commands;
mod connection;
mod control;
mod crash;
mod engines;
mod forwarded;
mod frontend;
mod gateway;
mod generated;
mod layout;
mod leases;
mod listener;
mod meter;
mod metrics;
mod node;
mod output;
mod plugin;
mod probe;
mod pubsub;
mod quota;
mod relay;
mod replica;
mod room;
mod scripts;
mod session;
mod snapshots;
mod statistics;
#[cfg(test)]
mod testing;
mod tls;
mod topology;
mod tracking;
mod worker;

pub use access::Users;
pub use cluster_name::ClusterName;
pub use commands::{VOCABULARY, waits};
pub use control::{Control, DesiredFile, DesiredFileError, Introduction, Modules};
pub use crash::CrashFile;
pub use layout::{
    ClusterLayout, GatewayLayout, Layout, LayoutError, PluginLayout, ReplicaLayout, Resharding, RouteLayout,
    ServerCertificate, ShardLayout, SlotRange,
};
pub use metrics::Measurer;
pub use node::{DataNode, DataNodeOptions, LogFactory, LogFactoryError, StartError};
pub use plugin::{LogLine, PluginReport, PluginStats};
pub use replica::{Loading, Refused, ReplicaReport};
pub use snapshots::{Reading, Snapshot, Snapshots, SnapshotsError, TooLarge};
pub use tenure_ownership::Standing;
