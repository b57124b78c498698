//! Rules from `ARCHITECTURE.md`: the map, the allowed edges, the pure packages and the libraries with a single user.
//! Invalid rows and folders that are not on the map are errors that name the line. `checks` compares the rules with the
//! tree. This module reads no files; it gets the text as an argument.

mod block;
mod notation;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;

use anyhow::{Context, Result, bail};

use crate::repo::Repo;
use block::Row;
pub(crate) use notation::Pattern;

/// File that contains the rules.
pub(crate) const FILE: &str = "ARCHITECTURE.md";
/// Headings whose first `text` block is parsed.
pub(crate) const MAP: &str = "The map";
pub(crate) const EDGES: &str = "Allowed edges";
pub(crate) const PURE: &str = "Pure packages";
pub(crate) const DOORS: &str = "One door";

/// Rules about the structure of the tree.
#[derive(Debug)]
pub(crate) struct Architecture {
    pub(crate) map: BTreeMap<Folder, State>,
    pub(crate) edges: Edges,
    pub(crate) purity: Purity,
    pub(crate) doors: Vec<Door>,
}

/// Path of a folder on the map, relative to the root, such as `api/types`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Folder(String);

/// State of a folder on the map.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum State {
    /// The folder is in the tree and has content.
    Built,
    /// The folder is reserved and empty.
    Planned,
}

/// Allowed dependencies between packages.
#[derive(Debug, Default)]
pub(crate) struct Edges {
    /// Rows without a prefix, for all types of dependencies.
    always: Vec<Edge>,
    /// Rows that start with `tests:`, for dev-dependencies only.
    in_tests: Vec<Edge>,
    /// Rows that start with `nothing`: folders that no code outside of them may depend on, regardless of other rows. Tests may.
    closed: Vec<Pattern>,
}

/// Allowed dependency `from → to`.
#[derive(Debug, PartialEq, Eq)]
struct Edge {
    from: Pattern,
    to: Pattern,
}

/// Restrictions of pure packages.
#[derive(Debug, Default)]
pub(crate) struct Purity {
    packages: Vec<Pattern>,
    /// Folders among `packages` that are not pure.
    exceptions: Vec<Pattern>,
    /// Crates that must not be among the direct or transitive dependencies of a pure package.
    pub(crate) never_see: Vec<String>,
    /// Paths of `std` and macros (`env!`) that the source must not contain.
    pub(crate) never_name: Vec<String>,
    /// External crates that may be direct dependencies.
    pub(crate) may_use: Vec<String>,
}

/// Library that only certain packages may depend on.
#[derive(Debug)]
pub(crate) struct Door {
    pub(crate) library: String,
    pub(crate) at: Vec<Pattern>,
}

impl Architecture {
    pub(crate) fn load(repo: &Repo) -> Result<Architecture> {
        Architecture::parse(&repo.read(FILE)?)
    }

    pub(crate) fn parse(markdown: &str) -> Result<Architecture> {
        let map = map(&block::under(markdown, MAP)?)?;
        Ok(Architecture {
            edges: edges(&block::under(markdown, EDGES)?, &map)?,
            purity: purity(&block::under(markdown, PURE)?, &map)?,
            doors: doors(&block::under(markdown, DOORS)?, &map)?,
            map,
        })
    }
}

