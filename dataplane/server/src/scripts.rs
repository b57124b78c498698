//! Scripts and functions of a shard: its interpreter, the scripts that clients have sent, and the compiled libraries.
//!
//! Scripts are compiled once. As in Redis they aren't part of the data: another node doesn't have them after a failover,
//! EVALSHA fails there, and clients send the script again. Scripts of EVAL are forgotten when there are many others,
//! those of SCRIPT LOAD are not. The memory of all is limited by the interpreter.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;

use tenure_engine::Libraries;
use tenure_scripts::{Interpreter, LibraryFunction, Options, Script, ScriptError};
use tracing::warn;

use crate::budget::Budget;
use crate::commands::info::VERSION;
use crate::session::SessionError;

/// Maximum number of scripts of EVAL that are kept, as in Valkey.
const EVAL_SCRIPTS_MAX: usize = 500;

/// Change of the interpreter's memory from which on the tenant's budget is updated, in bytes.
const CHARGED_BYTES_MIN: usize = 64 << 10;

/// Scripts of a shard.
#[derive(Debug)]
pub(crate) struct Scripts {
    /// Created for the first script.
    interpreter: RefCell<Option<Rc<Interpreter>>>,
    /// Its memory comes from that for connections.
    budget: Rc<Budget>,
    charged_bytes: Cell<usize>,
    cached: RefCell<HashMap<Box<str>, Cached>>,
    /// Number of uses of all scripts.
    uses: Cell<u64>,
    functions: RefCell<Functions>,
    /// Revision of the libraries that the functions are from.
    functions_revision: Cell<u64>,
}

/// Compiled functions of all libraries.
#[derive(Debug, Clone, Default)]
pub(crate) struct Functions(Rc<BTreeMap<Box<[u8]>, Library>>);

#[derive(Debug, Clone)]
struct Library {
    /// Hash of the code.
    sha: Rc<str>,
    functions: Rc<[LibraryFunction]>,
}

#[derive(Debug)]
struct Cached {
    script: Script,
    /// Value of `uses` at the last use. `None`: kept until SCRIPT FLUSH.
    used_at: Option<u64>,
}

impl Scripts {
    pub(crate) fn new(budget: Rc<Budget>) -> Self {
        Self {
            interpreter: RefCell::default(),
            budget,
            charged_bytes: Cell::new(0),
            cached: RefCell::default(),
            uses: Cell::new(0),
            functions: RefCell::default(),
            functions_revision: Cell::new(0),
        }
    }

    /// Returns the interpreter for the next script. It may use this many bytes of memory, if the tenant can have them.
    pub(crate) fn interpreter(&self, memory_bytes_max: usize) -> Result<Rc<Interpreter>, ScriptError> {
        self.charge();
        let available = self.charged_bytes.get() + self.budget.memory_bytes.available();
        let memory_bytes_max = memory_bytes_max.min(available);
        let mut interpreter = self.interpreter.borrow_mut();
        if let Some(interpreter) = &*interpreter {
            interpreter.limit_memory(memory_bytes_max);
            return Ok(Rc::clone(interpreter));
        }
        let new = Interpreter::new(Options {
            memory_bytes_max,
            version: VERSION,
        })?;
        Ok(Rc::clone(interpreter.insert(Rc::new(new))))
    }

    /// Takes the interpreter's memory from the tenant's budget.
    pub(crate) fn charge(&self) {
        let (before, now) = (self.charged_bytes.get(), self.memory_bytes());
        if before.abs_diff(now) >= CHARGED_BYTES_MIN {
            self.budget.memory_bytes.replace(before, now);
            self.charged_bytes.set(now);
        }
    }

    /// Returns a cached script by its SHA-1 in hexadecimal digits.
    pub(crate) fn find(&self, sha: &[u8]) -> Option<Script> {
        let sha = std::str::from_utf8(sha).ok()?;
        let mut cached = self.cached.borrow_mut();
        let found = match cached.contains_key(sha) {
            true => cached.get_mut(sha),
            false => cached.get_mut(sha.to_ascii_lowercase().as_str()),
        }?;
        if let Some(used_at) = &mut found.used_at {
            *used_at = self.next_use();
        }
        Some(found.script.clone())
    }

    /// Compiles a script, unless it is cached. `stays`: whether it is kept until SCRIPT FLUSH.
    pub(crate) fn load(&self, interpreter: &Interpreter, text: &[u8], stays: bool) -> Result<Script, ScriptError> {
        let sha = Interpreter::name(text);
        if let Some(script) = self.find(sha.as_bytes()) {
            if stays && let Some(cached) = self.cached.borrow_mut().get_mut(sha.as_str()) {
                cached.used_at = None;
            }
            return Ok(script);
        }
        let script = interpreter.compile(&sha, text)?;
        let used_at = (!stays).then(|| self.next_use());
        let mut cached = self.cached.borrow_mut();
        if !stays {
            let of_eval = cached.iter().filter(|(_, cached)| cached.used_at.is_some());
            if of_eval.clone().count() >= EVAL_SCRIPTS_MAX {
                let oldest = of_eval.min_by_key(|(_, cached)| cached.used_at);
                let oldest = oldest.map(|(sha, _)| sha.clone()).unwrap_or_default();
                cached.remove(&oldest);
            }
        }
        let new = Cached {
            script: script.clone(),
            used_at,
        };
        cached.insert(sha.into(), new);
        Ok(script)
    }

