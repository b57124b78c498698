//! Pub/sub on one replica: its subscribers, and the delivery of messages to them.
//! Guarantees that a subscriber gets each message at most once for each of its subscriptions, and in the order of delivery. A publisher
//! never waits for a subscriber. A delivery ends by its [`Deadline`]. Leaves to the turn when a message is delivered, to `client`
//! the limits of unread messages, and to `relay` the messages of other replicas.
//!
//! ```text
//!   PUBLISH, writes ──▶ Image ──▶ end of the request ──▶ deliver ──▶ inbox of each subscriber ──▶ output, held until the ticket
//!                                                           ▲            └ some are links of other replicas
//!                                  own links to others ─────┘
//! ```

mod deadline;
mod distance;
mod links;
mod subscriber;

use std::cell::{Cell, LazyCell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use tenure_engine::glob::Pattern;
use tenure_engine::{Message, MessageKind};
use tenure_ownership::Ticket;

pub(crate) use self::deadline::{Deadline, TooSlow};
pub(crate) use self::distance::Distance;
pub(crate) use self::links::Links;
pub(crate) use self::subscriber::{SUBSCRIPTION_BYTES, Subscriber};
use crate::client::{Client, Clients, End, Push};

/// Subscriptions of all clients of a replica.
#[derive(Debug, Default)]
pub(crate) struct Channels {
    /// Subscribers by topic and name. A name without subscribers is removed.
    tables: RefCell<[BTreeMap<Rc<[u8]>, Receivers>; Topic::COUNT]>,
    /// Number of clients with a subscription, including links.
    subscribers: Cell<usize>,
}

/// Subscribers of one name, by their IDs.
pub(crate) type Receivers = BTreeMap<u64, Rc<Client>>;

/// Kind of a subscription.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Topic {
    /// SUBSCRIBE.
    Channel,
    /// PSUBSCRIBE.
    Pattern,
    /// SSUBSCRIBE.
    ShardChannel,
    /// All messages of one kind that are published on this replica, for the link of another one. Its names are those of [`kind_name`].
    Relay,
}

impl Topic {
    pub(crate) const COUNT: usize = 4;
}

/// Returns the name of a kind of messages on a link.
pub(crate) const fn kind_name(kind: MessageKind) -> &'static [u8] {
    match kind {
        MessageKind::Plain => b"plain",
        MessageKind::Sharded => b"sharded",
        MessageKind::Event => b"event",
    }
}

/// Replica on which a message was published.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin {
    /// This replica. The message may leave after the ticket, and links get it too.
    Here(Option<Ticket>),
    /// Another replica, which has waited for the log and sends the message to all others itself.
    Elsewhere,
}

impl Channels {
    /// Passes each subscription to `see`.
    pub(crate) fn visit(&self, mut see: impl FnMut(Topic, &[u8], &Client)) {
        let topics = [Topic::Channel, Topic::Pattern, Topic::ShardChannel, Topic::Relay];
        for (topic, table) in topics.into_iter().zip(self.tables.borrow().iter()) {
            for (name, receivers) in table {
                receivers.values().for_each(|client| see(topic, name, client));
            }
        }
    }

    /// Returns the number of times that clients of this replica would get a message.
    pub(crate) fn count(&self, message: Message<'_>, deadline: &mut Deadline<'_>) -> Result<usize, TooSlow> {
        let mut count = 0;
        self.matching(message, deadline, |_, receivers| count += receivers.len())?;
        Ok(count)
    }

    /// Encodes a message for each name that it matches, and queues it for the subscribers of that name. `all_bytes_max`: the memory limit of
    /// all connections.
    pub(crate) fn deliver(
        &self,
        message: Message<'_>,
        origin: Origin,
        clients: &Clients,
        all_bytes_max: usize,
        deadline: &mut Deadline<'_>,
    ) -> Result<(), TooSlow> {
        let body = LazyCell::new(|| clients.body(message));
        let ticket = match origin {
            Origin::Here(ticket) => ticket,
            Origin::Elsewhere => None,
        };
        let mut send = |head: &[&[u8]], receivers: &Receivers| {
            // A client that was closed for its many patterns must not cost a copy for each of them.
            if receivers.values().all(|client| !client.is_served()) {
                return;
            }
            clients.push(
                receivers.values(),
                &Push::of_message(head, &body, ticket),
                all_bytes_max,
            );
        };
        self.matching(message, deadline, &mut send)?;
        let name = kind_name(message.kind);
        if origin != Origin::Elsewhere
            && let Some(links) = self.tables.borrow()[Topic::Relay as usize].get(name)
        {
            send(&[name], links);
        }
        Ok(())
    }

    /// Visits the names that a message matches, with the words that precede its channel for their subscribers.
    fn matching(
        &self,
        message: Message<'_>,
        deadline: &mut Deadline<'_>,
        mut visit: impl FnMut(&[&[u8]], &Receivers),
    ) -> Result<(), TooSlow> {
        let [channels, patterns, shard_channels, _] = &*self.tables.borrow();
        let (names, word, patterns): (_, &[u8], _) = match message.kind {
            MessageKind::Sharded => (shard_channels, b"smessage", None),
            MessageKind::Plain | MessageKind::Event => (channels, b"message", Some(patterns)),
        };
        if let Some(receivers) = names.get(message.channel) {
            deadline.check(message.channel, receivers)?;
            visit(&[word], receivers);
        }
        // Patterns that are made to be slow share one limit, beyond which they don't match.
        let mut pattern = Pattern::default();
        for (bytes, receivers) in patterns.into_iter().flatten() {
            deadline.check(message.channel, receivers)?;
            pattern.replace(bytes);
            if pattern.matches(message.channel) {
                visit(&[b"pmessage", bytes], receivers);
            }
        }
        Ok(())
    }

    /// Closes all subscribers, and the links of other replicas.
    pub(crate) fn end_subscribers(&self) {
        let tables = self.tables.borrow();
        let subscribers = tables.iter().flat_map(BTreeMap::values).flat_map(Receivers::values);
        subscribers.for_each(|client| client.end(End::DeliveryTooSlow));
    }

    /// Returns the names of a topic that have subscribers and are wanted, in ascending order.
    pub(crate) fn names(&self, topic: Topic, is_wanted: impl Fn(&[u8]) -> bool) -> Vec<Rc<[u8]>> {
        let tables = self.tables.borrow();
        let names = tables[topic as usize].keys();
        names.filter(|name| is_wanted(name)).cloned().collect()
    }

    /// Returns the number of names of a topic that have subscribers.
    pub(crate) fn len(&self, topic: Topic) -> usize {
        self.tables.borrow()[topic as usize].len()
    }

    /// Returns the number of subscribers of a name.
    pub(crate) fn receivers(&self, topic: Topic, name: &[u8]) -> usize {
        self.tables.borrow()[topic as usize].get(name).map_or(0, Receivers::len)
    }

    /// Returns the number of clients with a subscription, without links.
    pub(crate) fn subscribers(&self) -> usize {
        self.subscribers.get().saturating_sub(self.links())
    }

    /// Returns the number of links of other replicas.
    pub(crate) fn links(&self) -> usize {
        self.receivers(Topic::Relay, kind_name(MessageKind::Plain))
    }
}
