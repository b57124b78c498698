//! Control plane: turns the requests of operators and tenants into the desired state of data nodes.
//! Guarantees that clusters serve their clients while this process is down, and that a decision is in SQL before it is carried
//! out. Concurrent decisions are resolved by the revision of the row or by the epoch in the log. The binary provides sockets,
//! files, clocks and the client of the log.
//!
//! ```text
//!   rest ─▶ service ─▶ requests, operations ─▶ Store ◀─ reconcilers, workflows ◀─ observed ◀─ log (Describe)
//!                                                │                │                            ▲
//!                                                ▼                └── Fence, Delete ───────────┘
//!                                     sessions, snapshots ──▶ data nodes and snapshotters (desired state down, reported state up)
//! ```

mod allocations;
mod backup;
mod built_in;
mod bulletin;
mod clients;
mod convert;
mod desired;
mod focus;
#[allow(missing_docs, clippy::all, unreachable_pub)]
mod generated;
mod history;
mod identity;
mod metrics;
mod moves;
mod observe;
mod observed;
mod operations;
mod options;
mod plugin_check;
mod processes;
mod reader;
mod reconcile;
mod recover;
mod requests;
mod rest;
mod run;
mod service;
mod sessions;
mod settings;
mod shared;
mod show;
mod sleep;
mod snapshots;
mod stall;
#[cfg(test)]
mod testing;
mod timeline;
mod view;
mod workflow;

pub use backup::{BackupPlan, BackupState, BackupTarget};
pub use built_in::{BuiltInPlugin, BuiltInPlugins};
pub use clients::Clients;
pub use history::History;
pub use identity::{OwnIdentity, ca_pem, first_authorities};
pub use metrics::Metrics;
pub use observed::{Observed, Unsaved};
pub use options::Options;
pub use plugin_check::{PluginCheck, PluginCheckError};
pub use processes::OwnProcess;
pub use recover::{abandon_missing, recover};
pub use rest::{Bounds, RestError, router, serve_rest};
pub use run::{Parts, RunError, run};
pub use service::{ParseTokenError, Token};
pub use shared::Shared;
pub use timeline::{TimelineError, is_superseded};

/// Returns an error and its causes in one line.
fn error_chain(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(Some(error), |error| error.source());
    causes.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}
