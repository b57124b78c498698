//! Scripts that take longer than a turn.
//! Guarantees that a script is atomic although it pauses: meanwhile no other request reads or changes data, no key expires, and effects of
//! the script stay out of the log. A script that is stopped, or whose shard changes its owner, leaves no change.
//!
//! ```text
//!   begin_script ──▶ run … ──▶ end_script
//!                     │ ▲         ▲
//!               pause ▼ │ resume  │ roll_back
//!               State.script ─────┘  killed, or the epoch has ended
//! ```

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use tenure_engine::{Lookups, OwnedArgs};
use tenure_ownership::{Blocked, Standing, Ticket};
use tenure_types::BootTime;

use super::{MemoryNeed, OpenTransaction, Turn};
use crate::client::Client;
use crate::replica::{Refusal, State};

/// Time after which requests no longer wait for a script, but are refused.
const BUSY_AFTER: Duration = Duration::from_secs(5);

/// Script that continues in a later turn.
pub(crate) struct PausedScript {
    transaction: OpenTransaction,
    /// Client that runs it.
    client: Rc<Client>,
    begun_at: BootTime,
    blocked: Option<Blocked>,
    hold: Option<Ticket>,
    info: ScriptInfo,
    end: Option<ScriptEnd>,
    waiting: Waiting,
}

/// Clients whose requests wait for the end of a script, by id, each with its position in the queue.
#[derive(Default)]
struct Waiting(BTreeMap<u64, (usize, Rc<Client>)>);

/// Description of a running script for other clients.
#[derive(Debug, Clone)]
pub(crate) struct ScriptInfo {
    /// SHA-1 of a script, or the name of a function.
    pub(crate) name: Rc<str>,
    pub(crate) is_function: bool,
    /// The request, truncated.
    pub(crate) args: Rc<OwnedArgs>,
}

/// Reason why a paused script doesn't continue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ScriptEnd {
    #[error("ERR Script killed by user with {} KILL. Nothing was changed.", if *is_function { "FUNCTION" } else { "SCRIPT" })]
    Killed { is_function: bool },
    #[error("UNBLOCKED The script was stopped because the shard changes its owner. Nothing was changed.")]
    OwnerChanged,
}

