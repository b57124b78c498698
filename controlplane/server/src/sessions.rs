//! gRPC service for sessions of data nodes: reports up, the desired state down.
//! Guarantees that a node has the identity in its certificate, and that only the newest session of a node counts. A
//! node is sent its desired state once and then the changes of that, the engines of all nodes and the loads of its tenants on other nodes
//! when these change, and only the plugin modules in its desired state. Its lease on the users is renewed only while the database shows it
//! alive, so that no change of users is answered without it.
//! Reports are in SQL within a fraction of a second, where the reconcilers read them.

mod buffer;
mod module;
mod plugin_logs;
mod restarts;
mod usage;
pub(crate) mod users;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use prost::Message;
use tenure_control_model::{
    Change, Event, Expect, Node, NodePolicy, NodeReport, PortRange, Recalled, ReplicaSeen, Revision, Table, World,
    Write,
};
use tenure_control_store::StoreError;
use tenure_types::{Host, NodeId, NodeRole, StreamId, TenantLoad, Timeline, WallTime};
use tenure_wire::control_v1::{self as wire, down, up};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, MissedTickBehavior, interval_at};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};
use tracing::{debug, info, warn};

use self::buffer::SessionEntry;
pub(crate) use self::buffer::{ReportBuffer, store_reports};
pub(crate) use self::module::Transfers;
use self::plugin_logs::LogBudget;
use crate::convert::{self, Registration};
use crate::desired::{self, desired};
use crate::generated::nodes_server::Nodes;
use crate::node_port::Peer;
use crate::observed::is_recent;
use crate::service::Service;
use crate::shared::{Shared, Worlds};
use crate::text::data_node;

/// Timeout for the first message of a node.
const HELLO_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval between heartbeats. A node that hears nothing for a second sends a ping, and ends the session if that waits behind its report.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum number of attempts to register a node while its row changes concurrently.
const REGISTER_ATTEMPTS_MAX: u32 = 8;
/// Capacity of the queue of messages to a node. The next change is computed when there is space, so one is enough.
const DOWN_CAPACITY: usize = 1;

/// gRPC service for data nodes.
#[derive(Clone)]
pub(crate) struct Sessions {
    pub(crate) shared: Shared,
    pub(crate) buffer: Arc<ReportBuffer>,
    /// Newest state that was read from the database. `None` before the first read.
    pub(crate) world: Worlds,
    /// Engines of all nodes, which each node is sent. `None` before the first pass of the reconcilers.
    pub(crate) engines: watch::Receiver<Option<wire::Engines>>,
    pub(crate) transfers: Transfers,
    pub(crate) log_budget: Arc<LogBudget>,
    /// Process of each node whose session has ended, and the desired state that it was sent. Otherwise a control plane that is too slow to
    /// keep its sessions would have to send all states again and again.
    pub(crate) ended: Arc<Mutex<BTreeMap<NodeId, (u64, Sent)>>>,
    /// Service for changes of users. Not that of the REST API, so that no client can use up the rate with which it would be revoked.
    pub(crate) service: Arc<Service>,
}

#[tonic::async_trait]
impl Nodes for Sessions {
    type SessionStream = ReceiverStream<Result<wire::Down, Status>>;

