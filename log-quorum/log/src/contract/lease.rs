//! Rules of `renew`, and of the remaining time of old leases that a leader reports.

use std::time::Duration;

use futures::StreamExt;

use super::writer::*;
use super::{World, skipped};
use tenure_types::Epoch;

use crate::{CallError, NotHeld, Renew, RenewAnswer};

/// Renewals of several streams get separate answers. The refusal of one doesn't affect the others.
pub async fn renew_answers_every_stream(world: &impl World) {
    let held = Writer::fencing(world, new_stream(world).await, 1).await;
    let fenced = Writer::fencing(world, new_stream(world).await, 2).await;
    Writer::fencing(world, fenced.stream, 3).await;
    let missing = Renew {
        stream: world.fresh_stream_id(),
        ..held.renewing()
    };
    let batch = vec![missing, held.renewing(), fenced.renewing()];
    let answers = eventually(world, "every stream is judged", async || {
        let answers: Vec<_> = world.log().renew(batch.clone()).collect().await;
        let unknown = |answer: &RenewAnswer| matches!(answer.outcome, Err(CallError::Unknown(_)));
        (!answers.iter().any(unknown)).then_some(answers)
    });
    let answers = answers.await;
    assert_eq!(answers.len(), batch.len(), "one answer for each");
    let outcome = |renew: Renew| {
        answers
            .iter()
            .find(|answer| answer.renew == renew)
            .map(|answer| answer.outcome)
    };
    assert!(matches!(outcome(held.renewing()), Some(Ok(_))));
    assert!(matches!(
        outcome(fenced.renewing()),
        Some(Err(CallError::Refused(NotHeld::Fenced(_))))
    ));
    assert!(matches!(
        outcome(missing),
        Some(Err(CallError::Refused(NotHeld::NoStream)))
    ));
}

/// Two incarnations of a node that renew the same stream get separate answers.
pub async fn renew_answers_each_incarnation_separately(world: &impl World) {
    let writer = Writer::fencing(world, new_stream(world).await, 1).await;
    let reloaded = writer.reloaded(99);
    let batch = vec![reloaded.renewing(), writer.renewing()];
    let answers = eventually(world, "both are judged", async || {
        let answers: Vec<_> = world.log().renew(batch.clone()).collect().await;
        let unknown = |answer: &RenewAnswer| matches!(answer.outcome, Err(CallError::Unknown(_)));
        (!answers.iter().any(unknown)).then_some(answers)
    });
    for answer in answers.await {
        assert_eq!(answer.outcome.is_ok(), answer.renew == writer.renewing(), "{answer:?}");
    }
}

/// The time reported to a new owner never ends before the lease of the old owner. This is the most important rule.
pub async fn clear_in_covers_the_old_lease(world: &impl World) {
    let (stream, mut first) = owned_stream(world).await;
    let pause = first.granted.lease.as_duration() / 4;
    for appends in [false, true] {
        // Waits until all earlier leases have ended.
        world.advance(world.lease_max().wait_out()).await;
        let sent = world.now();
        if appends {
            first.write_through(world, 1).await;
        } else {
            first.renew(world).await.unwrap();
        }
        world.advance(pause).await;
        let second = Writer::fencing(world, stream, 2).await;
        let clear_at = second.clear_in(world).await;
        // Both times are measured with the same clock here, so the wait must include the full allowance for clock drift.
        let old_deadline = sent.saturating_add(first.granted.lease.wait_out());
        assert!(
            world.now().saturating_add(clear_at) >= old_deadline,
            "appends: {appends}, got {clear_at:?}"
        );
        world.advance(pause).await;
        let later = second.clear_in(world).await;
        assert!(
            world.now().saturating_add(later) >= old_deadline,
            "appends: {appends}, got {later:?} later"
        );
        first = Writer::fencing(world, stream, 1).await;
    }
}

/// The time for which the old owner was silent counts. Requests of the new owner don't.
pub async fn silence_before_the_fence_shortens_the_wait(world: &impl World) {
    let (stream, first) = owned_stream(world).await;
    first.renew(world).await.unwrap();
    world.advance(world.lease_max().wait_out()).await;
    let second = Writer::fencing(world, stream, 2).await;
    for _ in 0..3 {
        assert_eq!(second.clear_in(world).await, Duration::ZERO);
    }
}

