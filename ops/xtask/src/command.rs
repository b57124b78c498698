//! Child processes. Each command is printed before it runs, uses this process's stdin, stdout and stderr, and returns
//! an error if it fails.

use std::ffi::OsStr;
use std::io::Write;
use std::process::{Command, Output, Stdio};

use anyhow::{Context, Result, bail};

use crate::repo::Repo;

/// Creates a `cargo` command that runs in the root of the repository. `arguments` are separated by blanks. Uses the
/// same cargo, and so the same toolchain, as this program.
pub(crate) fn cargo(repo: &Repo, arguments: &str) -> Command {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.current_dir(repo.root()).args(arguments.split_whitespace());
    // `cargo run` describes this package in these variables. The build script of ring watches them, so nearly everything would be compiled
    // again after a plain `cargo build`, and once more for the next one.
    for (name, _) in std::env::vars_os() {
        let is_of_package = |name: &str| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_");
        if name.to_str().is_some_and(is_of_package) {
            command.env_remove(name);
        }
    }
    command
}

/// Prints and runs a command. Returns an error if it fails.
pub(crate) fn run(mut command: Command) -> Result<()> {
    let line = shown(&command);
    println!("$ {line}");
    let status = command.status().with_context(|| format!("could not start `{line}`"))?;
    if !status.success() {
        bail!("`{line}` ended with {status}");
    }
    Ok(())
}

/// Runs a command without printing it, and returns its output. Its stderr is inherited.
pub(crate) fn output(mut command: Command) -> Result<String> {
    let line = shown(&command);
    let output = command
        .stderr(Stdio::inherit())
        .output()
        .with_context(|| format!("could not start `{line}`"))?;
    text_of(output, &line)
}

/// Runs a command without printing it, with `text` as its input, and returns its output.
pub(crate) fn filter(mut command: Command, text: &str) -> Result<String> {
    let line = shown(&command);
    let starting = || format!("could not start `{line}`");
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .with_context(starting)?;
    let mut stdin = child.stdin.take().with_context(starting)?;
    // Write in a separate thread: a program that writes output before it has read all input would block otherwise.
    let output = std::thread::scope(|scope| {
        // Ignore errors: a program that stops reading reports the reason on stderr and fails.
        scope.spawn(move || stdin.write_all(text.as_bytes()));
        child.wait_with_output()
    });
    text_of(output.with_context(|| format!("could not read from `{line}`"))?, &line)
}

/// Whether a program is found in one of the folders of PATH.
pub(crate) fn is_on_path(program: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).any(|folder| folder.join(program).is_file())
}

fn text_of(output: Output, line: &str) -> Result<String> {
    if !output.status.success() {
        bail!("`{line}` ended with {}", output.status);
    }
    String::from_utf8(output.stdout).with_context(|| format!("`{line}` printed something that is not UTF-8"))
}

/// Formats a command as typed in a shell: environment variables, name of the program, arguments.
fn shown(command: &Command) -> String {
    let environment = command
        .get_envs()
        .filter_map(|(name, value)| value.map(|value| format!("{}='{}'", name.display(), value.display())));
    let program = std::path::Path::new(command.get_program())
        .file_name()
        .unwrap_or(command.get_program());
    let words = std::iter::once(program).chain(command.get_args());
    environment
        .chain(words.map(|word: &OsStr| word.display().to_string()))
        .collect::<Vec<_>>()
        .join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_may_write_before_it_has_read_everything() {
        let more_than_a_pipe_holds = "line\n".repeat(1 << 16);

        let echoed = filter(Command::new("cat"), &more_than_a_pipe_holds).unwrap();

        assert!(echoed == more_than_a_pipe_holds);
    }

    #[test]
    fn a_filter_that_fails_is_an_error() {
        let refusal = filter(Command::new("false"), "text").unwrap_err().to_string();

        assert!(refusal.starts_with("`false` ended with exit status: 1"), "{refusal}");
    }
}
