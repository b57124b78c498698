//! Control plane: turns the requests of operators and tenants into the desired state of data nodes.
//! Guarantees that clusters serve their clients while this process is down, and that a decision is in SQL before it is carried
//! out. Concurrent decisions are resolved by the revision of the row or by the epoch in the log. The binary provides sockets,
//! files, clocks and the client of the log.
//!
//! ```text
//!   rest ─▶ service ─▶ requests, operations ─▶ Store ◀─ reconcilers, workflows ◀─ observed ◀─ log (Describe)
//!                                                │                │                            ▲
//!                                                ▼                └── Create, Fence, Delete ───┘
//!                                  sessions, snapshotters ──▶ data nodes and snapshotters (desired state down, reported state up)
//! ```
//!
//! A module imports only those after it. `cargo xtask verify` checks that.
//!
//! ```modules
//! run, recover                                              # start a control plane, or a recovery
//! rest, observe, sessions, snapshotters                     # talk to users, the log, data nodes and snapshotters
//! node_port, process_reports                                # admit nodes, and store what processes report
//! reconcile, requests, operations                           # decide on changes
//! moves, handover, waits, workflow, reader, settings        # steps and rules that the decisions share
//! service, bulletin, shared                                 # run requests, write the bulletin, hold the dependencies
//! metrics, history, status, show                            # describe the state to people
//! certificates, processes, identity, view                   # the state at one moment, and what follows from it
//! snapshots, desired, convert, stall, observed, text        # facts and formats that need no view
//! options, clients, supplied, backup, timeline, built_in, plugin_check, generated    # configuration and interfaces to the outside
//! ```

mod backup;
mod built_in;
mod bulletin;
mod certificates;
mod clients;
mod convert;
mod desired;
#[allow(missing_docs, clippy::all, unreachable_pub)]
mod generated;
mod handover;
mod history;
mod identity;
mod metrics;
mod moves;
mod node_port;
mod observe;
mod observed;
mod operations;
mod options;
mod plugin_check;
mod process_reports;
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
mod snapshots;
mod snapshotters;
mod stall;
mod status;
mod supplied;
#[cfg(test)]
mod testing;
mod text;
mod timeline;
mod view;
mod waits;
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
pub use supplied::SuppliedCertificates;
pub use timeline::{TimelineError, is_superseded};

/// Returns an error and its causes in one line.
fn error_chain(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(Some(error), |error| error.source());
    causes.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}
