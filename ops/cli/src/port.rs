//! `tenure port`: ports that clusters have left, and that no other tenant gets.

use clap::{ArgGroup, Args, Subcommand};
use tenure_admin::{FreePorts, RestingPort, calls};
use tenure_program::failure::Failure;

use crate::api_client::ApiArguments;
use crate::confirm::Confirm;
use crate::output::{Table, say, time};
use crate::times;

#[derive(Subcommand)]
pub enum Port {
    /// List the ports that rest: clusters have left them, and only their tenants get them again.
    List {
        /// Only those of this tenant, which may be deleted.
        #[arg(long, value_name = "NAME")]
        tenant: Option<String>,
        #[command(flatten)]
        api: ApiArguments,
    },
    /// Free resting ports for all tenants. A client that still uses one may then reach the cluster of another tenant.
    Free(Free),
}

#[derive(Args)]
#[command(group = ArgGroup::new("which").required(true).multiple(true))]
pub struct Free {
    /// Only those of this tenant, which may be deleted.
    #[arg(long, group = "which", value_name = "NAME")]
    tenant: Option<String>,
    /// Only those with this number, on any host.
    #[arg(long, group = "which", value_name = "NUMBER")]
    port: Option<u16>,
    /// Only those that have rested for this long, such as 30d. With 0s, all are freed.
    #[arg(long, group = "which", value_name = "DURATION", value_parser = times::seconds)]
    older_than: Option<u64>,
    /// List the ports, and free none.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    api: ApiArguments,
}

impl Port {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match self {
            Self::List { tenant, api } => {
                let client = api.connect()?;
                let list = client.all(usize::MAX, |page| calls::list_resting_ports(tenant.as_deref(), page))?;
                client.output.show(&list, || table(&list.items))
            }
            Self::Free(arguments) => free(arguments),
        }
    }
}

fn free(arguments: Free) -> Result<(), Failure> {
    let client = arguments.api.connect()?;
    if !arguments.dry_run {
        arguments
            .confirm
            .ask("let other tenants have ports that old clients may still use", "free")?;
    }
    let body = FreePorts {
        tenant: arguments.tenant,
        port: arguments.port,
        older_than_seconds: arguments.older_than,
    };
    let freed = client.send(calls::free_resting_ports(&body, arguments.dry_run))?;
    let verb = if arguments.dry_run { "would be" } else { "were" };
    say(&format!("resting ports that {verb} freed: {}", freed.ports.len()));
    client.output.show(&freed, || table(&freed.ports))
}

fn table(ports: &[RestingPort]) -> String {
    let mut table = Table::new(&["HOST", "PORT", "TENANT", "CLUSTER", "SINCE", "UNTIL"]);
    for port in ports {
        table.push(&[
            port.host.as_deref().unwrap_or("all"),
            &port.port.to_string(),
            port.tenant.as_deref().unwrap_or("-"),
            port.cluster.as_deref().unwrap_or("(shared)"),
            &time(&port.since),
            &port.until.as_deref().map_or_else(|| "-".to_owned(), time),
        ]);
    }
    table.to_string()
}
