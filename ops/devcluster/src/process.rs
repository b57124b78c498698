//! Child process: writes its output to a file, lets callers wait for its state, and sends signals to it.
//! A signal never reaches another process that got the same id. The child is killed when this value is dropped, even if
//! it is paused. When this process is killed, the child has to end by itself (`--die-with-parent`).

use std::fs::{File, OpenOptions};
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use rustix::process::{
    Pid, PidfdFlags, Signal, WaitId, WaitIdOptions, kill_process_group, pidfd_open, pidfd_send_signal, waitid,
};
use tokio::sync::watch;
use tokio::time::timeout;

/// Output line by which a process reports that it is ready.
const READY_LINE: &str = "ready";
/// Limits on the part of the output that errors contain.
const TAIL_LINES: usize = 20;
const TAIL_BYTES_MAX: u64 = 16 << 10;
/// Time in which the children of a paused process have to stop.
const PAUSE_TIMEOUT: Duration = Duration::from_secs(60);

/// State of a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum State {
    /// Running, but not ready yet.
    Starting,
    /// Has printed the line `ready`. Running or paused.
    Ready,
    /// Ended.
    Ended(ExitStatus),
}

/// Child of this process.
#[derive(Debug)]
pub struct Process {
    name: String,
    id: Pid,
    /// Handle of the process. Unlike its id, it is never reused.
    handle: OwnedFd,
    output: PathBuf,
    state: watch::Receiver<State>,
    supervisor: Option<JoinHandle<()>>,
}

impl Process {
    /// Starts `command`. Appends its stdout and stderr to the file `output`.
    pub fn start(name: &str, command: Command, output: &Path) -> Result<Self> {
        let file = OpenOptions::new().create(true).append(true).open(output);
        let file = file.with_context(|| format!("could not open {}", output.display()))?;
        let (state_sender, state) = watch::channel(State::Starting);
        let (start_sender, started) = mpsc::channel();
        // The kernel treats the end of the thread that started a child as the death of the parent (PR_SET_PDEATHSIG).
        // So a separate thread starts each child and lives as long as the child does.
        let supervisor = thread::Builder::new()
            .name(format!("supervisor-{name}"))
            .spawn(move || supervise(command, file, &start_sender, &state_sender))?;
        let started = started.recv().context("the supervisor thread has ended")?;
        let (id, handle) = started.with_context(|| format!("could not start {name}"))?;
        Ok(Self {
            name: name.to_owned(),
            id,
            handle,
            output: output.to_owned(),
            state,
            supervisor: Some(supervisor),
        })
    }

    /// Name of the process.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Process id. May be reused after the process has ended.
    pub fn id(&self) -> u32 {
        self.id.as_raw_nonzero().get().unsigned_abs()
    }

    /// File with the output.
    pub fn output(&self) -> &Path {
        &self.output
    }

    /// Current state.
    pub fn state(&self) -> State {
        *self.state.borrow()
    }

    /// Receiver for state changes, which remains valid after this value is dropped.
    pub fn watch(&self) -> watch::Receiver<State> {
        self.state.clone()
    }

    /// Waits until the process is ready. Fails if it ends first, or after `within`.
    pub async fn wait_ready(&self, within: Duration) -> Result<()> {
        match self.wait(within, |state| state != State::Starting).await? {
            State::Starting | State::Ready => Ok(()),
            State::Ended(status) => bail!("{} ended before it was ready: {status}\n{}", self.name, self.tail()),
        }
    }

    /// Waits until the process has ended. Fails after `within`.
    pub async fn wait_ended(&self, within: Duration) -> Result<ExitStatus> {
        match self.wait(within, |state| matches!(state, State::Ended(_))).await? {
            State::Ended(status) => Ok(status),
            state @ (State::Starting | State::Ready) => bail!("{} is still {state:?}", self.name),
        }
    }

    /// Kills the process (SIGKILL) and waits until it has ended. Succeeds if it has ended before.
    pub async fn kill(&self, within: Duration) -> Result<ExitStatus> {
        self.signal_if_alive(Signal::KILL)?;
        self.wait_ended(within).await
    }

