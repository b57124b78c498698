//! `tenure cluster fork`
//! The source cluster is not affected. After the fork, neither cluster sees the writes of the other.

use clap::Args;
use tenure_admin::Restore;
use tenure_program::failure::Failure;

use super::create::{self, NewCluster};

#[derive(Args)]
pub struct Arguments {
    /// Name of the cluster to copy.
    #[arg(value_name = "CLUSTER")]
    from: String,
    /// Name of the new cluster. Default: the name of the old one followed by `-fork`.
    #[arg(value_name = "NAME")]
    name: Option<String>,
    /// Leave out the plugins of the other cluster.
    #[arg(long)]
    no_plugins: bool,
    #[command(flatten)]
    new: NewCluster,
}

pub(crate) fn run(arguments: Arguments) -> Result<(), Failure> {
    let name = arguments.name.unwrap_or_else(|| format!("{}-fork", arguments.from));
    let restore = Restore {
        cluster: Some(arguments.from),
        plugins: arguments.no_plugins.then_some(false),
        ..Restore::default()
    };
    create::create_cluster(name, Some(restore), arguments.new)
}
