//! Error of a command, as it is shown on the terminal.
//! Every failure has a hint, because it cannot be created without one. Control characters in any part of the text are
//! replaced.

use std::fmt;
use std::process::ExitCode;

use crate::printable::printable_lines;
use crate::wrap::wrapped;

/// Hint for an error that no operator can fix.
pub const DEFECT: &str = "this is a bug in tenure: please report it with the log of this process";

/// Error with its causes, and a hint what to try.
#[derive(Debug)]
pub struct Failure {
    error: anyhow::Error,
    notes: Vec<String>,
    hint: String,
    exit: Exit,
    document: Option<String>,
}

/// Exit code of the process, for scripts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Exit {
    /// The command failed.
    Failed = 1,
    /// The command line is not valid.
    Usage = 2,
    /// A resource does not exist.
    NotFound = 3,
    /// The API key is not valid, or does not permit this.
    Auth = 4,
    /// The current state does not allow the request.
    Conflict = 5,
    /// The wait timed out. The operation continues.
    TimedOut = 6,
    /// `tenure status` has found a problem.
    Unhealthy = 7,
    /// The process no longer belongs to its platform, so starting it again is of no use.
    Removed = 8,
}

impl Failure {
    /// Creates a failure with exit code 1.
    pub fn new(error: impl Into<anyhow::Error>, hint: impl Into<String>) -> Self {
        Self {
            error: error.into(),
            notes: Vec::new(),
            hint: hint.into(),
            exit: Exit::Failed,
            document: None,
        }
    }

    /// Creates a failure for an invalid command line.
    pub fn usage(error: impl Into<anyhow::Error>, hint: impl Into<String>) -> Self {
        Self::new(error, hint).with_exit(Exit::Usage)
    }

    /// Creates a failure that prints nothing, because the output of the command has said it all.
    pub fn silent(exit: Exit) -> Self {
        Self::new(anyhow::anyhow!("see the output"), "")
            .with_exit(exit)
            .with_document(String::new())
    }

    /// Replaces the exit code.
    pub fn with_exit(self, exit: Exit) -> Self {
        Self { exit, ..self }
    }

    /// Adds a line between the error and its hint.
    pub fn with_note(mut self, line: impl Into<String>) -> Self {
        self.notes.push(line.into());
        self
    }

    /// Replaces the whole text with a document for programs.
    pub fn with_document(self, document: String) -> Self {
        Self {
            document: Some(document),
            ..self
        }
    }

    /// Returns the error with all causes, without hint and notes, for use within another message.
    pub fn message(&self) -> String {
        format!("{:#}", self.error)
    }

    /// Returns the hint.
    pub fn hint(&self) -> &str {
        &self.hint
    }

    /// Returns the whole text with line breaks for a terminal. A document stays as it is.
    pub fn wrapped(&self) -> String {
        self.document.clone().unwrap_or_else(|| wrapped(&self.to_string()))
    }

    /// Returns the exit code of the process.
    pub fn exit_code(&self) -> ExitCode {
        ExitCode::from(self.exit as u8)
    }

    /// Returns the kind of the failure.
    pub fn exit(&self) -> Exit {
        self.exit
    }
}

impl fmt::Display for Failure {
    /// Formats the error with all causes, the notes and the hint, each on its own line.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(document) = &self.document {
            return f.write_str(document);
        }
        writeln!(f, "error: {}", printable_lines(&self.message()))?;
        for note in &self.notes {
            writeln!(f, "{}", printable_lines(note))?;
        }
        writeln!(f, "hint: {}", printable_lines(&self.hint))
    }
}

/// Extension that adds a hint to an error.
pub trait OrHint<T> {
    /// Returns the value, or a failure with this hint.
    fn or_hint(self, hint: impl Into<String>) -> Result<T, Failure>;
}

impl<T, E: Into<anyhow::Error>> OrHint<T> for Result<T, E> {
    fn or_hint(self, hint: impl Into<String>) -> Result<T, Failure> {
        self.map_err(|error| Failure::new(error, hint))
    }
}

#[cfg(test)]
mod tests {
    use anyhow::{Context, anyhow};

    use super::*;

    #[test]
    fn a_failure_shows_all_causes_and_ends_with_its_hint() {
        let outcome: anyhow::Result<()> = Err(anyhow!("no such file")).context("could not read a.toml");
        let failure = outcome.or_hint("write it first").unwrap_err();
        assert_eq!(
            failure.to_string(),
            "error: could not read a.toml: no such file\nhint: write it first\n"
        );
    }

    #[test]
    fn control_characters_are_replaced() {
        let failure = Failure::new(anyhow!("a\x1b[2J\n  b\u{202e}"), "\u{9b}c").with_note("d\r");
        assert_eq!(failure.to_string(), "error: a [2J\n  b \nd \nhint:  c\n");
    }

    #[test]
    fn notes_precede_the_hint_and_a_document_replaces_everything() {
        let failure = Failure::new(anyhow!("refused"), "ask").with_note("  /name: too long");
        assert_eq!(failure.to_string(), "error: refused\n  /name: too long\nhint: ask\n");
        assert_eq!(failure.with_document("{}\n".to_owned()).to_string(), "{}\n");
    }
}
