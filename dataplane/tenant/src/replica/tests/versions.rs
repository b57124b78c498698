//! Replicas with different engine versions, as during a rolling upgrade.

use std::collections::BTreeMap;

use tenure_log::EngineVersion;
use tenure_ownership::{ENGINE_VERSION, Standing};
use tenure_types::{Lsn, NodeId};

use super::world::{LEASE, Setup, World, run};

fn newer() -> Setup {
    Setup {
        engine_version: EngineVersion::new(ENGINE_VERSION.get() + 1),
        ..Setup::default()
    }
}

/// Returns engine versions as reported by the control plane. Nodes that are missing count as lost.
fn reported(engines: &[(u64, EngineVersion)]) -> Option<BTreeMap<NodeId, EngineVersion>> {
    let by_node = engines.iter().map(|(node, engine)| (NodeId::new(*node), *engine));
    Some(by_node.collect())
}

/// Creates a shard whose primary was upgraded before the other replica, and has written `k`.
async fn half_upgraded() -> (World, World) {
    half_upgraded_from(Setup::default(), newer()).await
}

/// Like [`half_upgraded`], with these setups before and after the upgrade.
async fn half_upgraded_from(old: Setup, new: Setup) -> (World, World) {
    let engines = reported(&[(2, old.engine_version), (3, new.engine_version)]);
    let first = World::serving_with(old).await;
    first.write("SET k old").await;
    let older = first.follower().await;
    let upgraded = first.third_node_with(Setup { engines, ..new });
    upgraded.until_standing(Standing::Replica).await;
    assert_eq!(
        upgraded.command("GET k").0,
        "\"old\"",
        "it can read records of the older version"
    );
    first.stop().await;
    // The replica with the older version would go first, but never sees the status.
    first.clock.advance(LEASE * 2);
    upgraded.until_serving().await;
    upgraded.poll_and_wait().await;
    assert_eq!(
        upgraded.records().await,
        1,
        "no tick that would keep the older one from following"
    );
    (older, upgraded)
}

#[test]
fn a_replica_with_a_newer_engine_takes_over_only_if_no_older_one_does() {
    for older_lives in [true, false] {
        run(async {
            let first = World::serving().await;
            first.write("SET k v").await;
            // This node is listed before the third one, whose engine version is unknown.
            let upgraded = first.follower_with(newer());
            upgraded.until_standing(Standing::Replica).await;
            let older = first.second_follower().await;
            first.stop().await;
            first.clock.advance(LEASE / 6);
            upgraded.poll_and_wait().await;
            assert_eq!(first.owner().await.1, first.node(), "nobody has taken it over yet");
            if older_lives {
                older.until_serving().await;
            } else {
                first.clock.advance(LEASE);
                upgraded.until_serving().await;
            }
        });
    }
}

