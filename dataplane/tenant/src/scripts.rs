//! Scripts and functions of a shard: its interpreter, the scripts that clients have sent, and the compiled libraries.
//!
//! The scripts of SCRIPT LOAD are part of the data, and each node compiles them when it first runs them. Those of EVAL are local, as in
//! Redis: EVALSHA fails after a failover or when the cache is full, and clients send the script again.
//! The memory of all is limited by the interpreter, and counts as memory of the tenant's connections.

mod cache;
mod error;
mod functions;

use std::cell::{Cell, RefCell, RefMut};
use std::rc::Rc;
use std::sync::Arc;

use tenure_engine::{Libraries, StoredScripts};
use tenure_scripts::{Compiler, Interpreter, Options, Script, ScriptError, SharedMemory};

use self::cache::Cache;
pub(crate) use self::cache::Kind;
pub(crate) use self::error::LoadError;
pub(crate) use self::functions::Functions;
use crate::REDIS_VERSION;
use crate::budget::{Budget, Share};

/// Stored scripts that are compiled may take the memory of the interpreter divided by this.
const CACHE_SHARE: usize = 12;

/// Unit in which the interpreter's memory is taken from the tenant's budget, in bytes.
const CHARGED_BYTES: usize = 64 << 10;

impl SharedMemory for Share {
    fn account(&self, used_bytes: usize) -> usize {
        self.set(used_bytes - used_bytes % CHARGED_BYTES);
        used_bytes + self.available()
    }
}

/// Scripts of a shard.
#[derive(Debug)]
pub(crate) struct Scripts {
    /// Created for the first script.
    interpreter: RefCell<Option<Rc<Interpreter>>>,
    compiler: Arc<dyn Compiler>,
    /// Memory of the interpreter, as a part of that of the tenant's connections.
    memory: Rc<dyn SharedMemory>,
    cache: RefCell<Cache>,
    functions: RefCell<Functions>,
    /// Revision of the libraries whose functions are compiled. `None` if some may be missing.
    functions_revision: Cell<Option<u64>>,
    /// Whether the image is gone or incomplete, so that its number of flushes means nothing.
    is_suspended: Cell<bool>,
}

impl Scripts {
    pub(crate) fn new(compiler: Arc<dyn Compiler>, budget: &Budget) -> Self {
        Self {
            interpreter: RefCell::default(),
            compiler,
            memory: Rc::new(budget.memory_bytes.take_anyway(0)),
            cache: RefCell::new(Cache::new()),
            functions: RefCell::default(),
            functions_revision: Cell::new(None),
            is_suspended: Cell::new(false),
        }
    }

    /// Returns the interpreter for the next script. It may use this many bytes of memory, if the tenant can have them. Must not be called
    /// while a script is paused.
    pub(crate) fn interpreter(&self, memory_bytes_max: usize) -> Result<Rc<Interpreter>, ScriptError> {
        self.cache.borrow_mut().bytes_max = memory_bytes_max / CACHE_SHARE;
        self.clean_up();
        let mut interpreter = self.interpreter.borrow_mut();
        if let Some(interpreter) = &*interpreter {
            interpreter.limit_memory(memory_bytes_max);
            return Ok(Rc::clone(interpreter));
        }
        let new = Interpreter::new(Options {
            memory_bytes_max,
            shared_memory: Some(&self.memory),
            version: REDIS_VERSION,
            compiler: &self.compiler,
        })?;
        Ok(Rc::clone(interpreter.insert(Rc::new(new))))
    }

    /// Frees the memory that ended scripts have left. Must not be called while a script is paused.
    pub(crate) fn clean_up(&self) {
        if let Some(interpreter) = &*self.interpreter.borrow() {
            interpreter.collect_garbage();
        }
    }

