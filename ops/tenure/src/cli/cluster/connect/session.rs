//! Built-in client: runs one command, the lines of stdin, or a prompt.
//! Follows `MOVED`, except in a transaction. Never sends a command again whose reply was lost. After a lost connection a prompt connects
//! again for the next command; a script ends, because its next command may depend on a transaction that is gone.

use std::ffi::OsString;
use std::io::{BufRead, ErrorKind, IsTerminal, Read, Write, stderr, stdin, stdout};
use std::os::unix::ffi::OsStringExt;

use anyhow::{Context, anyhow};
use clap::Parser;
use rustyline::DefaultEditor;
use rustyline::error::ReadlineError;
use tenure_resp::{Value, split_line};

use super::connection::{Connection, Login};
use super::replies;
use crate::cli::output::say;
use crate::failure::{Exit, Failure, OrHint};
use crate::printable::{printable, printable_lines};

/// Maximum number of redirections of one command.
const REDIRECTIONS_MAX: usize = 5;
/// Commands after which the server sends replies without end.
const ENDLESS: [&str; 4] = ["SUBSCRIBE", "PSUBSCRIBE", "SSUBSCRIBE", "MONITOR"];
/// Commands whose reply is a text with lines.
const REPORTS: [&str; 7] = [
    "INFO",
    "CLIENT LIST",
    "CLIENT INFO",
    "CLUSTER INFO",
    "CLUSTER NODES",
    "MEMORY DOCTOR",
    "LATENCY DOCTOR",
];

/// Options of redis-cli that this client has.
#[derive(Parser)]
#[command(no_binary_name = true, disable_help_flag = true)]
struct Options {
    #[arg(short = 'n', default_value = "0")]
    database: u32,
    #[arg(short = 'e')]
    fails_on_error: bool,
    #[arg(short = 'x', requires = "command")]
    appends_stdin: bool,
    #[arg(long)]
    raw: bool,
    #[arg(long)]
    no_raw: bool,
    #[arg(trailing_var_arg = true)]
    command: Vec<OsString>,
}

struct Session {
    login: Login,
    options: Options,
    /// `None` after a lost connection.
    connection: Option<Connection>,
    is_in_transaction: bool,
}

/// Runs the client with the arguments after `--`.
pub(super) fn run(login: Login, name: &str, arguments: &[OsString]) -> Result<(), Failure> {
    let mut options = Options::try_parse_from(arguments).map_err(|_| {
        let error = anyhow!("the built-in client takes only -n NUMBER, -e, -x, --raw and --no-raw before the command");
        Failure::usage(error, "for other options, install redis-cli or valkey-cli")
    })?;
    options.raw |= !options.no_raw && !stdout().is_terminal();
    let mut command = Vec::from_iter(options.command.drain(..).map(OsString::into_vec));
    if options.appends_stdin {
        let mut last = Vec::new();
        stdin()
            .read_to_end(&mut last)
            .context("could not read stdin")
            .or_hint("leave out -x")?;
        command.push(last);
    }
    let connection = Some(login.connect(&login.address, options.database)?);
    let mut session = Session {
        login,
        options,
        connection,
        is_in_transaction: false,
    };
    if !command.is_empty() {
        return session.execute(&command);
    }
    if stdin().is_terminal() {
        return session
            .prompt(&printable(name))
            .or_hint("pass the command after --, or on stdin");
    }
    for line in stdin().lock().split(b'\n') {
        session.execute(&words(&line.or_hint("check stdin")?)?)?;
    }
    Ok(())
}

impl Session {
    /// Reads commands at a terminal. The history is not stored, because commands contain passwords and data.
    fn prompt(&mut self, name: &str) -> rustyline::Result<()> {
        let mut editor = DefaultEditor::new()?;
        loop {
            let database = Some(self.options.database).filter(|number| *number != 0);
            let database = database.map(|number| format!("[{number}]")).unwrap_or_default();
            let transaction = if self.is_in_transaction { "(TX)" } else { "" };
            let line = match editor.readline(&format!("{name}{database}{transaction}> ")) {
                Err(ReadlineError::Eof | ReadlineError::Interrupted) => return Ok(()),
                line => line?,
            };
            editor.add_history_entry(&line)?;
            match line.trim().to_lowercase().as_str() {
                "quit" | "exit" => return Ok(()),
                "help" | "?" => say("type a Redis command, such as SET greeting \"hello world\"; quit or Ctrl-D ends"),
                _ => {
                    if let Err(failure) = words(line.as_bytes()).and_then(|command| self.execute(&command)) {
                        let _ = write!(stderr(), "{}", failure.wrapped());
                    }
                }
            }
        }
    }

