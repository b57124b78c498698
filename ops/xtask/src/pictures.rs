//! `cargo xtask pictures`: makes the pictures of the console and of the dashboards, for the README and the book.
//! Starts `tenure dev --observe` of a release build, which ends with this process. `pictures.js` adds the load, and takes the pictures.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::{env, fs, process};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::command::{self, cargo};
use crate::repo::Repo;

/// Differs from the default, so that a `tenure dev` can stay.
const BASE_PORT: u16 = 7700;
/// Offset of the port of Prometheus.
const PROMETHEUS_PORT: u16 = 4;
const CLIENTS: &str = "ops/tenure/tests/clients";

pub(crate) fn run(repo: &Repo) -> Result<()> {
    let chromium = env::var("TENURE_CHROMIUM").unwrap_or_else(|_| "/usr/bin/chromium".to_owned());
    ensure!(
        Path::new(&chromium).exists(),
        "install Chromium, or set TENURE_CHROMIUM to its path"
    );
    for program in ["curl", "node", "prometheus", "redis-benchmark"] {
        ensure!(
            command::is_on_path(program),
            "{program} is not on the PATH: .ci/run installs it"
        );
    }
    command::run(Command::new(repo.root().join(CLIENTS).join("install.sh")))?;
    command::run(cargo(repo, "build --release --locked -p tenure"))?;
    command::run(cargo(repo, "build --locked -p tenure-observe --example draw"))?;

    let target = repo.target_folder()?;
    let (program, folder) = (target.join("release/tenure"), target.join("pictures"));
    if folder.exists() {
        fs::remove_dir_all(&folder)?;
    }
    let mut dev = Command::new(&program);
    dev.args(["dev", "--observe", &format!("--base-port={BASE_PORT}")]);
    dev.arg(format!("--die-with-parent={}", process::id()));
    let mut dev = dev.arg("--data-dir").arg(&folder).stdout(Stdio::piped()).spawn()?;
    let mut lines = BufReader::new(dev.stdout.take().context("tenure dev has no output")?).lines();
    ensure!(
        lines.any(|line| line.is_ok_and(|line| line == "ready")),
        "tenure dev has not started"
    );

    let contract: Value = serde_json::from_str(&fs::read_to_string(folder.join("dev.json"))?)?;
    let api = |key: &str| {
        contract["api"][key]
            .as_str()
            .with_context(|| format!("dev.json has no {key}"))
    };
    let mut node = Command::new("node");
    node.current_dir(repo.root().join("ops/docs"))
        .arg(repo.root().join(CLIENTS).join("console/pictures.js"))
        .args([api("url")?, api("ca")?])
        .arg(format!("http://127.0.0.1:{}", BASE_PORT + PROMETHEUS_PORT))
        .arg(target.join("debug/examples/draw"))
        .env("NODE_PATH", target.join("clients/node_modules"))
        .env("TENURE_CHROMIUM", chromium)
        .env("TENURE_PROGRAM", &program)
        .env("TENURE_TOKEN", api("token")?);
    let status = node.status().context("could not start node")?;
    dev.kill()?;
    dev.wait()?;
    ensure!(
        status.success(),
        "pictures.js ended with {status}: see {}",
        folder.display()
    );
    Ok(())
}
