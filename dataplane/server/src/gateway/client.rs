//! Connection of one client: finds its cluster, reaches the primary, and forwards until one of them ends.
//! Guarantees that a client waits for a primary for a limited time, and then gets the reason from any replica that answers. A connection
//! ends soon after the primary has changed.
//! Only one of the clients that wait for a primary tries to reach it again. A client never notices a replica that isn't the
//! primary: it is forwarded to another one before it gets an answer. A client of the reader URL goes to the first replica that takes it,
//! and stays there while that answers.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use tenure_lobby::{Closer, Network};
use tenure_preface::Hello;
use tenure_tenant::forwarded::{ACCEPTED, Forwarded, Purpose};
use tenure_types::{NodeId, StreamId, TenantId};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::counters::{Counters, Refusal};
use super::destinations::{Destination, Destinations, Location};
use super::heartbeat::Heartbeat;
use super::newcomers::Displaced;
use super::origin::Origin;
use super::route::{Reached, Route};
use crate::layout::ReplicaLayout;
use crate::local_ports::NOBODY;
use crate::sockets::Sockets;

/// Maximum number of times that a client tries to get files and a port. A flood may take the room that was made for it.
pub(crate) const ATTEMPTS_MAX: usize = 8;

/// Maximum time that a client waits for the first answer of a primary. A failover takes a few seconds.
const PRIMARY_TIMEOUT: Duration = Duration::from_secs(10);

/// Pause before another attempt, unless the log names another primary.
const RETRY_AFTER: Duration = Duration::from_millis(250);

/// Shorter pause for the first retries, which cover a typical planned change. Each retry also polls the log.
const EARLY_RETRY_AFTER: Duration = Duration::from_millis(50);
const EARLY_FOR: Duration = Duration::from_secs(1);

/// Timeout of one attempt for a reader, or in a cluster that can sleep. The log can't detect that such a replica's node is frozen.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(1);

/// Time for the handshake and the error of a client that is refused.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(3);

/// Time that a connection gets for outstanding replies when it has to end. The old primary may be dead without having closed it.
pub(super) const GRACE: Duration = Duration::from_secs(1);

/// Number of file descriptors of a forwarded connection: two sockets, each with a handle for the watch on its buffers.
const FILES: usize = 4;

/// Client whose cluster is known.
#[derive(Debug)]
pub(super) struct Arrived {
    pub(super) socket: TcpStream,
    pub(super) addresses: Forwarded,
    pub(super) hello: Hello,
    pub(super) destination: Arc<Destination>,
    pub(super) closer: Closer,
}

/// Client that is connected with its primary.
pub(super) struct Connected {
    route: Route,
    /// Resolves when this node ends the connection: for another client, or for its drain.
    cut: BoxFuture<'static, Option<Displaced>>,
    node: NodeId,
    is_reader: bool,
    /// Location at the time when the replica was reached.
    known: Location,
    destination: Arc<Destination>,
    heartbeat: Arc<Heartbeat>,
}

/// Reason why a client has not reached a replica.
#[derive(Debug, Clone, Copy)]
enum Unreached {
    /// None takes it.
    NoPrimary,
    /// Its tenant has used its share of files or local ports.
    OverLimit,
    /// The client has left, or the stable address was removed.
    Gone,
}

