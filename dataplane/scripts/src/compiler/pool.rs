//! Compiles scripts in processes of their own. The caller provides their program.
//! Guarantees that whatever code contains, its compilation ends by its deadline and harms no other. A thread never waits for the code of
//! another one: it takes an idle process, or starts one. A process inherits no environment, and no file that the node has opened.
//! Code that needs much memory gets only what the node leaves unused, because a container may be killed as a whole at its limit.

use std::fmt;
use std::io::{self, Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::ExitStatusExt;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use prometheus::{IntCounter, IntCounterVec, Opts, Registry};
use rustix::process::Signal;
use tracing::warn;

use super::frame::Frame;
use super::{CompileError, Compiler};

/// Memory limit of a usual process. It needs a quarter of that to start, and the rest is enough for about 200 KiB of code.
const USUAL_BYTES: u64 = 64 << 20;

/// Highest memory limit of a process. Enough for any code of 1 MiB, and for longer code that is mostly data.
const LARGE_BYTES: u64 = 512 << 20;

/// Maximum number of idle processes.
const IDLE_MAX: usize = 8;

/// Maximum length of code, and of its result, after which a process is used again, in bytes. It keeps much of the memory that it has used.
const REUSE_BYTES_MAX: usize = 128 << 10;

/// Minimum interval between two warnings that no compiler runs.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// Values of the label `result`.
const RESULTS: [&str; 5] = ["compiled", "invalid", "too-complex", "timeout", "unavailable"];

/// Compiler processes of a data node.
pub struct CompilerPool {
    command: Box<dyn Fn(u64) -> Command + Send + Sync>,
    idle: Mutex<Vec<Process>>,
    unused_bytes: fn() -> u64,
    /// Sum of the memory limits of the processes that have more than the usual one.
    lent_bytes: Mutex<u64>,
    warned_at: Mutex<Option<Instant>>,
    compilations: IntCounterVec,
    starts: IntCounter,
}

impl CompilerPool {
    /// Registers the metrics. The first process starts with the first script.
    ///
    /// `command` gets a limit of memory in bytes. Its process must apply that, [serve](super::serve_compilations) the socket that is its
    /// stdout, and end when its stdin is closed. `unused_bytes` returns the memory that this process may use and doesn't use now.
    pub fn new(
        command: Box<dyn Fn(u64) -> Command + Send + Sync>,
        unused_bytes: fn() -> u64,
        registry: &Registry,
    ) -> Result<Self, prometheus::Error> {
        let help = "Scripts, libraries and strings of loadstring that were given to a compiler, by result.";
        let compilations = IntCounterVec::new(Opts::new("tenure_script_compilations_total", help), &["result"])?;
        for result in RESULTS {
            compilations.with_label_values(&[result]);
        }
        let help = "Processes that were started to compile scripts.";
        let starts = IntCounter::new("tenure_script_compiler_starts_total", help)?;
        registry.register(Box::new(compilations.clone()))?;
        registry.register(Box::new(starts.clone()))?;
        Ok(Self {
            command,
            idle: Mutex::default(),
            unused_bytes,
            lent_bytes: Mutex::default(),
            warned_at: Mutex::default(),
            compilations,
            starts,
        })
    }

    fn compile_uncounted(&self, code: &[u8], deadline: Instant) -> Result<Vec<u8>, CompileError> {
        let idle = lock(&self.idle).pop();
        let usual = match idle.map(|process| self.ask(process, code, deadline)) {
            // Only the end of a new process is a verdict. A used one may have been killed while it was idle, or have less memory left.
            None | Some(Err(Lost::Crashed | Lost::Failed(_))) => {
                let started = self.start(USUAL_BYTES).map_err(Lost::Failed);
                started.and_then(|process| self.ask(process, code, deadline))
            }
            Some(answered) => answered,
        };
        match usual {
            Err(Lost::Crashed) => self.compile_large(code, deadline),
            answered => answered,
        }
        .unwrap_or_else(|lost| Err(self.error_of(lost)))
    }

    /// Compiles code in a process of its own, with memory that neither the node nor another such process has.
    fn compile_large(&self, code: &[u8], deadline: Instant) -> Result<Compiled, Lost> {
        let unused_bytes = (self.unused_bytes)();
        let bytes = {
            let mut lent_bytes = lock(&self.lent_bytes);
            // The other half is for the node, which goes on meanwhile.
            let bytes = (unused_bytes / 2).saturating_sub(*lent_bytes).min(LARGE_BYTES);
            *lent_bytes += bytes;
            bytes
        };
        let compiled = if bytes > USUAL_BYTES {
            let started = self.start(bytes).map_err(Lost::Failed);
            started.and_then(|mut process| process.compile(code, deadline))
        } else {
            Err(Lost::Crashed)
        };
        *lock(&self.lent_bytes) -= bytes;
        match compiled {
            // Only the highest limit gives a verdict, so that it is the same on all nodes.
            Err(Lost::Crashed) if bytes < LARGE_BYTES => Err(Lost::Failed(io::Error::other(format!(
                "a script needs more memory than the {} MiB that the node can spare",
                bytes.max(USUAL_BYTES) >> 20
            )))),
            answered => answered,
        }
    }

    fn start(&self, memory_bytes: u64) -> io::Result<Process> {
        let (socket, of_child) = UnixStream::pair()?;
        // With a working directory or a hook, `spawn` could copy the page tables of the whole node.
        let child = (self.command)(memory_bytes)
            .env_clear()
            .stdin(Stdio::piped())
            .stdout(OwnedFd::from(of_child))
            // A tenant could fill the node's log with crashes.
            .stderr(Stdio::null())
            .spawn()?;
        self.starts.inc();
        Ok(Process { child, socket })
    }

    /// Has a process compile code, and keeps it for later code if it is fit for that.
    fn ask(&self, mut process: Process, code: &[u8], deadline: Instant) -> Result<Compiled, Lost> {
        let compiled = process.compile(code, deadline)?;
        let bytes = match &compiled {
            Ok(bytecode) => code.len().max(bytecode.len()),
            Err(CompileError::Invalid { .. }) => code.len(),
            Err(_) => usize::MAX,
        };
        let mut idle = lock(&self.idle);
        if bytes <= REUSE_BYTES_MAX && idle.len() < IDLE_MAX {
            idle.push(process);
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
        let [valid, invalid, too_complex, timeout, unavailable] = RESULTS;
        let result = match compiled {
            Ok(_) => valid,
            Err(CompileError::Invalid { .. }) => invalid,
            Err(CompileError::TooComplex) => too_complex,
            Err(CompileError::Timeout) => timeout,
            Err(CompileError::Unavailable) => unavailable,
        };
        self.compilations.with_label_values(&[result]).inc();
        compiled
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

/// Compiler process. Is killed when it is dropped, and ends by itself if the node dies: that closes its stdin.
#[derive(Debug)]
struct Process {
    child: Child,
    socket: UnixStream,
}

impl Process {
    fn compile(&mut self, code: &[u8], deadline: Instant) -> Result<Compiled, Lost> {
        const PANICKED: i32 = 101;
        const FAULTS: [Signal; 5] = [Signal::ABORT, Signal::SEGV, Signal::BUS, Signal::ILL, Signal::FPE];
        let mut socket = WithDeadline(&self.socket, deadline);
        let sent = Frame::Code(code.to_vec()).write(&mut socket);
        match sent.and_then(|()| Frame::read(&mut socket)) {
            Ok(Frame::Bytecode(bytecode)) => Ok(Ok(bytecode)),
            Ok(Frame::Invalid(message)) => Ok(Err(CompileError::Invalid { message })),
            Ok(Frame::TooComplex) => Ok(Err(CompileError::TooComplex)),
            Ok(Frame::Code(_)) => Err(Lost::Failed(io::Error::other("the process has sent a request"))),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Err(Lost::Late),
            Err(error) => {
                let status = self.end().map_err(Lost::Failed)?;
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

    /// Kills the process unless it has ended, and returns its status.
    fn end(&mut self) -> io::Result<ExitStatus> {
        self.child.kill()?;
        self.child.wait()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Fails only if the process is gone.
        let _ = self.end();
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
    use super::*;

    /// Commands of the shell that read the code `x`, and that answer with the bytecode `ok`.
    const READ: &str = "head -c 6 <&1 >/dev/null";
    const ANSWER: &str = r"printf 'b\002\000\000\000ok'";

    /// Returns a pool whose program is a shell script. `$0` is its limit of memory.
    fn compilers(script: &str) -> CompilerPool {
        let script = script.to_owned();
        let command = move |memory_bytes: u64| {
            let mut shell = Command::new("/bin/sh");
            shell.args(["-c", &script, &memory_bytes.to_string()]);
            shell
        };
        CompilerPool::new(Box::new(command), || 2 * LARGE_BYTES, &Registry::new()).unwrap()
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
        let missing = CompilerPool::new(Box::new(|_| Command::new("/nonexistent")), || 0, &Registry::new());
        assert_eq!(compile(&missing.unwrap()), Err(CompileError::Unavailable));
    }

    #[test]
    fn large_code_gets_only_memory_that_is_unused_and_not_lent() {
        const NEEDED: u64 = 200 << 20;
        let compilers = compilers(&format!("[ $0 -ge {NEEDED} ] || exit 101; {READ}; {ANSWER}; exec cat"));
        for (lent_bytes, expected) in [
            (0, Ok(b"ok".to_vec())),
            (LARGE_BYTES - NEEDED, Ok(b"ok".to_vec())),
            (LARGE_BYTES - NEEDED + 1, Err(CompileError::Unavailable)),
            (LARGE_BYTES, Err(CompileError::Unavailable)),
        ] {
            *lock(&compilers.lent_bytes) = lent_bytes;
            assert_eq!(compile(&compilers), expected, "{lent_bytes} bytes are lent");
            assert_eq!(*lock(&compilers.lent_bytes), lent_bytes);
            assert!(lock(&compilers.idle).is_empty());
        }
    }

    #[test]
    fn a_process_is_used_again() {
        let compilers = compilers(&format!("for _ in 1 2 3; do {READ}; {ANSWER}; done"));
        for _ in 0..3 {
            assert_eq!(compile(&compilers).unwrap(), b"ok");
        }
        assert_eq!(compilers.starts.get(), 1);
    }

    #[test]
    fn the_end_of_a_used_process_is_no_verdict() {
        for end in ["kill -KILL $$", &format!("{READ}; exit 101")] {
            let compilers = compilers(&format!("{READ}; {ANSWER}; {end}"));
            for starts in 1..=2 {
                assert_eq!(compile(&compilers).unwrap(), b"ok", "{end}");
                assert_eq!(compilers.starts.get(), starts, "{end}");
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
