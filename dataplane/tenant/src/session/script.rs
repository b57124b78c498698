//! Scripts that a session runs: the commands that they call, and their pauses.
//!
//! A script is a transaction whose commands Lua chooses. Each is checked as if the client had sent it. After an error of
//! the script its changes stay, as in Redis. If it is stopped, there are none.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tenure_engine::command::Flags;
use tenure_engine::{Args, CommandError, DatabaseNumber, OwnedArgs, Reply};
use tenure_ownership::Standing;
use tenure_ownership::life::Request;
use tenure_scripts::{Answer, Execution, Host, Interpreter, Progress, Script, ScriptError, Slice};
use tracing::debug;

use super::dispatch::run_plugin;
use super::{Dispatch, Found, KeySlots, Next, Registered, Rejection, SessionCall, SessionError};
use crate::access::{Lack, check};
use crate::layout::limit;
use crate::leases::STUCK_AFTER;
use crate::output::Writer;
use crate::plugin::{FoundPlugin, PluginError};
use crate::replica::{MemoryNeed, Refusal, ScriptInfo};
use crate::statistics::{self, Excerpt};
use crate::topology::Moved;

/// Time after which a script pauses.
const SLICE: Duration = Duration::from_millis(5);

/// Script that a session has begun.
#[derive(Debug)]
pub(crate) struct RunningScript {
    interpreter: Rc<Interpreter>,
    execution: Execution,
    script: Script,
    /// Whether it may write.
    writes: bool,
    /// Slots of the keys that it has declared or accessed.
    slots: KeySlots,
    /// Database that it has selected. The session keeps its own.
    database: DatabaseNumber,
    /// Its request, with which a paused script appears in the statistics. `None` before the first pause.
    request: Option<(Registered, Rc<OwnedArgs>)>,
    took: Duration,
    /// Time that its writes have taken. Replicas apply all of them without a pause.
    writes_took: Duration,
}

impl RunningScript {
    /// Prepares a script to run with these keys and arguments. `writes`: whether it may write.
    pub(crate) fn begin(
        interpreter: Rc<Interpreter>,
        script: &Script,
        (keys, args): (Args<'_>, Args<'_>),
        writes: bool,
        database: DatabaseNumber,
    ) -> Result<Self, ScriptError> {
        Ok(Self {
            execution: interpreter.begin(script, keys, args)?,
            interpreter,
            script: script.clone(),
            writes,
            slots: KeySlots::None,
            database,
            request: None,
            took: Duration::ZERO,
            writes_took: Duration::ZERO,
        })
    }

    /// Memory of its request, in bytes.
    pub(super) fn memory_bytes(&self) -> usize {
        self.request.as_ref().map_or(0, |(_, args)| args.as_args().bytes())
    }

    fn memory_need(&self) -> MemoryNeed {
        match self.script.flags {
            _ if !self.writes => MemoryNeed::None,
            flags if flags.is_strict && !flags.allow_oom => MemoryNeed::Certain,
            _ => MemoryNeed::Possible,
        }
    }
}

/// Error of a command that a script calls. The texts are those of Redis.
#[derive(Debug, thiserror::Error)]
enum CallError {
    #[error("ERR Unknown Redis command called from script")]
    Unknown,
    #[error("ERR Wrong number of args calling Redis command from script")]
    WrongArity,
    #[error("ERR This Redis command is not allowed from script")]
    NotAllowed,
    #[error("ERR Write commands are not allowed from read-only scripts.")]
    ReadOnly,
    #[error("ERR Script attempted to access a non local key in a cluster node")]
    NotLocal,
    #[error("ERR Script attempted to access keys that do not hash to the same slot")]
    CrossSlot,
    #[error("ERR ACL failure in script: {0}")]
    Denied(String),
    #[error(transparent)]
    Rejected(#[from] Rejection),
}

/// Host of a script, for one slice.
struct ScriptHost<'h, 'a, 'r> {
    dispatch: &'h mut Dispatch<'a, 'r>,
    writes: bool,
    may_cross_slots: bool,
    slots: KeySlots,
    writes_took: Duration,
    /// Error that ends the script, even if it catches it.
    stopped: Option<Rejection>,
}