    /// Stops the process (SIGTERM) and waits until it has ended.
    pub async fn stop(&self, within: Duration) -> Result<ExitStatus> {
        self.signal(Signal::TERM)?;
        self.wait_ended(within).await
    }

    /// Pauses the process with its children (SIGSTOP), as on a frozen machine, and waits until they have stopped running.
    pub fn pause(&self) -> Result<()> {
        self.signal_with_children(Signal::STOP)?;
        // Also return if the process ends. Don't reap it, which is up to the supervisor thread.
        let options = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        let changed = waitid(WaitId::PidFd(self.handle.as_fd()), options);
        let changed = changed.with_context(|| format!("could not wait until {} was paused", self.name))?;
        if !changed.is_some_and(|changed| changed.stopped()) {
            bail!("{} ended before it was paused\n{}", self.name, self.tail());
        }
        // Only their parent could wait for the children, and on a busy machine their threads run on for a while.
        let deadline = Instant::now() + PAUSE_TIMEOUT;
        while has_running_thread(self.id) {
            if Instant::now() > deadline {
                bail!("a child of {} has not paused within {PAUSE_TIMEOUT:?}", self.name);
            }
            thread::yield_now();
        }
        Ok(())
    }

    /// Resumes the process after [`pause`](Self::pause) (SIGCONT).
    pub fn resume(&self) -> Result<()> {
        self.signal_with_children(Signal::CONT)
    }

    fn signal_with_children(&self, signal: Signal) -> Result<()> {
        self.signal(signal)?;
        // Fails if the process leads no group. The id is still its own, since it has just got a signal.
        let _ = kill_process_group(self.id, signal);
        Ok(())
    }

    /// Sends a signal. Fails if the process has ended.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        pidfd_send_signal(&self.handle, signal).with_context(|| format!("could not send {signal:?} to {}", self.name))
    }

    pub(crate) fn signal_if_alive(&self, signal: Signal) -> Result<()> {
        match pidfd_send_signal(&self.handle, signal) {
            Ok(()) | Err(rustix::io::Errno::SRCH) => Ok(()),
            Err(error) => Err(error).with_context(|| format!("could not send {signal:?} to {}", self.name)),
        }
    }

    async fn wait(&self, within: Duration, matches: impl Fn(State) -> bool) -> Result<State> {
        let mut state = self.state.clone();
        let waited = timeout(within, state.wait_for(|state| matches(*state))).await;
        let waited = waited.with_context(|| {
            let (name, state, tail) = (&self.name, self.state(), self.tail());
            format!("{name} is still {state:?} after {within:?}\n{tail}")
        })?;
        let state = waited.with_context(|| format!("the supervisor thread of {} has ended", self.name))?;
        Ok(*state)
    }

    /// Returns the last lines of the output.
    pub fn last_lines(&self, count: usize) -> Vec<String> {
        let text = last_bytes(&self.output).unwrap_or_default();
        let text = String::from_utf8_lossy(&text);
        let lines: Vec<&str> = text.lines().collect();
        let last = lines.iter().skip(lines.len().saturating_sub(count));
        last.map(|line| (*line).to_owned()).collect()
    }

    fn tail(&self) -> String {
        format!("{}:\n{}", self.output.display(), self.last_lines(TAIL_LINES).join("\n"))
    }
}

/// Returns the ids of the children of a process, with their names. Zombies are left out.
pub fn children(parent: u32) -> Vec<(u32, String)> {
    let child = |entry: std::fs::DirEntry| {
        let stat = std::fs::read_to_string(entry.path().join("stat")).ok()?;
        // proc_pid_stat(5): id, name in parentheses, state, parent.
        let (id, (name, fields)) = stat
            .split_once(" (")
            .and_then(|(id, rest)| Some((id, rest.rsplit_once(") ")?)))?;
        let mut fields = fields.split(' ');
        (fields.next()? != "Z" && fields.next()?.parse() == Ok(parent)).then_some((id.parse().ok()?, name.to_owned()))
    };
    Vec::from_iter(
        std::fs::read_dir("/proc")
            .into_iter()
            .flatten()
            .flatten()
            .filter_map(child),
    )
}

