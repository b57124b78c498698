//! Scripts of a shard: its interpreter, and the scripts that clients have sent.
//!
//! Scripts are compiled once. As in Redis they aren't part of the data: another node doesn't have them after a failover,
//! EVALSHA fails there, and clients send the script again. Scripts of EVAL are forgotten when there are many others,
//! those of SCRIPT LOAD are not. The memory of all is limited by the interpreter.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::Rc;

use tenure_scripts::{Interpreter, Options, Script, ScriptError};

use crate::commands::info::VERSION;

/// Maximum number of scripts of EVAL that are kept, as in Valkey.
const EVAL_SCRIPTS_MAX: usize = 500;

/// Scripts of a shard.
#[derive(Debug, Default)]
pub(crate) struct Scripts {
    /// Created for the first script.
    interpreter: RefCell<Option<Rc<Interpreter>>>,
    cached: RefCell<HashMap<Box<str>, Cached>>,
    /// Number of uses of all scripts.
    uses: Cell<u64>,
}

#[derive(Debug)]
struct Cached {
    script: Script,
    /// Value of `uses` at the last use. `None`: kept until SCRIPT FLUSH.
    used_at: Option<u64>,
}

impl Scripts {
    /// Returns the interpreter, which may use this many bytes of memory.
    pub(crate) fn interpreter(&self, memory_bytes_max: usize) -> Result<Rc<Interpreter>, ScriptError> {
        let mut interpreter = self.interpreter.borrow_mut();
        if let Some(interpreter) = &*interpreter {
            return Ok(Rc::clone(interpreter));
        }
        let new = Interpreter::new(Options {
            memory_bytes_max,
            version: VERSION,
        })?;
        Ok(Rc::clone(interpreter.insert(Rc::new(new))))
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
        self.interpreter.take();
    }

    /// Returns the number of cached scripts, and the memory of the interpreter in bytes.
    pub(crate) fn usage(&self) -> (usize, usize) {
        let interpreter = self.interpreter.borrow();
        let bytes = interpreter.as_ref().map_or(0, |interpreter| interpreter.memory_bytes());
        (self.cached.borrow().len(), bytes)
    }

    fn next_use(&self) -> u64 {
        self.uses.update(|uses| uses + 1);
        self.uses.get()
    }
}
