//! State of a replica's links to the other replicas of its cluster, which it has only while it has subscribers.
//! The first subscriber waits for them, so that it misses no message that is published after its confirmation. Leaves the connections to
//! `relay`.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use tokio::sync::Notify;

use super::distance::Distance;
use crate::client::Client;

/// State of the links of a replica.
#[derive(Debug, Default)]
pub(crate) struct Links {
    state: Cell<State>,
    /// Notified when a client wants to subscribe while there are no links.
    wanted: Notify,
    /// Clients that wait for the links, by ID.
    waiting: RefCell<BTreeMap<u64, Rc<Client>>>,
    /// Number of replicas whose messages don't arrive here, although there are subscribers.
    pub(crate) broken: Cell<usize>,
    pub(crate) distance: Distance,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum State {
    /// There are no links. Followed by `Opening` when a client wants to subscribe.
    Closed,
    /// Links are being opened, and clients wait. Followed by `Open` when all were tried, or after a timeout.
    Opening,
    /// Nobody waits. Broken links are retried. Followed by `Closed` when there are no subscribers. The initial state, because some
    /// tests run no relay.
    #[default]
    Open,
}

impl Links {
    /// Requests the links for a client that is about to subscribe. Returns whether they are open. If not, the client is woken when they are.
    pub(crate) fn request(&self, client: &Rc<Client>) -> bool {
        match self.state.get() {
            State::Open => return true,
            State::Closed => self.wanted.notify_one(),
            State::Opening => {}
        }
        self.state.set(State::Opening);
        self.waiting.borrow_mut().insert(client.id, Rc::clone(client));
        false
    }

    /// Notes that there are no links. Returns a future that resolves when they are requested.
    pub(crate) fn close(&self) -> impl Future<Output = ()> {
        self.state.set(State::Closed);
        self.wanted.notified()
    }

    /// Lets the waiting clients continue.
    pub(crate) fn open(&self) {
        self.state.set(State::Open);
        self.waiting.take().values().for_each(|client| client.wake());
    }
}
