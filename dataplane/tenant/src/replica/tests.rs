//! Replicas with an in-memory log: when replies leave, and the effect of log failures and new owners.
//! The clock is advanced by hand. The time of tokio is paused, so pauses take no real time.

mod caches;
mod ceiling;
mod chaos;
mod failover;
mod handover;
mod health;
mod initial_data;
mod loss;
mod observe;
mod replay;
mod resharding;
mod slices;
mod store;
mod tokens;
mod versions;
mod world;

use std::net::{Ipv4Addr, SocketAddr};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex};
use std::task::{Wake, Waker};
use std::time::Duration;

use tenure_engine::command::Command;
use tenure_engine::slices::SLICE_BYTES_MAX;
use tenure_engine::{Effect, OwnedArgs, commands};
use tenure_log::{Credit, Fence, Log, Renew, RenewAnswer, Renewed};
use tenure_ownership::Standing;
use tenure_ownership::life::Event;
use tenure_types::{BootTime, Clock, Epoch, Incarnation};
use tokio::time::Instant;

use self::world::{LEASE, LEASE_LENGTH, STREAM, Setup, Text, World};
use super::own::DRAIN_TIMEOUT;
use crate::client::Client;
use crate::frontend::Watch;

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_write_is_acknowledged_only_after_it_is_committed() {
    let world = World::serving().await;
    let (reply, hold) = world.command("SET k v");
    assert_eq!(reply, "OK");
    assert!(!world.replica_released(hold));
    world.until_released(hold).await;
    assert_eq!(world.command("GET k"), ("\"v\"".to_owned(), None));
}

