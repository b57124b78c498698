//! Faults and delays of the network between the processes of `tenure_devcluster`. Needs no root: a process gets the
//! address of a proxy in its configuration, and uses it from its next start on. A proxy ends when it is dropped.

mod config;
mod delay;
mod links;
mod proxy;

pub use config::{edit_config, redirect};
pub use delay::Delay;
pub use links::Links;
pub use proxy::{Direction, Flow, Proxy, Seen};
