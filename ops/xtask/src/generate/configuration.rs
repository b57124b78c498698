//! Reference of the configuration, from the doc comments of the types that the servers parse it into.
//! Guarantees that it has every key, and that each has a description. Refuses attributes of serde whose effect it does not know.

use std::collections::BTreeMap;
use std::fmt::Write;

use anyhow::{Context, Result, bail, ensure};
use syn::{Attribute, Expr, ExprLit, GenericArgument, Item, ItemEnum, ItemStruct, Lit, PathArguments, Type};

use crate::markdown::cell;
use crate::repo::Repo;

const FOLDER: &str = "ops/wiring/src/";

/// Folder and heading of each role.
const ROLES: [(&str, &str); 4] = [
    ("control", "Control plane"),
    ("log", "Log node"),
    ("data", "Data node"),
    ("snapshot", "Snapshotter"),
];

/// Returns a section for each role.
pub(super) fn keys(repo: &Repo) -> Result<String> {
    let (files, mut page) = (repo.files()?, String::new());
    for (role, heading) in ROLES {
        // Several roles use the same names, so each sees only its own files and the shared ones.
        let is_visible =
            |name: &str| name.split_once('/').is_none_or(|(folder, _)| folder == role) && name.ends_with(".rs");
        let mut types = Types::default();
        for file in files
            .iter()
            .filter(|file| file.strip_prefix(FOLDER).is_some_and(is_visible))
        {
            types
                .add(&repo.read(file)?)
                .with_context(|| format!("could not parse {file}"))?;
        }
        let rows = types
            .rows()
            .with_context(|| format!("could not describe {FOLDER}{role}/config.rs"))?;
        write!(
            page,
            "\n## {heading}\n\n`tenure server {role}` reads `/etc/tenure/{role}.toml`.\n\n| key | type | meaning |\n|---|---|---|\n{rows}"
        )?;
    }
    Ok(page)
}

/// Types in the source files of one role, by name.
#[derive(Default)]
struct Types {
    structs: BTreeMap<String, ItemStruct>,
    enums: BTreeMap<String, ItemEnum>,
}

impl Types {
    fn add(&mut self, source: &str) -> Result<()> {
        for item in syn::parse_file(source)?.items {
            if let Item::Struct(found) = item {
                self.structs.insert(found.ident.to_string(), found);
            } else if let Item::Enum(found) = item {
                self.enums.insert(found.ident.to_string(), found);
            }
        }
        Ok(())
    }

    fn rows(&self) -> Result<String> {
        self.rows_of(self.section("Config").context("there is no Config")?, "")
    }

    /// Returns the rows of the keys of a section, and then those of the sections in it.
    fn rows_of(&self, section: &ItemStruct, prefix: &str) -> Result<String> {
        let (mut keys, mut sections) = (String::new(), String::new());
        only_known(&section.attrs, &section.ident.to_string())?;
        // Keys with `cfg` exist only in builds for tests.
        for field in section
            .fields
            .iter()
            .filter(|field| arguments(&field.attrs, "cfg").is_empty())
        {
            let key = format!("{prefix}{}", field.ident.as_ref().context("a field has no name")?);
            only_known(&field.attrs, &key)?;
            let (meaning, (name, inner)) = (doc(&field.attrs), outermost(&field.ty)?);
            ensure!(
                !meaning.is_empty() && !meaning.starts_with("Default"),
                "the doc comment of {key} does not say what it is"
            );
            if let Some(below) = self.section(&name) {
                write!(
                    sections,
                    "| **`[{key}]`** | section | {meaning} |\n{}",
                    self.rows_of(below, &format!("{key}."))?
                )?;
            } else if name == "BTreeMap" {
                writeln!(sections, "| **`[{key}]`** | section | {meaning} |")?;
            } else {
                let list = if inner.is_some() { "list of " } else { "" };
                writeln!(
                    keys,
                    "| `{key}` | {list}{} | {meaning} |",
                    self.kind(&inner.unwrap_or(name))
                )?;
            }
        }
        Ok(keys + &sections)
    }

