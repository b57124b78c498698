//! `tenure api-key`: API keys of the control plane.

mod create;
mod list;
mod revoke;

use clap::{Args, Subcommand};
use tenure_admin::ApiKey as Body;
use tenure_admin::calls::KeyScope;
use tenure_program::failure::Failure;

use crate::api_client::{ApiClient, TenantArgument};
use crate::output::{Table, or_dash, time, word};

#[derive(Subcommand)]
pub enum ApiKey {
    /// Create a key. Its token is shown only once.
    Create(create::Arguments),
    /// List keys, without their tokens.
    List(list::Arguments),
    /// Revoke a key. It is refused from then on.
    Revoke(revoke::Arguments),
}

impl ApiKey {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match self {
            Self::Create(arguments) => create::run(arguments),
            Self::List(arguments) => list::run(&arguments),
            Self::Revoke(arguments) => revoke::run(&arguments),
        }
    }
}

/// Selects the keys of a tenant, or those of the platform.
#[derive(Args)]
pub(crate) struct Scope {
    /// Use keys for the whole platform, instead of those of a tenant.
    #[arg(long, conflicts_with = "tenant")]
    platform: bool,
    #[command(flatten)]
    tenant: TenantArgument,
}

impl Scope {
    /// Returns the tenant, or `None` for the platform.
    fn resolve(&self, client: &ApiClient) -> Result<Option<String>, Failure> {
        if self.platform {
            return Ok(None);
        }
        self.tenant.resolve(client).map(Some)
    }
}

fn key_scope(tenant: Option<&String>) -> KeyScope<'_> {
    tenant.map_or(KeyScope::Platform, |tenant| KeyScope::Tenant(tenant))
}

fn table(keys: &[Body]) -> String {
    let mut table = Table::new(&["ID", "NAME", "ROLE", "TENANT", "VALID"]);
    for key in keys {
        table.push(&[
            key.id.as_str(),
            &key.name,
            &word(&key.role),
            or_dash(key.tenant.as_deref()),
            &match (&key.revoked_at, &key.expires_at) {
                (Some(at), _) => format!("revoked {}", time(at)),
                (None, Some(at)) => format!("until {}", time(at)),
                (None, None) => "no expiry".to_owned(),
            },
        ]);
    }
    table.to_string()
}

#[cfg(test)]
mod tests {
    use tenure_admin::Role;

    use super::*;

    #[test]
    fn a_key_is_a_row() {
        let key = Body {
            id: "key_1".to_owned(),
            tenant: None,
            name: "ann".to_owned(),
            role: Role::Owner,
            created_at: "2026-11-28T21:00:00.000Z".to_owned(),
            expires_at: None,
            revoked_at: None,
        };
        assert_eq!(
            table(&[key]),
            "\
ID     NAME  ROLE   TENANT  VALID
key_1  ann   owner  -       no expiry
"
        );
    }
}
