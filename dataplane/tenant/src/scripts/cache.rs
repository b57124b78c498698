//! Cache of compiled scripts, by name.
//! Guarantees that they take a limited amount of memory, and that the newest one stays. Scripts of EVAL don't displace stored ones.

use std::rc::Rc;

use lru::LruCache;
use tenure_scripts::Script;

/// Maximum number of local scripts, as in Valkey.
const LOCAL_SCRIPTS_MAX: usize = 500;

/// Memory that a script takes outside of the interpreter, in bytes: its name, its entry and its handles.
const ENTRY_BYTES: usize = 384;

/// Kind of a cached script.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Only this node knows it, until many others were used.
    Local,
    /// The shard has stored its text, so it can be compiled again.
    Stored,
}

/// Cache of compiled scripts.
#[derive(Debug)]
pub(super) struct Cache {
    local: Scripts,
    stored: Scripts,
    /// Maximum memory of the stored scripts, in bytes. The local ones may take half as much.
    pub(super) bytes_max: usize,
    /// Number of scripts that were forgotten to make room for others.
    pub(super) evicted: u64,
    /// Value of [`StoredScripts::clears`](tenure_engine::StoredScripts::clears) when the cache was last used.
    pub(super) clears: u64,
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
            local: Scripts::new(),
            stored: Scripts::new(),
            bytes_max: 0,
            evicted: 0,
            clears: 0,
        }
    }

    /// Returns the names of the local scripts.
    pub(super) fn local_names(&self) -> impl Iterator<Item = &str> {
        self.local.by_name.iter().map(|(name, _)| &**name)
    }

    /// Returns a script, and notes its use.
    pub(super) fn find(&mut self, name: &str, kind: Kind) -> Option<Script> {
        let scripts = match kind {
            Kind::Local => &mut self.local,
            Kind::Stored => &mut self.stored,
        };
        scripts.by_name.get(name).cloned()
    }

    /// Adds a script that isn't there, and drops the least recently used ones of the same kind that are too many now.
    pub(super) fn add(&mut self, script: &Script, kind: Kind) {
        let (scripts, len_max, bytes_max) = match kind {
            Kind::Local => (&mut self.local, LOCAL_SCRIPTS_MAX, self.bytes_max / 2),
            Kind::Stored => (&mut self.stored, usize::MAX, self.bytes_max),
        };
        scripts.bytes += memory_bytes(script);
        while (scripts.by_name.len() >= len_max || scripts.bytes > bytes_max)
            && let Some((_, oldest)) = scripts.by_name.pop_lru()
        {
            scripts.bytes -= memory_bytes(&oldest);
            self.evicted += u64::from(kind == Kind::Local);
        }
        scripts.by_name.put(Rc::clone(&script.name), script.clone());
    }

    pub(super) fn clear(&mut self) {
        (self.local, self.stored) = (Scripts::new(), Scripts::new());
    }
}

impl Scripts {
    fn new() -> Self {
        Self {
            by_name: LruCache::unbounded(),
            bytes: 0,
        }
    }
}

fn memory_bytes(script: &Script) -> usize {
    script.memory_bytes + ENTRY_BYTES
}
