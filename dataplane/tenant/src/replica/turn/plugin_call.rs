//! Execution of a plugin's command within a turn.
//! Guarantees that a failed call has no effect on the data, the effects, the hazards and the watches. Its error waits for the keys that it
//! looked up, like any reply. Expired keys of the command are deleted, and the deletions logged, before the guest starts.
//! A panic during the call leaves the shard broken, as with built-in commands.

use std::sync::Arc;

use tenure_engine::command::Flags;
use tenure_engine::{Args, Reply};
use tenure_ownership::life::Unavailable;
use tenure_types::User;

use super::{Turn, check_keys};
use crate::plugin::{CallOptions, EFFECTS_BYTES_MAX, PluginCommand, PluginError};
use crate::replica::{Refusal, State};

/// Error: the runtime of the guest didn't return the host.
struct HostLost;

impl Turn<'_> {
    /// Whether a plugin's command may run in this turn.
    pub(crate) fn can_run_plugin(&self, command: &PluginCommand) -> Result<(), Refusal> {
        self.can_run(command.spec().flags)?;
        command.plugin()?.check(self.now)?;
        Ok(())
    }

    /// Executes a plugin's command. The reply may leave after [`Turn::take_hold`], even if it is an error. After an error the caller must
    /// discard what was written of it. `user`: that of the client, if it has restrictions.
    pub(crate) fn run_plugin(
        &mut self,
        command: &PluginCommand,
        args: Args<'_>,
        user: Option<Arc<User>>,
        reply: &mut dyn Reply,
    ) -> Result<(), Refusal> {
        self.can_run_plugin(command)?;
        check_keys(&command.spec(), args)?;
        self.check_space(command.spec().flags, args)?;
        self.begin_change(command.spec().flags);
        self.state.image.count_hits_of(&command.spec(), args);
        let outcome = match self.prepare(command, args) {
            Ok(keys) => self.call(command, args, &keys, user, reply),
            Err(refusal) => Ok(Err(refusal)),
        };
        match outcome {
            Ok(outcome) => {
                if outcome.is_ok() {
                    self.state.image.sample_command(&command.spec(), args);
                }
                self.note();
                outcome
            }
            // The data is lost with the host, so the turn ends as after a panic.
            Err(HostLost) => Err(Unavailable::Damaged.into()),
        }
    }

    /// Makes the changes that stay even if the call fails: evicts keys, and deletes expired ones. Returns the indexes of the keys.
    fn prepare(&mut self, command: &PluginCommand, args: Args<'_>) -> Result<Vec<usize>, Refusal> {
        let spec = command.spec();
        self.admit_memory(spec.flags)?;
        let image = &mut self.state.image;
        let keys = spec.key_positions(args).unwrap_or_default();
        for index in &keys {
            image.peek(&args[*index])?;
        }
        Ok(keys)
    }

    fn call(
        &mut self,
        command: &PluginCommand,
        args: Args<'_>,
        keys: &[usize],
        user: Option<Arc<User>>,
        reply: &mut dyn Reply,
    ) -> Result<Result<(), Refusal>, HostLost> {
        let plugin = match command.plugin() {
            Ok(plugin) => plugin,
            Err(error) => return Ok(Err(error.into())),
        };
        let flags = command.spec().flags;
        let token = flags.has(Flags::WRITE).then(|| self.next_token()).flatten();
        let State { image, random, .. } = &mut *self.state;
        let options = CallOptions {
            seed: random.next(),
            flags,
            protocol: reply.protocol(),
            token,
            effects_bytes_max: image.effects_bytes().saturating_add(EFFECTS_BYTES_MAX),
        };
        let mut host = plugin.take_host();
        host.begin(args, keys, user, options);
        // The host limits the undo data.
        image.begin_undoable(usize::MAX);
        host.swap(image);
        let clock = self.replica.clock();
        let (host, outcome) = plugin.call(command, host, clock);
        let mut host = host.ok_or(HostLost)?;
        host.swap(image);
        let broken = host.end(outcome.is_ok().then_some(reply));
        if let Some(excess) = broken.as_ref().and_then(PluginError::as_fault) {
            plugin.note_fault(clock, command.name(), excess, host.has_large_input());
        }
        let outcome = final_outcome(broken, outcome);
        let token = token.filter(|_| host.has_taken_token());
        plugin.give_back(host);
        match outcome {
            Ok(()) => image.settle(),
            Err(_) => image.roll_back(),
        }
        // Also after a failure, because an error can contain the token.
        if let Some(token) = token {
            self.take_token(token);
        }
        Ok(outcome.map_err(Refusal::from))
    }

    fn next_token(&mut self) -> Option<u64> {
        let (now, written_at) = (self.state.image.now(), self.state.written_at);
        Some(self.state.pipeline.as_deref_mut()?.tokens().next(now, written_at))
    }

    /// Lets the reply wait for a record that keeps later owners from giving out the token again, even if the call has written nothing.
    fn take_token(&mut self, token: u64) {
        let state = &mut *self.state;
        let Some(pipeline) = state.pipeline.as_deref_mut() else {
            return;
        };
        state.written_at = state.written_at.max(pipeline.tokens().take(token));
        if state.image.effects_bytes() == 0 {
            state.image.tick();
        }
        self.hold = self.hold.max(Some(pipeline.open_ticket()));
    }
}

/// Combines the errors of host and guest. A broken guest has precedence, then the error of the host.
fn final_outcome(broken: Option<PluginError>, outcome: Result<(), PluginError>) -> Result<(), PluginError> {
    match (broken, outcome) {
        (_, Err(failed @ PluginError::Failed { .. })) => Err(failed),
        (Some(broken), _) => Err(broken),
        (None, outcome) => outcome,
    }
}
