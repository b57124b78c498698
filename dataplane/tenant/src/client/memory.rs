//! Memory of a replica's connections: requests, replies, transactions, subscriptions and messages. Its ceiling is `maxmemory-clients`.
//! Guarantees that it passes the ceiling by no more than one poll of one connection adds, however many connections there are: the largest
//! ones are closed, and no other reads or runs requests until they have ended. Within a poll, `inbox` lets messages pass it by an eighth.

use std::cmp::Reverse;
use std::rc::Rc;
use std::sync::atomic::Ordering;

use super::{Client, Clients, End};
use crate::budget::MEMORY_BYTES_GUARANTEED;

/// Number of bytes of unsent replies, held or unread, from which no more requests are executed, unless more of these are buffered.
pub(crate) const OUTPUT_BYTES_AHEAD: usize = 256 << 10;

/// Size of unread replies that every connection may have, in bytes, whatever others use: the size with which it
/// can always start another request, and a short reply.
const OUTPUT_BYTES_MIN: usize = OUTPUT_BYTES_AHEAD + (64 << 10);

/// Maximum size of the unread replies of all connections together, in bytes. The other quarter of their memory is for
/// requests and short replies, so that these don't close a client that reads a long reply.
fn replies_bytes_max(all_bytes_max: usize) -> usize {
    all_bytes_max / 4 * 3
}

impl Clients {
    /// Memory of all connections, in bytes.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.memory_bytes.get() + self.shared_bytes.load(Ordering::Relaxed)
    }

    /// Maximum size of a connection's unread replies at this moment, in bytes: [`Clients::free_output_bytes`], or a small
    /// minimum.
    pub(crate) fn output_bytes_max(&self, client: &Client, all_bytes_max: usize) -> usize {
        self.free_output_bytes(client, all_bytes_max).max(OUTPUT_BYTES_MIN)
    }

    /// Space for a connection's unread replies, in bytes: what other connections leave of [`replies_bytes_max`], and other
    /// shards of the tenant's memory.
    pub(crate) fn free_output_bytes(&self, client: &Client, all_bytes_max: usize) -> usize {
        let own = client.memory_bytes.get();
        let others = self.memory_bytes().saturating_sub(own);
        let of_replica = replies_bytes_max(all_bytes_max).saturating_sub(others);
        let of_node = own.saturating_add(replies_bytes_max(self.budget.memory_bytes.available()));
        of_replica.min(of_node)
    }

    /// Maximum space for which a long reply waits, in bytes. Short replies to others always take some, and the node may be too small for more.
    pub(crate) fn awaited_bytes_max(&self, all_bytes_max: usize) -> usize {
        replies_bytes_max(all_bytes_max.min(self.budget.memory_bytes.max())) / 8 * 7
    }

    /// Counts a reply or push that the connection has not taken yet.
    pub(crate) fn account_reply(&self, client: &Client, bytes: usize) {
        self.set_memory(client, client.memory_bytes.get().saturating_add(bytes));
    }

    /// Wakes a client once other connections use less memory.
    pub(crate) fn wake_when_memory_is_freed(&self, client: &Rc<Client>) {
        self.awaiting_memory.borrow_mut().push(Rc::clone(client));
    }

    /// Wakes clients that wait for memory, so that they check for memory and for their timeout. Returns whether there
    /// were any.
    pub(crate) fn wake_awaiting_memory(&self) -> bool {
        let waiting = self.awaiting_memory.take();
        waiting.iter().for_each(|client| client.wake());
        !waiting.is_empty()
    }

    pub(super) fn set_memory(&self, client: &Client, bytes: usize) {
        let before = client.memory_bytes.replace(bytes);
        if before != bytes {
            let all_bytes = self.memory_bytes.get().saturating_sub(before).saturating_add(bytes);
            self.memory_bytes.set(all_bytes);
            self.budget.memory_bytes.replace(before, bytes);
        }
        if bytes < before {
            self.wake_awaiting_memory();
        }
    }

    /// Sets the memory of a connection. Closes connections if the replica or the tenant exceeds its limit.
    pub(crate) fn account(&self, client: &Client, bytes: usize, all_bytes_max: usize) {
        self.set_memory(client, bytes);
        self.relieve(all_bytes_max);
    }

    /// Whether all connections together exceed their memory.
    pub(super) fn is_over(&self, all_bytes_max: usize) -> bool {
        let all_bytes = self.memory_bytes();
        // If little memory is used here, another shard of the tenant has caused the excess.
        all_bytes > all_bytes_max || (all_bytes > MEMORY_BYTES_GUARANTEED && self.budget.memory_bytes.is_over())
    }

    /// Whether connections that were closed for their memory still have it. Meanwhile no other may take more.
    pub(crate) fn is_shedding(&self) -> bool {
        !self.shedding.borrow().is_empty()
    }

    /// Closes the largest connections if all of them together exceed their memory.
    pub(crate) fn relieve(&self, all_bytes_max: usize) {
        if !self.is_over(all_bytes_max) || self.is_shedding() {
            return;
        }
        let mut candidates = self.list();
        candidates.retain(|client| client.held_bytes() > 0);
        candidates.sort_by_cached_key(|client| Reverse((client.held_bytes(), client.id)));
        // An eighth at once: all other connections are polled in vain each time.
        let mut excess_bytes = self.memory_bytes() - self.memory_bytes().min(all_bytes_max) / 8 * 7;
        for client in candidates {
            client.end(End::KeepsMostMemory);
            self.shedding.borrow_mut().insert(client.id);
            excess_bytes = excess_bytes.saturating_sub(client.held_bytes());
            if excess_bytes == 0 {
                break;
            }
        }
    }
}

impl Client {
    /// Memory that it keeps from being freed, in bytes.
    fn held_bytes(&self) -> usize {
        self.memory_bytes.get().max(self.unread_bytes())
    }
}
