//! Stable addresses with their primaries. The log is asked only about streams whose clients are here, and for a minute after that.
//! Guarantees that a connection learns of every change that concerns it, and no other connection is disturbed. Many new streams at once
//! don't delay the queries that replicas depend on: the set of watched streams changes at most ten times a second.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tenure_tenant::messages::Observed;
use tenure_tenant::observe::{Watcher, Watchers};
use tenure_types::{NodeId, StreamId, TenantId};
use tokio::sync::{Mutex as AsyncMutex, Notify, watch};
use tokio::time::{Instant, sleep};
use tracing::warn;

use super::counters::Refusal;
use super::heartbeat::Heartbeats;
use super::rotation::Rotation;
use crate::layout::{GatewayLayout, ReplicaLayout, RouteLayout};

/// Time for which a stream is watched after its last client has left. Clients with short connections soon come back.
const UNUSED_MAX: Duration = Duration::from_secs(60);

/// Minimum pause between two changes of the watched streams. Each of them starts all queries again.
const WATCH_PAUSE: Duration = Duration::from_millis(100);

/// Time within which the log is asked again for a primary that could not be reached.
const ASK_WITHIN: Duration = Duration::from_millis(50);

/// Stable addresses of all clusters.
#[derive(Debug)]
pub(super) struct Destinations {
    watcher: Arc<Watcher>,
    table: Mutex<Table>,
    /// Notified when another stream has clients.
    added: Notify,
    is_cut_off: watch::Receiver<bool>,
}

#[derive(Debug, Default)]
struct Table {
    shared_port: Option<u16>,
    ports: BTreeMap<u16, StreamId>,
    server_names: BTreeMap<String, StreamId>,
    routes: BTreeMap<StreamId, RouteLayout>,
    used: BTreeMap<StreamId, Used>,
    /// Nodes that a route has lost. One of them as the primary doesn't mean that the route is old.
    former: BTreeSet<(StreamId, NodeId)>,
    updates: Updates,
}

/// Source of new routes.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum Updates {
    /// The control plane sends them, so one with an unknown primary is on its way.
    #[default]
    Arrive,
    /// There is no session with the control plane. The routes may be current.
    Paused,
    /// There is none, and the log has named a primary that its route lacks. Ends with the next session.
    Missed,
}

/// Destination that has clients, or had some recently.
#[derive(Debug)]
struct Used {
    destination: Arc<Destination>,
    last: Instant,
}

/// Shard to which the clients of one cluster are forwarded.
#[derive(Debug)]
pub(super) struct Destination {
    watcher: Arc<Watcher>,
    location: watch::Sender<Location>,
    pub(super) tenant: TenantId,
    pub(super) writers: Waiting,
    pub(super) readers: Waiting,
    pub(super) rotation: Rotation,
    pub(super) heartbeats: Heartbeats,
}

/// Clients of one URL that no replica has taken yet.
#[derive(Debug, Default)]
pub(super) struct Waiting {
    /// Held by the one waiting client that tries again. Thousands would slow down other clusters.
    pub(super) retrying: AsyncMutex<()>,
    /// Notified when that client has succeeded.
    pub(super) reached: Notify,
}

/// Newest known location of a primary.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Location {
    /// Stream of the cluster's first shard.
    pub(super) stream: StreamId,
    /// Replicas of the shard. `None`: the stable address was removed, or the node stops.
    replicas: Option<Arc<[ReplicaLayout]>>,
    /// Whether any of them may get clients if the primary can't be reached.
    any_replica: bool,
    /// Whether the cluster can sleep. There is no failover during sleep, so a client is offered to each replica.
    pub(super) sleeps: bool,
    /// Whether the cluster has a reader URL.
    pub(super) has_reader: bool,
    primary: Primary,
}

/// Primary according to the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Primary {
    /// The log has not answered yet.
    Unknown,
    /// The shard has not had one yet.
    None,
    /// This node was the last one.
    Released(NodeId),
    On(NodeId),
}

impl Destinations {
    pub(super) fn new(watchers: &Arc<Watchers>, is_cut_off: watch::Receiver<bool>) -> Self {
        Self {
            watcher: Watcher::new(watchers),
            table: Mutex::default(),
            added: Notify::new(),
            is_cut_off,
        }
    }

