//! Rules for lists and their pages.

use std::fmt::Debug;

use tenure_control_model::{Change, ClusterId, Expect, Plugin, PluginId, Revision, TenantKey, Write};

use super::UnderTest;
use super::sample::*;
use crate::Page;

/// The same holds for lists of one cluster, and for lists of one tenant and one cluster.
pub async fn a_list_of_one_tenant_has_no_rows_of_others(under_test: &mut impl UnderTest) {
    let store = under_test.store();
    let owners = [Some(1), Some(2), None];
    let mut change = Change::default();
    for number in [1, 2] {
        change = change.with(Write::PutTenant(tenant(number), Expect::Absent));
    }
    for (owner, number) in owners.into_iter().zip(1..) {
        let key = owner.map(TenantKey::new);
        let (mut operation, mut event, mut api_key, mut audit_row) =
            (operation(number), event(number), api_key(number), audit_row(number));
        (operation.tenant, event.tenant, api_key.tenant, audit_row.tenant) = (key, key, key, key);
        event.cluster = owner.map(ClusterId::new);
        change = change
            .with(Write::PutOperation(operation, Expect::Absent))
            .with(Write::AddEvent(event))
            .with(Write::PutApiKey(api_key, Expect::Absent))
            .with(Write::PutAudit(audit_row));
        if let Some(key) = key {
            // The clusters of both tenants have the same name.
            let mut cluster = cluster(number);
            (cluster.tenant, cluster.name) = (key, name("shop"));
            change = change.with(Write::PutCluster(cluster, Expect::Absent));
        }
    }
    apply(&store, change).await;

    for number in [1, 2] {
        let tenant = TenantKey::new(number);
        let world = store.world().await.unwrap();
        let cluster = world.cluster_named(tenant, "shop").unwrap();
        assert_eq!((cluster.id, cluster.tenant), (ClusterId::new(number), tenant));
        assert!(world.clusters_of(tenant).eq([cluster]));
        let operations = store.operations(Some(tenant), &all()).await.unwrap();
        assert_eq!(ids(&operations, |row| row.id.get()), [number]);
        let api_keys = store.api_keys(Some(tenant), &all()).await.unwrap();
        assert_eq!(ids(&api_keys, |row| row.id.get()), [number]);
        let audit_log = store.audit_log(Some(tenant), &all()).await.unwrap();
        assert_eq!(ids(&audit_log, |row| row.id.get()), [number]);
        let mine = Some(ClusterId::new(number));
        let theirs = Some(ClusterId::new(3 - number));
        let events = async |tenant, cluster| {
            let events = store.events(tenant, cluster, &all()).await.unwrap();
            ids(&events, |event| event.id.get())
        };
        assert_eq!(events(Some(tenant), None).await, [number]);
        assert_eq!(events(None, mine).await, [number]);
        assert_eq!(events(Some(tenant), mine).await, [number]);
        assert_eq!(events(Some(tenant), theirs).await, [0_u128; 0]);
    }
    assert_eq!(store.operations(None, &all()).await.unwrap().len(), owners.len());
    assert_eq!(store.api_keys(None, &all()).await.unwrap().len(), owners.len());
    let of_platform = store.platform_api_keys(&all()).await.unwrap();
    assert_eq!(ids(&of_platform, |row| row.id.get()), [3]);
}

fn ids<T>(rows: &[T], id: impl Fn(&T) -> u128) -> Vec<u128> {
    rows.iter().map(id).collect()
}

/// Reconcilers need only unfinished operations.
pub async fn a_finished_operation_is_in_the_list_but_not_in_the_world(under_test: &mut impl UnderTest) {
    let store = under_test.store();
    for number in [1, 2] {
        let put = Write::PutOperation(operation(number), Expect::Absent);
        apply(&store, put).await;
    }
    assert_eq!(store.world().await.unwrap().operations, [operation(1), operation(2)]);
    let over = finished_operation(1, at(20));
    let put = Write::PutOperation(over.clone(), Expect::Revision(Revision::FIRST));
    apply(&store, put).await;
    assert_eq!(store.world().await.unwrap().operations, [operation(2)]);
    let listed = store.operations(None, &all()).await.unwrap();
    assert_eq!(ids(&listed, |row| row.id.get()), [2, 1]);
    let stored = store.operation(over.id).await.unwrap().unwrap();
    assert_eq!((stored.state, stored.error), (over.state, over.error));
}

