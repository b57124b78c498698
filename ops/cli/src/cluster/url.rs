//! `tenure cluster url`

use std::path::PathBuf;

use anyhow::anyhow;
use clap::Args;
use serde_json::json;
use tenure_admin::calls;
use tenure_program::failure::Failure;
use tenure_program::printable::printable;

use super::{address, password};
use crate::api_client::{ApiArguments, TenantArgument};

#[derive(Args)]
pub struct Arguments {
    /// Name of the cluster.
    #[arg(value_name = "NAME")]
    name: String,
    /// File that contains the password, which is put into the URL. Default: TENURE_PASSWORD. Without either, the URL has
    /// no user and no password: the control plane does not store passwords.
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// Print the URL on the port that all clusters share.
    #[arg(long)]
    sni: bool,
    /// Print the URL for reading from replicas.
    #[arg(long)]
    reader: bool,
    #[command(flatten)]
    tenant: TenantArgument,
    #[command(flatten)]
    api: ApiArguments,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let password = password::given(arguments.password_file.as_deref())?;
    let client = arguments.api.connect()?;
    let tenant = arguments.tenant.resolve(&client)?;
    let mut cluster = client.send(calls::get_cluster(&tenant, &arguments.name))?;
    if arguments.reader {
        address::use_reader(&mut cluster)?;
    }
    let mut url = if arguments.sni { cluster.sni_url } else { cluster.url }.ok_or_else(|| {
        let error = anyhow!("{tenant}/{} has no such URL", cluster.name);
        Failure::new(
            error,
            "tenure cluster show NAME lists its addresses; a shared port needs TLS and [clients] shared_port",
        )
    })?;
    if let Some(password) = password {
        url = address::with_password(&url, &password);
    }
    client.output.show(&json!({ "url": url }), || printable(&url) + "\n")
}
