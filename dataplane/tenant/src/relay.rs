//! Relay of pub/sub messages between the replicas of a cluster.
//!
//! A replica with subscribers connects to the client port of each other replica, and subscribes to everything that is published there. Such
//! a connection is a link. So a message crosses the network only to nodes that have subscribers, and never passes through the log. At the
//! other end a link is a subscriber like any other: its messages wait for the log, and it is closed if it is slow.
//!
//! Guarantees that a message arrives at most once, and after earlier ones from the same replica. Messages that are published while a link is
//! broken are lost. With TLS, a link shows its secret only to a server that has the cluster's key. [`acks`] has the links for WAIT.
//!
//! ```text
//!   PUBSUB RELAY secret same-shard|other-shard  ──▶            again when a resharding changes which it is
//!                                               ◀──  [relay]   then [kind, channel, payload] for each message
//!   PUBSUB RELAY secret in-use|probe            ──▶            between the replicas of a cluster that can sleep
//!                                               ◀──  [relay]
//! ```

mod acks;

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::io::ErrorKind;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, BytesMut};
use futures::future::{AbortHandle, abortable};
use futures::stream::{FuturesUnordered, StreamExt};
use rustls_pki_types::ServerName;
use tenure_engine::{Message, MessageKind};
use tenure_resp::{DecodeError, ReplyDecoder, ReplyLimits, Value, Version, encode_request};
use tenure_types::{Address, ClusterSpec, NodeId, StreamId};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::{mpsc, watch};
use tokio::time::error::Elapsed;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_rustls::TlsConnector;
use tracing::warn;

pub(crate) use self::acks::{ACK_INTERVAL, APPLIED, collect_acks, has_follower};
use crate::budget::{Budget, Share};
use crate::error_chain;
use crate::layout::{ReplicaLayout, ShardLayout, limit};
use crate::messages::Reply;
use crate::pubsub::{Distance, Links, Origin, kind_name};
use crate::replica::{Incumbent, Replica};
use crate::tls::{self, TlsError};

/// Last argument of the request of a replica of the same shard. It gets keyspace events and the messages of shard channels, too.
pub(crate) const SAME_SHARD: &[u8] = b"same-shard";

/// Last argument of a request that tells a replica that its cluster is in use.
pub(crate) const IN_USE: &[u8] = b"in-use";

/// Last argument of a request that has no effect.
pub(crate) const PROBE: &[u8] = b"probe";

/// Timeout of those two requests without the time in the network, and the number of them that a replica has in flight.
const CALL_TIMEOUT: Duration = Duration::from_secs(1);
const CALLS_MAX: usize = 32;

/// Answer to all of these requests, as an array of one word.
pub(crate) const CONFIRMATION: &[u8] = b"relay";

/// Maximum time that the first subscriber, or the first `WAIT 0`, waits for the links, without the time in the network.
pub(crate) const SUBSCRIBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Timeout for opening a link, and for an answer on it.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// Pause before a broken link is opened again. Doubles after each attempt that fails or whose link breaks soon.
const RETRY_AFTER_MIN: Duration = Duration::from_millis(20);
const RETRY_AFTER_MAX: Duration = Duration::from_secs(1);

/// Minimum interval between two warnings of a replica. A tenant can close links as often as it likes.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// Interval between checks for subscribers. Without any the links are closed. Many programs subscribe anew for each job.
const LINGER: Duration = Duration::from_secs(60);

/// Maximum number of bytes that a link reads before other connections are served.
const READ_BYTES: usize = 64 << 10;

/// Maximum size that a link or a keyspace event adds to the arguments of a request, in bytes.
const HEAD_BYTES_MAX: usize = 1 << 10;

