//! Timelines: every recovery of the database begins one, and marks it in the log.
//! Guarantees that no two recoveries get the same timeline, and that a control plane from before a recovery deletes no stream once the
//! mark is there. Data nodes and snapshotters refuse such a control plane by its generations.

use std::time::Duration;

use futures::StreamExt;
use tenure_control_model::{Change, Recovery, Write};
use tenure_control_store::{Store, StoreError};
use tenure_log::{CallError, Create, CreateRefused, Log};
use tenure_types::{TenantId, Timeline, WallTime};
use tokio::time::timeout;

/// Timeout for an answer of the log.
const LOG_TIMEOUT: Duration = Duration::from_secs(2);

/// Maximum number of timelines. Each skips a million of the four billion numbers of streams.
const TIMELINES_MAX: u32 = 1000;

/// Reason why a recovery was not begun. It can be tried again.
#[derive(Debug, thiserror::Error)]
pub enum TimelineError {
    /// The log does not answer, or has no room for a stream.
    #[error("the new timeline cannot be marked in the log")]
    Log(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// The database does not answer.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// Returns whether a later timeline than this one has begun. `None` if the log does not answer.
pub async fn is_superseded(log: &dyn Log, timeline: Timeline) -> Option<bool> {
    let mut answers = log.describe(vec![timeline.next().marker()]);
    let answer = timeout(LOG_TIMEOUT, answers.next()).await.ok()??;
    Some(answer.outcome.ok()?.is_some())
}

/// Makes one attempt to begin a recovery, and returns the new timeline.
pub(crate) async fn begin_recovery(store: &dyn Store, log: &dyn Log, now: WallTime) -> Result<Timeline, TimelineError> {
    let world = store.world().await?;
    // 1. Mark the timeline. 2. Begin it in the database. After a crash in between, the next attempt takes the next one.
    let timeline = mark_next(log, world.timeline()).await?;
    let last_known = world.nodes.iter().map(|node| node.seen_at).max();
    let earlier = world.recovery.map(|earlier| (earlier.generation, earlier.at));
    let (generation, at) = earlier.unwrap_or((world.generation, last_known.unwrap_or(now)));
    let recovery = Recovery {
        generation,
        at,
        abandons_missing: false,
    };
    let mut writes = vec![
        Write::PutRecovery(None),
        Write::PutRecovery(Some(recovery)),
        Write::BeginTimeline(timeline),
    ];
    writes.extend(
        world
            .control_planes
            .iter()
            .map(|row| Write::DeleteControlPlane(row.name.clone(), row.revision)),
    );
    store.apply(Change { writes }).await?;
    Ok(timeline)
}

async fn mark_next(log: &dyn Log, after: Timeline) -> Result<Timeline, TimelineError> {
    // The log accepts a repeated Create only with the same tenant. No real one has such a number.
    let claimant = TenantId::new(rand::random::<u64>() | 1 << 63);
    for timeline in (after.next().get()..TIMELINES_MAX).map(Timeline::new) {
        match log.create(Create::new(timeline.marker(), claimant)).await {
            Ok(()) => return Ok(timeline),
            Err(CallError::Refused(CreateRefused::AlreadyExists { .. })) => {}
            Err(error) => return Err(TimelineError::Log(error.into())),
        }
    }
    Err(TimelineError::Log("all timelines are used".into()))
}
