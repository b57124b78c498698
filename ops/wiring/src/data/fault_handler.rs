//! Handler of faults of a data node, such as SIGSEGV and abort: records the tenant whose code the thread ran.
//! Guarantees that the process then ends at once by the same signal, so a core dump is made if the machine is set up for it.
//!
//! The library needs a helper process to install its handler. The helper would write the stacks of all threads to a file, with keys and the data
//! of tenants, and it polls its socket. So it is ended as soon as the handler is installed.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::AsFd;
use std::process::{self, Stdio};
use std::time::Duration;

use anyhow::{Context, Result};
use minidumper_child::{ClientHandle, MinidumperChild};
use rustix::process::{WaitOptions, wait};
use signal_hook::low_level::emulate_default_handler;
use tenure_program::machine_clock::MachineClock;
use tenure_server::CrashFile;
use tenure_types::Clock;

/// Timeout for the start of the helper, on a busy machine.
const START_TIMEOUT: Duration = Duration::from_secs(30);

/// Installs the handler, until the result is dropped. Must be called before the process has other children, and before wasmtime installs its
/// handler, which takes the traps of plugins and passes on all other faults.
pub(crate) fn install(file: CrashFile) -> Result<ClientHandle> {
    // Without the lock of `Stderr`, which the thread may hold.
    let stderr = File::from(io::stderr().as_fd().try_clone_to_owned()?);
    let library = library()
        .with_client_connect_timeout(START_TIMEOUT)
        .on_process(|helper| {
            let parent = format!("--die-with-parent={}", process::id());
            helper.args(["fault-helper", &parent]).stdout(Stdio::null());
        });
    // This runs in a signal handler, so it must not allocate or lock. Nothing can be done about its errors.
    let library = library.on_crash(move |context, _| {
        let _ = file.blame_this_thread(MachineClock.wall());
        let signal = context.siginfo.ssi_signo.cast_signed();
        let _ = describe(&stderr, signal);
        let _ = emulate_default_handler(signal);
    });
    let handler = library.spawn()?;
    handler.send_message(0, b"end")?;
    wait(WaitOptions::empty()).context("could not wait for the helper")?;
    Ok(handler)
}

/// `tenure fault-helper`: ends at its first message.
pub(crate) fn run_helper() -> Result<()> {
    anyhow::ensure!(
        library().is_crash_reporter_process(),
        "only a data node can start this command"
    );
    Ok(library().spawn().map(drop)?)
}

fn library() -> MinidumperChild {
    // No folder can be created there.
    let library = MinidumperChild::new().with_crashes_dir("/dev/null/crashes".into());
    library.on_message(|_, _| process::exit(0))
}

/// Names the signal and the thread. Replaces the message of Rust for a stack overflow.
fn describe(mut stderr: &File, signal: i32) -> io::Result<()> {
    let mut name = [0; 16];
    let length = File::open("/proc/thread-self/comm")?.read(&mut name)?;
    write!(stderr, "fatal signal {signal} on the thread ")?;
    stderr.write_all(&name[..length])
}
