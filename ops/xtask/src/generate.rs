//! `cargo xtask gen`: generates Rust code from the `.proto` files, and two references of the book. Messages and services go to separate files.
//! The code depends only on the `.proto` files, is formatted as by `cargo fmt`, and needs only a Rust toolchain, no
//! protoc. It is committed, so that builds don't need to generate it and reviews show its changes. The check
//! `generated` verifies that the tree is current.

mod configuration;
mod rest;

use std::process::Command;

use anyhow::{Context, Result, anyhow, bail};
use prost_build::{Config, Module};
use tonic_prost_build::FileDescriptorSet;

use crate::command;
use crate::repo::Repo;

/// Folder of the `.proto` files, with subfolders named after their packages.
const PROTO: &str = "api/wire/proto/";
/// Start of the line after which a page is generated. The text before it is written by hand.
const MARKER: &str = "<!-- The rest is generated";
/// Messages between log nodes and their clients.
const LOG: Package = Package {
    name: "tenure.log.v1",
    messages: "::tenure_wire::log_v1",
};
/// Messages between the control plane, data nodes and snapshotters.
const CONTROL: Package = Package {
    name: "tenure.control.v1",
    messages: "::tenure_wire::control_v1",
};

/// Package of `.proto` files.
#[derive(Debug, Clone, Copy)]
struct Package {
    /// Name in the `.proto` files.
    name: &'static str,
    /// Rust module with the messages.
    messages: &'static str,
}

/// Generated sides of a service.
#[derive(Debug, Clone, Copy)]
struct Halves {
    client: bool,
    server: bool,
}

/// Generated file with its expected content.
#[derive(Debug)]
pub(crate) struct Generated {
    /// Path relative to the root.
    pub(crate) path: &'static str,
    pub(crate) text: String,
}

/// Writes the files that differ.
pub(crate) fn run(repo: &Repo) -> Result<()> {
    for file in all(repo)? {
        let is_current = repo.read(file.path).is_ok_and(|text| text == file.text);
        if !is_current {
            repo.write(file.path, &file.text)?;
        }
        println!("{} {}", if is_current { "unchanged:" } else { "written:" }, file.path);
    }
    Ok(())
}

/// Generates all files in memory.
pub(crate) fn all(repo: &Repo) -> Result<Vec<Generated>> {
    let openapi = serde_json::from_str(&repo.read("api/admin/openapi.json")?)?;
    let mut files = code(repo)?;
    for (path, rest) in [
        ("ops/docs/reference/configuration.md", configuration::keys(repo)?),
        ("ops/docs/reference/rest.md", rest::requests(&openapi)),
        ("ops/docs/reference/rest-types.md", rest::types(&openapi)),
    ] {
        let page = repo.read(path)?;
        let split = page
            .split_once(MARKER)
            .and_then(|(head, marker)| Some((head, marker.lines().next()?)));
        let (head, marker) = split.with_context(|| format!("{path} has no line that begins with {MARKER}"))?;
        let text = format!("{head}{MARKER}{marker}\n{rest}");
        files.push(Generated { path, text });
    }
    Ok(files)
}

/// Returns the compiled `.proto` files.
pub(crate) fn descriptors(repo: &Repo) -> Result<FileDescriptorSet> {
    Ok(Protos::load(repo)?.compiled)
}

fn code(repo: &Repo) -> Result<Vec<Generated>> {
    const BOTH: Halves = Halves {
        client: true,
        server: true,
    };
    let client = Halves { server: false, ..BOTH };
    let server = Halves { client: false, ..BOTH };
    let protos = Protos::load(repo)?;
    let log_messages = "Messages of the log service and of its voters, as sent and stored.";
    let log_services = "Clients and server traits of the services `Log`, `Raft` and `Voters`.";
    let control_messages = "Messages between the control plane, data nodes and snapshotters, as sent and stored.";
    let nodes = "Client of the control plane's service `Nodes`.";
    let snapshotters = "Client of the control plane's service `Snapshotters`.";
    let control_services = "Server traits of the services `Nodes` and `Snapshotters`.";
    let files = [
        ("api/wire/src/log_v1.rs", protos.messages(LOG, log_messages)?),
        (
            "api/wire/src/control_v1.rs",
            protos.messages(CONTROL, control_messages)?,
        ),
        (
            "log-quorum/node/src/generated.rs",
            protos.services(LOG, &["Log", "Raft", "Voters"], log_services, BOTH)?,
        ),
        (
            "dataplane/server/src/generated.rs",
            protos.services(CONTROL, &["Nodes"], nodes, client)?,
        ),
        (
            "dataplane/snapshots/src/generated.rs",
            protos.services(CONTROL, &["Snapshotters"], snapshotters, client)?,
        ),
        (
            "controlplane/server/src/generated.rs",
            protos.services(CONTROL, &["Nodes", "Snapshotters"], control_services, server)?,
        ),
    ];
    let generated = |(path, text): (_, String)| {
        let text = formatted(repo, &text).with_context(|| format!("could not format {path}"))?;
        Ok(Generated { path, text })
    };
    files.into_iter().map(generated).collect()
}

/// Compiled `.proto` files.
struct Protos {
    /// Compiled files, each after its imports.
    compiled: FileDescriptorSet,
}

