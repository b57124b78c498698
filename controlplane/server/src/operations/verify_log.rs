//! Operation that verifies the log: every log node reads its disk, and every stream is read and checked record by record.
//! All damage is reported, not only the first. A stream counts as undamaged only if it was read from its first retained
//! record to the tail at the start. One verification runs at a time.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::StreamExt;
use serde::{Deserialize, Serialize};
use tenure_control_model::{Change, ClusterId, Expect, Lock, Role, World, Write};
use tenure_log::{Chain, Description, Log, TailBatch, TailError};
use tenure_types::{Lsn, StreamId};

use crate::service::{Answer, ApiError, Call, Decision, Reply, Request, Scope};
use crate::show;
use crate::view::View;
use crate::workflow::{self, Progress, Run, Workflow};

/// Time without a record after which reading a stream is given up.
const READ_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum number of consecutive retries that return no record. A deleted stream never returns any.
const RETRIES_MAX: u32 = 50;
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Maximum number of findings listed per disk or stream.
const LISTED_MAX: usize = 10;
/// Maximum number of disks and streams listed.
const SOURCES_MAX: usize = 20;

const READ: &str = "read the log";

pub(crate) const REQUEST: Request = Request {
    name: "verify_log",
    doc: "Verifies the log.\n\n\
          Every log node reads its disk, and every stream is read and checked. The operation lists all damage.",
    replies: &[Reply::started::<tenure_admin::Operation>()],
    run: |call| Box::pin(call.decide(|view| plan(call, view))),
    ..Request::change(Role::Operator, Scope::Platform)
};

fn plan(call: &Call, view: &View) -> Result<Decision, ApiError> {
    call.read_nothing()?;
    let operation = workflow::new(view, None, &VerifyLog {});
    let answer = Answer::json(202, &show::operation(view, &operation))?;
    Ok(Decision::new(Write::PutOperation(operation, Expect::Absent), answer))
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct VerifyLog {}

impl Workflow for VerifyLog {
    const KIND: &'static str = "verify-log";
    const STEPS: &'static [&'static str] = &[READ];

    fn locks(&self, _: Option<ClusterId>) -> Vec<Lock> {
        vec![Lock(Self::KIND.to_owned())]
    }

    fn target(&self, _: &World, _: String) -> String {
        "all log groups".to_owned()
    }

    fn advance(&self, run: &mut Run<'_>) -> Progress {
        let view = run.view;
        run.task(READ, |log, progress| {
            let shards = view.shards.iter().filter(|shard| !shard.is_retired());
            let streams = Vec::from_iter(shards.map(|shard| (shard.stream, view.path_of(shard))));
            async move { verify_all(&*log, &streams, |done| drop(progress.send(Progress::At(READ, done)))).await }
        })
    }

    fn cancel(&self, _: &View) -> Result<Change, &'static str> {
        Ok(Change::default())
    }
}

/// Verifies the disks of all log nodes, then every stream.
async fn verify_all(log: &dyn Log, streams: &[(StreamId, String)], set_progress: impl Fn(String)) -> Progress {
    let (mut damage, mut unread) = (Findings::default(), Findings::default());
    let nodes = read_disks(log, &mut damage, &mut unread, &set_progress).await;
    let mut records = 0;
    for (number, (stream, name)) in streams.iter().enumerate() {
        set_progress(format!(
            "{number} of {} streams are read, {records} records",
            streams.len()
        ));
        let at = format!("{stream} of {name}");
        let Ok(read) = read(log, *stream).await else {
            // Each of the other streams would have to time out as well.
            let reason = "the log does not answer, so the remaining streams were not read: try again when tenure log \
                          show names a leader";
            unread.add(&at, vec![reason.to_owned()], 1);
            break;
        };
        records += read.records;
        if !read.is_complete {
            let reason = format!("no log node returns the record after {}", read.last());
            unread.add(&at, vec![reason], 1);
        }
        let message = |lsn: &Lsn| format!("the record at {lsn} does not match those before it");
        let listed = read.damaged.iter().take(LISTED_MAX).map(message).collect();
        damage.add(&at, listed, read.damaged.len() as u64);
    }
    let code = match (damage.0.is_empty(), unread.0.is_empty()) {
        (true, true) => {
            let streams = streams.len();
            return Progress::Done(format!(
                "{nodes} log nodes and {streams} streams with {records} records are undamaged"
            ));
        }
        (true, false) => "unread",
        (false, _) => "damaged",
    };
    Progress::failed(code, [damage.messages(), unread.messages()].concat().join("; "))
}

/// Has the log nodes read their disks. Returns the number of nodes.
async fn read_disks(log: &dyn Log, damage: &mut Findings, unread: &mut Findings, set_progress: impl Fn(String)) -> u32 {
    let (mut nodes, mut read_bytes) = (0, 0);
    let mut reports = log.verify();
    while let Some(report) = reports.next().await {
        let at = format!("log-{}", report.node.get());
        if let Some(end) = report.end {
            nodes += 1;
            let reason = end
                .err()
                .map(|unknown| format!("its disk was not read completely: {unknown}"));
            unread.add(&at, Vec::from_iter(reason), u64::from(end.is_err()));
        }
        let count = report.unread.len() as u64;
        unread.add(&at, report.unread, count);
        damage.add(&at, report.damage, report.damaged);
        read_bytes += report.read_bytes;
        // In steps of 1 GiB: each change is shown to the waiting client.
        set_progress(format!("log nodes have read {} GiB from their disks", read_bytes >> 30));
    }
    nodes
}

