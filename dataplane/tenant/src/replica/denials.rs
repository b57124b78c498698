//! Denied requests and failed logins on a replica: counts them, and adds them to its ACL LOG.

use super::Replica;
use crate::access::{Context, Denial, Lack};
use crate::client::Client;
use crate::messages::Reason;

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
        let mut log = self.access_log.borrow_mut();
        log.add(client, reason, context, [user, object], self.clock());
    }
}
