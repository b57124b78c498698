//! Compiles the scripts of one tenant in processes of their own. The caller starts them.
//! Guarantees that whatever code contains, its compilation ends by its deadline and harms no other. A thread never waits for the code of
//! another one: it takes an idle process, or starts one.

use std::fmt;
use std::io::{self, Read, Write};
use std::os::unix::net::UnixStream;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use rustix::process::Signal;
use tracing::warn;

use super::frame::Frame;
use super::{CompileError, Compiler};

/// Memory limit of a usual process. It needs a quarter of that to start, and the rest is enough for about 200 KiB of code.
pub const USUAL_BYTES: u64 = 64 << 20;

/// Highest memory limit of a process. Enough for any code of 1 MiB, and for longer code that is mostly data.
pub const LARGE_BYTES: u64 = 512 << 20;

/// Time after which an idle process ends. Most programs load all their scripts at their start.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// Maximum length of code, and of its result, after which a process is used again, in bytes. It keeps much of the memory that it has used.
const REUSE_BYTES_MAX: usize = 128 << 10;

/// Minimum interval between two warnings that no compiler runs.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// Compiler processes of a tenant.
pub struct CompilerPool {
    processes: Arc<dyn CompilerProcesses>,
    /// Processes with the time of their last use.
    idle: Mutex<Vec<(CompilerProcess, Instant)>>,
    warned_at: Mutex<Option<Instant>>,
}

/// Source of the processes of a [`CompilerPool`].
pub trait CompilerProcesses: Send + Sync {
    /// Starts a process with this limit of memory, or with a lower one if that much can't be spared. Fails with `WouldBlock` at the deadline.
    fn start(&self, memory_bytes: u64, deadline: Instant) -> io::Result<CompilerProcess>;

    /// Counts a compilation.
    fn count(&self, error: Option<&CompileError>);
}

/// Compiler process. Ends when this is dropped.
pub struct CompilerProcess {
    /// Socket that the process [serves](super::serve_compilations).
    pub socket: UnixStream,
    /// Limit of its memory.
    pub memory_bytes: u64,
    /// Kills the process unless it has ended, and returns its status if that is known.
    pub end: Box<dyn FnOnce() -> Option<ExitStatus> + Send>,
}

impl CompilerPool {
    /// Creates a pool. The first process starts with the first script.
    pub fn new(processes: Arc<dyn CompilerProcesses>) -> Self {
        Self {
            processes,
            idle: Mutex::default(),
            warned_at: Mutex::default(),
        }
    }

    fn compile_uncounted(&self, code: &[u8], deadline: Instant) -> Result<Compiled, Lost> {
        let idle = lock(&self.idle).pop();
        let usual = match idle.map(|(process, _)| self.ask(process, code, deadline)) {
            // Only the end of a new process is a verdict. A used one may have been killed while it was idle, or have less memory left.
            None | Some(Err(Lost::Crashed | Lost::Failed(_))) => {
                self.ask(self.start(USUAL_BYTES, deadline)?, code, deadline)
            }
            Some(answered) => answered,
        };
        let Err(Lost::Crashed) = usual else {
            return usual;
        };
        let large = self.start(LARGE_BYTES, deadline)?;
        let memory_bytes = large.memory_bytes;
        match large.compile(code, deadline) {
            // Only the highest limit gives a verdict, so that it is the same on all nodes.
            Err(Lost::Crashed) if memory_bytes < LARGE_BYTES => Err(Lost::Failed(io::Error::other(format!(
                "a script needs more memory than the {} MiB that the node can spare",
                memory_bytes >> 20
            )))),
            answered => answered.map(|(compiled, _)| compiled),
        }
    }

    fn start(&self, memory_bytes: u64, deadline: Instant) -> Result<CompilerProcess, Lost> {
        let lost = |error: io::Error| match error.kind() == io::ErrorKind::WouldBlock {
            true => Lost::Late,
            false => Lost::Failed(error),
        };
        self.processes.start(memory_bytes, deadline).map_err(lost)
    }

    /// Has a process compile code, and keeps it for later code if it is fit for that.
    fn ask(&self, process: CompilerProcess, code: &[u8], deadline: Instant) -> Result<Compiled, Lost> {
        let (compiled, process) = process.compile(code, deadline)?;
        let bytes = match &compiled {
            Ok(bytecode) => code.len().max(bytecode.len()),
            Err(CompileError::Invalid { .. }) => code.len(),
            Err(_) => usize::MAX,
        };
        if bytes <= REUSE_BYTES_MAX {
            lock(&self.idle).push((process, Instant::now()));
        }
        Ok(compiled)
    }

