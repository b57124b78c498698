//! Interface of the log for all other packages: the [`Log`] trait, its contract suite, and an in-memory implementation.
//! All implementations pass the same contract suite (feature `contract`), so callers can't tell them apart. Leaves to
//! `node`: consensus, disks and connections.
//! Uses no async runtime, clock or network: futures work with any executor, and clocks are passed in.

#[cfg(feature = "contract")]
pub mod contract;
mod credit;
mod error;
mod log;
mod manual_clock;
mod memory;
mod status;
mod tail;

pub use credit::Credit;
pub use error::{CallError, Unknown};
pub use log::{Appended, DescribeAnswer, Log, RenewAnswer, Renewed, Reply};
pub use manual_clock::ManualClock;
pub use memory::{Laggard, MemoryLog, MemoryOptions};
pub use status::{Announced, DiskReport, GroupStatus, LogMember, LogStatus, ROUND_TRIP_MAX, StreamStatus};
pub use tail::{TAIL_BATCH_PAYLOAD_BYTES_MAX, TAIL_BATCH_RECORDS_MAX, TailBatch, TailError, Tailing};

// The protocol defines the calls and verdicts, so they mean the same on both sides of the trait.
pub use tenure_log_protocol::{
    APPEND_PAYLOAD_BYTES_MAX, APPEND_RECORDS_MAX, Append, AppendVerdict, Chain, Create, CreateRefused, Delete,
    Description, Draft, EngineVersion, Fence, FenceRefused, Fenced, Granted, IN_FLIGHT_RECORDS_MAX, Malformed,
    Nomination, NotHeld, Ownership, RECENT_RECORDS_MAX, RECORD_OVERHEAD_BYTES, Record, Release, Released, Renew,
    Sender, StreamPoint, Trim, TrimRefused, Trimmed, Unsettled, WaitOut,
};
