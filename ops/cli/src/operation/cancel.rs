//! `tenure operation cancel`

use clap::Args;
use tenure_admin::calls;
use tenure_program::failure::Failure;

use super::show;
use crate::api_client::ApiArguments;

#[derive(Args)]
pub struct Arguments {
    /// Id of the operation, such as op_…
    #[arg(value_name = "ID")]
    id: String,
    #[command(flatten)]
    api: ApiArguments,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let client = arguments.api.connect()?;
    let operation = client.send(calls::cancel_operation(&arguments.id))?;
    client.output.show(&operation, || show::text(&operation))
}
