//! Subscriptions of one connection.
//! Guarantees that they end when the connection ends or is reset.

use std::collections::BTreeSet;
use std::rc::Rc;

use super::{Channels, Topic};
use crate::client::Client;

/// Approximate memory of a subscription besides its name, in bytes.
pub(crate) const SUBSCRIPTION_BYTES: usize = 320;

/// Subscriptions of one connection, until this is dropped.
#[derive(Debug)]
pub(crate) struct Subscriber {
    channels: Rc<Channels>,
    client: Rc<Client>,
    /// Names by topic.
    names: [BTreeSet<Rc<[u8]>>; Topic::COUNT],
    memory_bytes: usize,
    /// Value of [`crate::frontend::Frontend::seals`] for which its shard channels were last checked.
    pub(crate) seals: u8,
}

impl Subscriber {
    /// Creates a subscriber without subscriptions.
    pub(crate) fn new(channels: &Rc<Channels>, client: &Rc<Client>) -> Self {
        channels.subscribers.update(|count| count + 1);
        Self {
            channels: Rc::clone(channels),
            client: Rc::clone(client),
            names: Default::default(),
            memory_bytes: 0,
            seals: 0,
        }
    }

    /// Subscribes to a name. Does nothing if it has subscribed already.
    pub(crate) fn add(&mut self, topic: Topic, name: &[u8]) {
        let table = &mut self.channels.tables.borrow_mut()[topic as usize];
        let known = table.get_key_value(name).map(|(known, _)| Rc::clone(known));
        let name = known.unwrap_or_else(|| name.into());
        if self.names[topic as usize].insert(Rc::clone(&name)) {
            self.memory_bytes += SUBSCRIPTION_BYTES + name.len();
            let receivers = table.entry(name).or_default();
            receivers.insert(self.client.id, Rc::clone(&self.client));
        }
    }

    /// Unsubscribes from a name. Does nothing if it hasn't subscribed.
    pub(crate) fn remove(&mut self, topic: Topic, name: &[u8]) {
        if !self.names[topic as usize].remove(name) {
            return;
        }
        self.memory_bytes -= SUBSCRIPTION_BYTES + name.len();
        let table = &mut self.channels.tables.borrow_mut()[topic as usize];
        if let Some(receivers) = table.get_mut(name) {
            receivers.remove(&self.client.id);
            if receivers.is_empty() {
                table.remove(name);
            }
        }
    }

    /// Returns the names of a topic, in ascending order.
    pub(crate) fn names(&self, topic: Topic) -> Vec<Rc<[u8]>> {
        self.names[topic as usize].iter().cloned().collect()
    }

    /// Returns the number of subscriptions of a topic.
    pub(crate) fn len(&self, topic: Topic) -> usize {
        self.names[topic as usize].len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.names.iter().all(BTreeSet::is_empty)
    }

    /// Approximate memory of all subscriptions, in bytes.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }
}

impl Drop for Subscriber {
    fn drop(&mut self) {
        for topic in [Topic::Channel, Topic::Pattern, Topic::ShardChannel, Topic::Relay] {
            self.names(topic).iter().for_each(|name| self.remove(topic, name));
        }
        self.channels.subscribers.update(|count| count - 1);
    }
}