/// A new leader doesn't know the requests to earlier leaders. So it assumes the maximum wait for every stream, whether
/// the fence happened before or after the leader change.
pub async fn new_owner_waits_in_full_after_a_leader_change(world: &impl World) {
    for fence_first in [true, false] {
        let stream = new_stream(world).await;
        Writer::fencing(world, stream, 1).await;
        world.advance(world.lease_max().wait_out()).await;
        let early = if fence_first {
            Some(Writer::fencing(world, stream, 2).await)
        } else {
            None
        };
        let before = world.now();
        if !world.change_leader().await {
            return skipped("new_owner_waits_in_full_after_a_leader_change", "change the leader");
        }
        let second = match early {
            Some(second) => second,
            None => Writer::fencing(world, stream, 2).await,
        };
        let clear_in = second.clear_in(world).await;
        let full = before.saturating_add(world.lease_max().wait_out());
        assert!(
            world.now().saturating_add(clear_in) >= full,
            "fence first: {fence_first}, got {clear_in:?}"
        );
    }
}

/// A request that arrives before its own fence counts as an old one for that fence, with the maximum lease.
pub async fn an_early_renewal_counts_with_the_maximum_lease(world: &impl World) {
    let (stream, first) = owned_stream(world).await;
    world.advance(world.lease_max().wait_out()).await;
    let early = first.in_epoch(Epoch::new(2));
    let sent = world.now();
    assert!(early.renew(world).await.is_err(), "epoch 2 has not begun");
    let second = Writer::fencing(world, stream, 2).await;
    let clear_in = second.clear_in(world).await;
    let full = sent.saturating_add(world.lease_max().wait_out());
    assert!(world.now().saturating_add(clear_in) >= full, "got {clear_in:?}");
}

/// Replicas nominate themselves based on the age of the owner's last request, so it must never be overstated.
pub async fn age_of_the_owners_last_request_is_reported(world: &impl World) {
    let (stream, mut writer) = owned_stream(world).await;
    let silence = Duration::from_millis(300);
    for appends in [false, true] {
        let sent = world.now();
        if appends {
            writer.write_through(world, 1).await;
        } else {
            writer.renew(world).await.unwrap();
        }
        let answered_at = world.now();
        world.advance(silence).await;
        let at_least = world.now().elapsed_since(answered_at);
        let age = describe(world, stream).await.last_request_age;
        assert!(age <= world.now().elapsed_since(sent), "{age:?} is overstated");
        assert!(
            age >= at_least.min(silence),
            "{age:?}, although there was no request for {at_least:?}"
        );
    }
}

/// A fence counts as a sign of life of the owner. Requests of other incarnations don't.
pub async fn age_counts_from_the_fence_and_for_the_owner_only(world: &impl World) {
    let stream = new_stream(world).await;
    Writer::fencing(world, stream, 1).await;
    let silence = Duration::from_millis(300);
    world.advance(silence).await;
    let fenced_at = world.now();
    let second = Writer::fencing(world, stream, 2).await;
    let age = describe(world, stream).await.last_request_age;
    assert!(
        age <= world.now().elapsed_since(fenced_at),
        "{age:?} is older than the fence"
    );

    let answered_at = world.now();
    world.advance(silence).await;
    let at_least = world.now().elapsed_since(answered_at).min(silence);
    second.reloaded(99).renew(world).await.unwrap_err();
    let lapsed = Renew {
        under_lease: false,
        ..second.renewing()
    };
    eventually(world, "a renewal without a lease is answered", async || {
        let answer = world.log().renew(vec![lapsed]).next().await?;
        answer.outcome.ok()
    })
    .await;
    let age = describe(world, stream).await.last_request_age;
    assert!(
        age >= at_least,
        "{age:?}, although the owner had no valid lease for {at_least:?}"
    );
}

/// After a release the replicas nominate themselves at different times, which they count from the release.
pub async fn age_counts_from_the_release(world: &impl World) {
    let (stream, first) = owned_stream(world).await;
    world.advance(Duration::from_millis(300)).await;
    let released_at = world.now();
    settled(world, || world.log().release(first.releasing())).await.unwrap();
    let age = describe(world, stream).await.last_request_age;
    assert!(
        age <= world.now().elapsed_since(released_at),
        "{age:?} is older than the release"
    );
}