impl Host for ScriptHost<'_, '_, '_> {
    fn request_bytes_max(&self) -> usize {
        limit(self.dispatch.routes.cluster().spec.request_bytes_max)
    }

    fn call(&mut self, args: Args<'_>, reply: &mut dyn Reply) -> Result<(), String> {
        if let Some(stopped) = &self.stopped {
            return Err(stopped.to_string());
        }
        self.run(args, reply).map_err(|error| {
            let text = error.to_string();
            self.stopped = match error {
                CallError::Rejected(rejection) if rejection.undoes_all() => Some(rejection),
                // Redis refuses no command for such a reason once a script has written, and scripts rely on that.
                CallError::Rejected(Rejection::Refused(
                    refusal @ Refusal::Command(CommandError::OutOfMemory | CommandError::NoCreditToExpire),
                )) if self.dispatch.turn.has_changes() => Some(SessionError::ScriptRefused(refusal).into()),
                CallError::Unknown
                | CallError::WrongArity
                | CallError::NotAllowed
                | CallError::ReadOnly
                | CallError::NotLocal
                | CallError::CrossSlot
                | CallError::Denied(_)
                | CallError::Rejected(_) => None,
            };
            text
        })
    }

    fn may_call(&mut self, args: Args<'_>) -> Option<bool> {
        let command = self.find(args).ok()?;
        let (spec, database) = (command.spec(), self.dispatch.session.database);
        let is_permitted = |user: Arc<_>| !spec.arity.allows(args.len()) || check(&user, &spec, args, database).is_ok();
        Some(self.dispatch.client.user().is_some_and(is_permitted))
    }

    fn log(&mut self, level: i64, text: &[u8]) {
        let text = String::from_utf8_lossy(text);
        debug!(client = self.dispatch.client.id, level, %text, "message of a script");
    }
}

impl ScriptHost<'_, '_, '_> {
    /// Finds the command of a call, among those of plugins too.
    fn find(&self, args: Args<'_>) -> Result<Registered, CallError> {
        let name = args.get(0).ok_or(CallError::Unknown)?;
        if let Found::Command(command) = self.dispatch.table.find(name, args.get(1)) {
            return Ok(command);
        }
        match self.dispatch.replica.plugins().find(name).ok_or(CallError::Unknown)? {
            FoundPlugin::Command(command) => Ok(Registered::Plugin(command)),
            FoundPlugin::NotReady { name } => {
                Err(Rejection::from(Refusal::from(PluginError::NotReady { name })).into())
            }
        }
    }

    fn run(&mut self, args: Args<'_>, reply: &mut dyn Reply) -> Result<(), CallError> {
        let command = self.find(args)?;
        let spec = command.spec();
        if !spec.arity.allows(args.len()) {
            return Err(CallError::WrongArity);
        }
        if spec.flags.has(Flags::NOSCRIPT) || !self.dispatch.table.lists(&command) {
            return Err(CallError::NotAllowed);
        }
        if !self.writes && (spec.flags.has(Flags::WRITE) || spec.flags.has(Flags::PUBLISHES)) {
            return Err(CallError::ReadOnly);
        }
        let slots = self.dispatch.check_call(&command, args);
        let slots = slots.map_err(|rejection| {
            if let Rejection::Denied(denial) = &rejection
                && !matches!(denial.lack, Lack::AllKeys(_))
            {
                return CallError::Denied(denial.text());
            }
            // Then this is a replica, so the script has changed nothing. The primary can run it again.
            let needs_primary = matches!(rejection, Rejection::Redirect { .. })
                || matches!(rejection, Rejection::Moved(Moved { slot, .. }) if self.dispatch.routes.has(slot));
            match rejection.is_redirection() && !needs_primary {
                true => CallError::NotLocal,
                false => CallError::Rejected(rejection),
            }
        })?;
        self.dispatch.routes.check_mode(&spec).map_err(Rejection::from)?;
        self.slots = self.slots.and(slots);
        if let KeySlots::Several(_) = self.slots {
            if !self.may_cross_slots && self.dispatch.routes.check_together(self.slots).is_err() {
                return Err(CallError::CrossSlot);
            }
            self.dispatch.replica.note_crossed_slots();
        }
        if self.writes_took > STUCK_AFTER {
            return Err(Rejection::from(SessionError::ScriptWritesTooSlow).into());
        }
        let clock = self.dispatch.replica.clock();
        let began = (!spec.flags.has(Flags::FAST.and(Flags::READONLY))).then(|| clock.boot());
        let outcome = self.dispatch.run_for_script(&command, args, reply);
        self.dispatch
            .replica
            .frontend
            .tracking
            .note_command(self.dispatch.client, &spec, args);
        // A lap includes the Lua code before the command. So quick reads, which aren't timed alone, count as 0 in the slow log.
        let lap = self.dispatch.turn.lap(began.is_none());
        let took = began.map(|began| self.dispatch.turn.looked_at().elapsed_since(began));
        if spec.flags.has(Flags::WRITE) {
            self.writes_took += took.unwrap_or_default();
        }
        let statistics = &self.dispatch.replica.statistics;
        statistics.count_run(&spec, took.unwrap_or(lap), outcome.is_err());
        let execution = self.dispatch.execution(&spec, args, took.unwrap_or_default(), 0);
        statistics.add_to_logs(&execution, || clock.wall());
        self.dispatch.client.commands.update(|count| count + 1);
        self.dispatch.show_to_monitors(&spec, args, &"lua");
        outcome
    }
}

