//! Scripts that a session runs: the commands that they call, and their pauses.
//!
//! A script is a transaction whose commands Lua chooses. Each is checked as if the client had sent it. After an error of
//! the script its changes stay, as in Redis. If it is stopped, there are none.

use std::rc::Rc;
use std::time::Duration;

use tenure_engine::command::Flags;
use tenure_engine::{Args, CommandError, DatabaseNumber, OwnedArgs, Reply};
use tenure_ownership::Standing;
use tenure_scripts::{Execution, Host, Interpreter, Progress, ScriptError, Stopped};
use tracing::debug;

use super::{Dispatch, Found, KeySlots, Registered, Rejection, SessionCall, SessionError, Then};
use crate::output::Writer;
use crate::replica::{Refusal, ScriptInfo};

/// Time after which a script pauses.
const SLICE: Duration = Duration::from_millis(5);

/// Maximum time of a script that can't pause: in a transaction, or on a replica.
const UNPAUSED_MAX: Duration = Duration::from_secs(5);

/// Script that a session has begun.
#[derive(Debug)]
pub(crate) struct RunningScript {
    pub(crate) interpreter: Rc<Interpreter>,
    pub(crate) execution: Execution,
    /// Whether it may write.
    pub(crate) writes: bool,
    /// Whether it is refused if the memory is full. Otherwise only its commands are that need some.
    pub(crate) needs_memory: bool,
    /// Whether its keys may be in different slots of a cluster with several shards.
    pub(crate) may_cross_slots: bool,
    /// Name of the function. `None` for a script.
    pub(crate) function: Option<Rc<str>>,
    /// Slots of the keys that it has accessed.
    slots: KeySlots,
    /// Database that it has selected. The session keeps its own.
    database: DatabaseNumber,
    /// Its request, with which a paused script appears in the statistics. `None` before the first pause.
    request: Option<(Registered, Rc<OwnedArgs>)>,
    took: Duration,
}

impl RunningScript {
    pub(crate) fn new(interpreter: Rc<Interpreter>, execution: Execution, database: DatabaseNumber) -> Self {
        Self {
            interpreter,
            execution,
            writes: false,
            needs_memory: false,
            may_cross_slots: false,
            function: None,
            slots: KeySlots::None,
            database,
            request: None,
            took: Duration::ZERO,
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
    #[error(transparent)]
    Rejected(#[from] Rejection),
}

/// Host of a script, for one slice.
struct ScriptHost<'h, 'a, 'r> {
    dispatch: &'h mut Dispatch<'a, 'r>,
    writes: bool,
    may_cross_slots: bool,
    slots: KeySlots,
    /// Error that ends the script, even if it catches it.
    stopped: Option<Rejection>,
}

impl Host for ScriptHost<'_, '_, '_> {
    fn call(&mut self, args: Args<'_>, reply: &mut dyn Reply) -> Result<(), String> {
        if let Some(stopped) = &self.stopped {
            return Err(stopped.to_string());
        }
        self.run(args, reply).map_err(|error| {
            let text = error.to_string();
            if let CallError::Rejected(rejection) = error
                && rejection.undoes_all()
            {
                self.stopped = Some(rejection);
            }
            text
        })
    }

    fn may_call(&mut self, args: Args<'_>) -> Option<bool> {
        let found = self.dispatch.table.find(args.get(0)?, args.get(1));
        matches!(found, Found::Command(_)).then_some(true)
    }

    fn log(&mut self, level: i64, text: &[u8]) {
        let text = String::from_utf8_lossy(text);
        debug!(client = self.dispatch.client.id, level, %text, "message of a script");
    }
}

impl ScriptHost<'_, '_, '_> {
    fn run(&mut self, args: Args<'_>, reply: &mut dyn Reply) -> Result<(), CallError> {
        let Found::Command(command) = self.dispatch.table.find(&args[0], args.get(1)) else {
            return Err(CallError::Unknown);
        };
        let spec = command.spec();
        if !spec.arity.allows(args.len()) {
            return Err(CallError::WrongArity);
        }
        // Those that wait return at once, as in Redis since 7.2.
        let is_allowed = !spec.flags.has(Flags::NOSCRIPT) || spec.flags.has(Flags::BLOCKING);
        if !is_allowed || !self.dispatch.table.lists(&command) {
            return Err(CallError::NotAllowed);
        }
        if !self.writes && spec.flags.has(Flags::WRITE) {
            return Err(CallError::ReadOnly);
        }
        let slots = self.dispatch.admit(&command, args);
        let slots = slots.map_err(|rejection| match rejection.is_redirection() {
            true => CallError::NotLocal,
            false => CallError::Rejected(rejection),
        })?;
        self.slots = self.slots.and(slots);
        if let KeySlots::Several(_) = self.slots {
            if !self.may_cross_slots && self.dispatch.routes.check_together(self.slots).is_err() {
                return Err(CallError::CrossSlot);
            }
            self.dispatch.replica.note_crossed_slots();
        }
        let outcome = self.dispatch.run_for_script(&command, args, reply);
        let took = self.dispatch.turn.lap(true);
        let statistics = &self.dispatch.replica.statistics;
        statistics.record(command.name().as_str(), took, outcome.is_err());
        Ok(outcome?)
    }
}

