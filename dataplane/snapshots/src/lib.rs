//! Snapshots and archived records of shards, in an object store.
//! Guarantees that every listed snapshot was read back and loaded before, and that the log drops only records that can be restored. If the
//! object store fails or hangs, snapshots are delayed, and nothing else is affected.
//! The data of a tenant is read only by a `parser`, which is a process that serves no other tenant.
//! The control plane decides which streams get snapshots and which snapshotter is active. The log decides which records it trims.
//! The object store also holds the `backups` of the control plane, and the orders for an `outage` of it.
//!
//! ```text
//!   control plane ◀── exchange ──▶ snapshotter ─── scheduler: equal time ───▶ job ──────▶ round, origin
//!                                                                                              │      │
//!                     history: log, else archive ──▶ replay ─▶ parser ──▶ RDB file, manifest ◀─┴──────┘
//!   data node: Store::serve_newest ── socket ──▶ process of the tenant: load_newest
//! ```

mod accepted;
mod archive;
mod archiving;
mod backups;
mod compression;
mod due;
mod exchange;
mod failure;
mod generated;
mod history;
mod job;
mod lost;
mod manifest;
mod metrics;
mod names;
mod objects;
mod orders;
mod origin;
mod outage;
mod parser;
mod position;
mod replay;
mod retention;
mod round;
mod scheduler;
mod snapshotter;
mod store;
mod stream_state;
#[cfg(test)]
mod tests;

pub use backups::{BackupError, BackupName, Backups, RecoveryKey};
pub use compression::decompressed;
pub use manifest::{Manifest, ManifestError};
pub use objects::ObjectError;
pub use parser::{Loaded, ParserError, ParserMemory, StartParser, load_newest, serve_job};
pub use snapshotter::{Snapshotter, SnapshotterOptions};
pub use store::{Bucket, Copied, Copier, CopyError, Damage, LoadError, OnProgress, OpenError, Store};

/// Formats an error with all its causes, separated by colons.
fn error_chain(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(Some(error), |error| error.source());
    causes.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}
