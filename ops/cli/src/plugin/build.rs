//! `tenure plugin build`: compiles a project to a module, and checks its manifest and its imports.
//! A compiler that is missing is named with the command that installs it. Messages of compilers go to stderr as they are.

use std::fs;
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, anyhow};
use clap::Args;
use serde::Deserialize;
use tempfile::NamedTempFile;
use tenure_plugin_abi::Manifest;
use tenure_plugin_host::{inspect, with_joined_data};
use tenure_program::failure::{Failure, OrHint};

use super::module::{MANIFEST_FILE, completed, unfit};
use super::sdk::{Language, write_sdk};
use crate::output::{print, size};

/// File in a project to which its module is written.
pub(super) const MODULE_FILE: &str = "plugin.wasm";

const RUST_TARGET: &str = "wasm32-unknown-unknown";

/// Size of the stack in the memory of a module. The linker's default of 1 MiB would count against the tenant for each instance.
const STACK_SIZE: &str = "stack-size=131072";

const INSTALL_RUST: &str = "install Rust: curl -sSf https://sh.rustup.rs | sh -s -- --target wasm32-unknown-unknown";
const INSTALL_RUST_TARGET: &str = "run: rustup target add wasm32-unknown-unknown\n\
    With Rust from conda-forge, install rust-std-wasm32-unknown-unknown; from Debian, libstd-rust-dev-wasm32";
const INSTALL_CLANG: &str = "run: apt install clang lld";
const INSTALL_GO: &str = "install Go 1.24 or newer: apt install golang-go, or from https://go.dev/dl";
const WRITE: &str = "check the disk and the permissions of the folder";

#[derive(Args)]
pub struct Arguments {
    /// Folder of the project.
    #[arg(value_name = "FOLDER", default_value = ".")]
    project: PathBuf,
    /// First replace the project's copy of the SDK by that of this version of Tenure.
    #[arg(long)]
    update_sdk: bool,
}

/// Module of a project.
pub(super) struct Built {
    pub(super) module: Vec<u8>,
    pub(super) manifest: Manifest,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let project = &arguments.project;
    if arguments.update_sdk {
        write_sdk(project, language_of(project)?)?;
    }
    let Built { module, mut manifest } = build(project)?;
    manifest.commands.sort_by(|one, other| one.name.cmp(&other.name));
    // Tests in other processes may read the file meanwhile.
    let path = project.join(MODULE_FILE);
    let mut file = NamedTempFile::new_in(project).or_hint(WRITE)?;
    let written = file.write_all(&module).and_then(|()| Ok(file.persist(&path)?));
    written
        .with_context(|| format!("could not write {}", path.display()))
        .or_hint(WRITE)?;
    let (name, version, size) = (&manifest.name, &manifest.version, size::text(module.len() as u64));
    let mut text = format!("built {name}@{version}: {}, {size}\n", path.display());
    for command in &manifest.commands {
        text += &format!(
            "  {}\n",
            Some(&command.summary)
                .filter(|summary| !summary.is_empty())
                .unwrap_or(&command.name)
        );
    }
    print(&text)
}

/// Builds a project.
pub(super) fn build(project: &Path) -> Result<Built, Failure> {
    let module = match language_of(project)? {
        Language::Rust => build_rust(project)?,
        Language::C => build_c(project)?,
        Language::Go => with_joined_data(&build_go(project)?).map_err(unfit)?,
    };
    let module = completed(module, &project.join(MANIFEST_FILE))?;
    let manifest = inspect(&module).map_err(unfit)?;
    Ok(Built { module, manifest })
}

pub(super) fn language_of(project: &Path) -> Result<Language, Failure> {
    if project.join("Cargo.toml").exists() {
        Ok(Language::Rust)
    } else if project.join("go.mod").exists() {
        Ok(Language::Go)
    } else if !c_files(project).is_empty() {
        Ok(Language::C)
    } else {
        let error = anyhow!(
            "{} is no project: it has no Cargo.toml, go.mod or .c file",
            project.display()
        );
        Err(Failure::usage(
            error,
            "name the folder of a plugin, or create one: tenure plugin new NAME",
        ))
    }
}

/// Message of cargo about a target that it has compiled.
#[derive(Deserialize)]
struct Artifact {
    filenames: Vec<PathBuf>,
}

