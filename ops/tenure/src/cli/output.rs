//! Output of commands: a table for people, or the API's JSON for programs.
//! stdout has only the requested output; with `json`, that is one document on one line. Nothing is truncated, and
//! control characters are never printed. It is no error if the reader of stdout has gone away.

use std::fmt;
use std::io::{self, Write};

use anyhow::Context;
use clap::ValueEnum;
use serde::Serialize;

use crate::failure::{DEFECT, Failure, OrHint};
use crate::printable::{is_unprintable, printable};

pub(crate) mod size;

/// Output format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
pub(crate) enum Output {
    /// Table for people. It may change with any version.
    #[default]
    Table,
    /// JSON document for programs. New versions only add fields.
    Json,
}

impl Output {
    /// Prints the value in this format.
    pub(crate) fn show(self, value: &impl Serialize, text: impl FnOnce() -> String) -> Result<(), Failure> {
        match self {
            Self::Table => print(&text()),
            Self::Json => print(&(json(value)? + "\n")),
        }
    }
}

/// Formats a value as one line of JSON. Control characters are escaped, so they read back unchanged.
pub(crate) fn json(value: &impl Serialize) -> Result<String, Failure> {
    let written = serde_json::to_string(value);
    let written = written.context("could not write the answer as JSON").or_hint(DEFECT)?;
    // Control characters occur only within strings, and none is above U+FFFF.
    let escaped = |letter: char| format!("\\u{:04x}", u32::from(letter));
    let mut safe = String::with_capacity(written.len());
    for letter in written.chars() {
        if is_unprintable(letter) {
            safe += &escaped(letter);
        } else {
            safe.push(letter);
        }
    }
    Ok(safe)
}

/// Prints a text to stdout.
pub(crate) fn print(text: &str) -> Result<(), Failure> {
    let mut out = io::stdout().lock();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        // The reader, such as `head`, needs no more.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        written => written
            .context("could not write to stdout")
            .or_hint("check where the output goes; the command itself has succeeded"),
    }
}

/// Prints a message to stderr.
pub(crate) fn say(line: &str) {
    let _ = writeln!(io::stderr(), "{}", printable(line));
}

/// Table whose columns fit their widest cell.
pub(crate) struct Table {
    rows: Vec<Vec<String>>,
    indent: usize,
}

impl Table {
    /// Creates a table with headings.
    pub(crate) fn new(head: &[&str]) -> Self {
        let mut table = Self::bare();
        table.push(head);
        table
    }

    /// Creates a table without headings.
    pub(crate) fn bare() -> Self {
        Self {
            rows: Vec::new(),
            indent: 0,
        }
    }

    /// Indents the table.
    pub(crate) fn indented(self) -> Self {
        Self { indent: 2, ..self }
    }

    /// Appends a row.
    pub(crate) fn push<T: AsRef<str>>(&mut self, cells: &[T]) {
        self.rows
            .push(cells.iter().map(|cell| printable(cell.as_ref())).collect());
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut widths: Vec<usize> = Vec::new();
        for row in &self.rows {
            widths.resize(widths.len().max(row.len()), 0);
            for (width, cell) in widths.iter_mut().zip(row) {
                *width = (*width).max(cell.chars().count());
            }
        }
        for row in &self.rows {
            let mut line = " ".repeat(self.indent);
            for (cell, width) in row.iter().zip(&widths) {
                line += &format!("{cell:width$}  ");
            }
            writeln!(f, "{}", line.trim_end())?;
        }
        Ok(())
    }
}

/// Returns the value, or a dash.
pub(crate) fn or_dash(value: Option<&str>) -> &str {
    value.unwrap_or("-")
}

/// Returns the API's word for a value, such as `CREATING`.
pub(crate) fn word(value: &impl Serialize) -> String {
    match serde_json::to_value(value) {
        Ok(serde_json::Value::String(word)) => word,
        Ok(other) => other.to_string(),
        Err(_) => "?".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_fit_their_widest_cell() {
        let long = "x".repeat(300);
        let mut table = Table::new(&["NAME", "STATE", "WHY"]);
        table.push(&["é", "ACTIVE", ""]);
        table.push(&["shop-with-a-name", "-", &long]);
        assert_eq!(
            table.to_string(),
            format!("NAME              STATE   WHY\né                 ACTIVE\nshop-with-a-name  -       {long}\n")
        );
    }

    #[test]
    fn control_characters_are_not_printed() {
        let mut table = Table::bare().indented();
        table.push(&["a\x1b[2J\nb", "\u{9b}c"]);
        assert_eq!(table.to_string(), "  a [2J b   c\n");
    }

    #[test]
    fn json_has_no_control_characters_and_reads_back_unchanged() {
        let message = "a\x1b[2J\n\u{7f}\u{80}\u{9b}\u{9f}\u{a0}é\u{202e}\\u0041\u{1f600}";
        let written = json(&[message]).unwrap();
        assert!(!written.contains(is_unprintable), "{written:?}");
        assert!(written.contains("\\u009b") && written.contains('é'), "{written}");
        let read: Vec<String> = serde_json::from_str(&written).unwrap();
        assert_eq!(read, [message]);
    }

    #[test]
    fn words_are_those_of_the_api() {
        assert_eq!(word(&tenure_admin::ClusterState::Creating), "CREATING");
        assert_eq!(word(&tenure_admin::Role::Viewer), "viewer");
    }
}