/// Findings by node or stream.
#[derive(Debug, Default)]
struct Findings(BTreeMap<String, SourceFindings>);

#[derive(Debug, Default)]
struct SourceFindings {
    /// Descriptions of the first findings.
    listed: Vec<String>,
    count: u64,
}

impl Findings {
    fn add(&mut self, at: &str, listed: Vec<String>, count: u64) {
        if count > 0 {
            let findings = self.0.entry(at.to_owned()).or_default();
            findings.listed.extend(listed);
            findings.listed.truncate(LISTED_MAX);
            findings.count += count;
        }
    }

    fn messages(self) -> Vec<String> {
        let mut messages = Vec::new();
        let others = self.0.len().saturating_sub(SOURCES_MAX);
        for (at, SourceFindings { listed, count }) in self.0.into_iter().take(SOURCES_MAX) {
            let more = count.saturating_sub(listed.len() as u64);
            messages.extend(listed.iter().map(|finding| format!("{at}: {finding}")));
            messages.extend((more > 0).then(|| format!("{at}: {more} more")));
        }
        messages.extend((others > 0).then(|| format!("and {others} more log nodes or streams")));
        messages
    }
}

/// The log does not answer.
#[derive(Debug)]
struct Unavailable;

/// Result of reading a stream.
#[derive(Debug)]
struct Read {
    /// Last record that was read or trimmed.
    tail: Option<Lsn>,
    /// Chain checksum that the next record must continue. `None` after a trim, where there is nothing to compare with.
    chain: Option<Chain>,
    records: u64,
    damaged: Vec<Lsn>,
    is_complete: bool,
}

/// Reads a stream up to its current tail.
async fn read(log: &dyn Log, stream: StreamId) -> Result<Read, Unavailable> {
    let end = describe(log, stream).await?;
    let trim = end.as_ref().and_then(|end| end.trim);
    let mut read = Read {
        tail: trim,
        chain: trim.is_none().then(|| Chain::start_of(stream)),
        records: 0,
        damaged: Vec::new(),
        is_complete: true,
    };
    // The stream has no records yet.
    let Some(end) = end else { return Ok(read) };
    let mut retries = 0;
    while read.tail < end.tail {
        if retries > RETRIES_MAX {
            // Only a deleted stream is allowed to end early.
            read.is_complete = describe(log, stream).await?.is_none();
            return Ok(read);
        }
        if retries > 0 {
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
        retries += 1;
        let mut batches = log.tail(stream, Lsn::after(read.tail).ok_or(Unavailable)?);
        while read.tail < end.tail {
            match tokio::time::timeout(READ_TIMEOUT, batches.next()).await {
                Ok(Some(Ok(batch))) => {
                    read.check(&batch, end.tail);
                    retries = 0;
                }
                // The records are in a snapshot by now.
                Ok(Some(Err(TailError::Trimmed { trim }))) => {
                    (read.tail, read.chain) = (read.tail.max(Some(trim)), None);
                    break;
                }
                Ok(Some(Err(TailError::NoStream | TailError::Interrupted(_))) | None) => break,
                Err(_) => {
                    retries = RETRIES_MAX + 1;
                    break;
                }
            }
        }
    }
    let is_tail_damaged = read.tail == end.tail && read.chain.is_some_and(|chain| chain != end.chain);
    if is_tail_damaged && read.damaged.last().copied() != end.tail {
        read.damaged.extend(end.tail);
    }
    Ok(read)
}

/// Returns the state of a stream. Retries for as long as an election may take.
async fn describe(log: &dyn Log, stream: StreamId) -> Result<Option<Description>, Unavailable> {
    for _ in 0..=RETRIES_MAX {
        let answer = log.describe(vec![stream]).next().await;
        if let Some(Ok(status)) = answer.map(|answer| answer.outcome) {
            return Ok(status.map(|status| status.description));
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
    Err(Unavailable)
}

impl Read {
    /// Returns the position of the last record, or 0 before the first.
    fn last(&self) -> u64 {
        self.tail.map_or(0, Lsn::get)
    }

    /// Checks that the records up to `end` continue the chain. After a damaged record it continues with that record's checksum.
    fn check(&mut self, batch: &TailBatch, end: Option<Lsn>) {
        for (lsn, record) in batch.numbered() {
            if self.tail >= end {
                return;
            }
            if Lsn::after(self.tail) != Some(lsn) {
                // Records after a gap cannot be checked.
                self.damaged.push(lsn);
                (self.tail, self.chain) = (end, None);
                return;
            }
            if self.chain.is_some_and(|chain| !record.fits(lsn, chain)) {
                self.damaged.push(lsn);
            }
            (self.tail, self.chain) = (Some(lsn), Some(record.chain));
            self.records += 1;
        }
    }
}