fn build_rust(project: &Path) -> Result<Vec<u8>, Failure> {
    let libraries = output(
        tool("rustc", project).args(["--print=target-libdir", "--target", RUST_TARGET]),
        INSTALL_RUST,
    )?;
    if !Path::new(libraries.trim()).exists() {
        return Err(Failure::new(
            anyhow!("Rust has no target {RUST_TARGET} on this machine"),
            INSTALL_RUST_TARGET,
        ));
    }
    let mut cargo = tool("cargo", project);
    cargo.args([
        "rustc",
        "--release",
        "--lib",
        "--crate-type=cdylib",
        "--target",
        RUST_TARGET,
    ]);
    cargo.args([
        "--message-format=json-render-diagnostics",
        "--",
        &format!("-Clink-arg=-z{STACK_SIZE}"),
    ]);
    let messages = output(&mut cargo, INSTALL_RUST)?;
    let artifacts = messages
        .lines()
        .filter_map(|line| serde_json::from_str::<Artifact>(line).ok());
    let module = artifacts
        .flat_map(|artifact| artifact.filenames)
        .rfind(|file| file.extension().is_some_and(|end| end == "wasm"));
    read(
        &module
            .context("cargo has built no module")
            .or_hint("the project needs a library, src/lib.rs")?,
    )
}

fn build_c(project: &Path) -> Result<Vec<u8>, Failure> {
    let linker = output(
        tool("clang", project).args(["--target=wasm32", "-print-prog-name=wasm-ld"]),
        INSTALL_CLANG,
    )?;
    output(tool(linker.trim(), project).arg("--version"), INSTALL_CLANG)?;
    let mut clang = tool("clang", project);
    clang.args([
        "--target=wasm32",
        "-std=c11",
        "-Wall",
        "-Wextra",
        "-O2",
        "-nostdlib",
        "-fno-builtin",
        "-mbulk-memory",
    ]);
    // With the stack first, an overflow traps and overwrites no data.
    clang.arg(format!("-Wl,--no-entry,--strip-all,--stack-first,-z,{STACK_SIZE}"));
    compile(&mut clang, &c_files(project), INSTALL_CLANG)
}

fn build_go(project: &Path) -> Result<Vec<u8>, Failure> {
    let mut go = tool("go", project);
    go.args([
        "build",
        "-buildmode=c-shared",
        "-trimpath",
        "-buildvcs=false",
        "-ldflags=-s -w",
    ]);
    compile(
        go.env("GOOS", "wasip1").env("GOARCH", "wasm"),
        &[".".into()],
        INSTALL_GO,
    )
}

/// Runs a compiler that writes to the file after `-o`, and returns that.
fn compile(compiler: &mut Command, sources: &[PathBuf], install: &str) -> Result<Vec<u8>, Failure> {
    let folder = tempfile::tempdir().or_hint("check the disk and the variable TMPDIR")?;
    let module = folder.path().join(MODULE_FILE);
    output(compiler.arg("-o").arg(&module).args(sources), install)?;
    read(&module)
}

/// Returns the sources in C, relative to the project and in a fixed order.
fn c_files(project: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(project).into_iter().flatten().flatten();
    let files = entries.map(|entry| Path::new(".").join(entry.file_name()));
    let mut files = Vec::from_iter(files.filter(|file| file.extension().is_some_and(|end| end == "c")));
    files.sort();
    files
}

fn tool(program: &str, project: &Path) -> Command {
    let mut command = Command::new(program);
    command
        .current_dir(project)
        .stdin(Stdio::null())
        .stderr(Stdio::inherit());
    command
}

/// Runs a tool, and returns its stdout. `install`: the hint if it is missing.
fn output(command: &mut Command, install: &str) -> Result<String, Failure> {
    let program = command.get_program().display().to_string();
    let output = command
        .output()
        .map_err(|error| match error.kind() == ErrorKind::NotFound {
            true => Failure::new(anyhow!("{program} is not installed, or not on the PATH"), install),
            false => Failure::new(anyhow!(error).context(format!("could not run {program}")), install),
        })?;
    if !output.status.success() {
        return Err(Failure::new(anyhow!("{program} has failed"), "its messages are above"));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

fn read(module: &Path) -> Result<Vec<u8>, Failure> {
    let read = fs::read(module).with_context(|| format!("could not read {}", module.display()));
    read.or_hint("build the project again")
}