    /// Runs a command, and prints its replies.
    fn execute(&mut self, command: &[Vec<u8>]) -> Result<(), Failure> {
        let word = |at: usize| command.get(at).map(|word| String::from_utf8_lossy(word).to_uppercase());
        let (Some(name), second) = (word(0), word(1).unwrap_or_default()) else {
            return Ok(());
        };
        let is_report = REPORTS.contains(&name.as_str()) || REPORTS.contains(&format!("{name} {second}").as_str());
        let was_in_transaction = std::mem::take(&mut self.is_in_transaction);
        let (mut connection, reply) = self.request(command, was_in_transaction)?;
        let is_error = matches!(reply, Value::Error(_));
        self.is_in_transaction = match name.as_str() {
            "EXEC" | "DISCARD" | "RESET" if command.len() == 1 => false,
            _ => was_in_transaction || (name == "MULTI" && !is_error),
        };
        if name == "SELECT" && !is_error && !was_in_transaction {
            self.options.database = second.parse().unwrap_or_default();
        }
        let mut is_read = self.print(&reply, is_report)?;
        while is_read && ENDLESS.contains(&name.as_str()) && !is_error && !was_in_transaction {
            is_read = self.print(&connection.receive().or_hint("connect again")?, false)?;
        }
        // `RESET` logs out, and `QUIT` closes.
        self.connection = Some(connection).filter(|_| !["RESET", "QUIT"].contains(&name.as_str()) || is_error);
        if is_error && self.options.fails_on_error {
            Err(Failure::silent(Exit::Failed))
        } else {
            Ok(())
        }
    }

    /// Sends a command. Returns its reply, and the connection that it came from.
    fn request(&mut self, command: &[Vec<u8>], is_in_transaction: bool) -> Result<(Connection, Value), Failure> {
        let connect = |address: &str| self.login.connect(address, self.options.database);
        let mut connection = self
            .connection
            .take()
            .map_or_else(|| connect(&self.login.address), Ok)?;
        let mut redirections = 0..if is_in_transaction { 0 } else { REDIRECTIONS_MAX };
        loop {
            let reply = connection.send(command).and_then(|()| connection.receive());
            let reply = reply.context("the connection was lost, and with it any transaction and WATCH");
            let reply = reply.or_hint("it is unknown whether the command was run: check that before you repeat it")?;
            match moved_to(&reply).filter(|_| redirections.next().is_some()) {
                Some(address) => connection = connect(address)?,
                None => return Ok((connection, reply)),
            }
        }
    }

    /// Prints a reply. Returns whether stdout still has a reader.
    fn print(&self, reply: &Value, is_report: bool) -> Result<bool, Failure> {
        let is_report = is_report && matches!(reply, Value::Bulk(_) | Value::Verbatim(_));
        let mut bytes = match (self.options.raw, is_report) {
            (true, _) => replies::raw(reply),
            (false, true) => printable_lines(&String::from_utf8_lossy(&replies::raw(reply)).replace('\r', "")).into(),
            (false, false) => replies::typed(reply).into(),
        };
        if !(is_report && bytes.ends_with(b"\n")) {
            bytes.push(b'\n');
        }
        match stdout().write_all(&bytes) {
            Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(false),
            written => written
                .map(|()| true)
                .or_hint("check where the output goes; the command itself was run"),
        }
    }
}

fn words(line: &[u8]) -> Result<Vec<Vec<u8>>, Failure> {
    let invalid = || {
        Failure::usage(
            anyhow!("a quote is not closed, or not at the end of a word"),
            "correct the line",
        )
    };
    split_line(line).ok_or_else(invalid)
}

/// Returns the address in an error such as `MOVED 3999 10.0.0.2:7501`.
fn moved_to(reply: &Value) -> Option<&str> {
    let Value::Error(text) = reply else { return None };
    str::from_utf8(text).ok()?.strip_prefix("MOVED ")?.split(' ').nth(1)
}
