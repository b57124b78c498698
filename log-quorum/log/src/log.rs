//! The `Log` trait: the interface of the log quorum for all planes, and the guarantees of every implementation.
//! The suite in `contract/` tests the rules below, except those marked as not tested.

use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::BoxStream;
use tenure_log_protocol::{
    Append, AppendVerdict, Create, CreateRefused, Delete, Fence, FenceRefused, Granted, NotHeld, Release, Released,
    Renew, Trim, TrimRefused, Trimmed, Unsettled,
};
use tenure_types::{Lsn, StreamId, TenantId};

use crate::{CallError, Credit, DiskReport, LogStatus, StreamStatus, Tailing, Unknown};

/// Future answer to a call.
pub type Reply<T, R> = BoxFuture<'static, Result<T, CallError<R>>>;

/// Log quorum: streams of records, each written by one owner at a time. Records are on the disks of a majority before they become visible.
///
/// ```text
///   records of one stream:   1 … trim │ trim+1 … tail │ appended, no verdict yet
///                            dropped  │  committed    │ unknown: committed or never, decided once
///                                     └── Tail reads ─┘
/// ```
///
/// # Rules for all calls
///
/// * A call is *submitted* when its method is called, before the returned future is first polled. Dropping the future
///   doesn't cancel the call; only the answer is lost.
/// * [`Unknown`] leaves the outcome open: the call may have taken effect, may take effect later, or never. Every call can
///   be repeated unchanged. A repeat of a call that took effect gets the same answer, until a newer call replaces its effect.
/// * An implementation must not answer from a state older than the arrival of the call: a call sees the effects of everything
///   that was answered before it was submitted. Only [`tail`](Log::tail), [`status`](Log::status) and
///   [`verify`](Log::verify) may lag.
/// * After it has returned [`Unknown`] for an append, an implementation must not retry it for longer than it documents:
///   every attempt costs resources of the group. (Not tested.)
/// * A call that the role of the caller doesn't allow ends as [`Unknown`], and changes nothing. (Not tested.)
///
/// # Time
///
/// An owner's deadline is L after the *first* attempt of an append or renewal that later succeeded. So it reads its clock before it calls
/// [`append`](Log::append) or [`renew`](Log::renew). The log never reports the remaining time of the owner's own lease.
pub trait Log: Send + Sync {
    /// Adds records after `prev_lsn`.
    ///
    /// * Only the two [`AppendVerdict`]s are final. `Ok` covers every record that the sender closed in this epoch up to its
    ///   position, also those that got no verdict of their own. After any error the sender goes back to its first record
    ///   without a verdict and sends the same bytes in order.
    /// * Must not answer `Ok` before the records are on the disks of a majority.
    /// * Appends of one stream that are submitted in sequence through one handle must be processed in that order, unless one
    ///   of them ends as `Unknown`. So a sender may have many in flight.
    /// * Must not apply a record twice, nor a record of an older epoch after a fence, however often and late it was sent.
    /// * Must not refuse an append for lack of credit.
    /// * The verdict for one stream must not wait for that of another.
    fn append(&self, append: Append) -> Reply<Appended, Unsettled>;

    /// Same as [`append`](Self::append), for a handle that several tenants share. If appends wait on their way to the log, a
    /// tenant must not get a larger part by having more streams.
    fn append_for(&self, _tenant: TenantId, append: Append) -> Reply<Appended, Unsettled> {
        self.append(append)
    }

    /// Starts an epoch. This is the only way to change the owner of a stream.
    ///
    /// * Of all fences that expect the same epoch, exactly one owner must win.
    /// * A repeat by the winner must be granted the same epoch, `fence_lsn` and wait-out, until the next fence.
    /// * A self-nomination must fail unless its tail is the tail of the stream when the fence takes effect.
    fn fence(&self, fence: Fence) -> Reply<Granted, FenceRefused>;

    /// Checks for many streams at once whether the sender still owns them.
    ///
    /// * Yields exactly one answer for each renewal, in any order, and ends. Streams of one group are confirmed together. An
    ///   answer must not wait for another group, so that the failure of one group costs no lease in the others.
    /// * Must not answer `Ok` for a stream unless its leader, *after the call arrived*, confirmed its leadership with a
    ///   majority and had applied everything committed before.
    fn renew(&self, renews: Vec<Renew>) -> BoxStream<'static, RenewAnswer>;