impl Drop for Process {
    fn drop(&mut self) {
        // If the signal fails, nothing can be done about it, and the supervisor thread might never end.
        if self.signal_if_alive(Signal::KILL).is_ok()
            && let Some(supervisor) = self.supervisor.take()
        {
            let _ = supervisor.join();
        }
    }
}

/// Starts a child, copies its output, and reports its state until it ends.
fn supervise(
    mut command: Command,
    output: File,
    start_sender: &mpsc::Sender<Result<(Pid, OwnedFd)>>,
    state_sender: &watch::Sender<State>,
) {
    let mut child = match spawn(&mut command, &output) {
        Ok((child, id, handle)) => {
            // The receiver is waiting. If its thread has ended, so has this process.
            let _ = start_sender.send(Ok((id, handle)));
            child
        }
        Err(error) => {
            let _ = start_sender.send(Err(error));
            return;
        }
    };
    if let Some(lines) = child.stdout.take() {
        copy_output(BufReader::new(lines), output, state_sender);
    }
    let status = child.wait().unwrap_or_else(|_| ExitStatus::from_raw(-1));
    state_sender.send_replace(State::Ended(status));
}

/// Whether a process of this group has a thread that is neither stopped nor dead. The fields are those of `proc_pid_stat(5)`.
fn has_running_thread(group: Pid) -> bool {
    let entries = |folder: PathBuf| std::fs::read_dir(folder).into_iter().flatten().flatten();
    let field = |folder: PathBuf, after_name: usize| {
        let stat = std::fs::read_to_string(folder.join("stat")).ok()?;
        Some(stat.rsplit_once(") ")?.1.split(' ').nth(after_name)?.to_owned())
    };
    let group = Some(group.as_raw_nonzero().to_string());
    entries("/proc".into())
        .filter(|process| field(process.path(), 2) == group)
        .flat_map(|process| entries(process.path().join("task")))
        .any(|thread| field(thread.path(), 0).is_some_and(|state| !"TtZX".contains(&state)))
}

