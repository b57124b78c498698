//! Permanent loss of records: the log continues from the data of one of its nodes.

use std::sync::Arc;

use tenure_log::{MemoryLog, MemoryOptions};
use tenure_ownership::Standing;
use tenure_types::{Clock, Epoch};

use super::store::Store;
use super::world::{LEASE, Setup, World};

/// Creates an owner and a follower that both hold a record which the log has lost.
async fn after_a_loss() -> (World, World) {
    let owner = World::serving().await;
    owner.write("SET k kept").await;
    let follower = owner.follower().await;
    let laggard = owner.log.laggard();
    owner.write("SET k lost").await;
    shows(&follower, "lost").await;
    owner.log.lose_all_but(laggard);
    (owner, follower)
}

/// Creates a node that no longer owns the shard, a follower that knows of the loss but still holds lost records, and the log that it reads
/// from: a lost log node that runs again.
async fn after_reading_what_is_lost() -> (World, World, MemoryLog) {
    let owner = World::serving().await;
    owner.write("SET k kept").await;
    let laggard = owner.log.laggard();
    owner.write("SET k lost").await;
    let lost = MemoryLog::new(Arc::clone(&owner.clock) as Arc<dyn Clock>, MemoryOptions::default());
    lost.lose_all_but(owner.log.laggard());
    owner.log.lose_all_but(laggard);
    owner.renew().await;
    owner.until_standing(Standing::Replica).await;
    let follower = owner.follower().await;
    follower.link.read_from(&lost);
    owner.log.interrupt_tails();
    shows(&follower, "lost").await;
    (owner, follower, lost)
}

async fn shows(world: &World, value: &str) {
    let shown = format!("\"{value}\"");
    world.until(|| world.command("GET k").0 == shown).await;
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn lost_records_disappear_from_all_replicas_and_the_shard_continues_with_the_rest() {
    let (owner, follower) = after_a_loss().await;
    // Its renewals fail although nobody has taken the shard over.
    owner.renew().await;
    owner.until_standing(Standing::Replica).await;
    assert_eq!(owner.command("GET k").0, "\"kept\"");
    follower.poll().await;
    shows(&follower, "kept").await;

    owner.clock.advance(LEASE * 2);
    follower.until_owner().await;
    follower.until_standing(Standing::Primary).await;
    follower.write("SET k next").await;
    shows(&owner, "next").await;
    assert_eq!(
        follower.owner().await,
        (Epoch::new(1_000_000_001), follower.node()),
        "epochs are never reused"
    );
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_write_after_lost_records_is_not_resent_forever() {
    let (owner, _follower) = after_a_loss().await;
    let (reply, hold) = owner.command("SET k later");
    assert_eq!(reply, "OK");
    owner.until_standing(Standing::Replica).await;
    assert!(!owner.replica_released(hold));
    assert_eq!(owner.command("GET k").0, "\"kept\"");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn an_image_without_lost_records_is_kept() {
    let owner = World::serving().await;
    owner.write("SET k v").await;
    let follower = owner.follower().await;
    let lives = [&owner, &follower].map(|world| world.replica.incarnation());
    owner.log.lose_all_but(owner.log.laggard());
    owner.renew().await;
    owner.until_standing(Standing::Replica).await;
    follower.poll_and_wait().await;
    follower.until_standing(Standing::Replica).await;
    assert_eq!([&owner, &follower].map(|world| world.replica.incarnation()), lives);
    assert_eq!(follower.command("GET k").0, "\"v\"");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_disconnected_replica_reloads_its_data_even_if_the_log_has_outgrown_it_meanwhile() {
    let owner = World::serving().await;
    owner.write("SET k kept").await;
    let (follower, away) = (owner.follower().await, owner.second_follower().await);
    let laggard = owner.log.laggard();
    owner.write("SET k lost").await;
    shows(&away, "lost").await;
    away.cut();
    owner.log.lose_all_but(laggard);
    follower.poll().await;
    shows(&follower, "kept").await;
    owner.clock.advance(LEASE * 2);
    follower.until_owner().await;
    follower.until_standing(Standing::Primary).await;
    for value in ["a", "b", "c"] {
        follower.write(&format!("SET k {value}")).await;
    }
    away.heal();
    shows(&away, "c").await;
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_shard_whose_newest_snapshot_holds_lost_records_starts_once_that_snapshot_is_removed() {
    let (store, left) = (Store::default(), Store::default());
    let setup = Setup {
        snapshots: Some(store.clone()),
        ..Setup::default()
    };
    let owner = World::serving_with(setup).await;
    for key in ["a", "b"] {
        owner.write(&format!("SET {key} v")).await;
        store.snapshot(&owner.log);
    }
    assert!(store.trim(&owner.log), "the log is trimmed, so a snapshot is needed");
    store.copy_to(&left, 2);
    let laggard = owner.log.laggard();
    owner.write("SET c v").await;
    store.snapshot(&owner.log);
    owner.log.lose_all_but(laggard);
    owner.renew().await;
    owner.until_standing(Standing::Broken).await;
    assert!(
        owner.trouble().contains("doesn't match the history"),
        "{}",
        owner.trouble()
    );

    left.copy_to(&store, 2);
    owner.until_standing(Standing::Replica).await;
    assert_eq!(owner.command("EXISTS a b c").0, "(integer) 2");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_replica_that_has_read_lost_records_reloads_its_data_after_the_next_write() {
    let (owner, follower, lost) = after_reading_what_is_lost().await;
    owner.clock.advance(LEASE * 2);
    owner.until_owner().await;
    owner.until_standing(Standing::Primary).await;
    for value in ["a", "b"] {
        owner.write(&format!("SET k {value}")).await;
    }
    follower.link.read_from(&owner.log);
    lost.interrupt_tails();
    shows(&follower, "b").await;
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_replica_that_has_read_lost_records_can_still_take_the_shard_over() {
    let (owner, follower, lost) = after_reading_what_is_lost().await;
    follower.link.read_from(&owner.log);
    lost.interrupt_tails();
    owner.clock.advance(LEASE * 2);
    follower.until_owner().await;
    follower.until_standing(Standing::Primary).await;
    assert_eq!(follower.command("GET k").0, "\"kept\"");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_replica_that_has_read_lost_records_detects_them_when_it_is_fenced_for() {
    let (owner, follower, lost) = after_reading_what_is_lost().await;
    follower.link.read_from(&owner.log);
    lost.interrupt_tails();
    follower.elect().await;
    follower.poll().await;
    shows(&follower, "kept").await;
}
