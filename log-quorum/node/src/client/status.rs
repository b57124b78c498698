//! Status of the log groups, from the first node that knows a leader of each group. A node that is cut off from the
//! others responds but knows none.
//! The next request starts with the node that answered last, so that a hanging node causes only one delay. Each
//! response also updates the list of nodes.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tenure_log::{LogStatus, Unknown};
use tenure_wire::log_v1 as wire;
use tonic::Status;

use super::confirm::unknown_of;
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
    let rotation = nodes.in_rotation(first.load(Ordering::Relaxed));
    let each = within / u32::try_from(rotation.len()).unwrap_or(u32::MAX).max(1);
    let (mut unknown, mut without_leader) = (Unknown::Disconnected, None);
    for index in rotation {
        unknown = match tokio::time::timeout(each, status_of(&connections, index)).await {
            Ok(Ok(status)) if status.groups.iter().all(|group| group.leader.is_some()) => {
                first.store(index, Ordering::Relaxed);
                return Ok(status);
            }
            Ok(Ok(status)) => {
                without_leader.get_or_insert(status);
                continue;
            }
            Ok(Err(status)) => {
                let (node, code) = (nodes.id(index), status.code());
                tracing::debug!(?node, ?code, message = status.message(), "a log node did not respond");
                unknown_of(&status, within)
            }
            Err(_) => {
                connections.forget(index);
                Unknown::TimedOut { after: within }
            }
        };
    }
    without_leader.ok_or(unknown)
}

async fn status_of(connections: &Connections, index: usize) -> Result<LogStatus, Status> {
    let client = connections.client(index);
    let mut client = client.map_err(|error| Status::unavailable(error.to_string()))?;
    let response = client.status(wire::StatusRequest {}).await?;
    connections.nodes().learn(response.get_ref());
    Ok(convert::log_status_from_wire(response.get_ref()))
}
