//! Witnesses: idle connections that were opened to a node before a fault, to read from it when another node may be the
//! owner.
//! Their reads are recorded in the histories and checked like all others.

use std::rc::Rc;

use tenure_histories::{CounterInput, ListInput, PairInput, RegisterInput};
use tokio::task::JoinHandle;

use super::POLL_INTERVAL;
use super::actor::Actor;

/// Idle connections to one node.
pub struct Witnesses(Vec<Actor>);

impl Witnesses {
    /// Two witnesses for each model.
    pub(super) const COUNT: usize = 8;

    pub(super) fn new(actors: Vec<Actor>) -> Self {
        Self(actors)
    }

    /// Lets each witness read one of the most recently used keys, which clients of another node may have changed.
    pub async fn ask(self) -> Asked {
        let asked = self.0.into_iter().enumerate().map(|(index, mut witness)| {
            tokio::task::spawn_local(async move {
                let shared = Rc::clone(&witness.shared);
                let read = match (index % 4, index / 4) {
                    (0, back) => witness.read_recent(&shared.registers, back, RegisterInput::Read).await,
                    (1, back) => witness.read_recent(&shared.lists, back, ListInput::Read).await,
                    (2, back) => witness.read_recent(&shared.pairs, back, PairInput::Read).await,
                    (_, back) => witness.read_recent(&shared.counters, back, CounterInput::Read).await,
                };
                shared.checked(read).unwrap_or(false)
            })
        });
        let asked = Asked(asked.collect());
        // Give the requests time to be sent. If they are sent later, the test detects less, but is still correct.
        tokio::time::sleep(POLL_INTERVAL).await;
        asked
    }
}

/// Witnesses with requests in flight.
pub struct Asked(Vec<JoinHandle<bool>>);

impl Asked {
    /// Number of witnesses.
    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// Waits for all answers and returns their number. The other requests were refused or timed out.
    pub async fn answered(self) -> usize {
        let answered = futures::future::join_all(self.0).await;
        answered.iter().filter(|answered| matches!(answered, Ok(true))).count()
    }
}