    async fn session(&self, request: Request<Streaming<wire::Up>>) -> Result<Response<Self::SessionStream>, Status> {
        let peer = Peer::of(&request);
        let mut ups = request.into_inner();
        let hello = tokio::time::timeout(HELLO_TIMEOUT, ups.message()).await;
        let hello = match hello.map_err(|_| Status::deadline_exceeded("no Hello arrived in time"))?? {
            Some(wire::Up {
                message: Some(up::Message::Hello(hello)),
            }) => hello,
            _ => {
                return Err(Status::invalid_argument(
                    "the first message of a session must be a Hello",
                ));
            }
        };
        let expected = NodeRole::Data.node(NodeId::new(hello.node));
        if !peer.is(expected) {
            warn!(node = %expected, "a caller claims to be a data node that its certificate does not name");
            return Err(Status::permission_denied(format!(
                "the certificate does not name {expected}"
            )));
        }
        let generation = hello.generation;
        let registration =
            convert::registration(hello).map_err(|invalid| Status::invalid_argument(invalid.to_string()))?;
        self.register(&registration).await.map_err(|error| {
            warn!(node = %registration.node, error = crate::error_chain(&error), "a node could not be registered");
            match error {
                NotRegistered::Store(_) => Status::unavailable("the database of the control plane does not answer"),
                NotRegistered::PortsTaken { .. } | NotRegistered::PortForClients { .. } => {
                    Status::invalid_argument(error.to_string())
                }
            }
        })?;
        info!(node = %registration.node, process = format!("{:016x}", registration.process), "a session began");
        let (downs, stream) = mpsc::channel(DOWN_CAPACITY);
        let entry = self.buffer.begin(registration.node);
        let (this, node, process) = (self.clone(), registration.node, registration.process);
        tokio::spawn(async move {
            let ended = || this.ended.lock().unwrap_or_else(PoisonError::into_inner);
            let is_current = |(known, sent): &(u64, Sent)| *known == process && Some(sent.generation) == generation;
            let mut sent = SentState {
                newest: ended().remove(&node).filter(is_current).map(|(_, sent)| sent),
                takes_changes: generation.is_some(),
                ..SentState::default()
            };
            this.serve(entry, &mut sent, ups, downs).await;
            ended().extend(sent.newest.map(|sent| (node, (process, sent))));
        });
        Ok(Response::new(ReceiverStream::new(stream)))
    }

    type ModuleStream = ReceiverStream<Result<wire::ModulePart, Status>>;

    async fn module(&self, request: Request<wire::ModuleRequest>) -> Result<Response<Self::ModuleStream>, Status> {
        let peer = Peer::of(&request);
        let world = self.world.borrow().clone();
        let plugin = world.and_then(|world| module::authorized_plugin(&world, &peer, &request.get_ref().sha256));
        let plugin =
            plugin.ok_or_else(|| Status::not_found("the desired state of this node has no plugin with this hash"))?;
        let stream = self.transfers.start(&self.shared, plugin).await?;
        Ok(Response::new(stream))
    }

    async fn change_users(&self, request: Request<wire::UserChange>) -> Result<Response<wire::UserChanged>, Status> {
        let peer = Peer::of(&request);
        let is_caller = |node| peer.is(NodeRole::Data.node(node));
        let changed = users::change(&self.service, is_caller, request.into_inner()).await;
        changed.map(Response::new)
    }

    async fn report_usage(&self, request: Request<wire::UsageReport>) -> Result<Response<wire::UsageStored>, Status> {
        check_caller(&request, request.get_ref().node)?;
        self.store(usage::change(&request.get_ref().totals)?).await?;
        Ok(Response::new(wire::UsageStored {}))
    }

    async fn report_plugin_logs(
        &self,
        request: Request<wire::PluginLogs>,
    ) -> Result<Response<wire::PluginLogsStored>, Status> {
        check_caller(&request, request.get_ref().node)?;
        let world = self.world.borrow().clone();
        let world = world.ok_or_else(|| Status::unavailable("the control plane is starting"))?;
        let _turn = self.log_budget.turn().await?;
        self.store(plugin_logs::change(&world, request.into_inner())).await?;
        Ok(Response::new(wire::PluginLogsStored {}))
    }

    async fn report_restarts(
        &self,
        request: Request<wire::Restarts>,
    ) -> Result<Response<wire::RestartsStored>, Status> {
        check_caller(&request, request.get_ref().node)?;
        let world = self.world.borrow().clone();
        let world = world.ok_or_else(|| Status::unavailable("the control plane is starting"))?;
        self.store(restarts::change(&world, self.shared.now(), request.into_inner()))
            .await?;
        Ok(Response::new(wire::RestartsStored {}))
    }

