//! Checks plugin modules in a process of their own: `tenure plugin-check`, which is this same program.
//! Whatever a module contains, its check ends in bounded time and with bounded memory. The result is validated as
//! untrusted input. The child process inherits no environment, and no open files but its pipes.

use std::io;
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use async_trait::async_trait;
use tenure_control_server::{PluginCheck, PluginCheckError};
use tenure_plugin_abi::{MANIFEST_BYTES_MAX, Manifest};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::{Child, Command};
use tokio::time::timeout;
use tracing::warn;

use crate::children::CONFINED_ALLOCATOR_OPTIONS;
use crate::confine::THIS_PROGRAM;
use crate::control::plugin_check::Outcome;

/// Maximum address space of the process. The compiler handles at most 4 MiB of code, one function at a time.
const MEMORY_BYTES_MAX: u64 = 1 << 30;
/// Maximum processor time of the process. A small plugin in Go needs 8 s on a slow machine.
const CPU_SECONDS_MAX: u64 = 15;
/// Timeout of a check. Longer than the maximum processor time, so that a module is not rejected because the machine is overloaded.
const TIMEOUT: Duration = Duration::from_secs(22);
/// Maximum size of a result. It contains the manifest, as JSON.
const OUTCOME_BYTES_MAX: u64 = 4 * (MANIFEST_BYTES_MAX as u64);

/// Plugin check in a child process.
#[derive(Debug)]
pub(super) struct CheckInChild {
    program: PathBuf,
    memory_bytes: u64,
    cpu_seconds: u64,
    timeout: Duration,
}

impl Default for CheckInChild {
    fn default() -> Self {
        Self {
            program: THIS_PROGRAM.into(),
            memory_bytes: MEMORY_BYTES_MAX,
            cpu_seconds: CPU_SECONDS_MAX,
            timeout: TIMEOUT,
        }
    }
}

#[async_trait]
impl PluginCheck for CheckInChild {
    async fn check(&self, module: &[u8]) -> Result<Manifest, PluginCheckError> {
        let ended = timeout(self.timeout, self.run(module)).await;
        let late = || {
            let message = format!("the checking process did not end within {:?}", self.timeout);
            unavailable(io::Error::new(io::ErrorKind::TimedOut, message))
        };
        // The process is killed when it is dropped.
        let (status, output) = ended.map_err(|_| late())?.map_err(unavailable)?;
        if !status.success() {
            return Err(self.stopped(status));
        }
        manifest_of(&output)
    }
}

impl CheckInChild {
    /// Runs the process, and returns its exit status and its output.
    async fn run(&self, module: &[u8]) -> io::Result<(ExitStatus, Vec<u8>)> {
        let mut child = self.start()?;
        let (stdin, stdout) = (child.stdin.take(), child.stdout.take());
        let write = async {
            if let Some(mut stdin) = stdin {
                // Fails if the process ends before it has read everything. Its exit status shows the reason.
                let _ = stdin.write_all(module).await;
            }
        };
        let read = async {
            let mut output = Vec::new();
            if let Some(stdout) = stdout {
                stdout.take(OUTCOME_BYTES_MAX).read_to_end(&mut output).await?;
            }
            io::Result::Ok(output)
        };
        let ((), output) = tokio::join!(write, read);
        Ok((child.wait().await?, output?))
    }

    fn start(&self) -> io::Result<Child> {
        Command::new(&self.program)
            .arg0("tenure")
            .arg("plugin-check")
            .arg(format!("--memory-bytes={}", self.memory_bytes))
            .arg(format!("--cpu-seconds={}", self.cpu_seconds))
            .env_clear()
            .envs([CONFINED_ALLOCATOR_OPTIONS])
            .current_dir("/")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            // Not needed: the signal also shows that the compiler ran out of memory.
            .stderr(Stdio::null())
            .kill_on_drop(true)
            .spawn()
    }

    /// Converts an unsuccessful exit. Only the module differs from one check to the next, so a panic of the compiler or
    /// a signal is its fault. The exception is SIGKILL, which the kernel sends when the machine is out of memory: the
    /// limits of the process itself cause other signals first.
    fn stopped(&self, status: ExitStatus) -> PluginCheckError {
        const PANICKED: i32 = 101;
        const ABORTED: i32 = 6;
        const KILLED: i32 = 9;
        const OUT_OF_PROCESSOR_TIME: i32 = 24;
        let reason = match (status.signal(), status.code()) {
            (Some(OUT_OF_PROCESSOR_TIME), _) => format!(
                "the module took more than {} s of processor time to compile",
                self.cpu_seconds
            ),
            (Some(ABORTED), _) => format!(
                "the module took more than {} MiB of memory to compile",
                self.memory_bytes >> 20
            ),
            (Some(KILLED), _) => return unavailable(io::Error::other("the checking process was killed")),
            (Some(other), _) => format!("the module cannot be compiled: the compiler ended by signal {other}"),
            (None, Some(PANICKED)) => "the module cannot be compiled: the compiler panicked on it".to_owned(),
            (None, _) => {
                let message = format!("the checking process ended with {status}");
                return unavailable(io::Error::other(message));
            }
        };
        warn!(%status, "a module crashed the checking process");
        PluginCheckError::Unfit { reason }
    }
}

