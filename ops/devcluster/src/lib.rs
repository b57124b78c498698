//! Starts real processes of the platform on loopback and injects faults, for `tenure dev` and for tests.
//! Everything that a value has started ends when it is dropped. Ports, folders and CAs are not shared with other
//! clusters on the machine. Waits are always for a state, with a timeout. This package never touches processes or files
//! that it did not create.

mod control_node;
mod data_nodes;
mod delay;
mod fixed_clusters;
mod fleet;
mod links;
mod log_nodes;
mod log_routes;
mod pki;
mod placement;
mod platform;
mod port;
mod process;
mod proxy;
mod snapshot_node;

pub use control_node::{CLIENT_PORTS, ControlNode, ControlNodeOptions};
pub use data_nodes::{DataNodes, DataNodesOptions};
pub use delay::Delay;
pub use fixed_clusters::ClusterOptions;
pub use fleet::Fleet;
pub use links::Links;
pub use log_nodes::{LogNodes, LogNodesOptions, Profile};
pub use log_routes::LogRoutes;
pub use pki::{Authority, IdentitySection, credentials_file};
pub use placement::Placement;
pub use platform::{Platform, PlatformOptions};
pub use port::{Port, PortInUse, Ports};
pub use process::{Process, State};
pub use proxy::{Direction, Flow, Proxy, Seen};
pub use snapshot_node::{SnapshotNode, SnapshotNodeOptions};
