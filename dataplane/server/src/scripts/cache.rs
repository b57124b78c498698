//! Cache of compiled scripts, by name.
//! Guarantees that they take a limited amount of memory, and that the newest one stays. No script of EVAL displaces one of SCRIPT LOAD,
//! whose clients may not have its text at hand.

use std::rc::Rc;

use lru::LruCache;
use tenure_scripts::Script;

/// Maximum number of scripts of EVAL, as in Valkey.
const SHORT_SCRIPTS_MAX: usize = 500;

/// Memory that a script takes outside of the interpreter, in bytes: its name, its entry and its handles.
const ENTRY_BYTES: usize = 384;

/// Time for which a script is cached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Retention {
    /// EVAL: until many others were used.
    Short,
    /// SCRIPT LOAD: until others of SCRIPT LOAD fill the cache.
    Long,
}

/// Cache of compiled scripts.
#[derive(Debug)]
pub(super) struct Cache {
    short: Scripts,
    long: Scripts,
    /// Maximum memory of the scripts of SCRIPT LOAD, in bytes. Those of EVAL may take half as much.
    pub(super) bytes_max: usize,
    /// Number of scripts that have made room for others.
    pub(super) evicted: u64,
}

/// Scripts in the order of their last use.
#[derive(Debug)]
struct Scripts {
    by_name: LruCache<Rc<str>, Script>,
    bytes: usize,
}

impl Cache {
    pub(super) fn new() -> Self {
        Self {
            short: Scripts::new(),
            long: Scripts::new(),
            bytes_max: 0,
            evicted: 0,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.short.by_name.len() + self.long.by_name.len()
    }

    /// Returns a script, and notes its use.
    pub(super) fn find(&mut self, name: &str) -> Option<Script> {
        let found = self.long.by_name.get(name);
        found.or_else(|| self.short.by_name.get(name)).cloned()
    }

    /// Adds a script, and drops the least recently used ones of the same retention that are too many now.
    pub(super) fn add(&mut self, script: &Script, retention: Retention) {
        self.short.remove(&script.name);
        self.long.remove(&script.name);
        let (scripts, len_max, bytes_max) = match retention {
            Retention::Short => (&mut self.short, SHORT_SCRIPTS_MAX, self.bytes_max / 2),
            Retention::Long => (&mut self.long, usize::MAX, self.bytes_max),
        };
        scripts.bytes += memory_bytes(script);
        while (scripts.by_name.len() >= len_max || scripts.bytes > bytes_max)
            && let Some((_, oldest)) = scripts.by_name.pop_lru()
        {
            scripts.bytes -= memory_bytes(&oldest);
            self.evicted += 1;
        }
        scripts.by_name.put(Rc::clone(&script.name), script.clone());
    }

    pub(super) fn clear(&mut self) {
        (self.short, self.long) = (Scripts::new(), Scripts::new());
    }
}

impl Scripts {
    fn new() -> Self {
        Self {
            by_name: LruCache::unbounded(),
            bytes: 0,
        }
    }

    fn remove(&mut self, name: &str) {
        self.bytes -= self.by_name.pop(name).as_ref().map_or(0, memory_bytes);
    }
}

fn memory_bytes(script: &Script) -> usize {
    script.memory_bytes + ENTRY_BYTES
}
