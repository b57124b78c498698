//! The interpreter: has scripts compiled, and runs them.
//!
//! It is Luau, which runs code for Lua 5.1: see `ops/docs/design/decisions/2026-12-23-lua.md`. Scripts can't load bytecode, since it could do
//! anything. Guarantees that a script can't change what a later one sees, except for the variables of a library. Leaves to `redis.luau` and `standard.luau` what scripts see, and to `limits` when they pause or stop.
#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "the values and errors of Lua are not ours to list"
)]

use std::cell::Cell;
use std::fmt;
use std::rc::Rc;
use std::sync::{Arc, LazyLock};
use std::time::Instant;

use mlua::chunk::ChunkMode;
use mlua::{Error, Function, Lua, LuaOptions, LuaString, MultiValue, StdLib, Table, Thread, Value};
use sha1::{Digest, Sha1};
use tenure_engine::{Args, OwnedArgs, Protocol};

use crate::answer::{self, Answer};
use crate::compiler::{CODE_BYTES_MAX, CompileError, Compiler};
use crate::error::{ScriptError, Stopped};
use crate::header::{self, Flags};
use crate::host::{Host, Requests};
use crate::libraries::{bits, json, msgpack, search, structs};
use crate::limits::{GLOBALS_SOURCE, Limits, SharedMemory, Slice};
use crate::syntax::HELPERS;

/// Bytecode of our own code, for all interpreters: the global variables with `redis`, and the standard library.
static BUILT_IN: LazyLock<[Result<Vec<u8>, String>; 2]> = LazyLock::new(|| {
    // This level copies small functions into their callers. Each call would cost two interrupts.
    let luau = mlua::chunk::Compiler::new().set_optimization_level(2);
    [include_str!("redis.luau"), include_str!("standard.luau")]
        .map(|code| luau.compile(code).map_err(|error| error.to_string()))
});

/// Name of `standard.luau` as a source.
const STANDARD_SOURCE: &str = "=tenure_standard";

/// Key of the table in Lua's registry that has the [`HELPERS`].
const HELPERS_KEY: &str = "helpers";

/// Names of scripts and libraries in errors: that of their source, and what the compiler says that it compiles.
const SCRIPT: (&str, &str) = ("@user_script", "script (new function)");
const LIBRARY: (&str, &str) = ("@user_function", "function");

/// Memory that the interpreter keeps while no script runs, in bytes, if most of it could be garbage.
const IDLE_BYTES_MAX: usize = 4 << 20;

/// Memory that a string in a table takes beside its text, in bytes, at most.
const STRING_BYTES: usize = 128;

/// Message of the interpreter when its memory is full.
const LACKS_MEMORY: &str = "not enough memory";

/// Options of an interpreter.
#[derive(Debug, Clone, Copy)]
pub struct Options<'o> {
    /// Maximum memory of all scripts and their data, in bytes. With garbage it may be twice as much for a moment.
    pub memory_bytes_max: usize,
    /// Memory that limits it further, garbage included.
    pub shared_memory: Option<&'o Rc<dyn SharedMemory>>,
    /// Version of Redis that scripts see, such as `7.2.4`.
    pub version: &'o str,
    /// Compiler for scripts, libraries and the code of `loadstring`.
    pub compiler: &'o Arc<dyn Compiler>,
}

/// Interpreter with its compiled scripts. One script runs at a time.
pub struct Interpreter {
    lua: Lua,
    /// Global variables of scripts. Read-only, except for `KEYS` and `ARGV`.
    globals: Table,
    run: Function,
    run_library: Function,
    /// Table whose first element answers the requests of the running script.
    host: Table,
    compiler: Arc<dyn Compiler>,
    limits: Rc<Limits>,
    /// Settings of `cjson`, which last until the end of a script.
    json: json::Settings,
    /// Coroutine of an ended script, for the next one.
    idle: Cell<Option<Thread>>,
    /// Memory above which all garbage is collected between two scripts, in bytes.
    collect_above: Cell<usize>,
}

