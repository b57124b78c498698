//! `tenure api-key create`

use anyhow::anyhow;
use clap::{Args, ValueEnum};
use tenure_admin::{ApiKey, CreateApiKey, NewApiKey, Role, calls};
use tenure_program::failure::Failure;
use tenure_program::printable::printable;

use super::{Scope, key_scope};
use crate::api_client::ApiArguments;

#[derive(Args)]
pub struct Arguments {
    /// Name of the key: 1 to 63 lowercase letters, digits and dashes. It starts with a letter and does not end with a dash.
    #[arg(value_name = "NAME")]
    name: String,
    /// Role of the key: at most that of the key which creates it.
    #[arg(long, value_name = "ROLE")]
    role: RoleName,
    /// Days until the key expires, 1 to 3650. By default it never expires.
    #[arg(long, value_name = "DAYS")]
    expires_in_days: Option<u32>,
    #[command(flatten)]
    scope: Scope,
    #[command(flatten)]
    api: ApiArguments,
}

/// Roles, as values of the command line.
#[derive(Debug, Clone, Copy, ValueEnum)]
enum RoleName {
    /// Full access, including API keys of owners.
    Owner,
    /// Full access, except to API keys of owners.
    Admin,
    /// Read access, failovers, snapshots and log checks. Cannot create or delete clusters.
    Operator,
    /// Read-only access.
    Viewer,
    /// Reads the list of processes for Prometheus, and nothing else.
    Metrics,
}

impl From<RoleName> for Role {
    fn from(name: RoleName) -> Self {
        match name {
            RoleName::Owner => Self::Owner,
            RoleName::Admin => Self::Admin,
            RoleName::Operator => Self::Operator,
            RoleName::Viewer => Self::Viewer,
            RoleName::Metrics => Self::Metrics,
        }
    }
}

pub(crate) fn run(arguments: Arguments) -> Result<(), Failure> {
    let client = arguments.api.connect()?;
    let tenant = arguments.scope.resolve(&client)?;
    let body = CreateApiKey {
        name: arguments.name,
        role: arguments.role.into(),
        expires_in_days: arguments.expires_in_days,
    };
    let made = client.send(calls::create_api_key(key_scope(tenant.as_ref()), &body))?;
    client.output.show(&made, || text(&made))?;
    match made.token {
        Some(_) => Ok(()),
        None => Err(token_lost(&made.key)),
    }
}

/// Error for a repeated response. It has no token, because the control plane does not store tokens.
fn token_lost(key: &ApiKey) -> Failure {
    let scope = match &key.tenant {
        Some(tenant) => format!("--tenant {tenant}"),
        None => "--platform".to_owned(),
    };
    let error = anyhow!(
        "key {} was created, but the response with its token was lost: it cannot be used",
        key.id
    );
    let hint = format!(
        "revoke it, then create another: tenure api-key revoke {} {scope}",
        key.id
    );
    Failure::new(error, hint)
}

fn text(made: &NewApiKey) -> String {
    let key = super::table(std::slice::from_ref(&made.key));
    match &made.token {
        Some(token) => format!("{key}\ntoken, shown only once: {}\n", printable(token)),
        None => key,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_token_is_shown() {
        let made = NewApiKey {
            key: ApiKey {
                id: "key_1".to_owned(),
                tenant: Some("demo".to_owned()),
                name: "ci".to_owned(),
                role: Role::Viewer,
                created_at: "2026-11-28T21:00:00.000Z".to_owned(),
                expires_at: Some("2026-12-28T21:00:00.000Z".to_owned()),
                revoked_at: None,
            },
            token: Some("tnr_1_2".to_owned()),
        };
        assert_eq!(
            text(&made),
            "\
ID     NAME  ROLE    TENANT  VALID
key_1  ci    viewer  demo    until 2026-12-28T21:00:00Z

token, shown only once: tnr_1_2
"
        );
    }
}