    /// Replaces the stable addresses of some streams, or of all. Connections end if theirs is missing. Returns whether the ports may have changed.
    pub(super) fn replace(&self, layout: GatewayLayout, streams: Option<&BTreeSet<StreamId>>) -> bool {
        let table = &mut *self.lock();
        let shared_port = std::mem::replace(&mut table.shared_port, layout.shared_port);
        let used = table.used.keys().filter_map(|stream| table.routes.get(stream));
        let resharded = Vec::from_iter(used.filter(|route| route.any_replica).cloned());
        for new in &layout.routes {
            let old = table.routes.get(&new.stream).into_iter().flat_map(|old| &old.replicas);
            let lost = old.filter(|old| new.replicas.iter().all(|new| new.node != old.node));
            table.former.extend(lost.map(|old| (new.stream, old.node)));
        }
        if streams.is_none() {
            (table.ports, table.server_names, table.routes) = Default::default();
        }
        let mut old_ports = BTreeSet::new();
        for old in streams
            .into_iter()
            .flatten()
            .filter_map(|stream| table.routes.remove(stream))
        {
            old_ports.extend(old.ports().filter(|port| table.ports.remove(port).is_some()));
            for name in old.names() {
                table.server_names.remove(name);
            }
        }
        let new_ports = BTreeSet::from_iter(layout.routes.iter().flat_map(RouteLayout::ports));
        for route in layout.routes {
            table.ports.extend(route.ports().map(|port| (port, route.stream)));
            table
                .server_names
                .extend(route.names().map(|name| (name.clone(), route.stream)));
            table.routes.insert(route.stream, route);
        }
        for old in &resharded {
            table.follow_resharding(old).inspect(|()| self.added.notify_one());
        }
        for (stream, used) in &table.used {
            used.destination.update(|location| match table.routes.get(stream) {
                Some(route) => *location = Location::of(route, location.primary),
                None => location.replicas = None,
            });
        }
        table
            .used
            .retain(|_, used| used.destination.location.borrow().replicas.is_some());
        table.former.retain(|(stream, _)| table.routes.contains_key(stream));
        streams.is_none() || old_ports != new_ports || shared_port != table.shared_port
    }

    /// Notes the start or the end of a session with the control plane.
    pub(super) fn set_in_session(&self, is_in_session: bool) {
        let updates = &mut self.lock().updates;
        *updates = match (is_in_session, *updates) {
            (true, _) => Updates::Arrive,
            (false, Updates::Missed) => Updates::Missed,
            (false, Updates::Arrive | Updates::Paused) => Updates::Paused,
        };
    }

    /// Whether a client has shown that the routes are old, and no new ones can arrive.
    pub(super) fn are_outdated(&self) -> bool {
        self.lock().updates == Updates::Missed
    }

    /// Resolves when the primary of a destination is a replica that this node has never heard of, and won't hear of.
    pub(super) async fn outdated(&self, destination: &Destination) {
        let mut location = destination.location();
        loop {
            let unknown = location.borrow_and_update().unknown_primary();
            if unknown.is_some_and(|primary| self.lock().note_unknown(primary)) {
                return;
            }
            // The destination is in use, so its sender exists.
            let _ = location.changed().await;
        }
    }

    /// Resolves when this node can learn of no new primary at all, and `grace` has passed: the last one may still answer.
    pub(super) async fn cut_off(&self, grace: Duration) {
        if self.is_cut_off.clone().wait_for(|is_so| *is_so).await.is_err() {
            return std::future::pending().await;
        }
        sleep(grace).await;
    }

    /// Returns all ports.
    pub(super) fn ports(&self) -> BTreeSet<u16> {
        let table = self.lock();
        table.ports.keys().copied().chain(table.shared_port).collect()
    }

    /// Whether a stable address leads to this replica.
    pub(super) fn leads_to(&self, replica: &ReplicaLayout) -> bool {
        self.lock()
            .routes
            .values()
            .any(|route| route.replicas.contains(replica))
    }

    /// Returns a port that leads to a cluster.
    pub(super) fn sample_port(&self) -> Option<u16> {
        let table = self.lock();
        let shared = table.shared_port.filter(|_| !table.server_names.is_empty());
        table.ports.keys().next().copied().or(shared)
    }

    /// Returns one replica of each node, at its shared port if possible. A connection to the own port of a dormant replica would start it.
    pub(super) fn sample_replicas(&self) -> BTreeMap<NodeId, ReplicaLayout> {
        let mut samples = BTreeMap::<NodeId, ReplicaLayout>::new();
        for route in self.lock().routes.values() {
            for replica in route
                .replicas
                .iter()
                .filter(|replica| replica.shares_port || !route.sleeps)
            {
                if samples
                    .get(&replica.node)
                    .is_none_or(|known| replica.shares_port && !known.shares_port)
                {
                    samples.insert(replica.node, replica.clone());
                }
            }
        }
        samples
    }

