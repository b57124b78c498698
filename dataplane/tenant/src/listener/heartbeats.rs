//! Heartbeats of the data nodes that forward clients to a replica.
//! Guarantees that the clients behind a silent node are closed within 3 s, and that those behind a stopping node are sent away. The kernel
//! of a frozen process still answers, so TCP would notice nothing. A pause of the replica's own thread counts as one missed heartbeat.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::rc::{Rc, Weak};

use socket2::SockRef;
use tenure_types::NodeId;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::sleep;
use tracing::warn;

use crate::client::{Client, End};
use crate::forwarded::{ALIVE, ASKING, ForwarderId, HEARTBEAT_INTERVAL, MOVING, STOPPING};
use crate::messages::Reply;
use crate::replica::Replica;

/// Number of intervals without a heartbeat after which a node is silent.
const MISSED_MAX: u32 = 5;

/// Connection for heartbeats. The node shuts it down when the reply is dropped.
type Connection = (TcpStream, Reply<()>);

/// Nodes that have clients at one replica.
#[derive(Debug, Default)]
pub(super) struct Heartbeats(RefCell<BTreeMap<ForwarderId, Weak<Forwarder>>>);

/// Forwarding node. Watched until its last client has dropped this.
#[derive(Debug)]
pub(super) struct Forwarder {
    id: ForwarderId,
    node: NodeId,
    /// Number of intervals since its last heartbeat or new client.
    missed: Cell<u32>,
    is_stopping: Cell<bool>,
    /// Takes a new connection for heartbeats, which replaces the last one.
    connections: mpsc::Sender<Connection>,
}

impl Heartbeats {
    /// Notes a new client of a node, and watches the node unless that is done already.
    pub(super) fn watch(&self, replica: &Rc<Replica>, id: ForwarderId, node: NodeId) -> Rc<Forwarder> {
        if let Some(known) = self.find(id) {
            known.missed.set(0);
            return known;
        }
        let (connections, received) = mpsc::channel(1);
        let forwarder = Rc::new(Forwarder {
            id,
            node,
            missed: Cell::new(0),
            is_stopping: Cell::new(false),
            connections,
        });
        let mut all = self.0.borrow_mut();
        all.retain(|_, forwarder| forwarder.strong_count() > 0);
        all.insert(id, Rc::downgrade(&forwarder));
        tokio::task::spawn_local(listen(Rc::clone(replica), Rc::downgrade(&forwarder), received));
        forwarder
    }

    /// Reads the heartbeats of a node from this connection. Closes it if the node has no clients here.
    pub(super) fn connect(&self, id: ForwarderId, connection: Connection) {
        if let Some(forwarder) = self.find(id) {
            let _ = forwarder.connections.try_send(connection);
        }
    }

    fn find(&self, id: ForwarderId) -> Option<Rc<Forwarder>> {
        self.0.borrow().get(&id)?.upgrade()
    }
}

impl Forwarder {
    pub(super) fn is_stopping(&self) -> bool {
        self.is_stopping.get()
    }

    fn hear(&self, heartbeat: u8, replica: &Replica) {
        self.missed.set(0);
        let was_stopping = self.is_stopping.replace(heartbeat == STOPPING);
        if self.is_stopping() && !was_stopping {
            self.clients(replica)
                .for_each(|client| replica.frontend.send_away(&client));
        }
    }

    fn miss(&self, replica: &Replica) {
        self.missed.update(|missed| missed.saturating_add(1));
        if self.missed.get() < MISSED_MAX {
            return;
        }
        let open = self
            .clients(replica)
            .filter(|client| client.must_end() < Some(End::ForwarderSilent));
        let clients = open.map(|client| client.end(End::ForwarderSilent)).count() as u64;
        if clients > 0 {
            warn!(?replica, node = %self.node, clients, "closing the clients behind a silent data node");
            replica
                .tallies
                .clients_behind_silent_nodes
                .update(|count| count + clients);
        }
    }

    fn clients(&self, replica: &Replica) -> impl Iterator<Item = Rc<Client>> {
        let is_behind = |client: &Rc<Client>| client.via.get().is_some_and(|via| via.forwarder == self.id);
        replica.frontend.clients.list().into_iter().filter(is_behind)
    }
}

/// Counts the heartbeats of a node, and tells it when the replica sends its clients away. Ends with the node's last client.
async fn listen(replica: Rc<Replica>, forwarder: Weak<Forwarder>, mut connections: mpsc::Receiver<Connection>) {
    let (mut changes, mut connection) = (replica.frontend.planned_changes(), None);
    loop {
        let heartbeat = tokio::select! {
            biased;
            new = connections.recv() => {
                let Some(new) = new else { return };
                connection = Some(new);
                changes.mark_changed();
                continue;
            }
            Ok(()) = changes.changed() => {
                if let Some(connection) = connection.as_ref().filter(|_| changes.borrow().is_some()) {
                    send(connection, MOVING);
                }
                continue;
            }
            read = read(connection.as_mut()) => read.inspect_err(|_| connection = None).ok(),
            () = sleep(HEARTBEAT_INTERVAL) => None,
        };
        let Some(forwarder) = forwarder.upgrade() else { return };
        if let Some(connection) = connection.as_ref().filter(|_| heartbeat == Some(ASKING)) {
            send(connection, ALIVE);
        }
        match heartbeat {
            Some(heartbeat) => forwarder.hear(heartbeat, &replica),
            None => forwarder.miss(&replica),
        }
    }
}

/// Sends a byte, for which the buffer of the socket has space. `try_write` would drop it until the runtime has polled a new socket.
fn send((socket, _): &Connection, byte: u8) {
    let _ = SockRef::from(socket).send(&[byte]);
}

async fn read(connection: Option<&mut Connection>) -> io::Result<u8> {
    match connection {
        Some((socket, _)) => socket.read_u8().await,
        None => std::future::pending().await,
    }
}