impl Arrived {
    /// Connects the client with the primary. Waits while there is none or it can't be reached, unless this node can't learn where it is.
    pub(super) async fn connect(
        self,
        origin: &Arc<Origin>,
        sockets: &Arc<Sockets>,
        all: &Destinations,
        counters: &Counters,
    ) -> Result<Connected, Refusal> {
        let is_reader = self.addresses.purpose == Purpose::Reader;
        let (tenant, source) = (self.destination.tenant, Network::from(self.addresses.client.ip()));
        let mut attempts_left = ATTEMPTS_MAX;
        let reached = loop {
            let reached = match sockets.files.take(tenant, FILES) {
                None => Err(Unreached::OverLimit),
                Some(files) => tokio::select! {
                    reached = timeout(PRIMARY_TIMEOUT, self.reach(origin)) => reached.unwrap_or(Err(Unreached::NoPrimary)),
                    () = all.outdated(&self.destination), if !is_reader => Err(Unreached::NoPrimary),
                    () = all.cut_off(ATTEMPT_TIMEOUT) => Err(Unreached::NoPrimary),
                    () = self.left() => Err(Unreached::Gone),
                }
                .map(|reached| (reached, files)),
            };
            attempts_left -= 1;
            let may_retry = attempts_left > 0 && matches!(reached, Err(Unreached::OverLimit));
            if !may_retry || !origin.newcomers.make_room(tenant, source).await {
                break reached;
            }
        };
        let ((known, replica, primary), files) = match reached {
            Ok(reached) => reached,
            Err(Unreached::Gone) => return Err(Refusal::NoPrimary),
            Err(Unreached::NoPrimary) => {
                Box::pin(self.refuse(Purpose::Refusal, origin, counters)).await;
                return Err(Refusal::NoPrimary);
            }
            Err(Unreached::OverLimit) => {
                Box::pin(self.refuse(Purpose::OverLimit, origin, counters)).await;
                return Err(Refusal::Limit);
            }
        };
        let (heartbeats, stream) = (&self.destination.heartbeats, known.stream);
        let (node, is_copied) = (Arc::clone(origin), matches!(primary, Reached::Remote(..)));
        let cut = async move {
            tokio::select! {
                // The lobby of this node has the strangers at its own replicas.
                Some(displaced) = node.newcomers.stay(tenant, source), if is_copied => Some(displaced),
                () = node.overdue() => None,
            }
        };
        Ok(Connected {
            cut: cut.boxed(),
            is_reader,
            route: Route::new(
                self.socket,
                self.hello.bytes,
                primary,
                self.closer,
                Some((sockets, files)),
            )
            .map_err(|_| Refusal::Limit)?,
            node: replica.node,
            known,
            heartbeat: heartbeats.join(origin, stream, replica, self.destination.location(), is_reader),
            destination: self.destination,
        })
    }

    /// Lets the first replica that answers tell the client why it isn't served.
    async fn refuse(mut self, purpose: Purpose, origin: &Origin, counters: &Counters) -> Option<()> {
        self.addresses.purpose = purpose;
        let known = self.destination.location().borrow().clone();
        for replica in known.all_replicas() {
            if let Ok(Ok(reached)) = timeout(ATTEMPT_TIMEOUT, self.open(&replica, known.stream, origin)).await {
                let mut route = Route::new(self.socket, self.hello.bytes, reached, self.closer, None).ok()?;
                return timeout(REFUSAL_TIMEOUT, route.forward(counters)).await.ok();
            }
        }
        None
    }

    /// Resolves when the client has given up. Otherwise the primary would have to do handshakes for nobody, just when it is new.
    async fn left(&self) {
        // A client without TLS may have sent all its requests, and still wait for replies.
        if !self.hello.is_tls || matches!(self.socket.peek(&mut [0]).await, Ok(1..)) {
            std::future::pending().await
        }
    }

    /// Returns the connection to the primary.
    async fn reach(&self, origin: &Origin) -> Result<(Location, ReplicaLayout, Reached), Unreached> {
        let mut location = self.destination.location();
        let (began, mut may_guess, mut turn) = (Instant::now(), false, None);
        let Destination {
            writers,
            readers,
            rotation,
            ..
        } = &*self.destination;
        let is_reader = self.addresses.purpose == Purpose::Reader;
        let waiting = if is_reader { readers } else { writers };
        loop {
            let known = location.borrow_and_update().clone();
            if !known.exists_for(is_reader) {
                return Err(Unreached::Gone);
            }
            let attempt = async {
                let candidates = match is_reader {
                    true => known.candidates_for_reader(may_guess, rotation),
                    false => known.candidates(may_guess),
                };
                // Later rounds get more time, in case all replicas are slow.
                let within = match is_reader || known.sleeps {
                    true => ATTEMPT_TIMEOUT + began.elapsed() / 2,
                    false => PRIMARY_TIMEOUT,
                };
                let mut is_over_limit = false;
                for replica in candidates {
                    let attempt = rotation.attempt(replica.node);
                    match timeout(within, self.open(&replica, known.stream, origin)).await {
                        Ok(Ok(primary)) => {
                            attempt.succeed();
                            if turn.is_some() {
                                waiting.reached.notify_waiters();
                            }
                            return Some(Ok((known.clone(), replica, primary)));
                        }
                        Ok(Err(error)) => is_over_limit |= error.kind() == io::ErrorKind::QuotaExceeded,
                        Err(_) => {}
                    }
                }
                if is_over_limit {
                    return Some(Err(Unreached::OverLimit));
                }
                // Another client has its turn, unless this is the only one.
                turn = None;
                self.destination.doubt();
                tokio::select! {
                    biased;
                    () = waiting.reached.notified() => {}
                    mine = waiting.retrying.lock() => {
                        turn = Some(mine);
                        let is_early = known.is_observed() && began.elapsed() < EARLY_FOR;
                        sleep(if is_early { EARLY_RETRY_AFTER } else { RETRY_AFTER }).await;
                    }
                }
                None
            };
            tokio::select! {
                reached = attempt => match reached {
                    Some(reached) => return reached,
                    None => may_guess = true,
                },
                // The destination is in use, so its sender exists.
                _ = location.changed() => {}
            }
        }
    }

