//! Clients that write, swap, append, count and read concurrently, on the same keys of one shard, while faults are
//! injected.
//! All operations and answers are recorded, and no request is sent twice. After an answer that no node may give, the
//! client stops, and the answer becomes a finding; callers that wait for the clients get an error. `tenure_histories`
//! checks linearizability. The caller provides the shard, the faults, and a `LocalSet` that runs the clients.

mod actor;
mod client;
mod findings;
mod load;
mod redis_model;
mod witness;

pub use client::Endpoint;
pub use findings::Findings;
pub use load::{Histories, Load};
pub use witness::{Asked, Witnesses};

use std::time::Duration;

/// Timeout of waits for a state.
const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
