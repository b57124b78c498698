//! Starts and stops real processes of the platform on loopback, for `tenure dev` and for tests.
//! Everything that a value has started ends when it is dropped. Ports, folders and CAs are not shared with other
//! clusters on the machine. Waits are always for a state, with a timeout. This package never touches processes or files
//! that it did not create.

mod control_node;
mod data_nodes;
mod fleet;
mod log_nodes;
mod pki;
mod platform;
mod port;
mod process;
mod snapshot_node;

pub use control_node::{CLIENT_PORTS, ControlNode, ControlNodeOptions};
pub use data_nodes::{DataNodes, DataNodesOptions};
pub use fleet::Fleet;
pub use log_nodes::{LogNodes, LogNodesOptions, Profile};
pub use pki::{Authority, IdentitySection, credentials_file};
pub use platform::{Platform, PlatformOptions};
pub use port::{Port, PortInUse, Ports};
pub use process::{Process, State, children};
pub use snapshot_node::{SnapshotNode, SnapshotNodeOptions};
