//! This machine: its folders, the units of systemd, and the user of the servers.
//! Guarantees that root writes nothing inside the folders of the servers: a thread with their user does, so that they can use it.

use std::os::unix::fs::{PermissionsExt, chown};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use anyhow::{Context, anyhow, ensure};
use rustix::process::{Gid, Uid};
use rustix::thread::{set_thread_groups, set_thread_res_gid, set_thread_res_uid};
use rustix::time::{ClockId, clock_gettime};
use tenure_program::atomic_file::{PUBLIC, replace};
use tenure_program::failure::{DEFECT, Exit, Failure, OrHint};
use tenure_types::NodeRole;
use tenure_wiring::identity::REJOIN;

/// Folder of the configuration files.
pub(super) const CONFIG_DIR: &str = "/etc/tenure";

/// Folder with one folder for each server, which only that server sees.
pub(super) const STATE_DIR: &str = "/var/lib/tenure";

/// Unit that stands for all others.
pub(super) const TARGET: &str = "tenure.target";

/// Name of the user and of the group of the servers.
pub(super) const USER: &str = "tenure";

pub(super) const CHECK_DISK: &str = "check the disk, and that it is mounted for writing";

const DROP_IN_START: &str = "# Written by tenure.\n[Service]\n";

/// Timeout of a start. A data node may take longer, and goes on then.
const START_TIMEOUT: Duration = Duration::from_secs(120);

/// Interval between checks of a state that a command waits for.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Server of a machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Role(pub(super) &'static str);

impl Role {
    pub(super) const CONTROL: Self = Self("control");
    pub(super) const LOG: Self = Self::of(NodeRole::Log);
    pub(super) const SNAPSHOT: Self = Self::of(NodeRole::Snapshot);
    pub(super) const DATA: Self = Self::of(NodeRole::Data);
    pub(super) const ALL: [Self; 4] = [Self::CONTROL, Self::LOG, Self::SNAPSHOT, Self::DATA];

    pub(super) const fn of(role: NodeRole) -> Self {
        Self(role.name())
    }

    pub(super) fn config(self) -> PathBuf {
        Path::new(CONFIG_DIR).join(format!("{}.toml", self.0))
    }

    /// Whether this machine has the server.
    pub(super) fn is_here(self) -> bool {
        self.config().exists()
    }

    pub(super) fn folder(self) -> PathBuf {
        Path::new(STATE_DIR).join(self.0)
    }

    pub(super) fn unit(self) -> Unit {
        Unit(format!("tenure@{}.service", self.0))
    }

    /// Starts the server as [`Unit::start`] does, and also restarts it if it is older than its configuration. An interrupted command may
    /// have written that.
    pub(super) fn start_current(self, restarts: bool) -> Result<(), Failure> {
        let shown = systemctl(&[
            "show",
            "--property=ExecMainStartTimestampMonotonic",
            "--value",
            &self.unit().0,
        ])?;
        let now = Duration::try_from(clock_gettime(ClockId::Monotonic)).unwrap_or_default();
        let running_for = now.saturating_sub(Duration::from_micros(shown.trim().parse().unwrap_or(0)));
        let written_at = fs::metadata(self.config())
            .and_then(|file| file.modified())
            .or_hint(CHECK_DISK)?;
        self.unit()
            .start(restarts || written_at.elapsed().is_ok_and(|age| age < running_for))
    }
}

/// Unit of systemd.
pub(super) struct Unit(pub(super) String);

/// State of a unit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum State {
    /// The process serves.
    Active,
    /// The process starts for the first time, or stops.
    Changing,
    /// The process has ended with an error, and may be started again.
    Failed,
    /// The unit was stopped, or never started.
    Stopped,
}

impl Unit {
    pub(super) fn state(&self) -> Result<State, Failure> {
        let shown = systemctl(&["show", "--property=ActiveState,SubState,NRestarts", &self.0])?;
        let has = |line: &str| shown.lines().any(|shown| shown == line);
        Ok(if has("ActiveState=active") {
            State::Active
        } else if has("ActiveState=inactive") {
            State::Stopped
        } else if has("ActiveState=failed")
            || has("SubState=auto-restart")
            || has("SubState=start") && !has("NRestarts=0")
        {
            State::Failed
        } else {
            State::Changing
        })
    }

