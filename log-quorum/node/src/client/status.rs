//! Status of the log groups, from the first node that knows a leader of each group. A node that is cut off from the
//! others responds but knows none.
//! The next request starts with the node that answered last, so that a hanging node causes only one delay. Each
//! response also updates the list of nodes.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::StreamExt;
use tenure_log::{LogStatus, Unknown};
use tenure_wire::log_v1 as wire;
use tokio::time::{Instant, timeout_at};
use tonic::Status;

use super::confirm::unknown_of;
use super::hedge::{HEDGE_AFTER, hedged};
use super::later;
use super::nodes::Connections;
use crate::convert;

/// Asks the nodes in rotation, starting with `first`, until one knows all leaders, and stores its index in `first`. If
/// none does, returns the first response.
pub(super) async fn status(
    connections: Arc<Connections>,
    first: Arc<AtomicUsize>,
    within: Duration,
) -> Result<LogStatus, Unknown> {
    let nodes = connections.nodes();
    nodes.learn_announced();
    let connections = &*connections;
    let ask = |index| async move { (index, status_of(connections, index).await) };
    let requests = Vec::from_iter(nodes.in_rotation(first.load(Ordering::Relaxed)).into_iter().map(ask));
    let (mut open, mut outcomes) = (
        u32::try_from(requests.len()).unwrap_or(u32::MAX),
        pin!(hedged(requests)),
    );
    let (mut deadline, mut best) = (later(Instant::now(), within), Err(Unknown::Disconnected));
    loop {
        let Ok(next) = timeout_at(deadline, outcomes.next()).await else {
            return best.or(Err(Unknown::TimedOut { after: within }));
        };
        let Some((index, outcome)) = next else { return best };
        open -= 1;
        match outcome {
            Ok(status) if status.groups.iter().all(|group| group.leader.is_some()) => {
                first.store(index, Ordering::Relaxed);
                return Ok(status);
            }
            Ok(status) => {
                best = best.or(Ok(status));
                // Nodes that hang must not hold back this answer for long.
                deadline = deadline.min(later(Instant::now(), HEDGE_AFTER * open));
            }
            Err(status) => {
                let (node, code) = (nodes.id(index), status.code());
                tracing::debug!(?node, ?code, message = status.message(), "a log node did not respond");
                best = best.or(Err(unknown_of(&status, within)));
            }
        }
    }
}

async fn status_of(connections: &Connections, index: usize) -> Result<LogStatus, Status> {
    let client = connections.client(index);
    let mut client = client.map_err(|error| Status::unavailable(error.to_string()))?;
    let response = client.status(wire::StatusRequest {}).await?;
    connections.nodes().learn(response.get_ref());
    Ok(convert::log_status_from_wire(response.get_ref()))
}