impl Dispatch<'_, '_> {
    fn run_for_script(&mut self, command: &Registered, args: Args<'_>, reply: &mut dyn Reply) -> Result<(), CallError> {
        self.turn.image().select(self.session.database);
        match command {
            Registered::Engine(command) => {
                // A script never waits. The command has written the reply for that.
                self.turn.run(command, args, reply).map_err(Rejection::from)?;
            }
            Registered::Session(command) => {
                (command.run)(&mut SessionCall {
                    args,
                    session: self.session,
                    turn: self.turn,
                    replica: self.replica,
                    client: self.client,
                    table: self.table,
                    reply,
                })
                .map_err(Rejection::from)?;
            }
            Registered::Plugin(command) => run_plugin(self.turn, self.replica, self.client, command, args, reply)?,
        }
        Ok(())
    }

    /// Runs the script that the session has begun, until it ends or pauses.
    pub(super) fn run_script(&mut self, command: &Registered, args: Args<'_>) -> Result<Next, Rejection> {
        let Some(mut script) = self.session.script.take() else {
            return Ok(Next::Continue);
        };
        let in_transaction = self.session.runs_queue;
        if script.request.is_none() {
            script.slots = KeySlots::of(&command.spec(), args);
            if script.writes && script.script.flags.is_strict {
                // The header of the script declares writes, so a replica redirects it before it runs.
                let request = Request {
                    is_readonly: false,
                    ..self.describe(command, script.slots)
                };
                self.check_route(script.slots, self.turn.status().admit(&request))?;
                self.turn.can_run(Flags::WRITE).map_err(SessionError::from)?;
            }
            if !in_transaction {
                self.turn.begin_script(script.memory_need(), script.writes)?;
            }
            if script.script.flags.allow_oom {
                self.turn.allow_full_memory();
            }
        }
        // Replicas apply records between two turns, and other commands of a transaction follow in this one.
        let may_pause = !in_transaction && self.turn.standing() == Standing::Primary;
        let Some(outcome) = self.run_slice(&mut script, may_pause) else {
            script
                .request
                .get_or_insert_with(|| (command.clone(), Rc::new(args.to_owned())));
            let info = ScriptInfo {
                name: Rc::clone(&script.script.name),
                is_function: script.script.is_function,
                args: Rc::new(Excerpt::LOGGED.of(&command.spec(), args).into_iter().collect()),
            };
            self.turn.pause_script(self.client, &info);
            self.session.script = Some(script);
            return Ok(Next::Pause);
        };
        drop(script);
        self.replica.scripts.clean_up();
        // Only now the size of its effects is known.
        let outcome = match self.turn.has_changes().then(|| self.turn.check_log_space(0)) {
            Some(Err(refusal)) => Err(SessionError::ScriptRefused(refusal).into()),
            Some(Ok(())) | None => outcome,
        };
        if !in_transaction {
            if outcome.as_ref().is_err_and(Rejection::undoes_all) {
                self.turn.roll_back();
            }
            self.turn.end_script();
        }
        outcome.map(|()| Next::Continue)
    }