    /// Returns the text of a stored or local script, by its SHA-1 in hexadecimal digits, in either case.
    pub(crate) fn text(&self, stored: &StoredScripts, sha: &[u8]) -> Option<Vec<u8>> {
        let name = name(sha)?;
        let local = || self.cache(stored).find(&name, Kind::Local)?.text();
        stored.get(name.as_bytes()).map(<[u8]>::to_vec).or_else(local)
    }

    /// Whether [`Scripts::text`] finds a script.
    pub(crate) fn has(&self, stored: &StoredScripts, sha: &[u8]) -> bool {
        let is_local = |name: &str| self.cache(stored).find(name, Kind::Local).is_some();
        name(sha).is_some_and(|name| stored.get(name.as_bytes()).is_some() || is_local(&name))
    }

    /// Returns a stored or local script, by its SHA-1. Compiles it if needed.
    pub(crate) fn find(
        &self,
        interpreter: &Interpreter,
        stored: &StoredScripts,
        sha: &[u8],
    ) -> Result<Script, LoadError> {
        let name = name(sha).ok_or(LoadError::NoScript)?;
        match stored.get(name.as_bytes()) {
            Some(text) => Ok(self.compile(interpreter, stored, (&name, text), Kind::Stored)?),
            None => self.cache(stored).find(&name, Kind::Local).ok_or(LoadError::NoScript),
        }
    }

    /// Compiles a script with this SHA-1 and text unless it is cached, and caches it.
    pub(crate) fn compile(
        &self,
        interpreter: &Interpreter,
        stored: &StoredScripts,
        (name, text): (&str, &[u8]),
        kind: Kind,
    ) -> Result<Script, ScriptError> {
        let mut cache = self.cache(stored);
        if let Some(script) = cache.find(name, kind) {
            return Ok(script);
        }
        let script = interpreter.compile(name, text)?;
        cache.add(&script, kind);
        Ok(script)
    }

    /// Returns the cache, without the scripts from before a SCRIPT FLUSH on another node.
    fn cache(&self, stored: &StoredScripts) -> RefMut<'_, Cache> {
        let mut cache = self.cache.borrow_mut();
        if std::mem::replace(&mut cache.clears, stored.clears()) != stored.clears() && !self.is_suspended.get() {
            cache.clear();
        }
        cache
    }

    /// Forgets all compiled scripts.
    pub(crate) fn flush(&self) {
        self.cache.borrow_mut().clear();
        if self.function_count() == 0 {
            self.interpreter.take();
            self.memory.account(0);
        }
    }

    /// Keeps the local scripts until [`Self::resume`], although the image is replaced.
    pub(crate) fn suspend(&self) {
        self.is_suspended.set(true);
    }

    /// Continues with the new image.
    pub(crate) fn resume(&self, stored: &StoredScripts) {
        drop(self.cache(stored));
        self.is_suspended.set(false);
    }

    /// Frees the interpreter with all scripts and functions.
    pub(crate) fn unload(&self) {
        self.forget_functions();
        self.flush();
    }

    /// Drops the compiled functions.
    pub(crate) fn forget_functions(&self) {
        self.functions.take();
        self.functions_revision.set(None);
    }

    /// Returns the number of stored and local scripts.
    pub(crate) fn len(&self, stored: &StoredScripts) -> usize {
        let is_only_local = |name: &&str| stored.get(name.as_bytes()).is_none();
        stored.len() + self.cache(stored).local_names().filter(is_only_local).count()
    }

    /// Counts stored scripts that have made room for another.
    pub(crate) fn note_evicted(&self, scripts: usize) {
        self.cache.borrow_mut().evicted += scripts as u64;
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
    pub(crate) fn functions(&self, interpreter: &Interpreter, libraries: &Libraries) -> Result<Functions, LoadError> {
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

/// Returns the name of the script with this SHA-1, or `None` if it is no SHA-1.
fn name(sha: &[u8]) -> Option<String> {
    let sha = std::str::from_utf8(sha).ok().filter(|sha| sha.len() == 40)?;
    Some(sha.to_ascii_lowercase())
}
