//! Reading of TOML files that people write.
//! An unknown key or value is an error, which names the line and the most similar known one. The type of each file
//! defines its keys.

mod variables;

use std::fs;
use std::path::Path;

use anyhow::{Context, anyhow};
use serde::de::DeserializeOwned;
use strsim::levenshtein;

pub use self::variables::read_with_variables;
use crate::failure::{Failure, OrHint};

/// Reads a file. `default_hint` is the hint for errors that have no better one.
pub fn read<T: DeserializeOwned>(path: &Path, default_hint: &str) -> Result<T, Failure> {
    parse(&text_of(path, default_hint)?, path, default_hint)
}

/// Parses a text that was read from `path`.
pub fn parse<T: DeserializeOwned>(text: &str, path: &Path, default_hint: &str) -> Result<T, Failure> {
    toml::from_str(text).map_err(|error| invalid(&error, &place(&error, text, path), default_hint))
}

fn text_of(path: &Path, hint: &str) -> Result<String, Failure> {
    fs::read_to_string(path)
        .with_context(|| format!("could not read {}", path.display()))
        .or_hint(hint)
}

fn invalid(error: &toml::de::Error, place: &str, default_hint: &str) -> Failure {
    let hint = hint(error.message()).unwrap_or_else(|| default_hint.to_owned());
    Failure::new(anyhow!("{place}: {}", error.message()), hint)
}

/// Returns the file and the line of an error.
fn place(error: &toml::de::Error, text: &str, path: &Path) -> String {
    let line = error.span().map(|span| format!(", line {}", line_of(text, span.start)));
    format!("{}{}", path.display(), line.unwrap_or_default())
}

fn line_of(text: &str, offset: usize) -> usize {
    text.bytes().take(offset).filter(|byte| *byte == b'\n').count() + 1
}

/// Derives a hint from an error message of serde, which has the unexpected word and then the known ones in backquotes:
/// "unknown field `lisen`, expected one of `node`, `listen`". serde provides them in no other form.
fn hint(message: &str) -> Option<String> {
    let mut names = message.split('`').skip(1).step_by(2);
    if message.starts_with("unknown field") || message.starts_with("unknown variant") {
        let found = names.next()?;
        let known: Vec<&str> = names.collect();
        return Some(match nearest(found, &known) {
            Some(nearest) => format!("did you mean {nearest}?"),
            None => format!("use one of: {}", known.join(", ")),
        });
    }
    if message.starts_with("missing field") {
        return Some(format!("add {}", names.next()?));
    }
    None
}

/// Returns the word that was probably meant: one that begins with `found`, or else the most similar one, if it is similar enough.
fn nearest<'a>(found: &str, known: &[&'a str]) -> Option<&'a str> {
    let found = &found.to_lowercase();
    let cut_short = known
        .iter()
        .find(|word| found.len() > 1 && word.starts_with(found.as_str()));
    let fewest = known.iter().min_by_key(|word| levenshtein(found, word));
    let few = fewest.filter(|word| levenshtein(found, word) <= found.len().max(word.len()) / 2);
    cut_short.or(few).copied()
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;

    use super::*;

    #[derive(Debug, Deserialize)]
    #[serde(deny_unknown_fields)]
    #[allow(dead_code, reason = "only the names matter")]
    struct Sample {
        listen: String,
        data_dir: Option<String>,
        profile: Option<Profile>,
        tls: Option<Tls>,
    }

    #[derive(Debug, Deserialize)]
    #[serde(deny_unknown_fields)]
    #[allow(dead_code, reason = "only the names matter")]
    struct Tls {
        key: String,
    }

    #[derive(Debug, Deserialize)]
    #[serde(rename_all = "lowercase")]
    enum Profile {
        Fast,
        Conservative,
    }

    #[test]
    fn an_error_names_the_line_and_what_to_try() {
        let cases = [
            (
                "listen = 'a'\ndatadir = 'b'",
                "line 2: unknown field `datadir`",
                "did you mean data_dir?",
            ),
            ("lisen = 'a'", "line 1: unknown field `lisen`", "did you mean listen?"),
            (
                "listen = 'a'\nx = 1",
                "line 2: unknown field `x`",
                "use one of: listen, data_dir, profile, tls",
            ),
            (
                "listen = 'a'\n\n[tls]\nkeys = 'b'",
                "line 4: unknown field `keys`",
                "did you mean key?",
            ),
            (
                "listen = 'a'\nprofile = 'quick'",
                "line 2: unknown variant `quick`",
                "use one of: fast, conservative",
            ),
            (
                "listen = 'a'\nprofile = 'fasst'",
                "line 2: unknown variant `fasst`",
                "did you mean fast?",
            ),
            ("data_dir = 'b'", "missing field `listen`", "add listen"),
            ("listen = 1", "line 1: invalid type", "look here"),
            ("listen =", "line 1: ", "look here"),
        ];
        for (text, problem, hint) in cases {
            let failure = parse::<Sample>(text, Path::new("a.toml"), "look here").unwrap_err();
            let message = failure.to_string();
            assert!(
                message.starts_with("error: a.toml") && message.contains(problem),
                "{message}"
            );
            assert!(message.ends_with(&format!("\nhint: {hint}\n")), "{message}");
        }
    }

    #[test]
    fn a_missing_file_is_named() {
        let message = read::<Sample>(Path::new("/no/such.toml"), "write it first")
            .unwrap_err()
            .to_string();
        assert!(
            message.starts_with("error: could not read /no/such.toml: "),
            "{message}"
        );
        assert!(message.ends_with("\nhint: write it first\n"), "{message}");
    }
}
