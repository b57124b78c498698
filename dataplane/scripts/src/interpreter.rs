//! The interpreter: compiles scripts and runs them, with limits on memory and time.
//!
//! It is Luau, which runs code for Lua 5.1. In Lua 5.1 itself, one line can overflow the stack of the process or search a
//! text for ever. Bytecode is never loaded, since it could do anything.
#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "the values and errors of Lua are not ours to list"
)]

use std::cell::{Cell, RefCell};
use std::fmt;
use std::rc::Rc;
use std::time::{Duration, Instant};

use mlua::chunk::{ChunkMode, Compiler};
use mlua::{Error, Function, Lua, LuaOptions, MultiValue, StdLib, Table, Thread, Value, VmState};
use sha1::{Digest, Sha1};
use tenure_engine::{Args, OwnedArgs, Protocol, Reply};

use crate::answer::Answer;
use crate::header::{self, Flags, HeaderError};
use crate::libraries::{bits, json, msgpack, structs};
use crate::reply::{LuaReply, text_of};

/// Source of the global variables and of `redis`.
const GLOBALS: &str = include_str!("redis.luau");
const GLOBALS_NAME: &str = "redis";

/// Names of scripts and libraries in errors: that of their source, and what the compiler says that it compiles.
const SCRIPT: (&str, &str) = ("@user_script", "script (new function)");
const LIBRARY: (&str, &str) = ("@user_function", "function");

/// Maximum time for which a script can go on after it was asked to pause. Only a script that runs inside a coroutine, a
/// comparison or a replacement function takes longer than moments.
const UNPAUSED_MAX: Duration = Duration::from_secs(5);

/// Maximum time for which the code of a library runs when it is loaded.
const LOAD_TIME_MAX: Duration = Duration::from_millis(500);

/// Memory that the interpreter keeps while no script runs, in bytes, if most of it could be garbage.
const IDLE_BYTES_MAX: usize = 16 << 20;

/// Number of calls and loops of a script between two looks at the clock.
const STEPS_PER_LOOK: u32 = 256;

/// Message of the interpreter when its memory is full.
const LACKS_MEMORY: &str = "not enough memory";

/// What a script can do besides computing.
pub trait Host {
    /// Runs a command. An error is the whole text of the error reply.
    fn call(&mut self, args: Args<'_>, reply: &mut dyn Reply) -> Result<(), String>;

    /// Whether the user of the script may run a command. `None` if there is no such command.
    fn may_call(&mut self, args: Args<'_>) -> Option<bool>;

    /// Logs a message. The level is 0 for debugging and 3 for warnings.
    fn log(&mut self, level: i64, text: &[u8]);
}

/// Options of an interpreter.
#[derive(Debug, Clone, Copy)]
pub struct Options<'o> {
    /// Maximum memory of all scripts and their data, in bytes.
    pub memory_bytes_max: usize,
    /// Version of Redis that scripts see, such as `7.2.4`.
    pub version: &'o str,
}

/// Interpreter with its compiled scripts. One script runs at a time.
pub struct Interpreter {
    lua: Lua,
    /// Global variables of scripts. Read-only, except for `KEYS` and `ARGV`.
    globals: Table,
    run: Function,
    run_library: Function,
    set_host: Function,
    control: Rc<Control>,
    /// Coroutine of an ended script, for the next one.
    idle: Cell<Option<Thread>>,
}

impl fmt::Debug for Interpreter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bytes = self.memory_bytes();
        f.debug_struct("Interpreter")
            .field("memory_bytes", &bytes)
            .finish_non_exhaustive()
    }
}