/// The rows have equal times, and the clusters of two tenants have equal names. Tried with every page size.
pub async fn pages_hold_every_row_once_and_in_order(under_test: &mut impl UnderTest) {
    let store = under_test.store();
    let count = 7;
    let mut change = Change::default();
    for number in 1..=count {
        change = change.with(Write::PutTenant(tenant(number), Expect::Absent));
    }
    // Inserted in an order that matches neither names nor ids.
    for number in (1..=count).map(|number| number * 3 % 7 + 1) {
        let mut of_other_tenant = cluster(number + 100);
        (of_other_tenant.tenant, of_other_tenant.name) = (TenantKey::new(2), cluster(number).name);
        change = change
            .with(Write::PutCluster(cluster(number), Expect::Absent))
            .with(Write::PutCluster(of_other_tenant, Expect::Absent))
            .with(Write::PutOperation(operation(number), Expect::Absent))
            .with(Write::AddEvent(event(number)))
            .with(Write::AddPlugin(plugin(number), module(&plugin(number))))
            .with(Write::AddPlugin(version_of_many(number), module(&plugin(number))))
            .with(Write::PutApiKey(api_key(number), Expect::Absent))
            .with(Write::PutApiKey(platform_owner(number + 100), Expect::Absent))
            .with(Write::PutFailover(failover(number)))
            .with(Write::PutAudit(audit_row(number)));
    }
    let shard = shard(&cluster(1), 1);
    let snapshots: Vec<_> = (0..count).map(snapshot).collect();
    change = change
        .with(Write::PutNode(node(1), Expect::Absent))
        .with(Write::PutShard(shard.clone(), Expect::Absent))
        .with(Write::PutSaved(saved(&shard, &snapshots), snapshots));
    apply(&store, change).await;
    let one = Some(TenantKey::new(1));
    for rows_max in 1..=8 {
        for tenant in [None, one] {
            let page = async |page| store.operations(tenant, &page).await.unwrap();
            assert_pages(rows_max, page, |row| row.id.to_string(), false).await;
            let page = async |page| store.events(tenant, None, &page).await.unwrap();
            assert_pages(rows_max, page, |row| row.id.to_string(), false).await;
            let page = async |page| store.events(tenant, Some(ClusterId::new(1)), &page).await.unwrap();
            assert_pages(rows_max, page, |row| row.id.to_string(), false).await;
            let page = async |page| store.audit_log(tenant, &page).await.unwrap();
            assert_pages(rows_max, page, |row| row.id.to_string(), false).await;
        }
        let page = async |page| store.snapshots(ClusterId::new(1), &page).await.unwrap();
        assert_pages(rows_max, page, |row| row.id.clone(), false).await;
        let page = async |page| store.plugins(TenantKey::new(2), Some("many"), &page).await.unwrap();
        assert_pages(rows_max, page, |row| row.id.to_string(), true).await;
        let page = async |page| store.plugins(TenantKey::new(1), None, &page).await.unwrap();
        assert_pages(rows_max, page, |row| row.id.to_string(), true).await;
        let page = async |page| store.api_keys(one, &page).await.unwrap();
        assert_pages(rows_max, page, |row| row.id.to_string(), true).await;
        let page = async |page| store.platform_api_keys(&page).await.unwrap();
        assert_pages(rows_max, page, |row| row.id.to_string(), true).await;
        let page = async |page| store.failovers(&page).await.unwrap();
        assert_pages(rows_max, page, |row| row.id.to_string(), false).await;
    }
}

/// Creates a plugin version of tenant 2. All of them have the same name.
fn version_of_many(number: u64) -> Plugin {
    Plugin {
        id: PluginId::new(u128::from(number) + 100),
        tenant: TenantKey::new(2),
        name: "many".to_owned(),
        ..plugin(number)
    }
}

/// Reads seven rows page by page.
async fn assert_pages<T: Debug>(
    rows_max: u32,
    page: impl AsyncFn(Page) -> Vec<T>,
    key: impl Fn(&T) -> String,
    ascending: bool,
) {
    let mut keys: Vec<String> = Vec::new();
    // At most one page for each row, and an empty one.
    for _ in 0..8 {
        let after = keys.last().cloned();
        let rows = page(Page { after, rows_max }).await;
        assert!(rows.len() <= rows_max as usize, "{rows:?}");
        keys.extend(rows.iter().map(&key));
    }
    assert_eq!(keys.len(), 7, "{keys:?}");
    let sorted = if ascending {
        keys.is_sorted_by(|a, b| a < b)
    } else {
        keys.is_sorted_by(|a, b| a > b)
    };
    assert!(sorted, "{keys:?}");
}
