//! Limits on the log's disks. At the cap, credit ends, but the nodes keep running, and accept what was written on
//! earlier credit. A tenant that is never trimmed runs out of credit earlier, so others can still write. A disk that is
//! full before the cap stops only its own node.

use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;

use tenure_log::Credit;
use tenure_types::NodeId;

use crate::support::quorum::owner::{Owner, stream};
use crate::support::quorum::{Quorum, leader};
use crate::support::small_disk::SmallDisk;

const CAP_BYTES: u64 = 8 << 20;

/// Cap of a log in which a tenant that is trimmed can write without end beside one that is not. In a smaller log,
/// prepared segment files take much of the space.
const SHARED_CAP_BYTES: u64 = 32 << 20;
const SHARED_SEGMENT_BYTES: u64 = 256 << 10;

/// Size of the disks, much less than the cap.
const DISK_BYTES: u64 = 24 << 20;

/// Timeout, so that a failing test does not hang.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Writes as an owner does: as long as it has credit.
async fn write_until_credit_ends(owner: &mut Owner, cap_bytes: u64) {
    while owner.has_credit() {
        owner.write(vec![0; 64 << 10]).await;
        assert!(owner.appended_bytes < cap_bytes, "there is credit beyond the cap");
    }
}

#[tokio::test]
async fn at_the_cap_credit_ends_and_the_nodes_keep_running() {
    let quorum = Quorum::start(|options| options.cap_bytes = CAP_BYTES).await;
    let log = quorum.client();
    // Each tenant leaves some space for the next one, until there is none.
    let mut tenants = 1;
    let mut owner = loop {
        let mut owner = Owner::fencing(&log, stream(tenants), 1).await;
        owner.write(vec![1]).await;
        if !owner.has_credit() {
            break owner;
        }
        write_until_credit_ends(&mut owner, CAP_BYTES).await;
        tenants += 1;
    };
    assert!(tenants > 2, "a single tenant leaves space for others");
    // Writes that were executed on the last credit are accepted, and so are those of an owner that ignores its credit.
    owner.write_together(vec![vec![2; 64 << 10]; 4]).await;
    owner.write(vec![3]).await;
    assert!(!owner.has_credit(), "no more is granted");
    // A new owner gets no credit either, not even from a new leader.
    let mut next = Owner::fencing(&log, stream(tenants), 2).await;
    next.write(vec![4]).await;
    assert!(!next.has_credit());
    quorum.kill_leader(log.as_ref()).await;
    next.credit = Credit::NONE;
    next.write(vec![5]).await;
    assert!(!next.has_credit());
    owner.check_read_through(log.as_ref()).await;
}

#[tokio::test]
async fn a_tenant_that_is_never_trimmed_stops_at_its_share_and_others_can_write() {
    let quorum = Quorum::start(|options| {
        options.cap_bytes = SHARED_CAP_BYTES;
        options.segment_bytes = Some(SHARED_SEGMENT_BYTES);
    })
    .await;
    let log = quorum.client();
    let mut untrimmed = Owner::fencing(&log, stream(1), 1).await;
    untrimmed.until_it_has_credit().await;
    write_until_credit_ends(&mut untrimmed, SHARED_CAP_BYTES).await;
    let share = untrimmed.appended_bytes;
    assert!(share < SHARED_CAP_BYTES / 3, "it has {share} bytes of the log");

    // More than the whole log can hold.
    let mut other = Owner::fencing(&log, stream(2), 2).await;
    while other.appended_bytes < SHARED_CAP_BYTES {
        other.until_it_has_credit().await;
        other.write(vec![0; 64 << 10]).await;
        other.trim().await;
    }
    // After a trim, the first tenant can write again.
    untrimmed.trim().await;
    untrimmed.until_it_has_credit().await;
}

#[tokio::test]
async fn a_leader_with_a_full_disk_steps_down_and_recovers_when_there_is_space() {
    let nodes = (1..=3).map(NodeId::new);
    let disks = nodes.map(|node| Some((node, SmallDisk::mount(DISK_BYTES)?)));
    let Some(disks) = disks.collect::<Option<BTreeMap<_, _>>>() else {
        return;
    };
    let quorum = Quorum::start(|options| {
        for (node, disk) in &disks {
            disk.link_at(&options.folder.join(format!("log-{}/data", node.get())));
        }
    })
    .await;
    let ends = Box::pin(fill_and_free_the_leader(&quorum, &disks));
    tokio::time::timeout(TIMEOUT, ends).await.expect("writes continue");
}

async fn fill_and_free_the_leader(quorum: &Quorum, disks: &BTreeMap<NodeId, SmallDisk>) {
    let log = quorum.client();
    let mut owner = Owner::fencing(&log, stream(1), 1).await;
    let full = leader(log.as_ref(), |_| true).await;
    disks[&full].fill();
    let output = quorum.nodes.lock().await.process(full).unwrap().output().to_owned();
    let lacks_space = || {
        let message = fs::read_to_string(&output).unwrap();
        message.contains("no space for the next segment")
    };
    while !lacks_space() {
        owner.write(vec![1; 4 << 10]).await;
    }
    let others = quorum.client_of(disks.keys().copied().filter(|node| *node != full));
    let next = leader(others.as_ref(), |next| next != full).await;
    owner.write_together(vec![vec![2; 4 << 10]; 4]).await;

    disks[&full].free_space();
    // From now on, every write needs the node whose disk was full.
    let third = disks.keys().find(|node| ![full, next].contains(node)).unwrap();
    quorum.nodes.lock().await.kill(*third).await.unwrap();
    owner.write(vec![3]).await;
    owner.check_read_through(quorum.client_of([full]).as_ref()).await;
}
