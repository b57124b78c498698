//! State of a connection between its requests: protocol, watched keys, queued commands and subscriptions.
//! Holds plain state. `dispatch` decides what a request does with it. Leaves bytes and sockets to the connection.

mod command;
mod deferred;
mod dispatch;
mod error;
mod login;
mod rejection;
mod routes;
mod script;
mod table;
mod transaction;

use std::num::NonZeroU8;
use std::rc::Rc;

use tenure_engine::rdb::Content;
use tenure_engine::{DatabaseNumber, Protocol};

pub(crate) use command::{Next, SessionCall, SessionCommand, SessionRun, Wait};
pub(crate) use deferred::Deferred;
pub(crate) use dispatch::Dispatch;
use dispatch::Throttle;
pub(crate) use error::{Reason, SessionError, TrackingError};
pub(crate) use login::Login;
pub(crate) use rejection::Rejection;
pub(crate) use routes::{KeySlots, Routes};
pub(crate) use script::RunningScript;
pub(crate) use table::{Found, Registered, Table};
pub(crate) use transaction::Transaction;

use crate::client::{Client, ClientInfo, Push};
use crate::frontend::{Blocked, BlockedRequest, Watch};
use crate::pubsub::{Subscriber, Topic};

/// Approximate memory of a watched key in the table of its shard, in bytes.
pub(crate) const WATCHED_KEY_BYTES: usize = 128;

/// The state of a connection between its requests.
#[derive(Debug)]
pub(crate) struct Session {
    pub(crate) protocol: Protocol,
    /// Database of the next command, set by SELECT.
    pub(crate) database: DatabaseNumber,
    /// Whether replicas may serve reads, set by READONLY.
    pub(crate) readonly: bool,
    /// Handling of replies, set by CLIENT REPLY.
    pub(crate) replies: Replies,
    /// Keys watched since WATCH.
    pub(crate) watch: Option<Watch>,
    /// Commands queued since MULTI. `None` outside of a transaction. Boxed, because most connections have none.
    pub(crate) transaction: Option<Box<Transaction>>,
    /// Script that has begun. Later requests wait for its end.
    pub(crate) script: Option<Box<RunningScript>>,
    /// Subscriptions. `None` if there are none.
    pub(crate) subscriber: Option<Box<Subscriber>>,
    pub(crate) sync: SyncState,
    /// Request that is blocked. Later requests wait for it.
    blocked: Option<Rc<BlockedRequest>>,
    /// Outcome for which the first request in the input waits.
    pub(crate) deferred: Option<Deferred>,
    pub(crate) login: Login,
    /// One more than [`crate::frontend::Frontend::seals`] at the latest SCAN.
    scanned_at: Option<NonZeroU8>,
    throttle: Throttle,
    /// Whether EXEC is running the queued commands.
    runs_queue: bool,
}

/// State of REPLCONF and SYNC.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SyncState {
    /// SYNC begins an export of this content.
    Ready(Content),
    /// SYNC is refused: the client has asked for more than a file, or its export has ended.
    Refused,
    /// An export is running. No further request runs, and the connection ends after the file.
    Exporting,
}

/// Handling of replies.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Replies {
    /// Replies are sent.
    #[default]
    On,
    /// Replies are dropped until CLIENT REPLY ON.
    Off,
    /// The reply to the next command is dropped.
    SkipNext,
    /// The reply to the current command is dropped, unless that is CLIENT REPLY ON.
    Skipping,
}

impl Session {
    /// Returns the state of a new connection.
    pub(crate) fn new() -> Self {
        Self {
            protocol: Protocol::default(),
            database: DatabaseNumber::FIRST,
            readonly: false,
            replies: Replies::default(),
            watch: None,
            transaction: None,
            script: None,
            subscriber: None,
            sync: SyncState::Ready(Content::All),
            blocked: None,
            deferred: None,
            login: Login::Settled,
            scanned_at: None,
            throttle: Throttle::New,
            runs_queue: false,
        }
    }

    /// Returns the number of subscriptions of a topic.
    pub(crate) fn subscriptions(&self, topic: Topic) -> usize {
        self.subscriber.as_ref().map_or(0, |subscriber| subscriber.len(topic))
    }

    /// Whether the connection is reserved for messages. In RESP2 a subscriber couldn't tell them from replies.
    pub(crate) fn is_listening(&self) -> bool {
        self.subscriber.is_some() && self.protocol == Protocol::Resp2 && !self.runs_queue
    }

    /// Whether the next request waits for a quota of the tenant.
    pub(crate) fn is_throttled(&self) -> bool {
        matches!(self.throttle, Throttle::Waits(..))
    }

    /// Whether SYNC has begun an export.
    pub(crate) fn is_exporting(&self) -> bool {
        self.sync == SyncState::Exporting
    }

    /// Whether EXEC is running the queued commands.
    pub(crate) fn runs_queue(&self) -> bool {
        self.runs_queue
    }

    /// The request that is blocked.
    pub(crate) fn blocked(&self) -> Option<&Rc<BlockedRequest>> {
        self.blocked.as_ref()
    }

    /// Returns the pushes of its client that can follow the replies so far.
    #[inline]
    pub(crate) fn take_pushes(&self, client: &Client) -> Vec<Push> {
        // They may invalidate the reply to a blocked request, so that comes first.
        if self.blocked.as_ref().is_some_and(|request| request.is_served()) {
            return Vec::new();
        }
        let pushes = client.take_pushes();
        // They would end up within the file, after which the connection ends.
        if self.is_exporting() { Vec::new() } else { pushes }
    }

    /// Drops the request that is blocked.
    pub(crate) fn unblock(&mut self, blocked: &Blocked) {
        if let Some(request) = self.blocked.take() {
            blocked.remove(&request);
        }
    }

    /// Memory of the parts of the state that a client can make large, in bytes.
    pub(crate) fn memory_bytes(&self) -> usize {
        let transaction = self.transaction.as_ref().map_or(0, |queued| queued.memory_bytes());
        let watched = self
            .watch
            .as_ref()
            .map_or(0, Watch::len)
            .saturating_mul(WATCHED_KEY_BYTES);
        let blocked = self.blocked.as_ref().map_or(0, |request| request.memory_bytes());
        let subscribed = self.subscriber.as_deref().map_or(0, Subscriber::memory_bytes);
        let script = self.script.as_deref().map_or(0, RunningScript::memory_bytes);
        [watched, blocked, subscribed, script]
            .into_iter()
            .fold(transaction, usize::saturating_add)
    }

    /// Updates the information that other connections can see.
    pub(crate) fn update_info(&self, info: &mut ClientInfo) {
        info.resp3 = self.protocol == Protocol::Resp3;
        info.readonly = self.readonly;
        info.database = self.database;
        info.queued = self.transaction.as_ref().map(|transaction| shown(transaction.len()));
        info.watched = self.watch.as_ref().map_or(0, Watch::len);
        info.subscriptions =
            [Topic::Channel, Topic::Pattern, Topic::ShardChannel].map(|topic| shown(self.subscriptions(topic)));
    }
}

/// Returns a count in the short form that [`ClientInfo`] keeps.
fn shown(count: usize) -> u32 {
    count.try_into().unwrap_or(u32::MAX)
}
