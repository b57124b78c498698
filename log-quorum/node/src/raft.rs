//! openraft integration: its types, its storage in the journal, and its network over gRPC.
//! No other package of the workspace uses openraft. `group` makes proposals and answers callers.

pub(crate) mod applier;
pub(crate) mod backoff;
pub(crate) mod format;
pub(crate) mod group_snapshot;
pub(crate) mod health;
pub(crate) mod log_store;
mod lone_commits;
pub(crate) mod network;
#[cfg(test)]
mod openraft_suite;
pub(crate) mod peers;
pub(crate) mod replay;
pub(crate) mod runtime;
pub(crate) mod snapshot_parts;
pub(crate) mod state_machine;
pub(crate) mod stored;
pub(crate) mod timing;
pub(crate) mod types;
