//! Invalidations that are not sent yet, and their messages.
//! Guarantees that their size is bounded. It is the product of changed keys and clients, and a tenant chooses both. Beyond the bound, every
//! client gets one invalidation of its whole cache instead.

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use tenure_ownership::Ticket;
use tenure_resp::{ReplyWriter, Version};

use crate::client::{Push, UNREAD_BYTES_MAX};

/// Maximum size of all pending messages, in bytes. A client that reads must not be closed for them.
const BYTES_MAX: usize = UNREAD_BYTES_MAX / 2;

/// Maximum size of a message besides the name of its key, in bytes.
const MESSAGE_BYTES: usize = 64;

/// Channel of invalidations in RESP2.
const CHANNEL: &[u8] = b"__redis__:invalidate";

type Name = Rc<[u8]>;

/// Invalidations that are not sent yet.
#[derive(Debug, Default)]
pub(super) struct Pending {
    /// Keys by the ID of their client and the prefix that they match. No prefix: the client has read them.
    keys: BTreeMap<(u64, Option<Name>), Vec<Name>>,
    /// Size of the messages, and other work in the same unit. Above [`BYTES_MAX`], everything is invalidated.
    bytes: usize,
}

/// Content of the invalidations for one client.
#[derive(Debug)]
pub(super) enum Invalidated {
    /// Keys that it has read. Each has a message of its own, as in Redis.
    Read(Vec<Name>),
    /// Keys with one of its prefixes, in one message.
    Matching(Vec<Name>),
    /// Its whole cache: a message with null instead of keys.
    All,
}

impl Pending {
    pub(super) fn is_empty(&self) -> bool {
        self.bytes == 0
    }

    /// Whether everything is invalidated.
    pub(super) fn is_all(&self) -> bool {
        self.bytes > BYTES_MAX
    }

    /// Whether they take a noticeable part of their limit.
    pub(super) fn is_large(&self) -> bool {
        self.bytes > BYTES_MAX / 16
    }

    /// Invalidates everything.
    pub(super) fn add_all(&mut self) {
        self.bytes = usize::MAX;
    }

    /// Invalidates a key for clients. `prefix`: the one that it matches, if they have not read it.
    pub(super) fn add(&mut self, key: &[u8], prefix: Option<&Name>, clients: impl Iterator<Item = u64>) {
        let name = LazyCell::new(|| Name::from(key));
        for client in clients {
            self.count(key);
            if self.is_all() {
                return;
            }
            let keys = self.keys.entry((client, prefix.cloned())).or_default();
            keys.push(Rc::clone(&name));
        }
    }

    /// Counts as much work as a message about this key takes.
    pub(super) fn count(&mut self, key: &[u8]) {
        self.bytes = self.bytes.saturating_add(MESSAGE_BYTES + key.len());
    }

    /// Returns the invalidations with the IDs of their clients. `None` if everything is invalidated.
    pub(super) fn into_batches(self) -> Option<impl Iterator<Item = (u64, Invalidated)>> {
        let batch = |((client, prefix), mut keys): ((u64, Option<Name>), Vec<Name>)| {
            if prefix.is_none() {
                return (client, Invalidated::Read(keys));
            }
            keys.sort_unstable();
            keys.dedup();
            (client, Invalidated::Matching(keys))
        };
        (!self.is_all()).then(|| self.keys.into_iter().map(batch))
    }
}

impl Invalidated {
    /// Returns the keys that it names.
    pub(super) fn keys(&self) -> &[Name] {
        match self {
            Self::Read(keys) | Self::Matching(keys) => keys,
            Self::All => &[],
        }
    }

    /// Encodes the messages: pushes in RESP3, and messages of a channel in RESP2.
    pub(super) fn push(&self, resp3: bool, ticket: Option<Ticket>) -> Push {
        let message = |writer: &mut ReplyWriter<'_>, keys: Option<&[Name]>| {
            let head: &[&[u8]] = if resp3 {
                &[b"invalidate"]
            } else {
                &[b"message", CHANNEL]
            };
            writer.push(head.len() + 1);
            head.iter().for_each(|word| writer.bulk(word));
            let Some(keys) = keys else {
                return writer.null();
            };
            writer.array(keys.len());
            keys.iter().for_each(|key| writer.bulk(key));
        };
        let version = if resp3 { Version::Resp3 } else { Version::Resp2 };
        Push::of_messages(version, ticket, |writer| match self {
            Self::Read(keys) => keys.chunks(1).for_each(|key| message(writer, Some(key))),
            Self::Matching(keys) => message(writer, Some(keys)),
            Self::All => message(writer, None),
        })
    }
}