    /// Connects with a replica, and sends it the first bytes of the client. Fails if the replica doesn't take it.
    async fn open(&self, replica: &ReplicaLayout, stream: StreamId, origin: &Origin) -> io::Result<Reached> {
        if origin.hosts(replica, stream) {
            let accepted = origin.offer(replica, stream, self.addresses).await;
            return accepted
                .map(Reached::Local)
                .ok_or(io::ErrorKind::ConnectionRefused.into());
        }
        // A ClientHello has no effect, so it can be repeated elsewhere. Other first bytes may be a write.
        let Hello { bytes, is_tls, .. } = &self.hello;
        let (early, late) = bytes.split_at(if *is_tls { bytes.len() } else { 0 });
        let tenant = match self.addresses.purpose {
            Purpose::Primary | Purpose::Reader => self.destination.tenant,
            Purpose::Refusal | Purpose::OverLimit => NOBODY,
        };
        let port = (origin.local_ports).take(&replica.address, tenant, Some(self.addresses.client.ip()))?;
        let mut replica = origin.connect(replica, stream, Some(self.addresses), early).await?;
        if replica.read_u8().await? != ACCEPTED {
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        // After a failure a part may have arrived, so nothing is repeated. The pipes find the error.
        let _ = replica.write_all(late).await;
        Ok(Reached::Remote(replica, port))
    }
}

impl Connected {
    pub(super) fn tenant(&self) -> TenantId {
        self.destination.tenant
    }

    /// Forwards until the client or the primary ends the connection, until the log names another primary, or until a
    /// replica that sleeps or has a reader is lost.
    #[expect(
        clippy::manual_async_fn,
        reason = "the future of an `async fn` holds its arguments twice"
    )]
    pub(super) fn forward(mut self, counters: Arc<Counters>) -> impl Future<Output = ()> {
        async move {
            let _counted = counters.connect();
            let mut location = self.destination.location();
            let (node, known, is_reader) = (self.node, &self.known, self.is_reader);
            let must_end = move |now: &Location| match is_reader {
                true => !now.exists_for(true),
                false => !now.may_be_on(node) && !now.may_sleep_unchanged_since(known),
            };
            let mut displaced = None;
            tokio::select! {
                () = self.route.forward(&counters) => {}
                () = self.heartbeat.lost(is_reader) => self.destination.rotation.note_silent(node),
                _ = location.wait_for(must_end) => {}
                cut = &mut self.cut => displaced = cut,
            }
            if displaced.is_some() {
                return drop(self);
            }
            // Nobody may wait for this connection to be displaced.
            self.cut = std::future::pending().boxed();
            // Boxed, so that the task stays small until now.
            Box::pin(self.end(&counters)).await;
        }
    }

    /// Closes the connection. In a planned change it first waits for the replica to do so, because only that knows the request boundaries.
    async fn end(mut self, counters: &Counters) {
        if let Some(until) = self.heartbeat.moving_until() {
            let mut location = self.destination.location();
            let has_ended = tokio::select! {
                biased;
                forwarded = timeout_at(until, self.route.forward(counters)) => forwarded.is_ok(),
                _ = location.wait_for(|location| !location.exists_for(self.is_reader)) => false,
            };
            if has_ended {
                return;
            }
        }
        self.route.finish(counters, GRACE).await;
    }
}