fn manifest_of(output: &[u8]) -> Result<Manifest, PluginCheckError> {
    let outcome: Outcome = serde_json::from_slice(output).map_err(|error| unavailable(error.into()))?;
    match outcome {
        Outcome::Unfit(reason) => Err(PluginCheckError::Unfit { reason }),
        Outcome::Manifest(manifest) => {
            let manifest = Manifest::parse(manifest.to_string().as_bytes());
            manifest.map_err(|error| unavailable(io::Error::other(error)))
        }
    }
}

fn unavailable(source: io::Error) -> PluginCheckError {
    PluginCheckError::Unavailable { source }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a check with a shell script in place of this program.
    fn check(script: &str, timeout: Duration) -> Result<Manifest, PluginCheckError> {
        use std::os::unix::fs::PermissionsExt;
        let folder = tempfile::tempdir().unwrap();
        let program = folder.path().join("tenure");
        std::fs::write(&program, format!("#!/bin/sh\n{script}\n")).unwrap();
        std::fs::set_permissions(&program, std::fs::Permissions::from_mode(0o755)).unwrap();
        let check = CheckInChild {
            program,
            timeout,
            ..CheckInChild::default()
        };
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap();
        // Larger than the buffer of a pipe.
        runtime.block_on(check.check(&vec![7; 1 << 20]))
    }

    fn error_of(script: &str) -> String {
        let failed = check(script, TIMEOUT).unwrap_err();
        let kind = match &failed {
            PluginCheckError::Unfit { .. } => "unfit",
            PluginCheckError::Unavailable { .. } => "unavailable",
        };
        let chain = std::iter::successors(Some(&failed as &dyn std::error::Error), |error| error.source());
        format!("{kind}: {}", chain.last().unwrap())
    }

    #[test]
    fn only_a_compiler_crash_makes_the_module_unfit() {
        for (script, expected) in [
            (
                "kill -XCPU $$",
                "unfit: the module took more than 15 s of processor time to compile",
            ),
            ("kill -KILL $$", "unavailable: the checking process was killed"),
            (
                "kill -ABRT $$",
                "unfit: the module took more than 1024 MiB of memory to compile",
            ),
            (
                "kill -SEGV $$",
                "unfit: the module cannot be compiled: the compiler ended by signal 11",
            ),
            (
                "exit 101",
                "unfit: the module cannot be compiled: the compiler panicked on it",
            ),
            ("exit 3", "unavailable: the checking process ended with exit status: 3"),
            (
                "cat > /dev/null; echo '{\"unfit\":\"the module has no custom section tenure_manifest\"}'",
                "unfit: the module has no custom section tenure_manifest",
            ),
        ] {
            assert_eq!(error_of(script), expected, "{script}");
        }
    }

    #[test]
    fn the_result_is_validated_as_untrusted_input() {
        for script in [
            "echo nonsense",
            "echo '{}'",
            "echo '{\"manifest\":{\"name\":\"A\"}}'",
            "echo '{\"manifest\":{},\"unfit\":\"\"}'",
            "yes '{' | head -c 10000000",
        ] {
            assert!(error_of(script).starts_with("unavailable: "), "{script}");
        }
        let manifest = r#"{"name":"a","version":"1.0.0","kind":"command","commands":[
            {"name":"A.B","arity":1,"flags":["readonly"],"keys":[]}]}"#;
        let script = format!(
            "cat > /dev/null; echo '{{\"manifest\":{}}}'",
            manifest.replace('\n', "")
        );
        assert_eq!(check(&script, TIMEOUT).unwrap().name, "a");
    }

    #[test]
    fn a_timeout_kills_the_process_and_does_not_make_the_module_unfit() {
        let failed = check("exec sleep 1000", Duration::from_millis(50)).unwrap_err();
        assert!(matches!(failed, PluginCheckError::Unavailable { source } if source.kind() == io::ErrorKind::TimedOut));
    }

    #[test]
    fn the_process_inherits_no_environment() {
        let script = "cat > /dev/null; echo \"{\\\"unfit\\\":\\\"$(env | grep -v ^PWD= | grep -v ^_= | grep -v ^SHLVL= | tr -d '\\n') in $(pwd)\\\"}\"";
        let (variable, options) = CONFINED_ALLOCATOR_OPTIONS;
        assert_eq!(error_of(script), format!("unfit: {variable}={options} in /"));
    }
}
