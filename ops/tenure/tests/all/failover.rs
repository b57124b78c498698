//! Failover of a shard between data nodes, with real processes and without a control plane: its primary is killed,
//! stopped or cut off. `histories.rs` checks the histories of many clients.

use std::cell::Cell;
use std::time::Instant;

use tenure_log::{Fence, Log};
use tenure_types::{LeaseLength, NodeId, Owner};

use crate::support::quorum::owner::retry_until_known;
use crate::support::shard::Shards;
use crate::support::shard::load::Load;

/// Length of a lease in the fast profile.
const LEASE: LeaseLength = LeaseLength::from_millis(1200).unwrap();

/// Maximum number of attempts of a fault whose effect depends on the speed of the machine.
const TRIES: usize = 10;

#[tokio::test]
async fn a_replica_takes_the_shard_of_a_primary_that_is_killed() {
    let mut shards = Shards::start_with(1, 3, 2).await;
    let load = Load::start(&shards).await;
    for _ in 0..3 {
        load.wait_for_writes(200).await;
        let (epoch, primary) = shards.owner().await;
        let killed = Instant::now();
        let moves = async {
            shards.data.kill(primary).await.unwrap();
            shards.until_a_write_is_acknowledged().await;
        };
        load.run_while(moves).await;
        println!(
            "{:?} from kill -9 of {primary} to a write acknowledged",
            killed.elapsed()
        );
        assert_ne!(shards.owner_after(epoch).await, primary);
        load.wait_for_writes(200).await;
        shards.data.restart(primary).await.unwrap();
    }
    load.check(&shards).await;
}

#[tokio::test]
async fn the_successor_of_a_stopped_primary_does_not_wait_for_its_lease() {
    let mut shards = Shards::start_with(1, 2, 1).await;
    let load = Load::start(&shards).await;
    // On a busy machine the lease may expire before its release. Then the fault is repeated.
    for _ in 0..TRIES {
        load.wait_for_writes(200).await;
        let (epoch, primary) = shards.owner().await;
        let stopped = Instant::now();
        let moves = async {
            assert!(shards.data.stop(primary).await.unwrap().success());
            shards.until_a_write_is_acknowledged().await;
        };
        load.run_while(moves).await;
        println!(
            "{:?} from SIGTERM of {primary} to a write acknowledged",
            stopped.elapsed()
        );
        let output = shards.node_output(primary);
        println!("{output}");
        if output.contains("released the epoch") {
            let output = shards.node_output(shards.owner_after(epoch).await);
            let without_wait = format!("epoch={} wait_out=Nothing", epoch.get() + 1);
            assert!(output.contains(&without_wait), "{output}");
            load.wait_for_writes(200).await;
            return load.check(&shards).await;
        }
        shards.data.restart(primary).await.unwrap();
    }
    panic!("the primary stopped without a release, {TRIES} times");
}

#[tokio::test]
async fn no_shard_loses_its_lease_with_the_log_leader() {
    let mut shards = Shards::start_adjusted(1, 2, 1, |options| options.log_links = true).await;
    // On a busy machine the lease may have expired. Then the fault is repeated.
    let mut to_try = vec![true, false];
    for _ in 0..TRIES {
        let Some(cut_off) = to_try.last().copied() else {
            return;
        };
        let (epoch, _) = shards.owner().await;
        let leader = shards.log_leader().await;
        let started = Instant::now();
        if cut_off {
            shards.log_links.isolate(leader).unwrap();
        } else {
            shards.log.kill(leader).await.unwrap();
        }
        shards.until_a_write_is_acknowledged().await;
        let gap = started.elapsed();
        let how = if cut_off { "cut off" } else { "killed" };
        println!("{gap:?} from a log leader {how} to a write acknowledged");
        if gap < LEASE.as_duration() {
            assert_eq!(shards.owner().await.0, epoch);
            to_try.pop();
        }
        if cut_off {
            shards.log_links.heal(leader).unwrap();
        } else {
            shards.log.restart(leader).await.unwrap();
        }
    }
    panic!("the log was without a leader for as long as a lease, {TRIES} times");
}

/// The reason for the wait-out: the old primary still has its lease and its clients, and does not know of the new one.
#[tokio::test]
async fn a_new_primary_acknowledges_nothing_while_the_old_one_may_still_be_read() {
    let shards = Shards::start_adjusted(1, 2, 1, |options| options.data_links = true).await;
    // On a busy machine the old lease may expire before the first read. Then the test is repeated.
    for _ in 0..TRIES {
        if is_read_and_then_overwritten(&shards).await {
            return;
        }
    }
    panic!("the old one was never read while the new one waited, {TRIES} times");
}

/// Cuts the owner off, and fences it at once for the other node. Returns whether the old one served a read meanwhile.
async fn is_read_and_then_overwritten(shards: &Shards) -> bool {
    let (epoch, old) = shards.owner().await;
    let at = |node| usize::from(node == NodeId::new(2));
    let new = NodeId::new(if at(old) == 0 { 2 } else { 1 });
    let mut at_old = shards.connection_to(at(old)).await;
    let set = |value: &str| redis::cmd("SET").arg("k").arg(value).to_owned();
    set("old").query_async::<()>(&mut at_old).await.unwrap();

    shards.data_links.isolate(old).unwrap();
    let fence = Fence::by_control_plane(
        shards.stream(),
        epoch,
        Owner::new(new, shards.incarnation_of(new)),
        LEASE,
    );
    let log = shards.log_client();
    // Refused if the new one has already fenced the old one by itself, because that was silent for too long.
    let _ = retry_until_known(|| log.fence(fence)).await;
    let stale_reads = Cell::new(0);
    let overwrite = async {
        // The new primary answers only when the old lease has expired.
        while try_set(shards, at(new), &set("new")).await.is_err() {}
    };
    let read = async {
        loop {
            let is_stale = shards.reads(&mut at_old, "old").await;
            stale_reads.set(stale_reads.get() + usize::from(is_stale));
        }
    };
    tokio::select! {
        () = overwrite => {}
        () = read => {}
    }
    let is_stale = shards.reads(&mut at_old, "old").await;
    assert!(!is_stale, "a write was acknowledged, and the value before it read");
    shards.data_links.heal(old).unwrap();
    shards.wait_until_replica(old).await;
    stale_reads.get() > 0
}

async fn try_set(shards: &Shards, replica: usize, set: &redis::Cmd) -> redis::RedisResult<()> {
    let mut connection = shards.try_connection_to(replica).await?;
    set.query_async(&mut connection).await
}
