//! Rules for the lease to reconcile, and for recoveries.

use tenure_control_model::{ControlPlane, Expect, Recalled, Recovery, Revision, Write};
use tenure_types::{NodeId, Timeline};

use super::UnderTest;
use super::sample::*;
use crate::Counter;

/// Also after the row of the leader was deleted.
pub async fn one_control_plane_leads_and_only_its_changes_are_applied(under_test: &mut impl UnderTest) {
    let store = under_test.store();
    let row = |name: &str, process, leads| ControlPlane {
        name: name.to_owned(),
        process,
        leads,
        host: "höst".to_owned(),
        metrics: "[::1]:1".parse().ok(),
        seen_at: at(1),
        revision: Revision::FIRST,
    };
    // Sorted by bytes, which most collations don't do.
    for row in [row("a", u64::MAX, true), row("B", 2, false), row("a-c", 3, false)] {
        apply(&store, Write::PutControlPlane(row, Expect::Absent)).await;
    }
    let taking = single(Write::PutControlPlane(
        row("B", 2, true),
        Expect::Revision(Revision::FIRST),
    ));
    assert_conflict(store.apply(taking.clone()).await, "control plane B");
    assert_conflict(store.apply(single(Write::ExpectLeader(2))).await, "lease");
    apply(&store, Write::ExpectLeader(u64::MAX)).await;
    apply(&store, Write::DeleteControlPlane("a".to_owned(), Revision::FIRST)).await;
    apply(&store, taking).await;
    assert_conflict(store.apply(single(Write::ExpectLeader(u64::MAX))).await, "lease");
}

/// A state that arrives after the end is not kept: it contains private keys.
pub async fn recalled_states_last_as_long_as_the_recovery(under_test: &mut impl UnderTest) {
    let store = under_test.store();
    let recalled = |node, byte| {
        Write::PutRecalled(Recalled {
            node: NodeId::new(node),
            desired: [0, byte].into(),
        })
    };
    let recovery = |abandons_missing| {
        Write::PutRecovery(Some(Recovery {
            generation: 7,
            at: at(8),
            abandons_missing,
        }))
    };
    for (write, count) in [
        (recalled(1, 1), 0),
        (recovery(false), 0),
        (recalled(u64::MAX, 1), 1),
        (recalled(1, 1), 2),
        (recalled(1, 2), 2),
        (recovery(true), 2),
        (Write::PutRecovery(None), 0),
    ] {
        apply(&store, write).await;
        assert_eq!(store.world().await.unwrap().recalled.len(), count);
    }
}

/// The database has not seen the timelines 1 and 2.
pub async fn a_timeline_begins_above_all_numbers_of_earlier_ones(under_test: &mut impl UnderTest) {
    let store = under_test.store();
    assert_eq!(
        apply(&store, Write::BeginTimeline(Timeline::new(3))).await,
        3_000_000_000_000
    );
    for counter in [Counter::Tenant, Counter::Stream] {
        assert_eq!(store.allocate(counter, 1).await.unwrap(), 3_000_000);
    }
}
