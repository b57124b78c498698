//! `tenure cluster create`
//! A generated password is shown as soon as the cluster is created, and also if the outcome is unknown, but not if the
//! request was refused. A password from a file is never shown.

use std::path::PathBuf;

use clap::Args;
use serde::Serialize;
use tenure_admin::{Cluster, ClusterChange, CreateCluster, Restore, calls};
use tenure_program::failure::Failure;
use tenure_types::ClusterMode;

use super::{address, details, password};
use crate::api_client::{ApiArguments, ApiClient, TenantArgument};
use crate::operation::follow::{self, Waiting};
use crate::operation::say_how_to_wait;
use crate::output::{self, Output, say, size};
use crate::plugin::attach;
use crate::{Switch, times};

#[derive(Args)]
pub struct Arguments {
    /// Name of the cluster: 1 to 63 lowercase letters, digits and dashes. It starts with a letter and does not end with
    /// a dash. It cannot be changed later.
    #[arg(value_name = "NAME")]
    name: String,
    /// Number of shards, 1 to 500. Default 1.
    #[arg(long, value_name = "NUMBER")]
    shards: Option<u16>,
    #[command(flatten)]
    settings: ClusterSettings,
}

/// Settings that every new cluster has, whether it starts empty or with data.
#[derive(Args)]
pub(super) struct ClusterSettings {
    /// Kind of Redis server that clients see. standalone: one without cluster support, where any keys can be used together.
    /// cluster: Redis Cluster, which needs a cluster client. Default standalone with one shard and cluster with several, or the
    /// mode of the source cluster.
    #[arg(long, value_name = "MODE")]
    mode: Option<ClusterMode>,
    /// Replicas of each shard in addition to its primary, 0 to 5. Default 1, or the value of the source cluster; 0 if the platform
    /// has only one data node.
    #[arg(long, value_name = "NUMBER")]
    replicas: Option<u8>,
    /// Memory for the keys of one shard. Default 256MiB, or the value of the source cluster, which is the minimum for as many shards.
    #[arg(long, value_name = "SIZE", value_parser = size::parse)]
    memory: Option<u64>,
    /// Size to which the memory of one shard can grow by itself. It shrinks again as far as --memory. Default off, or the
    /// value of the source cluster.
    #[arg(long, value_name = "SIZE|off", value_parser = memory_max)]
    memory_max: Option<u64>,
    /// Maximum size of a request, up to 512MiB. Default 32MiB, an eighth of the memory if that is
    /// more, and less below 128MiB of memory; or the value of the source cluster.
    #[arg(long, value_name = "SIZE", value_parser = size::parse)]
    request_max: Option<u64>,
    /// Eviction policy for when the memory is full: noeviction; allkeys- or volatile- with lru, lfu, random, s3fifo,
    /// sieve or gdsf; volatile-ttl; or a plugin, such as plugin:gdsf. Default noeviction, or the policy of the source
    /// cluster.
    #[arg(long, visible_alias = "eviction", value_name = "POLICY")]
    eviction_policy: Option<String>,
    /// Accept only TLS connections. This is the default, unless the source cluster has no TLS.
    #[arg(long, conflicts_with = "no_tls")]
    tls: bool,
    /// Accept only connections without TLS: passwords and data cross the network unencrypted.
    #[arg(long)]
    no_tls: bool,
    /// Give the cluster no port of its own. Clients then have to send its name in the TLS handshake (SNI), on the port
    /// that all clusters share. Default: only once all ports are in use.
    #[arg(long, conflicts_with = "no_tls")]
    shared_port: bool,
    /// Whether a standalone cluster gets a second URL, for reading from replicas. Default off, or the value of the source
    /// cluster.
    #[arg(long, value_name = "on|off")]
    reader: Option<Switch>,
    /// Restore window: how far back the cluster can be restored to any moment, such as 7d. 0s to 35d. Default 24h, or
    /// the value of the source cluster.
    #[arg(long, value_name = "TIME", value_parser = times::seconds)]
    restore_window: Option<u64>,
    /// Maximum size of the archive of one shard, which serves the restore window. At the limit, the window gets shorter.
    /// Default 100 times the memory, and at least 256MiB. More needs an API key of the platform.
    #[arg(long, value_name = "SIZE", value_parser = size::parse)]
    archive_max: Option<u64>,
    /// Time without a data command after which the cluster sleeps, such as 10m. It then takes no memory, and wakes for
    /// the next one. Default never, or the value of the source cluster.
    #[arg(long, value_name = "TIME|never", value_parser = sleep_after)]
    sleep_after: Option<u64>,
    /// Label, such as team=checkout. Can be repeated.
    #[arg(long = "tag", value_name = "KEY=VALUE", value_parser = tag)]
    tags: Vec<(String, String)>,
    /// Whether requests to delete the cluster are refused. Default off.
    #[arg(long, value_name = "on|off")]
    deletion_protection: Option<Switch>,
    /// File that contains the password of the user `default`. By default, a password is generated and shown only once.
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// Show where the shards would be placed, but create nothing.
    #[arg(long, conflicts_with = "wait")]
    dry_run: bool,
    #[command(flatten)]
    waiting: Waiting,
    #[command(flatten)]
    tenant: TenantArgument,
    #[command(flatten)]
    api: ApiArguments,
}

