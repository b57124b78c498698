//! `--tenant`, or its default, and `--all-tenants`.
//! Fails if several tenants are possible, instead of choosing one.

use std::env;

use anyhow::anyhow;
use clap::Args;
use serde::de::DeserializeOwned;
use tenure_admin::calls::{self, Page};
use tenure_admin::{Call, List, Tenant};
use tenure_program::failure::{Exit, Failure};
use tenure_program::printable::printable;

use super::ApiClient;
use crate::output::{Table, say};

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
    fn named(&self) -> Option<String> {
        let given = || env::var("TENURE_TENANT").ok().filter(|name| !name.is_empty());
        self.tenant.clone().or_else(given)
    }
}

/// Tenants that a list covers.
#[derive(Args)]
pub(crate) struct Tenants {
    #[command(flatten)]
    pub(crate) one: TenantArgument,
    /// List for all tenants that the API key may see, whatever TENURE_TENANT is.
    #[arg(
        short = 'A',
        long = "all-tenants",
        conflicts_with = "tenant",
        help_heading = "Control plane"
    )]
    pub(crate) all: bool,
}

impl Tenants {
    /// Reads a list that each tenant has, of one tenant or of all. Returns each element with the name of its tenant.
    pub(crate) fn list<T: DeserializeOwned>(
        &self,
        client: &ApiClient,
        page: impl Fn(&str, &Page) -> Call<List<T>>,
    ) -> Result<(Vec<String>, List<T>), Failure> {
        let names = if !self.all {
            vec![self.one.resolve(client)?]
        } else if let Some(own) = client.send(calls::whoami())?.key.tenant {
            vec![own]
        } else {
            let tenants = client.all(usize::MAX, calls::list_tenants)?.items;
            tenants.into_iter().map(|tenant| tenant.name).collect()
        };
        let (mut owners, mut items) = (Vec::new(), Vec::new());
        for name in names {
            match client.all(usize::MAX, |asked| page(&name, asked)) {
                // The tenant was deleted meanwhile.
                Err(failure) if self.all && failure.exit() == Exit::NotFound => {}
                list => items.extend(list?.items),
            }
            owners.resize(items.len(), name);
        }
        Ok((
            owners,
            List {
                items,
                next_page_token: None,
            },
        ))
    }

    /// Returns the tenant to which a list of the whole platform is limited, if any. Says so if the command line does not show it.
    pub(crate) fn filter(&self) -> Option<String> {
        let name = self.one.named().filter(|_| !self.all)?;
        if self.one.tenant.is_none() && std::io::IsTerminal::is_terminal(&std::io::stderr()) {
            say(&format!(
                "only of tenant {name}, from TENURE_TENANT; --all-tenants includes the others and the platform"
            ));
        }
        Some(name)
    }

    /// Adds a first column with the tenants that [`list`](Self::list) has returned, if there can be several.
    pub(crate) fn label(&self, table: Table, owners: Vec<String>) -> String {
        if self.all {
            table.with_first_column("TENANT", owners)
        } else {
            table
        }
        .to_string()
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
            Err(Failure::usage(
                error,
                "choose one: --tenant NAME or TENURE_TENANT; lists also take --all-tenants",
            ))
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
            quotas: Vec::new(),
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
