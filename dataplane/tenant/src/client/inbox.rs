//! Pushes: messages for a client that aren't replies, on their way to its connection.
//! Guarantees that a client gets them in order and without gaps until its connection ends, and that their memory is limited: a client with
//! too many unread ones is disconnected. A large message is stored once, however many clients it is for.

use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::{Buf, Bytes, BytesMut};
use tenure_engine::{Message, Protocol};
use tenure_ownership::Ticket;
use tenure_resp::{ReplyWriter, Version};

use super::{Client, Clients, End};
use crate::budget::Share;

/// Size of unsent output, in bytes, from which the next push closes a connection. The hard limit of Redis for subscribers.
pub(crate) const UNREAD_BYTES_MAX: usize = 32 << 20;

/// Returns the same for the link of another replica, given the memory of all connections. It carries all channels, and all messages of a
/// transaction arrive at once.
pub(crate) fn link_unread_bytes_max(all_bytes_max: usize) -> usize {
    all_bytes_max / 2
}

/// The same for a monitor. All monitors together must leave most of the memory to other connections.
const MONITOR_UNREAD_BYTES_MAX: usize = 8 << 20;

/// Size of an inbox, in bytes, up to which a push is accepted whatever other connections use. Larger messages are shared.
const SMALL_BYTES_MAX: usize = 16 << 10;

/// Maximum size that the encoding adds to a word, in bytes.
const WORD_BYTES_MAX: usize = 16;

/// Message for a client that isn't a reply. Clones share their bytes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Push {
    /// Encoded message without its first byte, which may depend on the client's protocol.
    pub(crate) bytes: Bytes,
    /// Rest of a large message. Its memory counts once, until the last connection has sent it.
    pub(crate) shared: Bytes,
    /// First byte, if it is the same in both protocols. `None`: an array in RESP2, and a push in RESP3.
    pub(crate) first: Option<u8>,
    /// Ticket after which it may be sent. `None`: it may be sent at once.
    pub(crate) ticket: Option<Ticket>,
}

impl Push {
    /// Creates a push of bulk strings.
    pub(crate) fn of_words<'w>(words: impl Iterator<Item = &'w [u8]> + Clone, ticket: Option<Ticket>) -> Self {
        let bytes = words.clone().map(|word| word.len() + WORD_BYTES_MAX).sum();
        Self::encode(bytes, Version::Resp2, ticket, |writer| {
            writer.array(words.clone().count());
            words.for_each(|word| writer.bulk(word));
        })
    }

    /// Creates a push of some bulk strings and a message.
    pub(crate) fn of_message(head: &[&[u8]], body: &Body<'_>, ticket: Option<Ticket>) -> Self {
        let Some(shared) = body.shared.clone() else {
            return Self::of_words(head.iter().chain(&body.words).copied(), ticket);
        };
        let bytes = head.iter().map(|word| word.len() + 2 * WORD_BYTES_MAX).sum();
        let head = Self::encode(bytes, Version::Resp2, ticket, |writer| {
            writer.array(head.len() + body.words.len());
            head.iter().for_each(|word| writer.bulk(word));
        });
        Self { shared, ..head }
    }

    /// Creates a push of a text without line breaks.
    pub(super) fn of_line(text: String) -> Self {
        Self {
            bytes: (text + "\r\n").into_boxed_str().into_boxed_bytes().into(),
            shared: Bytes::new(),
            first: Some(b'+'),
            ticket: None,
        }
    }

    /// Creates the confirmation of a change of subscriptions: the command, the name, and the number of subscriptions.
    pub(crate) fn confirmation(command: &str, name: Option<&[u8]>, count: i64, protocol: Protocol) -> Self {
        let version = match protocol {
            Protocol::Resp2 => Version::Resp2,
            Protocol::Resp3 => Version::Resp3,
        };
        Self::encode(
            name.map_or(0, <[u8]>::len) + 3 * WORD_BYTES_MAX,
            version,
            None,
            |writer| {
                writer.array(3);
                writer.bulk(command.as_bytes());
                match name {
                    Some(name) => writer.bulk(name),
                    None => writer.null(),
                }
                writer.integer(count);
            },
        )
    }

    /// Creates a notification in RESP3: its name, numbers, and for some kinds an address or null.
    pub(crate) fn notification(name: &str, numbers: &[u64], address: Option<Option<&str>>) -> Self {
        Self::of_messages(Version::Resp3, None, |writer| {
            writer.array(1 + numbers.len() + usize::from(address.is_some()));
            writer.bulk(name.as_bytes());
            numbers.iter().for_each(|number| writer.integer(number.cast_signed()));
            match address {
                Some(Some(address)) => writer.bulk(address.as_bytes()),
                Some(None) => writer.null(),
                None => {}
            }
        })
    }

    /// Creates a push of one or more messages in the protocol of its client.
    pub(crate) fn of_messages(
        version: Version,
        ticket: Option<Ticket>,
        write: impl FnOnce(&mut ReplyWriter<'_>),
    ) -> Self {
        let first = Some(if version == Version::Resp3 { b'>' } else { b'*' });
        Self {
            first,
            ..Self::encode(0, version, ticket, write)
        }
    }

    fn encode(
        bytes: usize,
        version: Version,
        ticket: Option<Ticket>,
        write: impl FnOnce(&mut ReplyWriter<'_>),
    ) -> Self {
        let mut bytes = BytesMut::with_capacity(bytes);
        write(&mut ReplyWriter::new(&mut bytes, version));
        bytes.advance(1);
        Self {
            bytes: bytes.freeze(),
            shared: Bytes::new(),
            first: None,
            ticket,
        }
    }
}

/// Channel and payload of a message, which are the same for all of its subscribers.
#[derive(Debug)]
pub(crate) struct Body<'m> {
    words: [&'m [u8]; 2],
    /// The encoded words, if they are large.
    shared: Option<Bytes>,
}

/// Bytes that count as memory of a replica's connections, and of the tenant, until they are dropped.
struct Counted {
    bytes: BytesMut,
    all_bytes: Arc<AtomicUsize>,
    _of_tenant: Share,
}

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.all_bytes.fetch_sub(self.bytes.len(), Ordering::Relaxed);
    }
}

