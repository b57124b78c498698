//! `tenure cluster ca`

use anyhow::anyhow;
use clap::Args;
use tenure_admin::calls;
use tenure_program::failure::Failure;
use tenure_program::printable::printable_lines;

use crate::api_client::{ApiArguments, TenantArgument};

#[derive(Args)]
pub struct Arguments {
    /// Name of the cluster.
    #[arg(value_name = "NAME")]
    name: String,
    #[command(flatten)]
    tenant: TenantArgument,
    #[command(flatten)]
    api: ApiArguments,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let client = arguments.api.connect()?;
    let tenant = arguments.tenant.resolve(&client)?;
    let cluster = client.send(calls::get_cluster(&tenant, &arguments.name))?;
    if cluster.spec.tls && cluster.ca_pem.is_none() {
        let error = anyhow!("{tenant}/{} has the certificate of a public authority", cluster.name);
        return Err(Failure::new(
            error,
            "connect without a CA file: clients trust it already",
        ));
    }
    let Some(pem) = &cluster.ca_pem else {
        let error = anyhow!(
            "{tenant}/{} has no TLS, so there is no certificate to trust",
            cluster.name
        );
        return Err(Failure::new(error, "connect without a CA file, by redis://"));
    };
    client.output.show(&cluster, || printable_lines(pem))
}
