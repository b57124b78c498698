//! Scripts that take longer than a turn.
//! Guarantees that a script is atomic although it pauses: meanwhile no other request reads or changes data, no key expires, and effects of
//! the script stay out of the log. A script that is stopped, or whose shard changes its owner, leaves no change.
//!
//! ```text
//!   begin_script ──▶ run … ──▶ end_transaction
//!                     │ ▲         ▲
//!               pause ▼ │ resume  │ roll_back
//!               State.script ─────┘  killed, or the epoch has ended
//! ```

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use tenure_engine::{Lookups, OwnedArgs};
use tenure_ownership::{Standing, Ticket};
use tenure_types::BootTime;

use super::{OpenTransaction, Turn};
use crate::client::Client;
use crate::replica::{Refusal, Replica, State};

/// Time after which requests no longer wait for a script, but are refused.
const BUSY_AFTER: Duration = Duration::from_secs(5);

/// Script that continues in a later turn.
pub(crate) struct PausedScript {
    transaction: OpenTransaction,
    /// Client that runs it.
    client: Rc<Client>,
    begun_at: BootTime,
    may_write: bool,
    hold: Option<Ticket>,
    info: ScriptInfo,
    end: Option<ScriptEnd>,
    /// Clients whose requests wait for its end, by id.
    waiting: BTreeMap<u64, Rc<Client>>,
}

/// What others can see of a running script.
#[derive(Debug, Clone)]
pub(crate) struct ScriptInfo {
    /// Name of the function. `None` for a script.
    pub(crate) function: Option<Rc<str>>,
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
    /// Prepares for the commands of a script. Its changes can be rolled back until it ends. `writes`: whether it may write. `needs_memory`:
    /// whether it is refused if the memory is full. Otherwise only its commands are that need some.
    pub(crate) fn begin_script(&mut self, writes: bool, needs_memory: bool) -> Result<(), Refusal> {
        if writes && self.standing == Standing::Primary {
            let made = self.make_room();
            if needs_memory {
                made?;
            }
        }
        self.open_transaction(writes);
        self.begin_undoable();
        Ok(())
    }

    /// Leaves the rest of a script to a later turn of its client. This turn can run no more commands.
    pub(crate) fn pause_script(&mut self, client: &Rc<Client>, info: &ScriptInfo) {
        let Some(mut transaction) = self.transaction.take() else {
            return;
        };
        transaction.has_paused = true;
        let (begun_at, waiting) = match self.state.script.take() {
            Some(paused) => (paused.begun_at, paused.waiting),
            None => (self.now, BTreeMap::new()),
        };
        self.state.script = Some(PausedScript {
            transaction,
            client: Rc::clone(client),
            begun_at,
            may_write: self.may_write,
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
            // They are refused now.
            wake(&mut paused.waiting);
        }
        self.transaction = Some(OpenTransaction {
            // Effects from before the script may be in the log by now.
            effects_before: image.settled_bytes(),
            ..paused.transaction
        });
        self.may_write = paused.may_write;
        self.hold = self.hold.max(paused.hold);
        let is_owner_gone = paused.transaction.writes && self.standing != Standing::Primary;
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
        self.end_transaction();
        if let Some(mut paused) = self.state.script.take() {
            wake(&mut paused.waiting);
        }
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
            kill: kind(paused.info.function.is_some()),
        })
    }

    /// Returns the paused script, and the time for which it has run.
    pub(crate) fn paused_script(&self) -> Option<(ScriptInfo, Duration)> {
        let paused = self.state.script.as_ref()?;
        Some((paused.info.clone(), self.now.elapsed_since(paused.begun_at)))
    }

    /// Stops the paused script. `is_function`: whether a function is to be stopped, and no script.
    pub(crate) fn kill_script(&mut self, is_function: bool) -> Result<(), Refusal> {
        let paused = self.state.script.as_mut().ok_or(Refusal::NotBusy)?;
        let runs_function = paused.info.function.is_some();
        if runs_function != is_function {
            let kill = kind(runs_function);
            return Err(Refusal::Busy { kill });
        }
        paused.end = Some(ScriptEnd::Killed { is_function });
        paused.client.wake();
        Ok(())
    }

    /// Notes that any key may have changed: those that a script wrote before a pause are noted for an earlier record.
    pub(super) fn note_all_written(&mut self) {
        let State { image, role, .. } = &mut *self.state;
        if image.effects_bytes() == image.settled_bytes() {
            return;
        }
        if let Some(pipeline) = role.pipeline_mut() {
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

fn wake(waiting: &mut BTreeMap<u64, Rc<Client>>) {
    std::mem::take(waiting).values().for_each(|client| client.wake());
}

impl Replica {
    /// Takes back the changes of a paused script, which then ends with an error. Must be called before the epoch ends.
    pub(in crate::replica) fn abandon_script(&self) {
        let mut state = self.state.borrow_mut();
        if let Some(mut paused) = state.script.take() {
            state.image.roll_back();
            paused.client.wake();
            wake(&mut paused.waiting);
        }
    }

    /// Stops the paused script of a client that has disconnected.
    pub(crate) fn stop_script_of(&self, client: &Client) {
        let mut turn = self.begin_turn();
        if turn.resume_script(client).is_ok() {
            turn.roll_back();
            turn.end_script();
        }
    }

    /// Wakes a client when the paused script ends. Returns false if there is none.
    pub(in crate::replica) fn wake_after_script(&self, client: &Rc<Client>) -> bool {
        let mut state = self.state.borrow_mut();
        let Some(paused) = &mut state.script else {
            return false;
        };
        paused.waiting.insert(client.id, Rc::clone(client));
        true
    }
}