#[test]
fn a_replica_with_a_newer_engine_takes_over_at_once_if_no_other_would_become_outdated() {
    let new = newer().engine_version;
    // The third node is lost, or upgraded.
    for engines in [reported(&[(2, new)]), reported(&[(2, new), (3, new)])] {
        run(async {
            let first = World::serving().await;
            first.write("SET k v").await;
            let upgraded = first.follower_with(Setup { engines, ..newer() });
            upgraded.until_standing(Standing::Replica).await;
            first.stop().await;
            upgraded.until_serving().await;
        });
    }
    // The third node isn't upgraded, but it couldn't follow the previous owner either.
    run(async {
        let engines = reported(&[(1, new), (2, new), (3, ENGINE_VERSION)]);
        let first = World::serving_with(Setup { engines, ..newer() }).await;
        first.write("SET k v").await;
        let upgraded = first.follower().await;
        first.stop().await;
        upgraded.until_serving().await;
    });
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_shard_without_writes_waits_for_older_engines_only_at_the_first_failover() {
    let first = World::serving().await;
    first.write("SET k v").await;
    let (second, third) = (first.follower_with(newer()), first.third_node_with(newer()));
    second.until_standing(Standing::Replica).await;
    third.until_standing(Standing::Replica).await;
    first.stop().await;
    first.clock.advance(LEASE * 2);
    second.until_serving().await;
    // The control plane reports no engine versions, so the log must show them.
    third.until(|| third.replica.report().lsn == Lsn::new(2)).await;
    second.stop().await;
    first.clock.advance(LEASE / 2);
    third.until_serving().await;
    third.poll_and_wait().await;
    assert_eq!(third.records().await, 2, "there is only one tick");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_replica_with_an_older_engine_does_not_wait_for_newer_ones_of_a_lower_rank() {
    let first = World::serving().await;
    first.write("SET k v").await;
    let older = first.third_node_with(Setup {
        engines: reported(&[(2, newer().engine_version), (3, ENGINE_VERSION)]),
        ..Setup::default()
    });
    older.until_standing(Standing::Replica).await;
    first.stop().await;
    older.until_serving().await;
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_replica_stops_before_a_record_of_a_newer_engine_and_continues_after_its_upgrade() {
    let (older, upgraded) = half_upgraded().await;
    upgraded.write("SET k new").await;
    older.until_standing(Standing::Outdated).await;
    assert_eq!(older.replica.report().keys, 1, "it keeps its data");
    assert_eq!(older.command("GET k").0, "(error) CLUSTERDOWN");
    assert_eq!(
        older.trouble(),
        format!(
            "the record at 2 has engine version {}, and this node supports {ENGINE_VERSION}: upgrade the node",
            ENGINE_VERSION.get() + 1
        )
    );

    // It doesn't take over by itself, and doesn't serve if it was fenced for.
    let epoch = older.owner().await;
    upgraded.cut();
    older.clock.advance(LEASE * 20);
    older.poll_and_wait().await;
    assert_eq!(older.owner().await, epoch);
    older.elect().await;
    older.poll_and_wait().await;
    older.renew().await;
    assert_eq!(older.replica.standing(), Standing::Outdated);

    let after = older.restarted_with(newer());
    after.until_standing(Standing::Replica).await;
    assert_eq!(after.command("GET k").0, "\"new\"");
    after.clock.advance(LEASE * 20);
    after.until_serving().await;
    after.write("SET k newest").await;
}

/// Uses two released versions. The first one doesn't support slices.
#[tokio::test(flavor = "local", start_paused = true)]
async fn an_engine_without_slices_stops_before_the_first_one_and_reads_the_whole_write_after_its_upgrade() {
    let first = Setup {
        engine_version: EngineVersion::new(1),
        ..Setup::default()
    };
    let slicing = Setup {
        engine_version: EngineVersion::new(2),
        slice_bytes_max: 100,
        ..Setup::default()
    };
    let (older, upgraded) = half_upgraded_from(first, slicing.clone()).await;
    upgraded.write(&format!("SET k {}", "v".repeat(1000))).await;
    older.until_standing(Standing::Outdated).await;
    assert_eq!(
        older.trouble(),
        "the record at 2 has engine version 2, and this node supports 1: upgrade the node"
    );

    let after = older.restarted_with(slicing);
    after.until(|| after.command("STRLEN k").0 == "(integer) 1000").await;
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_replica_with_an_older_engine_that_was_fenced_for_gives_the_shard_up() {
    let (older, upgraded) = half_upgraded().await;
    older.cut();
    upgraded.write("SET k new").await;
    older.elect().await;
    older.heal();
    older.link.refuse_readers(true);
    older.poll_and_wait().await;
    assert_eq!(
        older.replica.standing(),
        Standing::Loading,
        "it owns the shard and is loading"
    );
    older.link.refuse_readers(false);
    older.until_standing(Standing::Outdated).await;
    upgraded.renew().await;
    upgraded.until_standing(Standing::Replica).await;
    older.clock.advance(LEASE * 2);
    older.renew().await;
    upgraded.until_serving().await;
    assert_eq!(upgraded.command("GET k").0, "\"new\"");
}