/// Keeps links to the other addresses while this one has subscribers. They outlast a succession at either end. Never returns.
pub(crate) async fn relay(here: &Incumbent) -> Infallible {
    let (frontend, warned_at) = (Rc::clone(&here.get().frontend), Cell::new(None));
    loop {
        frontend.links.close().await;
        let unused = async {
            sleep(LINGER).await;
            while frontend.channels.subscribers() > 0 {
                sleep(LINGER).await;
            }
        };
        let links = Box::pin(keep_links(
            here.get().topology().layout_changes(),
            &frontend.links.distance,
            Duration::ZERO,
            || peers(&here.get()),
            |peer, untried| peer.keep_link(here, &warned_at, untried),
            || frontend.links.open(),
        ));
        tokio::select! {
            never = links => match never {},
            () = unused => {}
        }
    }
}

/// Token that each of the first links holds until it was tried once.
type Untried = Option<mpsc::Sender<Infallible>>;

/// Runs `keep` for each peer as long as it is `wanted`, and for `linger` more. Calls `on_tried` when the first
/// links were tried, or after [`SUBSCRIBE_TIMEOUT`].
async fn keep_links<F: Future<Output = Infallible>>(
    mut changes: watch::Receiver<()>,
    distance: &Distance,
    linger: Duration,
    wanted: impl Fn() -> BTreeSet<Peer>,
    keep: impl Fn(Peer, Untried) -> F,
    on_tried: impl FnOnce(),
) -> Infallible {
    let (untried, mut tried) = mpsc::channel::<Infallible>(1);
    let mut untried = Some(untried);
    let mut ready = pin!(async {
        let _ = distance.timeout(SUBSCRIBE_TIMEOUT, tried.recv()).await;
        on_tried();
        std::future::pending().await
    });
    // Each with the time of its end, if the layout has lost its peer.
    let mut links: BTreeMap<Peer, (AbortHandle, Option<Instant>)> = BTreeMap::new();
    let mut running = FuturesUnordered::new();
    loop {
        let mut removed = std::mem::take(&mut links);
        for peer in wanted() {
            let handle = removed.remove(&peer).map(|(handle, _)| handle);
            let handle = handle.unwrap_or_else(|| {
                let (link, handle) = abortable(keep(peer.clone(), untried.clone()));
                running.push(link);
                handle
            });
            links.insert(peer, (handle, None));
        }
        let now = Instant::now();
        for (peer, (handle, end)) in removed {
            let end = end.unwrap_or(now + linger);
            // Two links must not speak for one address.
            if end <= now || links.keys().any(|other| other.address == peer.address) {
                handle.abort();
            } else {
                links.insert(peer, (handle, Some(end)));
            }
        }
        let next_end = links.values().filter_map(|(_, end)| *end).min();
        untried = None;
        tokio::select! {
            never = &mut ready => return never,
            Ok(()) = changes.changed() => {}
            () = sleep_until(next_end.unwrap_or(now)), if next_end.is_some() => {}
            // Only a link that was aborted ends.
            Some(_) = running.next() => {}
        }
    }
}

/// Announces activity to the other replicas of the cluster. Not retried: a replica that misses it gets the next announcement.
pub(crate) async fn announce_activity(replica: &Replica) {
    let node = &replica.services.node;
    let tell = async |peer: Peer| drop(node.in_turn(peer.node, peer.call(replica, IN_USE)).await);
    futures::stream::iter(peers_in(replica, replica.cluster().live_shards()))
        .for_each_concurrent(CALLS_MAX, tell)
        .await;
}

/// Whether the replica that is named as the primary of a shard doesn't answer.
pub(crate) async fn is_unreachable(replica: &Replica, shard: &ShardLayout) -> bool {
    let Some(primary) = shard.replica_on(shard.primary) else {
        return true;
    };
    let answer = Peer::of(primary).call(replica, PROBE).await;
    !matches!(answer, Ok(_) | Err(LinkError::Refused(_) | LinkError::NoConnections))
}

/// Returns the other replicas of the cluster. Clients of old and new shards reach each other during a resharding, and after it.
fn peers(replica: &Replica) -> BTreeSet<Peer> {
    peers_in(replica, replica.cluster().all_shards())
}

