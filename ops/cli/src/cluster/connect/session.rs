//! Built-in client: runs one command, the lines of stdin, or a prompt.
//! Follows `MOVED`, except in a transaction or after `WATCH`. Never sends a command again whose reply was lost. After a lost connection a prompt connects
//! again for the next command; a script ends, because its next command may depend on a transaction that is gone.

use std::ffi::OsString;
use std::io::{BufRead, ErrorKind, IsTerminal, Read, Write, stderr, stdin, stdout};
use std::os::unix::ffi::OsStringExt;

use anyhow::{Context, anyhow};
use clap::Parser;
use rustyline::DefaultEditor;
use rustyline::error::ReadlineError;
use tenure_program::failure::{Exit, Failure, OrHint};
use tenure_program::printable::{printable, printable_lines};
use tenure_resp::{Value, split_line};

use super::replies;
use super::state::State;
use crate::cluster::connection::{Connection, Login};
use crate::output::say;

/// Maximum number of redirections of one command.
const REDIRECTIONS_MAX: usize = 5;
/// Commands after which the server sends replies without end.
const ENDLESS: [&str; 4] = ["SUBSCRIBE", "PSUBSCRIBE", "SSUBSCRIBE", "MONITOR"];
/// Commands that do not have one reply in RESP2.
const UNSUPPORTED: [&str; 7] = [
    "HELLO 3",
    "CLIENT REPLY",
    "UNSUBSCRIBE",
    "PUNSUBSCRIBE",
    "SUNSUBSCRIBE",
    "SYNC",
    "PSYNC",
];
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
    /// Has no effect: redirections are always followed.
    #[arg(short = 'c')]
    _cluster: bool,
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
    state: State,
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
        state: State::new(options.database),
        login,
        options,
        connection,
    };
    if !command.is_empty() {
        return session.execute(&command);
    }
    if stdin().is_terminal() {
        return session
            .prompt(&printable(name))
            .or_hint("pass the command after --, or on stdin");
    }
    for (line, number) in stdin().lock().split(b'\n').zip(1_u64..) {
        let line = line.or_hint("check stdin")?;
        if is_quit(&line) {
            break;
        }
        let outcome = words(&line).and_then(|command| session.execute(&command));
        outcome
            .map_err(|failure| failure.with_note(format!("line {number} of the input; later lines were not run")))?;
    }
    Ok(())
}

impl Session {
    /// Reads commands at a terminal. The history is not stored, because commands contain passwords and data.
    fn prompt(&mut self, name: &str) -> rustyline::Result<()> {
        let mut editor = DefaultEditor::new()?;
        loop {
            let database = Some(self.state.database).filter(|number| *number != 0);
            let database = database.map(|number| format!("[{number}]")).unwrap_or_default();
            let transaction = if self.state.transaction.is_some() { "(TX)" } else { "" };
            let line = match editor.readline(&format!("{name}{database}{transaction}> ")) {
                Err(ReadlineError::Eof) => return Ok(()),
                Err(ReadlineError::Interrupted) => continue,
                line => line?,
            };
            editor.add_history_entry(&line)?;
            // Pasted text can have several lines.
            for line in line.split(['\r', '\n']) {
                if is_quit(line.as_bytes()) {
                    return Ok(());
                } else if line.trim().eq_ignore_ascii_case("help") {
                    say("type a Redis command, such as SET greeting \"hello world\"; quit or Ctrl-D ends");
                } else if let Err(failure) = words(line.as_bytes()).and_then(|command| self.execute(&command)) {
                    let _ = write!(stderr(), "{}", failure.wrapped());
                    break;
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
        let is_in =
            |names: &[&str]| names.contains(&name.as_str()) || names.contains(&format!("{name} {second}").as_str());
        if is_in(&UNSUPPORTED) || (is_in(&ENDLESS) && self.state.transaction.is_some()) {
            let error = anyhow!("the built-in client cannot run this command: it reads one reply to each, in RESP2");
            return Err(Failure::usage(error, "install redis-cli or valkey-cli"));
        }
        // This stays if the connection is lost.
        let before = self.state;
        self.state = State::new(before.database);
        let (mut connection, reply) = self.request(command, before)?;
        self.state = before.after(&name, &second, &reply);
        let is_error = matches!(reply, Value::Error(_));
        let mut is_read = self.print(&reply, is_in(&REPORTS))?;
        while is_read && is_in(&ENDLESS) && !is_error {
            is_read = self.print(&connection.receive().or_hint("connect again")?, false)?;
        }
        // Drops the connection after `RESET` (logged out), `QUIT` (closed) and a subscription.
        self.connection = (is_error || !(is_in(&["RESET", "QUIT"]) || is_in(&ENDLESS))).then_some(connection);
        if is_error && self.options.fails_on_error {
            Err(Failure::silent(Exit::Failed))
        } else {
            Ok(())
        }
    }

    /// Sends a command. Returns its reply, and the connection that it came from.
    fn request(&mut self, command: &[Vec<u8>], state: State) -> Result<(Connection, Value), Failure> {
        let connect = |address: &str| self.login.connect(address, state.database);
        // A failover closes idle connections.
        let usable = self
            .connection
            .take()
            .filter(|connection| !(state.can_move() && connection.is_closed()));
        let mut connection = usable.map_or_else(|| connect(&self.login.address), Ok)?;
        let mut redirections = 0..if state.can_move() { REDIRECTIONS_MAX } else { 0 };
        loop {
            let reply = connection.send(command).and_then(|()| connection.receive());
            let reply = reply.context("the connection was lost, and with it any transaction and WATCH");
            let reply = reply.or_hint("check whether the command was run before you repeat it")?;
            match moved_to(&reply).filter(|_| redirections.next().is_some()) {
                Some(address) => connection = connect(address)?,
                None => return Ok((connection, reply)),
            }
        }
    }

    /// Prints a reply. Returns whether stdout still has a reader.
    fn print(&self, reply: &Value, is_report: bool) -> Result<bool, Failure> {
        let is_report = is_report && matches!(reply, Value::Bulk(_));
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

fn is_quit(line: &[u8]) -> bool {
    [b"quit", b"exit"]
        .iter()
        .any(|word| line.trim_ascii().eq_ignore_ascii_case(*word))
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
