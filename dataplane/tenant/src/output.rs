//! Replies of one connection, in the order of its requests.
//! Guarantees that a reply is sent only when its own ticket and those of all earlier replies are released. An empty
//! output uses almost no memory.

mod chunks;
mod writer;

use std::collections::VecDeque;

use tenure_engine::Protocol;
use tenure_ownership::Ticket;
use tenure_types::BootTime;

use crate::client::{OUTPUT_BYTES_AHEAD, Push};
use crate::messages::Tallies;

pub(crate) use chunks::Chunks;
pub(crate) use writer::Writer;

/// Largest capacity for held replies that stays allocated while there are none.
const HELD_CAPACITY: usize = 16;

/// Unsent replies. Bytes that may be sent come first, then those that wait for the log.
#[derive(Debug, Default)]
pub(crate) struct Output {
    bytes: Chunks,
    /// Number of bytes, from the front, that may be sent.
    sendable_bytes: usize,
    /// Number of bytes that belong to complete replies, see [`Output::end_reply`].
    completed_bytes: usize,
    /// Number of bytes that were sent before.
    sent_bytes: u64,
    /// Lower bound for the number of unsent bytes of pushes.
    pushed_bytes: usize,
    /// Held replies, by ascending ticket.
    held: VecDeque<Held>,
    /// Newest ticket of replies that the client has turned off. If it is lost, the connection must end: any later reply
    /// would suggest that the write has succeeded.
    suppressed: Option<Ticket>,
}

/// Consecutive replies that wait for the same ticket.
#[derive(Debug, Clone, Copy)]
struct Held {
    ticket: Ticket,
    /// Position after their last byte, counted from the first byte of the connection.
    end: u64,
    since: BootTime,
    timed: Timed,
}

/// Timing of replies whose requests count as sent at the same time, for the statistics.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Timed {
    pub(crate) since: BootTime,
    /// Number of replies to commands that only read.
    pub(crate) reads: u32,
    /// Number of replies to commands that write.
    pub(crate) writes: u32,
}

impl Timed {
    /// Records the timing of these replies, which may be sent now.
    pub(crate) fn record(self, tallies: &Tallies, now: BootTime) {
        tallies.replied(now.elapsed_since(self.since), [self.reads, self.writes]);
    }

    /// Returns the timing of one reply.
    pub(crate) fn one(since: BootTime, writes: bool) -> Self {
        Self {
            since,
            reads: u32::from(!writes),
            writes: u32::from(writes),
        }
    }

    /// Adds replies of the same connection. They count as sent at the same time.
    fn add(&mut self, others: Self) {
        self.reads = self.reads.saturating_add(others.reads);
        self.writes = self.writes.saturating_add(others.writes);
    }
}

impl Output {
    /// Returns the buffer to which the next reply is appended. [`Output::end_reply`] has to follow.
    pub(crate) fn bytes(&mut self) -> &mut Chunks {
        &mut self.bytes
    }

    /// Ends a reply, which consists of the bytes since the last call. It may be sent once the ticket is released, or
    /// together with the bytes before it if there is no ticket. Returns whether it may be sent at once.
    pub(crate) fn end_reply(&mut self, ticket: Option<Ticket>, now: BootTime, timed: Timed) -> bool {
        if self.bytes.len() <= self.completed_bytes {
            self.suppressed = self.suppressed.max(ticket);
            return ticket.is_none();
        }
        self.completed_bytes = self.bytes.len();
        let end = self.position(self.completed_bytes);
        if let Some(last) = self.held.back_mut().filter(|last| ticket <= Some(last.ticket)) {
            last.end = end;
            last.timed.add(timed);
            return false;
        }
        let Some(ticket) = ticket else {
            self.sendable_bytes = self.completed_bytes;
            return true;
        };
        self.held.push_back(Held {
            ticket,
            end,
            since: now,
            timed,
        });
        false
    }

    /// Appends a message that isn't a reply.
    pub(crate) fn push(&mut self, push: &Push, protocol: Protocol, now: BootTime) {
        self.bytes.put(&[push.first.unwrap_or(match protocol {
            Protocol::Resp2 => b'*',
            Protocol::Resp3 => b'>',
        })]);
        self.bytes.put(&push.bytes);
        if !push.shared.is_empty() {
            self.bytes.put_shared(&push.shared);
        }
        self.pushed_bytes += 1 + push.bytes.len() + push.shared.len();
        self.end_untimed(push.ticket, now);
    }

    /// Appends bytes that continue the last reply.
    pub(crate) fn continue_reply(&mut self, bytes: &[u8], now: BootTime) {
        self.bytes.put(bytes);
        self.end_untimed(self.newest_ticket(), now);
    }

    fn end_untimed(&mut self, ticket: Option<Ticket>, now: BootTime) {
        let timed = Timed {
            since: now,
            reads: 0,
            writes: 0,
        };
        self.end_reply(ticket, now, timed);
    }

    /// Releases the replies that wait for tickets up to this one, and reports their timing.
    pub(crate) fn release(&mut self, upto: Ticket, mut released: impl FnMut(Timed)) {
        self.suppressed = self.suppressed.filter(|ticket| !ticket.is_released(upto));
        while let Some(held) = self.held.front().filter(|held| held.ticket.is_released(upto)) {
            let behind = usize::try_from(held.end.saturating_sub(self.sent_bytes)).unwrap_or(usize::MAX);
            self.sendable_bytes = behind.min(self.bytes.len());
            released(held.timed);
            self.held.pop_front();
        }
        if self.held.is_empty() && self.held.capacity() > HELD_CAPACITY {
            self.held = VecDeque::new();
        }
    }

