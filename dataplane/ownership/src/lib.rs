//! Decisions about the ownership of a shard: the phase of each replica, when its owner may answer, when a reply may leave, what is sent to
//! the log, and when a replica takes over.
//! Guarantees that equal calls have equal results: times and answers of the log are arguments, so that a test can replay a run.
//! Leaves to data nodes the clocks, the calls to the log, and waking threads and clients.

mod atomic_time;
mod epoch;
mod group_commit;
mod hazards;
mod lease;
pub mod life;
mod log_position;
pub mod nominate;
mod pipeline;
mod standing;
mod ticket;
mod tokens;

pub use atomic_time::AtomicTime;
pub use epoch::OwnedEpoch;
pub use lease::Lease;
pub use log_position::LogPosition;
pub use pipeline::{
    APPEND_BYTES_MAX, Attempt, Blocked, ENGINE_VERSION, FULL_TURN_BYTES, MeasuredOwner, Pipeline, STARVATION_TIMEOUT,
    Sending, Step, TURN_BYTES_MAX,
};
pub use standing::{STALENESS_MAX, Standing, Validity};
pub use ticket::Ticket;
pub use tokens::Tokens;
