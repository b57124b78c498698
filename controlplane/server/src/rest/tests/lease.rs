//! Several control planes on one database.

use std::sync::Arc;
use std::time::Duration;

use tenure_control_model::{Change, ControlPlane, Expect, Write};
use tenure_control_store::Store;

use super::fleet::{Fleet, reconcilers};
use super::store::Fate;
use crate::reconcile::resign;
use crate::{Options, Shared};

async fn another(fleet: &Fleet, name: &str, process: u64) -> Shared {
    let options = Arc::new(Options {
        name: name.to_owned(),
        ..Options::default()
    });
    Shared {
        process,
        options,
        store: fleet.database.open().await,
        ..fleet.shared.clone()
    }
}

async fn leader(fleet: &Fleet) -> Option<u64> {
    fleet.world().await.leader().map(|leader| leader.process)
}

#[tokio::test]
async fn only_the_leader_reconciles_and_another_one_takes_over_when_it_is_silent() {
    let mut fleet = Fleet::new().await;
    let mut second = reconcilers(&another(&fleet, "second", 2).await);
    for _ in 0..10 {
        fleet.second().await;
        second.pass().await.unwrap();
    }
    fleet.post_cluster("shop").await;
    for seconds in 1..=6 {
        assert_eq!(leader(&fleet).await, Some(1), "after {seconds} s");
        assert!(fleet.world().await.clusters[0].certificate.is_none());
        fleet.advance(Duration::from_secs(1), &[1, 2, 3]).await;
        second.pass().await.unwrap();
    }
    assert!(fleet.world().await.clusters[0].certificate.is_some());
    fleet.second().await;
    assert_eq!(leader(&fleet).await, Some(2), "the first one is back, and waits");
    fleet
        .get("/v1/events")
        .await
        .assert_contains("control is not responding, so second reconciles");
}

#[tokio::test]
async fn a_leader_that_loses_the_lease_during_a_pass_changes_nothing() {
    let mut fleet = Fleet::new().await;
    fleet.post_cluster("shop").await;
    let before = fleet.world().await;
    let own = before.leader().unwrap().clone();
    // After the renewal of that pass.
    let expect = Expect::Revision(own.revision.next());
    let mut deposing = Some(Change::from(Write::PutControlPlane(
        ControlPlane { leads: false, ..own },
        expect,
    )));
    fleet.store.intercept(move |change| {
        let deposing = deposing.take_if(|_| change.changes_what_nodes_host());
        deposing.map_or(Fate::Apply, Fate::ApplyAfter)
    });
    fleet.second().await;
    let after = fleet.store.world().await.unwrap();
    assert_eq!(
        (after.generation, after.operations),
        (before.generation, before.operations)
    );
}

#[tokio::test]
async fn the_lease_passes_at_once_after_a_restart_and_after_a_clean_stop() {
    let mut fleet = Fleet::new().await;
    let restarted = another(&fleet, "control", 2).await;
    reconcilers(&restarted).pass().await.unwrap();
    assert_eq!(leader(&fleet).await, Some(2));
    fleet.second().await;
    assert_eq!(leader(&fleet).await, Some(2), "twins don't take turns");
    resign(&restarted).await.unwrap();
    reconcilers(&another(&fleet, "third", 3).await).pass().await.unwrap();
    assert_eq!(leader(&fleet).await, Some(3));
}
