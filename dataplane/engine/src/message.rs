//! Messages of pub/sub between their command and their delivery.
//! They wait in the image, so that a transaction that is rolled back takes them back with its changes. They are never in the log. Leaves
//! to the server: subscribers, and the time at which a message may leave.

use crate::effect::{Decoder, Encoded, encoded_choice};

/// Published message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Message<'a> {
    /// Origin, which determines who receives it.
    pub kind: MessageKind,
    /// Name of the channel.
    pub channel: &'a [u8],
    /// Content.
    pub payload: &'a [u8],
}

/// Origin of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MessageKind {
    /// PUBLISH: for subscribers of channels and patterns, on all shards.
    Plain,
    /// SPUBLISH: for subscribers of shard channels, on this shard.
    Sharded,
    /// Keyspace event: for subscribers of channels and patterns, on this shard.
    Event,
}

encoded_choice!(MessageKind { Plain = 0, Sharded = 1, Event = 2 });

/// Queue of messages, in one allocation.
#[derive(Debug, Default)]
pub struct Messages(Vec<u8>);

impl Messages {
    /// Appends a message.
    pub(crate) fn push(&mut self, message: Message<'_>) {
        (message.kind, (message.channel, message.payload)).encode(&mut self.0);
    }

    /// Returns the messages, the oldest first.
    pub fn iter(&self) -> impl Iterator<Item = Message<'_>> {
        let mut input = Decoder::new(&self.0);
        std::iter::from_fn(move || {
            let (kind, (channel, payload)) = Encoded::decode(&mut input).ok()?;
            Some(Message { kind, channel, payload })
        })
    }

    /// Size of all messages, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.0.len()
    }

    /// Drops the messages that were added since [`Messages::bytes`] returned this size.
    pub(crate) fn truncate(&mut self, bytes: usize) {
        self.0.truncate(bytes);
    }
}
