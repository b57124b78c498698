//! `tenure cluster client-certificates`

use std::fs;
use std::path::PathBuf;

use anyhow::Context;
use clap::{ArgGroup, Args};
use tenure_admin::{ClientCertificates, calls};
use tenure_program::failure::{Failure, OrHint};

use crate::api_client::{ApiArguments, TenantArgument};
use crate::output::say;

#[derive(Args)]
#[command(group = ArgGroup::new("change").required(true).multiple(true))]
#[command(override_usage = "tenure cluster client-certificates <NAME> <CHANGE>... [OPTIONS]")]
pub struct Arguments {
    /// Name of the cluster.
    #[arg(value_name = "NAME")]
    name: String,
    /// File with the certificates of the authorities that sign those of the clients, in PEM format. They replace the earlier ones.
    #[arg(long, value_name = "FILE", group = "change")]
    authorities: Option<PathBuf>,
    /// Refuse clients without a certificate, even if they have a password, and close their connections.
    #[arg(long, group = "change")]
    required: bool,
    /// Let clients without a certificate use a password again.
    #[arg(long, group = "change", conflicts_with = "required")]
    optional: bool,
    /// Accept no client certificates any more.
    #[arg(long, group = "change", conflicts_with_all = ["authorities", "required", "optional"])]
    off: bool,
    #[command(flatten)]
    tenant: TenantArgument,
    #[command(flatten)]
    api: ApiArguments,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let client = arguments.api.connect()?;
    let (tenant, name) = (arguments.tenant.resolve(&client)?, &arguments.name);
    if arguments.off {
        client.send(calls::delete_client_certificates(&tenant, name))?;
        say("clients log in by passwords only");
        return Ok(());
    }
    let before = client.send(calls::get_cluster(&tenant, name))?.client_certificates;
    let was_required = before.as_ref().is_some_and(|before| before.required);
    let pem = match &arguments.authorities {
        Some(path) => fs::read_to_string(path).with_context(|| format!("could not read {}", path.display())),
        None => before
            .map(|before| before.authorities_pem)
            .context("the cluster has no authorities of clients yet"),
    };
    let body = ClientCertificates {
        authorities_pem: pem.or_hint("--authorities needs a file with certificates in PEM format")?,
        required: arguments.required || was_required && !arguments.optional,
    };
    let setting = client.send(calls::put_client_certificates(&tenant, name, &body))?;
    let others = if setting.required {
        "are refused"
    } else {
        "can still use a password"
    };
    let text = || {
        format!("a certificate logs in as the user that its URI or common name names; clients without one {others}\n")
    };
    client.output.show(&setting, text)
}
