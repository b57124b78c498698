//! Resharding: parents are sealed, and children inherit their data. No control plane takes part but for the layouts.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use tenure_ownership::Standing;
use tenure_types::{ClusterMode, ClusterSpec, GroupId, NodeId, StreamId};

use super::store::Store;
use super::tokens::token;
use super::world::{LEASE, STREAM, Setup, World, cluster};
use crate::layout::{ClusterLayout, Resharding, ShardLayout, SlotRange};

/// Keys of the lower and the upper half of the slots.
const LOW: &str = "b";
const HIGH: &str = "a";

fn stream(number: u32) -> StreamId {
    StreamId::new(GroupId::new(0), number)
}

/// Returns a layout with one or two parents from stream 1 on, and one or two children from stream `plan` on.
fn layout(parents: u16, children: u16, plan: u32) -> ClusterLayout {
    let shards = |count: u16, first: u32| {
        let shard = |at: u16| ShardLayout {
            name: format!("{:04}", first + u32::from(at)),
            stream: stream(first + u32::from(at)),
            slots: vec![SlotRange {
                first: 16_384 / count * at,
                last: 16_384 / count * (at + 1) - 1,
            }],
            begins_with_snapshot: first > 1,
            ..cluster().shards.remove(0)
        };
        (0..count).map(shard).collect()
    };
    let spec = ClusterSpec {
        mode: Some(ClusterMode::Cluster),
        ..ClusterSpec::default()
    };
    ClusterLayout {
        shards: shards(parents, 1),
        resharding: Some(Resharding {
            children: shards(children, plan),
            spec,
            is_sealing: false,
            portion_bytes_max: [].into(),
        }),
        spec,
        ..cluster()
    }
}

fn setup(layout: &ClusterLayout, stream: StreamId) -> Setup {
    Setup {
        spec: layout.spec,
        shard: Some((layout.clone(), stream)),
        ..Setup::default()
    }
}

impl World {
    /// Starts the replica of a shard on a node.
    fn shard_on(&self, node: u64, layout: &ClusterLayout, number: u32) -> Self {
        let seed = 10 * u64::from(number) + node;
        self.other(NodeId::new(node), seed, setup(layout, stream(number)))
    }

    fn order_seal(&self) {
        let mut layout = ClusterLayout::clone(&self.replica.topology().layout());
        layout.resharding.as_mut().unwrap().is_sealing = true;
        self.replica.topology().set_layout(Arc::new(layout));
    }

    fn limit_portions(&self, bytes_max: &[u64]) {
        let mut layout = ClusterLayout::clone(&self.replica.topology().layout());
        layout.resharding.as_mut().unwrap().portion_bytes_max = [(STREAM, bytes_max.to_vec())].into();
        self.replica.topology().set_layout(Arc::new(layout));
        self.replica.apply_limits();
    }

    async fn until_close(&self) {
        self.until(|| self.replica.report().standing == Standing::Replica).await;
    }

    fn get(&self, key: &str) -> String {
        self.command(&format!("GET {key}")).0
    }