/// Writes each key in its own turn, leaves time for the log in between, and waits for all replies.
async fn write_in_turns(world: &World, keys: &[&str]) {
    let mut hold = None;
    for key in keys {
        (_, hold) = world.command(&format!("SET {key} v"));
        for _ in 0..10 {
            tokio::task::yield_now().await;
        }
    }
    world.until_released(hold).await;
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn clients_that_were_answered_together_share_their_next_record() {
    let world = World::serving().await;
    let begun = world.records().await;
    write_in_turns(&world, &["a", "b"]).await;
    assert_eq!(world.records().await, begun + 2, "no client was answered before");
    for key in ["a", "b", "c"] {
        world.command(&format!("SET {key} v"));
    }
    world.write("SET d v").await;
    let begun = world.records().await;
    write_in_turns(&world, &["a", "b", "c", "d"]).await;
    assert_eq!(world.records().await, begun + 1);
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_record_is_sent_even_if_the_expected_clients_stay_away_and_the_clock_stands_still() {
    let world = World::serving().await;
    for key in ["a", "b", "c"] {
        world.command(&format!("SET {key} v"));
    }
    world.write("SET d v").await;
    world.write("SET a v").await;
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_reply_waits_for_the_uncommitted_write_of_its_key_even_if_it_is_nil() {
    let world = World::serving().await;
    world.write("SET gone v").await;
    let (_, set) = world.command("SET k v");
    let (_, deleted) = world.command("DEL gone");
    assert_eq!(world.command("GET gone"), ("(nil)".to_owned(), deleted));
    assert_eq!(world.command("SETNX k w"), ("(integer) 0".to_owned(), set));
    assert_eq!(world.command("HGET k f"), ("(error) WRONGTYPE".to_owned(), set));
    assert_eq!(world.command("GET other"), ("(nil)".to_owned(), None));
    assert_eq!(world.command("DBSIZE"), ("(integer) 1".to_owned(), deleted));
    world.until_released(deleted).await;
    assert_eq!(world.command("GET gone"), ("(nil)".to_owned(), None));
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_read_that_deletes_an_expired_key_waits_for_the_deletion() {
    let world = World::serving().await;
    world.write("SET k v PX 5").await;
    world.clock.advance(Duration::from_millis(6));
    let (reply, hold) = world.command("GET k");
    assert_eq!(reply, "(nil)");
    world.until_released(Some(hold.expect("the nil must wait"))).await;
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn an_append_whose_answer_was_lost_is_resent_and_applied_only_once() {
    let world = World::serving().await;
    world.log.lose_next_answer();
    world.write("INCR n").await;
    world.log.discard_next_call();
    world.write("INCR n").await;
    world.log.change_leader();
    world.write("INCR n").await;
    assert_eq!(world.command("GET n").0, "\"3\"");
    let restarted = world.restarted_as_primary().await;
    assert_eq!(restarted.command("GET n").0, "\"3\"");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn after_the_lease_nothing_is_executed_until_a_renewal_succeeds() {
    let world = World::serving().await;
    world.write("SET k v").await;
    world.clock.advance(LEASE);
    assert_eq!(world.replica.standing(), Standing::Lapsed);
    assert_eq!(world.command("GET k").0, "(error) CLUSTERDOWN");
    assert_eq!(world.command("SET k w").0, "(error) CLUSTERDOWN");
    world.renew().await;
    assert_eq!(world.command("GET k"), ("\"v\"".to_owned(), None));
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn the_lease_counts_from_the_first_attempt_of_a_successful_append() {
    let world = World::serving().await;
    let half = LEASE / 2;
    // The append is sent now and fails. The resend succeeds half a lease later.
    world.log.refuse_for(half);
    let (_, hold) = world.command("SET k v");
    world.until_sent().await;
    world.clock.advance(half);
    world.until_released(hold).await;
    world.clock.advance(half);
    assert_eq!(
        world.replica.standing(),
        Standing::Lapsed,
        "it doesn't count from the successful attempt"
    );
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn after_a_clock_jump_nothing_is_answered_before_a_renewal() {
    let world = World::serving().await;
    world.write("SET k v").await;
    world.clock.advance(Duration::from_millis(1));
    world.clock.step_wall(Duration::from_secs(3));
    assert_eq!(world.command("GET k").0, "(error) CLUSTERDOWN");
    world.renew().await;
    assert_eq!(world.command("GET k").0, "\"v\"");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_temporary_jump_of_the_time_of_day_expires_no_keys_and_changes_no_record_times() {
    let world = World::serving().await;
    let day = Duration::from_secs(86_400);
    world.write("SET long v EX 3600").await;
    world.clock.advance(Duration::from_millis(1));
    world.clock.step_wall(day);
    world.renew().await;
    world.renew().await;
    world.write("SET k v").await;
    assert_eq!(world.command("GET long").0, "\"v\"");
    world.clock.step_wall_back(day);
    let next = world.restarted_as_primary().await;
    assert_eq!(next.command("GET long").0, "\"v\"");
    let soon = next.replica.clock().wall().as_unix_millis() + 5_000;
    next.write(&format!("SET soon v PXAT {soon}")).await;
    assert_eq!(next.command("GET soon").0, "\"v\"");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn record_times_never_decrease_even_if_the_clock_of_the_owner_does() {
    let world = World::serving().await;
    // Data follows a new time of day once it has lasted, even if that is wrong.
    let lasts = async || {
        world.renew().await;
        world.clock.advance(Duration::from_secs(700));
        world.renew().await;
    };
    let hour = Duration::from_secs(3600);
    world.clock.step_wall(hour);
    lasts().await;
    world.write("SET k v").await;
    let before = world.replica.state.borrow().written_at;
    world.clock.step_wall_back(hour);
    lasts().await;
    assert!(world.replica.clock().wall() < before);
    world.write("SET k w").await;
    assert_eq!(world.replica.state.borrow().written_at, before);
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn the_end_of_the_lease_discards_no_data() {
    let world = World::serving().await;
    world.log.refuse_for(LEASE * 3);
    let (_, hold) = world.command("SET k v");
    world.clock.advance(LEASE * 2);
    assert_eq!(world.replica.standing(), Standing::Lapsed);
    assert!(!world.replica_released(hold));
    world.clock.advance(LEASE * 2);
    world.until_released(hold).await;
    world.renew().await;
    assert_eq!(world.command("GET k").0, "\"v\"");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_fenced_owner_releases_committed_replies_and_follows() {
    let world = World::serving().await;
    world.write("SET before fence").await;
    world.fence_by_another().await;
    let (_, hold) = world.command("SET after fence");
    world.until_standing(Standing::Replica).await;
    // The write was never committed, so it is in no image, and its reply never left.
    assert!(!world.replica_released(hold));
    assert_eq!(world.command("GET after").0, "(nil)");
    assert_eq!(world.command("GET before").0, "\"fence\"");
    assert_eq!(world.command("SET k v").0, "(error) READONLY");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_fenced_owner_without_uncommitted_changes_keeps_its_image_and_continues_from_there() {
    let world = World::serving().await;
    world.write("SET before fence").await;
    world.fence_by_another().await;
    world.renew().await;
    world.until_standing(Standing::Replica).await;
    assert_eq!(world.command("GET before").0, "\"fence\"");
    world.append_as_other_owner(&Effect::set(b"theirs", b"1"));
    world.until(|| world.command("GET theirs").0 == "\"1\"").await;
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_new_owner_does_not_answer_before_the_earlier_lease_has_expired() {
    let world = World::serving().await;
    world.write("SET k v").await;
    let restarted = world.restarted_in_wait_out().await;
    assert_eq!(restarted.replica.standing(), Standing::Loading);
    assert_eq!(restarted.command("GET k").0, "(error) LOADING");
    restarted.clock.advance(LEASE - Duration::from_millis(1));
    restarted.renew().await;
    assert_eq!(
        restarted.replica.standing(),
        Standing::Loading,
        "the wait-out allows for clock drift"
    );
    restarted.clock.advance(LEASE / 50);
    restarted.renew().await;
    assert_eq!(restarted.command("GET k").0, "\"v\"");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn an_owner_lets_its_node_release_the_epoch_only_after_the_wait_out() {
    let world = World::serving().await.restarted_in_wait_out().await;
    for has_waited in [false, true] {
        world.renew().await;
        let state = world.replica.state.borrow();
        assert_eq!(
            state.pipeline.as_ref().unwrap().lease().owned().has_waited(),
            has_waited
        );
        world.clock.advance(LEASE * 2);
    }
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_released_epoch_needs_no_wait_out() {
    let world = World::serving().await;
    let (_, hold) = world.command("SET k v");
    world.stop().await;
    assert!(world.replica_released(hold), "all executed writes have a verdict");
    assert_eq!(
        world.command("GET k").0,
        "(error) LOADING",
        "nothing is served after the release"
    );
    let restarted = world.restarted_in_wait_out().await;
    restarted.renew().await;
    assert_eq!(restarted.command("GET k").0, "\"v\"");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn an_epoch_is_not_released_within_the_wait_out_or_with_uncommitted_records() {
    let world = World::serving().await;
    world.log.refuse_for(LEASE / 2);
    let (_, hold) = world.command("SET k v");
    // The log recovers just before the timeout of the stop, while the lease is valid and between two attempts.
    let clock = Arc::clone(&world.clock);
    tokio::task::spawn_local(async move {
        tokio::time::sleep(DRAIN_TIMEOUT - Duration::from_millis(20)).await;
        clock.advance(LEASE / 2);
    });
    world.stop().await;
    assert!(!world.replica_released(hold));
    assert_eq!(world.command("GET k").0, "(error) LOADING");
    assert!(!world.is_released().await, "a record has no verdict");
    let restarted = world.restarted_in_wait_out().await;
    restarted.stop().await;
    assert!(!restarted.is_released().await, "an earlier owner may still answer");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn without_credit_writes_are_refused_and_reads_continue() {
    let world = World::with_credit(40 << 10).await;
    let mut written = 0;
    world.log.grant_credit(0);
    let refused = loop {
        let (reply, hold) = world.command(&format!("SET k{written} {}", "v".repeat(1000)));
        if reply != "OK" {
            break reply;
        }
        world.until_released(hold).await;
        written += 1;
        assert!(written < 100, "the credit must run out");
    };
    assert_eq!(refused, "(error) TRYAGAIN");
    assert!(written > 5);
    assert_eq!(world.command("EXISTS k0").0, "(integer) 1");
    assert_eq!(world.command(&format!("EXISTS k{written}")).0, "(integer) 0");
    world.log.grant_credit(1 << 20);
    world.renew().await;
    assert_eq!(world.command("SET k v").0, "OK");
}

/// Creates a primary with credit for half a record, whose expired keys have names that are longer than a record in total. Returns
/// these names.
async fn with_little_credit() -> (World, String) {
    let world = World::with_credit(SLICE_BYTES_MAX as u64 / 2).await;
    let names: Vec<_> = (0..30)
        .map(|number| format!("{number}{}", "k".repeat(SLICE_BYTES_MAX / 25)))
        .collect();
    for name in &names {
        world.write(&format!("SET {name} v PX 5")).await;
    }
    world.clock.advance(Duration::from_millis(6));
    (world, names.join(" "))
}

/// The rest of a larger turn would have to wait for credit, and could cost the owner the shard.
#[tokio::test(flavor = "local", start_paused = true)]
async fn with_little_credit_reads_delete_only_as_many_expired_keys_as_fit_a_record() {
    let (world, names) = with_little_credit().await;
    let (replies, _) = world.commands(&[format!("EXISTS {names}"), format!("DEL {names}")]);
    assert_eq!(replies, ["(error) TRYAGAIN", "(integer) 0"]);
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn with_little_credit_reads_fail_only_outside_of_transactions_that_write() {
    for (writes, expected) in [(true, "(integer) 0"), (false, "(error) TRYAGAIN")] {
        let (world, names) = with_little_credit().await;
        let mut turn = world.replica.begin_turn();
        turn.begin_transaction(super::MemoryNeed::None, writes, 0).unwrap();
        let (replies, _) = world.commands_in(turn, &[format!("EXISTS {names}")]);
        assert_eq!(replies, [expected], "writes: {writes}");
    }
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn with_little_credit_active_expiry_deletes_only_as_many_keys_as_fit_a_record() {
    let (world, _) = with_little_credit().await;
    let mut turn = world.replica.begin_turn();
    assert!(turn.expire(1000) > 0);
    let bytes = turn.image().effects_bytes();
    assert!(bytes <= SLICE_BYTES_MAX, "{bytes}");
}

/// Panics in a command that has changed only a part of the data.
fn panic_within_the_data(world: &World) {
    let set = commands::all().find(|command| command.spec.name == "set").unwrap();
    let panics: &'static Command = Box::leak(Box::new(Command {
        run: |call| {
            call.image.write(Effect::Remove { key: b"k" }).unwrap();
            panic!("simulated defect");
        },
        ..*set
    }));
    let outcome = catch_unwind(AssertUnwindSafe(|| {
        let args: OwnedArgs = ["set", "k", "w"].iter().collect();
        world
            .replica
            .begin_turn()
            .run(panics, args.as_args(), &mut Text::default())
    }));
    assert!(outcome.is_err());
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_panic_during_a_change_breaks_the_shard_and_nothing_of_it_is_committed() {
    let world = World::serving().await;
    world.write("SET k v").await;
    let before = world.records().await;
    panic_within_the_data(&world);
    assert_eq!(world.replica.standing(), Standing::Broken);
    assert_eq!(world.command("GET k").0, "(error) CLUSTERDOWN");
    world.renew().await;
    assert_eq!(
        (world.replica.standing(), world.records().await),
        (Standing::Broken, before)
    );
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_broken_shard_stays_broken_even_if_it_is_granted_an_epoch() {
    let world = World::serving().await;
    panic_within_the_data(&world);
    // As if a read had panicked while a fence was in flight.
    let fence = Fence::by_control_plane(STREAM, world.owner().await.0, world.replica.owner(), LEASE_LENGTH);
    let granted = world.log.fence(fence).await.unwrap();
    world.replica.begin_epoch(&granted, world.clock.boot());
    assert_eq!(world.replica.standing(), Standing::Broken);
    assert!(world.replica.measure().owner.is_none());
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_watched_key_counts_as_changed_once_it_has_expired() {
    let world = World::serving().await;
    world.write("SET k v PX 50").await;
    let mut watch = Watch::on(&world.replica.frontend);
    world.replica.begin_turn().watch(b"k", &mut watch).unwrap();
    assert!(!world.replica.begin_turn().is_changed(&watch));
    world.clock.advance(Duration::from_millis(50));
    assert!(world.replica.begin_turn().is_changed(&watch));
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_turn_that_started_with_credit_is_executed_completely() {
    let world = World::with_credit(40 << 10).await;
    world.log.grant_credit(0);
    // All commands run in one turn, as in a transaction.
    let (replies, _) = world.commands(&[format!("SET a {}", "v".repeat(39 << 10)), "SET b v".to_owned()]);
    assert_eq!(replies, ["OK", "OK"]);
    assert_eq!(world.command("SET c v").0, "(error) TRYAGAIN");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn writes_wait_for_credit_only_while_a_verdict_may_bring_some() {
    let world = World::with_credit(40 << 10).await;
    let fills = format!("SET a {}", "v".repeat(39 << 10));
    for (granted_bytes, reply) in [(40 << 10, "OK"), (0, "(error) TRYAGAIN")] {
        world.log.grant_credit(granted_bytes);
        assert_eq!(world.replica.begin_turn().backlog(true), None, "there is credit");
        assert_eq!(world.command(&fills).0, "OK");
        let next = world.replica.begin_turn().backlog(true);
        world.until_released(next).await;
        assert_eq!(world.replica.begin_turn().backlog(true), None);
        assert_eq!(world.command("SET b v").0, reply);
    }
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn reads_delete_expired_keys_while_records_in_flight_use_up_the_credit_but_not_if_the_log_is_full() {
    let world = World::with_credit(40 << 10).await;
    world.write("SET a v PX 5").await;
    world.write("SET b v PX 5").await;
    world.log.grant_credit(0);
    // One turn may exceed the credit.
    assert_eq!(world.command(&format!("SET c {}", "v".repeat(41 << 10))).0, "OK");
    world.clock.advance(Duration::from_millis(6));
    let (reply, hold) = world.command("GET a");
    assert_eq!(reply, "(nil)");
    world.until_released(hold).await;
    assert_eq!(world.command("GET b").0, "(error) TRYAGAIN");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_replica_shows_committed_data_and_hides_expired_keys_even_without_the_log() {
    let world = World::serving().await;
    world.write("SET k v").await;
    world.write("SET brief v PX 50").await;
    let follower = world.follower().await;
    assert_eq!(follower.command("GET k"), ("\"v\"".to_owned(), None));
    assert_eq!(follower.command("SET k w").0, "(error) READONLY");
    follower.cut();
    world.clock.advance(Duration::from_millis(51));
    assert_eq!(follower.command("GET brief").0, "(nil)");
    follower.heal();
    world.write("HSET h f 1").await;
    follower.until(|| follower.command("HGET h f").0 == "\"1\"").await;
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn expired_keys_are_deleted_without_being_accessed() {
    let world = World::serving().await;
    world.write("SET brief v PX 50").await;
    world.write("SET k v").await;
    world.clock.advance(Duration::from_millis(51));
    world.until(|| world.command("DBSIZE").0 == "(integer) 1").await;
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_reply_that_hides_an_expired_field_waits_for_a_record_and_the_field_is_deleted_later() {
    let world = World::serving().await;
    world.write("HSET h stays v").await;
    world.write("HSETEX h PX 50 FIELDS 1 brief v").await;
    world.clock.advance(Duration::from_millis(51));
    assert_eq!(world.command("HGET h stays").1, None);
    let (reply, hold) = world.command("HGET h brief");
    assert_eq!((reply.as_str(), hold.is_some()), ("(nil)", true));
    world.until_released(hold).await;
    world
        .until(|| world.replica.state.borrow().image.stats().expired_fields == 1)
        .await;
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_sort_waits_for_the_keys_that_its_patterns_name() {
    let world = World::serving().await;
    world.write("RPUSH l 1").await;
    world.write("SET brief1 v PX 50").await;
    assert_eq!(world.command("SORT_RO l GET brief*").1, None);
    world.clock.advance(Duration::from_millis(51));
    let (_, hold) = world.command("SORT_RO l GET brief*");
    assert!(hold.is_some(), "the key must not come back after a failover");
    world.until_released(hold).await;
    let (_, written) = world.command("SET w1 v");
    assert_eq!(world.command("SORT_RO l").1, None);
    assert!(written.is_some() && world.command("SORT_RO l GET w*").1 >= written);
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn expired_keys_are_deleted_while_writes_wait_for_credit() {
    let world = World::with_credit(40 << 10).await;
    world.write("SET brief v PX 50").await;
    world.cut();
    // The rest of the credit is reserved for deletions.
    world.command(&format!("SET k {}", "v".repeat(30 << 10)));
    world.clock.advance(Duration::from_millis(51));
    assert!(world.replica.begin_turn().backlog(true).is_some());
    world.until(|| world.command("DBSIZE").0 == "(integer) 1").await;
    assert!(world.replica.begin_turn().backlog(true).is_some());
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn many_keys_that_expire_at_once_are_deleted_quickly() {
    const KEYS: usize = 20_000;
    let world = World::serving().await;
    let sets: Vec<_> = (0..KEYS).map(|key| format!("SET k{key} v PX 50")).collect();
    let (_, hold) = world.commands(&sets);
    world.until_released(hold).await;
    world.clock.advance(Duration::from_millis(51));
    let begun = Instant::now();
    world.until(|| world.command("DBSIZE").0 == "(integer) 0").await;
    assert!(begun.elapsed() < Duration::from_millis(500), "{:?}", begun.elapsed());
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn turns_that_wait_for_the_log_share_one_record() {
    let world = World::serving().await;
    let before = world.records().await;
    let mut last = None;
    for number in 0..50 {
        last = world.command(&format!("SET k{number} v")).1;
    }
    world.until_released(last).await;
    assert_eq!(world.records().await - before, 1);
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn appends_in_the_queue_of_a_busy_log_are_not_resent() {
    let world = World::serving().await;
    let before = world.link.appends();
    let go = world.link.fill_with_next_append();
    world.command("SET a v");
    world.until_sent().await;
    let (_, hold) = world.command("SET b v");
    world.until(|| world.link.appends() - before == 2).await;
    // Longer than any pause. Tokio's paused clock jumps.
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(world.link.appends() - before, 2);
    go.send(()).unwrap();
    world.until_released(hold).await;
    assert_eq!(world.link.appends() - before, 3, "only the refused append is resent");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn after_an_outage_all_records_are_resent_even_if_one_append_is_never_answered() {
    let world = World::serving().await;
    let before = world.link.appends();
    let _never = world.link.fill_with_next_append();
    world.command("SET a v");
    world.until_sent().await;
    world.cut();
    world.command("SET b v");
    world.until(|| world.link.appends() - before > 2).await;
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_transaction_that_exceeds_the_size_limit_is_refused_its_remaining_writes() {
    let mut setup = world::Setup::default();
    setup.spec.clients_memory_bytes_max = Some(12 << 20);
    let world = World::serving_with(setup).await;
    let value = "v".repeat(4 << 20);
    let replies = world.transaction(&[
        format!("SET a {value}"),
        format!("SET b {value}"),
        format!("SET c {value}"),
        "SET d v".to_owned(),
    ]);
    assert_eq!(replies.0, ["OK", "OK", "OK", "(error) ERR"]);
    world.until_released(replies.1).await;
    assert_eq!(world.command("EXISTS a b c d").0, "(integer) 3");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_key_that_is_too_long_for_a_snapshot_is_refused() {
    let world = World::serving().await;
    let long = "k".repeat(1 << 20);
    assert_eq!(world.command(&format!("SET {long} v")).0, "OK");
    assert_eq!(world.command(&format!("MSETNX {long}a v b v")).0, "(error) ERR");
    assert_eq!(world.command(&format!("MSETNX a{} v b v", &long[1..])).0, "(integer) 1");
    let value = "v".repeat(2 << 20);
    assert_eq!(world.command(&format!("SET k {value}")).0, "OK");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_renewal_counts_from_its_request_and_only_for_its_own_epoch_and_incarnation() {
    let world = World::serving().await;
    let sent = world.clock.boot();
    let own = world.replica.state.borrow().pipeline.as_deref().unwrap().renewal(sent);
    world.clock.advance(LEASE);
    assert_eq!(world.replica.standing(), Standing::Lapsed);
    let answer = |renew| RenewAnswer {
        renew,
        outcome: Ok(Renewed {
            clear_in: None,
            credit: Credit::NONE,
            write_limit_bytes: u64::MAX,
            are_disks_full: false,
        }),
    };
    let now = world.clock.boot();
    let others = [
        Renew {
            epoch: Epoch::new(own.epoch.get() - 1),
            ..own
        },
        Renew {
            incarnation: Incarnation::new(own.incarnation.get() ^ 1).unwrap(),
            ..own
        },
    ];
    for other in others {
        world.replica.on_renew_answer(now, answer(other));
        assert_eq!(world.replica.standing(), Standing::Lapsed, "{other:?}");
    }
    world.replica.on_renew_answer(sent, answer(own));
    assert_eq!(
        world.replica.standing(),
        Standing::Lapsed,
        "it doesn't count from the answer"
    );
    world.replica.on_renew_answer(now, answer(own));
    assert_eq!(world.replica.standing(), Standing::Primary);
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_client_that_waits_for_a_slow_log_is_woken_even_without_further_writes() {
    let world = World::with_credit(1 << 30).await;
    world.log.refuse_for(LEASE / 2);
    let set = format!("SET k {}", "v".repeat(SLICE_BYTES_MAX * 9 / 10));
    for _ in 0..200 {
        if world.replica.begin_turn().backlog(true).is_some() {
            break;
        }
        world.command(&set);
        // Each write gets its own record.
        world.until_sent().await;
    }
    let behind = world.replica.begin_turn().backlog(true);
    assert!(behind.is_some(), "too many records have no verdict");
    world.clock.advance(LEASE / 2);
    world.until_released(behind).await;
    assert_eq!(world.replica.begin_turn().backlog(true), None);
}

/// Records the order in which clients are woken.
struct WakeRecorder {
    client: u64,
    woken: Arc<Mutex<Vec<u64>>>,
}

impl Wake for WakeRecorder {
    fn wake(self: Arc<Self>) {
        self.woken.lock().unwrap().push(self.client);
    }
}

/// Clients run in this order, and the first one may use up all new credit.
#[tokio::test(flavor = "local", start_paused = true)]
async fn the_client_that_has_waited_longest_for_the_log_is_woken_first() {
    let world = World::serving().await;
    let woken = Arc::<Mutex<Vec<u64>>>::default();
    let (_, hold) = world.command("SET k v");
    for (id, since_nanos) in [(1, 30), (2, 10), (3, 20)] {
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, 1));
        let client = Client::new(id, address, address, BootTime::from_nanos(0));
        client.held_since.set(Some(BootTime::from_nanos(since_nanos)));
        let woken = Arc::clone(&woken);
        client.set_waker(&Waker::from(Arc::new(WakeRecorder { client: id, woken })));
        world.replica.wake_when_released(hold.unwrap(), &client);
    }
    world.until_released(hold).await;
    assert_eq!(*woken.lock().unwrap(), [2, 3, 1]);
}

/// The confirmation cancels the probe for which a request for the map of slots may be waiting.
#[tokio::test(flavor = "local", start_paused = true)]
async fn clients_are_woken_when_the_log_confirms_that_a_resumed_replica_sleeps() {
    let (owner, mut setup) = (World::serving().await, Setup::default());
    owner.stop().await;
    setup.spec.sleep_after_seconds = Some(60);
    let world = owner.follower_with(setup);
    world.replica.advance(Event::Resumed);
    let (address, woken) = (SocketAddr::from((Ipv4Addr::LOCALHOST, 1)), Arc::default());
    let client = Client::new(1, address, address, BootTime::from_nanos(0));
    let recorder = Arc::new(WakeRecorder { client: 1, woken });
    client.set_waker(&Waker::from(Arc::clone(&recorder)));
    world.replica.frontend.clients.add(&client);
    world.poll_and_wait().await;
    assert!(!world.replica.phase().polls() && !recorder.woken.lock().unwrap().is_empty());
}