    /// Releases an epoch. Once the call is submitted, the sender must never serve in this epoch again, whatever the answer.
    ///
    /// * After a release, every append and renewal of the epoch must be refused as fenced, and the next owner must be granted
    ///   [`WaitOut::Nothing`](tenure_log_protocol::WaitOut::Nothing).
    fn release(&self, release: Release) -> Reply<Released, NotHeld>;

    /// Drops records that verified snapshots cover.
    ///
    /// * Must not drop a record after `upto`, nor any record if the request breaks a rule of [`Trim`].
    fn trim(&self, trim: Trim) -> Reply<Trimmed, TrimRefused>;

    /// Creates a stream.
    ///
    /// * For a data node it changes nothing, and tells whether a control plane has done it: [`Unknown::Denied`] until then. (Not tested.)
    fn create(&self, create: Create) -> Reply<(), CreateRefused>;

    /// Deletes a stream with its records. Succeeds if the stream doesn't exist.
    fn delete(&self, delete: Delete) -> BoxFuture<'static, Result<(), Unknown>>;

    /// Returns the status of many streams at once.
    ///
    /// * Yields exactly one answer for each stream, in any order, and ends. As for renewals, streams of one group are
    ///   confirmed together, and don't wait for another group.
    /// * Must come from a leader that confirmed its leadership after the call arrived, as for [`renew`](Log::renew):
    ///   replicas use the age in the answer to decide whether to nominate themselves.
    fn describe(&self, streams: Vec<StreamId>) -> BoxStream<'static, DescribeAnswer>;

    /// Returns the status of all groups. For operators, not for decisions by programs.
    fn status(&self) -> BoxFuture<'static, Result<LogStatus, Unknown>>;

    /// Makes every log node read all of its data from disk, and reports damage. For operators.
    ///
    /// * Yields reports until each node of the quorum has sent exactly one that is marked as its last. Takes as long as the
    ///   disks need.
    /// * Stops when the stream is dropped. Must leave at least half of the disk time to writers. (Not tested.)
    fn verify(&self) -> BoxStream<'static, DiskReport>;

    /// Reads records from position `from` on, and waits for new ones at the end.
    ///
    /// * Must yield only committed records, each once, in order and without gaps, starting at `from`.
    /// * Must limit the amount of data that is read ahead: the reader controls the flow by polling.
    /// * May be served by a lagging node. The result is then a prefix of the leader's records.
    /// * Must end with [`TailError::Trimmed`](crate::TailError) if the next record was trimmed, and never skip it.
    /// * A slow or dead reader must not slow down writers. (Not tested.)
    fn tail(&self, stream: StreamId, from: Lsn) -> Tailing;
}

/// Verdict on an append, with the new credit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Appended {
    /// Final verdict for the records that it covers.
    pub verdict: AppendVerdict,
    /// Credit of the stream. Meaningless if the sender is fenced.
    pub credit: Credit,
}

/// Status of one stream, as reported by its leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct DescribeAnswer {
    /// Stream id.
    pub stream: StreamId,
    /// Status, or `None` if the stream doesn't exist. An [`Unknown`] outcome of one stream doesn't affect the others.
    pub outcome: Result<Option<StreamStatus>, Unknown>,
}

/// Result of one renewal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct RenewAnswer {
    /// Complete renewal. Two incarnations of a node may renew the same stream, and only one of them holds it.
    pub renew: Renew,
    /// Whether the sender still owns the stream. An [`Unknown`] outcome of one stream doesn't affect the others.
    pub outcome: Result<Renewed, CallError<NotHeld>>,
}

/// Successful renewal: the sender still owned the stream after the call had arrived.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Renewed {
    /// Time from now until all leases of earlier owners have ended, by the leader's clock. `None` if the leader doesn't know it.
    ///
    /// Can shorten the wait-out of a new owner, but only if the Renew was sent *after the owner had learned of its fence*. The owner then
    /// waits for this time by its own clock, from the arrival of the answer. The value includes the allowance for clock drift, because
    /// the leader counts W from the last request (`ops/docs/design/decisions/2026-11-23-wait-out.md`).
    pub clear_in: Option<Duration>,
    /// Credit of the stream.
    pub credit: Credit,
    /// Highest position at which a single write may end, as a limit for the `appended_bytes` of the stream. A write
    /// beyond both this limit and all credit would stop half-way because the quota is exhausted. Unlike credit, a newer
    /// answer may contain a lower value. `u64::MAX` if no limit is known.
    pub write_limit_bytes: u64,
    /// Whether full disks leave the group without a majority that can write. Other programs can fill a disk at any time, so that even
    /// granted credit may not fit any more. The owner should give it up.
    pub are_disks_full: bool,
}
