//! Rules for usage.

use std::num::NonZeroU64;
use std::sync::Arc;

use tenure_control_model::{Change, Cluster, Expect, Hour, Revision, StreamUsage, Sweep, Usage, UsageSum, Write};
use tenure_types::StreamId;

use super::UnderTest;
use super::sample::*;
use crate::{Store, UsageQuery};

fn everything() -> UsageQuery {
    UsageQuery {
        from: Hour::new(0),
        to: Hour::new(100),
        period_hours: 100,
        is_by_tenant: false,
        tenant: None,
        tenant_name: None,
        cluster_name: None,
        after: None,
        rows_max: 100,
    }
}

/// Returns a total of a shard of the sample cluster, in which all amounts follow from the number of requests.
fn total(process: u64, shard_number: u32, hour: u32, requests: u64) -> Write {
    let row = StreamUsage {
        stream: shard(&cluster(1), shard_number).stream,
        hour: Hour::new(hour),
        usage: amounts(requests),
    };
    Write::PutUsage(NonZeroU64::new(process).unwrap(), row)
}

fn amounts(requests: u64) -> Usage {
    Usage {
        processor_micros: 2 * requests,
        requests,
        input_bytes: 3 * requests,
        output_bytes: 4 * requests,
        log_bytes: 5 * requests,
        ..Usage::default()
    }
}

/// Returns the first hour and the requests of each sum.
async fn requests(store: &Arc<dyn Store>, query: UsageQuery) -> Vec<(u32, u64)> {
    let sums = store.usage(&query).await.unwrap();
    sums.iter().map(|sum| (sum.from.get(), sum.usage.requests)).collect()
}

/// Totals may arrive twice and in any order. Those of different processes, shards and hours add up.
pub async fn a_total_counts_once_however_often_it_arrives(under_test: &mut impl UnderTest) {
    let store = under_test.store();
    let shop = apply_cluster(&store).await;
    let repeated = [5, 9, 9, 7].map(|requests| total(u64::MAX, 1, 3, requests));
    let others = [total(2, 1, 3, 10), total(2, 2, 3, 100), total(2, 2, 4, 1 << 40)];
    for write in repeated.into_iter().chain(others) {
        apply(&store, write).await;
    }
    let expected = UsageSum {
        tenant: (shop.tenant, tenant(1).name),
        cluster: Some((shop.id, shop.name)),
        from: Hour::new(0),
        usage: amounts(119 + (1 << 40)),
    };
    assert_eq!(store.usage(&everything()).await.unwrap(), [expected]);
}

/// The usage of a step is added only together with its sweep, which one of two writers gets.
pub async fn a_step_of_a_sweep_is_applied_once(under_test: &mut impl UnderTest) {
    let store = under_test.store();
    let stream = shard(&apply_cluster(&store).await, 1).stream;
    let held = |factor: u64| Usage {
        memory_byte_hours: 7 * factor,
        stored_byte_hours: 2 * factor,
        ..Usage::default()
    };
    let (hour, usage) = (Hour::new(3), held(1));
    let sweep = Sweep {
        from: at(1),
        to: at(2),
        next: Some(StreamId::from_bits(u64::MAX)),
        revision: Revision::new(2),
    };
    for expect in [Expect::Absent, Expect::Revision(Revision::FIRST)] {
        let step = single(Write::AddUsage(StreamUsage { stream, hour, usage })).with(Write::PutSweep(sweep, expect));
        apply(&store, step.clone()).await;
        assert_conflict(store.apply(step).await, "the sweep over usage");
    }
    assert_eq!(store.usage(&everything()).await.unwrap()[0].usage, held(2));
    assert_eq!(store.read_world().await.unwrap().sweep, Some(sweep));
    assert_eq!(store.world().await.unwrap().sweep, Some(sweep));
}

/// Periods begin at the first hour of the query, and pages continue within one cluster and with the next.
pub async fn usage_is_added_up_by_period_and_by_owner(under_test: &mut impl UnderTest) {
    let store = under_test.store();
    let shop = apply_cluster(&store).await;
    let other = Cluster {
        tenant: shop.tenant,
        ..cluster(2)
    };
    let writes = vec![
        Write::PutCluster(other.clone(), Expect::Absent),
        Write::PutShard(shard(&other, 3), Expect::Absent),
        total(1, 1, 0, 1),
        total(1, 1, 1, 2),
        total(1, 2, 24, 4),
        total(1, 1, 25, 8),
        total(1, 1, 100, 16),
        total(1, 3, 1, 32),
    ];
    apply(&store, Change { writes }).await;
    let days = UsageQuery {
        from: Hour::new(1),
        period_hours: 24,
        ..everything()
    };
    let with = async |change: &(dyn Fn(&mut UsageQuery) + Sync)| {
        let mut query = days.clone();
        change(&mut query);
        requests(&store, query).await
    };
    assert_eq!(with(&|_| {}).await, [(1, 6), (25, 8), (1, 32)]);
    assert_eq!(with(&|query| query.is_by_tenant = true).await, [(1, 38), (25, 8)]);
    for (after, next) in [(1, (25, 8)), (25, (1, 32))] {
        let after = Some((shop.id.to_string(), Hour::new(after)));
        assert_eq!(
            with(&|query| (query.after, query.rows_max) = (after.clone(), 1)).await,
            [next]
        );
    }
    let name = Some(other.name);
    assert_eq!(
        with(&|query| (query.cluster_name, query.is_by_tenant) = (name.clone(), true)).await,
        [(1, 32)]
    );
    assert_eq!(with(&|query| query.tenant = Some(tenant(2).id)).await, []);
    assert_eq!(with(&|query| query.tenant_name = Some(tenant(2).name)).await, []);
}

/// A node may report after the deletion, and a bill is written after it.
pub async fn usage_outlives_its_cluster_and_tenant_until_it_is_forgotten(under_test: &mut impl UnderTest) {
    let store = under_test.store();
    let shop = apply_cluster(&store).await;
    let deletion = single(Write::DeleteCluster(shop.id, Revision::FIRST));
    apply(&store, deletion.with(Write::DeleteTenant(shop.tenant, Revision::FIRST))).await;
    apply(&store, single(total(1, 1, 3, 5)).with(total(1, 1, 4, 7))).await;
    store.forget_usage(Hour::new(3)).await.unwrap();
    assert_eq!(requests(&store, everything()).await, [(0, 12)]);
    store.forget_usage(Hour::new(4)).await.unwrap();
    assert_eq!(requests(&store, everything()).await, [(0, 7)]);
    store.forget_usage(Hour::new(u32::MAX)).await.unwrap();
    apply(&store, total(1, 1, 5, 1)).await;
    assert_eq!(requests(&store, everything()).await, [], "its owner is forgotten, too");
}
