//! Scripts and functions of a shard: its interpreter, the scripts that clients have sent, and the compiled libraries.
//!
//! Scripts are compiled once. As in Redis they aren't part of the data: another node doesn't have them after a failover,
//! EVALSHA fails there, and clients send the script again. Scripts of EVAL are forgotten when there are many others,
//! those of SCRIPT LOAD are not. The memory of all is limited by the interpreter, and counts as memory of the tenant's connections.

mod functions;

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::Rc;
use std::sync::Arc;

use tenure_engine::Libraries;
use tenure_scripts::{Compiler, Interpreter, Options, Script, ScriptError};

pub(crate) use self::functions::Functions;
use crate::budget::Budget;
use crate::commands::info::VERSION;
use crate::session::SessionError;

/// Maximum number of scripts of EVAL that are kept, as in Valkey.
const RECENT_SCRIPTS_MAX: usize = 500;

/// Maximum total length of the scripts of EVAL that are kept, in bytes.
const RECENT_BYTES_MAX: usize = 4 << 20;

/// Change of the interpreter's memory from which on the tenant's budget is updated, in bytes.
const CHARGED_BYTES_MIN: usize = 64 << 10;

/// Scripts of a shard.
#[derive(Debug)]
pub(crate) struct Scripts {
    /// Created for the first script.
    interpreter: RefCell<Option<Rc<Interpreter>>>,
    compiler: Arc<dyn Compiler>,
    budget: Rc<Budget>,
    /// Memory that was taken from the budget, in bytes.
    charged_bytes: Cell<usize>,
    /// Scripts of SCRIPT LOAD, by name.
    loaded: RefCell<HashMap<Rc<str>, Script>>,
    /// Scripts of EVAL, by name.
    recent: RefCell<HashMap<Rc<str>, Recent>>,
    /// Number of uses of recent scripts.
    uses: Cell<u64>,
    functions: RefCell<Functions>,
    /// Revision of the libraries whose functions are compiled. `None` if some may be missing.
    functions_revision: Cell<Option<u64>>,
}

#[derive(Debug)]
struct Recent {
    script: Script,
    text_bytes: usize,
    /// Value of `uses` at the last use.
    used_at: u64,
}

impl Scripts {
    pub(crate) fn new(compiler: Arc<dyn Compiler>, budget: Rc<Budget>) -> Self {
        Self {
            interpreter: RefCell::default(),
            compiler,
            budget,
            charged_bytes: Cell::new(0),
            loaded: RefCell::default(),
            recent: RefCell::default(),
            uses: Cell::new(0),
            functions: RefCell::default(),
            functions_revision: Cell::new(None),
        }
    }

    /// Returns the interpreter for the next script. It may use this many bytes of memory, if the tenant can have them. Must not be called
    /// while a script is paused.
    pub(crate) fn interpreter(&self, memory_bytes_max: usize) -> Result<Rc<Interpreter>, ScriptError> {
        self.clean_up();
        let memory_bytes_max = memory_bytes_max.min(self.charged_bytes.get() + self.budget.memory_bytes.available());
        let mut interpreter = self.interpreter.borrow_mut();
        if let Some(interpreter) = &*interpreter {
            interpreter.limit_memory(memory_bytes_max);
            return Ok(Rc::clone(interpreter));
        }
        let new = Interpreter::new(Options {
            memory_bytes_max,
            version: VERSION,
            compiler: &self.compiler,
        })?;
        Ok(Rc::clone(interpreter.insert(Rc::new(new))))
    }

    /// Frees the memory that ended scripts have left. Must not be called while a script is paused.
    pub(crate) fn clean_up(&self) {
        if let Some(interpreter) = &*self.interpreter.borrow() {
            interpreter.collect_garbage();
        }
        self.charge();
    }

    /// Takes the interpreter's memory from the tenant's budget.
    pub(crate) fn charge(&self) {
        let (before, now) = (self.charged_bytes.get(), self.memory_bytes());
        if before.abs_diff(now) >= CHARGED_BYTES_MIN {
            self.budget.memory_bytes.replace(before, now);
            self.charged_bytes.set(now);
        }
    }