    /// Starts the unit, and waits until it serves. If it does already, `restarts` says whether it is started again.
    pub(super) fn start(&self, restarts: bool) -> Result<(), Failure> {
        if restarts || self.state()? == State::Failed {
            systemctl(&["stop", &self.0])?;
            let _ = systemctl(&["reset-failed", &self.0]);
        }
        systemctl(&["start", "--no-block", &self.0])?;
        let began = Instant::now();
        loop {
            match self.state()? {
                State::Active => return Ok(()),
                State::Failed => return Err(self.failure("has failed")),
                _ if began.elapsed() > START_TIMEOUT => return Err(self.failure("has not finished its start")),
                State::Changing | State::Stopped => thread::sleep(POLL_INTERVAL),
            }
        }
    }

    /// Returns a failure with the error and the hint with which the process has last ended, if it has.
    pub(super) fn failure(&self, what: &str) -> Failure {
        let journal = output(
            "journalctl",
            &["--unit", &self.0, "--lines=30", "--output=cat", "--no-pager"],
        )
        .unwrap_or_default();
        let last = |start| journal.lines().rev().find_map(|line| line.strip_prefix(start));
        let code = systemctl(&["show", "--property=ExecMainStatus", "--value", &self.0]);
        let hint = match code.is_ok_and(|code| code.trim().parse() == Ok(Exit::Removed as u8)) {
            true if self.0 == Role::CONTROL.unit().0 => {
                Some("the control plane is on another machine now: run tenure join with its address")
            }
            true => Some(REJOIN),
            false => last("hint: "),
        };
        match last("error: ").zip(hint) {
            Some((error, hint)) => Failure::new(anyhow!("{} {what}: {error}", self.0), hint),
            None => Failure::new(
                anyhow!("{} {what}", self.0),
                format!("see its log: journalctl -u {}", self.0),
            ),
        }
    }

    /// Returns the settings that add to those of the package.
    pub(super) fn drop_in(&self) -> String {
        let text = fs::read_to_string(self.drop_in_file()).unwrap_or_default();
        text.trim_start_matches(DROP_IN_START).trim().to_owned()
    }

    /// Returns the file of those settings. That of an instance would hide one of the template that has the same name.
    fn drop_in_file(&self) -> PathBuf {
        format!(
            "/etc/systemd/system/{}.d/{}",
            self.0,
            self.0.replace(".service", ".conf")
        )
        .into()
    }

    /// Writes those settings, or removes them. Returns whether that has changed them.
    pub(super) fn set_drop_in(&self, settings: Option<&str>) -> Result<bool, Failure> {
        let (file, text) = (
            self.drop_in_file(),
            settings.map(|settings| format!("{DROP_IN_START}{settings}\n")),
        );
        if fs::read_to_string(&file).ok() == text {
            return Ok(false);
        }
        match text {
            Some(text) => {
                make_folder(file.parent().unwrap_or(&file), 0o755).and_then(|()| write_file(&file, &text, PUBLIC))?
            }
            None => remove(&file)?,
        }
        systemctl(&["daemon-reload"]).map(|_| true)
    }
}

/// User of the servers.
#[derive(Debug, Clone, Copy)]
pub(super) struct Service {
    pub(super) user: u32,
    pub(super) group: u32,
}

impl Service {
    /// Checks that this is root on a machine with systemd and the package, and returns the user.
    pub(super) fn open() -> Result<Self, Failure> {
        if !rustix::process::geteuid().is_root() {
            return Err(Failure::new(anyhow!("only root can do this"), "run it with sudo"));
        }
        if !Path::new("/run/systemd/system").exists() {
            return Err(Failure::new(
                anyhow!("this machine does not run systemd"),
                "to try Tenure here: tenure dev",
            ));
        }
        let install = "install the package or the tarball of Tenure: see start/install.md in the book";
        if systemctl(&["cat", TARGET]).is_err() {
            let found = systemctl(&["daemon-reload"]).and_then(|_| systemctl(&["cat", TARGET]));
            found.map_err(|_| Failure::new(anyhow!("systemd has no {TARGET}"), install))?;
        }
        let id = |which| Ok::<u32, anyhow::Error>(output("id", &[which, USER])?.trim().parse()?);
        // A tarball has no script that creates it.
        let user = id("-u").or_else(|_| output("systemd-sysusers", &[]).and_then(|_| id("-u")));
        let both = user.and_then(|user| Ok((user, id("-g")?)));
        let (user, group) = both
            .with_context(|| format!("there is no user {USER}"))
            .or_hint(install)?;
        Ok(Self { user, group })
    }

