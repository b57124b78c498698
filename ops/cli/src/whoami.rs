//! `tenure whoami`

use clap::Args;
use tenure_admin::calls;
use tenure_program::failure::Failure;

use crate::api_client::ApiArguments;
use crate::output::{Table, time, word};

#[derive(Args)]
pub struct Arguments {
    #[command(flatten)]
    api: ApiArguments,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let client = arguments.api.connect()?;
    let me = client.send(calls::whoami())?;
    let scope = me
        .key
        .tenant
        .as_ref()
        .map_or("the platform".to_owned(), |tenant| format!("tenant {tenant}"));
    let mut table = Table::bare();
    table.push(&["key", &format!("{} ({})", me.key.name, me.key.id)]);
    table.push(&["role", &format!("{} of {scope}", word(&me.key.role))]);
    table.push(&[
        "expires",
        &me.key.expires_at.as_deref().map_or("never".to_owned(), time),
    ]);
    table.push(&["token from", &client.token_source]);
    table.push(&["api", client.url()]);
    client.output.show(&me, || table.to_string())
}