/// State that the functions of the interpreter share.
struct Control {
    /// Time at which the running script should pause.
    pause_at: Cell<Instant>,
    /// Time for which the script may go on after that.
    unpaused_max: Cell<Duration>,
    steps_left: Cell<u32>,
    /// Coroutine of the running script. Others can't be paused: their creator would take it for the end of their work.
    main: RefCell<Option<Thread>>,
    stopped: Cell<Option<Stopped>>,
    /// Version of the protocol that the running script has chosen.
    protocol: Cell<Protocol>,
    /// Whether the memory was full. The next script collects the garbage first, which Luau does only while it has memory.
    is_full: Cell<bool>,
    /// Memory after the last collection of all garbage, in bytes.
    collected_bytes: Cell<usize>,
}

/// Compiled script or function.
#[derive(Debug, Clone)]
pub struct Script {
    function: Function,
    /// Name in errors: the hash of a script, or the name of a function.
    name: Rc<str>,
    /// Flags that it declares.
    pub flags: Flags,
    /// Whether the keys and arguments are parameters. Otherwise they are global variables.
    has_parameters: bool,
}

impl Script {
    /// Name of the script: its SHA-1, or the name of the function.
    pub fn name(&self) -> &str {
        &self.name
    }
}

/// Function of a library.
#[derive(Debug, Clone)]
pub struct LibraryFunction {
    /// The name.
    pub name: Rc<str>,
    /// The description, if there is one.
    pub description: Option<String>,
    /// The compiled function.
    pub script: Script,
}

/// Script that is running or paused. Stops when it is dropped.
#[derive(Debug)]
pub struct Execution {
    thread: Thread,
    /// Arguments of the first step.
    arguments: Option<MultiValue>,
    name: Rc<str>,
    protocol: Protocol,
}

/// State of a script after a step.
#[derive(Debug)]
pub enum Progress {
    /// The script has more to do.
    Paused,
    /// The script has ended.
    Ended(Result<Answer, ScriptError>),
}

/// Reason why a script was stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Stopped {
    /// It needed more memory than the interpreter may have.
    #[error("ERR the script needs more than {bytes_max} bytes of memory")]
    Memory {
        /// The limit in bytes.
        bytes_max: usize,
    },
    /// It ran for too long in a place where it can't pause.
    #[error("ERR the script ran for {seconds} s without a place where it can pause", seconds = UNPAUSED_MAX.as_secs())]
    Stuck,
    /// The code of a library ran for too long.
    #[error("ERR FUNCTION LOAD timeout")]
    LoadTimeout,
}

