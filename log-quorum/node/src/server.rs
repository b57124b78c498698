//! gRPC services of a log node.
//! Invalid messages are rejected with a reason before they reach a group. The number of calls in flight per caller is
//! limited; beyond the limit the node stops reading from that caller only. `group` provides the answers.

mod catching_up;
mod log_service;
mod raft_service;
mod receive_snapshot;
mod rights;
mod verifier;
mod voters_service;

pub(crate) use catching_up::CatchingUp;
pub(crate) use log_service::LogService;
pub(crate) use raft_service::RaftService;
pub(crate) use verifier::Verifier;
pub(crate) use voters_service::VotersService;
