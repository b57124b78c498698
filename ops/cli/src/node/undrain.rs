//! `tenure node undrain`

use clap::Args;
use tenure_admin::calls;
use tenure_program::failure::Failure;

use crate::api_client::ApiArguments;

#[derive(Args)]
pub struct Arguments {
    /// Name of the node, such as data-1.
    #[arg(value_name = "NAME")]
    name: String,
    #[command(flatten)]
    api: ApiArguments,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let client = arguments.api.connect()?;
    let node = client.send(calls::undrain_node(&arguments.name))?;
    let text = || {
        format!(
            "{} is in service; tenure node rebalance gives it its share of the shards\n",
            node.name
        )
    };
    client.output.show(&node, text)
}
