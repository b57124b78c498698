//! Connection before its login. Guarantees that it takes nothing from the tenant: it has a seat in the node's lobby, and a limit of bytes.
//! However many there are, they delay the tenant's clients like a few connections, because they take turns.
//! At the login it becomes one of the tenant's connections, if there is room. Leaves the deadline of the login to the worker.

use std::sync::Arc;
use std::task::{Context, Poll};

use tenure_lobby::Seat;
use tokio::task::yield_now;
use tokio_util::sync::PollSemaphore;

use super::Connection;
use crate::client::{Client, End, LOGIN_BYTES_MAX, LOGIN_REPLY_BYTES_MAX};
use crate::layout::limit;
use crate::output::{Output, Timed};
use crate::replica::Replica;

/// Reply to a client that exceeds the limit of connections.
pub(crate) const TOO_MANY_CLIENTS: &str = "ERR max number of clients reached";

/// State of a connection until its login.
#[derive(Debug)]
pub(super) struct Stranger {
    /// Seat in the node's lobby.
    seat: Seat,
    turns: PollSemaphore,
}

impl Stranger {
    pub(super) fn new(seat: Seat, replica: &Replica) -> Self {
        let turns = PollSemaphore::new(Arc::clone(&replica.services.budget.stranger_turns));
        Self { seat, turns }
    }
}

/// Whether one more client may log in. If not, the client gets an error, and the caller closes it.
pub(super) fn has_room(replica: &Replica, output: &mut Output) -> bool {
    if replica
        .frontend
        .clients
        .has_room(limit(replica.cluster().spec.connections_max))
    {
        return true;
    }
    refuse(replica, output, TOO_MANY_CLIENTS);
    false
}

/// Makes a client that has just logged in one of the tenant's. Returns false at the tenant's quota: an error then replaces the output from
/// `reply` on, and the caller closes the client. Not checked before the login, because strangers must not learn the quota.
pub(super) fn admit(replica: &Replica, client: &Client, output: &mut Output, reply: usize) -> bool {
    let quotas = &replica.services.budget.quotas;
    replica.services.node.note_login();
    (replica.services.budget.handshakes).note_login(client.address.ip().into());
    // Links of other replicas have no user.
    let counted = client.has_user().then(|| quotas.connect(replica.has_recent_change()));
    match counted.transpose() {
        Ok(counted) => replica.frontend.clients.admit(client, counted),
        Err(reached) => {
            output.bytes().truncate(reply);
            refuse(replica, output, &format!("{TOO_MANY_CLIENTS}: {reached}"));
        }
    }
    client.is_admitted()
}

fn refuse(replica: &Replica, output: &mut Output, error: &str) {
    replica.counters.connections_refused.update(|count| count + 1);
    let now = replica.clock().boot();
    output.bytes().put_error(error.as_bytes());
    output.end_reply(None, now, Timed::one(now, false));
}

impl<S> Connection<S> {
    /// Pending until a client that has not logged in may run. One that is ended doesn't wait, because the lobby no longer counts it.
    pub(super) fn poll_stranger_turn(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let Some(stranger) = &mut self.stranger else {
            return Poll::Ready(());
        };
        if let Poll::Ready(turn) = stranger.turns.poll_acquire(cx) {
            // The next stranger gets the turn after the runtime has looked at the sockets.
            tokio::spawn(async move {
                yield_now().await;
                drop(turn);
            });
            return Poll::Ready(());
        }
        self.watch_login(cx);
        match self.client.must_end() > Some(End::SentAway) {
            true => Poll::Ready(()),
            false => Poll::Pending,
        }
    }

    /// Frees the seat of a client that has logged in. Ends any other that was evicted, or has used up its bytes.
    pub(super) fn watch_login(&mut self, cx: &mut Context<'_>) {
        let Some(stranger) = &self.stranger else {
            return;
        };
        let client = &self.client;
        let reply_bytes = client.output_bytes.get() + self.output.len() as u64;
        let is_used_up = client.input_bytes.get() > LOGIN_BYTES_MAX || reply_bytes > LOGIN_REPLY_BYTES_MAX;
        if client.is_admitted() {
            self.stranger = None;
        } else if is_used_up || stranger.seat.poll_evicted(cx).is_ready() {
            client.end(End::NoLogin);
        }
    }
}
