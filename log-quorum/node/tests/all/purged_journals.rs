//! Tests of three nodes with purged journals, over real local connections and on simulated disks: a node that is away
//! for longer than the others keep their entries, a node that is slower than the others, and small logs that are full.

use std::net::TcpListener;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use prometheus::Registry;
use tenure_log::{AppendVerdict, CallError, Chain, Credit, Log, Record, StreamPoint, Trim, TrimRefused, Unknown};
use tenure_log_node::transport::{TcpDial, Transport};
use tenure_log_node::{Bootstrap, ClientOptions, Member, Profile, QuorumLog};
use tenure_log_protocol::{RECENT_RECORDS_MAX, RECORD_OVERHEAD_BYTES};
use tenure_log_storage::fault::SimDisk;
use tenure_types::{GroupId, Lsn, StreamId, TenantId};

use crate::quorum::owner::{Owner, answered};
use crate::quorum::{self, Process, run};

const STREAM: StreamId = StreamId::new(GroupId::new(0), 1);
const OTHER_STREAM: StreamId = StreamId::new(GroupId::new(0), 2);
const SNAPSHOT: &str = "group-0.snapshot";

/// Disk cap of each node's log. Full after some hundred large records.
const CAP_BYTES: u64 = 4 << 20;

struct Node {
    member: Member,
    disk: SimDisk,
    registry: Registry,
    process: Process,
}

fn transport() -> Transport {
    quorum::transport(TcpDial, Duration::from_secs(1))
}

impl Node {
    fn start(member: &Member, bootstrap: &Bootstrap, disk: SimDisk, port: TcpListener) -> Self {
        let mut options = quorum::options(member, bootstrap, 64 << 10);
        options.disk_cap_bytes = CAP_BYTES;
        options.profile = Profile::Fast;
        // Small, so that a slow disk still responds in time.
        options.wal.batch_bytes_max = 128 << 10;
        options.snapshot_floor_bytes = 128 << 10;
        options.journal_tail_bytes = 0;
        let registry = options.registry.clone();
        Self {
            member: member.clone(),
            registry,
            process: Process::start(options, Arc::new(disk.clone()), transport(), port),
            disk,
        }
    }

    fn client(&self) -> QuorumLog {
        client([&self.member])
    }

    fn metric(&self, name: &str) -> f64 {
        let families = self.registry.gather();
        let family = families.iter().find(|family| family.name() == name).unwrap();
        family.get_metric()[0].get_gauge().get_value()
    }
}

fn client<'a>(members: impl IntoIterator<Item = &'a Member>) -> QuorumLog {
    quorum::client(members, transport(), ClientOptions::default())
}

/// Owner of a stream, the only one of its tenant.
struct Writer {
    log: QuorumLog,
    owner: Owner,
    records: Vec<Record>,
    credit: Credit,
}

impl Writer {
    async fn take(log: QuorumLog, stream: StreamId) -> Self {
        let tenant = TenantId::new(u64::from(stream.number()));
        Self {
            owner: Owner::take(&log, stream, tenant).await,
            log,
            records: Vec::new(),
            credit: Credit::NONE,
        }
    }

    /// Creates the next record.
    fn close(&mut self, payload_bytes: usize) -> Record {
        let lsn = Lsn::new(self.records.len() as u64 + 1).unwrap();
        let chain = self.records.last().map(|record| record.chain);
        let chain = chain.unwrap_or(Chain::start_of(self.owner.stream));
        let payload = Bytes::from(format!("{lsn:.>payload_bytes$}"));
        let record = self.owner.close(lsn, chain, payload);
        self.records.push(record.clone());
        record
    }

    /// Writes one record. Returns whether credit is left.
    async fn write(&mut self, payload_bytes: usize) -> bool {
        self.write_together(1, payload_bytes).await
    }

    async fn write_together(&mut self, records: usize, payload_bytes: usize) -> bool {
        let prev_lsn = Lsn::new(self.records.len() as u64);
        let records = (0..records).map(|_| self.close(payload_bytes)).collect();
        let append = self.owner.appending(prev_lsn, records);
        let appended = answered(|| self.log.append(append.clone())).await;
        let lsn = Lsn::new(self.records.len() as u64).unwrap();
        assert_eq!(appended.verdict, AppendVerdict::Ok { lsn });
        self.credit = self.credit.or(appended.credit);
        let charged = |record: &Record| record.payload.len() as u64 + RECORD_OVERHEAD_BYTES;
        self.credit.left(self.records.iter().map(charged).sum()) > 0
    }