    /// Returns the struct that serde parses for a type, if that is a section.
    fn section(&self, name: &str) -> Option<&ItemStruct> {
        let found = self.structs.get(name)?;
        match arguments(&found.attrs, "serde").split_once("try_from = \"") {
            Some((_, source)) => self.section(source.split('"').next()?),
            None => Some(found).filter(|found| found.fields.iter().all(|field| field.ident.is_some())),
        }
    }

    /// Describes the type of a single value.
    fn kind(&self, name: &str) -> String {
        if let Some(ItemEnum { variants, .. }) = self.enums.get(name) {
            return Vec::from_iter(
                variants
                    .iter()
                    .map(|variant| format!("`{}`", variant.ident).to_lowercase()),
            )
            .join(" or ");
        }
        let kind = match name {
            "bool" => "boolean",
            "PathBuf" => "path",
            "SocketAddr" => "IP:port",
            "IpAddr" => "IP",
            "Address" => "host:port",
            _ if name.starts_with("NonZero") || name.starts_with('u') => "number",
            _ => "text",
        };
        kind.to_owned()
    }
}

/// Returns the name of a type without `Option`, and that of its first argument.
fn outermost(of: &Type) -> Result<(String, Option<String>)> {
    let Type::Path(path) = of else {
        bail!("the type of a key has no name");
    };
    let last = path.path.segments.last().context("the type of a key has no name")?;
    if let PathArguments::AngleBracketed(generic) = &last.arguments
        && let Some(GenericArgument::Type(inner)) = generic.args.first()
    {
        let inner = outermost(inner)?;
        return Ok(if last.ident == "Option" {
            inner
        } else {
            (last.ident.to_string(), Some(inner.0))
        });
    }
    Ok((last.ident.to_string(), None))
}

/// Refuses attributes of serde that may change which keys exist.
fn only_known(attributes: &[Attribute], owner: &str) -> Result<()> {
    for argument in arguments(attributes, "serde").split(',').map(str::trim) {
        let is_known = ["", "default", "deny_unknown_fields"].contains(&argument) || argument.starts_with("default =");
        ensure!(is_known, "{owner} has the attribute serde({argument})");
    }
    Ok(())
}

/// Returns the arguments of all attributes with a name.
fn arguments(attributes: &[Attribute], name: &str) -> String {
    let lists = attributes
        .iter()
        .filter_map(|attribute| attribute.meta.require_list().ok());
    lists
        .filter(|list| list.path.is_ident(name))
        .map(|list| format!("{},", list.tokens))
        .collect()
}

/// Returns the doc comment as one line. All keys are from the first version, so that is left out.
fn doc(attributes: &[Attribute]) -> String {
    let mut text = String::new();
    for pair in attributes
        .iter()
        .filter_map(|attribute| attribute.meta.require_name_value().ok())
    {
        if let (
            true,
            Expr::Lit(ExprLit {
                lit: Lit::Str(line), ..
            }),
        ) = (pair.path.is_ident("doc"), &pair.value)
        {
            text += &line.value();
        }
    }
    cell(&text).replace(" Since 0.1.", "")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rows(fields: &str) -> Result<String> {
        let others = "#[serde(try_from = \"Text\")] struct Checked { other: u8 } struct Text { /** Ports. */ ports: Option<Vec<u16>> }";
        let mut types = Types::default();
        types.add(&format!(
            "struct Config {{ {fields} }} {others} enum Speed {{ Fast, Slow }}"
        ))?;
        types.rows()
    }

    #[test]
    fn keys_come_before_sections_and_have_their_whole_path() {
        let fields = "/** Section. */ control: Option<Checked>, /** Speed. Since 0.1. */ speed: Speed, #[cfg(debug_assertions)] hidden: u8";
        let expected = "| `speed` | `fast` or `slow` | Speed. |\n| **`[control]`** | section | Section. |\n| `control.ports` | list of number | Ports. |\n";

        assert_eq!(rows(fields).unwrap(), expected);
    }

    #[test]
    fn a_key_that_cannot_be_described_is_refused() {
        for field in [
            "key: u8",
            "/** Default 1. */ key: u8",
            "/** Key. */ #[serde(default, rename = \"other\")] key: u8",
        ] {
            assert!(rows(field).is_err(), "{field}");
        }
    }
}
