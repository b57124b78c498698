//! `tenure-kubernetes`: everything of Tenure that talks to the API of Kubernetes. A program of its own, so that `tenure` builds without it.
//! The controller turns each `TenureCluster` into a cluster, a Service and a Secret. It manages no pods, and no cluster needs it to serve.
//! The chart in `ops/deploy/chart` runs all three commands.

mod controller;
mod platform;
mod resource;
mod status;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, Result};
use clap::Parser;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::{Node, Secret};
use kube::api::{ObjectMeta, PostParams};
use kube::{Api, Client, ResourceExt};
use tracing::Level;
use tracing::{info, warn};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

/// Maximum length of the name of a zone, in bytes. Names of nodes can be longer, and labels cannot.
const ZONE_BYTES_MAX: usize = 63;

/// The parts of Tenure that talk to Kubernetes. The Helm chart runs them.
#[derive(Parser)]
#[command(version = option_env!("TENURE_VERSION").unwrap_or(env!("CARGO_PKG_VERSION")))]
enum Command {
    /// Turn each TenureCluster into a cluster, a Service and a Secret, until SIGINT or SIGTERM.
    Controller(controller::Arguments),
    /// Store the files of a folder as a Secret in the namespace of this pod. One that exists is not changed.
    StoreSecret { name: String, folder: PathBuf },
    /// Write the zone of a node of Kubernetes to a file: the value of a label, or else the name of the node.
    Zone { node: String, label: String, file: PathBuf },
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let command = Command::parse();
    let text = std::env::var("TENURE_LOG").unwrap_or_default();
    // `Targets` would read an empty part as the level `error`.
    let parts = Vec::from_iter(text.split(',').map(str::trim).filter(|part| !part.is_empty()));
    let filter = parts.join(",").parse().ok().filter(|_| !parts.is_empty());
    let default = Targets::new()
        .with_default(Level::INFO)
        .with_target("kube_runtime", Level::WARN);
    let lines = tracing_subscriber::fmt::layer().with_writer(std::io::stderr);
    tracing_subscriber::registry()
        .with(lines)
        .with(filter.unwrap_or(default))
        .init();
    match Box::pin(run(command)).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

async fn run(command: Command) -> Result<()> {
    // An error means that one is installed already.
    drop(tenure_identity::crypto_provider().install_default());
    let client = Client::try_default().await;
    let client =
        client.context("there is no Kubernetes: run this in a pod with a service account, or set KUBECONFIG")?;
    match command {
        Command::Controller(arguments) => controller::run(client, arguments).await,
        Command::StoreSecret { name, folder } => store_secret(client, name, &folder).await,
        Command::Zone { node, label, file } => write_zone(client, &node, &label, &file).await,
    }
}

async fn store_secret(client: Client, name: String, folder: &Path) -> Result<()> {
    let mut data = BTreeMap::new();
    for entry in fs::read_dir(folder).with_context(|| format!("could not read {}", folder.display()))? {
        let entry = entry?;
        data.insert(
            entry.file_name().to_string_lossy().into_owned(),
            ByteString(fs::read(entry.path())?),
        );
    }
    let secret = Secret {
        metadata: ObjectMeta {
            name: Some(name.clone()),
            ..ObjectMeta::default()
        },
        data: Some(data),
        ..Secret::default()
    };
    match Api::default_namespaced(client)
        .create(&PostParams::default(), &secret)
        .await
    {
        Ok(_) => info!(name, "created the Secret"),
        Err(kube::Error::Api(status)) if status.is_already_exists() => info!(name, "kept the Secret that exists"),
        Err(error) => return Err(error).with_context(|| format!("could not create the Secret {name}")),
    }
    Ok(())
}

async fn write_zone(client: Client, node: &str, label: &str, file: &Path) -> Result<()> {
    let found = Api::<Node>::all(client).get_metadata(node).await;
    let found = found.with_context(|| format!("could not read the node {node}"))?;
    let zone = found.labels().get(label).filter(|zone| !zone.is_empty()).cloned();
    let zone = zone.unwrap_or_else(|| {
        warn!(node, label, "the node has no such label, so it is a zone of its own");
        node.chars().take(ZONE_BYTES_MAX).collect()
    });
    fs::write(file, zone).with_context(|| format!("could not write {}", file.display()))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    #[test]
    fn the_command_line_is_consistent() {
        super::Command::command().debug_assert();
    }
}
