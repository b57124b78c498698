//! Permanent loss of records in the log (`tenure log recover --unsafe`), and its effect on images that hold them.
//! Guarantees that a replica detects a loss by the epochs after it, even if it was disconnected, and doesn't wait for lost records. An
//! image that doesn't match the remaining log is discarded. This includes an image that reads lost records later, because a lost log
//! node may run again for a moment. Leaves to `follow` the comparison of image and log, and hiding the data until then.

use tenure_log::Description;
use tenure_types::Lsn;
use tracing::error;

use super::Replica;

/// Notes that the image matches the history in this description, or is still empty. Earlier positions beyond it are no longer
/// waited for.
pub(super) fn note_losses(replica: &Replica, log: &Description) {
    let held = {
        let mut state = replica.state.borrow_mut();
        if log.losses() <= state.losses {
            return;
        }
        state.losses = log.losses();
        state.highest_position.take()
    };
    if held > log.tail {
        report_loss(replica, held, log);
    }
}

/// Discards an image that holds lost records.
pub(super) fn discard_lost(replica: &Replica, log: &Description) {
    let held = replica.state.borrow().highest_held();
    report_loss(replica, held, log);
    replica.discard_image();
    // The loss was just reported.
    replica.state.borrow_mut().highest_position = None;
}

fn report_loss(replica: &Replica, held: Option<Lsn>, log: &Description) {
    let (held, left) = (Lsn::count(held), Lsn::count(log.tail));
    error!(
        ?replica,
        held,
        left,
        "the log has permanently lost acknowledged records of the shard, its data reverts to the remaining ones"
    );
    replica.tallies.lost_histories.update(|count| count + 1);
}