/// Reads the end of a file, up to [`TAIL_BYTES_MAX`].
fn last_bytes(path: &Path) -> io::Result<Vec<u8>> {
    let mut file = File::open(path)?;
    let begin = file.metadata()?.len().saturating_sub(TAIL_BYTES_MAX);
    file.seek(SeekFrom::Start(begin))?;
    let mut bytes = Vec::new();
    file.take(TAIL_BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(bytes)
}

fn spawn(command: &mut Command, output: &File) -> Result<(Child, Pid, OwnedFd)> {
    command.stdin(Stdio::null()).stdout(Stdio::piped());
    let mut child = command.stderr(output.try_clone()?).spawn()?;
    let id = Pid::from_child(&child);
    // The id cannot have been reused yet, because the child has not been reaped.
    match pidfd_open(id, PidfdFlags::empty()) {
        Ok(handle) => Ok((child, id, handle)),
        Err(error) => {
            child.kill()?;
            child.wait()?;
            Err(error.into())
        }
    }
}

/// Copies the output by lines until the child closes it, and detects when the child is ready.
fn copy_output(mut lines: impl BufRead, mut output: File, state_sender: &watch::Sender<State>) {
    let mut line = Vec::new();
    while matches!(lines.read_until(b'\n', &mut line), Ok(1..)) {
        // A full disk must not block the child. Its output is lost, but its state is still reported.
        let _ = output.write_all(&line);
        if line.trim_ascii() == READY_LINE.as_bytes() {
            state_sender.send_replace(State::Ready);
        }
        line.clear();
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use tempfile::TempDir;

    use super::*;

    const SOON: Duration = Duration::from_secs(30);

    fn shell(folder: &TempDir, script: &str) -> Process {
        let mut command = Command::new("sh");
        command.args(["-c", script]);
        Process::start("child", command, &folder.path().join("output.log")).unwrap()
    }

    fn folder() -> TempDir {
        tempfile::tempdir().unwrap()
    }

    /// Whether the process is running, and not just a zombie.
    fn is_alive(id: u32) -> bool {
        let stat = fs::read_to_string(format!("/proc/{id}/stat")).unwrap_or_default();
        stat.rsplit_once(") ").is_some_and(|(_, rest)| !rest.starts_with('Z'))
    }

    #[tokio::test]
    async fn a_process_is_ready_after_the_line_ready() {
        let folder = folder();
        let process = shell(&folder, "echo not ready; echo ready; exec sleep 1000");
        process.wait_ready(SOON).await.unwrap();
        assert_eq!(process.state(), State::Ready);
    }

    #[tokio::test]
    async fn a_process_that_ends_before_it_is_ready_is_an_error_with_its_output() {
        let folder = folder();
        let process = shell(&folder, "echo no disk >&2; exit 3");
        let error = process.wait_ready(SOON).await.unwrap_err().to_string();
        assert!(error.contains("exit status: 3") && error.contains("no disk"), "{error}");
    }

    #[tokio::test]
    async fn stdout_and_stderr_are_appended_to_the_file() {
        let folder = folder();
        for _ in 0..2 {
            let process = shell(&folder, "echo out; echo err >&2; echo ready");
            process.wait_ended(SOON).await.unwrap();
        }
        let output = fs::read_to_string(folder.path().join("output.log")).unwrap();
        for line in ["out", "err", "ready"] {
            assert_eq!(output.lines().filter(|found| *found == line).count(), 2, "{output}");
        }
    }

    #[tokio::test]
    async fn a_killed_process_runs_no_cleanup() {
        let folder = folder();
        let process = shell(
            &folder,
            "trap 'echo cleaned up' TERM EXIT; echo ready; while :; do :; done",
        );
        process.wait_ready(SOON).await.unwrap();
        let status = process.kill(SOON).await.unwrap();
        assert_eq!(status.signal(), Some(9));
        assert_eq!(fs::read_to_string(process.output()).unwrap(), "ready\n");
        assert_eq!(process.kill(SOON).await.unwrap(), status);
    }

    #[tokio::test]
    async fn a_stopped_process_can_handle_the_signal() {
        let folder = folder();
        let process = shell(&folder, "trap 'exit 5' TERM; echo ready; while :; do :; done");
        process.wait_ready(SOON).await.unwrap();
        assert_eq!(process.stop(SOON).await.unwrap().code(), Some(5));
        assert!(process.signal(Signal::TERM).is_err());
    }

    #[tokio::test]
    async fn a_paused_process_does_not_run_until_it_is_resumed() {
        let folder = folder();
        let process = shell(&folder, "trap 'exit 5' TERM; echo ready; while :; do :; done");
        process.wait_ready(SOON).await.unwrap();
        process.pause().unwrap();
        process.signal(Signal::TERM).unwrap();
        assert_eq!(process.state(), State::Ready);
        let stat = fs::read_to_string(format!("/proc/{}/stat", process.id())).unwrap();
        assert!(stat.contains(") T "), "{stat}");
        process.resume().unwrap();
        assert_eq!(process.wait_ended(SOON).await.unwrap().code(), Some(5));
    }

    #[tokio::test]
    async fn a_dropped_process_is_killed_even_if_it_is_paused() {
        for pause in [false, true] {
            let folder = folder();
            let process = shell(&folder, "echo ready; exec sleep 1000");
            process.wait_ready(SOON).await.unwrap();
            if pause {
                process.pause().unwrap();
            }
            let id = process.id();
            assert!(is_alive(id));
            drop(process);
            assert!(!is_alive(id));
        }
    }

    #[tokio::test]
    async fn a_timeout_is_an_error() {
        let folder = folder();
        let process = shell(&folder, "exec sleep 1000");
        assert!(process.wait_ready(Duration::ZERO).await.is_err());
    }

    #[test]
    fn a_missing_program_is_an_error() {
        let folder = folder();
        let command = Command::new(folder.path().join("nothing"));
        assert!(Process::start("nothing", command, &folder.path().join("output.log")).is_err());
    }
}
