//! Environment variables that replace keys in the configuration of a server: `TENURE__CONTROL__ZONE` is `zone` under `[control]`.
//! Guarantees that a value is checked like one in the file, and that an error names its variable. The type of the key decides what a value
//! is, so `1` is a number for `workers` and a text for `zone`.

use std::env;
use std::ops::Range;
use std::path::Path;

use anyhow::anyhow;
use serde::de::{DeserializeOwned, IntoDeserializer};
use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::{invalid, place, text_of};
use crate::failure::Failure;

/// Beginning of all names. With one underscore, they would collide with those that Kubernetes sets for a Service named `tenure`.
const PREFIX: &str = "TENURE__";

/// End of the name of a variable that has the path of a file with the value.
const FROM_FILE: &str = "__FROM_FILE";

struct Variable {
    name: String,
    /// Sections, and then the key.
    keys: Vec<String>,
    value: String,
    reading: Reading,
}

/// Way in which the value of a variable is read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reading {
    Text,
    /// Texts that commas separate.
    List,
    /// Number, `true` or `false`.
    Literal,
}

/// Reads the configuration of a server from a file and the environment.
pub fn read_with_variables<T: DeserializeOwned>(path: &Path, hint: &str) -> Result<T, Failure> {
    let text = |text: std::ffi::OsString| text.to_string_lossy().into_owned();
    let environment = env::vars_os().map(|(name, value)| (text(name), text(value)));
    parse(&text_of(path, hint)?, path, environment, hint)
}

fn parse<T: DeserializeOwned>(
    text: &str,
    path: &Path,
    environment: impl Iterator<Item = (String, String)>,
    hint: &str,
) -> Result<T, Failure> {
    let variables = environment.filter_map(|(name, value)| Variable::of(name, value).transpose());
    let mut variables = variables.collect::<Result<Vec<_>, _>>()?;
    let in_file = |error| invalid(&error, &place(&error, text, path), hint);
    // Each variable has an offset behind the end of the file, at which its errors are reported.
    let first = text.len() + 1;
    // Each round but the last changes the reading of a variable, and that happens once.
    loop {
        let mut document = DeTable::parse(text).map_err(in_file)?;
        for (offset, variable) in (first..).zip(&variables) {
            variable.set(document.get_mut(), offset..offset + 1)?;
        }
        let error = match T::deserialize(document.into_deserializer()) {
            Ok(config) => return Ok(config),
            Err(error) => error,
        };
        let index = error.span().and_then(|span| span.start.checked_sub(first));
        let Some(variable) = index.and_then(|index| variables.get_mut(index)) else {
            return Err(match variables.is_empty() {
                true => in_file(error),
                false => invalid(&error, &format!("{}, with {PREFIX}…", place(&error, text, path)), hint),
            });
        };
        let message = error.message();
        if variable.reading != Reading::Text || !message.starts_with("invalid type: string") {
            return Err(invalid(&error, &variable.name, hint));
        }
        variable.reading = match message.ends_with("expected a sequence") {
            true => Reading::List,
            false => Reading::Literal,
        };
    }
}

impl Variable {
    /// Returns `None` for other variables, and for empty ones: that is what templates make of a setting that was left out.
    fn of(name: String, mut value: String) -> Result<Option<Self>, Failure> {
        let Some(mut keys) = name.strip_prefix(PREFIX).filter(|_| !value.is_empty()) else {
            return Ok(None);
        };
        if let Some(before) = keys.strip_suffix(FROM_FILE) {
            let content = text_of(value.as_ref(), &format!("check {name}"))?;
            (keys, value) = (before, content.trim().to_owned());
        }
        Ok(Some(Self {
            keys: keys.split("__").map(str::to_ascii_lowercase).collect(),
            reading: Reading::Text,
            name,
            value,
        }))
    }