    /// Returns the stream to which the name of a cluster leads. `None` for that of a reader URL.
    pub(super) fn stream_named(&self, server_name: &str) -> Option<StreamId> {
        let table = self.lock();
        let route = table.routes.get(table.server_names.get(server_name)?)?;
        (route.server_name.as_deref() == Some(server_name)).then_some(route.stream)
    }

    /// Returns the stream to which the port of a cluster leads.
    pub(super) fn stream_at(&self, port: u16) -> Option<StreamId> {
        self.lock().ports.get(&port).copied()
    }

    /// Returns the destination of a client that connected to this port, with this server name, and whether that is a reader URL.
    pub(super) fn find(&self, port: u16, server_name: Option<&str>) -> Result<(Arc<Destination>, bool), Refusal> {
        let mut table = self.lock();
        let is_shared = table.shared_port == Some(port);
        let stream = if is_shared {
            table.server_names.get(server_name.ok_or(Refusal::NoName)?)
        } else {
            table.ports.get(&port)
        };
        let stream = *stream.ok_or(Refusal::UnknownName)?;
        let route = table.routes.get(&stream).ok_or(Refusal::UnknownName)?;
        let is_reader = route.reader_port == Some(port) || is_shared && route.reader_name.as_deref() == server_name;
        let (tenant, location) = (route.tenant, Location::of(route, Primary::Unknown));
        let used = table.used.entry(stream).or_insert_with(|| {
            self.added.notify_one();
            let destination = Destination {
                watcher: Arc::clone(&self.watcher),
                location: watch::Sender::new(location),
                tenant,
                writers: Waiting::default(),
                readers: Waiting::default(),
                rotation: Rotation::default(),
                heartbeats: Heartbeats::default(),
            };
            Used {
                destination: Arc::new(destination),
                last: Instant::now(),
            }
        });
        used.last = Instant::now();
        Ok((Arc::clone(&used.destination), is_reader))
    }

    /// Learns from the log where the primaries are. Never returns.
    pub(super) async fn observe(&self) {
        let learning = async {
            loop {
                self.watcher
                    .news()
                    .await
                    .iter()
                    .for_each(|observed| self.learn(observed));
            }
        };
        let watching = async {
            let mut watched = BTreeMap::new();
            loop {
                let used = self.used();
                if used != watched {
                    self.watcher.watch(used.clone());
                    watched = used;
                }
                sleep(WATCH_PAUSE).await;
                tokio::select! {
                    () = self.added.notified() => {}
                    () = sleep(UNUSED_MAX / 4) => {}
                }
            }
        };
        tokio::join!(learning, watching);
    }

    /// Returns the streams to watch, without a replica here, and drops those without clients.
    fn used(&self) -> BTreeMap<StreamId, bool> {
        let (mut table, now) = (self.lock(), Instant::now());
        table.used.retain(|_, used| {
            if Arc::strong_count(&used.destination) > 1 {
                used.last = now;
            }
            now.duration_since(used.last) < UNUSED_MAX
        });
        table.used.keys().map(|stream| (*stream, false)).collect()
    }

    /// Returns the streams with clients.
    #[cfg(test)]
    pub(super) fn watched(&self) -> Vec<StreamId> {
        self.used().into_keys().collect()
    }

    fn learn(&self, observed: &Observed) {
        let primary = match observed.status.description.ownership {
            None => Primary::None,
            Some(owned) if owned.released => Primary::Released(owned.owner.node),
            Some(owned) => Primary::On(owned.owner.node),
        };
        if let Some(used) = self.lock().used.get(&observed.stream) {
            used.destination.update(|location| location.primary = primary);
        }
    }

    /// Locks the table. A panic can't leave it half changed.
    fn lock(&self) -> MutexGuard<'_, Table> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Table {
    /// Notes a primary that its route lacks. Returns whether waiting for another route is in vain.
    fn note_unknown(&mut self, primary: (StreamId, NodeId)) -> bool {
        let is_missed = self.updates != Updates::Arrive && !self.former.contains(&primary);
        if is_missed && std::mem::replace(&mut self.updates, Updates::Missed) == Updates::Paused {
            let (stream, node) = primary;
            warn!(%stream, %node, "a shard has moved while this node has no control plane: failing health checks");
        }
        is_missed
    }

    /// Moves the clients of a route to the shard that now serves its URL. They stay connected, because that shard has the same addresses.
    fn follow_resharding(&mut self, old: &RouteLayout) -> Option<()> {
        let by_port = old.port.and_then(|port| self.ports.get(&port));
        let new = self
            .routes
            .get(by_port.or_else(|| self.server_names.get(old.server_name.as_ref()?))?)?;
        if new.tenant != old.tenant || self.used.contains_key(&new.stream) {
            return None;
        }
        let used = self.used.remove(&old.stream)?;
        used.destination
            .update(|location| *location = Location::of(new, Primary::Unknown));
        self.used.insert(new.stream, used);
        Some(())
    }
}