/// JSON output: the response of the API, and the generated password, which only this process knows, alone and in the cluster's URL.
#[derive(Serialize)]
pub(super) struct WithPassword<'a> {
    #[serde(flatten)]
    change: &'a ClusterChange,
    #[serde(skip_serializing_if = "Option::is_none")]
    password: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    url: Option<String>,
}

impl<'a> WithPassword<'a> {
    pub(super) fn new(change: &'a ClusterChange, password: Option<&'a str>) -> Self {
        let url = change.cluster.url.as_deref().zip(password);
        Self {
            change,
            password,
            url: url.map(|(url, password)| address::with_password(url, password)),
        }
    }
}

pub(crate) fn run(arguments: Arguments) -> Result<(), Failure> {
    create_cluster(arguments.name, arguments.shards, None, arguments.settings)
}

/// Creates a cluster that starts empty, or with restored data.
pub(super) fn create_cluster(
    name: String,
    shards: Option<u16>,
    restore: Option<Restore>,
    settings: ClusterSettings,
) -> Result<(), Failure> {
    let client = settings.api.connect()?;
    let given = settings.password_file.as_deref().map(password::read_file).transpose()?;
    let generated = given.is_none().then(password::generate);
    let tenant = settings.tenant.resolve(&client)?;
    let eviction_policy = settings
        .eviction_policy
        .map(|policy| named(&client, &tenant, policy))
        .transpose()?;
    let body = CreateCluster {
        name,
        shards,
        mode: settings.mode,
        replicas: settings.replicas,
        memory_bytes: settings.memory,
        memory_bytes_max: settings.memory_max,
        request_bytes_max: settings.request_max,
        eviction_policy,
        tls: (settings.tls || settings.no_tls).then_some(settings.tls),
        own_port: settings.shared_port.then_some(false),
        restore_window_seconds: settings.restore_window,
        archive_bytes_max: settings.archive_max,
        sleep_after_seconds: settings.sleep_after,
        reader: settings.reader.map(bool::from),
        tags: (!settings.tags.is_empty()).then(|| settings.tags.into_iter().collect()),
        deletion_protection: settings.deletion_protection.map(bool::from),
        restore,
        password: given.or_else(|| generated.clone()).unwrap_or_default(),
    };
    let call = calls::create_cluster(&tenant, &body, settings.dry_run);
    let change = client.send_change(call, || {
        if let Some(generated) = generated.as_deref().filter(|_| !settings.dry_run) {
            say(&unknown_outcome_note(generated));
        }
    })?;
    if settings.dry_run {
        say("dry run: nothing was created");
        return client.output.show(&change, || details::plan(&change));
    }
    finish(&client, change, generated.as_deref(), &settings.waiting)
}