/// Error of a script.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ScriptError {
    /// The script has raised an error. The text is that of the error reply.
    #[error("{text}")]
    Raised {
        /// Text of the error reply.
        text: String,
    },
    /// The script has exceeded a limit.
    #[error(transparent)]
    Stopped(#[from] Stopped),
    /// The script can't be compiled.
    #[error("ERR Error compiling {what}: {message}")]
    Compile {
        /// Kind of the script.
        what: &'static str,
        /// Message of the compiler.
        message: String,
    },
    /// The first line of the script is invalid.
    #[error("ERR {0}")]
    Header(#[from] HeaderError),
}

impl Interpreter {
    /// Creates an interpreter. Fails if it has too little memory for that.
    pub fn new(options: Options<'_>) -> Result<Self, ScriptError> {
        Self::create(options).map_err(|error| ScriptError::Raised {
            text: format!("ERR the interpreter could not be started: {error}"),
        })
    }

    fn create(options: Options<'_>) -> mlua::Result<Self> {
        let libraries = StdLib::COROUTINE | StdLib::TABLE | StdLib::STRING | StdLib::MATH | StdLib::OS | StdLib::DEBUG;
        let lua = Lua::new_with(libraries, LuaOptions::new())?;
        lua.set_memory_limit(options.memory_bytes_max)?;
        let compiler = Compiler::new().set_mutable_globals(["KEYS", "ARGV"]);
        lua.set_compiler(compiler);
        let control = Rc::new(Control {
            pause_at: Cell::new(Instant::now()),
            unpaused_max: Cell::new(UNPAUSED_MAX),
            steps_left: Cell::new(STEPS_PER_LOOK),
            main: RefCell::new(None),
            stopped: Cell::new(None),
            protocol: Cell::new(Protocol::Resp2),
            is_full: Cell::new(false),
            collected_bytes: Cell::new(0),
        });
        let server = server_table(&lua, options.version, &control)?;
        let chunk = lua
            .load(GLOBALS)
            .set_name(format!("={GLOBALS_NAME}"))
            .set_mode(ChunkMode::Text);
        let parts: Table = chunk.call(server)?;
        lua.set_globals(parts.get("globals")?)?;
        lua.sandbox(true)?;
        let globals = lua.globals();
        globals.raw_set("_G", &globals)?;
        globals.set_readonly(true);
        let interrupted = Rc::clone(&control);
        lua.set_interrupt(move |lua| interrupted.look(lua));
        Ok(Self {
            run: parts.get("run")?,
            run_library: parts.get("run_library")?,
            set_host: parts.get("set_host")?,
            globals,
            lua,
            control,
            idle: Cell::new(None),
        })
    }

    /// Changes the limit of its memory, in bytes.
    pub fn limit_memory(&self, bytes_max: usize) {
        // It fails only if Lua has another allocator.
        let _ = self.lua.set_memory_limit(bytes_max);
    }

    /// Memory of the interpreter, in bytes.
    pub fn memory_bytes(&self) -> usize {
        self.lua.used_memory()
    }

    /// Frees the memory of values that no script can reach any more, if the memory was full.
    fn collect_garbage(&self) {
        if self.control.is_full.take() {
            self.collect_all_garbage();
        }
    }

    /// Returns the name of a script: the SHA-1 of its text.
    pub fn name(script: &[u8]) -> String {
        const DIGITS: [char; 16] = [
            '0', '1', '2', '3', '4', '5', '6', '7', '8', '9', 'a', 'b', 'c', 'd', 'e', 'f',
        ];
        let digits = |byte: u8| [byte >> 4, byte & 15].map(|digit| DIGITS[usize::from(digit)]);
        Sha1::digest(script).into_iter().flat_map(digits).collect()
    }

    /// Compiles a script.
    pub fn compile(&self, name: &str, script: &[u8]) -> Result<Script, ScriptError> {
        let (flags, code) = header::split(script)?;
        Ok(Script {
            function: self.load(SCRIPT, code)?,
            name: name.into(),
            flags,
            has_parameters: false,
        })
    }

    fn collect_all_garbage(&self) {
        // It fails only if a finalizer does, and scripts can't have any.
        let _ = self.lua.gc_collect();
        self.control.collected_bytes.set(self.memory_bytes());
    }

    fn load(&self, (source, what): (&str, &'static str), code: &[u8]) -> Result<Function, ScriptError> {
        self.collect_garbage();
        let chunk = self.lua.load(code).set_name(source).set_mode(ChunkMode::Text);
        chunk.into_function().map_err(|error| match error {
            Error::SyntaxError { message, .. } => ScriptError::Compile { what, message },
            other => match message(&other) {
                text if text == LACKS_MEMORY => self.out_of_memory().into(),
                message => ScriptError::Compile { what, message },
            },
        })
    }

    /// Compiles a library and runs its code, without its first line. Returns the functions that it registers.
    pub fn load_library(&self, library: &[u8]) -> Result<Vec<LibraryFunction>, ScriptError> {
        let end = library.iter().position(|byte| *byte == b'\n').unwrap_or(library.len());
        let code = self.load(LIBRARY, library.get(end..).unwrap_or_default())?;
        self.begin_step(LOAD_TIME_MAX, Duration::ZERO);
        let returned: mlua::Result<(bool, Value)> = self.run_library.call(code);
        let functions = match self.outcome(returned)? {
            (true, Value::Table(functions)) => functions,
            (_, problem) => {
                return Err(match self.raised(&problem, None) {
                    ScriptError::Raised { text } => ScriptError::Raised {
                        text: format!("ERR Error registering functions: {text}"),
                    },
                    other => other,
                });
            }
        };
        let read = |function: Table| -> mlua::Result<LibraryFunction> {
            let name: Rc<str> = function.get::<String>("name")?.into();
            let names: Vec<String> = function.get("flags")?;
            let flags = Flags::parse(names.iter().map(String::as_str)).unwrap_or(Flags::UNDECLARED);
            Ok(LibraryFunction {
                description: function.get("description")?,
                script: Script {
                    function: function.get("callback")?,
                    name: Rc::clone(&name),
                    flags,
                    has_parameters: true,
                },
                name,
            })
        };
        let functions = functions.sequence_values().map(|function| read(function?));
        functions
            .collect::<mlua::Result<_>>()
            .map_err(|error| ScriptError::Raised {
                text: format!("ERR {}", message(&error)),
            })
    }

    /// Prepares a script to run with these keys and arguments.
    pub fn begin(&self, script: &Script, keys: Args<'_>, args: Args<'_>) -> Result<Execution, ScriptError> {
        self.collect_garbage();
        let begun = || {
            let strings = |args: Args<'_>| {
                let strings = args.iter().map(|arg| self.lua.create_string(arg));
                let table = self.lua.create_table_with_capacity(args.len(), 0)?;
                for (index, string) in strings.enumerate() {
                    table.raw_seti(index + 1, string?)?;
                }
                Ok::<_, Error>(table)
            };
            let (keys, args) = (strings(keys)?, strings(args)?);
            let mut arguments = MultiValue::new();
            arguments.push_back(Value::Function(script.function.clone()));
            if script.has_parameters {
                arguments.extend([Value::Table(keys), Value::Table(args)]);
            } else {
                self.globals.set_readonly(false);
                let set = self.globals.raw_set("KEYS", keys);
                let set = set.and_then(|()| self.globals.raw_set("ARGV", args));
                self.globals.set_readonly(true);
                set?;
            }
            let idle = self.idle.take();
            let reused = idle.filter(|thread| thread.reset(self.run.clone()).is_ok());
            Ok::<_, Error>((
                reused.map_or_else(|| self.lua.create_thread(self.run.clone()), Ok)?,
                arguments,
            ))
        };
        let (thread, arguments) = begun().map_err(|_| self.out_of_memory())?;
        Ok(Execution {
            thread,
            arguments: Some(arguments),
            name: Rc::clone(&script.name),
            protocol: Protocol::Resp2,
        })
    }

    /// Runs a script until it ends, or pauses after about this time.
    pub fn resume(&self, execution: &mut Execution, host: &mut dyn Host, time: Duration) -> Progress {
        self.control.protocol.set(execution.protocol);
        self.control.main.replace(Some(execution.thread.clone()));
        self.begin_step(time, UNPAUSED_MAX);
        let host = RefCell::new((host, OwnedArgs::default()));
        let returned = self.lua.scope(|scope| {
            let ask = scope.create_function(|lua, (what, args): (i64, MultiValue)| {
                let (host, buffer) = &mut *host.borrow_mut();
                ask(lua, *host, buffer, &self.control, what, &args)
            })?;
            self.set_host.call::<()>(ask)?;
            execution
                .thread
                .resume::<(Option<bool>, Value)>(execution.arguments.take().unwrap_or_default())
        });
        // Fails only without memory. The function that stays then refuses every call.
        let _ = self.set_host.call::<()>(Value::Nil);
        self.control.main.replace(None);
        execution.protocol = self.control.protocol.get();
        if execution.thread.is_resumable() && returned.is_ok() {
            return Progress::Paused;
        }
        let protocol = execution.protocol;
        let kept_bytes = self.control.collected_bytes.get().saturating_mul(2).max(IDLE_BYTES_MAX);
        if self.memory_bytes() > kept_bytes {
            // Luau collects only while scripts run, and the next one may come late.
            self.collect_all_garbage();
        }
        Progress::Ended(match self.outcome(returned) {
            Ok((Some(true), value)) => {
                self.idle.set(Some(execution.thread.clone()));
                Ok(Answer { value, protocol })
            }
            Ok((_, problem)) => Err(self.raised(&problem, Some(&execution.name))),
            Err(error) => Err(error),
        })
    }

    fn begin_step(&self, time: Duration, unpaused_max: Duration) {
        self.control.pause_at.set(Instant::now() + time);
        self.control.unpaused_max.set(unpaused_max);
        self.control.steps_left.set(STEPS_PER_LOOK);
        self.control.stopped.set(None);
    }

    /// Returns what a script returned, or why it was stopped. A script can catch the errors that stop it, but no longer
    /// goes on then.
    fn outcome<T>(&self, returned: mlua::Result<T>) -> Result<T, ScriptError> {
        if let Some(stopped) = self.control.stopped.take() {
            return Err(stopped.into());
        }
        returned.map_err(|error| match message(&error).as_str() {
            LACKS_MEMORY => self.out_of_memory().into(),
            text => ScriptError::Raised {
                text: format!("ERR {text}"),
            },
        })
    }

    /// Returns the error that a script has raised, from its description.
    fn raised(&self, problem: &Value, name: Option<&str>) -> ScriptError {
        let Value::Table(problem) = problem else {
            return match problem.to_string().unwrap_or_default().as_str() {
                LACKS_MEMORY => self.out_of_memory().into(),
                text => ScriptError::Raised {
                    text: format!("ERR {text}"),
                },
            };
        };
        let mut text: String = problem.get("err").unwrap_or_default();
        // Scripts compare the text, which begins with a small letter in Luau.
        text = text.replacen(
            "attempt to modify a readonly table",
            "Attempt to modify a readonly table",
            1,
        );
        if let Some(name) = name {
            let source: String = problem.get("source").unwrap_or_else(|_| "user_script".to_owned());
            let line: i64 = problem.get("line").unwrap_or_default();
            text = format!("{text} script: {name}, on @{source}:{line}.");
        }
        ScriptError::Raised { text }
    }

    fn out_of_memory(&self) -> Stopped {
        self.control.is_full.set(true);
        // The limit is returned only when it is set.
        let bytes_max = self.lua.set_memory_limit(0).unwrap_or_default();
        let _ = self.lua.set_memory_limit(bytes_max);
        Stopped::Memory { bytes_max }
    }
}

impl Control {
    /// Decides whether the running script goes on. Called at each of its calls and loops.
    fn look(&self, lua: &Lua) -> mlua::Result<VmState> {
        if let Some(steps_left) = self.steps_left.get().checked_sub(1) {
            self.steps_left.set(steps_left);
            return Ok(VmState::Continue);
        }
        let now = Instant::now();
        if now < self.pause_at.get() {
            self.steps_left.set(STEPS_PER_LOOK);
            return Ok(VmState::Continue);
        }
        if now >= self.pause_at.get() + self.unpaused_max.get() {
            let stopped = match *self.main.borrow() {
                Some(_) => Stopped::Stuck,
                None => Stopped::LoadTimeout,
            };
            self.stopped.set(Some(stopped));
            // The next step of the script fails too, if it catches this error.
            return Err(Error::runtime(stopped));
        }
        let is_main = self.main.borrow().as_ref() == Some(&lua.current_thread());
        // A pause within `redis.call` would keep the function that belongs to this step.
        let is_asking = lua.inspect_stack(0, |debug| debug.source().short_src.as_deref() == Some(GLOBALS_NAME));
        Ok(match is_main && is_asking == Some(false) {
            true => VmState::Yield,
            false => VmState::Continue,
        })
    }
}

/// Returns what the global variables are made of: functions and libraries that are not written in Lua.
fn server_table(lua: &Lua, version: &str, control: &Rc<Control>) -> mlua::Result<Table> {
    let server = lua.create_table()?;
    server.set("bit", bits::table(lua)?)?;
    server.set("cjson", json::table(lua)?)?;
    server.set("cmsgpack", msgpack::table(lua)?)?;
    server.set("struct", structs::table(lua)?)?;
    server.set("version", version)?;
    let numbers = version.split('.').map(|number| number.parse::<u32>().unwrap_or(0));
    server.set("version_number", numbers.fold(0, |sum, number| sum << 8 | number))?;
    let control = Rc::clone(control);
    let setresp = lua.create_function(move |_, version: i64| {
        let protocol = if version == 3 { Protocol::Resp3 } else { Protocol::Resp2 };
        control.protocol.set(protocol);
        Ok(())
    })?;
    server.set("setresp", setresp)?;
    let sha1hex = |_: &Lua, text: mlua::LuaString| Ok(Interpreter::name(&text.as_bytes()));
    server.set("sha1hex", lua.create_function(sha1hex)?)?;
    let text_of = |_: &Lua, problem: Value| {
        Ok(match problem {
            Value::Error(error) => message(&error),
            other => other.to_string().unwrap_or_default(),
        })
    };
    server.set("text_of", lua.create_function(text_of)?)?;
    Ok(server)
}

/// Answers a request of a script to its host: a command, whether a command is allowed, or a message for the log. Returns
/// whether it has failed, and the reply.
fn ask(
    lua: &Lua,
    host: &mut dyn Host,
    buffer: &mut OwnedArgs,
    control: &Control,
    what: i64,
    values: &MultiValue,
) -> mlua::Result<(bool, Value)> {
    const CHECK: i64 = 1;
    const LOG: i64 = 2;
    let failed = |text: &str| {
        let error = lua.create_table_with_capacity(0, 3)?;
        error.raw_set("err", text)?;
        Ok((true, Value::Table(error)))
    };
    if values.is_empty() {
        return failed("ERR Please specify at least one argument for this redis lib call");
    }
    buffer.clear();
    for value in values {
        match value {
            Value::String(text) => buffer.push(&text.as_bytes()),
            Value::Integer(number) => buffer.push(number.to_string().as_bytes()),
            Value::Number(number) => buffer.push(text_of(*number).as_bytes()),
            _ => return failed("ERR Lua redis lib command arguments must be strings or integers"),
        }
    }
    let args = buffer.as_args();
    match what {
        CHECK => Ok(match host.may_call(args) {
            Some(allowed) => (false, Value::Boolean(allowed)),
            None => (true, Value::Nil),
        }),
        LOG => {
            let level = values.front().and_then(Value::as_integer).unwrap_or_default();
            let words: Vec<_> = args.iter().skip(1).collect();
            host.log(level, &words.join(&b' '));
            Ok((false, Value::Nil))
        }
        _ => {
            let mut reply = LuaReply::new(lua, control.protocol.get());
            match host.call(args, &mut reply) {
                Ok(()) => Ok((false, reply.finish()?)),
                Err(text) => failed(&text),
            }
        }
    }
}

/// Returns the message of an error that the server has raised in Lua, after the place in the script, as in Redis.
fn message(error: &Error) -> String {
    match error {
        Error::CallbackError { cause, traceback } => {
            let mut lines = traceback.lines().map(str::trim_start);
            let place = lines.find(|line| line.starts_with("user_"));
            let place = place.and_then(|line| line.split(' ').next()).unwrap_or_default();
            match message(cause) {
                text if place.is_empty() || text.starts_with("user_") => text,
                text => format!("{place} {text}"),
            }
        }
        Error::SyntaxError { message, .. } => message.clone(),
        Error::RuntimeError(text) | Error::MemoryError(text) => text.lines().next().unwrap_or_default().to_owned(),
        other => other.to_string(),
    }
}