/// Returns the other addresses of these shards, each once.
fn peers_in<'s>(replica: &Replica, shards: impl Iterator<Item = &'s ShardLayout>) -> BTreeSet<Peer> {
    // By address: another node may have had that of this one, and not have come back yet.
    let own = replica
        .cluster()
        .replica(replica.stream(), replica.config.node)
        .cloned();
    let is_other = |other: &&ReplicaLayout| own.as_ref().is_none_or(|own| own.address != other.address);
    let all = shards.flat_map(|shard| &shard.replicas).filter(is_other);
    BTreeMap::from_iter(all.map(|other| (&other.address, Peer::of(other))))
        .into_values()
        .collect()
}

/// Other address of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Peer {
    address: Address,
    node: NodeId,
}

/// Reason why a link could not be opened, or has ended.
#[derive(Debug, thiserror::Error)]
enum LinkError {
    #[error("the tenant has used up its share of this node's connections")]
    NoConnections,
    #[error("the tenant has used up its share of this node's memory for connections")]
    NoMemory,
    #[error("the replica did not answer within {CONNECT_TIMEOUT:?}")]
    TimedOut(#[from] Elapsed),
    #[error("the replica closed the connection")]
    Closed,
    #[error("the replica answered: {0}")]
    Refused(String),
    #[error("the replica sent something that isn't a message")]
    Unexpected,
    #[error(transparent)]
    Protocol(#[from] DecodeError),
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error(transparent)]
    Socket(#[from] std::io::Error),
}

impl Peer {
    fn of(replica: &ReplicaLayout) -> Self {
        Self {
            address: replica.address.clone(),
            node: replica.node,
        }
    }

    fn is_in(&self, shard: &ShardLayout) -> bool {
        shard.replicas.iter().any(|replica| replica.address == self.address)
    }

    /// Returns the last argument of the request for its messages. A retired replica gets those of the shard that its address maps to.
    fn relation(&self, own: &Replica) -> &'static [u8] {
        let cluster = own.cluster();
        let shard = match cluster.retired_on(own.stream(), own.config.node) {
            Some(retired) => retired.slots.first().and_then(|range| cluster.shard_of(range.first)),
            None => cluster.shard(own.stream()),
        };
        if shard.is_some_and(|shard| self.is_in(shard)) {
            SAME_SHARD
        } else {
            b"other-shard"
        }
    }

    /// Whether this is a retired replica on a node that is down. That is not a fault: the node may have been decommissioned.
    fn is_gone(&self, own: &Replica) -> bool {
        own.services.node.platform().is_silent(self.node) && !own.cluster().live_shards().any(|shard| self.is_in(shard))
    }

    /// Delivers the messages of this peer, and connects again whenever the link breaks. Drops `untried` after the first attempt.
    async fn keep_link(self, here: &Incumbent, warned_at: &Cell<Option<Instant>>, untried: Untried) -> Infallible {
        let (frontend, node) = (Rc::clone(&here.get().frontend), Arc::clone(&here.get().services.node));
        let (mut backoff, mut broken) = (Backoff::default(), None);
        let mut untried = untried.filter(|_| !self.is_gone(&here.get()));
        loop {
            let opening = async {
                let relation = self.relation(&here.get());
                (
                    relation,
                    timeout(CONNECT_TIMEOUT, self.open(&here.get(), relation)).await,
                )
            };
            let (relation, opened) = node.in_turn(self.node, opening).await;
            drop(untried.take());
            let opened_at = Instant::now();
            let error = match opened.unwrap_or_else(|late| Err(late.into())) {
                Ok(link) => {
                    broken = None;
                    let Err(error) = link.deliver_all(here, &self, relation).await;
                    error
                }
                Err(error) => error,
            };
            let (replica, address, error) = (here.get(), &self.address, error_chain(&error));
            let is_missed = !self.is_gone(&replica);
            if is_missed && is_warning_due(warned_at) {
                warn!(?replica, %address, error, "subscribers miss the messages of another replica, retrying");
            }
            broken = is_missed.then(|| broken.take().unwrap_or_else(|| Broken::count(&frontend.links)));
            // The layout may order the switch of a resharding, after which clients publish at the new addresses.
            let mut layouts = replica.topology().layout_changes();
            tokio::select! {
                () = backoff.pause(opened_at) => {}
                Ok(()) = layouts.changed() => {}
            }
        }
    }

    /// Like [`Peer::open`], but gives up soon on a replica that hangs.
    async fn call(&self, replica: &Replica, kind: &[u8]) -> Result<Link, LinkError> {
        let distance = &replica.frontend.links.distance;
        distance.timeout(CALL_TIMEOUT, self.open(replica, kind)).await?
    }

    /// Sends a request with this last argument, and waits for its confirmation.
    async fn open(&self, replica: &Replica, kind: &[u8]) -> Result<Link, LinkError> {
        let stream = replica
            .cluster()
            .all_shards()
            .find(|shard| self.is_in(shard))
            .map(|shard| shard.stream);
        let mut link = self.connect(replica, stream.ok_or(LinkError::Closed)?).await?;
        link.send(&[kind]).await?;
        link.next(|reply| (word(reply, 0)? == CONFIRMATION).then_some(()))
            .await?;
        Ok(link)
    }

    async fn connect(&self, replica: &Replica, stream: StreamId) -> Result<Link, LinkError> {
        let (cluster, budget) = (replica.cluster(), &replica.services.budget);
        let connected = budget.connections.take(1).ok_or(LinkError::NoConnections)?;
        let began = Instant::now();
        let (socket, is_open) = replica.services.node.connect(stream, self.address.clone()).await?;
        replica.frontend.links.distance.note(began.elapsed());
        let socket: Box<dyn Socket> = match &cluster.tls {
            Some(shown) => {
                let connector = TlsConnector::from(tls::peer_config(shown)?);
                Box::new(
                    connector
                        .connect(ServerName::from(socket.peer_addr()?.ip()), socket)
                        .await?,
                )
            }
            None => Box::new(socket),
        };
        let limits = ReplyLimits {
            // The limit of requests may be raised while the link is open.
            bytes: limit(ClusterSpec::REQUEST_BYTES_MAX) + HEAD_BYTES_MAX,
            // A newer version may add words.
            elements: 32,
            depth: 1,
        };
        Ok(Link {
            socket,
            secret: cluster.relay_secret(stream).ok_or(LinkError::Closed)?,
            decoder: ReplyDecoder::new(Version::Resp2, limits),
            budget: Rc::clone(budget),
            large: None,
            _connected: (connected, is_open),
        })
    }
}

/// Pause before a broken link is opened again.
#[derive(Default)]
struct Backoff(Duration);

impl Backoff {
    async fn pause(&mut self, opened_at: Instant) {
        self.0 = match opened_at.elapsed() > RETRY_AFTER_MAX {
            true => RETRY_AFTER_MIN,
            false => (self.0 * 2).clamp(RETRY_AFTER_MIN, RETRY_AFTER_MAX),
        };
        sleep(self.0).await;
    }
}

/// Whether the last warning is old enough for another one. If so, notes the time.
fn is_warning_due(warned_at: &Cell<Option<Instant>>) -> bool {
    let is_due = warned_at.get().is_none_or(|at| at.elapsed() >= WARNING_INTERVAL);
    if is_due {
        warned_at.set(Some(Instant::now()));
    }
    is_due
}

trait Socket: AsyncRead + AsyncWrite + Unpin {}

impl<S: AsyncRead + AsyncWrite + Unpin> Socket for S {}

/// Open link.
struct Link {
    socket: Box<dyn Socket>,
    secret: [u8; 32],
    decoder: ReplyDecoder,
    budget: Rc<Budget>,
    /// Memory for the large message that is being read.
    large: Option<Share>,
    _connected: (Share, Reply<()>),
}

impl Link {
    /// Sends a request with these arguments after the secret.
    async fn send(&mut self, arguments: &[&[u8]]) -> Result<(), LinkError> {
        let head: [&[u8]; 3] = [b"PUBSUB", b"RELAY", &self.secret];
        let mut request = BytesMut::new();
        encode_request(&[&head, arguments].concat(), &mut request);
        self.socket.write_all(&request).await?;
        Ok(self.socket.flush().await?)
    }

