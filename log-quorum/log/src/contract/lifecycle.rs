//! Rules of `create`, `delete`, `describe`, `status` and `verify`.

use std::collections::BTreeSet;

use futures::StreamExt;
use tenure_types::{Epoch, Lsn, TenantId};

use super::World;
use super::writer::*;
use crate::{Create, CreateRefused, Delete, LogStatus, RECORD_OVERHEAD_BYTES, TailError, Unsettled, WaitOut};

/// A repeated Create changes nothing. One with other properties is refused.
pub async fn create_is_idempotent(world: &impl World) {
    let stream = new_stream(world).await;
    Writer::fencing(world, stream, 1).await.write_through(world, 1).await;
    create(world, create_of(stream)).await;
    assert_eq!(describe(world, stream).await.description.tail, Lsn::new(1));
    let other = Create {
        tenant: TenantId::new(2),
        ..create_of(stream)
    };
    let refused = settled(world, || world.log().create(other)).await;
    assert_eq!(
        refused,
        Err(CreateRefused::AlreadyExists {
            tenant: TenantId::new(1),
            restore_window: false
        })
    );
}

/// Delete removes all data of the stream, and its id can't be used again.
pub async fn deleted_stream_does_not_exist(world: &impl World) {
    let (stream, mut writer) = owned_stream(world).await;
    writer.write_through(world, 1).await;
    let mut waiting = world.log().tail(stream, at(2));
    for _ in 0..2 {
        let delete = async || world.log().delete(Delete { stream }).await.ok();
        eventually(world, "the stream is deleted", delete).await;
    }
    let next = waiting.next().await;
    assert!(
        matches!(next, Some(Err(TailError::NoStream | TailError::Interrupted(_)))),
        "a waiting reader got {next:?}"
    );
    let append = writer.write("late");
    assert_eq!(writer.append(world, &append).await, Err(Unsettled::NoStream));
    let refused = settled(world, || world.log().create(create_of(stream))).await;
    assert_eq!(refused, Err(CreateRefused::Deleted));
}

/// Describe returns the effects of all earlier calls.
pub async fn describe_returns_the_state(world: &impl World) {
    let stream = new_stream(world).await;
    let before = describe(world, stream).await.description;
    assert_eq!(
        (before.ownership, before.tail, before.trim, before.appended_bytes),
        (None, None, None, 0)
    );
    Writer::fencing(world, stream, 1).await;
    let mut writer = Writer::fencing(world, stream, 2).await;
    writer.write_through(world, 3).await;

    let described = describe(world, stream).await.description;
    let own = described.ownership.unwrap();
    assert_eq!(
        (own.epoch, own.owner, own.began_at, own.released),
        (Epoch::new(2), owner(2), None, false)
    );
    assert_eq!(
        (own.lease, own.wait_out),
        (writer.granted.lease, WaitOut::For(writer.granted.lease))
    );
    assert_eq!(
        (described.tail, described.appended_bytes),
        (Lsn::new(3), 3 * (1 + RECORD_OVERHEAD_BYTES))
    );
    assert_eq!(described.chain, writer.point(3).chain);
}

/// Every node of the quorum reports once that it has read its whole disk, and that it found no damage.
pub async fn verify_reports_every_node(world: &impl World) {
    let stream = new_stream(world).await;
    Writer::fencing(world, stream, 1).await.write_through(world, 3).await;
    let status = eventually(world, "the log reports its voters", async || {
        world.log().status().await.ok()
    });
    let voters = status.await.groups.into_iter().flat_map(|group| group.voters);
    let voters: BTreeSet<_> = voters.collect();
    let reports: Vec<_> = world.log().verify().collect().await;
    for report in &reports {
        assert!(
            report.damaged == 0 && report.damage.is_empty() && report.unread.is_empty(),
            "{report:?}"
        );
    }
    let mut ended: Vec<_> = reports
        .iter()
        .filter_map(|report| Some((report.node, report.end?)))
        .collect();
    ended.sort_by_key(|(node, _)| *node);
    let expected: Vec<_> = voters.into_iter().map(|node| (node, Ok(()))).collect();
    assert_eq!(ended, expected);
}

/// Status contains every group with its voters, and a leader that is one of them.
pub async fn status_contains_leader_and_voters(world: &impl World) {
    new_stream(world).await;
    let status = eventually(world, "every group has a leader", async || {
        let has_leaders = |status: &LogStatus| status.groups.iter().all(|group| group.leader.is_some());
        world.log().status().await.ok().filter(has_leaders)
    });
    let status = status.await;
    assert!(!status.groups.is_empty());
    for group in &status.groups {
        assert!(
            group.leader.is_some_and(|leader| group.voters.contains(&leader)),
            "{group:?}"
        );
    }
    assert!(
        status.groups.iter().any(|group| group.committed > 0),
        "a stream was created"
    );
}