    /// Waits for credit like an owner: by writing empty records, which use hardly any space.
    async fn wait_for_credit(&mut self) {
        while !self.write(0).await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Writes a few large records with credit, and trims all but the newest.
    async fn write_and_trim(&mut self, payload_bytes: usize) {
        for _ in 0..4 {
            if !self.write(payload_bytes).await {
                self.wait_for_credit().await;
            }
        }
        self.trim(1).await;
    }

    fn point(&self, back: usize) -> StreamPoint {
        StreamPoint {
            lsn: Lsn::new((self.records.len() - back) as u64).unwrap(),
            chain: self.records[self.records.len() - 1 - back].chain,
        }
    }

    fn trimming(&self, retained: usize) -> Trim {
        Trim {
            stream: self.owner.stream,
            upto: self.point(retained).lsn,
            newest: self.point(0),
            second_newest: self.point(retained),
            archived: None,
        }
    }

    /// Trims all but the newest `retained` records.
    async fn trim(&self, retained: usize) -> Lsn {
        answered(|| self.log.trim(self.trimming(retained))).await.trim
    }
}

fn start_quorum() -> (Bootstrap, Vec<Node>) {
    quorum::start_three(|member, bootstrap, port| Node::start(member, bootstrap, SimDisk::new(), port))
}

#[tokio::test]
async fn a_log_that_is_full_grants_credit_again_when_its_records_are_trimmed() {
    run(async {
        let (bootstrap, nodes) = start_quorum();
        let mut writer = Writer::take(client(&bootstrap.members), STREAM).await;
        // Writes twice the capacity of the log.
        while (writer.records.len() as u64) < 2 * CAP_BYTES / 20_000 {
            while writer.write(20_000).await {}
            // Followers don't depend on credit. On a busy machine they lag behind and briefly use more.
            for leader in nodes.iter().filter(|node| node.metric("tenure_raft_is_leader") > 0.0) {
                let used = leader.metric("tenure_log_disk_used_bytes");
                assert!(used < CAP_BYTES as f64, "{used} bytes");
            }
            // The untrimmed records use an eighth of the cap.
            writer.trim(25).await;
            writer.wait_for_credit().await;
        }
    })
    .await;
}

#[tokio::test]
async fn a_tenant_that_is_never_trimmed_stops_at_its_quota_and_does_not_stop_the_others() {
    run(async {
        let (bootstrap, _nodes) = start_quorum();
        let mut retained = Writer::take(client(&bootstrap.members), STREAM).await;
        while retained.write(20_000).await {}
        let records = retained.records.len() as u64;
        assert!(records < CAP_BYTES / 3 / 20_000, "{records} records");
        // Writes more than the whole log can hold.
        let mut writer = Writer::take(client(&bootstrap.members), OTHER_STREAM).await;
        while (writer.records.len() as u64) < CAP_BYTES / 20_000 {
            writer.write_and_trim(20_000).await;
        }
    })
    .await;
}

#[tokio::test]
async fn a_tenant_that_ignores_its_credit_is_stopped_until_its_records_are_trimmed() {
    run(async {
        let (bootstrap, _nodes) = start_quorum();
        let mut hostile = Writer::take(client(&bootstrap.members), STREAM).await;
        while hostile.write(20_000).await {}
        let stopped = loop {
            assert!((hostile.records.len() as u64) < CAP_BYTES * 2 / 3 / 20_000);
            let (prev_lsn, record) = (Lsn::new(hostile.records.len() as u64), hostile.close(20_000));
            let append = hostile.owner.appending(prev_lsn, vec![record]);
            match hostile.log.append(append.clone()).await {
                Err(CallError::Unknown(Unknown::Busy)) => break append,
                Ok(_) => {}
                Err(_) => drop(answered(|| hostile.log.append(append.clone())).await),
            }
        };
        hostile.records.pop();
        hostile.trim(1).await;
        answered(|| hostile.log.append(stopped.clone())).await;
    })
    .await;
}

#[tokio::test]
async fn a_slow_voter_does_not_stop_the_writers() {
    run(async {
        let (bootstrap, nodes) = start_quorum();
        let mut writer = Writer::take(client(&bootstrap.members), STREAM).await;
        let leader = writer.log.status().await.unwrap().groups[0].leader;
        let (leader, others): (Vec<_>, Vec<_>) = nodes.iter().partition(|node| Some(node.member.node) == leader);
        let slow = others[0];
        slow.disk.write_slowly(Duration::from_micros(250));
        let takes_snapshot = || slow.disk.names().contains(&"group-0.snapshot.received".to_owned());
        while !takes_snapshot() {
            writer.write_and_trim(50_000).await;
        }
        // The voter catches up when its disk is fast again.
        slow.disk.write_slowly(Duration::ZERO);
        let written = leader[0].metric("tenure_raft_applied_index");
        while slow.metric("tenure_raft_applied_index") < written {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    })
    .await;
}

#[tokio::test]
async fn a_trim_for_a_snapshot_with_another_history_is_refused_at_any_age() {
    run(async {
        let (bootstrap, _nodes) = start_quorum();
        let mut writer = Writer::take(client(&bootstrap.members), STREAM).await;
        while writer.records.len() < RECENT_RECORDS_MAX + 200 {
            writer.write_together(200, 1).await;
        }
        let good = writer.trimming(RECENT_RECORDS_MAX + 100);
        let mut stray = good;
        stray.second_newest.chain = Chain::from_stored(1);
        let refused = loop {
            match writer.log.trim(stray).await {
                Err(CallError::Unknown(_)) => {}
                judged => break judged,
            }
        };
        let at = good.second_newest.lsn;
        assert_eq!(refused, Err(CallError::Refused(TrimRefused::Diverged { at })));
        assert_eq!(answered(|| writer.log.trim(good)).await.trim, good.upto);
        // The records are trimmed now, so a repeat is accepted without a check.
        assert_eq!(answered(|| writer.log.trim(good)).await.trim, good.upto);
    })
    .await;
}

#[tokio::test]
async fn a_surviving_node_reports_silent_voters_and_no_leader_without_a_majority() {
    run(async {
        let (_, mut nodes) = start_quorum();
        let last = nodes.remove(0);
        let log = last.client();
        // The node may be the leader or a follower.
        for (is_led, silent) in [(true, 0), (true, 1), (false, 2)] {
            if silent > 0 {
                nodes.pop().unwrap().process.stop().join().unwrap();
            }
            loop {
                let group = log.status().await.unwrap().groups.remove(0);
                if (group.leader.is_some(), group.silent.len()) == (is_led, silent) {
                    break;
                }
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        }
        assert!(last.metric("tenure_raft_has_leader") < 1.0);
        assert!(last.metric("tenure_raft_silent_voters") > 1.0);
    })
    .await;
}

/// State of the leader's group snapshot.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SnapshotState {
    Intact,
    Damaged,
}

#[tokio::test]
async fn a_voter_that_was_away_for_long_receives_a_group_snapshot() {
    run(bring_back(SnapshotState::Intact)).await;
}

#[tokio::test]
async fn a_leader_with_a_damaged_group_snapshot_is_replaced_by_one_that_can_send_its_own() {
    run(bring_back(SnapshotState::Damaged)).await;
}

async fn bring_back(snapshot: SnapshotState) {
    let (bootstrap, mut nodes) = start_quorum();
    let mut writer = Writer::take(client(&bootstrap.members), STREAM).await;
    for _ in 0..30 {
        writer.write(1000).await;
    }

    let away = nodes.pop().unwrap();
    away.process.stop().join().unwrap();
    let committed = nodes.iter().map(|node| node.metric("tenure_raft_committed_index"));
    let had = committed.fold(0.0, f64::max);
    while nodes.iter().any(|node| node.metric("tenure_raft_purged_index") <= had) {
        for _ in 0..30 {
            writer.write(1000).await;
        }
        writer.trim(20).await;
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let trim = writer.trim(20).await;
    if snapshot == SnapshotState::Damaged {
        let leader = writer.log.status().await.unwrap().groups[0].leader;
        let leader = nodes.iter().find(|node| Some(node.member.node) == leader).unwrap();
        // The damage is only found when the snapshot is sent: without further writes no new snapshot replaces it.
        let bytes = leader.disk.content(SNAPSHOT).unwrap().len() as u64;
        leader.disk.flip_bit(SNAPSHOT, bytes - 100);
    }

    let port = TcpListener::bind(&away.member.address).unwrap();
    away.disk.freeze();
    let back = Node::start(&away.member, &bootstrap, away.disk.reopen(), port);
    let (log, mut read) = (back.client(), Vec::new());
    let retained = &writer.records[usize::try_from(trim.get()).unwrap()..];
    while read.len() < retained.len() {
        let from = Lsn::new(trim.get() + 1 + read.len() as u64).unwrap();
        let mut tailing = log.tail(STREAM, from);
        while read.len() < retained.len()
            && let Some(Ok(batch)) = tailing.next().await
        {
            read.extend(batch.records);
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert_eq!(read, retained);
    assert!(
        back.metric("tenure_raft_purged_index") > had,
        "the node must lack entries that the others have purged"
    );
}