    fn set<'a>(&'a self, mut table: &mut DeTable<'a>, span: Range<usize>) -> Result<(), Failure> {
        let key = |key: &'a String| Spanned::new(span.clone(), key.into());
        let spanned = |value| Spanned::new(span.clone(), value);
        let Some((last, sections)) = self.keys.split_last() else {
            return Ok(());
        };
        for section in sections {
            let entry = table.entry(key(section));
            table = match entry.or_insert(spanned(DeValue::Table(DeTable::new()))).get_mut() {
                DeValue::Table(inner) => inner,
                DeValue::String(_)
                | DeValue::Integer(_)
                | DeValue::Float(_)
                | DeValue::Boolean(_)
                | DeValue::Datetime(_)
                | DeValue::Array(_) => {
                    let error = anyhow!("{}: {section} is a key, not a section", self.name);
                    return Err(Failure::new(error, "write two underscores only after a section"));
                }
            };
        }
        let text = |text: &'a str| DeValue::String(text.into());
        let value = match self.reading {
            Reading::Text => text(&self.value),
            Reading::List => DeValue::Array(self.value.split(',').map(|item| spanned(text(item.trim()))).collect()),
            Reading::Literal => {
                let literal = DeValue::parse(&self.value).map(Spanned::into_inner).ok();
                let literal = literal.filter(|literal| literal.is_integer() || literal.is_bool());
                literal.unwrap_or_else(|| text(&self.value))
            }
        };
        table.insert(key(last), spanned(value));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;

    use super::*;

    #[derive(Debug, Default, PartialEq, Deserialize)]
    #[serde(default, deny_unknown_fields)]
    struct Sample {
        data_dir: String,
        workers: u8,
        control: Option<Control>,
    }

    #[derive(Debug, PartialEq, Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Control {
        zone: String,
        ports: Option<Vec<String>>,
        is_near: Option<bool>,
    }

    fn read(text: &str, variables: &str) -> Result<Sample, String> {
        let pairs = variables.split(' ').filter_map(|pair| pair.split_once('='));
        let pairs = pairs.map(|(name, value)| (name.to_owned(), value.to_owned()));
        parse(text, Path::new("a.toml"), pairs, "look here").map_err(|failure| failure.to_string())
    }

    #[test]
    fn the_type_of_a_key_decides_what_a_value_is() {
        let variables =
            "TENURE__WORKERS=1 TENURE__CONTROL__ZONE=1 TENURE__CONTROL__PORTS=1,2-3 TENURE__CONTROL__IS_NEAR=true";
        let expected = "workers = 1\ncontrol = { zone = '1', ports = ['1', '2-3'], is_near = true }";
        assert_eq!(read("", variables).unwrap(), read(expected, "").unwrap());
    }

    #[test]
    fn a_variable_replaces_only_its_key_unless_it_is_empty() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "b\n").unwrap();
        let text = "data_dir = 'd'\n[control]\nzone = 'a'\nports = ['1']";
        let variables = format!(
            "TENURE__CONTROL__ZONE__FROM_FILE={} TENURE__DATA_DIR= TENURE_PORT=1",
            file.path().display()
        );
        assert_eq!(
            read(text, &variables).unwrap(),
            read(&text.replace("'a'", "'b'"), "").unwrap()
        );
    }

    #[test]
    fn an_error_names_the_variable() {
        for (variable, problem, hint) in [
            (
                "TENURE__WORKER=1",
                "TENURE__WORKER: unknown field",
                "did you mean workers?",
            ),
            (
                "TENURE__CONTROL_ZONE=a",
                "TENURE__CONTROL_ZONE: unknown field",
                "did you mean control?",
            ),
            (
                "TENURE__WORKERS=many",
                "TENURE__WORKERS: invalid type: string \"many\"",
                "look here",
            ),
            ("TENURE__WORKERS=300", "TENURE__WORKERS: invalid value", "look here"),
            ("TENURE__CONTROL=a", "TENURE__CONTROL: invalid type", "look here"),
            ("TENURE__CONTROL__PORTS=1", "missing field `zone`", "add zone"),
            ("TENURE__DATA_DIR__A=1", "data_dir is a key, not a section", "write two"),
            (
                "TENURE__WORKERS__FROM_FILE=/no",
                "could not read /no",
                "check TENURE__WORKERS__FROM_FILE",
            ),
        ] {
            let message = read("data_dir = 'd'", variable).unwrap_err();
            assert!(
                message.contains(problem) && message.contains(&format!("\nhint: {hint}")),
                "{message}"
            );
        }
    }
}
