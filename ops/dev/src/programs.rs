//! Programs of others that run beside a local platform, such as Prometheus and Redis. None of them outlives this process.

use std::env;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, anyhow};
use tenure_devcluster::{Process, State};
use tenure_program::failure::{Failure, OrHint};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

/// Timeout for a program to listen.
const LISTEN_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Finds a program in the folders of the PATH.
pub(super) fn on_path(program: &str) -> Option<PathBuf> {
    let folders = env::var_os("PATH")?;
    env::split_paths(&folders)
        .map(|folder| folder.join(program))
        .find(|file| file.is_file())
}

/// Returns a command that the kernel kills when this process dies.
pub(super) fn killed_with_parent(program: &Path) -> Command {
    let mut command = Command::new("setpriv");
    command.args(["--pdeathsig", "KILL", "--"]).arg(program);
    command
}

/// Starts a program in a folder, which gets its output. Ctrl-C in a terminal does not reach it.
pub(super) fn start(name: &str, mut command: Command, folder: &Path) -> Result<Process, Failure> {
    command.current_dir(folder).process_group(0);
    let process = Process::start(name, command, &folder.join("output.log"));
    process.or_hint("check the limits for processes and files of this user: ulimit -u -n")
}

/// Waits until a program accepts connections. Fails if it ends first.
pub(super) async fn wait_until_it_listens(process: &Process, address: &str) -> Result<(), Failure> {
    let listens = async {
        while TcpStream::connect(address).await.is_err() {
            if let State::Ended(status) = process.state() {
                return Err(anyhow!(
                    "{} ended before it listened on {address}: {status}",
                    process.name()
                ));
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    };
    let listens = timeout(LISTEN_TIMEOUT, listens).await;
    let listens = listens.with_context(|| format!("{} does not listen on {address}", process.name()));
    let hint = format!("see {}", process.output().display());
    listens.and_then(|listens| listens).or_hint(&hint)
}