impl Destination {
    fn update(&self, change: impl FnOnce(&mut Location)) {
        self.location.send_if_modified(|location| {
            let before = location.clone();
            change(location);
            *location != before
        });
    }

    /// Returns a receiver that is notified when the location changes.
    pub(super) fn location(&self) -> watch::Receiver<Location> {
        self.location.subscribe()
    }

    /// Asks the log again, because the known primary could not be reached.
    pub(super) fn doubt(&self) {
        let stream = self.location.borrow().stream;
        self.watcher.poll_within(stream, ASK_WITHIN);
    }
}

impl Location {
    fn of(route: &RouteLayout, primary: Primary) -> Self {
        Self {
            stream: route.stream,
            replicas: Some(route.replicas.as_slice().into()),
            any_replica: route.any_replica,
            sleeps: route.sleeps,
            has_reader: route.reader_port.is_some() || route.reader_name.is_some(),
            primary,
        }
    }

    /// Whether the stable address exists.
    pub(super) fn exists(&self) -> bool {
        self.replicas.is_some()
    }

    /// Whether the URL of a client exists.
    pub(super) fn exists_for(&self, is_reader: bool) -> bool {
        self.exists() && (self.has_reader || !is_reader)
    }

    /// Whether the log has answered.
    pub(super) fn is_observed(&self) -> bool {
        self.primary != Primary::Unknown
    }

    /// Returns the stream and its primary, if that is none of the replicas.
    fn unknown_primary(&self) -> Option<(StreamId, NodeId)> {
        let Primary::On(node) = self.primary else { return None };
        let is_unknown = self.replicas.as_ref()?.iter().all(|replica| replica.node != node);
        is_unknown.then_some((self.stream, node))
    }

    /// Whether the last primary has released the shard.
    pub(super) fn is_released(&self) -> bool {
        matches!(self.primary, Primary::Released(_))
    }

    /// Whether a connection to this node can stay.
    pub(super) fn may_be_on(&self, node: NodeId) -> bool {
        self.exists() && (self.any_replica || !matches!(self.primary, Primary::On(other) if other != node))
    }

    /// Whether a connection may stay on any node: the cluster can sleep, and its primary has not changed since `connected`.
    pub(super) fn may_sleep_unchanged_since(&self, connected: &Self) -> bool {
        self.exists() && self.sleeps && self.primary == connected.primary
    }

    /// Returns the replicas to try, in order. With `may_guess`, returns all of them if the primary is unknown, during a resharding, or if
    /// the cluster can sleep.
    pub(super) fn candidates(&self, may_guess: bool) -> Vec<ReplicaLayout> {
        let is_candidate = |replica: &&ReplicaLayout| match self.primary {
            _ if (self.any_replica || self.sleeps) && may_guess => true,
            Primary::Unknown => may_guess,
            Primary::None => false,
            Primary::Released(_) => self.sleeps,
            Primary::On(node) => replica.node == node,
        };
        let replicas = self.replicas.iter().flat_map(|replicas| replicas.iter());
        let mut candidates = Vec::from_iter(replicas.filter(is_candidate).cloned());
        candidates.sort_by_key(|replica| self.sleeps && self.primary != Primary::Released(replica.node));
        candidates
    }

    /// Returns all replicas, the last primary first.
    pub(super) fn all_replicas(&self) -> Vec<ReplicaLayout> {
        let mut replicas = self.replicas.as_deref().unwrap_or_default().to_vec();
        replicas.sort_by_key(
            |one| !matches!(self.primary, Primary::On(node) | Primary::Released(node) if node == one.node),
        );
        replicas
    }

    /// Returns the replicas to try for a client of the reader URL, in this order. Without an answer of the log, the preferred replica counts as
    /// the primary, if `may_guess`.
    pub(super) fn candidates_for_reader(&self, may_guess: bool, rotation: &Rotation) -> Vec<ReplicaLayout> {
        let replicas = self.replicas.as_deref().unwrap_or_default();
        let primary = match self.primary {
            Primary::On(node) | Primary::Released(node) => Some(node),
            Primary::Unknown | Primary::None => replicas.first().filter(|_| may_guess).map(|first| first.node),
        };
        primary.map_or_else(Vec::new, |primary| rotation.order(replicas, primary))
    }
}
