//! Scripts and functions of a shard: its interpreter, the scripts that clients have sent, and the compiled libraries.
//!
//! Scripts are compiled once. As in Redis they aren't part of the data: another node doesn't have them after a failover,
//! EVALSHA fails there, and clients send the script again. The same happens to the least recently used ones when the cache is full.
//! The memory of all is limited by the interpreter, and counts as memory of the tenant's connections.

mod cache;
mod functions;

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use tenure_engine::Libraries;
use tenure_scripts::{Compiler, Interpreter, Options, Script, ScriptError};

use self::cache::Cache;
pub(crate) use self::cache::Retention;
pub(crate) use self::functions::Functions;
use crate::budget::{Budget, Share};
use crate::commands::info::VERSION;
use crate::session::SessionError;

/// Scripts of SCRIPT LOAD may take the memory of the interpreter divided by this.
const CACHE_SHARE: usize = 4;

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
    cache: RefCell<Cache>,
    functions: RefCell<Functions>,
    /// Revision of the libraries whose functions are compiled. `None` if some may be missing.
    functions_revision: Cell<Option<u64>>,
}

impl Scripts {
    pub(crate) fn new(compiler: Arc<dyn Compiler>, budget: Rc<Budget>) -> Self {
        Self {
            interpreter: RefCell::default(),
            compiler,
            budget,
            charged_bytes: Cell::new(0),
            cache: RefCell::new(Cache::new()),
            functions: RefCell::default(),
            functions_revision: Cell::new(None),
        }
    }

    /// Returns the interpreter for the next script. It may use this many bytes of memory, if the tenant can have them. Must not be called
    /// while a script is paused.
    pub(crate) fn interpreter(&self, memory_bytes_max: usize) -> Result<Rc<Interpreter>, ScriptError> {
        self.cache.borrow_mut().bytes_max = memory_bytes_max / CACHE_SHARE;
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

    /// Takes further memory from the tenant's budget, unless that would exceed its limit.
    pub(crate) fn take_memory(&self, bytes: usize) -> Option<Share> {
        self.budget.memory_bytes.take(bytes)
    }

    /// Returns a cached script by its SHA-1 in hexadecimal digits, in either case.
    pub(crate) fn find(&self, sha: &[u8]) -> Option<Script> {
        let mut sha = <[u8; 40]>::try_from(sha).ok()?;
        sha.make_ascii_lowercase();
        self.cache.borrow_mut().find(std::str::from_utf8(&sha).ok()?)
    }

    /// Compiles a script unless it is cached, and caches it.
    pub(crate) fn load(
        &self,
        interpreter: &Interpreter,
        text: &[u8],
        retention: Retention,
    ) -> Result<Script, ScriptError> {
        let (sha, mut cache) = (Interpreter::name(text), self.cache.borrow_mut());
        let script = match (cache.find(&sha), retention) {
            (Some(script), Retention::Short) => return Ok(script),
            (Some(script), Retention::Long) => script,
            (None, _) => interpreter.compile(&sha, text)?,
        };
        cache.add(&script, retention);
        Ok(script)
    }

    /// Forgets all scripts.
    pub(crate) fn flush(&self) {
        self.cache.borrow_mut().clear();
        if self.function_count() == 0 {
            self.interpreter.take();
            self.charge();
        }
    }

    /// Returns the number of cached scripts.
    pub(crate) fn len(&self) -> usize {
        self.cache.borrow().len()
    }

    /// Returns the number of scripts that have made room for others.
    pub(crate) fn evicted(&self) -> u64 {
        self.cache.borrow().evicted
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
}

impl Drop for Scripts {
    fn drop(&mut self) {
        self.budget.memory_bytes.replace(self.charged_bytes.get(), 0);
    }
}
