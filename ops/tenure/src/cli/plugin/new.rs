//! `tenure plugin new`: creates a folder with a plugin that builds and passes its own test.
//! Existing files are never overwritten.

use std::fs;
use std::io::Write;
use std::path::Path;

use anyhow::{Context, anyhow};
use clap::{Args, ValueEnum};
use tenure_plugin_abi::NAME_BYTES_MAX;

use crate::cli::output::print;
use crate::failure::{Failure, OrHint};

#[derive(Args)]
pub(crate) struct Arguments {
    /// Name of the plugin and of its folder: up to 16 lowercase letters, digits and underscores. It starts with a letter.
    #[arg(value_name = "NAME")]
    name: String,
    /// Kind of the plugin.
    #[arg(long, value_enum)]
    kind: Kind,
    /// Programming language.
    #[arg(long, value_enum)]
    lang: Language,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Kind {
    /// An eviction policy.
    Evict,
    /// Commands.
    Command,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Language {
    /// Compiled by rustc.
    Rust,
    /// Compiled by clang.
    C,
}

/// Name and text of a project file. In both, `hello` stands for the name of the plugin, and `HELLO` for the same in upper case.
type File = (&'static str, &'static str);

macro_rules! template {
    ($name:literal) => {
        include_str!(concat!("new/", $name))
    };
}

/// Includes a file of the guest SDK, which the examples use, too.
macro_rules! sdk {
    ($name:literal) => {
        (
            $name,
            include_str!(concat!("../../../../../plugins/examples/sdk/", $name)),
        )
    };
}

/// Returns the files of a project.
const fn files(kind: Kind, lang: Language) -> [File; 5] {
    let (source, sdk, compile) = match (kind, lang) {
        (Kind::Evict, Language::Rust) => (
            ("hello.rs", template!("evict.rs")),
            sdk!("tenure_evict.rs"),
            template!("rust.mk"),
        ),
        (Kind::Evict, Language::C) => (
            ("hello.c", template!("evict.c")),
            sdk!("tenure_evict.h"),
            template!("c.mk"),
        ),
        (Kind::Command, Language::Rust) => (
            ("hello.rs", template!("command.rs")),
            sdk!("tenure.rs"),
            template!("rust.mk"),
        ),
        (Kind::Command, Language::C) => (("hello.c", template!("command.c")), sdk!("tenure.h"), template!("c.mk")),
    };
    let (manifest, test) = match kind {
        Kind::Evict => (template!("evict.json"), template!("evict.sh")),
        Kind::Command => (template!("command.json"), template!("command.sh")),
    };
    [
        source,
        sdk,
        ("hello.json", manifest),
        ("Makefile", compile),
        ("test.sh", test),
    ]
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
    let folder = Path::new(name);
    fs::create_dir(folder)
        .with_context(|| format!("could not create the folder {name}"))
        .or_hint("choose another name, or run the command in another folder")?;
    for (file, text) in files(arguments.kind, arguments.lang) {
        let path = folder.join(named(file, name));
        let written = fs::File::create_new(&path).and_then(|mut to| to.write_all(named(text, name).as_bytes()));
        written
            .with_context(|| format!("could not write {}", path.display()))
            .or_hint("check the disk and the permissions of the folder")?;
    }
    print(&format!(
        "created {name}: edit {name}/{}, then\n\n  make -C {name}          # compiles {name}.wasm\n  make -C {name} test     # runs it\n",
        named(files(arguments.kind, arguments.lang)[0].0, name)
    ))
}

fn named(text: &str, name: &str) -> String {
    text.replace("HELLO", &name.to_ascii_uppercase()).replace("hello", name)
}