impl Dispatch<'_, '_> {
    fn run_for_script(&mut self, command: &Registered, args: Args<'_>, reply: &mut dyn Reply) -> Result<(), Rejection> {
        self.turn.image().select(self.session.database);
        match command {
            Registered::Engine(command) => {
                // A script never waits. The command has written the reply for that.
                self.turn.run(command, args, reply)?;
                Ok(reply.check_length().map_err(Refusal::Command)?)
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
                })?;
                Ok(())
            }
            Registered::Plugin(_) => Err(SessionError::PluginInScript.into()),
        }
    }

    /// Runs the script that the session has begun, until it ends or pauses.
    pub(super) fn run_script(&mut self, command: &Registered, args: Args<'_>) -> Result<Then, Rejection> {
        let Some(mut script) = self.session.script.take() else {
            return Ok(Then::GoOn);
        };
        let in_transaction = self.session.runs_queue;
        if !in_transaction && script.request.is_none() {
            self.turn.begin_script(script.writes, script.needs_memory)?;
        }
        // Replicas apply records between two turns, and other commands of a transaction follow in this one.
        let may_pause = !in_transaction && self.turn.standing() == Standing::Primary;
        let database = std::mem::replace(&mut self.session.database, script.database);
        let mut host = ScriptHost {
            writes: script.writes,
            may_cross_slots: script.may_cross_slots,
            slots: script.slots,
            stopped: None,
            dispatch: self,
        };
        let time = if may_pause { SLICE } else { UNPAUSED_MAX };
        let progress = script.interpreter.resume(&mut script.execution, &mut host, time);
        let stopped = host.stopped.take();
        script.slots = host.slots;
        self.replica.scripts.charge();
        script.database = std::mem::replace(&mut self.session.database, database);
        let outcome = match (stopped, progress) {
            (Some(stopped), _) => Err(stopped),
            (None, Progress::Ended(Ok(answer))) => self.write_answer(&answer),
            (None, Progress::Ended(Err(error))) => Err(SessionError::Script(error).into()),
            (None, Progress::Paused) if may_pause => {
                let (_, args) = script.request.get_or_insert_with(|| {
                    (
                        command.clone(),
                        Rc::new(crate::statistics::cut(args).into_iter().collect()),
                    )
                });
                let info = ScriptInfo {
                    function: script.function.clone(),
                    args: Rc::clone(args),
                };
                self.turn.pause_script(self.client, &info);
                self.session.script = Some(script);
                return Ok(Then::Pause);
            }
            (None, Progress::Paused) => Err(SessionError::Script(Stopped::Stuck.into()).into()),
        };
        if !in_transaction {
            if outcome.as_ref().is_err_and(Rejection::undoes_all) {
                self.turn.roll_back();
            }
            self.turn.end_script();
        }
        outcome.map(|()| Then::GoOn)
    }

    /// Continues the paused script of this client.
    pub(crate) fn resume_script(&mut self) -> Then {
        let start = self.output.len();
        let outcome = match self.turn.resume_script(self.client) {
            Ok(()) => self.run_resumed(),
            Err(end) => {
                self.session.script = None;
                Err(SessionError::ScriptEnded(end).into())
            }
        };
        let then = self.finish(start, outcome);
        self.serve_blocked();
        then
    }

    fn run_resumed(&mut self) -> Result<Then, Rejection> {
        let script = self.session.script.as_ref();
        let Some((command, args)) = script.and_then(|script| script.request.clone()) else {
            return Ok(Then::GoOn);
        };
        self.has_run_write |= command.spec().flags.may_write();
        let before = script.map_or(Duration::ZERO, |script| script.took);
        let outcome = self.run_script(&command, args.as_args());
        let took = before + self.turn.lap(false);
        match &mut self.session.script {
            Some(script) => script.took = took,
            None => self.record(&command, args.as_args(), took, outcome.is_err()),
        }
        outcome
    }

    fn write_answer(&mut self, answer: &tenure_scripts::Answer) -> Result<(), Rejection> {
        let output_bytes_max = self.replica.clients.output_bytes_max(self.client, self.all_bytes_max());
        let mut reply = Writer::new(self.output, self.session.protocol, output_bytes_max);
        answer.write(&mut reply);
        reply.check_length().map_err(Refusal::Command)?;
        if let Some(error) = answer.as_error() {
            self.replica.statistics.record_error(error.as_bytes());
        }
        Ok(())
    }
}

impl Rejection {
    /// Whether the transaction or script in which this error occurs is rolled back: it has exceeded a limit of the platform.
    pub(super) fn undoes_all(&self) -> bool {
        matches!(
            self,
            Self::Refused(
                Refusal::TurnFull { .. }
                    | Refusal::Command(CommandError::UndoTooLarge { .. } | CommandError::ReplyTooLong { .. })
            ) | Self::Session(SessionError::Script(ScriptError::Stopped(_)))
        )
    }
}
