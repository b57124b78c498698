//! Patterns for sets of folders: `api/types`, `ops/*`, `log-quorum/{log, protocol}`, `everything`, and lists of these.

use std::fmt;

use anyhow::{Result, bail};

use super::Folder;

/// Set of folders on the map.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Pattern {
    /// `everything`
    Everything,
    /// `plane/*` or `plane/group/*`: all folders below, at any depth.
    Below(String),
    /// `plane/package` or `plane/group/package`
    One(Folder),
}

impl Pattern {
    pub(crate) fn covers(&self, folder: &Folder) -> bool {
        match self {
            Pattern::Everything => true,
            Pattern::Below(parent) => {
                let rest = folder.as_str().strip_prefix(parent);
                rest.is_some_and(|rest| rest.starts_with('/'))
            }
            Pattern::One(one) => one == folder,
        }
    }
}

impl fmt::Display for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Pattern::Everything => f.write_str("everything"),
            Pattern::Below(parent) => write!(f, "{parent}/*"),
            Pattern::One(folder) => folder.fmt(f),
        }
    }
}

/// Parses a comma-separated list of patterns.
pub(super) fn patterns(list: &str) -> Result<Vec<Pattern>> {
    let mut patterns = Vec::new();
    for item in items(list) {
        match item.split_once('{') {
            None => patterns.push(pattern(item)?),
            Some((plane, names)) => {
                let Some(names) = names.strip_suffix('}') else {
                    bail!("`{item}` has no closing brace")
                };
                for name in names.split(',') {
                    patterns.push(pattern(&format!("{plane}{}", name.trim()))?);
                }
            }
        }
    }
    Ok(patterns)
}

/// Splits a list at the commas outside of braces.
fn items(list: &str) -> Vec<&str> {
    let mut depth = 0;
    let outside = |letter: char| {
        match letter {
            '{' => depth += 1,
            '}' => depth -= 1,
            _ => {}
        }
        letter == ',' && depth == 0
    };
    list.split(outside).map(str::trim).collect()
}

fn pattern(word: &str) -> Result<Pattern> {
    let named = |name: &str| {
        !name.is_empty()
            && name
                .chars()
                .all(|letter| letter.is_ascii_alphanumeric() || letter == '-')
    };
    match word.rsplit_once('/') {
        None if word == "everything" => Ok(Pattern::Everything),
        Some((parent, "*")) if parent.split('/').all(named) => Ok(Pattern::Below(parent.to_owned())),
        Some(_) if word.split('/').all(named) => Ok(Pattern::One(Folder::new(word))),
        _ => bail!("`{word}` must be `plane/package`, `plane/*`, `plane/{{a, b}}` or `everything`"),
    }
}
