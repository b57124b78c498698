//! `tenure plugin new`: creates a project with a plugin that builds. An existing folder is never changed.

use std::fs;
use std::path::Path;

use anyhow::{Context, anyhow};
use clap::{Args, ValueEnum};
use tenure_plugin_abi::NAME_BYTES_MAX;
use tenure_program::failure::{Failure, OrHint};

use super::module::MANIFEST_FILE;
use super::sdk::{File, Language, copy, write, write_sdk};
use crate::output::print;

#[derive(Args)]
pub struct Arguments {
    /// Name of the plugin and of its folder: up to 16 lowercase letters, digits and underscores. It starts with a letter.
    #[arg(value_name = "NAME")]
    name: String,
    /// Kind of the plugin.
    #[arg(long, value_enum, default_value = "command")]
    kind: Kind,
    /// Programming language.
    #[arg(long, value_enum, default_value = "rust")]
    lang: Language,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Kind {
    /// Commands.
    Command,
    /// An eviction policy.
    Evict,
}

/// Returns the files of a project, its source first. In them, `{name}` stands for the name of the plugin, and `BOARD` for its prefix.
fn files(kind: Kind, language: Language) -> Result<Vec<File>, Failure> {
    let cargo = ("Cargo.toml", include_str!("new/project.toml"));
    let manifest = (MANIFEST_FILE, include_str!("new/command.json"));
    let mut files = match (kind, language) {
        (Kind::Command, Language::Rust) => vec![copy!("src/lib.rs", "examples/board/board.rs"), cargo],
        (Kind::Evict, Language::Rust) => vec![copy!("src/lib.rs", "examples/evict/hyperbolic.rs"), cargo],
        (Kind::Command, Language::C) => vec![("plugin.c", include_str!("new/command.c")), manifest],
        (Kind::Evict, Language::C) => vec![
            copy!("plugin.c", "examples/evict/hyperbolic.c"),
            (MANIFEST_FILE, include_str!("new/evict.json")),
        ],
        (Kind::Command, Language::Go) => vec![
            ("plugin.go", include_str!("new/command.go")),
            ("go.mod", "module example.com/plugin\n\ngo 1.24\n"),
            manifest,
        ],
        (Kind::Evict, Language::Go) => {
            let error = anyhow!("the runtime of Go is too slow for the time limits of an eviction policy");
            return Err(Failure::usage(error, "use --lang rust or --lang c"));
        }
    };
    files.push((".gitignore", "/plugin.wasm\n/target\n"));
    Ok(files)
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let name = &arguments.name;
    let is_name = name.starts_with(|first: char| first.is_ascii_lowercase())
        && name.len() <= NAME_BYTES_MAX
        && name
            .bytes()
            .all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_');
    if !is_name {
        let error = anyhow!("{name:?} is not a valid plugin name");
        return Err(Failure::usage(
            error,
            "use up to 16 lowercase letters, digits and underscores, with a letter first",
        ));
    }
    let (folder, files) = (Path::new(name), files(arguments.kind, arguments.lang)?);
    fs::create_dir(folder)
        .with_context(|| format!("could not create the folder {name}"))
        .or_hint("choose another name, or run the command in another folder")?;
    for (file, text) in &files {
        let text = text
            .replace("BOARD", &name.to_ascii_uppercase())
            .replace("{name}", name);
        write(&folder.join(file), &text)?;
    }
    write_sdk(folder, arguments.lang)?;
    let try_it = match arguments.lang {
        Language::Rust => "cargo test                           # tests it on a shard of its own",
        Language::C | Language::Go => "tenure plugin run                    # runs it on a shard of its own",
    };
    print(&format!(
        "created {name}/{}. Next:\n\n  cd {name}\n  {try_it}\n  \
         tenure plugin dev CLUSTER            # runs it in a cluster, again at each save\n  \
         tenure plugin push --attach CLUSTER  # releases this version\n",
        files[0].0
    ))
}
