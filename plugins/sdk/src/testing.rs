//! Tests of a plugin, with the engine and the limits of a real node, but without a platform.
//! Needs the program `tenure`: on the `PATH`, or in the variable `TENURE`.
#![allow(clippy::panic, reason = "a test fails by panicking")]

use std::cell::RefCell;
use std::env;
use std::io::{self, BufRead, BufReader, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::LazyLock;
use std::time::Duration;

use crate::{ToArgs, Value};

/// Memory of a shard, unless the test chooses it.
const MEMORY_BYTES: u64 = 256 << 20;

/// Timeout of a reply.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Empty shard that runs the plugin, with one client. Each is a process of its own, which ends when this value is dropped.
///
/// ```ignore
/// let shard = Shard::new();
/// assert_eq!(shard.run("BOARD.ADD b ann 5"), 0);
/// assert_eq!(shard.run("ZSCORE b ann"), 5.0);
/// ```
///
/// Its clock stands still, at 1,700,000,000,000 ms since 1970, until [`Shard::advance`] moves it. A test that fails shows what the plugin has
/// printed. All functions panic if the plugin doesn't build or the process ends.
#[derive(Debug)]
pub struct Shard(RefCell<Process>);

#[derive(Debug)]
struct Process {
    child: Child,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
    client: BufReader<TcpStream>,
    /// Lines that [`Shard::log`] has not returned yet.
    log: Vec<String>,
}

impl Shard {
    /// Builds the plugin of this project, and starts a shard with it.
    pub fn new() -> Self {
        Self::with_memory(MEMORY_BYTES)
    }

    /// Like [`Shard::new`], with this memory limit in bytes. An eviction policy runs when that is reached.
    pub fn with_memory(bytes: u64) -> Self {
        static MODULE: LazyLock<Result<PathBuf, String>> = LazyLock::new(build);
        let module = MODULE.as_ref().unwrap_or_else(|error| panic!("{error}"));
        Self::start(tenure(), module, bytes)
    }

    /// Starts a shard with any module, such as one that is written in C. `tenure` is the path of the program.
    pub fn start(tenure: impl AsRef<Path>, module: impl AsRef<Path>, memory_bytes: u64) -> Self {
        let process = Process::start(tenure.as_ref(), module.as_ref(), memory_bytes);
        let shard = Self(RefCell::new(process.unwrap_or_else(ended)));
        shard.run("HELLO 3");
        shard
    }

    /// Runs a command of Redis or of the plugin, and returns its reply, which can be an error. Blanks separate the arguments, except in
    /// `'single'` or `"double"` quotes.
    #[track_caller]
    pub fn run(&self, line: &str) -> Value {
        self.call(words(line))
    }

    /// Like [`Shard::run`], with arguments as [`call`](crate::call()) takes them. Panics if the plugin has failed without an error in the reply,
    /// as an eviction policy does.
    #[track_caller]
    pub fn call(&self, command: impl ToArgs) -> Value {
        let mut args = Vec::new();
        command.to_args(&mut args);
        assert!(!args.is_empty(), "the command is empty");
        let mut process = self.0.borrow_mut();
        let reply = process.ask(&args).unwrap_or_else(ended);
        let lines = process.advance(Duration::ZERO).unwrap_or_else(ended);
        if let Some(fault) = lines.iter().find(|line| line.starts_with("fault eviction: ")) {
            panic!("{fault}");
        }
        reply
    }

    /// Moves the clock forward. Keys whose time has passed are gone, but as in Redis, `DBSIZE` may count them for a moment.
    pub fn advance(&self, time: Duration) {
        self.0.borrow_mut().advance(time).unwrap_or_else(ended);
    }

    /// Returns the lines that the plugin has logged since the last call, each after its level: `info ann is first`.
    pub fn log(&self) -> Vec<String> {
        std::mem::take(&mut self.0.borrow_mut().log)
    }
}

impl Default for Shard {
    fn default() -> Self {
        Self::new()
    }
}

impl Process {
    fn start(tenure: &Path, module: &Path, memory_bytes: u64) -> io::Result<Self> {
        let mut command = Command::new(tenure);
        command.args(["plugin", "run", "--for-test", &format!("--memory={memory_bytes}")]);
        let mut child = command
            .arg(module)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let pipes = child.stdin.take().zip(child.stdout.take().map(BufReader::new));
        let (input, mut output) = pipes.ok_or(io::ErrorKind::BrokenPipe)?;
        let client = TcpStream::connect(read_line(&mut output)?)?;
        client.set_read_timeout(Some(TIMEOUT))?;
        Ok(Self {
            child,
            input,
            output,
            client: BufReader::new(client),
            log: Vec::new(),
        })
    }

    fn ask(&mut self, args: &[Vec<u8>]) -> io::Result<Value> {
        let mut request = format!("*{}\r\n", args.len()).into_bytes();
        for arg in args {
            request.extend([format!("${}\r\n", arg.len()).as_bytes(), arg, b"\r\n"].concat());
        }
        self.client.get_mut().write_all(&request)?;
        Value::read(&mut self.client).ok_or_else(|| io::Error::other("it has sent no reply"))
    }

    /// Sends the milliseconds by which the clock moves. Returns the answer: the new lines of the log, up to an empty one.
    fn advance(&mut self, time: Duration) -> io::Result<&[String]> {
        self.input.write_all(format!("{}\n", time.as_millis()).as_bytes())?;
        let known = self.log.len();
        loop {
            let line = read_line(&mut self.output)?;
            if line.is_empty() {
                return Ok(&self.log[known..]);
            }
            std::println!("{line}");
            self.log.push(line);
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn tenure() -> PathBuf {
    env::var_os("TENURE").map_or_else(|| "tenure".into(), PathBuf::from)
}

/// Builds the project whose tests run, and returns the path of its module.
fn build() -> Result<PathBuf, String> {
    let project = env::var_os("CARGO_MANIFEST_DIR").map_or_else(|| ".".into(), PathBuf::from);
    let built = Command::new(tenure()).args(["plugin", "build"]).arg(&project).output();
    let built = built.map_err(|error| {
        format!(
            "could not run {}: {error}\nhint: put tenure on the PATH, or set TENURE to its path",
            tenure().display()
        )
    })?;
    if !built.status.success() {
        return Err(format!(
            "the plugin does not build:\n{}",
            String::from_utf8_lossy(&built.stderr)
        ));
    }
    Ok(project.join("plugin.wasm"))
}

fn ended<T>(error: io::Error) -> T {
    panic!("the shard does not run: {error}")
}

fn read_line(from: &mut impl BufRead) -> io::Result<String> {
    from.lines()
        .next()
        .unwrap_or_else(|| Err(io::Error::other("its process has ended")))
}

#[track_caller]
fn words(line: &str) -> Vec<&str> {
    let (mut words, mut rest) = (Vec::new(), line.trim_start());
    while let Some(first) = rest.chars().next() {
        let split = match first {
            '"' | '\'' => rest[1..].split_once(first),
            _ => rest.split_once(char::is_whitespace).or(Some((rest, ""))),
        };
        let Some((word, after)) = split else {
            panic!("a quote is not closed in {line}")
        };
        words.push(word);
        rest = after.trim_start();
    }
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_keep_blanks_and_the_other_kind_of_quotes() {
        assert_eq!(
            words(r#" SET  k '{"a": 1}' "" it's "#),
            ["SET", "k", r#"{"a": 1}"#, "", "it's"]
        );
    }
}
