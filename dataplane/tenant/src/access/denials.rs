//! Record of denied requests and failed logins on one replica: the entries of ACL LOG.
//! Guarantees that its memory is bounded, because anybody who can connect adds entries.

use std::collections::VecDeque;

use tenure_types::WallTime;

use super::check::OBJECT_BYTES_MAX;
use crate::client::Client;
use crate::clocks::Clocks;
use crate::messages::Reason;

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

/// Origin of a denied request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Context {
    Client,
    Transaction,
    Script,
    Plugin,
}

impl AccessLog {
    /// Upper limit for [`AccessLog::len_max`].
    pub(crate) const LEN_MAX: usize = 256;

    /// Adds a denial. `names`: those of the user and of the object.
    pub(crate) fn add(&mut self, client: &Client, reason: Reason, context: Context, names: [&[u8]; 2], clock: &Clocks) {
        let now = clock.wall();
        let [user, object] = names.map(|name| name.get(..OBJECT_BYTES_MAX).unwrap_or(name));
        let is_same = |entry: &Entry| {
            (entry.reason, entry.context, &*entry.user, &*entry.object) == (reason, context, user, object)
                && entry.updated_at.as_unix_millis().abs_diff(now.as_unix_millis()) <= GROUPING_MILLIS
        };
        let same = self.entries.iter().take(COMPARED_MAX).position(is_same);
        let (id, count, created_at) = match same.and_then(|at| self.entries.remove(at)) {
            Some(same) => (same.id, same.count + 1, same.created_at),
            None => (self.next_id, 1, now),
        };
        self.next_id = self.next_id.max(id + 1);
        self.entries.push_front(Entry {
            id,
            count,
            reason,
            context,
            user: user.to_vec(),
            object: object.to_vec(),
            client: client.line(clock.boot()).trim_end().to_owned(),
            created_at,
            updated_at: now,
        });
        self.entries.truncate(self.len_max);
    }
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
