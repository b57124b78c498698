//! Test of three nodes with a full disk, over real local connections and on simulated disks.

use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use futures::StreamExt;
use tenure_log::{Chain, Create, Delete, Log};
use tenure_log_node::transport::{TcpDial, Transport};
use tenure_log_node::{Bootstrap, ClientOptions, Member, Profile, QuorumLog};
use tenure_log_storage::fault::SimDisk;
use tenure_types::{GroupId, Lsn, NodeId, StreamId, TenantId};

use crate::quorum::owner::{Owner, answered};
use crate::quorum::{self, Process, run};

struct Node {
    member: Member,
    disk: SimDisk,
    _process: Process,
}

fn transport() -> Transport {
    quorum::transport(TcpDial, Duration::from_secs(1))
}

fn start(member: &Member, bootstrap: &Bootstrap, port: TcpListener) -> Node {
    let mut options = quorum::options(member, bootstrap, 1 << 20);
    options.profile = Profile::Fast;
    let disk = SimDisk::new();
    Node {
        member: member.clone(),
        _process: Process::start(options, Arc::new(disk.clone()), transport(), port),
        disk,
    }
}

/// Client that only uses certain nodes: one with a full disk may not know that it is no longer the leader.
struct Client {
    log: QuorumLog,
    created: AtomicU32,
}

impl Client {
    fn of<'a>(nodes: impl IntoIterator<Item = &'a Node>) -> Self {
        let members = nodes.into_iter().map(|node| &node.member);
        let options = ClientOptions {
            call_deadline: Duration::from_secs(2),
            ..ClientOptions::default()
        };
        Self {
            log: quorum::client(members, transport(), options),
            created: AtomicU32::new(0),
        }
    }

    /// Waits until these nodes know a leader.
    async fn leader(&self) -> NodeId {
        loop {
            if let Ok(status) = self.log.status().await
                && let Some(leader) = status.groups[0].leader
            {
                return leader;
            }
            tokio::task::yield_now().await;
        }
    }

    /// Writes a block that needs no credit. Returns whether it was committed in time.
    async fn write(&self) -> bool {
        let number = self.created.fetch_add(1, Ordering::Relaxed);
        let create = Create::new(StreamId::new(GroupId::new(0), number), TenantId::new(1));
        self.log.create(create).await.is_ok()
    }
}

#[tokio::test]
async fn a_leader_without_space_hands_over_and_writes_go_on() {
    run(async {
        let (_, nodes) = quorum::start_three(start);
        let leader = Client::of(&nodes).leader().await;
        let full = nodes.iter().find(|node| node.member.node == leader).unwrap();
        full.disk.capacity_bytes(Some(0));
        let all = Client::of(&nodes);
        let others = Client::of(nodes.iter().filter(|node| node.member.node != leader));
        while others.leader().await == leader {
            all.write().await;
        }
        while !all.write().await {}
    })
    .await;
}

#[tokio::test]
async fn owners_are_told_of_full_disks_before_a_write_hangs_but_only_without_a_majority_of_others() {
    run(async {
        let (_, nodes) = quorum::start_three(start);
        let leader = Client::of(&nodes).leader().await;
        let (leading, followers): (Vec<_>, Vec<_>) = nodes.iter().partition(|node| node.member.node == leader);
        let client = Client::of(leading);
        let owner = Owner::take(&client.log, StreamId::new(GroupId::new(0), 1000), TenantId::new(1)).await;
        for (full, expected) in [(2, true), (1, false)] {
            for (index, node) in followers.iter().enumerate() {
                node.disk.capacity_bytes((index < full).then_some(0));
            }
            loop {
                let answer = client.log.renew(vec![owner.renewing()]).next().await.unwrap();
                let is_named = client
                    .log
                    .status()
                    .await
                    .is_ok_and(|status| status.groups[0].full.len() == full);
                if is_named && answer.outcome.is_ok_and(|renewed| renewed.are_disks_full == expected) {
                    break;
                }
            }
            // Fences and trims still have space.
            while !client.write().await {}
        }
    })
    .await;
}

#[tokio::test]
async fn a_log_that_has_filled_disks_smaller_than_its_cap_frees_them_itself() {
    run(async {
        let (_, nodes) = quorum::start_three(start);
        nodes.iter().for_each(|node| node.disk.capacity_bytes(Some(17 << 19)));
        let Client { log, .. } = Client::of(&nodes);
        // Twice the size of the disks, of which nothing is needed for long.
        for stream in (0..68).map(|number| StreamId::new(GroupId::new(0), number)) {
            let owner = Owner::take(&log, stream, TenantId::new(1)).await;
            let record = owner.close(Lsn::FIRST, Chain::start_of(stream), vec![0; 256 << 10].into());
            answered(|| log.append(owner.appending(None, vec![record.clone()]))).await;
            while log.delete(Delete { stream }).await.is_err() {}
        }
    })
    .await;
}