    /// Delivers messages until the link breaks. `relation`: the one that was requested. A new link for another one would lose messages.
    async fn deliver_all(
        mut self,
        here: &Incumbent,
        peer: &Peer,
        mut relation: &[u8],
    ) -> Result<Infallible, LinkError> {
        let deliver = |reply: &Value| {
            let name = word(reply, 0)?;
            if name == CONFIRMATION {
                return Some(());
            }
            let kinds = [MessageKind::Plain, MessageKind::Sharded, MessageKind::Event];
            let kind = kinds.into_iter().find(|kind| name == kind_name(*kind))?;
            let (channel, payload) = (word(reply, 1)?, word(reply, 2)?);
            here.get()
                .frontend
                .deliver([Message { kind, channel, payload }], Origin::Elsewhere);
            Some(())
        };
        let mut changes = here.get().topology().layout_changes();
        changes.mark_changed();
        loop {
            tokio::select! {
                delivered = self.next(deliver) => delivered?,
                Ok(()) = changes.changed() => {
                    if std::mem::replace(&mut relation, peer.relation(&here.get())) != relation {
                        self.send(&[relation]).await?;
                    }
                }
            }
            here.get().give_way().await;
        }
    }

    /// Waits for the next reply, and passes it to a function. That returns `None` if it expects another one.
    async fn next<T>(&mut self, take: impl FnOnce(&Value) -> Option<T>) -> Result<T, LinkError> {
        loop {
            if let Some(reply) = self.decoder.decode()? {
                let _until_taken = self.large.take();
                let Value::Error(error) = reply else {
                    return take(&reply).ok_or(LinkError::Unexpected);
                };
                // After a comma, an older version repeats the arguments with the secret.
                let text = error.split(|byte| *byte == b',').next().unwrap_or_default();
                return Err(LinkError::Refused(text.escape_ascii().to_string()));
            }
            // Subscribers take their messages before more arrive.
            tokio::task::yield_now().await;
            let (missing, input) = (self.decoder.missing(), self.decoder.input());
            let bytes = input.len() + missing;
            if bytes > READ_BYTES {
                self.large = None;
                self.large = Some(self.budget.memory_bytes.take(bytes).ok_or(LinkError::NoMemory)?);
            }
            input.reserve(missing.max(READ_BYTES / 4));
            match self.socket.read_buf(&mut input.limit(READ_BYTES)).await {
                Ok(1..) => {}
                Err(error) if error.kind() != ErrorKind::UnexpectedEof => return Err(error.into()),
                Ok(0) | Err(_) => return Err(LinkError::Closed),
            }
        }
    }
}

/// Returns a string in an array.
fn word(reply: &Value, index: usize) -> Option<&[u8]> {
    let Value::Array(words) = reply else { return None };
    let Value::Bulk(word) = words.get(index)? else {
        return None;
    };
    Some(word)
}

/// Link that counts as broken until this is dropped.
struct Broken<'r>(&'r Links);

impl<'r> Broken<'r> {
    fn count(links: &'r Links) -> Self {
        links.broken.update(|count| count + 1);
        Self(links)
    }
}

impl Drop for Broken<'_> {
    fn drop(&mut self) {
        self.0.broken.update(|count| count - 1);
    }
}
