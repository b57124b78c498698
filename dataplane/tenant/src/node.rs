//! The node, as a tenant knows it: the way for its notices, and copies of what the node has sent.
//! Guarantees that reading them never waits for the node, and that a change of users ends within a deadline.

mod users_lease;

use std::collections::BTreeMap;
use std::io;
use std::os::unix::net::UnixStream;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::time::Duration;

use futures::future::BoxFuture;
use tenure_types::{Address, NodeId, StreamId};
use tenure_wire::control_v1::{UserChange, UserChanged};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::time::timeout;

pub use self::users_lease::{LeaseState, UsersLease};
use crate::messages::{ChangeError, Notice, Notices, Passed, Platform, Protobuf, Reply, reply};

/// Timeout of a change of users. Longer than the control plane waits for the nodes.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(15);

/// Maximum number of links to one node that are being opened, and the time after which one that hangs no longer counts.
const OPENINGS_MAX: usize = 16;
const TURN_MAX: Duration = Duration::from_millis(250);

/// Node of a tenant. Shared by its workers.
pub(crate) struct Node {
    pub(crate) notices: Notices,
    platform: RwLock<Arc<Platform>>,
    /// Lease without which no client is served.
    pub(crate) users_lease: UsersLease,
    has_login: AtomicBool,
    openings: Mutex<BTreeMap<NodeId, Arc<Semaphore>>>,
}

impl Node {
    pub(crate) fn new(notices: Notices) -> Arc<Self> {
        Arc::new(Self {
            notices,
            platform: RwLock::default(),
            users_lease: UsersLease::default(),
            has_login: AtomicBool::new(false),
            openings: Mutex::default(),
        })
    }

    pub(crate) fn tell(&self, notice: Notice) {
        (self.notices)(notice);
    }

    /// Requests a socket. `None` if the node refuses, or one of the two processes has no file descriptor left.
    pub(crate) fn open(
        &self,
        request: impl FnOnce(Reply<Passed<UnixStream>>) -> Notice,
    ) -> BoxFuture<'static, Option<UnixStream>> {
        let (reply, socket) = reply();
        self.tell(request(reply));
        Box::pin(async { socket.await?.take() })
    }

    /// Requests a connection to the replica of a stream at this address. It lasts as long as the reply. The caller sets the timeout.
    pub(crate) async fn connect(&self, stream: StreamId, address: Address) -> io::Result<(TcpStream, Reply<()>)> {
        let (reply, socket) = reply();
        self.tell(Notice::Connect(stream, address, reply));
        let linked = (socket.await.ok_or(io::ErrorKind::PermissionDenied)?).map_err(io::Error::other)?;
        let socket = linked
            .socket
            .take()
            .ok_or_else(|| io::Error::other("too many open files"))?;
        Ok((TcpStream::from_std(socket)?, linked.is_open))
    }

    /// Runs the opening of a link to a node when it has its turn. A cluster of many shards has thousands, which would fill the lobby there.
    pub(crate) async fn in_turn<T>(&self, node: NodeId, opening: impl Future<Output = T>) -> T {
        let permits = {
            let mut all = self.openings.lock().unwrap_or_else(PoisonError::into_inner);
            Arc::clone(
                all.entry(node)
                    .or_insert_with(|| Arc::new(Semaphore::new(OPENINGS_MAX))),
            )
        };
        let (permit, mut opening) = (permits.acquire().await, pin!(opening));
        if let Ok(opened) = timeout(TURN_MAX, &mut opening).await {
            return opened;
        }
        drop(permit);
        opening.await
    }

    /// Tells the node of the first login.
    pub(crate) fn note_login(&self) {
        if !self.has_login.swap(true, Ordering::Relaxed) {
            self.tell(Notice::LoggedIn);
        }
    }

    /// Returns the newest facts about the platform.
    pub(crate) fn platform(&self) -> Arc<Platform> {
        Arc::clone(&self.platform.read().unwrap_or_else(PoisonError::into_inner))
    }

    pub(crate) fn set_platform(&self, platform: Arc<Platform>) {
        *self.platform.write().unwrap_or_else(PoisonError::into_inner) = platform;
    }

    /// Takes the reserved memory of a replica that wakes. Returns false if it doesn't fit.
    pub(crate) async fn take_room(&self, stream: StreamId) -> bool {
        let (reply, fits) = reply();
        self.tell(Notice::TakeRoom(stream, reply));
        fits.await.unwrap_or(false)
    }

    /// Requests a change of users once one of the tenant's `permits` is free. It comes back in a layout.
    pub(crate) async fn change_users(
        &self,
        change: UserChange,
        permits: &Semaphore,
    ) -> Result<UserChanged, ChangeError> {
        let requesting = async {
            let (_permit, (reply, answer)) = (permits.acquire().await, reply());
            self.tell(Notice::ChangeUsers(Protobuf(change), reply));
            Some(answer.await?.map(|changed| changed.0))
        };
        let answered = timeout(CHANGE_TIMEOUT, requesting).await.ok().flatten();
        answered.unwrap_or_else(|| {
            let reason = "the control plane did not answer in time".to_owned();
            Err(ChangeError::Unconfirmed { reason })
        })
    }
}

impl std::fmt::Debug for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Node").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;
    use tokio::time::{Instant, sleep};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn few_links_to_a_node_are_opened_at_once_and_those_that_hang_hold_up_no_other_node() {
        let (node, began) = (Node::new(Arc::new(drop)), Instant::now());
        let open = |to| {
            node.in_turn(NodeId::new(to), async {
                let waited = began.elapsed();
                sleep(Duration::from_secs(3)).await;
                waited
            })
        };
        let waits = join_all(std::iter::repeat_n(1, OPENINGS_MAX + 1).chain([2]).map(open)).await;
        assert_eq!(waits[OPENINGS_MAX - 1..], [Duration::ZERO, TURN_MAX, Duration::ZERO]);
    }
}
