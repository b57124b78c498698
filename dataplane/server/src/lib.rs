//! Data node: hosts the replicas that the control plane assigns to it, forwards clients to their primaries, and reports.
//! Guarantees that it serves without the control plane, and never waits for a tenant. Leaves to [`tenure_tenant`] all that runs for one
//! tenant, in a process of its own, and to the caller the log (a [`tenure_log::Log`]), the clock, and the start of processes.
//!
//! ```text
//!   control plane ◀─▶ Control ──layout──▶ DataNode ──▶ Tenants ══ orders, notices ══ one process each
//!          clients ──▶ Gateway, other ports ──▶ Entrances ──┘
//! ```
//!
//! A module imports only those after it. `cargo xtask verify` checks that.
//!
//! ```modules
//! control                                  # the session with the control plane, and the desired state on disk
//! node                                     # what is hosted
//! metrics, probe, gateway, entrances       # the ports
//! tenants                                  # all orders and notices
//! reports, room, plugins, user_changes     # services for tenants
//! sockets                                  # buffers of tenants' sockets
//! process, resolver, local_ports, pool, layout, task, generated
//! ```

mod control;
mod entrances;
mod gateway;
mod generated;
mod layout;
mod local_ports;
mod metrics;
mod node;
mod plugins;
mod pool;
mod probe;
mod process;
mod reports;
mod resolver;
mod room;
mod sockets;
mod task;
mod tenants;
mod user_changes;

pub use control::{Control, DesiredFile, DesiredFileError, Introduction, Modules};
pub use layout::{
    ClusterLayout, ClusterName, GatewayLayout, Layout, LayoutError, PluginLayout, PrivateKey, ReplicaLayout,
    Resharding, RouteLayout, ServerCertificate, ShardLayout, SlotRange, Users,
};
pub use local_ports::PortSettings;
pub use metrics::Measurer;
pub use node::{DataNode, DataNodeOptions, LogFactory, LogFactoryError, StartError};
pub use plugins::{ModuleReader, PluginReport};
pub use process::{Bounds, Child, InProcess, Launcher, Memory, Program, ServeSnapshot, SocketMemory, Usage};
pub use tenure_ownership::Standing;
pub use tenure_tenant::messages::{Loading, LogLine, PluginStats, Refused, ReplicaReport};
pub use tenure_tenant::{Parts, VOCABULARY, waits};