/// Compiled script or function.
#[derive(Debug, Clone)]
pub struct Script {
    function: Function,
    /// Text of a script, or the description of a function. Stays in the interpreter, whose memory is limited: thousands of functions can
    /// share a long description.
    text: Option<LuaString>,
    /// SHA-1 of a script, or the name of a function.
    pub name: Rc<str>,
    /// Flags that it declares.
    pub flags: Flags,
    /// Whether it is a function, whose keys and arguments are parameters. Those of a script are global variables.
    pub is_function: bool,
    /// Memory that the code and text of a script take in the interpreter, in bytes. 0 for a function.
    pub memory_bytes: usize,
}

impl Script {
    /// Returns the text of a script, or the description of a function if it has one.
    pub fn text(&self) -> Option<Vec<u8>> {
        self.text.as_ref().map(|text| text.as_bytes().to_vec())
    }
}

/// Script that is running or paused. Stops when it is dropped.
#[derive(Debug)]
pub struct Execution {
    thread: Thread,
    /// Arguments of the first slice.
    arguments: MultiValue,
    name: Rc<str>,
    /// Protocol version that the script has chosen.
    protocol: Protocol,
}

/// State of a script after a slice.
#[derive(Debug)]
pub enum Progress {
    /// The script has more to do.
    Paused,
    /// The script has ended.
    Ended(Result<Answer, ScriptError>),
}

impl Interpreter {
    /// Creates an interpreter. Fails if it has too little memory for that.
    pub fn new(options: Options<'_>) -> Result<Self, ScriptError> {
        let bytes_max = options.memory_bytes_max;
        Self::create(options).map_err(|_| Stopped::Memory { bytes_max }.into())
    }

    fn create(options: Options<'_>) -> mlua::Result<Self> {
        let libraries = StdLib::COROUTINE | StdLib::TABLE | StdLib::STRING | StdLib::MATH | StdLib::OS | StdLib::DEBUG;
        let lua = Lua::new_with(libraries | StdLib::BIT, LuaOptions::new())?;
        let limits = Rc::new(Limits::new(options.shared_memory.cloned()));
        limits.limit_memory(&lua, options.memory_bytes_max);
        lua.set_app_data(Rc::clone(&limits));
        // Only our own code has these global variables. With this mode it calls Luau's simplest functions without an interrupt.
        lua.globals().set_safeenv(true);
        let [redis, standard] = BUILT_IN.each_ref().map(|code| code.as_deref().map_err(Error::runtime));
        let standard = load_bytecode(&lua, STANDARD_SOURCE, standard?)?;
        let (natives, json) = (natives(&lua, options, &limits)?, json::Settings::default());
        natives.set("cjson", json::table(&lua, json.clone())?)?;
        natives.set("RESULTS_MAX", crate::libraries::RESULTS_MAX)?;
        let parts: Table = load_bytecode(&lua, GLOBALS_SOURCE, redis?)?.call((natives, standard))?;
        let (globals, helpers): (Table, _) = (parts.get("globals")?, parts.get::<Table>("helpers")?);
        lua.set_globals(globals.clone())?;
        lua.set_named_registry_value(HELPERS_KEY, helpers)?;
        let interrupts = Rc::clone(&limits);
        lua.set_interrupt(move |lua| interrupts.step(lua));
        Ok(Self {
            run: parts.get("run")?,
            run_library: parts.get("run_library")?,
            host: parts.get("host")?,
            globals,
            lua,
            compiler: Arc::clone(options.compiler),
            limits,
            json,
            idle: Cell::new(None),
            collect_above: Cell::new(0),
        })
    }

    /// Changes the limit of its memory, in bytes.
    pub fn limit_memory(&self, bytes_max: usize) {
        self.limits.limit_memory(&self.lua, bytes_max);
    }

    /// Memory of the interpreter, in bytes.
    pub fn memory_bytes(&self) -> usize {
        self.lua.used_memory()
    }

