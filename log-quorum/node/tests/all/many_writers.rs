//! Test of three nodes with journals on the real disk, and hundreds of streams that write to one log group at full
//! speed.

use std::collections::{BTreeMap, VecDeque};
use std::net::TcpListener;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use tenure_log::{Append, AppendVerdict, CallError, Chain, Log, Record, StreamPoint, Unknown};
use tenure_log_node::transport::{TcpDial, Transport};
use tenure_log_node::{Bootstrap, ClientOptions, Member, QuorumLog};
use tenure_log_storage::StdDisk;
use tenure_types::{GroupId, Lsn, StreamId, TenantId};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::quorum::owner::Owner;
use crate::quorum::{self, Process};

const TENANTS: u32 = 24;
const STREAMS: u32 = 10 * TENANTS;

/// Size of a slice. One stream of each tenant is in the middle of a large write, with the maximum number of slices in
/// flight. Together these are 96 MiB, one and a half times the size of the leader's queue.
const SLICE_BYTES: usize = 1 << 20;
const SLICES_UNDER_WAY: usize = 4;

/// Size of the records of all other streams. Larger ones would delay each slice accordingly.
const RECORD_BYTES: usize = 2 << 10;

/// Number of clients shared by the streams. A leader accepts 32 MiB from each.
const DATA_NODES: u32 = 4;

/// Minimum pause before a retry, as on data nodes.
const PAUSE_MIN: Duration = Duration::from_millis(5);
/// Maximum pause before a retry, as on data nodes.
const PAUSE_MAX: Duration = Duration::from_millis(200);

/// Generous timeout for slow machines.
const TIMEOUT: Duration = Duration::from_secs(60);

fn transport() -> Transport {
    quorum::transport(TcpDial, TIMEOUT)
}

fn start(member: &Member, bootstrap: &Bootstrap, folder: &Path, port: TcpListener) -> Process {
    let options = quorum::options(member, bootstrap, 16 << 20);
    let folder = folder.join(member.node.to_string());
    std::fs::create_dir(&folder).unwrap();
    let disk = Arc::new(StdDisk::open(folder).unwrap());
    Process::start(options, disk, transport(), port)
}

fn client(bootstrap: &Bootstrap) -> QuorumLog {
    let options = ClientOptions {
        call_deadline: TIMEOUT,
        ..ClientOptions::default()
    };
    quorum::client(&bootstrap.members, transport(), options)
}

/// Progress of the owners of all streams.
#[derive(Default)]
struct Crowd {
    /// Number of `Busy` answers.
    busy: AtomicU32,
    /// Number of owners that have had two appends committed since the first `Busy`.
    served: AtomicU32,
}

/// Owner of a stream. It sends like the primary of a shard: one append per record, a few at a time. After an answer
/// without a verdict it waits for the other answers, and sends again from the first record without a verdict.
struct Shard {
    log: QuorumLog,
    owner: Owner,
    payload: Bytes,
    under_way_max: usize,
    /// Number of committed records.
    committed: u64,
    /// Checksum of the last committed record.
    chain: Chain,
    /// Records without a verdict.
    unsettled: VecDeque<Record>,
    /// Number of them that were sent since the last retry.
    sent: usize,
}

impl Shard {
    async fn take(log: QuorumLog, number: u32) -> Self {
        let stream = StreamId::new(GroupId::new(0), number);
        let tenant = TenantId::new(u64::from(number % TENANTS));
        let owner = Owner::take(&log, stream, tenant).await;
        let (bytes, under_way_max) = if number < TENANTS {
            (SLICE_BYTES, SLICES_UNDER_WAY)
        } else {
            (RECORD_BYTES, 1)
        };
        Self {
            log,
            owner,
            payload: Bytes::from(vec![b'.'; bytes]),
            under_way_max,
            committed: 0,
            chain: Chain::start_of(stream),
            unsettled: VecDeque::new(),
            sent: 0,
        }
    }

