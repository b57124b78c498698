//! Rules for `forget`.

use tenure_control_model::{
    ApiKey, AuditRow, Change, Event, Expect, FailoverAttempt, OperationState, Remembered, Snapshotter, Write,
};

use super::UnderTest;
use super::sample::*;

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