    /// Frees unreachable values if they may take much memory. That happens otherwise only while scripts run.
    /// Must not be called while a script is paused.
    pub fn collect_garbage(&self) {
        let idle_bytes_max = IDLE_BYTES_MAX.min(self.limits.memory_bytes_max() / 2);
        if self.memory_bytes() > self.collect_above.get().max(idle_bytes_max) {
            self.idle.take();
            // Fails only if a finalizer does, and scripts can't have any.
            let _ = self.reset(None).and_then(|()| self.limits.collect_garbage(&self.lua));
            // Garbage may take as much as what is left, but no more than a quarter of the free memory.
            let left = self.memory_bytes();
            let free = self.limits.memory_bytes_max().saturating_sub(left);
            self.collect_above.set(left + left.min(free / 4));
        }
        self.limits.account(&self.lua);
    }

    /// Returns the name of a script: the SHA-1 of its text.
    pub fn name(script: &[u8]) -> String {
        let digits = |byte: u8| [byte >> 4, byte & 15].map(|digit| char::from(b"0123456789abcdef"[usize::from(digit)]));
        Sha1::digest(script).into_iter().flat_map(digits).collect()
    }

    /// Compiles a script.
    pub fn compile(&self, name: &str, script: &[u8]) -> Result<Script, ScriptError> {
        let (flags, code) = header::split(script)?;
        // Garbage that is freed meanwhile would make it seem smaller.
        self.lua.gc_stop();
        let before = self.memory_bytes();
        let compiled = self.load(SCRIPT, code).and_then(|function| {
            Ok(Script {
                function,
                text: Some(self.lua.create_string(script).map_err(|_| self.out_of_memory())?),
                name: name.into(),
                flags,
                is_function: false,
                // Its text may be there already, as garbage.
                memory_bytes: self.memory_bytes().saturating_sub(before).max(2 * script.len()),
            })
        });
        self.lua.gc_restart();
        compiled
    }

    fn load(&self, (source, what): (&str, &'static str), code: &[u8]) -> Result<Function, ScriptError> {
        if code.len() > CODE_BYTES_MAX {
            return Err(ScriptError::TooLong { bytes: code.len() });
        }
        self.limits.begin_compile();
        let compiled = self.outcome(compile(&self.lua, &*self.compiler, &self.limits, source, code))?;
        compiled.map_err(|message| ScriptError::Compile { what, message })
    }

    /// Compiles a library and runs its code, without its first line. Returns the functions that it registers. `begun`: the time at which
    /// the request began to load libraries.
    pub fn load_library(&self, library: &[u8], begun: Instant) -> Result<Vec<Script>, ScriptError> {
        Limits::admit_load(begun)?;
        let end = library.iter().position(|byte| *byte == b'\n').unwrap_or(library.len());
        let code = self.load(LIBRARY, library.get(end..).unwrap_or_default())?;
        self.limits.begin_load();
        let returned = self.reset(None).and_then(|()| self.run_library.call(code));
        let functions = match self.outcome(returned)? {
            (true, Value::Table(functions)) => functions,
            (_, problem) => return Err(self.raised("ERR Error registering functions: ", &problem, None)),
        };
        let read = |function: Table| -> mlua::Result<Script> {
            let flags: Vec<String> = function.get("flags")?;
            Ok(Script {
                function: function.get("callback")?,
                text: function.get("description")?,
                name: function.get::<String>("name")?.into(),
                flags: Flags::parse(flags.iter().map(String::as_str)).unwrap_or(Flags::UNDECLARED),
                is_function: true,
                memory_bytes: 0,
            })
        };
        self.outcome(functions.sequence_values().map(|function| read(function?)).collect())
    }

    /// Prepares a script to run with these keys and arguments.
    pub fn begin(&self, script: &Script, keys: Args<'_>, args: Args<'_>) -> Result<Execution, ScriptError> {
        let strings = |args: Args<'_>| {
            let table = self.lua.create_table_with_capacity(args.len(), 0)?;
            for (index, arg) in args.iter().enumerate() {
                table.raw_seti(index + 1, self.lua.create_string(arg)?)?;
            }
            Ok::<_, Error>(table)
        };
        let begun = || {
            let (keys, args) = (strings(keys)?, strings(args)?);
            let mut arguments = MultiValue::with_capacity(3);
            arguments.push_back(Value::Function(script.function.clone()));
            if script.is_function {
                arguments.extend([Value::Table(keys), Value::Table(args)]);
                self.reset(None)?;
            } else {
                self.reset(Some((keys, args)))?;
            }
            let reused = self.idle.take().filter(|thread| thread.reset(self.run.clone()).is_ok());
            Ok(Execution {
                thread: reused.map_or_else(|| self.lua.create_thread(self.run.clone()), Ok)?,
                arguments,
                name: Rc::clone(&script.name),
                protocol: Protocol::Resp2,
            })
        };
        let bytes = keys.iter().chain(args.iter()).map(|arg| arg.len() + STRING_BYTES).sum();
        let begun = self.limits.allocate(&self.lua, bytes, begun);
        begun.map_err(|_: Error| self.out_of_memory())
    }