    /// Runs a future as this user. Threads that it starts have that user, too.
    pub(super) fn run<T: Send>(self, work: impl AsyncFnOnce() -> Result<T, Failure> + Send) -> Result<T, Failure> {
        let as_user = move || {
            let (user, group) = (Uid::from_raw(self.user), Gid::from_raw(self.group));
            let changed = set_thread_groups(&[]).and_then(|()| set_thread_res_gid(group, group, group));
            let changed = changed.and_then(|()| set_thread_res_uid(user, user, user));
            changed
                .with_context(|| format!("could not become the user {USER}"))
                .or_hint("run it with sudo")?;
            let runtime = tenure_program::runtime::start()?;
            let outcome = runtime.block_on(Box::pin(work()));
            runtime.shutdown_background();
            outcome
        };
        thread::scope(|scope| scope.spawn(as_user).join())
            .map_err(|_| anyhow!("a thread has panicked"))
            .or_hint(DEFECT)?
    }

    /// Creates a folder that only this user can access, or gives it to the user.
    pub(super) fn own_folder(self, path: &Path) -> Result<(), Failure> {
        if let Some(parent) = path.parent().filter(|parent| !parent.exists()) {
            make_folder(parent, 0o755)?;
        }
        make_folder(path, 0o700)?;
        let owned = chown(path, Some(self.user), Some(self.group));
        owned
            .with_context(|| format!("could not give {} to the user {USER}", path.display()))
            .or_hint(CHECK_DISK)
    }

    /// Writes a file of root in the folder of the configuration, which this user can read.
    pub(super) fn write_config(self, path: &Path, text: &str) -> Result<(), Failure> {
        make_folder(Path::new(CONFIG_DIR), 0o755)?;
        // With its owner before it has its name: a server may start at any time.
        let new = path.with_extension("next");
        write_file(&new, text, 0o640)?;
        let placed = chown(&new, None, Some(self.group)).and_then(|()| fs::rename(&new, path));
        let placed = placed.and_then(|()| fs::File::open(CONFIG_DIR)?.sync_all());
        placed
            .with_context(|| format!("could not write {}", path.display()))
            .or_hint(CHECK_DISK)
    }
}

/// Keeps other commands from changing this machine until the result is dropped.
pub(super) fn lock() -> Result<fs::File, Failure> {
    let file = fs::File::create("/run/tenure.lock").or_hint("check that /run is writable")?;
    let busy = |_| {
        Failure::new(
            anyhow!("another command of tenure is changing this machine"),
            "wait until it has ended",
        )
    };
    file.try_lock().map(|()| file).map_err(busy)
}

/// Runs `systemctl`, and returns its output.
pub(super) fn systemctl(arguments: &[&str]) -> Result<String, Failure> {
    output("systemctl", arguments).or_hint("see the log of systemd: journalctl -e")
}

/// Runs a program, and returns its output.
pub(super) fn output(program: &str, arguments: &[&str]) -> anyhow::Result<String> {
    let output = Command::new(program).args(arguments).env("LC_ALL", "C").output();
    let output = output.with_context(|| format!("could not run {program}"))?;
    let said = String::from_utf8_lossy(&output.stderr);
    ensure!(
        output.status.success(),
        "{program} {} has failed: {}",
        arguments.join(" "),
        said.trim()
    );
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Removes a file, or a folder with its content. Keeps a mount point, and a link to a folder, but empties them.
pub(super) fn remove(path: &Path) -> Result<(), Failure> {
    let removed = match fs::read_dir(path) {
        Ok(entries) => {
            let is_folder = |entry: &fs::DirEntry| entry.file_type().is_ok_and(|kind| kind.is_dir());
            let mut entries = entries.flatten();
            let emptied = entries.try_for_each(|entry| match is_folder(&entry) {
                true => fs::remove_dir_all(entry.path()),
                false => fs::remove_file(entry.path()),
            });
            emptied.map(|()| drop(fs::remove_dir(path)))
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(_) => fs::remove_file(path),
    };
    removed
        .with_context(|| format!("could not remove {}", path.display()))
        .or_hint(CHECK_DISK)
}

/// Creates a folder and the missing ones above it, with this mode whatever the umask is.
fn make_folder(path: &Path, mode: u32) -> Result<(), Failure> {
    let missing = Vec::from_iter(path.ancestors().take_while(|folder| !folder.exists()));
    let make = |folder: &&Path| {
        fs::create_dir(folder).and_then(|()| fs::set_permissions(folder, fs::Permissions::from_mode(mode)))
    };
    let made = missing.iter().rev().try_for_each(make);
    made.with_context(|| format!("could not create {}", path.display()))
        .or_hint(CHECK_DISK)
}

fn write_file(path: &Path, text: &str, mode: u32) -> Result<(), Failure> {
    replace(path, text, mode).or_hint(CHECK_DISK)?;
    fs::set_permissions(path, fs::Permissions::from_mode(mode)).or_hint(CHECK_DISK)
}