    /// Returns a cached script by its SHA-1 in hexadecimal digits, in either case.
    pub(crate) fn find(&self, sha: &[u8]) -> Option<Script> {
        let mut sha = <[u8; 40]>::try_from(sha).ok()?;
        sha.make_ascii_lowercase();
        let sha = std::str::from_utf8(&sha).ok()?;
        if let Some(script) = self.loaded.borrow().get(sha) {
            return Some(script.clone());
        }
        let mut recent = self.recent.borrow_mut();
        let found = recent.get_mut(sha)?;
        found.used_at = self.next_use();
        Some(found.script.clone())
    }

    /// Compiles a script unless it is cached, and keeps it until SCRIPT FLUSH.
    pub(crate) fn load(&self, interpreter: &Interpreter, text: &[u8]) -> Result<Script, ScriptError> {
        let sha = Interpreter::name(text);
        let script = self
            .find(sha.as_bytes())
            .map_or_else(|| interpreter.compile(&sha, text), Ok)?;
        self.recent.borrow_mut().remove(&script.name);
        self.loaded.borrow_mut().insert(Rc::clone(&script.name), script.clone());
        Ok(script)
    }

    /// Compiles a script unless it is cached, and keeps it until many others were used.
    pub(crate) fn remember(&self, interpreter: &Interpreter, text: &[u8]) -> Result<Script, ScriptError> {
        let sha = Interpreter::name(text);
        if let Some(script) = self.find(sha.as_bytes()) {
            return Ok(script);
        }
        let script = interpreter.compile(&sha, text)?;
        let mut recent = self.recent.borrow_mut();
        let mut bytes = text.len() + recent.values().map(|recent| recent.text_bytes).sum::<usize>();
        while (recent.len() >= RECENT_SCRIPTS_MAX || bytes > RECENT_BYTES_MAX)
            && let Some(oldest) = recent.values().min_by_key(|recent| recent.used_at)
        {
            bytes -= oldest.text_bytes;
            let name = Rc::clone(&oldest.script.name);
            recent.remove(&name);
        }
        let new = Recent {
            script: script.clone(),
            text_bytes: text.len(),
            used_at: self.next_use(),
        };
        recent.insert(Rc::clone(&script.name), new);
        Ok(script)
    }

    /// Forgets all scripts.
    pub(crate) fn flush(&self) {
        self.loaded.take();
        self.recent.take();
        if self.function_count() == 0 {
            self.interpreter.take();
            self.charge();
        }
    }

    /// Returns the number of cached scripts.
    pub(crate) fn len(&self) -> usize {
        self.loaded.borrow().len() + self.recent.borrow().len()
    }

    /// Returns the memory of the interpreter, in bytes.
    pub(crate) fn memory_bytes(&self) -> usize {
        let interpreter = self.interpreter.borrow();
        interpreter.as_ref().map_or(0, |interpreter| interpreter.memory_bytes())
    }

    /// Returns the functions of the libraries. Compiles those that have changed. If one exceeds a limit, the next call tries again.
    pub(crate) fn functions(
        &self,
        interpreter: &Interpreter,
        libraries: &Libraries,
    ) -> Result<Functions, SessionError> {
        let mut functions = self.functions.borrow_mut();
        if self.functions_revision.get() != Some(libraries.revision()) {
            self.functions_revision.set(None);
            functions.update(interpreter, libraries)?;
            self.functions_revision.set(Some(libraries.revision()));
        }
        Ok(functions.clone())
    }

    /// Keeps the functions of the libraries with this revision.
    pub(crate) fn keep_functions(&self, functions: Functions, revision: u64) {
        self.functions.replace(functions);
        self.functions_revision.set(Some(revision));
    }

    /// Drops the compiled functions of a library.
    pub(crate) fn forget_library(&self, name: &[u8]) {
        self.functions.borrow_mut().remove(name);
        self.functions_revision.set(None);
    }

    /// Returns the number of functions that are compiled.
    pub(crate) fn function_count(&self) -> usize {
        self.functions.borrow().len()
    }

    fn next_use(&self) -> u64 {
        self.uses.replace(self.uses.get() + 1)
    }
}

impl Drop for Scripts {
    fn drop(&mut self) {
        self.budget.memory_bytes.replace(self.charged_bytes.get(), 0);
    }
}