    async fn report_traffic(&self, request: Request<wire::Traffic>) -> Result<Response<wire::TrafficReceived>, Status> {
        check_caller(&request, request.get_ref().node)?;
        self.shared.history.receive(self.shared.now(), request.into_inner());
        Ok(Response::new(wire::TrafficReceived {}))
    }
}

/// Checks that the certificate of the caller names this data node.
fn check_caller<T>(request: &Request<T>, node: u64) -> Result<(), Status> {
    let node = NodeRole::Data.node(NodeId::new(node));
    let denied = || Status::permission_denied(format!("the certificate does not name {node}"));
    Peer::of(request).is(node).then_some(()).ok_or_else(denied)
}

/// Reason why a node was not registered.
#[derive(Debug, thiserror::Error)]
enum NotRegistered {
    /// The database does not answer.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// Another live node on the same host offers the same ports: two replicas could get the same port.
    #[error("{by} offers some of the same ports on {host}: give each data node on a host its own ports")]
    PortsTaken {
        /// Node that registered first.
        by: NodeId,
        /// Address of both nodes.
        host: Host,
    },
    /// The node offers a port for its replicas on which it has to accept clients of any cluster.
    #[error(
        "port {port} of the node is for clients, because a cluster has it or [clients] in the configuration of the control plane: give \
         the node other ports"
    )]
    PortForClients {
        /// Lowest such port.
        port: u16,
    },
}

fn share_a_port(one: &Node, other: &Node) -> bool {
    let overlaps = |a: &PortRange| other.ports.iter().any(|b| a.first_common(b).is_some());
    one.host == other.host && one.ports.iter().any(overlaps)
}

impl Sessions {
    async fn store(&self, change: Change) -> Result<(), Status> {
        let stored = self.shared.store.apply(change).await.map(drop);
        stored.map_err(|_| Status::unavailable("the database of the control plane does not answer"))
    }

    /// Stores the properties of a node.
    async fn register(&self, registration: &Registration) -> Result<(), NotRegistered> {
        for _ in 1..REGISTER_ATTEMPTS_MAX {
            match self.try_to_register(registration).await {
                Err(NotRegistered::Store(StoreError::Conflict { .. })) => {}
                outcome => return outcome,
            }
        }
        self.try_to_register(registration).await
    }

    async fn try_to_register(&self, registration: &Registration) -> Result<(), NotRegistered> {
        let world = self.shared.store.world().await?;
        let known = world.node(registration.node);
        let now = self.shared.now();
        let node = Node {
            id: registration.node,
            zone: registration.zone.clone(),
            host: registration.host.clone(),
            ports: registration.ports.clone(),
            memory_bytes: registration.memory_bytes,
            policy: known.map_or(NodePolicy::Active, |known| known.policy),
            process: registration.process,
            version: registration.version.clone(),
            engine_version: registration.engine_version,
            metrics: registration.metrics,
            registered_at: known.map_or(now, |known| known.registered_at),
            // Only a report shows that the node is alive: older reports may be from a previous process.
            seen_at: known.map_or(now, |known| known.seen_at),
            revision: Revision::FIRST,
        };
        if let Some(port) = self.shared.options.clients.first_of(&node.ports, &world) {
            return Err(NotRegistered::PortForClients { port });
        }
        // One that is silent may have left its address to this one. So may one that this one has replaced since a backup.
        let is_alive =
            |other: &Node| is_recent(other.seen_at, now, self.shared.options.node_lease) && world.recovery.is_none();
        let mut others = world
            .nodes
            .iter()
            .filter(|other| other.id != node.id && is_alive(other));
        if let Some(other) = others.find(|other| share_a_port(other, &node)) {
            return Err(NotRegistered::PortsTaken {
                by: other.id,
                host: node.host,
            });
        }
        let expect = known.map_or(Expect::Absent, |known| Expect::Revision(known.revision));
        let mut change = Change::default();
        // Not refused, because its replicas may be the only ones. Machines may have swapped their addresses.
        if let Some(port) = world.foreign_port_at(node.id, &node.host) {
            let message = format!(
                "{} has a replica at {}, where another tenant had one: old clients of that tenant can reach it. Give the node \
                 an address that no data node has had",
                data_node(node.id),
                node.host.at(port)
            );
            warn!(node = %node.id, port, "a node has come back at an address of another tenant");
            let event = self
                .shared
                .view_of(world.clone(), Duration::ZERO)
                .event("address-reused", None, message);
            change = change.with(Write::AddEvent(Event {
                node: Some(node.id),
                ..event
            }));
        }
        self.shared
            .store
            .apply(change.with(Write::PutNode(node, expect)))
            .await?;
        self.shared.wake.notify_one();
        Ok(())
    }

