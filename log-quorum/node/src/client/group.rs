//! Log group as seen by a client: the queue of its calls, and its connections.
//! The task of the group runs until the queue is closed and all submitted calls are answered.

use std::sync::Arc;

use tenure_types::GroupId;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

use super::known_leader::KnownLeader;
use super::nodes::{Connections, Nodes};
use super::options::ClientOptions;
use super::queue::Queue;
use super::submitter::Submitter;
use crate::transport::Traffic;

/// Maximum number of concurrent requests for renewals and descriptions of one group. A node sends one every sixth of a
/// lease, and each has a deadline, so more are pending only while no node responds.
const REQUESTS_MAX: usize = 64;

/// Group that accepts calls.
pub(super) struct Group {
    /// Id of the group.
    pub(super) id: GroupId,
    /// Queue of logged calls.
    pub(super) queue: Arc<Queue>,
    /// Last known leader.
    pub(super) leader: Arc<KnownLeader>,
    /// Connections for renewals and descriptions.
    pub(super) confirming: Connections,
    /// Permits for requests on `confirming`.
    pub(super) asking: Arc<Semaphore>,
    /// Connections for readers near the tail.
    pub(super) tailing: Connections,
    /// Connections for readers that are far behind.
    pub(super) catching_up: Connections,
}

impl Group {
    /// Starts the task of a group on `runtime`.
    pub(super) fn start(id: GroupId, nodes: &Arc<Nodes>, options: &ClientOptions, runtime: &Handle) -> Self {
        nodes.suspect_change(None);
        let connections = |traffic| Connections::new(Arc::clone(nodes), traffic);
        let queue = Arc::new(Queue::new(options));
        // Groups start with different nodes, because leaders are distributed.
        let number = usize::try_from(id.get()).unwrap_or(0);
        let leader = Arc::new(KnownLeader::guess(
            number.checked_rem(nodes.entries().len()).unwrap_or(0),
        ));
        let submitting = connections(Traffic::BulkWrites);
        let submitter = Submitter::new(id, Arc::clone(&queue), Arc::clone(&leader), submitting, options);
        runtime.spawn(submitter.run());
        Self {
            id,
            queue,
            leader,
            confirming: connections(Traffic::Urgent),
            asking: Arc::new(Semaphore::new(REQUESTS_MAX)),
            tailing: connections(Traffic::Urgent),
            catching_up: connections(Traffic::CatchingUp),
        }
    }
}
