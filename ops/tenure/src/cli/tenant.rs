//! `tenure tenant`: tenants, which own clusters.

mod create;
mod delete;
mod list;
mod show;
mod update;

use clap::Subcommand;
use tenure_admin::Tenant as Body;

use crate::cli::output::{Table, size, time};
use crate::failure::Failure;

#[derive(Subcommand)]
pub(crate) enum Tenant {
    /// Create a tenant.
    Create(create::Arguments),
    /// List tenants.
    List(list::Arguments),
    /// Show a tenant.
    Show(show::Arguments),
    /// Change the settings of a tenant.
    Update(update::Arguments),
    /// Delete a tenant that has no clusters.
    Delete(delete::Arguments),
}

impl Tenant {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match self {
            Self::Create(arguments) => create::run(arguments),
            Self::List(arguments) => list::run(&arguments),
            Self::Show(arguments) => show::run(&arguments),
            Self::Update(arguments) => update::run(&arguments),
            Self::Delete(arguments) => delete::run(&arguments),
        }
    }
}

fn table(tenants: &[Body]) -> String {
    let mut table = Table::new(&[
        "NAME",
        "ID",
        "SCRIPTS",
        "PLUGINS",
        "REPLICAS MAX",
        "MEMORY MAX",
        "CREATED",
    ]);
    for tenant in tenants {
        let [scripts, plugins] =
            [tenant.spec.scripts, tenant.spec.plugins].map(|is_on| if is_on { "on" } else { "off" });
        let (replicas, memory) = (
            tenant.spec.replicas_max.to_string(),
            size::text(tenant.spec.memory_bytes_max),
        );
        table.push(&[
            tenant.name.as_str(),
            &tenant.id,
            scripts,
            plugins,
            &replicas,
            &memory,
            &time(&tenant.created_at),
        ]);
    }
    table.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tenant_is_a_row() {
        let tenant = Body {
            id: "ten_1".to_owned(),
            name: "demo".to_owned(),
            spec: tenure_admin::TenantSpec::default(),
            created_at: "2026-11-28T21:00:00.000Z".to_owned(),
        };
        assert_eq!(
            table(&[tenant]),
            "NAME  ID     SCRIPTS  PLUGINS  REPLICAS MAX  MEMORY MAX  CREATED\ndemo  ten_1  on       on       200           64GiB       2026-11-28T21:00:00Z\n"
        );
    }
}
