//! `tenure log verify`

use std::path::PathBuf;

use clap::Args;
use tenure_admin::calls;
use tenure_program::failure::Failure;

use super::verify_folder;
use crate::api_client::ApiArguments;
use crate::operation::follow::Waiting;
use crate::operation::show_started;

#[derive(Args)]
pub struct Arguments {
    /// Verify the data folder of a stopped log node instead of the running quorum. Nothing in it is changed.
    #[arg(long, value_name = "FOLDER", conflicts_with = "wait")]
    data_dir: Option<PathBuf>,
    #[command(flatten)]
    waiting: Waiting,
    #[command(flatten)]
    api: ApiArguments,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    if let Some(folder) = &arguments.data_dir {
        return verify_folder::run(folder, arguments.api.output());
    }
    let client = arguments.api.connect()?;
    let operation = client.send(calls::verify_log())?;
    show_started(&client, operation, &arguments.waiting)
}
