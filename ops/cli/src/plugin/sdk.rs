//! Sources of the SDK, which are copied into projects. So a project needs neither a checkout of Tenure nor a published package.

use std::fs;
use std::path::Path;

use anyhow::Context;
use clap::ValueEnum;
use tenure_program::failure::{Failure, OrHint};

/// Language of a project.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Language {
    /// Built by cargo.
    Rust,
    /// Built by clang.
    C,
    /// Built by go. Only for commands.
    Go,
}

/// Path of a file in a project, and its text.
pub(super) type File = (&'static str, &'static str);

/// Includes a file from the folder `plugins`.
macro_rules! copy {
    ($to:literal, $from:literal) => {
        ($to, include_str!(concat!("../../../../plugins/", $from)))
    };
}
pub(super) use copy;

const RUST: &[File] = &[
    ("tenure-sdk/Cargo.toml", include_str!("new/sdk.toml")),
    ("tenure-sdk/macros/Cargo.toml", include_str!("new/macros.toml")),
    copy!("tenure-sdk/src/arguments.rs", "sdk/src/arguments.rs"),
    copy!("tenure-sdk/src/call.rs", "sdk/src/call.rs"),
    copy!("tenure-sdk/src/evict.rs", "sdk/src/evict.rs"),
    copy!("tenure-sdk/src/evict/round.rs", "sdk/src/evict/round.rs"),
    copy!("tenure-sdk/src/host.rs", "sdk/src/host.rs"),
    copy!("tenure-sdk/src/key.rs", "sdk/src/key.rs"),
    copy!("tenure-sdk/src/lib.rs", "sdk/src/lib.rs"),
    copy!("tenure-sdk/src/reply.rs", "sdk/src/reply.rs"),
    copy!("tenure-sdk/src/testing.rs", "sdk/src/testing.rs"),
    copy!("tenure-sdk/src/value.rs", "sdk/src/value.rs"),
    copy!("tenure-sdk/macros/src/command.rs", "macros/src/command.rs"),
    copy!("tenure-sdk/macros/src/lib.rs", "macros/src/lib.rs"),
    copy!("tenure-sdk/macros/src/manifest.rs", "macros/src/manifest.rs"),
    copy!("tenure-sdk/macros/src/parameter.rs", "macros/src/parameter.rs"),
    copy!("tenure-sdk/macros/src/policy.rs", "macros/src/policy.rs"),
    copy!("tenure-sdk/macros/src/tokens.rs", "macros/src/tokens.rs"),
];
const C: &[File] = &[
    copy!("tenure.h", "sdk/c/tenure.h"),
    copy!("tenure_evict.h", "sdk/c/tenure_evict.h"),
];
const GO: &[File] = &[copy!("tenure/tenure.go", "sdk/go/tenure.go")];

/// Writes the SDK to a project, in place of an older one.
pub(super) fn write_sdk(project: &Path, language: Language) -> Result<(), Failure> {
    let files = match language {
        Language::Rust => RUST,
        Language::C => C,
        Language::Go => GO,
    };
    files
        .iter()
        .try_for_each(|(path, text)| write(&project.join(path), text))
}

/// Writes a file, and creates its folder.
pub(super) fn write(path: &Path, text: &str) -> Result<(), Failure> {
    let written = path
        .parent()
        .map_or(Ok(()), fs::create_dir_all)
        .and_then(|()| fs::write(path, text));
    let written = written.with_context(|| format!("could not write {}", path.display()));
    written.or_hint("check the disk and the permissions of the folder")
}
