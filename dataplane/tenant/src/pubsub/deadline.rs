//! Time limit for matching and delivering messages. Their work is the product of messages, patterns and subscribers, or of patterns and
//! the length of a channel, and a tenant chooses all of these.

use std::time::Duration;

use tenure_types::BootTime;

use super::Receivers;
use crate::clocks::Clocks;

/// Maximum time for the messages of one request. A thread counts as stuck after 10 s, and the request itself may have taken 5 s.
const TIME_MAX: Duration = Duration::from_secs(3);

/// Work between two readings of the clock. A byte of a channel is one unit, and so is a subscriber.
const WORK_PER_READING: usize = 16 << 10;

/// Work for each name that is tried. Little of it is typical, but a slow pattern takes 20 ms for each message.
const WORK_PER_NAME: usize = 512;

/// Deadline of a delivery. A small one never reads the clock.
pub(crate) struct Deadline<'c> {
    clocks: &'c Clocks,
    /// Time of the first reading.
    begun_at: Option<BootTime>,
    /// Work since the last reading.
    work: usize,
}

/// Error: the deadline has passed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "ERR matching the channel against the subscribed patterns takes more than {} s, nothing was published. Use fewer patterns, or a shorter channel",
    TIME_MAX.as_secs()
)]
pub(crate) struct TooSlow;

impl<'c> Deadline<'c> {
    pub(crate) fn new(clocks: &'c Clocks) -> Self {
        let (begun_at, work) = (None, 0);
        Self { clocks, begun_at, work }
    }

    /// Fails if there is no time left to try a name with these subscribers.
    pub(super) fn check(&mut self, channel: &[u8], receivers: &Receivers) -> Result<(), TooSlow> {
        self.work += WORK_PER_NAME + channel.len() + receivers.len();
        if self.work < WORK_PER_READING {
            return Ok(());
        }
        self.work = 0;
        let now = self.clocks.boot();
        let took = now.elapsed_since(*self.begun_at.get_or_insert(now));
        if took > TIME_MAX { Err(TooSlow) } else { Ok(()) }
    }
}
