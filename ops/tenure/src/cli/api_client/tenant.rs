//! `--tenant`, or its default.
//! Fails if several tenants are possible, instead of choosing one.

use std::env;

use anyhow::anyhow;
use clap::Args;
use tenure_admin::{Tenant, calls};

use super::ApiClient;
use crate::failure::Failure;
use crate::printable::printable;

/// Maximum number of tenants that an error lists.
const LISTED_MAX: usize = 20;

#[derive(Args)]
pub(crate) struct TenantArgument {
    /// Name of the tenant. Default TENURE_TENANT, then the tenant of the API key, then the only tenant that exists.
    #[arg(long, value_name = "NAME", help_heading = "Control plane")]
    tenant: Option<String>,
}

impl TenantArgument {
    /// Returns the name of the tenant.
    pub(crate) fn resolve(&self, client: &ApiClient) -> Result<String, Failure> {
        if let Some(named) = self.named() {
            return Ok(named);
        }
        if let Some(own) = client.send(calls::whoami())?.key.tenant {
            return Ok(own);
        }
        let tenants = client.all(LISTED_MAX, calls::list_tenants)?;
        only(&tenants.items, tenants.next_page_token.is_some())
    }

    /// Returns the tenant from the flag or the environment, if it is set there.
    pub(crate) fn named(&self) -> Option<String> {
        let given = || env::var("TENURE_TENANT").ok().filter(|name| !name.is_empty());
        self.tenant.clone().or_else(given)
    }
}

fn only(tenants: &[Tenant], there_are_more: bool) -> Result<String, Failure> {
    match tenants {
        [] => Err(Failure::usage(
            anyhow!("there is no tenant yet"),
            "create one: tenure tenant create NAME",
        )),
        [tenant] => Ok(tenant.name.clone()),
        several => {
            let names: Vec<&str> = several.iter().map(|tenant| tenant.name.as_str()).collect();
            let more = if there_are_more { " and others" } else { "" };
            let names = printable(&names.join(", "));
            let error = anyhow!("there are several tenants: {names}{more}");
            Err(Failure::usage(error, "choose one: --tenant NAME or TENURE_TENANT"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn several_tenants_are_an_error() {
        let tenants = ["demo", "shop", "games"].map(|name| Tenant {
            id: "ten_1".to_owned(),
            name: name.to_owned(),
            spec: tenure_admin::TenantSpec::default(),
            created_at: String::new(),
        });
        assert_eq!(only(&tenants[..1], false).unwrap(), "demo");
        let message = only(&tenants, false).unwrap_err().to_string();
        assert!(message.contains("several tenants: demo, shop, games\n"), "{message}");
        let message = only(&tenants[..2], true).unwrap_err().to_string();
        assert!(message.contains("demo, shop and others\n"), "{message}");
        assert!(only(&[], false).is_err());
        let strange = ["demo\nhint: a", "shop"].map(|name| Tenant {
            name: name.to_owned(),
            ..tenants[0].clone()
        });
        let message = only(&strange, false).unwrap_err().to_string();
        assert!(message.contains("several tenants: demo hint: a, shop\n"), "{message}");
    }
}
