//! Failover: which replica takes a shard over, when, and what clients see meanwhile.

use std::time::Duration;

use tenure_log::Fenced;
use tenure_ownership::Standing;
use tenure_ownership::life::{Event, Why};
use tenure_types::{Epoch, Lsn};

use super::super::commit::EpochEnd;
use super::world::{LEASE, World, run};
use crate::frontend::Watch;
use crate::testing::Twist;

const MOMENT: Duration = Duration::from_millis(1);

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_replica_takes_over_only_after_the_owner_was_silent_for_long_enough() {
    let old = World::serving().await;
    old.write("SET k v").await;
    let new = old.follower().await;
    old.cut();
    old.clock.advance(LEASE + LEASE / 3 - MOMENT);
    new.poll_and_wait().await;
    assert_eq!(old.owner().await.1, old.node(), "the owner may only be slow");
    old.clock.advance(MOMENT);
    new.until_owner().await;
    // The first renewal has shown that the earlier lease is over, so the wait-out has ended.
    assert_eq!(new.replica.standing(), Standing::Primary);
    assert_eq!(new.command("GET k"), ("\"v\"".to_owned(), None));
    new.write("SET k w").await;
    assert_eq!(
        new.known_primary(),
        new.node(),
        "its clients learn of it without waiting for a status"
    );
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn an_owner_that_renews_in_time_keeps_the_shard() {
    let owner = World::serving().await;
    let follower = owner.follower().await;
    for _ in 0..10 {
        owner.clock.advance(LEASE - MOMENT);
        follower.poll_and_wait().await;
        owner.renew().await;
    }
    assert_eq!(owner.replica.standing(), Standing::Primary);
    assert_eq!(owner.owner().await.0.get(), 1);
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn an_owner_whose_answers_are_lost_counts_as_silent_after_its_lease() {
    let owner = World::serving().await;
    let follower = owner.follower().await;
    // Its calls arrive, but the answers are lost. After the end of the lease its calls no longer count as signs of life.
    for _ in 0..15 {
        owner.log.lose_next_answer();
        owner.renew().await;
        owner.clock.advance(LEASE / 6);
    }
    follower.until_owner().await;
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_new_owner_acknowledges_nothing_while_the_old_one_may_still_answer() {
    let old = World::serving().await;
    old.write("SET k old").await;
    let new = old.follower().await;
    // The owner renews, and then loses its connection to the log but not to its clients.
    old.renew().await;
    old.cut();
    new.elect().await;
    new.until_owner().await;
    let mut acknowledged = false;
    while !acknowledged {
        let (reply, hold) = new.command("SET k new");
        if reply == "OK" {
            new.until_released(hold).await;
            acknowledged = true;
        }
        let (read, _) = old.command("GET k");
        assert!(
            !acknowledged || read == "(error) CLUSTERDOWN",
            "the old owner answered {read}"
        );
        old.clock.advance(LEASE / 100);
        new.renew().await;
    }
    assert_eq!(new.command("GET k").0, "\"new\"");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_replica_that_was_fenced_for_loads_missing_records_before_it_serves() {
    let old = World::serving().await;
    let new = old.follower().await;
    new.cut();
    new.until(|| new.command("GET k").0 == "(nil)").await;
    old.write("SET k v").await;
    old.cut();
    new.elect().await;
    old.clock.advance(LEASE * 2);
    new.heal();
    new.until_owner().await;
    new.until_standing(Standing::Primary).await;
    assert_eq!(new.command("GET k").0, "\"v\"");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn only_one_of_two_replicas_takes_the_shard_over_and_the_other_follows_it() {
    let old = World::serving().await;
    old.write("SET k v").await;
    let (first, second) = (old.follower().await, old.second_follower().await);
    old.cut();
    // Long enough for both replicas.
    old.clock.advance(LEASE * 2);
    first.until_owner().await;
    second.poll_and_wait().await;
    assert_eq!(second.replica.standing(), Standing::Replica);
    assert_eq!(second.known_primary(), first.node(), "clients are redirected to it");
    first.write("SET k w").await;
    second.until(|| second.command("GET k").0 == "\"w\"").await;
    assert_eq!(old.owner().await.0.get(), 2, "there was only one fence");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn of_two_simultaneous_fences_only_one_succeeds() {
    let old = World::serving().await;
    let (first, second) = (old.follower().await, old.second_follower().await);
    old.cut();
    old.clock.advance(LEASE * 2);
    // Both request the status before either of them fences.
    tokio::join!(first.poll_and_wait(), second.poll_and_wait());
    let owners = [&first, &second].map(|world| world.replica.standing() == Standing::Primary);
    assert_eq!(owners.iter().filter(|owns| **owns).count(), 1);
    assert_eq!(old.owner().await.0.get(), 2);
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn an_owner_whose_fence_was_not_answered_learns_of_its_epoch() {
    let old = World::serving().await;
    let new = old.follower().await;
    old.cut();
    old.clock.advance(LEASE * 2);
    new.link.lose_answer_of_next_fence();
    new.poll_and_wait().await;
    assert_eq!(
        new.replica.standing(),
        Standing::Replica,
        "the replica doesn't know of its epoch yet"
    );
    assert_eq!(
        old.owner().await,
        (Epoch::new(2), new.node()),
        "the log names it as the owner"
    );
    new.until_owner().await;
    assert_eq!(old.owner().await.0.get(), 2);
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_released_epoch_is_taken_over_without_a_wait() {
    let old = World::serving().await;
    old.write("SET k v").await;
    let new = old.follower().await;
    old.stop().await;
    new.until_owner().await;
    assert_eq!(new.replica.standing(), Standing::Primary);
    assert_eq!(new.command("GET k").0, "\"v\"");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_fenced_owner_with_uncommitted_changes_discards_its_image_and_may_own_the_shard_again() {
    let first = World::serving().await;
    first.write("SET k v").await;
    let second = first.follower().await;
    let life = first.replica.incarnation();
    first.cut();
    let (_, hold) = first.command("SET k lost");
    first.clock.advance(LEASE * 2);
    second.until_owner().await;
    second.write("SET k w").await;
    first.heal();
    first.renew().await;
    first.until_standing(Standing::Replica).await;
    assert!(!first.replica_released(hold));
    assert_ne!(first.replica.incarnation(), life);
    assert_eq!(first.command("GET k").0, "\"w\"");
    first.poll_and_wait().await;
    assert_eq!(first.known_primary(), second.node());

    second.cut();
    first.clock.advance(LEASE * 2);
    first.until_owner().await;
    first.until_standing(Standing::Primary).await;
    assert_eq!(first.command("GET k").0, "\"w\"");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_fenced_owner_without_uncommitted_changes_keeps_its_image() {
    let first = World::serving().await;
    first.write("SET k v").await;
    let second = first.follower().await;
    let life = first.replica.incarnation();
    first.cut();
    first.clock.advance(LEASE * 2);
    second.until_owner().await;
    first.heal();
    first.renew().await;
    first.until_standing(Standing::Replica).await;
    assert_eq!(first.replica.incarnation(), life);
    // The same incarnation owns the shard again. Others distinguish the two by their epochs.
    second.cut();
    first.clock.advance(LEASE * 2);
    first.until_owner().await;
    first.until_standing(Standing::Primary).await;
    first.write("SET k w").await;
    assert_eq!(first.owner().await.0.get(), 3);
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_reader_whose_log_node_lags_behind_the_leader_switches_to_another_one() {
    let old = World::serving().await;
    let new = old.follower().await;
    // The log node that it reads from is cut off from the others.
    new.link.stall_readers();
    old.write("SET k v").await;
    old.cut();
    old.clock.advance(LEASE * 2);
    new.observe_for(LEASE * 20).await;
    assert_eq!(
        new.replica.standing(),
        Standing::Primary,
        "nobody takes the shard over while the replica lags"
    );
    assert_eq!(new.command("GET k").0, "\"v\"");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_replica_does_not_poll_more_often_while_the_log_is_unreachable() {
    let old = World::serving().await;
    let new = old.follower().await;
    old.cut();
    // The silence is almost long enough, so the next query is due very soon.
    old.clock.advance(LEASE + LEASE / 3 - MOMENT);
    new.poll_and_wait().await;
    new.cut();
    let before = new.link.describe_calls();
    new.observe_for(LEASE).await;
    let asked = new.link.describe_calls() - before;
    assert!(asked <= 8, "{asked} queries during one lease");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn the_wait_out_of_a_new_owner_starts_when_it_learns_of_its_epoch() {
    let old = World::serving().await;
    let new = old.follower().await;
    old.cut();
    old.clock.advance(LEASE * 2);
    let go = new.link.hold_next_fence();
    new.poll_and_wait().await;
    // The old owner was only slow, and renews before the fence takes effect.
    old.heal();
    old.renew().await;
    go.send(()).unwrap();
    new.until_owner().await;
    old.clock.advance(LEASE - MOMENT);
    assert_eq!(old.replica.standing(), Standing::Primary);
    new.renew().await;
    assert_eq!(new.replica.standing(), Standing::Loading, "the old owner still answers");
    old.clock.advance(LEASE / 50);
    new.renew().await;
    assert_eq!(new.replica.standing(), Standing::Primary);
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn an_owner_that_has_written_after_the_status_was_reported_keeps_the_shard() {
    let old = World::serving().await;
    let new = old.follower().await;
    old.cut();
    old.clock.advance(LEASE * 2);
    let go = new.link.hold_next_fence();
    new.poll_and_wait().await;
    old.heal();
    old.renew().await;
    old.write("SET k v").await;
    go.send(()).unwrap();
    new.until(|| new.command("GET k").0 == "\"v\"").await;
    assert_eq!(old.owner().await, (Epoch::new(1), old.node()));
    assert_eq!(old.replica.standing(), Standing::Primary);
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_broken_replica_takes_nothing_over() {
    let old = World::serving().await;
    let new = old.follower().await;
    new.replica.advance(Event::Stopped(Why::Damaged));
    old.cut();
    old.clock.advance(LEASE * 2);
    new.poll_and_wait().await;
    assert_eq!(old.owner().await, (Epoch::new(1), old.node()));
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_replica_is_settled_once_it_sees_another_one_serve() {
    let owner = World::serving().await;
    assert!(owner.replica.is_settled());
    let follower = owner.follower().await;
    assert!(!follower.replica.is_settled(), "no status was reported yet");
    follower.poll().await;
    assert!(follower.replica.is_settled());
    owner.clock.advance(LEASE);
    follower.poll().await;
    assert!(!follower.replica.is_settled(), "the owner may be dead");
    owner.renew().await;
    owner.clock.advance(MOMENT);
    owner.renew().await;
    owner.stop().await;
    follower.poll().await;
    assert!(!follower.replica.is_settled(), "the owner has released the shard");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_broken_replica_is_waited_for_only_while_another_one_serves() {
    let owner = World::serving().await;
    let follower = owner.follower().await;
    follower.replica.advance(Event::Stopped(Why::Damaged));
    assert!(!follower.replica.is_settled(), "no status was reported yet");
    follower.poll().await;
    assert!(!follower.replica.is_settled());
    owner.stop().await;
    follower.poll().await;
    assert!(follower.replica.is_settled());
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_replica_that_was_fenced_for_is_settled_only_when_it_serves() {
    let owner = World::serving().await;
    let follower = owner.follower().await;
    follower.elect().await;
    follower.poll().await;
    assert_eq!(follower.replica.standing(), Standing::Replica);
    assert!(!follower.replica.is_settled());
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn the_status_is_requested_again_when_a_takeover_may_be_due() {
    let old = World::serving().await;
    let new = old.follower().await;
    old.cut();
    old.clock.advance(LEASE + LEASE / 3 - MOMENT * 20);
    let before = new.link.describe_calls();
    new.observe_for(MOMENT * 30).await;
    assert_eq!(
        new.link.describe_calls() - before,
        2,
        "once at the start and once when it is due"
    );
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_replica_shows_no_data_before_it_holds_all_records_from_its_start() {
    let owner = World::serving().await;
    owner.write("SET a 1").await;
    let follower = owner.follower_that_cannot_read().await;
    owner.write("SET b 2").await;
    assert_eq!(follower.replica.standing(), Standing::Loading);
    // Both records arrive together, although there was only one at the start.
    follower.link.refuse_readers(false);
    follower.until_standing(Standing::Replica).await;
    follower.until(|| follower.command("GET b").0 == "\"2\"").await;
}

#[test]
fn a_replica_breaks_if_a_record_does_not_follow_the_one_before_it() {
    for twist in [Twist::Skips, Twist::Forges] {
        run(async {
            let owner = World::serving().await;
            let follower = owner.follower().await;
            follower.link.twist(twist);
            owner.write("SET k v").await;
            follower.until_standing(Standing::Broken).await;
            let loading = owner.third_node_that_cannot_read().await;
            loading.link.twist(twist);
            loading.link.refuse_readers(false);
            loading.until_standing(Standing::Broken).await;
        });
    }
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_fenced_owner_that_keeps_its_image_reads_no_record_twice() {
    let old = World::serving().await;
    old.write("SET k v").await;
    old.fence_by_another().await;
    old.renew().await;
    old.until_standing(Standing::Replica).await;
    old.until(|| old.link.read_positions().last() == Lsn::new(2).as_ref())
        .await;
    let again = old
        .link
        .read_positions()
        .iter()
        .filter(|from| **from == Lsn::FIRST)
        .count();
    assert_eq!(again, 1, "only at the start");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_fenced_owner_that_discarded_its_image_shows_no_data_before_it_has_reloaded_it() {
    let old = World::serving().await;
    old.write("SET k v").await;
    old.fence_by_another().await;
    old.link.refuse_readers(true);
    let (_, _) = old.command("SET k lost");
    old.until_standing(Standing::Loading).await;
    old.until(|| old.link.read_positions().len() > 3).await;
    assert_eq!(old.replica.standing(), Standing::Loading);
    old.link.refuse_readers(false);
    old.until_standing(Standing::Replica).await;
    assert_eq!(old.command("GET k").0, "\"v\"");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn an_owner_that_is_fenced_while_it_loads_follows() {
    let old = World::serving().await;
    old.write("SET k v").await;
    let new = old.follower().await;
    new.cut();
    old.write("SET k w").await;
    new.link.refuse_readers(true);
    new.heal();
    new.elect().await;
    new.poll_and_wait().await;
    assert_eq!(new.replica.standing(), Standing::Loading);
    let life = new.replica.incarnation();
    old.fence_by_another().await;
    new.renew().await;
    new.until(|| new.replica.incarnation() != life).await;
    new.link.refuse_readers(false);
    new.until_standing(Standing::Replica).await;
    assert_eq!(new.command("GET k").0, "\"w\"");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_key_that_is_watched_on_a_replica_is_changed_by_a_record_of_the_owner() {
    let owner = World::serving().await;
    let follower = owner.follower().await;
    let mut watch = Watch::on(&follower.replica.frontend);
    follower.replica.begin_turn().watch(b"k", &mut watch).unwrap();
    owner.write("SET k v").await;
    follower
        .until(|| follower.replica.begin_turn().is_changed(&watch))
        .await;
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_reader_switches_to_another_log_node_only_if_records_are_missing_for_long() {
    let owner = World::serving().await;
    let follower = owner.follower().await;
    follower.until(|| follower.link.read_positions().len() == 1).await;
    owner.write("SET k v").await;
    follower.observe_for(Duration::from_secs(10)).await;
    assert_eq!(follower.link.read_positions().len(), 1, "it has all records");
    follower.link.stall_readers();
    owner.write("SET k w").await;
    follower.observe_for(Duration::from_millis(900)).await;
    assert_eq!(follower.link.read_positions().len(), 1, "the record may still arrive");
    follower.observe_for(Duration::from_secs(2)).await;
    follower.until(|| follower.command("GET k").0 == "\"w\"").await;
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn the_end_of_one_epoch_does_not_end_a_later_one() {
    let old = World::serving().await;
    let new = old.follower().await;
    let fenced = Fenced {
        epoch: Epoch::new(1),
        fence_lsn: None,
    };
    // As if both a renewal and an append had reported it.
    new.replica.signals.epoch_end.set(Some(EpochEnd::Fenced(fenced)));
    old.cut();
    old.clock.advance(LEASE * 2);
    new.poll_and_wait().await;
    assert_eq!(new.replica.standing(), Standing::Primary);
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_replica_breaks_if_its_history_differs_from_the_reported_one() {
    let owner = World::serving().await;
    owner.write("SET k v").await;
    let follower = owner.follower_of_another_history();
    follower.until_standing(Standing::Broken).await;
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_fenced_owner_hides_only_keys_that_are_expired_by_record_time() {
    let old = World::serving().await;
    old.write("SET k v PX 5000").await;
    // The clock of this node is fast. The next owner may still extend the expiry of keys that it considers expired.
    old.clock.step_wall(Duration::from_secs(10));
    old.renew().await;
    old.renew().await;
    assert_eq!(old.command("GET other").0, "(nil)");
    old.fence_by_another().await;
    old.renew().await;
    old.until_standing(Standing::Replica).await;
    assert_eq!(old.command("GET k").0, "\"v\"");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_fenced_owner_still_hides_keys_that_are_expired_by_record_time() {
    let old = World::serving().await;
    old.write("SET k v PX 50").await;
    old.clock.advance(MOMENT * 100);
    old.write("SET other v").await;
    let new = old.follower().await;
    // Covers records that the owner wrote and records that it only read.
    old.cut();
    old.clock.advance(LEASE * 2);
    new.poll_and_wait().await;
    assert_eq!(new.replica.standing(), Standing::Primary);
    old.heal();
    for owner in [&old, &new] {
        new.fence_by_another().await;
        owner.renew().await;
        owner.until_standing(Standing::Replica).await;
        assert_eq!(owner.command("GET k").0, "(nil)");
    }
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_primary_that_crashes_repeatedly_loses_its_shard() {
    let mut primary = World::serving().await;
    primary.write("SET k v").await;
    let follower = primary.follower().await;
    for _ in 0..10 {
        primary = primary.restarted().await;
        primary.poll_and_wait().await;
        primary.clock.advance(LEASE / 4);
        follower.poll_and_wait().await;
    }
    assert_eq!(follower.owner().await.1, follower.node());
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_new_stream_is_eventually_started_by_another_replica_than_the_first_choice() {
    let follower = World::without_first_choice().await;
    follower.poll_and_wait().await;
    assert_eq!(follower.replica.standing(), Standing::Replica);
    follower.clock.advance(LEASE * 11);
    follower.until_owner().await;
    follower.until_standing(Standing::Primary).await;
    follower.write("SET k v").await;
}