/// Adds the newest version to the name of a plugin that has none. Other policies stay as they are.
pub(super) fn named(client: &ApiClient, tenant: &str, policy: String) -> Result<String, Failure> {
    match policy.strip_prefix("plugin:") {
        Some(name) if !name.contains('@') => Ok(format!("{policy}@{}", attach::newest(client, tenant, name)?)),
        Some(_) | None => Ok(policy),
    }
}

/// Parses the size to which the memory can grow, in bytes. 0 stands for off.
pub(super) fn memory_max(text: &str) -> Result<u64, String> {
    match text {
        "off" => Ok(0),
        size => size::parse(size).map_err(|error| format!("{error}, or off")),
    }
}

/// Parses the time after which a cluster sleeps, in seconds. 0 stands for never.
pub(super) fn sleep_after(text: &str) -> Result<u64, String> {
    match text {
        "never" => Ok(0),
        time => times::seconds(time).map_err(|error| format!("{error}, or never")),
    }
}

/// Parses a tag.
pub(super) fn tag(text: &str) -> Result<(String, String), String> {
    let (key, value) = text
        .split_once('=')
        .ok_or("expected KEY=VALUE, such as team=checkout")?;
    Ok((key.to_owned(), value.to_owned()))
}

/// Shows the new cluster: at once, or with `--wait` when it is ready.
fn finish(
    client: &ApiClient,
    change: ClusterChange,
    generated: Option<&str>,
    waiting: &Waiting,
) -> Result<(), Failure> {
    let Some(first) = change.operation.clone().filter(|_| waiting.wait) else {
        let text = || address::text(&change.cluster, generated) + &details::summary(&change.cluster);
        with_password(
            generated,
            client.output.show(&WithPassword::new(&change, generated), text),
        )?;
        change.operation.iter().for_each(say_how_to_wait);
        return Ok(());
    };
    show_address_early(client.output, &change.cluster, generated)?;
    let (outcome, after) = match follow::wait_for_end(client, first, waiting.timeout.timeout) {
        Ok(operation) => (follow::outcome(&operation), details::after(client, change, operation)),
        Err(failure) => (Err(failure), details::After::outdated(change)),
    };
    let text = || after.text(|change| details::summary(&change.cluster));
    outcome.and(client.output.show(&WithPassword::new(&after.change, generated), text))
}

/// Shows the password with the address before the wait, because the wait may be interrupted. JSON output is a single document on stdout
/// that is printed after the wait, so in that case the password goes to stderr first.
pub(super) fn show_address_early(output: Output, cluster: &Cluster, generated: Option<&str>) -> Result<(), Failure> {
    match output {
        Output::Table | Output::Csv => with_password(generated, output::print(&address::text(cluster, generated))),
        Output::Json => {
            if let Some(generated) = generated {
                say(&format!("password of the user default: {generated}"));
            }
            Ok(())
        }
    }
}

/// Adds the password to the error if the output could not be written.
fn with_password(generated: Option<&str>, written: Result<(), Failure>) -> Result<(), Failure> {
    written.map_err(|failure| match generated {
        Some(generated) => failure.with_note(format!("password of the user default: {generated}")),
        None => failure,
    })
}

fn unknown_outcome_note(generated: &str) -> String {
    format!("in case the cluster was created: the password of its user default is {generated}")
}

#[cfg(test)]
mod tests {
    use super::super::details::samples;
    use super::*;

    #[test]
    fn json_output_is_the_response_and_the_password() {
        let change = ClusterChange {
            cluster: samples::cluster(),
            operation: None,
            shards: vec![samples::shard()],
        };
        let created = |password| output::json(&WithPassword::new(&change, password)).unwrap();
        let with: serde_json::Value = serde_json::from_str(&created(Some("secret"))).unwrap();
        assert_eq!(with["password"], "secret");
        assert_eq!(with["url"], "rediss://default:secret@redis.example.com:20000/0");
        assert_eq!(with["cluster"]["name"], "shop");
        assert_eq!(with["shards"][0]["name"], "0001");
        assert_eq!(created(None), output::json(&change).unwrap());
    }
}
