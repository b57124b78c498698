//! Limits of scripts on time and memory.
//! Guarantees that a stopped script stays stopped: it can catch the error, but its next call or loop raises it again. Garbage
//! doesn't count against the limit of memory. Luau can't collect it when an allocation fails, so the allocator has a higher limit, and
//! garbage is collected between two steps before it takes half of that.

use std::cell::{Cell, RefCell};
use std::fmt;
use std::rc::Rc;
use std::time::{Duration, Instant};

use mlua::{Error, Lua, Thread, VmState};

use crate::error::Stopped;

/// Maximum time for which a script or transaction runs without a pause. A shard is given up when its thread doesn't respond for 10 s.
pub const UNPAUSED_MAX: Duration = Duration::from_secs(5);

/// Maximum time for which the code of a library runs when it is loaded.
const LOAD_TIME_MAX: Duration = Duration::from_millis(500);

/// Time after which a request loads no further library.
const LOADS_TIME_MAX: Duration = Duration::from_secs(3);

/// Number of calls and loop iterations between two readings of the clock. One call may take milliseconds.
const STEPS_PER_READING: u32 = 8;

/// Memory above which the clock is read at each step, in bytes. One call may read or double it.
const SLOW_BYTES: usize = 64 << 20;

/// Garbage that is always left to Luau's own collector, in bytes. That one works in small steps, and falls behind large strings.
const GARBAGE_BYTES_MIN: usize = 8 << 20;

/// Most memory that is allocated without the allocator's limit at a time, in bytes. See [`Limits::allocate`].
const UNCHECKED_BYTES_MAX: usize = 8 << 20;

/// Memory within which no table can exceed Luau's maximum of 2^26 elements, in bytes. That error, too, needs a protected call.
const UNCHECKED_TOTAL_BYTES_MAX: usize = 1 << 30;

/// Memory that Luau may take for the smallest values, in bytes: a page for each of several sizes.
const PAGES_BYTES: usize = 256 << 10;

/// Name of `redis.luau` as a source.
pub(crate) const GLOBALS_SOURCE: &str = "=tenure_redis";

/// Time for which a script may run now.
#[derive(Debug, Clone, Copy)]
pub struct Slice {
    /// Time after which the script pauses. `None`: it must not pause.
    pub pause_after: Option<Duration>,
    /// Time for which the thread has already worked without a pause. The script is stopped when that reaches 5 s.
    pub busy_for: Duration,
}

/// Memory that an interpreter shares with others.
pub trait SharedMemory: fmt::Debug {
    /// Notes the memory that the interpreter has now. Returns the most that it may have until the next call. Both are in bytes.
    fn account(&self, used_bytes: usize) -> usize;
}

/// Limits of the running script.
#[derive(Debug)]
pub(crate) struct Limits {
    shared: Option<Rc<dyn SharedMemory>>,
    /// Memory of reachable values at which a script is stopped, in bytes.
    live_bytes_max: Cell<usize>,
    /// Memory with garbage at which allocations fail, in bytes: twice as much, if others leave that.
    all_bytes_max: Cell<usize>,
    /// Memory that the last collection of garbage has left, in bytes.
    left_bytes: Cell<usize>,
    /// Time of the next pause, and the script's coroutine. Other coroutines can't pause: their creator would take it for a
    /// yield of their own.
    pause: RefCell<Option<(Instant, Thread)>>,
    /// Time at which the script is stopped, and the reason for that.
    deadline: Cell<(Instant, Stopped)>,
    steps_left: Cell<u32>,
    stopped: Cell<Option<Stopped>>,
}

/// Restores the limit of the allocator when it is dropped.
struct Unlimited<'l> {
    limits: &'l Limits,
    lua: &'l Lua,
}

impl Drop for Unlimited<'_> {
    fn drop(&mut self) {
        self.limits.enforce(self.lua);
    }
}

impl Limits {
    pub(crate) fn new(shared: Option<Rc<dyn SharedMemory>>) -> Self {
        Self {
            shared,
            live_bytes_max: Cell::new(0),
            all_bytes_max: Cell::new(0),
            left_bytes: Cell::new(0),
            pause: RefCell::new(None),
            deadline: Cell::new((Instant::now() + UNPAUSED_MAX, Stopped::Stuck)),
            steps_left: Cell::new(0),
            stopped: Cell::new(None),
        }
    }