    async fn serve(
        &self,
        mut entry: SessionEntry,
        sent: &mut SentState,
        mut ups: Streaming<wire::Up>,
        downs: mpsc::Sender<Result<wire::Down, Status>>,
    ) {
        let node = entry.node();
        let _counted = self.shared.metrics.track_session();
        // The first world may be from before the registration.
        let (mut has_existed, mut replicas) = (false, Table::default());
        // Last report of the node in the world whose desired state was sent. `None` if that world may lack changes of users.
        let mut seen_at = None;
        let mut world = self.world.clone();
        let mut engines = self.engines.clone();
        let mut heartbeats = interval_at(Instant::now() + HEARTBEAT_INTERVAL, HEARTBEAT_INTERVAL);
        heartbeats.set_missed_tick_behavior(MissedTickBehavior::Delay);
        // Messages that wait for the connection. Reports are read meanwhile, or the node would seem to be silent.
        let mut unsent = VecDeque::new();
        // The current values are sent, too.
        world.mark_changed();
        engines.mark_changed();
        loop {
            tokio::select! {
                () = entry.superseded() => {
                    info!(%node, "a newer session replaced this one, or its reports cannot be stored");
                    return;
                }
                permit = downs.reserve(), if !unsent.is_empty() => {
                    let Ok(permit) = permit else { return };
                    permit.send(Ok(wire::Down { message: unsent.pop_front() }));
                }
                _ = heartbeats.tick(), if unsent.is_empty() => drop(downs.try_send(Ok(wire::Down { message: None }))),
                message = ups.message() => match message {
                    Ok(Some(wire::Up { message: Some(up::Message::Report(report)) })) => {
                        let timeline = Timeline::of(report.generation);
                        if report.sent_at > 0 && unsent.is_empty() && self.renews_lease(seen_at) {
                            unsent.push_back(down::Message::UsersLease(report.sent_at));
                        }
                        if let Err(invalid) = self.receive(&entry, sent, &mut replicas, report) {
                            // The next one might build on it.
                            warn!(%node, %invalid, "a report is invalid, ending the session");
                            return;
                        }
                        if world.borrow().as_ref().is_some_and(|world| world.timeline() < timeline) {
                            warn!(%node, %timeline, "the node knows a later timeline, and has to find its control plane");
                            return;
                        }
                    }
                    Ok(Some(wire::Up { message: Some(up::Message::Stored(desired)) })) => {
                        if let Err(error) = self.recall(node, &desired).await {
                            warn!(%node, error = crate::error_chain(&error), "a node's state could not be stored");
                            return;
                        }
                    }
                    Ok(Some(_)) => warn!(%node, "an unexpected message in a session was ignored"),
                    Ok(None) => {
                        info!(%node, "a session ended");
                        return;
                    }
                    Err(status) => {
                        info!(%node, %status, "a session failed");
                        return;
                    }
                },
                changed = world.changed(), if unsent.is_empty() => {
                    if changed.is_err() {
                        return;
                    }
                    let newest = world.borrow_and_update().clone();
                    let exists = newest.as_ref().is_some_and(|newest| newest.node(node).is_some());
                    if std::mem::replace(&mut has_existed, exists) && !exists {
                        info!(%node, "the node was removed");
                        return;
                    }
                    let Some(newest) = newest else { continue };
                    let is_current = newest.recovery.is_none() && !newest.is_behind();
                    seen_at = newest.node(node).filter(|_| is_current).map(|node| node.seen_at);
                    let is_alive = |report: &NodeReport| is_recent(report.at, self.shared.now(), self.shared.options.node_lease);
                    let messages = [sent.next(&newest, node), sent.loads(&newest, node, is_alive)];
                    unsent.extend(messages.into_iter().flatten());
                }
                changed = engines.changed(), if unsent.is_empty() => {
                    if changed.is_err() {
                        return;
                    }
                    unsent.extend(engines.borrow_and_update().clone().map(down::Message::Engines));
                }
            }
        }
    }

