//! Simulator of eviction policies: replays a trace of requests against caches of several sizes and counts the misses.
//! Policies run the same code as in a cluster.
//!
//! ```text
//!   trace file ──────────▶ Trace ──────▶ a Cache for each policy and size, and the optimum ──▶ Report: a table, a plot
//!   shard ──▶ Sample ──▶ Workload ──▶ a miniature Cache for each policy and size ──▶ Advice: a Report and a choice
//! ```

mod advice;
mod cache;
mod optimum;
mod plot;
mod policy;
mod report;
mod sample;
mod trace;
mod workload;

pub use advice::{Advice, Question};
pub use optimum::optimum_misses;
pub use policy::Policy;
pub use report::{Report, Row, simulate};
pub use sample::Sample;
pub use trace::{Format, Request, Trace, TraceError};
