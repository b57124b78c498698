//! Orders to a tenant with real workers. Its node answers no notice.

use super::*;
use crate::layout::ClusterLayout;
use crate::messages::Unused;
use crate::testing::{cluster, process, until};

fn host(tenant: &Tenant, layout: &ClusterLayout) -> Result<oneshot::Receiver<Unused>, Undelivered> {
    let ((ended, has_ended), plugins) = (oneshot::channel(), Vec::new());
    let layout = Arc::new(layout.clone());
    tenant.send(Order::Host(NewReplica {
        stream: layout.shards[0].stream,
        cluster: Cluster { layout, plugins },
        listener: None,
        is_resting: false,
        ended,
    }))?;
    Ok(has_ended)
}

#[tokio::test]
async fn a_second_replica_of_a_stream_is_refused_until_the_first_has_ended() {
    let (tenant, layout) = (Tenant::new(cluster().tenant, process(), Arc::new(drop)), cluster());
    let first = host(&tenant, &layout).unwrap();
    assert!(matches!(host(&tenant, &layout), Err(Undelivered::Busy)));
    tenant.send(Order::Remove(layout.shards[0].stream)).unwrap();
    assert!(first.await.is_err(), "it was not unused");
    assert!(tenant.measure().await.is_empty(), "its worker ends with it");
    host(&tenant, &layout).unwrap();
}

#[tokio::test]
async fn a_tenant_that_is_dropped_ends_its_replicas_and_its_threads() {
    let notices: Notices = Arc::new(drop);
    let tenant = Tenant::new(cluster().tenant, process(), Arc::clone(&notices));
    let replica = host(&tenant, &cluster()).unwrap();
    drop(tenant);
    assert!(replica.await.is_err());
    until(|| Arc::strong_count(&notices) == 1).await;
}