    /// Gives the replica every chance to take its shard or to seal it.
    async fn idle(&self) {
        for _ in 0..100 {
            self.poll_and_wait().await;
        }
    }
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn children_serve_only_after_the_seal_and_have_their_own_keys() {
    let layout = layout(1, 2, 10);
    let parent = World::serving_with(setup(&layout, STREAM)).await;
    parent.write(&format!("SET {LOW} 1")).await;
    let (follower, low, high) = (
        parent.follower().await,
        parent.shard_on(1, &layout, 10),
        parent.shard_on(1, &layout, 11),
    );
    low.until_close().await;
    low.idle().await;
    assert_eq!(low.status().await.description.ownership, None);
    assert!(low.replica.status().awaits_owner());
    parent.write(&format!("SET {HIGH} 2")).await;

    parent.order_seal();
    for old in [&parent, &follower] {
        old.until_standing(Standing::Sealed).await;
        assert_eq!(old.get(LOW), "(error) MOVED");
        assert_eq!((old.replica.cluster().shards.len(), old.replica.report().keys), (2, 0));
    }
    low.until_serving().await;
    high.until_serving().await;
    assert_eq!([low.get(LOW), low.get(HIGH)], ["\"1\"", "(nil)"]);
    assert_eq!([high.get(LOW), high.get(HIGH)], ["(nil)", "\"2\""]);

    // Without a snapshot of its own, a child loads its parents again, and then its own stream.
    low.write(&format!("APPEND {LOW} 1")).await;
    assert_eq!(low.restarted().await.get(LOW), "\"11\"");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn the_seal_of_the_first_parent_decides_and_a_child_waits_for_all() {
    let layout = layout(2, 1, 10);
    let first = World::serving_with(setup(&layout, STREAM)).await;
    let (second, child) = (first.shard_on(1, &layout, 2), first.shard_on(1, &layout, 10));
    second.until_serving().await;
    first.write(&format!("SET {LOW} 1")).await;
    child.until_close().await;
    // The order alone makes no other parent seal: the first one may never get it.
    second.order_seal();
    second.idle().await;
    second.write(&format!("SET {HIGH} 1")).await;
    second.write("FLUSHALL").await;
    second.replica.topology().set_layout(Arc::new(layout));

    second.link.refuse_readers(true);
    first.order_seal();
    first.until_standing(Standing::Sealed).await;
    child.idle().await;
    assert_eq!(child.status().await.description.ownership, None);
    second.write(&format!("SET {HIGH} 2")).await;

    // The seal of the first one is enough.
    second.link.refuse_readers(false);
    child.until_serving().await;
    assert_eq!([child.get(LOW), child.get(HIGH)], ["\"1\"", "\"2\""]);
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn an_owner_seals_only_after_its_wait_out() {
    let parent = World::serving_with(setup(&layout(1, 2, 10), STREAM)).await;
    let parent = parent.restarted_in_wait_out().await;
    parent.renew().await;
    parent.order_seal();
    parent.idle().await;
    assert_eq!(parent.records().await, 0);
    parent.clock.advance(LEASE * 2);
    parent.renew().await;
    parent.until_standing(Standing::Sealed).await;
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_new_owner_that_finds_the_seal_never_serves() {
    let store = Store::default();
    let snapshots = Some(store.clone());
    let parent = World::serving_with(Setup {
        snapshots,
        ..setup(&layout(1, 2, 10), STREAM)
    })
    .await;
    let follower = parent.follower().await;
    follower.link.stall_readers();
    parent.order_seal();
    parent.until_standing(Standing::Sealed).await;
    follower.elect().await;
    follower.idle().await;
    follower.until_standing(Standing::Sealed).await;

    store.snapshot(&parent.log);
    let loaded = parent.other(
        NodeId::new(3),
        4,
        Setup {
            snapshots: Some(store.clone()),
            ..setup(&layout(1, 2, 10), STREAM)
        },
    );
    loaded.until_standing(Standing::Sealed).await;
    assert_eq!((store.given(), parent.records().await), (1, 1));
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_child_of_a_cancelled_plan_ignores_the_seal() {
    let parent = World::serving_with(setup(&layout(1, 2, 20), STREAM)).await;
    let cancelled = parent.shard_on(1, &layout(1, 2, 10), 10);
    parent.order_seal();
    cancelled
        .until(|| cancelled.trouble().contains("another resharding"))
        .await;
    cancelled.idle().await;
    assert_eq!(cancelled.status().await.description.ownership, None);
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_child_that_meets_keys_of_several_slots_asks_for_a_newer_snapshot() {
    let (layout, store) = (layout(1, 2, 10), Store::default());
    let parent = World::serving_with(setup(&layout, STREAM)).await;
    parent.write(&format!("SET {HIGH} 1")).await;
    parent.write(&format!("RENAME {HIGH} {LOW}")).await;
    let snapshots = Some(store.clone());
    let child = parent.other(
        NodeId::new(1),
        9,
        Setup {
            snapshots,
            ..setup(&layout, stream(10))
        },
    );
    child.until(|| child.trouble().contains("newer snapshot")).await;
    assert!(child.replica.report().snapshot_due_at.is_some());
    store.snapshot(&parent.log);
    parent.order_seal();
    child.until_serving().await;
    assert_eq!(child.get(LOW), "\"1\"");
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn tokens_of_a_child_are_above_those_of_its_parent_whatever_its_clock() {
    let layout = layout(1, 2, 10);
    let parent = World::serving_with(setup(&layout, STREAM)).await;
    parent.clock.step_wall(Duration::from_hours(1));
    let before = token(&parent).await;
    parent.order_seal();
    parent.until_standing(Standing::Sealed).await;
    parent.clock.step_wall_back(Duration::from_hours(1));
    let child = parent.shard_on(1, &layout, 10);
    child.until_serving().await;
    assert!(token(&child).await > before);
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_retired_replica_redirects_without_the_log() {
    let retired = layout(1, 2, 10).resharded().unwrap();
    let child = World::beginning_with(setup(&retired, stream(10)));
    let old = child.shard_on(1, &retired, 1);
    old.until_standing(Standing::Sealed).await;
    assert_eq!((old.link.describe_calls(), old.replica.cluster().shards.len()), (0, 2));
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_child_takes_no_more_memory_than_it_has_until_the_order_to_seal() {
    let mut layout = layout(1, 2, 10);
    layout.resharding.as_mut().unwrap().spec.memory_bytes = 1 << 20;
    let parent = World::serving_with(setup(&layout, STREAM)).await;
    parent.write(&format!("SETRANGE {LOW} 3000000 x")).await;
    let child = parent.shard_on(1, &layout, 10);
    child.until(|| child.trouble().contains("need more memory")).await;
    assert_eq!(
        (child.replica.report().keys, child.replica.report().memory_bytes),
        (0, (2 << 20) + 1)
    );
    parent.order_seal();
    child.order_seal();
    child.until_serving().await;
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_parent_whose_stream_is_deleted_redirects_once_it_knows_of_the_resharding() {
    let parent = World::serving_with(setup(&layout(1, 2, 10), STREAM)).await;
    tenure_log::Log::delete(&parent.log, tenure_log::Delete { stream: STREAM })
        .await
        .unwrap();
    parent
        .shard_on(2, &layout(1, 2, 10), 1)
        .until_standing(Standing::Sealed)
        .await;
    let unaware = ClusterLayout {
        resharding: None,
        ..layout(1, 2, 10)
    };
    let late = parent.shard_on(2, &unaware, 1);
    late.until_standing(Standing::Broken).await;
    late.replica
        .topology()
        .set_layout(Arc::new(layout(1, 2, 10).resharded().unwrap()));
    late.until(|| late.replica.is_settled() && late.trouble().is_empty())
        .await;
}

#[test]
fn a_sealed_parent_needs_no_replica() {
    let mut layout = layout(1, 2, 10);
    layout.shards[0].replicas.clear();
    assert!(layout.check().is_err());
    layout.resharding.as_mut().unwrap().is_sealing = true;
    assert_eq!(layout.check(), Ok(()));
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_parent_keeps_the_limits_of_its_portions_after_a_failover() {
    let parent = World::serving_with(setup(&layout(1, 2, 10), STREAM)).await;
    parent.write(&format!("SETRANGE {LOW} 500000 x")).await;
    let follower = parent.follower().await;
    for replica in [&parent, &follower] {
        replica.limit_portions(&[1 << 20, 200_000]);
        let is_measured = || {
            let portions = replica.replica.report().portions;
            matches!(portions[..], [low, high] if low.bytes > 500_000 && high.bytes_max == Some(200_000))
        };
        replica.until(is_measured).await;
    }
    let too_large = format!("SETRANGE {HIGH} 300000 x");
    assert!(parent.command(&too_large).0.starts_with("(error) OOM"));
    parent.stop().await;
    follower.elect().await;
    follower.until_serving().await;
    assert!(follower.command(&too_large).0.starts_with("(error) OOM"));
    follower.write(&format!("SETRANGE {HIGH} 100000 x")).await;
    follower.limit_portions(&[]);
    follower.write(&too_large).await;
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn an_idle_parent_reports_its_portions_again_after_it_has_counted_them_anew() {
    let parent = World::serving_with(setup(&layout(1, 2, 10), STREAM)).await;
    let (replica, is_measured) = (&parent.replica, || !parent.replica.report().portions.is_empty());
    parent.until(is_measured).await;
    let news = &replica.reporting.news;
    // Like the load of a snapshot.
    drop(replica.take_image());
    replica.apply_limits();
    assert!(!is_measured());
    let _ = (
        news.activity.notified().now_or_never(),
        news.urgent.notified().now_or_never(),
    );
    parent.until(is_measured).await;
    assert!(
        news.activity
            .notified()
            .now_or_never()
            .or(news.urgent.notified().now_or_never())
            .is_some()
    );
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_child_that_begins_nearly_full_lets_writes_wait_for_more_memory() {
    let mut layout = layout(1, 2, 10);
    let children = &mut layout.resharding.as_mut().unwrap().spec;
    (children.memory_bytes, children.memory_bytes_max) = (1 << 20, Some(1 << 30));
    let parent = World::serving_with(setup(&layout, STREAM)).await;
    parent.write(&format!("SETRANGE {LOW} 1000000 x")).await;
    let child = parent.shard_on(1, &layout, 10);
    child.until_close().await;
    parent.order_seal();
    child.until_serving().await;
    assert!(child.replica.awaits_growth(&mut child.replica.begin_turn(), 10));
}
