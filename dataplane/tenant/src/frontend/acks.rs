//! Acknowledgements of replicas, for WAIT: the newest turn of the primary that each of them has applied.
//! Guarantees that a replica counts only while its link is open, and that nothing is kept from one role to the next. Leaves to
//! `relay/acks.rs` to ask the replicas, which begins with the first WAIT, INFO or ROLE of an epoch.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use tenure_ownership::Ticket;
use tenure_types::Address;
use tokio::sync::watch;
use tokio::time::Instant;

use super::{Awaited, Frontend};

/// Acknowledgements that a primary has from the other replicas of its shard.
#[derive(Debug, Default)]
pub(crate) struct Acks {
    /// Replicas to which links are kept.
    replicas: RefCell<BTreeMap<Address, Ack>>,
    /// Progress of the same replicas, for INFO and ROLE.
    progress: RefCell<BTreeMap<Address, Progress>>,
    /// Whether each link was tried once, or has had its time for that.
    is_complete: Cell<bool>,
    /// Newest ticket that a WAIT has asked about. `None`: nobody has asked in this role, so there are no links.
    wanted: watch::Sender<Option<Ticket>>,
    /// Newest offset about which this replica was asked while it showed no data. A WAIT for it may have ended since.
    pub(crate) promised: Cell<Offset>,
}

/// State of another replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ack {
    /// The replica doesn't answer.
    Offline,
    /// The replica shows no data, and takes no readers before it has applied the turns up to this ticket.
    Promised(Ticket),
    /// The replica may show data, and has confirmed nothing on this link yet.
    Behind,
    /// The replica has applied the turns up to this ticket, and all earlier epochs.
    Applied(Ticket),
}

/// Position of another replica, as far as it has confirmed it.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Progress {
    pub(crate) applied: Offset,
    /// Time of the oldest question that it has not confirmed.
    pub(crate) behind_since: Option<Instant>,
}

/// Position in a stream that replicas can compare. A later one includes all that the log still has of an earlier one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(crate) struct Offset {
    /// Number of times that the log has permanently lost records. It uses their positions again.
    pub(crate) losses: u64,
    pub(crate) records: u64,
}

impl Acks {
    /// Whether WAIT is known not to count this replica.
    pub(crate) fn is_offline(&self, replica: &Address) -> bool {
        matches!(
            self.replicas.borrow().get(replica),
            Some(Ack::Offline | Ack::Promised(_))
        )
    }

    pub(crate) fn progress(&self, replica: &Address) -> Progress {
        self.progress.borrow().get(replica).copied().unwrap_or_default()
    }

    /// Notes that a replica is asked about an offset.
    pub(crate) fn note_asked(&self, replica: &Address) {
        let mut progress = self.progress.borrow_mut();
        progress
            .entry(replica.clone())
            .or_default()
            .behind_since
            .get_or_insert_with(Instant::now);
    }

    /// Notes that a replica has confirmed an offset.
    pub(crate) fn note_confirmed(&self, replica: &Address, applied: Offset) {
        if let Some(progress) = self.progress.borrow_mut().get_mut(replica) {
            (progress.applied, progress.behind_since) = (applied, None);
        }
    }

    /// Has the replicas asked about a ticket as soon as it is released.
    pub(crate) fn request(&self, ticket: Ticket) {
        if *self.wanted.borrow() < Some(ticket) {
            self.wanted.send_replace(Some(ticket));
        }
    }

    /// Returns a receiver of the newest requested ticket. That belongs to the current role, and is `None` at the start of each.
    pub(crate) fn requests(&self) -> watch::Receiver<Option<Ticket>> {
        self.wanted.subscribe()
    }

    /// Forgets all replicas, and has their links closed.
    pub(super) fn reset(&self) {
        self.replicas.take();
        self.progress.take();
        self.is_complete.set(false);
        self.wanted.send_replace(None);
    }
}

impl Frontend {
    /// Returns the number of replicas that have applied the turns up to a ticket.
    ///
    /// A move adds a replica that the tenant hasn't asked for. That doesn't make up for one that may be behind: programs take the number
    /// that they have configured to mean all.
    pub(crate) fn count_acks(&self, ticket: Ticket) -> i64 {
        let (layout, mut applied, mut behind) = (self.topology.layout(), 0, 0);
        let is_member = |address: &Address| {
            layout
                .live_shards()
                .flat_map(|shard| &shard.replicas)
                .any(|member| member.address == *address)
        };
        for (address, ack) in &*self.acks.replicas.borrow() {
            match *ack {
                Ack::Applied(newest) if newest >= ticket => applied += 1,
                Ack::Promised(newest) if newest >= ticket => {}
                Ack::Offline if !is_member(address) => {}
                Ack::Applied(_) | Ack::Promised(_) | Ack::Behind | Ack::Offline => behind += 1,
            }
        }
        match behind {
            0 => applied,
            _ => (i64::from(layout.spec.replicas) - behind).clamp(0, applied),
        }
    }

    /// Returns that number if it ends a wait for `needed` replicas. `WAIT 0` only asks for the number, and so waits until it is known.
    pub(crate) fn enough_acks(&self, ticket: Ticket, needed: i64) -> Option<i64> {
        Some(self.count_acks(ticket)).filter(|count| *count >= needed && (needed > 0 || self.acks.is_complete.get()))
    }

    /// Forgets a replica whose link is no longer kept.
    pub(crate) fn forget_ack(&self, replica: &Address) {
        self.acks.replicas.borrow_mut().remove(replica);
        self.acks.progress.borrow_mut().remove(replica);
        self.answer_waits();
    }

    /// Notes the state of another replica, and answers the clients that have waited for it.
    pub(crate) fn note_ack(&self, replica: &Address, ack: Ack) {
        self.acks.replicas.borrow_mut().insert(replica.clone(), ack);
        self.answer_waits();
    }

    /// Notes that each replica was asked once.
    pub(crate) fn note_all_asked(&self) {
        self.acks.is_complete.set(true);
        self.answer_waits();
    }

    fn answer_waits(&self) {
        self.blocked.answer_keyless(|awaited| match awaited {
            Awaited::Replicas { ticket, needed } => self.enough_acks(ticket, needed),
            Awaited::Keys(_) | Awaited::Offset(_) => None,
        });
    }

    /// Notes that this replica has applied the log up to an offset, and answers a primary that waits for that.
    pub(crate) fn note_applied(&self, applied: Offset) {
        self.blocked.answer_keyless(|awaited| match awaited {
            Awaited::Offset(offset) => (applied >= offset).then_some(1),
            Awaited::Keys(_) | Awaited::Replicas { .. } => None,
        });
    }
}