impl Folder {
    pub(crate) fn new(path: &str) -> Folder {
        Folder(path.to_owned())
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Folder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl Edges {
    /// Whether the code of `from` may depend on `to`.
    pub(crate) fn allow(&self, from: &Folder, to: &Folder) -> bool {
        !self.is_closed(from, to) && self.always.iter().any(|edge| edge.covers(from, to))
    }

    /// Whether a `tests:` row lets the tests of `from` depend on `to`.
    pub(crate) fn allow_in_tests(&self, from: &Folder, to: &Folder) -> bool {
        self.in_tests.iter().any(|edge| edge.covers(from, to))
    }

    /// Whether `to` is closed to the code of packages outside of it, and `from` is one of them.
    pub(crate) fn is_closed(&self, from: &Folder, to: &Folder) -> bool {
        self.closed
            .iter()
            .any(|closed| closed.covers(to) && !closed.covers(from))
    }
}

impl Edge {
    fn covers(&self, from: &Folder, to: &Folder) -> bool {
        self.from.covers(from) && self.to.covers(to)
    }
}

impl Purity {
    pub(crate) fn covers(&self, folder: &Folder) -> bool {
        let covers = |pattern: &Pattern| pattern.covers(folder);
        self.packages.iter().any(covers) && !self.exceptions.iter().any(covers)
    }
}

/// Parses the map. Rows have the form `folder  state  description`.
fn map(rows: &[Row]) -> Result<BTreeMap<Folder, State>> {
    let mut map = BTreeMap::new();
    for row in rows {
        let mut words = row.text.split_whitespace();
        let (folder, state) = (words.next().unwrap_or_default(), words.next().unwrap_or_default());
        let state = match state {
            "built" => State::Built,
            "planned" => State::Planned,
            other => bail!(
                "{FILE}:{}: the state of {folder} is `{other}`, but must be `built` or `planned`",
                row.line
            ),
        };
        if words.next().is_none() {
            bail!("{FILE}:{}: {folder} has no description", row.line);
        }
        if map.insert(Folder::new(folder), state).is_some() {
            bail!("{FILE}:{}: {folder} occurs twice on the map", row.line);
        }
    }
    Ok(map)
}

/// Parses the allowed edges. Rows have the form `a → b, c`, `a → b → c`, `tests: a → b` or `nothing → a`.
fn edges(rows: &[Row], map: &BTreeMap<Folder, State>) -> Result<Edges> {
    let mut edges = Edges::default();
    for row in rows {
        let (in_tests, text) = match row.text.strip_prefix("tests:") {
            Some(rest) => (true, rest),
            None => (false, row.text.as_str()),
        };
        let Some((first, rest)) = text.split_once('→') else {
            bail!("{FILE}:{}: `{}` has no `→`", row.line, row.text);
        };
        if first.trim() == "nothing" {
            edges.closed.extend(patterns(rest, row, map)?);
            continue;
        }
        let stages = text
            .split('→')
            .map(|stage| patterns(stage, row, map))
            .collect::<Result<Vec<_>>>()?;
        let into = if in_tests {
            &mut edges.in_tests
        } else {
            &mut edges.always
        };
        for (at, from) in stages.iter().enumerate() {
            for to in stages.iter().skip(at + 1).flatten() {
                into.extend(from.iter().map(|from| Edge {
                    from: from.clone(),
                    to: to.clone(),
                }));
            }
        }
    }
    Ok(edges)
}

/// Parses the restrictions of pure packages. Rows have the form `packages: …`, `except: …`, `may use: …`,
/// `never see: …` or `never name: …`. Rows with the same key are combined.
fn purity(rows: &[Row], map: &BTreeMap<Folder, State>) -> Result<Purity> {
    let mut purity = Purity::default();
    for row in rows {
        match row.text.split_once(':') {
            Some(("packages", list)) => purity.packages.extend(patterns(list, row, map)?),
            Some(("except", list)) => purity.exceptions.extend(patterns(list, row, map)?),
            Some(("may use", list)) => purity.may_use.extend(words(list)),
            Some(("never see", list)) => purity.never_see.extend(words(list)),
            Some(("never name", list)) => purity.never_name.extend(words(list)),
            _ => bail!(
                "{FILE}:{}: `{}` does not start with one of `packages:`, `except:`, `may use:`, `never see:`, `never name:`",
                row.line,
                row.text
            ),
        }
    }
    Ok(purity)
}

/// Parses the libraries with a single user. Rows have the form `library → a, b`.
fn doors(rows: &[Row], map: &BTreeMap<Folder, State>) -> Result<Vec<Door>> {
    let door = |row: &Row| {
        let (library, at) = row
            .text
            .split_once('→')
            .with_context(|| format!("{FILE}:{}: `{}` has no `→`", row.line, row.text))?;
        Ok(Door {
            library: library.trim().to_owned(),
            at: patterns(at, row, map)?,
        })
    };
    rows.iter().map(door).collect()
}

/// Parses a list of patterns. Each pattern must match a folder on the map, which detects typos.
fn patterns(list: &str, row: &Row, map: &BTreeMap<Folder, State>) -> Result<Vec<Pattern>> {
    let patterns = notation::patterns(list).with_context(|| format!("{FILE}:{}", row.line))?;
    for pattern in &patterns {
        if !map.keys().any(|folder| pattern.covers(folder)) {
            bail!("{FILE}:{}: `{pattern}` matches no folder on the map", row.line);
        }
    }
    Ok(patterns)
}

fn words(list: &str) -> impl Iterator<Item = String> {
    list.split(',')
        .map(|word| word.trim().to_owned())
        .filter(|word| !word.is_empty())
}