    /// Whether a node that the database has seen then gets a lease on its users.
    fn renews_lease(&self, seen_at: Option<WallTime>) -> bool {
        let is_alive = seen_at.is_some_and(|at| is_recent(at, self.shared.now(), self.shared.options.node_lease));
        is_alive && !self.shared.awaits_bulletin.load(Ordering::Relaxed)
    }

    async fn recall(&self, node: NodeId, desired: &wire::Desired) -> Result<(), StoreError> {
        let desired = desired.encode_to_vec().into();
        self.shared
            .store
            .apply(Write::PutRecalled(Recalled { node, desired }).into())
            .await?;
        self.shared.wake.notify_one();
        Ok(())
    }

    /// Passes a report on. `replicas`: those that the node has reported in this session.
    fn receive(
        &self,
        entry: &SessionEntry,
        sent: &SentState,
        replicas: &mut Table<ReplicaSeen>,
        report: wire::Report,
    ) -> Result<(), convert::InvalidField> {
        let removed = BTreeSet::from_iter(report.removed.iter().copied().map(StreamId::from_bits));
        let is_partial = report.is_partial;
        let mut report = convert::report(entry.node(), self.shared.now(), report)?;
        report.replicas.sort_by_key(|seen| seen.stream);
        if is_partial {
            report.complete(replicas, &removed);
        }
        replicas.clone_from(&report.replicas);
        report.generation = sent.effective_generation(report.generation);
        report.applied_generation = sent.effective_generation(report.applied_generation);
        entry.receive(report);
        Ok(())
    }
}

/// Newest desired state that a node was sent.
#[derive(Debug)]
pub(crate) struct Sent {
    generation: u64,
    /// Newest world in which it is still the desired state.
    world: World,
}

/// State that a session has sent to its node.
#[derive(Debug, Default)]
struct SentState {
    newest: Option<Sent>,
    /// False if the node is of an earlier build.
    takes_changes: bool,
    /// Whether the node was asked for the state that it has stored.
    has_recalled: bool,
    /// Newest loads that were sent.
    loads: Vec<wire::TenantLoad>,
}

impl SentState {
    /// Returns the loads that the node's tenants have on other live nodes, if they differ from those that were sent.
    fn loads(&mut self, world: &World, node: NodeId, is_alive: impl Fn(&NodeReport) -> bool) -> Option<down::Message> {
        let own = world.last_report(node)?;
        let others = world
            .reports
            .iter()
            .filter(|other| other.node != node && is_alive(other));
        let loads = others.flat_map(|other| own.loads.iter().filter_map(|load| other.load(load.tenant)));
        let is_used = |load: &&TenantLoad| {
            load.connections
                .max(load.requests_per_second)
                .max(load.log_bytes_per_second)
                > 0
        };
        let loads = Vec::from_iter(loads.filter(is_used).map(convert::wire_load));
        let is_new = std::mem::replace(&mut self.loads, loads.clone()) != loads;
        is_new.then_some(down::Message::Loads(wire::Loads { loads }))
    }

