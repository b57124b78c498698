//! Program `tenure`: every process of the platform, and the commands for operators.
//! The exit code is 0 if the command succeeded, and 2 if the command line was invalid; `tenure_program::failure` lists the others. An
//! error goes to stderr, with its causes and a hint.
//!
//! This package only parses the command line. `tenure_dev`, `tenure_cli` and `tenure_wiring` run the commands.

mod commands;
#[cfg(test)]
mod commands_page;
mod completion;

use std::io::IsTerminal;
use std::io::Write;
use std::process::ExitCode;

use clap::{CommandFactory, FromArgMatches, Subcommand};
use rustix::fs::Mode;
use tenure_program::wrap::{self, wrapped};
use tenure_wiring::Child;

use crate::commands::{Cli, Command};

/// Memory allocator. The engine arranges and counts keys by the size classes of jemalloc (see `keyspace::memory` there).
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// Parses the command line. Help that goes to a file gets the full width, so that its examples stay valid.
fn parse() -> Result<Cli, clap::Error> {
    let name = std::env::args_os().nth(1).and_then(|name| name.into_string().ok());
    let command = match std::io::stdout().is_terminal() {
        // A node has hundreds of children, and a client waits for their start. The whole tree of commands takes milliseconds and a MiB.
        _ if name.is_some_and(|name| Child::has_subcommand(&name)) => {
            Child::augment_subcommands(clap::Command::new("tenure"))
        }
        true => Cli::command(),
        false => Cli::command().term_width(wrap::WIDTH),
    };
    Cli::from_arg_matches(&command.try_get_matches()?)
}

fn main() -> ExitCode {
    let cli = match parse() {
        Ok(cli) => cli,
        Err(error) => return refuse(&error),
    };
    // Files that commands write hold data of tenants or keys, so they are private whatever the user's umask is.
    rustix::process::umask(Mode::RWXG | Mode::RWXO);
    let is_server = matches!(cli.command, Command::Server(_) | Command::Child(_));
    match cli.command.run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            // The error of a server goes to a log, where it should be one line.
            let text = if is_server {
                failure.to_string()
            } else {
                failure.wrapped()
            };
            // This fails only if stderr is closed, and then there is no way to report it.
            let _ = write!(std::io::stderr(), "{text}");
            failure.exit_code()
        }
    }
}

/// Prints the requested help, or the error of an invalid command line.
fn refuse(error: &clap::Error) -> ExitCode {
    if !error.use_stderr() {
        let _ = error.print();
        return ExitCode::SUCCESS;
    }
    let words = std::env::args_os().skip(1).filter_map(|word| word.into_string().ok());
    let _ = write!(
        std::io::stderr(),
        "{}",
        wrapped(&with_hint(&error.render().to_string(), words))
    );
    ExitCode::from(2)
}

/// Replaces the last line of an error from clap by a hint, as all other errors have. `words` are those of the command line.
fn with_hint(text: &str, words: impl Iterator<Item = String>) -> String {
    let (root, mut path) = (Cli::command(), "tenure help".to_owned());
    words.into_iter().try_fold(&root, |command, word| {
        command.find_subcommand(&word).inspect(|_| path += &format!(" {word}"))
    });
    let text = text.trim_end();
    let text = text.strip_suffix("For more information, try '--help'.").unwrap_or(text);
    format!("{}\n\nhint: see {path}\n", text.trim_end())
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;
    use clap::Parser;

    use super::*;

    #[test]
    fn the_command_line_is_sound() {
        Cli::command().debug_assert();
    }

    #[test]
    fn no_flag_takes_a_secret() {
        fn flags(command: &clap::Command) -> Vec<String> {
            let own = command.get_arguments().filter_map(|argument| argument.get_long());
            let own = own.map(str::to_owned);
            own.chain(command.get_subcommands().flat_map(flags)).collect()
        }
        for flag in flags(&Cli::command()) {
            assert!(!matches!(flag.as_str(), "token" | "password" | "secret"), "--{flag}");
        }
    }

    #[test]
    fn the_error_of_an_invalid_command_line_ends_with_a_hint() {
        for line in [&["tenure"][..], &["tenure", "servr"], &["tenure", "log", "invite"]] {
            let error = Cli::try_parse_from(line).err().unwrap();
            let message = with_hint(&error.render().to_string(), std::iter::empty());
            assert!(message.ends_with("\nhint: see tenure help\n"), "{message}");
            assert!(!message.contains("For more information"), "{message}");
        }
    }
}