    /// Replaces what the last script has left: the settings of `cjson`, and the global variables `KEYS` and `ARGV`.
    fn reset(&self, arguments: Option<(Table, Table)>) -> mlua::Result<()> {
        self.json.reset();
        let (keys, args) = arguments.unzip();
        self.globals.set_readonly(false);
        let set = self.globals.raw_set("KEYS", keys);
        let set = set.and_then(|()| self.globals.raw_set("ARGV", args));
        self.globals.set_readonly(true);
        set
    }

    /// Runs a script until it ends or pauses.
    pub fn resume(&self, execution: &mut Execution, host: &mut dyn Host, slice: Slice) -> Progress {
        let Execution { thread, protocol, .. } = execution;
        self.limits.begin_slice(slice, thread);
        self.limits.account(&self.lua);
        let mut requests = Requests {
            host,
            limits: &self.limits,
            protocol,
            buffer: OwnedArgs::default(),
        };
        let returned = self.lua.scope(|scope| {
            let answer = |lua: &Lua, (kind, values): (u8, MultiValue)| requests.answer(lua, kind, &values);
            let attach = || self.host.raw_seti(1, scope.create_function_mut(answer)?);
            self.limits.allocate(&self.lua, 0, attach)?;
            thread.resume::<(Option<bool>, Value)>(std::mem::take(&mut execution.arguments))
        });
        self.limits.end_slice();
        Progress::Ended(match self.outcome(returned) {
            Ok((None, _)) => return Progress::Paused,
            Ok((Some(true), value)) => {
                self.idle.set(Some(thread.clone()));
                Ok(Answer {
                    value,
                    protocol: execution.protocol,
                    limits: Rc::clone(&self.limits),
                    lua: self.lua.clone(),
                })
            }
            Ok((Some(false), problem)) => Err(self.raised("", &problem, Some(&execution.name))),
            Err(error) => Err(error),
        })
    }

    /// Returns what Lua returned, or why the script was stopped.
    fn outcome<T>(&self, returned: mlua::Result<T>) -> Result<T, ScriptError> {
        match self.limits.stopped() {
            Some(Stopped::Memory { .. }) => Err(self.out_of_memory()),
            Some(stopped) => Err(stopped.into()),
            None => returned.map_err(|error| self.failed(&message(&error))),
        }
    }

    /// Returns the error that a script has raised, from the description that `redis.luau` has made of it.
    fn raised(&self, prefix: &str, problem: &Value, name: Option<&str>) -> ScriptError {
        let Value::Table(problem) = problem else {
            return self.failed(&problem.as_string().map(LuaString::to_string_lossy).unwrap_or_default());
        };
        let field = |name| answer::line(problem, name).unwrap_or_default();
        let mut text = [prefix.as_bytes(), &field("err")].concat();
        if let Some(name) = name {
            text.extend([b" script: ", name.as_bytes(), b", on @", &field("place"), b"."].concat());
        }
        ScriptError::Raised { text }
    }

    /// Returns the error for a message of the interpreter itself.
    fn failed(&self, message: &str) -> ScriptError {
        match message {
            LACKS_MEMORY => self.out_of_memory(),
            _ => ScriptError::Raised {
                text: format!("ERR {message}").into_bytes(),
            },
        }
    }

    fn out_of_memory(&self) -> ScriptError {
        self.collect_above.set(0);
        self.limits.out_of_memory().into()
    }
}

impl fmt::Debug for Interpreter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Interpreter with {} bytes", self.memory_bytes())
    }
}