    pub(crate) fn limit_memory(&self, lua: &Lua, bytes_max: usize) {
        self.live_bytes_max.set(bytes_max);
        self.account(lua);
    }

    /// Accounts for the memory in use, and limits it to what others leave.
    pub(crate) fn account(&self, lua: &Lua) {
        let shared = self.shared.as_ref();
        let allowed_bytes = shared.map_or(usize::MAX, |shared| shared.account(lua.used_memory()));
        let bytes_max = allowed_bytes.min(self.live_bytes_max.get().saturating_mul(2));
        self.all_bytes_max.set(bytes_max);
        self.enforce(lua);
    }

    fn enforce(&self, lua: &Lua) {
        // Zero would remove the limit. The call fails only if Lua has another allocator.
        let _ = lua.set_memory_limit(self.all_bytes_max.get().max(1));
    }

    /// Runs `work`, which creates values of at most `bytes_max` and runs no code of a script. It may also double one table.
    ///
    /// While an allocation can fail, mlua wraps each in a protected call, which takes several times as long. So the allocator has no limit
    /// meanwhile if all of that surely fits.
    pub(crate) fn allocate<T>(&self, lua: &Lua, bytes_max: usize, work: impl FnOnce() -> T) -> T {
        let total_bytes_max = self.all_bytes_max.get().min(UNCHECKED_TOTAL_BYTES_MAX);
        let fits = || 3 * lua.used_memory() + bytes_max + PAGES_BYTES <= total_bytes_max;
        if bytes_max > UNCHECKED_BYTES_MAX || !fits() {
            return work();
        }
        let _ = lua.set_memory_limit(0);
        let _unlimited = Unlimited { limits: self, lua };
        work()
    }

    pub(crate) fn memory_bytes_max(&self) -> usize {
        self.live_bytes_max.get().min(self.all_bytes_max.get())
    }

    /// Returns the maximum length of a string that is built outside of the interpreter. It exists twice when it is returned.
    pub(crate) fn outside_bytes_max(&self, lua: &Lua) -> usize {
        self.all_bytes_max.get().saturating_sub(lua.used_memory()) / 2
    }

    /// Returns the error for a failed allocation.
    pub(crate) fn out_of_memory(&self) -> Stopped {
        let bytes_max = self.memory_bytes_max();
        Stopped::Memory { bytes_max }
    }

    /// Frees all unreachable values.
    pub(crate) fn collect_garbage(&self, lua: &Lua) -> mlua::Result<()> {
        lua.gc_collect()?;
        self.left_bytes.set(lua.used_memory());
        Ok(())
    }

    /// Returns the memory at which garbage is collected next. A collection takes time for all that is left, so some garbage is always allowed.
    fn collect_above(&self) -> usize {
        let (left_bytes, all_bytes_max) = (self.left_bytes.get(), self.all_bytes_max.get());
        let usual = (3 * left_bytes + GARBAGE_BYTES_MIN).min(all_bytes_max / 2);
        usual.max(left_bytes + all_bytes_max / 32)
    }

    /// Collects garbage if that is due. Stops the script if too much is left.
    fn check_memory(&self, lua: &Lua) -> mlua::Result<()> {
        let used_bytes = lua.used_memory();
        if used_bytes > SLOW_BYTES {
            self.steps_left.set(0);
        }
        if used_bytes <= self.collect_above() {
            return Ok(());
        }
        self.steps_left.set(0);
        match self.collect_garbage(lua) {
            Ok(()) if self.left_bytes.get() <= self.memory_bytes_max() => Ok(()),
            Ok(()) | Err(_) => Err(self.stop(self.out_of_memory())),
        }
    }

    /// Begins a slice of the script that runs in this coroutine.
    pub(crate) fn begin_slice(&self, slice: Slice, thread: &Thread) {
        let now = Instant::now();
        let pause = slice.pause_after.map(|time| (now + time, thread.clone()));
        self.begin(pause, now + UNPAUSED_MAX.saturating_sub(slice.busy_for), Stopped::Stuck);
    }