    /// Writes until all shards have made progress. Returns the expected end of the stream.
    async fn write(mut self, crowd: Arc<Crowd>) -> (StreamId, StreamPoint) {
        let (mut answers, mut verdicts) = (FuturesUnordered::new(), 0);
        let (mut is_refused, mut pause) = (false, PAUSE_MIN);
        loop {
            while !is_refused
                && answers.len() < self.under_way_max
                && let Some(append) = self.next_append(&crowd)
            {
                answers.push(self.log.append(append));
            }
            match answers.next().await {
                Some(Ok(appended)) => {
                    let AppendVerdict::Ok { lsn } = appended.verdict else {
                        panic!("{} has another owner", self.owner.stream);
                    };
                    self.settle(lsn);
                    pause = PAUSE_MIN;
                    if crowd.busy.load(Ordering::Relaxed) > 0 {
                        verdicts += 1;
                        crowd.served.fetch_add(u32::from(verdicts == 2), Ordering::Relaxed);
                    }
                }
                Some(Err(error)) => {
                    assert!(error.is_retryable(), "{}: {error}", self.owner.stream);
                    let is_busy = error == CallError::Unknown(Unknown::Busy);
                    crowd.busy.fetch_add(u32::from(is_busy), Ordering::Relaxed);
                    is_refused = true;
                }
                None if is_refused => {
                    tokio::time::sleep(pause).await;
                    pause = (pause * 2).min(PAUSE_MAX);
                    (is_refused, self.sent) = (false, 0);
                }
                None => {
                    let lsn = Lsn::new(self.committed).unwrap();
                    return (self.owner.stream, StreamPoint { lsn, chain: self.chain });
                }
            }
        }
    }

    /// Returns the next unsent record, or a new one while other shards have not made progress.
    fn next_append(&mut self, crowd: &Crowd) -> Option<Append> {
        if self.sent == self.unsettled.len() {
            if crowd.served.load(Ordering::Relaxed) == STREAMS {
                return None;
            }
            self.close();
        }
        let prev_lsn = Lsn::new(self.committed + self.sent as u64);
        let records = vec![self.unsettled[self.sent].clone()];
        self.sent += 1;
        Some(self.owner.appending(prev_lsn, records))
    }

    fn close(&mut self) {
        let lsn = Lsn::new(self.committed + self.unsettled.len() as u64 + 1).unwrap();
        let chain = self.unsettled.back().map_or(self.chain, |record| record.chain);
        let record = self.owner.close(lsn, chain, self.payload.clone());
        self.unsettled.push_back(record);
    }

    /// Records that everything up to `lsn` is committed.
    fn settle(&mut self, lsn: Lsn) {
        while self.committed < lsn.get() {
            self.chain = self.unsettled.pop_front().unwrap().chain;
            self.committed += 1;
            self.sent -= 1;
        }
    }
}

#[tokio::test]
async fn hundreds_of_busy_streams_all_make_progress_and_keep_every_acknowledged_record() {
    let folder = tempfile::tempdir().unwrap();
    let (bootstrap, nodes) =
        quorum::start_three(|member, bootstrap, port| start(member, bootstrap, folder.path(), port));
    let logs: Vec<_> = (0..DATA_NODES).map(|_| client(&bootstrap)).collect();
    let shards = (0..STREAMS).zip(logs.iter().cycle());
    let shards = join_all(shards.map(|(number, log)| Shard::take(log.clone(), number))).await;

    let (crowd, mut writing) = (Arc::new(Crowd::default()), JoinSet::new());
    for shard in shards {
        writing.spawn(shard.write(Arc::clone(&crowd)));
    }
    let committed = timeout(2 * TIMEOUT, writing.join_all()).await;
    let served = crowd.served.load(Ordering::Relaxed);
    let committed = committed.unwrap_or_else(|_| panic!("only {served} of {STREAMS} streams made progress"));

    let committed: BTreeMap<_, _> = committed.into_iter().collect();
    let streams: Vec<_> = committed.keys().copied().collect();
    let described = loop {
        let described: Vec<_> = logs[0].describe(streams.clone()).collect().await;
        let described = described.into_iter().map(|answer| {
            let description = answer.outcome?.unwrap().description;
            let (lsn, chain) = (description.tail.unwrap(), description.chain);
            Ok::<_, Unknown>((answer.stream, StreamPoint { lsn, chain }))
        });
        if let Ok(described) = described.collect::<Result<BTreeMap<_, _>, _>>() {
            break described;
        }
    };
    assert_eq!(described, committed);

    // The nodes write to the folder until they have stopped.
    let stopping: Vec<_> = nodes.into_iter().map(Process::stop).collect();
    stopping.into_iter().for_each(|node| node.join().unwrap());
}
