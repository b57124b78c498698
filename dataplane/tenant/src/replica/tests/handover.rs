//! Handover of a shard between two live nodes.

use std::time::Duration;

use tenure_ownership::Standing;
use tenure_types::Epoch;

use super::super::own::{HANDOVER_RETRY_AFTER, HANDOVER_TIMEOUT};
use super::world::{LEASE, World};
use crate::client::{Client, QUIET};

const FIRST: Epoch = Epoch::new(1);
const SECOND: Epoch = Epoch::new(2);

/// Gives the order to both nodes, like the control plane.
fn order(old: &World, new: &World, epoch: Epoch) {
    old.order_handover(new.node(), epoch);
    new.order_handover(new.node(), epoch);
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_shard_is_handed_over_to_the_first_choice_without_a_wait() {
    let old = World::serving().await;
    old.write("SET k v").await;
    let new = old.follower().await;
    let (_, executed) = old.command("SET k w");
    order(&old, &new, FIRST);
    old.until_standing(Standing::Replica).await;
    assert!(
        !old.replica_released(executed),
        "the ticket belongs to the earlier role"
    );
    assert!(old.is_released().await);
    new.until_owner().await;
    new.renew().await;
    // No clock has advanced.
    assert_eq!(new.replica.standing(), Standing::Primary);
    assert_eq!(new.command("GET k").0, "\"w\"");
    new.write("SET k x").await;
    // The old owner has kept its image.
    old.until(|| old.command("GET k").0 == "\"x\"").await;
    assert_eq!(old.link.read_positions().iter().map(|from| from.get()).max(), Some(3));
    old.poll_and_wait().await;
    assert_eq!(old.known_primary(), new.node());
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn all_records_have_a_verdict_before_the_epoch_is_released() {
    let old = World::serving().await;
    let new = old.follower().await;
    old.cut();
    old.command("SET k v");
    order(&old, &new, FIRST);
    old.until_standing(Standing::Loading).await;
    assert_eq!(old.command("SET k w").0, "(error) LOADING", "nothing more is executed");
    assert!(!old.is_released().await);
    old.heal();
    old.until_standing(Standing::Replica).await;
    assert!(old.is_released().await);
    new.until_owner().await;
    new.renew().await;
    assert_eq!(new.command("GET k").0, "\"v\"");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn an_order_for_another_epoch_or_for_the_owner_itself_has_no_effect() {
    let owner = World::serving().await;
    let other = owner.follower().await;
    let restarted = owner.restarted_as_primary().await;
    for (to, epoch) in [
        (other.node(), FIRST),
        (other.node(), Epoch::new(3)),
        (restarted.node(), SECOND),
    ] {
        restarted.order_handover(to, epoch);
        restarted.poll_and_wait().await;
        assert_eq!(restarted.replica.standing(), Standing::Primary, "{to} {epoch}");
    }
    assert_eq!(
        (restarted.owner().await, restarted.is_released().await),
        ((SECOND, restarted.node()), false)
    );
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn an_owner_with_records_without_a_verdict_continues_and_retries_the_handover_later() {
    let owner = World::serving().await;
    let other = owner.follower().await;
    owner.cut();
    let (_, executed) = owner.command("SET k v");
    order(&owner, &other, FIRST);
    owner.until_standing(Standing::Loading).await;
    tokio::time::sleep(HANDOVER_TIMEOUT).await;
    owner.until_standing(Standing::Primary).await;
    assert_eq!(owner.command("SET other v").0, "OK");
    assert!(!owner.is_released().await);
    owner.heal();
    owner.until_released(executed).await;
    assert_eq!(
        owner.replica.standing(),
        Standing::Primary,
        "the last attempt was a moment ago"
    );
    tokio::time::sleep(HANDOVER_RETRY_AFTER).await;
    owner.until_standing(Standing::Replica).await;
    assert!(owner.is_released().await);
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn the_second_attempt_of_a_handover_waits_longer_for_verdicts() {
    let owner = World::serving().await;
    let other = owner.follower().await;
    owner.cut();
    owner.command("SET k v");
    order(&owner, &other, FIRST);
    for standing in [Standing::Primary, Standing::Loading] {
        owner.until_standing(Standing::Loading).await;
        tokio::time::sleep(HANDOVER_TIMEOUT * 3 / 2).await;
        assert_eq!(owner.replica.standing(), standing);
        tokio::time::sleep(HANDOVER_RETRY_AFTER - HANDOVER_TIMEOUT / 2).await;
    }
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn an_epoch_is_never_served_after_its_release_was_sent_even_if_that_was_lost() {
    let old = World::serving().await;
    old.write("SET k v").await;
    let new = old.follower().await;
    old.link.lose_next_release();
    let before = old.replica.incarnation();
    order(&old, &new, FIRST);
    old.until_standing(Standing::Replica).await;
    assert!(!old.is_released().await);
    assert_ne!(old.replica.incarnation(), before);
    // The log still names the earlier incarnation as the owner.
    for _ in 0..20 {
        old.poll_and_wait().await;
        new.poll_and_wait().await;
        old.renew().await;
        assert_eq!(old.replica.standing(), Standing::Replica);
    }
    assert_eq!(old.owner().await, (FIRST, old.node()));
    old.clock.advance(LEASE + LEASE / 3);
    new.until_owner().await;
    assert_eq!(old.owner().await, (SECOND, new.node()));
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn an_owner_does_not_release_its_epoch_within_the_wait_out() {
    let first = World::serving().await;
    let other = first.follower().await;
    let second = first.restarted_in_wait_out().await;
    order(&second, &other, SECOND);
    second.poll_and_wait().await;
    assert!(!second.is_released().await, "the earlier owner may still answer");
    second.clock.advance(LEASE * 2);
    second.renew().await;
    second.until_standing(Standing::Replica).await;
    assert!(second.is_released().await);
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn an_owner_that_is_stopped_during_a_handover_still_releases_the_epoch() {
    let owner = World::serving().await;
    let other = owner.follower().await;
    owner.cut();
    let (_, executed) = owner.command("SET k v");
    order(&owner, &other, FIRST);
    owner.until_standing(Standing::Loading).await;
    let healed = async {
        tokio::time::sleep(Duration::from_millis(300)).await;
        owner.heal();
    };
    tokio::join!(owner.stop(), healed);
    assert!(owner.replica_released(executed));
    assert!(owner.is_released().await);
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn after_a_handover_the_old_owner_hides_only_keys_that_are_expired_by_record_time() {
    let old = World::serving().await;
    let new = old.follower().await;
    old.write("SET k v PX 5000").await;
    // The clock of this node is fast. The next owner may still extend the expiry of keys that it considers expired.
    old.clock.step_wall(Duration::from_secs(10));
    old.renew().await;
    old.renew().await;
    assert_eq!(old.command("GET other").0, "(nil)");
    order(&old, &new, FIRST);
    old.until_standing(Standing::Replica).await;
    assert!(old.is_released().await);
    assert_eq!(old.command("GET k").0, "\"v\"");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_handover_can_end_with_a_fence() {
    let old = World::serving().await;
    let new = old.follower().await;
    old.cut();
    old.command("SET k v");
    order(&old, &new, FIRST);
    old.until_standing(Standing::Loading).await;
    new.elect().await;
    old.renew().await;
    old.heal();
    old.until_standing(Standing::Replica).await;
    assert_eq!(old.owner().await, (SECOND, new.node()));
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn only_the_two_nodes_of_a_handover_poll_the_log_more_often() {
    let second = Duration::from_secs(1);
    let asked = async |world: &World| {
        let before = world.link.describe_calls();
        world.observe_for(second).await;
        world.link.describe_calls() - before
    };
    let old = World::serving().await;
    let (new, third) = (old.follower().await, old.second_follower().await);
    for world in [&old, &new, &third] {
        // The first query is sent at once.
        assert!(asked(world).await <= 6, "{}", world.node());
    }
    // The handover never happens, because the owner has not received the order.
    for world in [&new, &third] {
        world.order_handover(new.node(), FIRST);
    }
    let hurried = asked(&new).await;
    assert!((45..=51).contains(&hurried), "{hurried}");
    assert!(asked(&third).await <= 6);
    tokio::time::sleep(second * 4).await;
    assert!(asked(&new).await <= 6, "only for a limited time");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_stopping_replica_follows_the_log_until_its_clients_have_left() {
    let primary = World::serving().await;
    let (follower, address) = (primary.follower().await, "127.0.0.1:7001".parse().unwrap());
    let client = Client::new(1, address, address, follower.replica.clock().boot());
    follower.replica.frontend.clients.add(&client);
    let reading = async {
        tokio::time::sleep(QUIET / 2).await;
        primary.write("SET k v").await;
        follower.until(|| follower.command("GET k").0 == "\"v\"").await;
    };
    tokio::join!(follower.stop(), reading);
}
