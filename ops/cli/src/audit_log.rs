//! `tenure audit-log`

use std::num::NonZeroUsize;

use clap::Args;
use tenure_admin::{AuditEntry, calls};
use tenure_program::failure::Failure;

use crate::api_client::{ApiArguments, Tenants};
use crate::output::{Table, time};

#[derive(Args)]
pub struct Arguments {
    /// Maximum number of requests. The newest are listed first.
    #[arg(long, value_name = "NUMBER", default_value = "100")]
    limit: NonZeroUsize,
    #[command(flatten)]
    tenants: Tenants,
    #[command(flatten)]
    api: ApiArguments,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let client = arguments.api.connect()?;
    let tenant = arguments.tenants.filter();
    let list = client.all(arguments.limit.get(), |page| {
        calls::list_audit_log(tenant.as_deref(), page)
    })?;
    client.output.show(&list, || table(&list.items))
}

fn table(entries: &[AuditEntry]) -> String {
    let mut table = Table::new(&["TIME", "KEY", "FROM", "STATUS", "REQUEST"]);
    for entry in entries {
        // The end of an id is its random part.
        let id_end = entry
            .key
            .as_ref()
            .map(|key| format!("key_…{}", key.get(key.len().saturating_sub(8)..).unwrap_or_default()));
        let path = entry.path.strip_prefix("/v1/").unwrap_or(&entry.path);
        let problem = entry.problem.as_ref().map(|code| format!(" ({code})"));
        table.push(&[
            time(&entry.started_at),
            entry.key_name.clone().or(id_end).unwrap_or_else(|| "-".to_owned()),
            entry.source.clone(),
            entry.status.map_or("-".to_owned(), |status| status.to_string()),
            format!("{} {path}{}", entry.method, problem.unwrap_or_default()),
        ]);
    }
    table.to_string()
}
