//! Command line of `tenure`, with the environment of a user.

use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use serde::de::DeserializeOwned;
use tokio::process::Command;

/// Environment of the command line, such as `TENURE_API`.
#[derive(Clone)]
pub(crate) struct Shell {
    pub(crate) binary: PathBuf,
    /// URL of the control plane.
    pub(crate) api: String,
    pub(crate) token: String,
    /// File of the trusted CA certificate.
    pub(crate) ca: PathBuf,
    /// Home directory, in which `tenure` saves its state.
    pub(crate) home: PathBuf,
    pub(crate) tenant: &'static str,
}

impl Shell {
    /// Runs a command with `--output json` and parses its output. Dropping the future kills the command.
    pub(crate) async fn json<T: DeserializeOwned>(&self, arguments: &[&str]) -> Result<T> {
        let mut command = self.command();
        command.args(arguments).args(["--output", "json"]);
        let line = arguments.join(" ");
        let output = command.output().await;
        let output = output.with_context(|| format!("could not run {}", self.binary.display()))?;
        let stderr = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "tenure {line}: {}\n{stderr}", output.status);
        serde_json::from_slice(&output.stdout).with_context(|| format!("tenure {line} printed unexpected output"))
    }

    fn command(&self) -> Command {
        let mut command = Command::new(&self.binary);
        command
            .env_remove("XDG_CONFIG_HOME")
            .env_remove("TENURE_LOG")
            .env("HOME", Path::new(&self.home))
            .env("TENURE_API", &self.api)
            .env("TENURE_TOKEN", &self.token)
            .env("TENURE_CA", &self.ca)
            .env("TENURE_TENANT", self.tenant)
            .stdin(Stdio::null())
            .kill_on_drop(true);
        command
    }
}