    /// Returns the ticket of the first held reply.
    pub(crate) fn first_ticket(&self) -> Option<Ticket> {
        self.held.front().map(|held| held.ticket)
    }

    /// Returns the newest ticket of all replies, including those that the client has turned off.
    pub(crate) fn newest_ticket(&self) -> Option<Ticket> {
        self.held.back().map(|held| held.ticket).max(self.suppressed)
    }

    /// Returns the time since which the first held reply waits.
    pub(crate) fn held_since(&self) -> Option<BootTime> {
        self.held.front().map(|held| held.since)
    }

    /// Returns bytes that may be sent now, or the first part of them.
    pub(crate) fn sendable(&self) -> &[u8] {
        let first = self.bytes.first();
        first.get(..self.sendable_bytes).unwrap_or(first)
    }

    /// Removes bytes that were sent.
    pub(crate) fn advance(&mut self, bytes: usize) {
        let bytes = bytes.min(self.sendable().len());
        self.bytes.advance(bytes);
        self.sendable_bytes -= bytes;
        self.completed_bytes -= bytes;
        self.sent_bytes = self.sent_bytes.saturating_add(u64::try_from(bytes).unwrap_or(u64::MAX));
        self.pushed_bytes = self.pushed_bytes.saturating_sub(bytes);
    }

    /// Whether replies must be sent before more requests are executed, of which this many bytes were read. Whichever are smaller, requests
    /// or replies, are buffered for a client that doesn't read yet. Pushes don't count: a subscriber that has fallen behind must be able to
    /// unsubscribe.
    pub(crate) fn is_full(&self, input_bytes: usize) -> bool {
        self.len().saturating_sub(self.pushed_bytes) >= OUTPUT_BYTES_AHEAD.max(input_bytes)
    }

    /// Size of all replies, held or not, in bytes.
    pub(crate) fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Allocated memory, in bytes.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.bytes.memory_bytes() + self.held.capacity() * size_of::<Held>()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    fn position(&self, offset: usize) -> u64 {
        self.sent_bytes
            .saturating_add(u64::try_from(offset).unwrap_or(u64::MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: BootTime = BootTime::from_nanos(0);

    fn reply(output: &mut Output, bytes: &[u8], ticket: Option<u64>) {
        output.bytes().put(bytes);
        output.end_reply(ticket.map(Ticket::of), NOW, Timed::one(NOW, false));
    }

    fn take(output: &mut Output) -> Vec<u8> {
        let bytes = output.sendable().to_vec();
        output.advance(bytes.len());
        bytes
    }

    #[test]
    fn independent_replies_may_be_sent_at_once() {
        let mut output = Output::default();
        reply(&mut output, b"a", None);
        reply(&mut output, b"b", None);
        assert_eq!(take(&mut output), b"ab");
        assert!(output.is_empty());
    }

    #[test]
    fn a_reply_behind_a_held_one_waits_with_it() {
        let mut output = Output::default();
        reply(&mut output, b"a", None);
        reply(&mut output, b"b", Some(2));
        reply(&mut output, b"c", None);
        reply(&mut output, b"d", Some(1));
        assert_eq!(take(&mut output), b"a");
        output.release(Ticket::of(1), |_| {});
        assert_eq!(take(&mut output), b"");
        assert_eq!(output.first_ticket(), Some(Ticket::of(2)));
        output.release(Ticket::of(2), |_| {});
        assert_eq!(take(&mut output), b"bcd");
        assert_eq!(output.first_ticket(), None);
    }

    #[test]
    fn replies_with_the_same_ticket_are_held_together() {
        let mut output = Output::default();
        for _ in 0..1000 {
            reply(&mut output, b"+OK\r\n", Some(7));
        }
        assert_eq!(output.held.len(), 1);
    }

    #[test]
    fn each_hold_is_released_by_its_own_ticket_while_bytes_leave_in_pieces() {
        let mut output = Output::default();
        for ticket in 1..=3 {
            reply(&mut output, b"xyz", Some(ticket));
        }
        output.release(Ticket::of(1), |_| {});
        output.advance(2);
        output.release(Ticket::of(2), |_| {});
        assert_eq!(take(&mut output), b"zxyz");
        output.release(Ticket::of(3), |_| {});
        assert_eq!(take(&mut output), b"xyz");
        assert!(output.is_empty());
    }

    #[test]
    fn released_replies_leave_no_memory_allocated() {
        let mut output = Output::default();
        for ticket in 1..=10_000 {
            reply(&mut output, b"x", Some(ticket));
        }
        output.release(Ticket::of(10_000), |_| {});
        assert!(output.held.capacity() <= HELD_CAPACITY, "{}", output.held.capacity());
    }

    #[test]
    fn a_reply_that_is_turned_off_holds_nothing_but_its_ticket_counts() {
        let mut output = Output::default();
        reply(&mut output, b"", Some(9));
        assert_eq!((output.first_ticket(), output.held_since()), (None, None));
        assert_eq!(output.newest_ticket(), Some(Ticket::of(9)));
        output.release(Ticket::of(9), |_| {});
        assert_eq!(output.newest_ticket(), None);
    }

    #[test]
    fn held_bytes_are_never_removed() {
        let mut output = Output::default();
        reply(&mut output, b"ab", None);
        reply(&mut output, b"cd", Some(1));
        output.advance(100);
        assert_eq!((output.len(), output.sendable().len()), (2, 0));
    }
}
