//! Output of commands: a table for people, or the API's JSON for programs.
//! stdout has only the requested output; with `json`, that is one document on one line. Nothing is truncated: text for people is
//! wrapped at [`WIDTH`]. Control characters are never printed. It is no error if the reader of stdout has gone away.

use std::fmt;
use std::io::{self, Write};

use anyhow::Context;
use clap::ValueEnum;
use serde::Serialize;
use tenure_program::failure::{DEFECT, Failure, OrHint};
use tenure_program::printable::{is_unprintable, printable};
use tenure_program::wrap::{WIDTH, split, wrapped};

pub mod size;

/// Spaces between two columns.
const GAP: usize = 2;
/// Width below which a column is not narrowed.
const COLUMN_MIN: usize = 24;

/// Output format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
pub enum Output {
    /// Table for people. It may change with any version.
    #[default]
    Table,
    /// JSON document for programs. New versions only add fields.
    Json,
    /// Comma-separated values. Only commands that write them accept it.
    #[value(skip)]
    Csv,
}

impl Output {
    /// Prints the value in this format.
    pub fn show(self, value: &impl Serialize, text: impl FnOnce() -> String) -> Result<(), Failure> {
        match self {
            Self::Table => print(&text()),
            Self::Csv => print_verbatim(&text()),
            Self::Json => print_verbatim(&(json(value)? + "\n")),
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

/// Prints a text for people to stdout.
pub(crate) fn print(text: &str) -> Result<(), Failure> {
    print_verbatim(&wrapped(text))
}

/// Prints a text for programs to stdout.
pub fn print_verbatim(text: &str) -> Result<(), Failure> {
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
pub fn say(line: &str) {
    let _ = writeln!(io::stderr(), "{}", wrapped(&printable(line)));
}

/// Table whose columns fit their widest cell. If it is too wide, the widest cells are wrapped. If that is not enough, each row becomes a
/// block with a line for each column.
pub(crate) struct Table {
    rows: Vec<Vec<String>>,
    has_head: bool,
    indent: usize,
}

impl Table {
    /// Creates a table with headings.
    pub(crate) fn new(head: &[&str]) -> Self {
        let mut table = Self::bare();
        table.push(head);
        Self {
            has_head: true,
            ..table
        }
    }

    /// Creates a table without headings.
    pub(crate) fn bare() -> Self {
        Self {
            rows: Vec::new(),
            has_head: false,
            indent: 0,
        }
    }

    /// Indents the table.
    pub(crate) fn indented(self) -> Self {
        Self { indent: 2, ..self }
    }

    /// Inserts a column before the others.
    pub(crate) fn with_first_column(mut self, head: &str, cells: Vec<String>) -> Self {
        for (row, cell) in self.rows.iter_mut().zip([head.to_owned()].into_iter().chain(cells)) {
            row.insert(0, printable(&cell));
        }
        self
    }

    /// Appends a row.
    pub(crate) fn push<T: AsRef<str>>(&mut self, cells: &[T]) {
        self.rows
            .push(cells.iter().map(|cell| printable(cell.as_ref())).collect());
    }

    /// Returns the widths of the columns, and whether they fit into a line.
    fn widths(&self) -> (Vec<usize>, bool) {
        let length = |text: &str| text.chars().count();
        // Width and minimum width of each column.
        let mut columns = vec![(0, 0); self.rows.iter().map(Vec::len).max().unwrap_or(0)];
        for row in &self.rows {
            for ((width, min), cell) in columns.iter_mut().zip(row) {
                let longest_word = cell.split(' ').map(length).max().filter(|_| self.has_head);
                *width = length(cell).max(*width);
                *min = longest_word.unwrap_or(0).max(*min).max(COLUMN_MIN);
            }
        }
        let total: usize = columns.iter().map(|(width, _)| width + GAP).sum();
        let fits = (WIDTH + GAP..self.indent + total).all(|_| {
            let widest = columns.iter_mut().filter(|(width, min)| width > min).max();
            widest.map(|(width, _)| *width -= 1).is_some()
        });
        (columns.into_iter().map(|(width, _)| width).collect(), fits)
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (widths, fits) = self.widths();
        if let (false, true, [head, rows @ ..]) = (fits, self.has_head, &self.rows[..]) {
            for (at, row) in rows.iter().enumerate() {
                let rows = head
                    .iter()
                    .zip(row)
                    .map(|(name, cell)| vec![name.clone(), cell.clone()]);
                let block = Self {
                    rows: rows.collect(),
                    has_head: false,
                    ..*self
                };
                write!(f, "{}{block}", if at == 0 { "" } else { "\n" })?;
            }
            return Ok(());
        }
        for row in &self.rows {
            let cells = Vec::from_iter(row.iter().zip(&widths).map(|(cell, width)| split(cell, *width)));
            for at in 0..cells.iter().map(Vec::len).max().unwrap_or(1) {
                let mut line = " ".repeat(self.indent);
                for (parts, width) in cells.iter().zip(&widths) {
                    let part = parts.get(at).map_or("", String::as_str);
                    // Not `{part:width$}`, which panics above 65,535.
                    line += &(part.to_owned() + &" ".repeat(width.saturating_sub(part.chars().count()) + GAP));
                }
                writeln!(f, "{}", line.trim_end())?;
            }
        }
        Ok(())
    }
}

/// Shortens a time of the API to whole seconds.
pub(crate) fn time(text: &str) -> String {
    text.split_once('.')
        .map_or(text.to_owned(), |(seconds, _)| format!("{seconds}Z"))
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
    fn columns_fit_their_widest_cell_and_the_widest_column_is_wrapped() {
        let [first, second] = ["x".repeat(90), "y".repeat(10)];
        let mut table = Table::new(&["NAME", "WHY", "STATE"]);
        table.push(&["é", "", "ACTIVE"]);
        table.push(&["shop-with-a-name", &format!("{first} {second}"), "-"]);
        let lines = [
            ["NAME", "WHY", "STATE"],
            ["é", "", "ACTIVE"],
            ["shop-with-a-name", &first, "-"],
            ["", &second, ""],
        ];
        let lines =
            lines.map(|[name, why, state]| format!("{name:16}  {why:94}  {state}").trim_end().to_owned() + "\n");
        assert_eq!(table.to_string(), lines.concat());
    }

    #[test]
    fn a_table_whose_words_do_not_fit_has_a_block_for_each_row() {
        let long = "x".repeat(100_000);
        let mut table = Table::new(&["NAME", "STATE"]);
        table.push(&["shop", "ACTIVE"]);
        table.push(&[&long, "-"]);
        assert!(table.to_string() == format!("NAME   shop\nSTATE  ACTIVE\n\nNAME   {long}\nSTATE  -\n"));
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
