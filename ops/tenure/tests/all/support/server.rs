//! `tenure server`, started by hand in a folder that has its `config.toml`.

use std::path::Path;
use std::process::Command;

use tenure_devcluster::Process;

/// Returns a subcommand of `tenure server` with the configuration in this folder.
pub(crate) fn command(subcommand: &str, folder: &Path) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_tenure"));
    command.args(["server", subcommand]).env_remove("TENURE_LOG");
    command.arg("--config").arg(folder.join("config.toml"));
    command
}

/// Starts a server that ends with the test. Its output goes to `output.log` in its folder.
pub(crate) fn start(name: &str, role: &str, folder: &Path) -> Process {
    let mut command = command(role, folder);
    command.arg(format!("--die-with-parent={}", std::process::id()));
    Process::start(name, command, &folder.join("output.log")).unwrap()
}
