//! Rules for `forget`.

use tenure_control_model::{
    ApiKey, ApiKeyId, AuditRow, Change, Event, Expect, FailoverAttempt, OperationState, Remembered, Snapshotter, Write,
};

use super::UnderTest;
use super::sample::*;
use crate::Page;
use crate::history::ROWS_MAX;

/// A call deletes the oldest rows up to a limit, so it does not block other callers for long.
pub async fn forget_deletes_a_limited_number_of_rows(under_test: &mut impl UnderTest) {
    let store = under_test.store();
    let mut change = Change::default();
    for number in 1..=1001 {
        let event = Event {
            at: at(2000 - number),
            ..event(number)
        };
        change = change.with(Write::AddEvent(event));
    }
    apply(&store, change).await;
    store.forget(at(0), at(5000)).await.unwrap();
    let left = store.events(None, None, &all()).await.unwrap();
    assert_eq!(left.iter().map(|event| event.at).collect::<Vec<_>>(), [at(1999)]);
    store.forget(at(0), at(5000)).await.unwrap();
    assert_eq!(store.events(None, None, &all()).await.unwrap(), []);
}

/// Rows from exactly the given time are kept. Responses that expire at this moment are deleted.
pub async fn forget_deletes_only_old_and_finished_rows(under_test: &mut impl UnderTest) {
    let store = under_test.store();
    let times = [(1, at(99)), (2, at(100))];
    let mut change = Change::default().with(Write::PutTenant(tenant(1), Expect::Absent));
    for (number, time) in times {
        let expired = ApiKey {
            expires_at: Some(time),
            ..api_key(number)
        };
        let begun = FailoverAttempt {
            begun_at: time,
            ..failover(number)
        };
        let audit = AuditRow {
            started_at: time,
            ..audit_row(number)
        };
        let event = Event {
            at: time,
            ..event(number)
        };
        let snapshotter = Snapshotter {
            seen_at: time,
            ..snapshotter(number)
        };
        change = change
            .with(Write::PutApiKey(expired, Expect::Absent))
            .with(Write::PutSnapshotter(snapshotter))
            .with(Write::PutOperation(finished_operation(number, time), Expect::Absent))
            .with(Write::PutFailover(begun))
            .with(Write::PutAudit(audit))
            .with(Write::AddEvent(event));
    }
    for (number, expires_at) in [(1, at(50)), (2, at(51))] {
        let answer = Remembered {
            expires_at,
            ..remembered(number)
        };
        change = change.with(Write::Remember(answer));
    }
    let mut unfinished = operation(3);
    unfinished.state = OperationState::Pending;
    unfinished.created_at = at(1);
    change = change.with(Write::PutOperation(unfinished, Expect::Absent));
    apply(&store, change).await;

    store.forget(at(50), at(100)).await.unwrap();
    let numbers = |ids: Vec<u128>| assert_eq!(ids, [2]);
    let events = store.events(None, None, &all()).await.unwrap();
    numbers(events.iter().map(|event| event.id.get()).collect());
    let failovers = store.failovers(&all()).await.unwrap();
    numbers(failovers.iter().map(|attempt| attempt.id.get()).collect());
    let snapshotters = store.world().await.unwrap().snapshotters;
    numbers(snapshotters.iter().map(|row| row.id.get().into()).collect());
    let keys = store.api_keys(Some(tenant(1).id), &all()).await.unwrap();
    numbers(keys.iter().map(|key| key.id.get()).collect());
    let audit_log = store.audit_log(None, &all()).await.unwrap();
    numbers(audit_log.iter().map(|row| row.id.get()).collect());
    let operations = store.operations(None, &all()).await.unwrap();
    let operations: Vec<_> = operations.iter().map(|operation| operation.id.get()).collect();
    assert_eq!(operations, [3, 2]);
    let by = remembered(1).by;
    assert_eq!(store.remembered(by, "key 1").await.unwrap(), None);
    assert!(store.remembered(by, "key 2").await.unwrap().is_some());
}

/// The bound needs no call of `forget`.
pub async fn a_tenant_keeps_a_bounded_history_and_no_key_pushes_out_the_audit_rows_of_another(
    under_test: &mut impl UnderTest,
) {
    let (store, other_key) = (under_test.store(), ApiKeyId::new(2));
    let response = |number| Remembered {
        body: "x".repeat(12 << 20),
        expires_at: at(number),
        ..remembered(number)
    };
    let mut writes = vec![
        Write::PutTenant(tenant(1), Expect::Absent),
        Write::PutApiKey(api_key(1), Expect::Absent),
        Write::PutAudit(AuditRow {
            key: other_key,
            ..audit_row(1)
        }),
    ];
    writes.extend((1..=3).map(|number| Write::Remember(response(number))));
    writes.extend((2..=u64::from(ROWS_MAX) + 2).map(|number| Write::PutAudit(audit_row(number))));
    apply(&store, Change { writes }).await;
    let failovers = (1..=512).map(|number| Write::PutFailover(failover(number)));
    let writes = failovers.chain((1..=512).map(|number| Write::AddEvent(event(number))));
    apply(
        &store,
        Change {
            writes: writes.collect(),
        },
    )
    .await;

    let below_five = Page {
        after: Some(audit_row(5).id.to_string()),
        ..all()
    };
    let oldest = store.audit_log(None, &below_five).await.unwrap();
    assert_eq!(Vec::from_iter(oldest.iter().map(|row| row.id.get())), [4, 1]);
    for (number, is_kept) in [(1, false), (2, true), (3, true)] {
        let Remembered { by, key, .. } = remembered(number);
        assert_eq!(store.remembered(by, &key).await.unwrap().is_some(), is_kept);
    }
}
