//! `tenure cluster create`
//! A generated password is shown as soon as the cluster is created, and also if the outcome is unknown, but not if the
//! request was refused. A password from a file is never shown.

use std::path::PathBuf;

use clap::Args;
use serde::Serialize;
use tenure_admin::{Cluster, ClusterChange, CreateCluster, DeletedCluster, Restore, calls};
use tenure_program::failure::Failure;
use tenure_program::printable::printable;

use super::settings::Settings;
use super::{address, details, password};
use crate::api_client::{ApiArguments, ApiClient, TenantArgument};
use crate::operation::follow::{self, Waiting};
use crate::operation::say_how_to_wait;
use crate::output::{self, Output, say};

#[derive(Args)]
pub struct Arguments {
    /// Name of the cluster: 1 to 63 lowercase letters, digits and dashes. It starts with a letter and does not end with
    /// a dash. It cannot be changed later.
    #[arg(value_name = "NAME")]
    name: String,
    #[command(flatten)]
    new: NewCluster,
}

/// Flags of every new cluster, whether it starts empty or with data.
#[derive(Args)]
pub(super) struct NewCluster {
    #[command(flatten)]
    settings: Settings,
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
    create_cluster(arguments.name, None, arguments.new)
}

/// Creates a cluster that starts empty, or with restored data.
pub(super) fn create_cluster(name: String, restore: Option<Restore>, new: NewCluster) -> Result<(), Failure> {
    let client = new.api.connect()?;
    let given = password::from_file(new.password_file.as_deref())?;
    let generated = given.is_none().then(password::generate);
    let tenant = new.tenant.resolve(&client)?;
    if let Some(source) = restore.as_ref().and_then(|restore| restore.cluster.as_deref())
        && let Some(deleted) = deleted_source(&client, &tenant, source)?
    {
        let (id, at) = (printable(&deleted.id), output::time(&deleted.restorable.to));
        say(&format!("source: cluster {id}, which was deleted at {at}"));
    }
    let body = CreateCluster {
        name,
        settings: new.settings.requested(&client, &tenant, Vec::new())?,
        tls: (new.tls || new.no_tls).then_some(new.tls),
        own_port: new.shared_port.then_some(false),
        restore,
        password: given.or_else(|| generated.clone()).unwrap_or_default(),
    };
    let call = calls::create_cluster(&tenant, &body, new.dry_run);
    let change = client.send_change(call, || {
        if let Some(generated) = generated.as_deref().filter(|_| !new.dry_run) {
            say(&unknown_outcome_note(generated));
        }
    })?;
    if new.dry_run {
        say("dry run: nothing was created");
        return client.output.show(&change, || details::plan(&change));
    }
    finish(&client, change, generated.as_deref(), &new.waiting)
}

/// Returns the deleted cluster that a name stands for. That is an earlier one than the user may think if the last had no final snapshot.
fn deleted_source(client: &ApiClient, tenant: &str, name: &str) -> Result<Option<DeletedCluster>, Failure> {
    let deleted = client.all(usize::MAX, |page| calls::list_deleted_clusters(tenant, page))?;
    let newest = deleted.items.into_iter().rfind(|cluster| cluster.name == name);
    Ok(newest.filter(|_| client.send(calls::get_cluster(tenant, name)).is_err()))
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