/// Compiles code within the time of the running script, and loads it. `source` is its name in errors, after one character as in Lua. The
/// inner error is a fault of the code. The outer one stops the script: it must not take valid code for invalid.
fn compile(
    lua: &Lua,
    compiler: &dyn Compiler,
    limits: &Limits,
    source: &str,
    code: &[u8],
) -> mlua::Result<Result<Function, String>> {
    let invalid = |message: &str| Ok(Err(format!("{}:{message}", source.get(1..).unwrap_or_default())));
    if code.len() > CODE_BYTES_MAX {
        return invalid(&format!(" the code is longer than {CODE_BYTES_MAX} bytes"));
    }
    limits.check()?;
    let (deadline, late) = limits.deadline();
    match compiler.compile(code, deadline) {
        Ok(bytecode) => {
            let helpers: Table = lua.named_registry_value(HELPERS_KEY)?;
            let helpers = HELPERS.into_iter().map(|name| helpers.raw_get::<Value>(name));
            let chunk = load_bytecode(lua, source, &bytecode)?;
            chunk.call(helpers.collect::<mlua::Result<MultiValue>>()?).map(Ok)
        }
        Err(CompileError::Invalid { message }) => invalid(&message),
        Err(CompileError::TooComplex) => {
            invalid(" the code is too complex for the compiler. Split it, or pass data as arguments")
        }
        Err(CompileError::Timeout) => Err(limits.stop(late)),
        Err(CompileError::Unavailable) => Err(limits.stop(Stopped::NoCompiler)),
    }
}

fn load_bytecode(lua: &Lua, source: &str, bytecode: &[u8]) -> mlua::Result<Function> {
    let chunk = lua.load(bytecode).set_name(source).set_mode(ChunkMode::Binary);
    chunk.into_function()
}

/// Returns the functions and libraries that `redis.luau` needs and that are not written in Lua.
fn natives(lua: &Lua, options: Options<'_>, limits: &Rc<Limits>) -> mlua::Result<Table> {
    let Options { version, compiler, .. } = options;
    let natives = lua.create_table()?;
    natives.set("bit", bits::table(lua)?)?;
    natives.set("cmsgpack", msgpack::table(lua)?)?;
    natives.set("search", search::table(lua)?)?;
    natives.set("struct", structs::table(lua)?)?;
    natives.set("version", version)?;
    let numbers = version.split('.').map(|number| number.parse::<u32>().unwrap_or(0));
    natives.set("version_number", numbers.fold(0, |sum, number| sum << 8 | number))?;
    let sha1hex = |_: &Lua, text: LuaString| Ok(Interpreter::name(&text.as_bytes()));
    natives.set("sha1hex", lua.create_function(sha1hex)?)?;
    let (compiler, of_script) = (Arc::clone(compiler), Rc::clone(limits));
    let load = move |lua: &Lua, (code, source): (LuaString, LuaString)| {
        let source = source.to_string_lossy();
        compile(lua, &*compiler, &of_script, &source, &code.as_bytes())?.map_err(Error::runtime)
    };
    natives.set("compile", lua.create_function(load)?)?;
    let limits = Rc::clone(limits);
    let stop = move |_: &Lua, ()| Err::<(), _>(limits.stop(limits.out_of_memory()));
    natives.set("stop_for_memory", lua.create_function(stop)?)?;
    natives.set("message", lua.create_function(|_, error: Error| Ok(message(&error)))?)?;
    Ok(natives)
}

/// Returns the message of an error, without the traceback.
fn message(error: &Error) -> String {
    match error {
        Error::CallbackError { cause, .. } => message(cause),
        Error::BadArgument { pos, cause, .. } => format!("bad argument #{pos} ({})", message(cause)),
        Error::FromLuaConversionError { from, to, .. } if to.eq_ignore_ascii_case("string") => {
            format!("string expected, got {from}")
        }
        Error::FromLuaConversionError { from, .. } => format!("number expected, got {from}"),
        Error::SyntaxError { message, .. } => message.clone(),
        Error::MemoryError(_) | Error::StackError => LACKS_MEMORY.to_owned(),
        Error::RuntimeError(text) => text.lines().next().unwrap_or_default().to_owned(),
        other => other.to_string(),
    }
}
