//! Command line, as a user runs it in a terminal.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use serde::de::DeserializeOwned;
use tenure_admin::{ClusterChange, Condition, ConditionType};

use super::TENANT;
use super::cluster::Cluster;

/// Terminal with the environment of one user.
#[derive(Debug, Clone)]
pub(crate) struct CommandLine {
    api: String,
    token: String,
    ca: PathBuf,
    home: PathBuf,
    tenant: &'static str,
}

/// Result of a command.
#[derive(Debug)]
pub(crate) struct CommandOutput {
    pub(crate) code: Option<i32>,
    pub(crate) out: String,
    pub(crate) err: String,
}

impl CommandOutput {
    /// Runs a command until it ends. Blocks the thread.
    pub(crate) fn of_command(command: &mut Command) -> Self {
        Self::of(command.output().unwrap())
    }

    /// Checks the width of all lines, whichever test has run the command. Joins the wrapped lines of stderr again.
    pub(crate) fn of(output: Output) -> Self {
        let [out, err] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
        for line in out.lines().chain(err.lines()).filter(|line| !line.starts_with('{')) {
            let is_one_word = !line.trim().contains(' ');
            assert!(line.chars().count() <= 120 || is_one_word, "too wide: {line}");
        }
        Self {
            code: output.status.code(),
            out,
            err: err.replace("\n    ", " ").replace("\n  ", " "),
        }
    }

    /// Checks that the command has ended with this exit code, and with this text on stderr.
    #[track_caller]
    pub(crate) fn assert_error(&self, code: i32, text: &str) {
        assert_eq!(self.code, Some(code), "{self:?}");
        assert!(self.err.contains(text), "{text:?} is not in {self:?}");
    }
}

impl CommandLine {
    pub(crate) fn new(api: String, token: String, ca: &Path, home: &Path) -> Self {
        Self {
            api,
            token,
            ca: ca.to_owned(),
            home: home.to_owned(),
            tenant: TENANT,
        }
    }

    /// Returns a terminal with another token.
    pub(crate) fn with_token(&self, token: &str) -> Self {
        Self {
            token: token.to_owned(),
            ..self.clone()
        }
    }

    /// Returns a terminal for other control planes.
    pub(crate) fn with_api(&self, api: String) -> Self {
        Self { api, ..self.clone() }
    }

    /// Returns a terminal without a tenant, for requests about the whole platform.
    pub(crate) fn for_platform(&self) -> Self {
        self.for_tenant("")
    }

    /// Returns a terminal for the clusters of another tenant.
    pub(crate) fn for_tenant(&self, tenant: &'static str) -> Self {
        Self { tenant, ..self.clone() }
    }

    /// Runs `tenure` until it ends. Blocks the thread.
    pub(crate) fn run(&self, arguments: &[&str]) -> CommandOutput {
        CommandOutput::of_command(&mut self.command(arguments))
    }

    /// Returns `tenure` with the environment of this terminal.
    pub(crate) fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_tenure"));
        command
            .args(arguments)
            .env_remove("XDG_CONFIG_HOME")
            .env_remove("TENURE_LOG")
            .env("HOME", &self.home)
            .env("TENURE_API", &self.api)
            .env("TENURE_TOKEN", &self.token)
            .env("TENURE_CA", &self.ca)
            .env("TENURE_TENANT", self.tenant);
        command
    }

    /// Runs a command that must succeed, and returns its output.
    pub(crate) fn succeeds(&self, arguments: &[&str]) -> String {
        let ran = self.run(arguments);
        assert_eq!(ran.code, Some(0), "{arguments:?}: {ran:?}");
        ran.out
    }

    /// Runs a command that must succeed, and returns its JSON output.
    pub(crate) fn json<T: DeserializeOwned>(&self, arguments: &[&str]) -> T {
        let out = self.succeeds(&[arguments, &["--output", "json"]].concat());
        serde_json::from_str(&out).unwrap_or_else(|error| unreachable!("{arguments:?}: {error}: {out}"))
    }

    /// Returns a condition of a cluster.
    pub(crate) fn condition(&self, cluster: &str, kind: ConditionType) -> Condition {
        let shown: ClusterChange = self.json(&["cluster", "show", cluster]);
        let mut conditions = shown.cluster.conditions.into_iter();
        conditions.find(|condition| condition.kind == kind).unwrap()
    }

    /// Creates a cluster, and waits until it serves.
    pub(crate) fn create(&self, name: &str, flags: &[&str]) -> Cluster {
        self.make(&[&["cluster", "create", name], flags].concat())
    }

    /// Creates a cluster from another one or from a file, and waits until it serves.
    pub(crate) fn restore(&self, name: &str, flags: &[&str]) -> Cluster {
        self.make(&[&["cluster", "restore", name], flags].concat())
    }

    /// Creates a copy of a cluster, and waits until it serves.
    pub(crate) fn fork(&self, from: &str, name: &str) -> Cluster {
        self.make(&["cluster", "fork", from, name, "--replicas", "0"])
    }

    /// Chooses cluster mode unless the command has a mode, because [`Cluster::client`] is a cluster client.
    pub(crate) fn make(&self, command: &[&str]) -> Cluster {
        let mode: &[_] = if command.contains(&"--mode") {
            &[]
        } else {
            &["--mode", "cluster"]
        };
        let made: serde_json::Value = self.json(&[command, mode, &["--wait"]].concat());
        let password = made["password"].as_str().unwrap().to_owned();
        let made: ClusterChange = serde_json::from_value(made).unwrap();
        Cluster::new(&made, password)
    }
}
