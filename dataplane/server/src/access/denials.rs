//! Record of denied requests and failed logins on one replica: the entries of ACL LOG, and counters.
//! Guarantees that its memory is bounded, because anybody who can connect adds entries.

use std::collections::VecDeque;

use tenure_types::WallTime;

use super::check::OBJECT_BYTES_MAX;
use super::{Denial, Lack};
use crate::client::Client;
use crate::commands::client_line;
use crate::replica::Replica;

/// Number of recent entries with which a denial is compared, as in Redis.
const COMPARED_MAX: usize = 10;

/// Time within which equal denials share an entry, in milliseconds.
const GROUPING_MILLIS: u64 = 60_000;

/// Entries of ACL LOG.
#[derive(Debug)]
pub(crate) struct AccessLog {
    /// Newest first.
    pub(crate) entries: VecDeque<Entry>,
    /// Maximum number of entries: `acllog-max-len`. A lower one takes effect with the next denial.
    pub(crate) len_max: usize,
    next_id: u64,
}

/// Entry of ACL LOG.
#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) id: u64,
    /// Number of denials that it stands for.
    pub(crate) count: u64,
    pub(crate) reason: Reason,
    pub(crate) context: Context,
    pub(crate) user: Vec<u8>,
    pub(crate) object: Vec<u8>,
    /// Line of CLIENT LIST about the latest client.
    pub(crate) client: String,
    pub(crate) created_at: WallTime,
    pub(crate) updated_at: WallTime,
}

/// Kind of a denial.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reason {
    Login,
    Command,
    Key,
    Channel,
    /// A certificate is invalid, or names no user that can log in.
    Certificate,
    Database,
}

/// Origin of a denied request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Context {
    Client,
    Transaction,
    Script,
    Plugin,
}

impl Replica {
    /// Records a denied request. As in Valkey, an option of SORT that needs all keys doesn't count.
    pub(crate) fn note_denial(&self, client: &Client, context: Context, denial: &Denial) {
        let reason = match denial.lack {
            Lack::Database => Reason::Database,
            Lack::Command => Reason::Command,
            Lack::Key => Reason::Key,
            Lack::Channel => Reason::Channel,
            Lack::AllKeys(_) => return,
        };
        self.note_denied(client, reason, context, denial.user.as_bytes(), &denial.object);
    }

    /// Records a denial of any kind.
    pub(crate) fn note_denied(&self, client: &Client, reason: Reason, context: Context, user: &[u8], object: &[u8]) {
        self.tallies.denials[reason as usize].update(|count| count + 1);
        let (log, now) = (&mut *self.access_log.borrow_mut(), self.clock().wall());
        let [user, object] = [user, object].map(|name| name.get(..OBJECT_BYTES_MAX).unwrap_or(name));
        let is_same = |entry: &Entry| {
            (entry.reason, entry.context, &*entry.user, &*entry.object) == (reason, context, user, object)
                && entry.updated_at.as_unix_millis().abs_diff(now.as_unix_millis()) <= GROUPING_MILLIS
        };
        let same = log.entries.iter().take(COMPARED_MAX).position(is_same);
        let (id, count, created_at) = match same.and_then(|at| log.entries.remove(at)) {
            Some(same) => (same.id, same.count + 1, same.created_at),
            None => (log.next_id, 1, now),
        };
        log.next_id = log.next_id.max(id + 1);
        log.entries.push_front(Entry {
            id,
            count,
            reason,
            context,
            user: user.to_vec(),
            object: object.to_vec(),
            client: client_line(client, self.clock().boot()).trim_end().to_owned(),
            created_at,
            updated_at: now,
        });
        log.entries.truncate(log.len_max);
    }
}

impl AccessLog {
    /// Upper limit for [`AccessLog::len_max`].
    pub(crate) const LEN_MAX: usize = 256;
}

impl Default for AccessLog {
    fn default() -> Self {
        Self {
            entries: VecDeque::new(),
            len_max: 128,
            next_id: 0,
        }
    }
}

impl Reason {
    /// All kinds, in the order of INFO.
    pub(crate) const ALL: [Self; 6] = [
        Self::Login,
        Self::Command,
        Self::Key,
        Self::Channel,
        Self::Certificate,
        Self::Database,
    ];

    /// Returns its name in ACL LOG and in metrics, and its field in INFO.
    pub(crate) const fn names(self) -> (&'static str, &'static str) {
        match self {
            Self::Login => ("auth", "acl_access_denied_auth"),
            Self::Command => ("command", "acl_access_denied_cmd"),
            Self::Key => ("key", "acl_access_denied_key"),
            Self::Channel => ("channel", "acl_access_denied_channel"),
            Self::Certificate => ("tls-cert", "acl_access_denied_tls_cert"),
            Self::Database => ("database", "acl_access_denied_db"),
        }
    }
}

impl Context {
    /// Returns its name in ACL LOG.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Client => "toplevel",
            Self::Transaction => "multi",
            Self::Script => "lua",
            Self::Plugin => "module",
        }
    }
}