    /// Ends a slice. Its coroutine may become garbage.
    pub(crate) fn end_slice(&self) {
        self.pause.take();
    }

    /// Fails if a request that began to load libraries at this time may load no more.
    pub(crate) fn admit_load(begun: Instant) -> Result<(), Stopped> {
        (begun.elapsed() < LOADS_TIME_MAX)
            .then_some(())
            .ok_or(Stopped::LoadTimeout)
    }

    /// Begins the code of a library.
    pub(crate) fn begin_load(&self) {
        self.begin(None, Instant::now() + LOAD_TIME_MAX, Stopped::LoadTimeout);
    }

    /// Begins the compilation of a script or library.
    pub(crate) fn begin_compile(&self) {
        self.begin(None, Instant::now() + UNPAUSED_MAX, Stopped::CompileTimeout);
    }

    fn begin(&self, pause: Option<(Instant, Thread)>, deadline: Instant, reason: Stopped) {
        self.pause.replace(pause);
        self.deadline.set((deadline, reason));
        self.steps_left.set(STEPS_PER_READING);
        self.stopped.set(None);
    }

    /// Stops the script. Returns the error to raise in it.
    pub(crate) fn stop(&self, reason: Stopped) -> Error {
        self.stopped.set(self.stopped.get().or(Some(reason)));
        self.steps_left.set(0);
        Error::runtime(reason)
    }

    /// Returns the reason why the script was stopped.
    pub(crate) fn stopped(&self) -> Option<Stopped> {
        self.stopped.get()
    }

    /// Returns the time at which the script is stopped, and the reason for that.
    pub(crate) fn deadline(&self) -> (Instant, Stopped) {
        self.deadline.get()
    }

    /// Fails if the script has to stop. Returns the time.
    pub(crate) fn check(&self) -> mlua::Result<Instant> {
        let (now, (deadline, late)) = (Instant::now(), self.deadline.get());
        match self.stopped.get().or((now >= deadline).then_some(late)) {
            Some(reason) => Err(self.stop(reason)),
            None => Ok(now),
        }
    }

    /// Decides whether the script goes on, pauses or stops. Luau calls this at each call, return and loop iteration.
    pub(crate) fn step(&self, lua: &Lua) -> mlua::Result<VmState> {
        self.check_memory(lua)?;
        if let Some(steps_left) = self.steps_left.get().checked_sub(1) {
            self.steps_left.set(steps_left);
            return Ok(VmState::Continue);
        }
        let now = self.check()?;
        self.account(lua);
        // Nothing here may use the stack of Lua, as `Lua::current_thread` does. Each use enlarges the frame of a loop, until it overflows.
        let is_due = |(pause_at, thread): &(Instant, Thread)| now >= *pause_at && thread.is_running();
        if !self.pause.borrow().as_ref().is_some_and(is_due) {
            self.steps_left.set(STEPS_PER_READING);
            return Ok(VmState::Continue);
        }
        // A pause within `redis.call` would keep the host of this slice for the next one.
        let is_in_globals = lua.inspect_stack(0, |debug| debug.source().source.as_deref() == Some(GLOBALS_SOURCE));
        Ok(match is_in_globals {
            Some(false) => VmState::Yield,
            Some(true) | None => VmState::Continue,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT_BYTES: usize = 4 << 20;

    #[test]
    fn the_allocator_has_no_limit_only_during_work_that_surely_fits() {
        let (lua, limits) = (Lua::new(), Limits::new(None));
        limits.limit_memory(&lua, LIMIT_BYTES / 2);
        let is_limited = || lua.create_string(vec![0; LIMIT_BYTES]).is_err();
        assert!(limits.allocate(&lua, LIMIT_BYTES, is_limited));
        let half = lua.create_string(vec![0; LIMIT_BYTES / 2]).unwrap();
        assert!(
            limits.allocate(&lua, 0, is_limited),
            "a table of this size can't double"
        );
        drop(half);
        lua.gc_collect().unwrap();
        assert!(!limits.allocate(&lua, 0, is_limited));
        lua.gc_collect().unwrap();
        assert!(is_limited());
    }
}
