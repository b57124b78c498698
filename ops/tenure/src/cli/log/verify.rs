//! `tenure log verify`

use std::path::PathBuf;

use clap::Args;
use tenure_admin::calls;

use super::verify_folder;
use crate::cli::api_client::ApiArguments;
use crate::cli::operation::follow::Waiting;
use crate::cli::operation::show_started;
use crate::failure::Failure;

#[derive(Args)]
pub(crate) struct Arguments {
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