impl Turn<'_> {
    /// Prepares for the commands of a script outside of a transaction. Its changes can be rolled back until it ends. `writes`: whether it may
    /// write.
    pub(crate) fn begin_script(&mut self, need: MemoryNeed, writes: bool) -> Result<(), Refusal> {
        self.begin_transaction(need, writes, 0)?;
        // None are sent while the script is paused.
        self.send_invalidations();
        self.begin_undoable();
        Ok(())
    }

    /// Lets the commands of the running script use memory although it is full.
    pub(crate) fn allow_full_memory(&mut self) {
        if let Some(transaction) = &mut self.transaction {
            transaction.is_full = false;
        }
    }

    /// Leaves the rest of a script to a later turn of its client. This turn can run no more commands.
    pub(crate) fn pause_script(&mut self, client: &Rc<Client>, info: &ScriptInfo) {
        let Some(transaction) = self.transaction.take() else {
            return;
        };
        let (begun_at, waiting) = match self.state.script.take() {
            Some(paused) => (paused.begun_at, paused.waiting),
            None => (self.now, Waiting::default()),
        };
        self.state.script = Some(PausedScript {
            transaction,
            client: Rc::clone(client),
            begun_at,
            blocked: self.status.blocked,
            hold: self.hold.take(),
            info: info.clone(),
            end: None,
            waiting,
        });
    }

    /// Continues the script of this client. Fails if it has to end; its changes are rolled back then.
    pub(crate) fn resume_script(&mut self, client: &Client) -> Result<(), ScriptEnd> {
        let State { script, image, .. } = &mut *self.state;
        let Some(paused) = script.as_mut().filter(|paused| paused.client.id == client.id) else {
            return Err(ScriptEnd::OwnerChanged);
        };
        if self.now.elapsed_since(paused.begun_at) >= BUSY_AFTER {
            // Waiting requests are refused from now on.
            paused.waiting.wake();
        }
        self.transaction = Some(OpenTransaction {
            // Effects from before the script may be in the log by now.
            effects_before: image.settled_bytes(),
            ..paused.transaction
        });
        self.status.blocked = paused.blocked;
        self.hold = self.hold.max(paused.hold);
        let is_owner_gone = self.status.standing() != Standing::Primary;
        match paused.end.or(is_owner_gone.then_some(ScriptEnd::OwnerChanged)) {
            None => Ok(()),
            Some(end) => {
                self.roll_back();
                self.end_script();
                Err(end)
            }
        }
    }

    /// Ends a script. Its changes become visible, unless they were rolled back.
    pub(crate) fn end_script(&mut self) {
        if let Some(mut paused) = self.state.script.take() {
            self.note_all_written();
            paused.waiting.wake();
            // Later commands of this turn don't inherit its time and its credit.
            self.state.image.begin_turn(self.wall, self.mode);
            self.status.blocked = self.state.refuses_writes();
        }
        self.end_transaction();
    }

    /// Whether a paused script keeps this turn from running commands. After some time they are refused.
    pub(crate) fn awaits_script(&self) -> Result<bool, Refusal> {
        let Some(paused) = self.state.script.as_ref().filter(|_| self.transaction.is_none()) else {
            return Ok(false);
        };
        if self.now.elapsed_since(paused.begun_at) < BUSY_AFTER {
            return Ok(true);
        }
        Err(Refusal::Busy {
            kill: kind(paused.info.is_function),
        })
    }

    /// Wakes a client when the paused script ends, after those that have waited longer. Returns false if there is no such script.
    pub(crate) fn wake_after_script(&mut self, client: &Rc<Client>) -> bool {
        let Some(Waiting(waiting)) = self.state.script.as_mut().map(|paused| &mut paused.waiting) else {
            return false;
        };
        let position = waiting.len();
        waiting.entry(client.id).or_insert((position, Rc::clone(client)));
        true
    }

    /// Returns the paused script, and the time for which it has run.
    pub(crate) fn paused_script(&self) -> Option<(ScriptInfo, Duration)> {
        let paused = self.state.script.as_ref()?;
        Some((paused.info.clone(), self.now.elapsed_since(paused.begun_at)))
    }

    /// Stops the paused script. `is_function`: whether a function is to be stopped, and no script.
    pub(crate) fn kill_script(&mut self, is_function: bool) -> Result<(), Refusal> {
        let paused = self.state.script.as_mut().ok_or(Refusal::NotBusy)?;
        let runs_function = paused.info.is_function;
        if runs_function != is_function {
            let kill = kind(runs_function);
            return Err(Refusal::Busy { kill });
        }
        paused.end = Some(ScriptEnd::Killed { is_function });
        paused.client.wake();
        Ok(())
    }

    /// Stops the paused script of a client that has disconnected.
    pub(crate) fn stop_script_of(&mut self, client: &Client) {
        if self.resume_script(client).is_ok() {
            self.roll_back();
            self.end_script();
        }
    }

    /// Notes that any key may have changed: those that a script wrote before a pause are noted for an earlier record.
    fn note_all_written(&mut self) {
        let State { image, pipeline, .. } = &mut *self.state;
        if image.effects_bytes() == image.settled_bytes() {
            return;
        }
        if let Some(pipeline) = pipeline {
            let all = Lookups {
                keys: Vec::new(),
                all: true,
            };
            pipeline.note_written(&all);
            self.hold = self.hold.max(Some(pipeline.open_ticket()));
            self.has_written = true;
        }
    }
}

fn kind(is_function: bool) -> &'static str {
    if is_function { "FUNCTION" } else { "SCRIPT" }
}

impl Waiting {
    fn wake(&mut self) {
        let mut waiting: Vec<_> = std::mem::take(&mut self.0).into_values().collect();
        waiting.sort_unstable_by_key(|(position, _)| *position);
        waiting.iter().for_each(|(_, client)| client.wake());
    }
}

impl State {
    /// Takes back the changes of a paused script, which then ends with an error. Must be called before the epoch ends. If the
    /// epoch goes on after all, a record must follow: the hazards of the script's keys are released only with one.
    pub(in crate::replica) fn abandon_script(&mut self) {
        if let Some(mut paused) = self.script.take() {
            self.image.roll_back();
            self.undoable_bytes.set(0);
            paused.client.wake();
            paused.waiting.wake();
        }
    }
}