/// Pushes that the connection has not taken yet.
#[derive(Debug, Default)]
pub(super) struct Inbox {
    pushes: Vec<Push>,
    /// Memory of the pushes without their shared parts, in bytes. They count in full for each client, because its connection will copy them.
    bytes: usize,
    /// Size of the shared parts, in bytes.
    shared_bytes: usize,
}

impl Client {
    /// Returns the pushes since the last call, the oldest first.
    #[inline]
    pub(crate) fn take_pushes(&self) -> Vec<Push> {
        std::mem::take(&mut *self.inbox.borrow_mut()).pushes
    }

    /// Memory of the pushes that the connection hasn't taken yet, in bytes.
    pub(crate) fn inbox_bytes(&self) -> usize {
        self.inbox.borrow().bytes
    }

    /// Size of its pushes and replies that aren't sent yet, in bytes, whether they are shared or not.
    pub(super) fn unread_bytes(&self) -> usize {
        let inbox = self.inbox.borrow();
        inbox.bytes + inbox.shared_bytes + self.info.borrow().output_bytes
    }
}

impl Clients {
    /// Prepares a message for [`Push::of_message`].
    pub(crate) fn body<'m>(&self, message: Message<'m>) -> Body<'m> {
        let words = [message.channel, message.payload];
        let len = words.iter().map(|word| word.len() + WORD_BYTES_MAX).sum();
        let shared = (len > SMALL_BYTES_MAX).then(|| {
            let mut bytes = BytesMut::with_capacity(len);
            let mut writer = ReplyWriter::new(&mut bytes, Version::Resp2);
            words.iter().for_each(|word| writer.bulk(word));
            self.shared_bytes.fetch_add(bytes.len(), Ordering::Relaxed);
            Bytes::from_owner(Counted {
                all_bytes: Arc::clone(&self.shared_bytes),
                _of_tenant: self.budget.memory_bytes.take_anyway(bytes.len()),
                bytes,
            })
        });
        Body { words, shared }
    }

    /// Queues a push for clients. `all_bytes_max`: the memory limit of all connections.
    pub(crate) fn push<'c>(&self, to: impl Iterator<Item = &'c Rc<Client>>, push: &Push, all_bytes_max: usize) {
        // The list of pushes may have twice the capacity that it needs.
        let bytes = 2 * size_of::<Push>() + push.bytes.len();
        for client in to.filter(|client| client.is_served()) {
            let unread_bytes_max = match &*client.info.borrow() {
                info if info.is_link => link_unread_bytes_max(all_bytes_max),
                info if info.is_monitor => MONITOR_UNREAD_BYTES_MAX,
                _ => UNREAD_BYTES_MAX,
            };
            let is_slow = client.unread_bytes() >= unread_bytes_max;
            self.account_reply(client, bytes);
            let mut inbox = client.inbox.borrow_mut();
            if inbox.pushes.is_empty() {
                client.wake();
            }
            inbox.pushes.push(push.clone());
            inbox.bytes += bytes;
            inbox.shared_bytes += push.shared.len();
            // Above the limit, `relieve` closes the largest connections. But it runs only between two polls, and one request could fill any
            // amount of memory before.
            let is_too_much = inbox.bytes + inbox.shared_bytes > SMALL_BYTES_MAX
                && self.is_over(all_bytes_max.saturating_add(all_bytes_max / 8));
            drop(inbox);
            if is_slow || is_too_much {
                self.cut_off(client);
            }
        }
    }

    /// Closes a client that doesn't keep up, and frees its pushes at once.
    fn cut_off(&self, client: &Client) {
        let freed_bytes = client.inbox.take().bytes;
        self.set_memory(client, client.memory_bytes.get().saturating_sub(freed_bytes));
        client.end(End::PushesUnread);
    }
}
