//! Streams of a new cluster, and queries to the log about streams.
//! A query returns a complete and current answer, or an error, in bounded time.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::StreamExt;
use tenure_control_model::spread;
use tenure_control_store::Counter;
use tenure_log::StreamStatus;
use tenure_types::{GroupId, StreamId};
use tokio::time::timeout;
use tracing::warn;

use crate::service::{ApiError, Call, Code};

/// Timeout for an answer of the log.
const LOG_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum number of attempts to find stream numbers that are unknown to the log.
const STREAM_ATTEMPTS_MAX: u32 = 100;

/// Returns streams for a preview. No real stream has the number 0.
pub(crate) fn placeholders(shards: u16) -> Vec<StreamId> {
    numbered(&vec![GroupId::new(0); shards.into()], 0)
}

/// Returns one stream in each of these groups, numbered from `first`.
fn numbered(groups: &[GroupId], first: u32) -> Vec<StreamId> {
    let streams = groups.iter().zip(first..);
    streams.map(|(group, number)| StreamId::new(*group, number)).collect()
}

/// Allocates new streams. Unused numbers are lost, which is harmless. A number that the log already knows belongs to
/// another shard, which the database does not know because it is an older copy.
pub(crate) async fn allocate(call: &Call, shards: u16) -> Result<Vec<StreamId>, ApiError> {
    let groups = log_groups(call).await?;
    // Also with a key of the platform, which the controller for Kubernetes uses for whatever a tenant asks.
    if let Some(tenant) = &call.tenant {
        call.service.limits.new_shards(tenant.id, shards)?;
    }
    for _ in 0..STREAM_ATTEMPTS_MAX {
        let first = first_number(call, shards).await?;
        let streams = numbered(&spread(&groups, &call.view.shards, shards, first), first);
        if are_new(call, streams.clone()).await? {
            return Ok(streams);
        }
        warn!(
            ?streams,
            "the log has streams that this database does not know: is it an older copy?"
        );
    }
    Err(ApiError::new(
        Code::NoCapacity,
        "the log has streams that the database does not know, so it seems to be an older copy: try again",
    ))
}

async fn are_new(call: &Call, streams: Vec<StreamId>) -> Result<bool, ApiError> {
    let known = ask_log(call, streams, "whether the streams are new").await?;
    Ok(known.values().all(Option::is_none))
}

async fn first_number(call: &Call, shards: u16) -> Result<u32, ApiError> {
    let first = call.store().allocate(Counter::Stream, u32::from(shards)).await?;
    let last = first.saturating_add(u64::from(shards));
    match (u32::try_from(first), u32::try_from(last)) {
        (Ok(first), Ok(_)) => Ok(first),
        _ => Err(ApiError::new(Code::NoCapacity, "all stream numbers are in use")),
    }
}

/// Returns the state of each stream. `None` means that the log does not know it. `question` completes the error message
/// "the log did not say …".
pub(super) async fn ask_log(
    call: &Call,
    streams: Vec<StreamId>,
    question: &str,
) -> Result<BTreeMap<StreamId, Option<StreamStatus>>, ApiError> {
    let unavailable = || {
        let detail = format!("the log did not say {question}: try again");
        ApiError::new(Code::LogUnavailable, detail)
    };
    let answers = call.service.shared.log.describe(streams).collect::<Vec<_>>();
    let answers = timeout(LOG_TIMEOUT, answers).await.map_err(|_| unavailable())?;
    let statuses = answers.into_iter().map(|answer| Ok((answer.stream, answer.outcome?)));
    statuses
        .collect::<Result<_, tenure_log::Unknown>>()
        .map_err(|_| unavailable())
}

/// Returns the groups of the log, which never change. There is at least one.
async fn log_groups(call: &Call) -> Result<Vec<GroupId>, ApiError> {
    let observed = call.view.observed.log.clone();
    let log = match observed {
        Some(log) => Some(log),
        // The log may not have been polled yet after a start.
        None => timeout(LOG_TIMEOUT, call.service.shared.log.status())
            .await
            .ok()
            .and_then(Result::ok),
    };
    let groups: Vec<_> = log
        .iter()
        .flat_map(|log| &log.groups)
        .map(|group| group.group)
        .collect();
    if groups.is_empty() {
        let detail = "the log did not say which groups it has: try again";
        return Err(ApiError::new(Code::LogUnavailable, detail));
    }
    Ok(groups)
}
