//! Client with redis-py: [a script](redis_py.py) that writes in a loop and prints the time of each acknowledged write.
//! The script ends when its task is dropped. If this process is killed, the script ends because its output is closed.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result};
use tenure_probe::{APPENDS_PER_KEY, Ledger, Mode, Moment};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::task::JoinSet;

use crate::cluster_access::ClusterAccess;
use crate::print_progress;
use crate::responses::Responses;

/// Name of the writer, which is the prefix of its keys.
const NAME: &str = "redis-py";
const SCRIPT: &str = include_str!("redis_py.py");
const VERSION: &str = "import redis.cluster; print(redis.__version__)";

/// Python interpreter with redis-py.
#[derive(Debug, Clone)]
pub(crate) struct Python {
    interpreter: PathBuf,
    /// Version of redis-py.
    pub(crate) version: String,
}

/// Line printed by the script, one for each write.
#[derive(Debug, PartialEq, Eq)]
enum Line {
    Written {
        at: Moment,
        length: usize,
    },
    /// A write failed, after all retries.
    Failed,
}

impl Python {
    /// Returns `None` if the interpreter does not exist or has no redis-py.
    pub(crate) fn find(interpreter: &Path) -> Option<Self> {
        let output = Command::new(interpreter).args(["-c", VERSION]).output().ok()?;
        let version = String::from_utf8(output.stdout).ok()?;
        output.status.success().then(|| Self {
            interpreter: interpreter.to_owned(),
            version: version.trim().to_owned(),
        })
    }

    /// Starts the script, which runs until `tasks` is dropped.
    pub(crate) fn spawn_client(
        &self,
        tasks: &mut JoinSet<()>,
        access: &ClusterAccess,
        ca_file: &Path,
        ledger: &Ledger,
        responses: Responses,
    ) -> Result<()> {
        let mut command = tokio::process::Command::new(&self.interpreter);
        command
            .args(["-c", SCRIPT, NAME, &APPENDS_PER_KEY.to_string()])
            .arg(ca_file)
            .args(access.replicas.iter().map(|(_, address)| address.to_string()))
            .env("PASSWORD", &access.password)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            // Ctrl-C in a terminal only reaches this process, which ends the script.
            .process_group(0)
            .kill_on_drop(true);
        let mut child = command.spawn().context("could not start Python")?;
        let lines = child.stdout.take().context("the output of Python is not a pipe")?;
        let writer = ledger.writer(NAME, Mode::RetriedAppend);
        tasks.spawn(async move {
            let mut lines = BufReader::new(lines).lines();
            while let Ok(Some(line)) = lines.next_line().await {
                match parse(&line) {
                    Some(Line::Written { at, length }) => responses.lock().acknowledge(writer.begin(at), length, at),
                    Some(Line::Failed) => _ = writer.begin(Moment::now()),
                    None => print_progress(&format!("redis-py: {line}")),
                }
            }
            drop(child);
        });
        Ok(())
    }
}

fn parse(line: &str) -> Option<Line> {
    let words: Vec<&str> = line.split_whitespace().collect();
    match words[..] {
        ["written", nanos, length] => Some(Line::Written {
            at: Moment::from_nanos(nanos.parse().ok()?),
            length: length.parse().ok()?,
        }),
        ["failed", _] => Some(Line::Failed),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_lines_of_the_script_are_parsed() {
        let written = Line::Written {
            at: Moment::from_nanos(12_345),
            length: 162,
        };
        assert_eq!(parse("written 12345 162"), Some(written));
        assert_eq!(parse("failed ClusterDownError"), Some(Line::Failed));
        for other in [
            "",
            "written 12345",
            "written x 162",
            "Traceback (most recent call last):",
        ] {
            assert_eq!(parse(other), None, "{other}");
        }
    }

    #[test]
    fn a_missing_interpreter_is_not_found() {
        assert!(Python::find(Path::new("/nothing/python")).is_none());
    }
}