    /// Returns the next message. During a recovery that is never a desired state: it might lack what the node hosts.
    fn next(&mut self, world: &World, node: NodeId) -> Option<down::Message> {
        if world.recovery.is_some() {
            let is_first = !std::mem::replace(&mut self.has_recalled, true);
            return is_first.then_some(down::Message::Recall(wire::Recall {}));
        }
        let (message, generation) = (self.update(world, node)?, world.generation);
        debug!(%node, generation, "sent a node its new desired state");
        Some(message)
    }

    /// Returns the desired state the first time, and afterwards its change if there is one.
    fn update(&mut self, world: &World, node: NodeId) -> Option<down::Message> {
        let change = match &mut self.newest {
            Some(sent) if sent.world.generation == world.generation => return None,
            Some(sent) => Some(wire::DesiredChange {
                after: sent.generation,
                ..desired::change(&std::mem::replace(&mut sent.world, world.clone()), world, node)?
            }),
            None => None,
        };
        self.newest = Some(Sent {
            generation: world.generation,
            world: world.clone(),
        });
        let change = change.filter(|_| self.takes_changes);
        Some(change.map_or_else(|| down::Message::Desired(desired(world, node)), down::Message::Change))
    }

    /// Returns the generation that a node has which reports `generation`: generations without a change for the node are not sent.
    fn effective_generation(&self, generation: u64) -> u64 {
        match &self.newest {
            Some(sent) if sent.generation == generation => sent.world.generation,
            _ => generation,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{SHOP, TestDatabase, world};

    #[test]
    fn a_node_is_sent_its_desired_state_once_and_then_only_what_changes() {
        let (mut world, node) = (world(), NodeId::new(1));
        let mut sent = SentState {
            takes_changes: true,
            ..SentState::default()
        };
        assert_eq!(
            sent.update(&world, node),
            Some(down::Message::Desired(desired(&world, node)))
        );
        // The two generations, and the numbers of changed clusters, changed routes, removed clusters and removed routes.
        let mut next = |change: fn(&mut World)| {
            change(&mut world);
            world.generation += 1;
            let down::Message::Change(change) = sent.update(&world, node)? else {
                panic!("it is the whole state");
            };
            let new = change.desired.unwrap();
            let changed = [new.clusters.len(), new.gateway.unwrap().routes.len()];
            let removed = [change.removed_clusters.len(), change.removed_routes.len()];
            Some((change.after, new.generation, changed, removed))
        };
        assert_eq!(next(|world| world.clusters[SHOP].is_protected = true), None);
        let larger = next(|world| world.clusters[SHOP].spec.memory_bytes += 1);
        assert_eq!(larger, Some((7, 9, [1, 0], [0, 0])));
        let other_node = next(|world| world.gateway.nodes.push(crate::testing::gateway_node(4)));
        assert_eq!(other_node, Some((9, 10, [0, 0], [0, 0])));
        let other_port = next(|world| world.clusters[SHOP].port = Some(1));
        assert_eq!(other_port, Some((10, 11, [0, 1], [0, 0])));
        assert_eq!(next(|world| world.clusters.clear()), Some((11, 12, [0, 0], [1, 1])));
    }

    #[test]
    fn a_node_of_an_earlier_build_is_sent_whole_states() {
        let (mut sent, mut world, node) = (SentState::default(), world(), NodeId::new(1));
        sent.update(&world, node);
        (world.generation, world.clusters[SHOP].seed) = (8, 1);
        assert_eq!(
            sent.update(&world, node),
            Some(down::Message::Desired(desired(&world, node)))
        );
    }

    #[test]
    fn a_node_also_has_the_generations_without_a_change_for_it() {
        let (mut sent, mut world, node) = (SentState::default(), world(), NodeId::new(1));
        sent.update(&world, node);
        assert_eq!(sent.effective_generation(7), 7);
        world.generation = 9;
        sent.update(&world, node);
        assert_eq!(sent.effective_generation(7), 9);
        assert_eq!(sent.effective_generation(6), 6, "it has not applied the new state yet");
        world.clusters[SHOP].spec.memory_bytes += 1;
        world.generation = 10;
        sent.update(&world, node);
        assert_eq!(sent.effective_generation(7), 7, "there is a newer state for it");
    }

    #[test]
    fn a_node_is_sent_the_loads_of_its_own_tenants_on_other_live_nodes_when_they_change() {
        let (mut sent, mut world, node) = (SentState::default(), world(), NodeId::new(1));
        let load = |tenant, connections| TenantLoad {
            tenant,
            connections,
            requests_per_second: 0,
            log_bytes_per_second: 0,
        };
        world.reports[0].loads = vec![load(1, 5), load(3, 0)].into();
        world.reports[1].loads = vec![load(1, 7), load(2, 9), load(3, 0)].into();
        let message = |loads| Some(down::Message::Loads(wire::Loads { loads }));
        assert_eq!(
            sent.loads(&world, node, |_| true),
            message(vec![convert::wire_load(&load(1, 7))])
        );
        assert_eq!(sent.loads(&world, node, |_| true), None);
        assert_eq!(sent.loads(&world, node, |_| false), message(Vec::new()));
    }

    fn sessions(database: &TestDatabase) -> Sessions {
        Sessions {
            shared: database.shared.clone(),
            buffer: Arc::default(),
            world: watch::channel(None).1,
            engines: watch::channel(None).1,
            transfers: Transfers::default(),
            log_budget: Arc::default(),
            service: Service::new(database.shared.clone()),
            ended: Arc::default(),
        }
    }

    #[tokio::test]
    async fn a_lease_on_users_is_renewed_only_for_a_live_node_and_by_a_database_that_is_no_older_copy() {
        let database = TestDatabase::new(&world()).await;
        let (sessions, shared) = (sessions(&database), &database.shared);
        let seen_at = Some(shared.now());
        for awaits_bulletin in [true, false] {
            shared.awaits_bulletin.store(awaits_bulletin, Ordering::Relaxed);
            assert_eq!(sessions.renews_lease(seen_at), !awaits_bulletin);
        }
        database.clock.advance(2 * shared.options.node_lease);
        assert!(!sessions.renews_lease(seen_at));
    }

    #[tokio::test]
    async fn a_node_cannot_offer_a_port_for_clients_or_one_of_a_live_node() {
        let database = TestDatabase::new(&world()).await;
        let sessions = sessions(&database);
        let register = |first, last| {
            let registration = Registration {
                node: NodeId::new(4),
                process: 1,
                version: "0.1.0".to_owned(),
                engine_version: 1,
                zone: "a".to_owned(),
                host: "127.0.0.1".parse().unwrap(),
                ports: vec![PortRange { first, last }],
                memory_bytes: 1,
                metrics: None,
            };
            let sessions = sessions.clone();
            async move { sessions.register(&registration).await }
        };
        let refused = register(19_990, 20_005).await.unwrap_err().to_string();
        assert!(
            refused.starts_with("port 20000 of the node is for clients"),
            "{refused}"
        );
        register(19_990, 19_999).await.unwrap();
        let refused = register(7100, 7115).await.unwrap_err().to_string();
        assert!(refused.starts_with("node-1 offers some of the same ports"), "{refused}");
        // Nodes may have swapped their addresses.
        database.clock.advance(2 * database.shared.options.node_lease);
        register(7100, 7115).await.unwrap();
    }

    #[test]
    fn two_nodes_on_one_host_cannot_offer_the_same_port() {
        let nodes = world().nodes;
        let with = |first, last| Node {
            ports: vec![PortRange { first, last }],
            ..nodes[1].clone()
        };
        // Node 1 offers 7100 to 7115.
        for (first, last, shared) in [
            (7000, 7099, false),
            (7116, 7200, false),
            (7115, 7116, true),
            (7000, 7100, true),
        ] {
            assert_eq!(share_a_port(&nodes[0], &with(first, last)), shared, "{first}-{last}");
        }
        let elsewhere = Node {
            host: "127.0.0.2".parse().unwrap(),
            ..nodes[0].clone()
        };
        assert!(!share_a_port(&nodes[0], &elsewhere));
    }
}