    /// Forgets all scripts. A running one continues.
    pub(crate) fn flush(&self) {
        self.cached.take();
        if self.functions.borrow().0.is_empty() {
            self.interpreter.take();
        }
    }

    /// Returns the number of cached scripts.
    pub(crate) fn len(&self) -> usize {
        self.cached.borrow().len()
    }

    /// Returns the memory of the interpreter, in bytes.
    pub(crate) fn memory_bytes(&self) -> usize {
        let interpreter = self.interpreter.borrow();
        interpreter.as_ref().map_or(0, |interpreter| interpreter.memory_bytes())
    }

    /// Returns the functions of the libraries. Compiles those that have changed.
    pub(crate) fn functions(&self, interpreter: &Interpreter, libraries: &Libraries) -> Functions {
        if self.functions_revision.get() != libraries.revision() {
            let mut functions = self.functions.take();
            let gone = functions.0.keys().filter(|name| libraries.get(name).is_none());
            for name in gone.cloned().collect::<Vec<_>>() {
                functions.remove(&name);
            }
            for (name, code) in libraries.iter() {
                if functions.has(name, code) {
                    continue;
                }
                functions.remove(name);
                // A file can contain libraries that were never compiled here.
                if let Err(error) = functions.add(interpreter, name, code) {
                    warn!(library = %String::from_utf8_lossy(name), %error, "a stored library can't be loaded");
                }
            }
            self.keep_functions(functions, libraries.revision());
        }
        self.functions.borrow().clone()
    }

    /// Keeps the functions of the libraries with this revision.
    pub(crate) fn keep_functions(&self, functions: Functions, revision: u64) {
        self.functions.replace(functions);
        self.functions_revision.set(revision);
    }

    /// Returns the number of functions that are compiled.
    pub(crate) fn function_count(&self) -> usize {
        let functions = self.functions.borrow();
        functions.0.values().map(|library| library.functions.len()).sum()
    }

    fn next_use(&self) -> u64 {
        self.uses.update(|uses| uses + 1);
        self.uses.get()
    }
}

impl Drop for Scripts {
    fn drop(&mut self) {
        self.budget.memory_bytes.replace(self.charged_bytes.get(), 0);
    }
}

impl Functions {
    /// Compiles a library. Fails if there is another function of the same name.
    pub(crate) fn add(&mut self, interpreter: &Interpreter, library: &[u8], code: &[u8]) -> Result<(), SessionError> {
        let engine = Libraries::parse_header(code).map(|header| header.engine);
        let engine = engine.map_err(tenure_engine::CommandError::from)?;
        if !engine.eq_ignore_ascii_case(b"lua") {
            let engine = String::from_utf8_lossy(engine).into_owned();
            return Err(SessionError::EngineNotFound { engine });
        }
        let functions = interpreter.load_library(code)?;
        if functions.is_empty() {
            return Err(SessionError::NoFunctions);
        }
        if let Some(known) = functions
            .iter()
            .find(|function| self.get(function.name.as_bytes()).is_some())
        {
            let name = known.name.to_string();
            return Err(SessionError::FunctionExists { name });
        }
        let library_of_code = Library {
            sha: Interpreter::name(code).into(),
            functions: functions.into(),
        };
        Rc::make_mut(&mut self.0).insert(library.into(), library_of_code);
        Ok(())
    }

    /// Removes a library. Returns whether there was one.
    pub(crate) fn remove(&mut self, library: &[u8]) -> bool {
        self.0.contains_key(library) && Rc::make_mut(&mut self.0).remove(library).is_some()
    }

    /// Returns a function by name, ignoring case.
    pub(crate) fn get(&self, name: &[u8]) -> Option<LibraryFunction> {
        let mut functions = self.0.values().flat_map(|library| library.functions.iter());
        functions
            .find(|function| function.name.as_bytes().eq_ignore_ascii_case(name))
            .cloned()
    }

    /// Returns the functions of a library.
    pub(crate) fn of(&self, library: &[u8]) -> &[LibraryFunction] {
        self.0.get(library).map_or(&[], |library| &library.functions)
    }

    fn has(&self, library: &[u8], code: &[u8]) -> bool {
        let known = self.0.get(library);
        known.is_some_and(|library| *library.sha == *Interpreter::name(code))
    }
}
