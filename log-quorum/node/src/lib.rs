//! Log node: replicates the streams of `tenure-log-protocol` with Raft and serves them over gRPC. Also contains the
//! client.
//! Implements the `Log` trait over real networks and disks. A call is acknowledged only after a majority of voters has
//! synced it.
//! The caller opens disks, sockets and clocks, and ends the process when the disk fails.
//!
//! ```text
//!   callers ── gRPC ──▶ server ──▶ group ──▶ raft ──▶ storage (WAL)
//!                                    │        └─ gRPC ──▶ other voters
//!                                    │            └──── group snapshots: streams and records of purged entries
//!                                    └─ state: applied streams, index of records, leases and credit seen by the leader
//! ```

mod active_tenants;
mod auto_join;
mod bootstrap;
mod change_voters;
mod client;
mod convert;
mod disk_budget;
mod fair_scheduler;
mod full_disk;
mod generated;
mod group;
mod hand_over;
mod identity;
mod joining;
mod members;
mod metrics;
mod node;
mod purging;
mod quota;
mod raft;
mod readiness;
mod recover;
mod server;
mod spread;
pub mod transport;
mod zones;

pub use auto_join::AutoJoin;
pub use bootstrap::{Bootstrap, JoinRefused, Member};
pub use change_voters::{ChangeVoters, ChangeVotersError, QuorumView, Stage};
pub use client::{ClientError, ClientOptions, NodeAddress, QuorumLog};
pub use joining::Join;
pub use node::{Drive, LogNode, NodeOptions, ServeError, StartError, WaitWritten, drive_by_thread};
pub use raft::format::Format;
pub use raft::log_store::ColdReads;
pub use raft::timing::Profile;
pub use readiness::Readiness;
pub use recover::{Survived, SurvivedStream, Survivor};
pub use zones::ZONE_BYTES_MAX;
