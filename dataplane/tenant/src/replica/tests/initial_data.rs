//! Initial data of an image: a snapshot or the first record, and the state of a replica that has neither.

use tenure_engine::Effect;
use tenure_log::EngineVersion;
use tenure_ownership::{ENGINE_VERSION, Standing};
use tenure_types::{EvictionPolicy, Lsn, NodeId};

use super::store::Store;
use super::world::{LEASE, Setup, World, run};
use crate::layout::limit;
use crate::messages::Loading;
use crate::snapshots::Reading;

pub(super) fn with(store: &Store) -> Setup {
    Setup {
        snapshots: Some(store.clone()),
        ..Setup::default()
    }
}

/// Creates a primary that has written `a`, `b` and `c`. There are two snapshots without `c`, and the log is trimmed up to `a`.
pub(super) async fn trimmed(store: &Store) -> World {
    let owner = World::serving_with(with(store)).await;
    owner.write("SET a 1").await;
    store.snapshot(&owner.log);
    owner.write("SET b 2").await;
    store.snapshot(&owner.log);
    owner.write("SET c 3").await;
    assert!(store.trim(&owner.log));
    owner
}

fn has_all(world: &World) -> bool {
    ["a", "b", "c"].map(|key| world.command(&format!("GET {key}")).0) == ["\"1\"", "\"2\"", "\"3\""]
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_replica_starts_with_the_newest_snapshot_and_continues_with_the_log() {
    let store = Store::default();
    let owner = trimmed(&store).await;
    let follower = owner.follower().await;
    assert!(has_all(&follower));
    assert!(
        follower
            .link
            .read_positions()
            .iter()
            .all(|from| *from > Lsn::new(2).unwrap()),
        "{:?}",
        follower.link.read_positions()
    );
    owner.write("SET c 4").await;
    follower.until(|| follower.command("GET c").0 == "\"4\"").await;
    assert_eq!(follower.trouble(), "");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_replica_gets_every_database_from_the_snapshot_and_the_log() {
    let store = Store::default();
    let owner = World::serving_with(with(&store)).await;
    for line in ["SET a 1", "COPY a a DB 3", "SET a 2", "SWAPDB 3 15"] {
        owner.write(line).await;
        store.snapshot(&owner.log);
    }
    assert!(store.trim(&owner.log));
    let follower = owner.follower().await;
    let digest = |world: &World| world.replica.begin_turn().image().digest();
    assert_eq!(digest(&follower), digest(&owner));
    for line in ["MOVE a 7", "SET a 3", "SWAPDB 15 0"] {
        owner.write(line).await;
        follower.until(|| digest(&follower) == digest(&owner)).await;
    }
    assert_eq!(follower.command("GET a").0, "\"1\"");
}

#[test]
fn a_complete_log_is_read_from_its_first_record_if_no_snapshot_is_available() {
    for fails in [false, true] {
        run(async {
            let store = Store::default();
            let owner = World::serving_with(with(&store)).await;
            assert_eq!(store.asked().len(), 0, "an empty stream has no snapshot");
            owner.write("SET k v").await;
            store.fail(fails);
            let follower = owner.follower().await;
            assert_eq!((store.asked().len(), store.given()), (1, 0));
            assert_eq!(follower.command("GET k").0, "\"v\"");
        });
    }
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_store_that_hangs_does_not_block_a_replica_whose_log_is_complete() {
    let store = Store::default();
    let owner = World::serving_with(with(&store)).await;
    owner.write("SET k v").await;
    store.hang();
    let follower = owner.follower().await;
    assert_eq!(follower.command("GET k").0, "\"v\"");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_replica_that_needs_an_unavailable_store_keeps_loading_and_reports_the_reason() {
    let store = Store::default();
    let owner = trimmed(&store).await;
    store.fail(true);
    let follower = owner.follower_with(with(&store));
    follower.until(|| store.asked().len() > 5).await;
    assert_eq!(follower.replica.standing(), Standing::Loading);
    assert_eq!(
        follower.trouble(),
        "waiting for the snapshot store, which returns no intact snapshot: the disk is on fire"
    );
    store.fail(false);
    follower.until_standing(Standing::Replica).await;
    assert!(has_all(&follower));
    assert_eq!(follower.trouble(), "");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_loading_replica_reports_its_progress_through_snapshot_and_log() {
    let store = Store::default();
    let owner = World::serving_with(with(&store)).await;
    let appended_bytes = async || owner.status().await.description.appended_bytes;
    for key in ["a 1", "b 2"] {
        owner.write(&format!("SET {key}")).await;
        store.snapshot(&owner.log);
    }
    let held_bytes = appended_bytes().await;
    owner.write("SET c 3").await;
    assert!(store.trim(&owner.log));
    store.set_progress(Reading {
        bytes: 1000,
        read_bytes: 400,
        appended_bytes: held_bytes,
        memory_bytes: 0,
    });
    store.hang();
    let expected = Loading {
        loaded_bytes: 400,
        total_bytes: 1000 + appended_bytes().await - held_bytes,
    };
    assert!(expected.total_bytes > 1000);
    let follower = owner.follower_with(with(&store));
    let loading = || follower.replica.report().loading;
    follower.until(|| loading().is_some()).await;
    assert_eq!(loading(), Some(expected));
    owner.write("SET d 4").await;
    follower.poll_and_wait().await;
    assert_eq!(loading(), Some(expected), "the total stays the same");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_replica_that_reads_only_the_log_reports_its_progress_until_it_follows() {
    let owner = World::serving().await;
    owner.write("SET k v").await;
    let follower = owner.follower_that_cannot_read().await;
    let expected = Loading {
        loaded_bytes: 0,
        total_bytes: owner.status().await.description.appended_bytes,
    };
    assert_eq!(follower.replica.report().loading, Some(expected));
    follower.link.refuse_readers(false);
    follower.until_standing(Standing::Replica).await;
    assert_eq!(follower.replica.report().loading, None);
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_replica_whose_next_records_are_trimmed_reloads_a_snapshot() {
    let store = Store::default();
    let owner = World::serving_with(with(&store)).await;
    owner.write("SET old v").await;
    let follower = owner.follower().await;
    let life = follower.replica.incarnation();
    follower.cut();
    owner.write("DEL old").await;
    for key in ["a 1", "b 2", "c 3"] {
        owner.write(&format!("SET {key}")).await;
        store.snapshot(&owner.log);
    }
    assert!(store.trim(&owner.log));
    assert_eq!(follower.command("GET old").0, "\"v\"", "it still shows its old data");
    follower.heal();
    follower.until(|| follower.replica.incarnation() != life).await;
    follower.until_standing(Standing::Replica).await;
    assert!(has_all(&follower));
    assert_eq!(follower.command("GET old").0, "(nil)");
    // It can own the shard like any other replica.
    owner.cut();
    owner.clock.advance(LEASE * 2);
    follower.until_owner().await;
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_replica_is_broken_while_no_snapshot_covers_the_trimmed_records() {
    let store = Store::default();
    let owner = trimmed(&store).await;
    owner.write("SET d 4").await;
    store.snapshot(&owner.log);
    assert!(store.trim(&owner.log));
    for (left, why) in [
        (0, "waiting for a snapshot, because there is none"),
        (
            1,
            "waiting for a newer snapshot: the newest holds 1 records, and the log has trimmed 2",
        ),
    ] {
        let damaged = Store::default();
        // A store that has lost its newer snapshots.
        store.copy_to(&damaged, left);
        let follower = owner.follower_with(with(&damaged));
        follower.until_standing(Standing::Broken).await;
        assert_eq!(follower.trouble(), why);
        assert_eq!(follower.command("GET a").0, "(error) CLUSTERDOWN");
        // The snapshots are restored.
        store.copy_to(&damaged, 3);
        follower.until_standing(Standing::Replica).await;
        assert!(has_all(&follower));
    }
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn without_a_snapshot_store_a_replica_that_needs_trimmed_records_stays_broken() {
    let store = Store::default();
    let owner = trimmed(&store).await;
    let follower = owner.follower_with(Setup::default());
    follower.until_standing(Standing::Broken).await;
    assert_eq!(
        follower.trouble(),
        "the data of the shard starts with a snapshot, but this node has no snapshot store"
    );
}

#[test]
fn a_snapshot_with_another_history_is_never_used() {
    type Spoil = fn(&Store);
    // One record follows the first snapshot, none follows the others.
    let spoils: [(Spoil, bool); 3] = [
        (Store::forge_newest, false),
        (Store::forge_newest, true),
        (Store::hold_more_than_the_log, true),
    ];
    for (spoil, is_newest) in spoils {
        run(async {
            let store = Store::default();
            let owner = World::serving_with(with(&store)).await;
            for key in ["a 1", "b 2", "c 3"] {
                owner.write(&format!("SET {key}")).await;
                store.snapshot(&owner.log);
            }
            if !is_newest {
                owner.write("SET d 4").await;
            }
            let sound = Store::default();
            store.copy_to(&sound, 3);
            spoil(&store);
            let follower = owner.follower().await;
            assert!(has_all(&follower), "the log has all records");
            assert!(follower.link.read_positions().contains(&Lsn::FIRST));

            assert!(sound.trim(&owner.log));
            let other = owner.third_node_with(with(&store));
            other.until_standing(Standing::Broken).await;
            assert!(
                other.trouble().contains("doesn't match the history"),
                "{}",
                other.trouble()
            );
            sound.copy_to(&store, 3);
            other.until_standing(Standing::Replica).await;
            assert!(has_all(&other));
        });
    }
}

/// At position 0 the history is the same for all streams with the same id.
#[tokio::test(flavor = "local", start_paused = true)]
async fn a_snapshot_of_another_platform_is_never_used() {
    let store = Store::default();
    let setup = Setup {
        begins_with_snapshot: true,
        ..with(&store)
    };
    store.begin_with(&Effect::set(b"k", b"v"));
    store.take_newest_from_elsewhere();
    let first = World::beginning_with(setup);
    first.until(|| store.asked().len() > 2).await;
    assert_eq!(first.replica.standing(), Standing::Loading);
    assert_eq!(first.command("GET k").0, "(error) LOADING");
    assert!(first.trouble().contains("\"theirs\""), "{}", first.trouble());
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_snapshot_of_a_newer_engine_version_is_used_only_by_upgraded_nodes() {
    let store = Store::default();
    let owner = trimmed(&store).await;
    store.upgrade_newest();
    let older = owner.follower_with(with(&store));
    older.until_standing(Standing::Outdated).await;
    assert_eq!(
        older.trouble(),
        format!(
            "waiting for an upgrade of the node: the newest snapshot has engine version {}, and this node supports {ENGINE_VERSION}",
            ENGINE_VERSION.get() + 1
        )
    );
    let upgraded = owner.third_node_with(Setup {
        engine_version: EngineVersion::new(ENGINE_VERSION.get() + 1),
        ..with(&store)
    });
    upgraded.until_standing(Standing::Replica).await;
    assert!(has_all(&upgraded));
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn an_owner_that_needs_a_snapshot_leaves_the_shard_to_a_replica_that_can_serve() {
    let store = Store::default();
    let old = World::serving_with(with(&store)).await;
    old.write("SET old v").await;
    let (lags, can_serve) = (old.follower().await, old.second_follower().await);
    lags.cut();
    for key in ["a 1", "b 2", "c 3"] {
        old.write(&format!("SET {key}")).await;
        store.snapshot(&old.log);
    }
    assert!(store.trim(&old.log));
    can_serve.until(|| has_all(&can_serve)).await;
    store.fail(true);
    old.cut();
    // The wrong replica was chosen.
    lags.elect().await;
    lags.heal();
    lags.poll_and_wait().await;
    lags.until(|| lags.trouble().contains("on fire")).await;
    lags.renew().await;
    assert_eq!(lags.replica.standing(), Standing::Loading);
    old.clock.advance(LEASE * 2);
    lags.renew().await;
    lags.poll_and_wait().await;
    can_serve.until_serving().await;
    assert!(has_all(&can_serve));
    store.fail(false);
    lags.until_standing(Standing::Replica).await;
    assert!(has_all(&lags));
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_shard_that_must_start_with_a_snapshot_waits_for_it_even_if_the_log_is_complete() {
    let store = Store::default();
    let setup = Setup {
        begins_with_snapshot: true,
        ..with(&store)
    };
    let first = World::beginning_with(setup.clone());
    first.until(|| store.asked().len() > 2).await;
    store.fail(true);
    first.until(|| store.asked().len() > 4).await;
    first.poll_and_wait().await;
    assert_eq!(first.replica.standing(), Standing::Loading);
    assert!(
        first.status().await.description.ownership.is_none(),
        "nobody starts the stream"
    );
    store.begin_with(&Effect::set(b"k", b"v"));
    store.fail(false);
    first.until_serving().await;
    assert_eq!(first.command("GET k").0, "\"v\"");
    first.write("SET other w").await;

    // The log has all records, but not the data from before the first one.
    store.fail(true);
    let second = first.follower_with(setup);
    second.until(|| store.asked().len() > 8).await;
    assert_eq!(second.replica.standing(), Standing::Loading);
    store.fail(false);
    second.until_standing(Standing::Replica).await;
    second.until(|| second.command("GET other").0 == "\"w\"").await;
    assert_eq!(second.command("GET k").0, "\"v\"");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_replica_that_reloads_its_data_never_shows_older_data_than_before() {
    let old = World::serving().await;
    old.write("SET k 1").await;
    old.show_past_status(true).await;
    old.write("SET k 2").await;
    old.fence_by_another().await;
    old.command("SET k lost");
    old.until_standing(Standing::Loading).await;
    for _ in 0..100 {
        old.poll_and_wait().await;
        assert_eq!(
            old.replica.standing(),
            Standing::Loading,
            "the reported status is outdated"
        );
    }
    old.show_past_status(false).await;
    old.until_standing(Standing::Replica).await;
    assert_eq!(old.command("GET k").0, "\"2\"");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn an_image_has_the_current_limits_even_if_they_change_while_it_is_loaded() {
    let store = Store::default();
    let owner = trimmed(&store).await;
    let follower = owner.follower_with(with(&store));
    let asked = store.asked().len();
    follower.until(|| store.asked().len() > asked).await;
    let spec = follower.replica.cluster().spec;
    let options = *store.asked().last().unwrap();
    assert_eq!(
        (options.memory_bytes_max, options.policy, options.seed),
        (
            Some(limit(spec.memory_bytes)),
            spec.eviction_policy,
            follower.replica.cluster().seed
        )
    );
    let mut layout = super::world::cluster();
    layout.spec.eviction_policy = EvictionPolicy::AllKeysLru;
    follower.replica.topology().set_layout(layout.into());
    follower.replica.apply_limits();
    follower.until_standing(Standing::Replica).await;
    let policy = follower.replica.state.borrow().image.options().policy;
    assert_eq!(policy, EvictionPolicy::AllKeysLru);
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_stream_keeps_the_restore_window_setting_with_which_it_was_created() {
    for restore_window in [true, false] {
        let setup = |restore_window| Setup {
            restore_window,
            ..Setup::default()
        };
        let first = World::serving_with(setup(restore_window)).await;
        first.write("SET k v").await;
        let again = first.restarted_with(setup(!restore_window));
        again.until_standing(Standing::Replica).await;
        assert_eq!(again.command("GET k").0, "\"v\"");
        let description = again.status().await.description;
        assert_eq!(description.restore_window, restore_window);
        assert_eq!(description.ownership.unwrap().owner.node, NodeId::new(1));
    }
}
