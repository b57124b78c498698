//! Turns that are larger than a record. The committed part of an incomplete turn is never visible.

use tenure_ownership::{STARVATION_TIMEOUT, Standing};
use tenure_types::Clock;

use super::super::commit::EpochEnd;
use super::world::{LEASE, Setup, World};

/// Credit that is too small for a large write.
const CREDIT_BYTES: u64 = 20 << 10;

/// Returns a setup with slices of a hundred bytes.
fn slicing() -> Setup {
    Setup {
        slice_bytes_max: 100,
        ..Setup::default()
    }
}

/// Returns the size of the incomplete turn that a replica has buffered.
fn open_bytes(world: &World) -> usize {
    world.replica.state.borrow().image.open_turn_bytes()
}

/// Whether everything that an owner has written is committed.
fn is_drained(owner: &World) -> bool {
    let state = owner.replica.state.borrow();
    state.image.effects_bytes() == 0 && state.pipeline.as_deref().unwrap().is_drained()
}

/// Creates a primary and a replica. The log has a part of a write to `k`, and no space for the rest.
async fn stuck() -> (World, World) {
    let owner = World::serving_on(CREDIT_BYTES, slicing()).await;
    owner.write("SET k before").await;
    let follower = owner.follower().await;
    owner.log.grant_credit(0);
    let (reply, _) = owner.command(&format!("SET k {}", "v".repeat(100_000)));
    assert_eq!(reply, "OK");
    owner.until(|| owner.replica.is_starved()).await;
    follower.until(|| open_bytes(&follower) > 10_000).await;
    (owner, follower)
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_write_larger_than_a_record_becomes_visible_with_its_last_slice() {
    let owner = World::serving_with(slicing()).await;
    let follower = owner.follower().await;
    owner.write("SET small v").await;
    let before = owner.records().await;
    let value = "v".repeat(10_000);
    let (_, hold) = owner.command(&format!("SET k {value}"));
    // The replica must show either nothing or the whole value.
    let shown = || follower.command("STRLEN k").0;
    follower
        .until(|| {
            let shown = shown();
            assert!(shown == "(integer) 0" || shown == "(integer) 10000", "{shown}");
            shown != "(integer) 0"
        })
        .await;
    owner.until_released(hold).await;
    assert!(owner.records().await - before > 100);
    let again = owner.restarted_as_primary().await;
    assert_eq!(again.command("STRLEN k").0, "(integer) 10000");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_write_that_was_interrupted_by_a_fence_is_never_visible() {
    let (old, new) = stuck().await;
    let third = old.second_follower().await;
    assert!(open_bytes(&third) > 10_000, "it has read all records");
    old.log.grant_credit(1 << 20);
    old.cut();
    old.clock.advance(LEASE * 2);
    new.until_serving().await;
    assert_eq!(new.command("GET k").0, "\"before\"");
    // Nobody has written since. The new owner has ended the incomplete write itself.
    third.until(|| open_bytes(&third) == 0).await;
    new.write("SET j v").await;
    old.heal();
    old.renew().await;
    old.until_standing(Standing::Replica).await;
    for world in [&old, &third] {
        world.until(|| world.command("GET j").0 == "\"v\"").await;
        assert_eq!(world.command("GET k").0, "\"before\"");
    }
    let restarted = third.restarted().await;
    assert_eq!(restarted.command("GET k").0, "\"before\"");
    assert_eq!(restarted.command("GET j").0, "\"v\"");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_write_that_waits_for_credit_continues_when_there_is_some_and_reads_continue_meanwhile() {
    let (owner, follower) = stuck().await;
    assert_eq!(owner.command("EXISTS j").0, "(integer) 0");
    assert_eq!(owner.command("SET j v").0, "(error) TRYAGAIN");
    assert_eq!(
        owner.replica.begin_turn().backlog(true),
        None,
        "writes are refused and don't wait"
    );
    owner.log.grant_credit(1 << 20);
    owner.renew().await;
    follower
        .until(|| follower.command("STRLEN k").0 == "(integer) 100000")
        .await;
    assert_eq!(owner.command("SET j v").0, "OK");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_write_that_does_not_fit_the_free_space_of_the_log_is_refused_completely() {
    let owner = World::serving_on(CREDIT_BYTES, slicing()).await;
    owner.write("SET k before").await;
    owner.log.leave_room(50_000);
    owner.renew().await;
    let large = format!("SET k {}", "v".repeat(60_000));
    let records = owner.records().await;
    assert_eq!(owner.command(&large).0, "(error) TRYAGAIN");
    assert!(is_drained(&owner));
    assert_eq!(owner.records().await, records);
    assert_eq!(owner.command("GET k").0, "\"before\"");
    owner.write("SET j v").await;
    owner.write(&format!("SET k {}", "v".repeat(40_000))).await;
    owner.log.leave_room(1 << 20);
    owner.renew().await;
    owner.write(&large).await;
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_turn_larger_than_a_record_is_followed_by_a_tick_even_without_credit() {
    let owner = World::serving_on(CREDIT_BYTES, slicing()).await;
    let before = owner.records().await;
    owner.log.grant_credit(0);
    // In 81 slices. The remaining credit is too small for another write.
    owner.write(&format!("SET k {}", "v".repeat(8_000))).await;
    owner.until(|| is_drained(&owner)).await;
    assert_eq!(owner.command("SET j v").0, "(error) TRYAGAIN");
    assert_eq!(
        owner.records().await - before,
        81 + 1,
        "without it the log could not trim the turn"
    );
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn an_owner_that_gets_space_at_the_last_moment_keeps_the_shard() {
    let (owner, follower) = stuck().await;
    let (epoch, _) = owner.owner().await;
    owner.log.grant_credit(1 << 20);
    owner.renew().await;
    // As if an answer that arrived at the same time had reported the timeout.
    owner.replica.signals.epoch_end.set(Some(EpochEnd::Starved));
    follower
        .until(|| follower.command("STRLEN k").0 == "(integer) 100000")
        .await;
    assert_eq!(owner.owner().await.0, epoch);
    assert_eq!(owner.replica.standing(), Standing::Primary);
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn an_owner_whose_write_never_gets_space_gives_up_the_shard_without_that_write() {
    let (owner, _) = stuck().await;
    let (epoch, _) = owner.owner().await;
    let begun = owner.clock.boot();
    while owner.clock.boot().elapsed_since(begun) <= STARVATION_TIMEOUT {
        owner.renew().await;
        owner.clock.advance(LEASE / 2);
    }
    owner.renew().await;
    owner.until_standing(Standing::Replica).await;
    assert!(owner.is_released().await, "the next owner doesn't have to wait");
    assert_eq!(owner.command("GET k").0, "\"before\"");
    owner.log.grant_credit(1 << 20);
    owner.elect().await;
    owner.until_owner().await;
    owner.clock.advance(LEASE * 2);
    owner.until_serving().await;
    assert!(owner.owner().await.0 > epoch);
    owner.write("SET k after").await;
    assert_eq!(open_bytes(&owner), 0);
}