    fn error_of(&self, lost: Lost) -> CompileError {
        match lost {
            Lost::Crashed => CompileError::TooComplex,
            Lost::Late => CompileError::Timeout,
            Lost::Failed(error) => {
                let mut warned_at = lock(&self.warned_at);
                if warned_at.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
                    *warned_at = Some(Instant::now());
                    warn!(%error, "could not run the compiler of scripts");
                }
                CompileError::Unavailable
            }
        }
    }
}

impl Compiler for CompilerPool {
    fn compile(&self, code: &[u8], deadline: Instant) -> Compiled {
        let compiled = self.compile_uncounted(code, deadline);
        let compiled = compiled.unwrap_or_else(|lost| Err(self.error_of(lost)));
        self.processes.count(compiled.as_ref().err());
        compiled
    }

    fn tidy(&self) {
        lock(&self.idle).retain(|(_, used_at)| used_at.elapsed() < IDLE_TIMEOUT);
    }
}

impl fmt::Debug for CompilerPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CompilerPool").finish_non_exhaustive()
    }
}

type Compiled = Result<Vec<u8>, CompileError>;

/// Reason why a process has given no result.
enum Lost {
    /// The process has ended by a fault or a panic. Limits on stack and memory cause those.
    Crashed,
    /// The deadline has passed.
    Late,
    /// The process could not start, was killed, or has sent an invalid frame.
    Failed(io::Error),
}

impl CompilerProcess {
    fn compile(self, code: &[u8], deadline: Instant) -> Result<(Compiled, Self), Lost> {
        const PANICKED: i32 = 101;
        const FAULTS: [Signal; 5] = [Signal::ABORT, Signal::SEGV, Signal::BUS, Signal::ILL, Signal::FPE];
        let mut socket = WithDeadline(&self.socket, deadline);
        let sent = Frame::Code(code.to_vec()).write(&mut socket);
        match sent.and_then(|()| Frame::read(&mut socket)) {
            Ok(Frame::Bytecode(bytecode)) => Ok((Ok(bytecode), self)),
            Ok(Frame::Invalid(message)) => Ok((Err(CompileError::Invalid { message }), self)),
            Ok(Frame::TooComplex) => Ok((Err(CompileError::TooComplex), self)),
            Ok(Frame::Code(_)) => Err(Lost::Failed(io::Error::other("the process has sent a request"))),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Err(Lost::Late),
            Err(error) => {
                let Some(status) = (self.end)() else {
                    return Err(Lost::Failed(error));
                };
                let is_fault = FAULTS.iter().any(|fault| status.signal() == Some(fault.as_raw()));
                Err(match is_fault || status.code() == Some(PANICKED) {
                    true => Lost::Crashed,
                    false => Lost::Failed(io::Error::other(format!(
                        "{error}, and the process ended with {status}"
                    ))),
                })
            }
        }
    }
}

/// Socket whose reads and writes fail with `WouldBlock` at a deadline.
struct WithDeadline<'s>(&'s UnixStream, Instant);

impl WithDeadline<'_> {
    fn time_left(&self) -> io::Result<Duration> {
        let left = self.1.checked_duration_since(Instant::now());
        left.filter(|left| !left.is_zero())
            .ok_or(io::ErrorKind::WouldBlock.into())
    }
}

impl Read for WithDeadline<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.set_read_timeout(Some(self.time_left()?))?;
        self.0.read(buffer)
    }
}

