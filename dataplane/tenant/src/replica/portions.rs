//! Portions of a parent in a resharding: the data that each child inherits from it.
//! Guarantees that every replica of a parent measures them and enforces their limits, so that these survive a failover. A write that doesn't
//! fit waits for the switch, for a short time. Leaves to the engine to refuse it, and to the control plane to choose the limits.

use std::cell::Cell;
use std::convert::Infallible;
use std::time::Duration;

use tenure_engine::Image;
use tenure_types::BootTime;
use tokio::task::yield_now;
use tokio::time::sleep;

use super::seal::SCRIPT_TIMEOUT;
use super::{Replica, Turn};

/// Number of keys that are counted while clients wait.
const COUNTED_AT_ONCE: usize = 2000;

/// Interval between checks whether the keys have to be counted again: after a load, or a flush that was undone.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Time after the limits have come in which writes wait for the switch.
const WAIT_MAX: Duration = Duration::from_secs(3);

/// Memory that a write is expected to need besides twice its size, in bytes.
const WRITE_BYTES_MIN: usize = 64 << 10;

/// Time since which the portions have limits.
#[derive(Debug, Default)]
pub(super) struct Limited(Cell<Option<BootTime>>);

/// Counts the keys of the portions while the replica is a parent, and reports when their limits hold. Never returns.
pub(super) async fn count_portions(replica: &Replica) -> Infallible {
    let (mut layouts, mut reported) = (replica.topology.layout_changes(), Vec::new());
    loop {
        while replica.state.borrow_mut().image.count_portions(COUNTED_AT_ONCE) {
            replica.give_way().await;
            yield_now().await;
        }
        if !replica.is_parent() {
            // The sender lives as long as the replica.
            let _ = layouts.changed().await;
            continue;
        }
        let portions = replica.state.borrow().image.portions();
        let limits = Vec::from_iter(portions.iter().map(|portion| portion.bytes_max));
        if limits.contains(&None) {
            replica.end_script_if_due();
        }
        if limits != reported {
            reported = limits;
            replica.reporting.news.report_now();
            replica.frontend.clients.wake_awaiting_memory();
        }
        // The last report may be from a moment between two checks, such as that after a load.
        replica.reporting.news.note_activity();
        sleep(CHECK_INTERVAL).await;
    }
}

impl Replica {
    /// Gives the image the portions of the current resharding, if it is that of a parent.
    pub(super) fn apply_portions(&self, image: &mut Image) {
        let (layout, stream) = (self.topology.layout(), self.stream());
        let limits = (layout.resharding.as_ref()).and_then(|resharding| resharding.portion_bytes_max.get(&stream));
        let bytes_max = limits.cloned().unwrap_or_default();
        let since = self.limited.0.get().unwrap_or_else(|| self.clock().boot());
        self.limited.0.set((!bytes_max.is_empty()).then_some(since));
        image.set_portions(layout.portions_of(stream), bytes_max);
    }

    /// Takes back a script that keeps the limits from holding, as the seal would. It might never end.
    fn end_script_if_due(&self) {
        let is_due = |since| self.clock().boot().elapsed_since(since) > SCRIPT_TIMEOUT;
        if self.limited.0.get().is_some_and(is_due) && self.state.borrow().script.is_some() {
            self.state.borrow_mut().abandon_script();
            // Releases the hazards of its keys.
            self.begin_turn().tick();
        }
    }

    /// Whether writes have to ask [`Replica::awaits_switch`].
    #[inline]
    pub(crate) fn has_portion_limits(&self) -> bool {
        self.limited.0.get().is_some()
    }

    /// Whether a write that brings this many bytes has to wait, because a portion may have no room for it. Its child can evict keys or grow.
    pub(crate) fn awaits_switch(&self, turn: &mut Turn<'_>, write_bytes: usize) -> bool {
        let needed_bytes = write_bytes.saturating_mul(2).saturating_add(WRITE_BYTES_MIN);
        (self.limited.0.get()).is_some_and(|since| turn.now().elapsed_since(since) < WAIT_MAX)
            && turn
                .image()
                .portion_room_bytes()
                .is_some_and(|room| room < needed_bytes)
    }
}