impl Protos {
    fn load(repo: &Repo) -> Result<Protos> {
        let is_proto = |path: &String| path.starts_with(PROTO) && path.ends_with(".proto");
        let paths: Vec<_> = repo.files()?.into_iter().filter(is_proto).collect();
        let on_disk = paths.iter().map(|path| repo.root().join(path));
        let compiled = protox::compile(on_disk, [repo.root().join(PROTO)])
            // The `Display` form of the error lacks the line number.
            .map_err(|error| anyhow!("could not compile the files of {PROTO}: {error:?}"))?;
        in_known_packages(&compiled)?;
        Ok(Protos { compiled })
    }

    /// Generates messages without services, because messages are also stored, and reading them needs no server.
    fn messages(&self, package: Package, description: &str) -> Result<String> {
        let mut config = Config::new();
        // Decode payloads as views of the receive buffer, without a copy.
        config.bytes(["."]);
        self.rust(package, description, &[], "missing_docs, clippy::all", config)
    }

    /// Generates services without messages, which are in `tenure-wire`.
    fn services(&self, package: Package, names: &[&str], description: &str, halves: Halves) -> Result<String> {
        let mut config = Config::new();
        config.extern_path(format!(".{}", package.name), package.messages);
        let services = tonic_prost_build::configure()
            .build_client(halves.client)
            .build_server(halves.server);
        config.service_generator(services.service_generator());
        self.rust(package, description, names, "unreachable_pub, clippy::all", config)
    }

    /// Generates the source of a file with the given services, not formatted yet.
    fn rust(
        &self,
        package: Package,
        description: &str,
        services: &[&str],
        allowed: &str,
        mut config: Config,
    ) -> Result<String> {
        let module = Module::from_protobuf_package_name(package.name);
        let files = self.compiled.file.iter().filter(|file| file.package() == package.name);
        let files: Vec<_> = files.collect();
        let sources: String = files
            .iter()
            .map(|file| format!("//! - `{PROTO}{}`\n", file.name()))
            .collect();
        let files = files.into_iter().map(|file| {
            let mut file = file.clone();
            file.service.retain(|service| services.contains(&service.name()));
            (module.clone(), file)
        });
        let code = config.generate(files.collect())?.remove(&module).unwrap_or_default();
        Ok(format!(
            "//! {description}\n\
             //! Generated by `cargo xtask gen`. Do not edit this file; edit its sources instead:\n\
             //!\n\
             {sources}\n\
             #![allow({allowed})]\n\n\
             {code}"
        ))
    }
}

/// Refuses files of other packages, for which no code would be generated.
fn in_known_packages(compiled: &FileDescriptorSet) -> Result<()> {
    let known = [LOG.name, CONTROL.name];
    match compiled.file.iter().find(|file| !known.contains(&file.package())) {
        None => Ok(()),
        Some(unknown) => bail!(
            "{PROTO}{} is in the package `{}`, but code is generated only for {}\n\
             hint: move it to one of them, or add its package to ops/xtask/src/generate.rs",
            unknown.name(),
            unknown.package(),
            known.join(" and ")
        ),
    }
}

/// Formats source code as `cargo fmt` does.
fn formatted(repo: &Repo, source: &str) -> Result<String> {
    let mut rustfmt = Command::new(std::env::var_os("RUSTFMT").unwrap_or_else(|| "rustfmt".into()));
    rustfmt.args(["--edition", "2024", "--config-path"]).arg(repo.root());
    command::filter(rustfmt, source)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the generated files: messages of the log and of the control plane, then services of the log, for data
    /// nodes, for snapshotters and for the control plane.
    fn generated() -> [String; 6] {
        let all = code(&Repo::open().unwrap()).unwrap();
        let texts: Vec<_> = all.into_iter().map(|file| file.text).collect();
        texts.try_into().unwrap()
    }

    #[test]
    fn the_output_is_deterministic() {
        assert_eq!(generated(), generated());
    }

    #[test]
    fn messages_and_services_are_in_separate_files() {
        let [log, control, services, client, snapshotter, server] = generated();

        assert!(log.contains("pub struct Append {") && !log.contains("tonic"));
        assert!(control.contains("pub struct Desired {") && !control.contains("tonic"));
        assert!(services.contains("pub trait Log:") && !services.contains("prost::Message"));
        assert!(client.contains("pub mod nodes_client") && !client.contains("pub trait Nodes"));
        assert!(snapshotter.contains("pub mod snapshotters_client") && !snapshotter.contains("nodes_client"));
        assert!(server.contains("pub trait Nodes:") && server.contains("pub trait Snapshotters:"));
        assert!(!server.contains("_client"));
    }

    #[test]
    fn a_generated_file_names_its_sources() {
        for text in generated() {
            assert!(text.starts_with("//! "), "{text}");
            assert!(text.contains("\n//! Generated by `cargo xtask gen`."), "{text}");
            let log = text.contains("\n//! - `api/wire/proto/tenure/log/v1/call.proto`\n");
            let control = text.contains("\n//! - `api/wire/proto/tenure/control/v1/session.proto`\n");
            assert!(log != control, "{text}");
        }
    }

    #[test]
    fn a_file_of_another_package_is_refused() {
        let mut compiled = Protos::load(&Repo::open().unwrap()).unwrap().compiled;
        compiled.file[1].package = Some("tenure.log.v2".to_owned());

        let refusal = in_known_packages(&compiled).unwrap_err().to_string();

        assert!(
            refusal.contains(".proto is in the package `tenure.log.v2`"),
            "{refusal}"
        );
        assert!(refusal.contains("\nhint: "), "{refusal}");
    }
}
