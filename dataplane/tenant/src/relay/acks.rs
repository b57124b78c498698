//! Links on which a primary asks the other replicas of its shard what they have applied, for WAIT, INFO and ROLE.
//! Guarantees that a shard has none before the first of these in its epoch, and that writes without WAIT cause at most one request a second.
//! A link has one request in flight, which serves all clients that wait. Leaves the counting to [`crate::frontend::Acks`].
//!
//! ```text
//!   PUBSUB RELAY secret applied losses records  ──▶
//!                                               ◀──  1 as soon as it has applied them, 0 after a second, -1 if it shows no data
//! ```
//!
//! -1 is also a promise to take no readers before it has them. So WAIT need not wait for the new copy of a move while that loads.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use futures::future::join_all;
use tenure_ownership::Ticket;
use tenure_resp::Value;
use tenure_types::Address;
use tokio::time::{Instant, sleep, timeout};
use tracing::warn;

use super::{Backoff, CONNECT_TIMEOUT, Link, LinkError, Peer, Untried, is_warning_due, keep_links, peers_in};
use crate::error_chain;
use crate::frontend::{Ack, Frontend, Offset};
use crate::replica::Replica;

/// Kind of the request.
pub(crate) const APPLIED: &[u8] = b"applied";

/// Interval between requests about writes that nobody waits for, as in Redis, and between the answers of a replica that is behind.
pub(crate) const ACK_INTERVAL: Duration = Duration::from_secs(1);

/// Time for which a replica is still asked after the layout has lost it. It answers reads until its clients have left.
const REMOVED_LINGER: Duration = Duration::from_secs(5);

/// Answer of a replica about an offset.
enum Answer {
    Applied,
    Behind,
    NoData,
}

/// Whether another replica of the shard shows its data, and is at most about a second behind. Opens links of its own.
pub(crate) async fn has_follower(replica: &Replica) -> bool {
    let follows = async |peer: Peer| {
        let asking = async {
            peer.connect(replica, replica.stream())
                .await?
                .ask(replica.offset())
                .await
        };
        matches!(timeout(CONNECT_TIMEOUT, asking).await, Ok(Ok(Answer::Applied)))
    };
    join_all(followers(replica).into_iter().map(follows))
        .await
        .contains(&true)
}

/// Returns the other replicas of the shard, without retired ones.
fn followers(replica: &Replica) -> BTreeSet<Peer> {
    peers_in(replica, replica.cluster().shard(replica.stream()).into_iter())
}

/// Keeps the links from the first request of an epoch to its end. Never returns.
pub(crate) async fn collect_acks(replica: &Replica) -> Infallible {
    let (mut requests, warned_at) = (replica.frontend.acks.requests(), Cell::new(None));
    loop {
        // The sender lives as long as the replica.
        let Some(first) = *requests.borrow_and_update() else {
            let _ = requests.changed().await;
            continue;
        };
        // Boxed, so that the task of every replica stays small.
        let links = Box::pin(keep_links(
            replica.topology().layout_changes(),
            &replica.frontend.links.distance,
            REMOVED_LINGER,
            || followers(replica),
            |peer, untried| peer.keep_asking(replica, &warned_at, untried),
            || replica.frontend.note_all_asked(),
        ));
        tokio::select! {
            // No link may report after its role has ended.
            biased;
            _ = requests.wait_for(|wanted| !wanted.is_some_and(|wanted| wanted.is_same_role(first))) => {}
            never = links => match never {},
        }
    }
}

impl Peer {
    /// Notes the acknowledgements of this peer, and connects again whenever the link breaks. Drops `untried` after the first attempt.
    async fn keep_asking(
        self,
        replica: &Replica,
        warned_at: &Cell<Option<Instant>>,
        mut untried: Untried,
    ) -> Infallible {
        let (address, mut backoff) = (&self.address, Backoff::default());
        let _listed = Listed(&replica.frontend, address);
        replica.frontend.note_ack(address, Ack::Behind);
        let mut note = |ack| {
            replica.frontend.note_ack(address, ack);
            drop(untried.take());
        };
        let mut layouts = replica.topology().layout_changes();
        loop {
            let began = Instant::now();
            let Err(error) = self.ask_on_new_link(replica, &mut note).await;
            note(Ack::Offline);
            if followers(replica).contains(&self) && is_warning_due(warned_at) {
                warn!(?replica, %address, error = error_chain(&error), "WAIT can't count another replica, retrying");
            }
            tokio::select! {
                () = backoff.pause(began) => {}
                // A removed replica may be back as the new copy of a move, and WAIT needs its answer.
                Ok(()) = layouts.changed() => backoff = Backoff::default(),
            }
        }
    }

    async fn ask_on_new_link(&self, replica: &Replica, mut note: impl FnMut(Ack)) -> Result<Infallible, LinkError> {
        let mut link = timeout(CONNECT_TIMEOUT, self.connect(replica, replica.stream())).await??;
        let (mut ack, mut backoff) = (Ack::Behind, Backoff::default());
        loop {
            // Read together, so the offset includes each turn up to the ticket.
            let (ticket, offset) = (replica.released(), replica.offset());
            replica.frontend.acks.note_asked(&self.address);
            // The same offset again: a replica that is always a second behind would never reach the newest one.
            let has_data = loop {
                match timeout(CONNECT_TIMEOUT, link.ask(offset)).await?? {
                    Answer::Applied => break true,
                    Answer::Behind => note(ack),
                    Answer::NoData => break false,
                }
            };
            ack = if has_data {
                replica.frontend.acks.note_confirmed(&self.address, offset);
                Ack::Applied(ticket)
            } else {
                Ack::Promised(ticket)
            };
            note(ack);
            tokio::select! {
                () = request_due(replica, ticket) => {}
                () = backoff.pause(Instant::now()), if !has_data => {}
                closed = link.next(|_| None::<Infallible>) => return closed,
            }
        }
    }
}

impl Link {
    async fn ask(&mut self, offset: Offset) -> Result<Answer, LinkError> {
        let [losses, records] = [offset.losses, offset.records].map(|number| number.to_string());
        self.send(&[APPLIED, losses.as_bytes(), records.as_bytes()]).await?;
        #[allow(clippy::wildcard_enum_match_arm, reason = "no other reply is an answer")]
        let answer = |reply: &Value| match reply {
            Value::Integer(1) => Some(Answer::Applied),
            Value::Integer(0) => Some(Answer::Behind),
            Value::Integer(-1) => Some(Answer::NoData),
            _ => None,
        };
        self.next(answer).await
    }
}

/// Resolves when turns after `applied` are released: at once if a client waits for one, otherwise at the end of an interval.
async fn request_due(replica: &Replica, applied: Ticket) {
    let mut requests = replica.frontend.acks.requests();
    tokio::select! {
        _ = requests.wait_for(|wanted| *wanted > Some(applied)) => {}
        () = sleep(ACK_INTERVAL) => {}
    }
    let mut changes = replica.signals.changes();
    while replica.released() <= applied {
        // The sender lives as long as the replica.
        let _ = changes.changed().await;
    }
}

/// Replica that can count until this is dropped.
struct Listed<'a>(&'a Frontend, &'a Address);

impl Drop for Listed<'_> {
    fn drop(&mut self) {
        self.0.forget_ack(self.1);
    }
}
