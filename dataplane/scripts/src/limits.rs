//! Limits of scripts on time and memory.
//! Guarantees that a stopped script stays stopped: it can catch the error, but its next call or loop raises it again.

use std::cell::Cell;
use std::ffi::c_void;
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

/// Name of the source that defines the global variables.
pub(crate) const GLOBALS_SOURCE: &str = "=redis";

/// Time for which a script may run now.
#[derive(Debug, Clone, Copy)]
pub struct Slice {
    /// Time after which the script pauses. `None`: it must not pause.
    pub pause_after: Option<Duration>,
    /// Time for which the thread has already worked without a pause. The script is stopped when that reaches 5 s.
    pub busy_for: Duration,
}

/// Limits of the running script.
#[derive(Debug)]
pub(crate) struct Limits {
    memory_bytes_max: Cell<usize>,
    /// Time of the next pause, and the identity of the script's coroutine. Other coroutines can't pause: their creator would take it for a
    /// yield of their own.
    pause: Cell<Option<(Instant, *const c_void)>>,
    /// Time at which the script is stopped, and the reason for that.
    deadline: Cell<(Instant, Stopped)>,
    steps_left: Cell<u32>,
    stopped: Cell<Option<Stopped>>,
}

impl Limits {
    pub(crate) fn new() -> Self {
        Self {
            memory_bytes_max: Cell::new(0),
            pause: Cell::new(None),
            deadline: Cell::new((Instant::now() + UNPAUSED_MAX, Stopped::Stuck)),
            steps_left: Cell::new(0),
            stopped: Cell::new(None),
        }
    }

    pub(crate) fn limit_memory(&self, lua: &Lua, bytes_max: usize) {
        self.memory_bytes_max.set(bytes_max);
        // Zero would remove the limit. The call fails only if Lua has another allocator.
        let _ = lua.set_memory_limit(bytes_max.max(1));
    }

    pub(crate) fn memory_bytes_max(&self) -> usize {
        self.memory_bytes_max.get()
    }

    /// Returns the error for a failed allocation.
    pub(crate) fn out_of_memory(&self) -> Stopped {
        let bytes_max = self.memory_bytes_max.get();
        Stopped::Memory { bytes_max }
    }

    /// Begins a slice of the script that runs in this coroutine.
    pub(crate) fn begin_slice(&self, slice: Slice, thread: &Thread) {
        let now = Instant::now();
        let pause = slice.pause_after.map(|time| (now + time, thread.to_pointer()));
        self.begin(pause, now + UNPAUSED_MAX.saturating_sub(slice.busy_for), Stopped::Stuck);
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

    fn begin(&self, pause: Option<(Instant, *const c_void)>, deadline: Instant, reason: Stopped) {
        self.pause.set(pause);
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
        if let Some(steps_left) = self.steps_left.get().checked_sub(1) {
            self.steps_left.set(steps_left);
            return Ok(VmState::Continue);
        }
        let now = self.check()?;
        let is_due = |(pause_at, thread)| now >= pause_at && thread == lua.current_thread().to_pointer();
        if !self.pause.get().is_some_and(is_due) {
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