impl Write for WithDeadline<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.set_write_timeout(Some(self.time_left()?))?;
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use std::os::fd::OwnedFd;
    use std::process::{Child, Command, Stdio};
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::*;

    /// Commands of the shell that read the code `x`, and that answer with the bytecode `ok`.
    const READ: &str = "head -c 6 <&1 >/dev/null";
    const ANSWER: &str = r"printf 'b\002\000\000\000ok'";

    /// Processes of a shell script. `$0` is their limit of memory.
    struct Shells {
        script: String,
        spare_bytes: u64,
        starts: AtomicU64,
    }

    struct Killed(Child);

    impl Drop for Killed {
        fn drop(&mut self) {
            let _ = (self.0.kill(), self.0.wait());
        }
    }

    impl CompilerProcesses for Shells {
        fn start(&self, memory_bytes: u64, _: Instant) -> io::Result<CompilerProcess> {
            let ((socket, of_child), memory_bytes) = (UnixStream::pair()?, memory_bytes.min(self.spare_bytes));
            let mut shell = Command::new("/bin/sh");
            shell.args(["-c", &self.script, &memory_bytes.to_string()]);
            let shell = shell.stdin(Stdio::piped()).stdout(OwnedFd::from(of_child));
            let child = Killed(shell.stderr(Stdio::null()).spawn()?);
            self.starts.fetch_add(1, Ordering::Relaxed);
            let end = Box::new(move || {
                let mut child = child;
                child.0.kill().and_then(|()| child.0.wait()).ok()
            });
            Ok(CompilerProcess {
                socket,
                memory_bytes,
                end,
            })
        }

        fn count(&self, _: Option<&CompileError>) {}
    }

    fn sparing(script: &str, spare_bytes: u64) -> (CompilerPool, Arc<Shells>) {
        let shells = Arc::new(Shells {
            script: script.to_owned(),
            spare_bytes,
            starts: AtomicU64::new(0),
        });
        (CompilerPool::new(Arc::clone(&shells) as _), shells)
    }

    fn compilers(script: &str) -> CompilerPool {
        sparing(script, LARGE_BYTES).0
    }

    fn compile(compilers: &CompilerPool) -> Compiled {
        compilers.compile(b"x", Instant::now() + Duration::from_secs(60))
    }

    #[test]
    fn only_a_crash_is_the_fault_of_the_code() {
        for (script, expected) in [
            ("kill -SEGV $$", CompileError::TooComplex),
            ("kill -ABRT $$", CompileError::TooComplex),
            ("exit 101", CompileError::TooComplex),
            ("kill -KILL $$", CompileError::Unavailable),
            ("exit 1", CompileError::Unavailable),
            ("exec yes", CompileError::Unavailable),
            (r"printf 'b\377\377\377\377'; exec cat", CompileError::Unavailable),
            (r"printf 'b\011\000\000\000half'", CompileError::Unavailable),
        ] {
            let compilers = compilers(&format!("ulimit -c 0; {script}"));
            assert_eq!(compile(&compilers), Err(expected), "{script}");
        }
    }

    #[test]
    fn large_code_gets_a_verdict_only_with_the_highest_limit() {
        const NEEDED: u64 = 200 << 20;
        let script = format!("[ $0 -ge {NEEDED} ] || exit 101; {READ}; {ANSWER}; exec cat");
        for (spare_bytes, expected) in [
            (NEEDED, Ok(b"ok".to_vec())),
            (NEEDED - 1, Err(CompileError::Unavailable)),
        ] {
            let (compilers, _) = sparing(&script, spare_bytes);
            assert_eq!(compile(&compilers), expected, "{spare_bytes} bytes can be spared");
            assert!(lock(&compilers.idle).is_empty());
        }
    }

    #[test]
    fn a_process_is_used_again_until_it_has_been_idle_for_long() {
        let (compilers, shells) = sparing(&format!("for _ in 1 2 3; do {READ}; {ANSWER}; done"), LARGE_BYTES);
        for _ in 0..3 {
            assert_eq!(compile(&compilers).unwrap(), b"ok");
            compilers.tidy();
        }
        assert_eq!(shells.starts.load(Ordering::Relaxed), 1);
        lock(&compilers.idle)[0].1 -= IDLE_TIMEOUT;
        compilers.tidy();
        assert!(lock(&compilers.idle).is_empty());
    }

    #[test]
    fn the_end_of_a_used_process_is_no_verdict() {
        for end in ["kill -KILL $$", &format!("{READ}; exit 101")] {
            let (compilers, shells) = sparing(&format!("{READ}; {ANSWER}; {end}"), LARGE_BYTES);
            for starts in 1..=2 {
                assert_eq!(compile(&compilers).unwrap(), b"ok", "{end}");
                assert_eq!(shells.starts.load(Ordering::Relaxed), starts, "{end}");
            }
        }
    }

    #[test]
    fn a_process_that_neither_reads_nor_answers_is_given_up_at_the_deadline() {
        let compilers = compilers("exec sleep 1000");
        // The longer code doesn't fit into the buffer of the socket.
        for code in [vec![b'x'], vec![b'x'; 1 << 20]] {
            let deadline = Instant::now() + Duration::from_millis(50);
            assert_eq!(compilers.compile(&code, deadline), Err(CompileError::Timeout));
            assert!(lock(&compilers.idle).is_empty());
        }
    }
}
