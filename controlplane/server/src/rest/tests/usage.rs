//! Lists of usage.

use std::num::NonZeroU64;
use std::time::Duration;

use serde_json::{Value, json};
use tenure_control_model::{Cluster, Hour, Role, StreamUsage, TenantKey, Usage, Write};

use super::lists::read_all;
use super::platform::TestPlatform;
use crate::service::rate::Caller;

/// Returns a platform whose cluster `demo/shop` has had 1, 2, 4 and 8 requests in the hours 0, 1, 2 and 24 of 1970.
async fn used() -> (TestPlatform, Cluster) {
    let platform = TestPlatform::new().await;
    let (cluster, shard) = platform.shop().await;
    for (hour, requests) in [(0, 1), (1, 2), (2, 4), (24, 8)] {
        let usage = Usage {
            requests,
            processor_micros: 1500,
            ..Usage::default()
        };
        let (stream, hour) = (shard.stream, Hour::new(hour));
        let row = StreamUsage { stream, hour, usage };
        platform.put(Write::PutUsage(NonZeroU64::MIN, row)).await;
    }
    (platform, cluster)
}

const ALL: &str = "/v1/usage?from=1970-01-01T00:00:00Z";

fn requests(rows: &[Value]) -> Vec<u64> {
    rows.iter().map(|row| row["requests"].as_u64().unwrap()).collect()
}

#[tokio::test]
async fn a_time_is_widened_to_whole_hours_and_whole_ones_do_not_overlap() {
    let (platform, cluster) = used().await;
    let between = async |from, to| {
        let path = format!("/v1/usage?from=1970-01-01T{from}:00Z&to=1970-01-01T{to}:00Z");
        read_all(&platform, &path, 1).await
    };
    assert_eq!(requests(&between("00:00", "01:00").await), [1]);
    assert_eq!(requests(&between("01:00", "02:00").await), [2]);
    let expected = json!({
        "from": "1970-01-01T01:00:00.000Z", "to": "1970-01-01T03:00:00.000Z",
        "tenant": "demo", "tenant_id": cluster.tenant, "cluster": "shop", "cluster_id": cluster.id,
        "memory_byte_hours": 0, "processor_seconds": 0.003, "requests": 6,
        "input_bytes": 0, "output_bytes": 0, "log_bytes": 0, "stored_byte_hours": 0,
    });
    assert_eq!(between("01:59", "02:01").await, [expected]);
}

#[tokio::test]
async fn pages_have_each_period_once() {
    let (platform, _) = used().await;
    for (options, expected) in [
        ("", &[15][..]),
        ("&to=9999-12-31T23:59:59Z", &[15]),
        ("&per=hour", &[1, 2, 4, 8]),
        ("&per=day&by=tenant", &[7, 8]),
    ] {
        for page_size in [1, 3] {
            let rows = read_all(&platform, &format!("{ALL}{options}"), page_size).await;
            assert_eq!(requests(&rows), expected, "{options}");
        }
    }
}

#[tokio::test]
async fn only_the_platform_sees_the_usage_of_another_or_an_earlier_tenant() {
    let (platform, cluster) = used().await;
    let seen_by = async |tenant, options| {
        let key = platform.key(Some(tenant), Role::Viewer).await;
        let reply = platform.send("GET", &format!("{ALL}{options}"), &key, &[], None).await;
        (
            reply.status.as_u16(),
            reply.body["items"].as_array().map_or(0, Vec::len),
        )
    };
    let other = platform.tenant("other").await;
    assert_eq!(seen_by(cluster.tenant, "").await, (200, 1));
    assert_eq!(seen_by(other, "").await, (200, 0));
    assert_eq!(seen_by(other, "&tenant=demo").await, (404, 0));
    assert_eq!(seen_by(other, "&cluster=shop").await, (404, 0));

    platform.put(Write::DeleteCluster(cluster.id, cluster.revision)).await;
    assert_eq!(platform.delete("/v1/tenants/demo").await.status, 204);
    let named = format!("{ALL}&tenant=demo&cluster=shop");
    assert_eq!(requests(&read_all(&platform, &named, 1).await), [15]);
    assert_eq!(seen_by(platform.tenant("demo").await, "&tenant=demo").await, (200, 0));
}

#[tokio::test]
async fn a_wrong_option_is_named_and_an_unknown_name_is_no_empty_bill() {
    let (platform, _) = used().await;
    for (query, field) in [
        ("", "from"),
        ("from=2026-11-01", "from"),
        ("from=9000-01-01T00:00:00Z", "from"),
        ("from=1970-01-01T01:00:00Z&to=1970-01-01T01:00:00Z", "to"),
        ("from=1970-01-01T01:00:00Z&to=soon", "to"),
        ("from=1970-01-01T01:00:00Z&per=week", "per"),
        ("from=1970-01-01T01:00:00Z&by=shard", "by"),
    ] {
        let reply = platform.get(&format!("/v1/usage?{query}")).await;
        assert_eq!(reply.body["errors"][0]["field"], field, "{query}: {}", reply.text);
    }
    let unused = "/v1/usage?from=1971-01-01T00:00:00Z";
    for (names, status) in [
        ("tenant=demo&cluster=shop", 200),
        ("tenant=dmeo", 404),
        ("cluster=shpo", 404),
    ] {
        assert_eq!(
            platform.get(&format!("{unused}&{names}")).await.status,
            status,
            "{names}"
        );
    }
}

#[tokio::test]
async fn usage_is_added_up_for_one_request_at_a_time_while_others_are_answered() {
    let (platform, _) = used().await;
    let (service, caller) = (&platform.rest.service, Caller::Tenant(TenantKey::new(0)));
    let running = service.summing.acquire(caller, Duration::MAX).await.unwrap();
    let mut waiting = std::pin::pin!(platform.get(ALL));
    for _ in 0..20 {
        tokio::select! {
            reply = &mut waiting => panic!("{reply:?}"),
            reply = platform.get("/v1/events") => assert_eq!(reply.status, 200),
        }
    }
    drop(running);
    assert_eq!(waiting.await.status, 200);
}

#[tokio::test]
async fn an_abandoned_read_keeps_its_permit_until_it_has_ended() {
    let platform = TestPlatform::with_demo().await;
    let tenant = platform.world().await.tenants[0].id;
    let (service, caller) = (&platform.rest.service, Caller::Tenant(tenant));
    let key = platform.key(Some(tenant), Role::Viewer).await;
    let running = service.summing.acquire(caller, Duration::MAX).await.unwrap();
    let is_running = || service.running_callers.acquire(caller, 1).is_none();
    let mut abandoned = Box::pin(platform.send("GET", ALL, &key, &[], None));
    while !is_running() {
        assert!(futures::poll!(&mut abandoned).is_pending());
        tokio::task::yield_now().await;
    }
    drop(abandoned);
    platform.get("/v1/events").await;
    assert!(is_running());
    drop(running);
    service.running_callers.wait(caller, 1).await;
}
