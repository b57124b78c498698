//! `tenure plugin list`

use clap::Args;
use tenure_admin::{Plugin, calls};
use tenure_program::failure::Failure;

use crate::api_client::{ApiArguments, Tenants};
use crate::output::{Table, size, time};

#[derive(Args)]
pub struct Arguments {
    /// Show only versions of this plugin.
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// Show the plugins that come with Tenure instead. They can be attached without a push.
    #[arg(long)]
    built_in: bool,
    #[command(flatten)]
    tenants: Tenants,
    #[command(flatten)]
    api: ApiArguments,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let client = arguments.api.connect()?;
    let name = arguments.name.as_deref();
    let (owners, list) = arguments
        .tenants
        .list(&client, |tenant, page| match arguments.built_in {
            true => calls::list_built_in_plugins(tenant, name, page),
            false => calls::list_plugins(tenant, name, page),
        })?;
    let table = if arguments.built_in { table_of_built_in } else { table };
    client
        .output
        .show(&list, || arguments.tenants.label(table(&list.items), owners))
}

fn table_of_built_in(plugins: &[Plugin]) -> Table {
    let mut table = Table::new(&["NAME", "VERSION", "DESCRIPTION"]);
    for plugin in plugins {
        table.push(&[plugin.name.as_str(), &plugin.version, &plugin.description]);
    }
    table
}

fn table(plugins: &[Plugin]) -> Table {
    let mut table = Table::new(&["NAME", "VERSION", "COMMANDS", "SIZE", "CLUSTERS", "PUSHED"]);
    for plugin in plugins {
        let clusters = plugin.clusters.join(", ");
        table.push(&[
            plugin.name.as_str(),
            &plugin.version,
            &plugin.commands.len().to_string(),
            &size::text(plugin.bytes),
            if clusters.is_empty() { "-" } else { &clusters },
            &time(&plugin.created_at),
        ]);
    }
    table
}

#[cfg(test)]
mod tests {
    use super::super::show::sample;
    use super::*;

    #[test]
    fn a_version_is_a_row_with_the_clusters_that_run_it() {
        let mut idle = sample();
        idle.version = "1.10.0".to_owned();
        idle.clusters.clear();
        assert_eq!(
            table(&[sample(), idle]).to_string(),
            "\
NAME       VERSION  COMMANDS  SIZE  CLUSTERS     PUSHED
ratelimit  1.0.0    2         2KiB  shop, games  2026-11-28T21:00:00Z
ratelimit  1.10.0   2         2KiB  -            2026-11-28T21:00:00Z
"
        );
    }
}
