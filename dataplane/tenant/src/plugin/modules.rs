//! Compiles the modules of a tenant's plugins, which it reads from its node.
//! Guarantees that a module is compiled once while a cluster has it, one at a time, on a thread that serves no clients and ends when
//! nothing is left to compile. Compiled code counts as memory of the tenant. A tenant without plugins starts no runtime.

use std::collections::{BTreeMap, VecDeque};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::thread;
use std::time::{Duration, Instant};

use tenure_plugin_abi::{Compiler, Module};
use tracing::warn;

use super::Attached;
use crate::budget::{Limit, Share};
use crate::messages::Compiled;
use crate::process::PluginHostFactory;

/// Timeout for a module from the node, after which it is requested again.
const READ_TIMEOUT: Duration = Duration::from_secs(30);

/// Modules of a tenant.
pub(crate) struct Modules {
    factory: PluginHostFactory,
    memory: Arc<Limit>,
    queue: Mutex<Queue>,
    /// Locked by the thread that compiles.
    cache: Mutex<Cache>,
}

#[derive(Default)]
struct Queue {
    due: VecDeque<Weak<Attached>>,
    /// Plugins that wait for their file, for memory, or for another attempt.
    postponed: Vec<Weak<Attached>>,
    has_thread: bool,
}

#[derive(Default)]
struct Cache {
    host: Option<Arc<dyn Compiler>>,
    /// Code by the SHA-256 of its module.
    codes: BTreeMap<[u8; 32], Weak<Code>>,
}

/// Compiled module with the memory that it is charged for, or the reason why it can never be compiled.
pub(crate) type Code = Result<(Arc<dyn Module>, Mutex<Share>), String>;

impl Modules {
    pub(crate) fn new(factory: PluginHostFactory, memory: Arc<Limit>) -> Arc<Self> {
        Arc::new(Self {
            factory,
            memory,
            queue: Mutex::default(),
            cache: Mutex::default(),
        })
    }

    /// Compiles those plugins of a cluster that aren't in `before`.
    pub(crate) fn add(self: &Arc<Self>, plugins: &[Arc<Attached>], before: &[Arc<Attached>]) {
        let is_new = |plugin: &&Arc<Attached>| !before.iter().any(|known| Arc::ptr_eq(known, plugin));
        // From the end, so that a previous version doesn't run for a moment before its replacement.
        let new = plugins.iter().rev().filter(is_new);
        lock(&self.queue).postponed.extend(new.map(Arc::downgrade));
        self.resume();
    }

    /// Compiles the postponed plugins that may succeed now. Must be called at intervals.
    pub(crate) fn resume(self: &Arc<Self>) {
        let queue = &mut *lock(&self.queue);
        let free_bytes = || self.memory.share().available();
        let is_due = |plugin: &mut Weak<Attached>| plugin.upgrade().is_none_or(|one| one.can_compile(free_bytes()));
        queue.due.extend(queue.postponed.extract_if(.., is_due));
        if queue.has_thread || queue.due.is_empty() {
            return;
        }
        let (this, thread) = (Arc::clone(self), thread::Builder::new().name("plugin-compiler".into()));
        match thread.spawn(move || this.compile_all()) {
            Ok(_) => queue.has_thread = true,
            Err(error) => warn!(%error, "could not start the thread that compiles plugins, retrying"),
        }
    }

    fn compile_all(&self) {
        while let Some(next) = self.next() {
            let outcome = self.compile(&next);
            let Some(plugin) = next.upgrade() else {
                continue;
            };
            match outcome {
                Ok(code) => plugin.set_code(code),
                Err(obstacle) => {
                    obstacle.into_iter().for_each(|obstacle| plugin.tell_compiled(obstacle));
                    lock(&self.queue).postponed.push(next);
                }
            }
        }
    }

    /// Returns the next plugin. After `None` the thread must end.
    fn next(&self) -> Option<Weak<Attached>> {
        let mut queue = lock(&self.queue);
        queue.has_thread = !queue.due.is_empty();
        queue.due.pop_front()
    }

    /// Returns the code of a plugin, or an obstacle that may pass. The node needs no report of a file that it can't read.
    /// Doesn't hold the plugin while the compiler runs, because that would delay the end of the tenant.
    fn compile(&self, plugin: &Weak<Attached>) -> Result<Arc<Code>, Option<Compiled>> {
        let (plugin, mut cache) = (plugin.upgrade().ok_or(None)?, lock(&self.cache));
        let sha256 = plugin.layout.sha256;
        cache.codes.retain(|_, code| code.strong_count() > 0);
        if let Some(code) = cache.codes.get(&sha256).and_then(Weak::upgrade) {
            return Ok(code);
        }
        let reading = plugin.request_module();
        drop(plugin);
        let wasm = reading
            .wait_until(Instant::now() + READ_TIMEOUT)
            .flatten()
            .ok_or(None)?;
        let host = cache.host.take().map_or_else(|| (self.factory)(), Ok);
        let host = cache.host.insert(host.map_err(Compiled::Refused)?);
        // Unwind safety: a compiler keeps nothing of one module for the next.
        let code = Arc::new(match catch_unwind(AssertUnwindSafe(|| host.compile(&wasm))) {
            Ok(Ok(module)) => {
                let bytes = module.memory_bytes();
                let memory = self.memory.share().take(bytes).ok_or(Compiled::NoMemory { bytes })?;
                Ok((module, Mutex::new(memory)))
            }
            Ok(Err(unfit)) => Err(format!("its module cannot be used: {unfit}")),
            Err(_) => Err("the thread that compiles its module panicked".to_owned()),
        });
        cache.codes.insert(sha256, Arc::downgrade(&code));
        Ok(code)
    }
}

/// Locks a state that a panic can't leave half changed.
pub(super) fn lock<T>(state: &Mutex<T>) -> MutexGuard<'_, T> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}