    /// Runs a script for one slice, and writes its reply if it ends. Returns `None` if it has paused.
    fn run_slice(&mut self, script: &mut RunningScript, may_pause: bool) -> Option<Result<(), Rejection>> {
        if !self.routes.cluster().tenant_spec.scripts {
            return Some(Err(SessionError::ScriptsOff.into()));
        }
        let slice = Slice {
            pause_after: may_pause.then_some(SLICE),
            // The script may just have been compiled.
            busy_for: self.replica.clock().boot().elapsed_since(self.turn.now()),
        };
        // SELECT and READONLY in a script don't change the session.
        let database = std::mem::replace(&mut self.session.database, script.database);
        let (readonly, flags) = (self.session.readonly, script.script.flags);
        let mut host = ScriptHost {
            writes: script.writes,
            may_cross_slots: flags.allow_cross_slot_keys || !flags.is_strict,
            slots: script.slots,
            writes_took: script.writes_took,
            stopped: None,
            dispatch: self,
        };
        let progress = script.interpreter.resume(&mut script.execution, &mut host, slice);
        let stopped = host.stopped;
        (script.slots, script.writes_took) = (host.slots, host.writes_took);
        script.database = std::mem::replace(&mut self.session.database, database);
        self.session.readonly = readonly;
        Some(match (progress, stopped) {
            (Progress::Ended(Err(error @ ScriptError::Stopped(_))), _) | (Progress::Ended(Err(error)), None) => {
                Err(SessionError::Script(error).into())
            }
            (_, Some(stopped)) => Err(stopped),
            (Progress::Ended(Ok(answer)), None) => self.write_answer(&answer),
            (Progress::Paused, None) => Err(self.turn.count_changes().err()?.into()),
        })
    }

    /// Continues the paused script of this client.
    pub(crate) fn resume_script(&mut self) -> Next {
        let start = self.output.len();
        let outcome = match self.turn.resume_script(self.client) {
            Ok(()) => self.run_resumed(),
            Err(end) => {
                self.session.script = None;
                Err(SessionError::ScriptEnded(end).into())
            }
        };
        let next = self.finish(start, outcome);
        self.serve_blocked();
        next
    }

    fn run_resumed(&mut self) -> Result<Next, Rejection> {
        let script = self.session.script.as_ref();
        let Some((command, args)) = script.and_then(|script| script.request.clone()) else {
            return Ok(Next::Continue);
        };
        self.has_run_write |= command.spec().flags.may_write();
        let before = script.map_or(Duration::ZERO, |script| script.took);
        let start = self.output.len();
        let outcome = self.run_script(&command, args.as_args());
        let took = before + self.turn.lap(false);
        match &mut self.session.script {
            Some(script) => script.took = took,
            None => self.record(&statistics::Execution {
                has_failed: outcome.is_err(),
                ..self.execution(
                    &command.spec(),
                    args.as_args(),
                    took,
                    self.output.len().saturating_sub(start),
                )
            }),
        }
        outcome
    }

    fn write_answer(&mut self, answer: &Answer) -> Result<(), Rejection> {
        let output_bytes_max = self.output_bytes_max();
        let mut reply = Writer::new(self.output, self.session.protocol, output_bytes_max);
        answer
            .write(&mut reply)
            .map_err(|stopped| SessionError::Script(stopped.into()))?;
        reply.check_length().map_err(Refusal::Command)?;
        if let Some(error) = answer.as_error() {
            self.replica.statistics.record_error(&error);
        }
        Ok(())
    }
}

impl Rejection {
    /// Whether the transaction or script in which this error occurs is rolled back: it has exceeded a limit of the platform,
    /// or must run on the primary.
    pub(super) fn undoes_all(&self) -> bool {
        matches!(
            self,
            Self::Moved(_)
                | Self::Redirect { .. }
                | Self::Refused(
                    Refusal::TurnFull { .. }
                        | Refusal::NoMemoryForChanges { .. }
                        | Refusal::Command(
                            CommandError::UndoTooLarge { .. }
                                | CommandError::ReplyTooLong { .. }
                                | CommandError::ResultTooLarge { .. }
                                | CommandError::NoLogSpace
                        )
                )
                | Self::Session(
                    SessionError::Script(ScriptError::Stopped(_))
                        | SessionError::ScriptRefused(_)
                        | SessionError::ScriptWritesTooSlow
                        | SessionError::ScriptsOff
                        | SessionError::Refused(
                            Refusal::TurnFull { .. }
                                | Refusal::NoMemoryForChanges { .. }
                                | Refusal::Command(CommandError::UndoTooLarge { .. })
                        )
                )
        )
    }
}
