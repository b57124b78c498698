//! `tenure tenant`: tenants, which own clusters.

mod create;
mod delete;
mod list;
mod show;
mod update;

use clap::Subcommand;
use tenure_admin::{Tenant as Body, TenantQuota};
use tenure_program::failure::Failure;
use tenure_types::Quota;

use crate::output::{Table, size, time};

/// Word for the highest value of a quota.
const UNLIMITED: &str = "unlimited";

#[derive(Subcommand)]
pub enum Tenant {
    /// Create a tenant.
    Create(create::Arguments),
    /// List tenants.
    List(list::Arguments),
    /// Show a tenant, with its quotas and their use.
    Show(show::Arguments),
    /// Change the settings and quotas of a tenant.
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
    let mut table = Table::new(&["NAME", "ID", "SCRIPTS", "PLUGINS", "FULLEST QUOTA", "CREATED"]);
    for tenant in tenants {
        let [scripts, plugins] =
            [tenant.spec.scripts, tenant.spec.plugins].map(|is_on| if is_on { "on" } else { "off" });
        let used = tenant.quotas.iter().filter(|quota| quota.used > 0);
        let fullest = used.max_by_key(|quota| percent(quota));
        let fullest = fullest.map_or("-".to_owned(), |quota| format!("{} {}%", quota.name, percent(quota)));
        let created = time(&tenant.created_at);
        table.push(&[tenant.name.as_str(), &tenant.id, scripts, plugins, &fullest, &created]);
    }
    table.to_string()
}

fn details(tenant: &Body) -> String {
    let mut quotas = Table::new(&["QUOTA", "VALUE", "USED", "USED%"]);
    for quota in &tenant.quotas {
        let known = Quota::named(&quota.name);
        let text = |amount| match known.is_some_and(Quota::is_bytes) {
            true => size::text(amount),
            false => amount.to_string(),
        };
        let (max, share) = match known.is_some_and(|known| quota.max == known.unlimited()) {
            true => (UNLIMITED.to_owned(), "-".to_owned()),
            false => (text(quota.max), format!("{}%", percent(quota))),
        };
        quotas.push(&[quota.name.as_str(), &max, &text(quota.used), &share]);
    }
    format!("{}\n{quotas}", table(std::slice::from_ref(tenant)))
}

fn percent(quota: &TenantQuota) -> u64 {
    quota.used.saturating_mul(100) / quota.max.max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tenant_is_shown_with_the_use_of_its_quotas() {
        let quota = |quota: Quota, max, used| {
            let name = quota.name().to_owned();
            TenantQuota { name, max, used }
        };
        let tenant = Body {
            id: "ten_1".to_owned(),
            name: "demo".to_owned(),
            spec: tenure_admin::TenantSpec::default(),
            quotas: vec![
                quota(Quota::Clusters, 100, 3),
                quota(Quota::Memory, 2 << 30, 512 << 20),
                quota(Quota::Requests, Quota::Requests.unlimited(), 70),
            ],
            created_at: "2026-11-28T21:00:00.000Z".to_owned(),
        };
        let expected = "\
NAME  ID     SCRIPTS  PLUGINS  FULLEST QUOTA         CREATED
demo  ten_1  on       on       memory_bytes_max 25%  2026-11-28T21:00:00Z

QUOTA                    VALUE      USED    USED%
clusters_max             100        3       3%
memory_bytes_max         2GiB       512MiB  25%
requests_per_second_max  unlimited  70      -
";
        assert_eq!(details(&tenant), expected);
    }
}
