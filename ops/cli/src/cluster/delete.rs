//! `tenure cluster delete`

use clap::Args;
use tenure_admin::{Step, calls};
use tenure_program::failure::Failure;
use tenure_program::printable::printable;

use crate::api_client::{ApiArguments, TenantArgument};
use crate::confirm::Confirm;
use crate::operation::follow::{self, Waiting};
use crate::operation::say_how_to_wait;
use crate::output::{say, word};

#[derive(Args)]
pub struct Arguments {
    /// Name of the cluster.
    #[arg(value_name = "NAME")]
    name: String,
    /// Make no final snapshot, so that the cluster cannot be restored.
    #[arg(long)]
    no_final_snapshot: bool,
    /// Time for which the final snapshot is kept, 1h to 365d. Default 7d, or the restore window if that is longer.
    #[arg(long, value_name = "TIME", value_parser = crate::times::seconds, conflicts_with = "no_final_snapshot")]
    retain: Option<u64>,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    waiting: Waiting,
    #[command(flatten)]
    tenant: TenantArgument,
    #[command(flatten)]
    api: ApiArguments,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let client = arguments.api.connect()?;
    let tenant = arguments.tenant.resolve(&client)?;
    let name = &arguments.name;
    let target = printable(&format!("{tenant}/{name}"));
    let for_good = if arguments.no_final_snapshot { ", for good" } else { "" };
    let question = format!("delete cluster {target} and all data in it{for_good}");
    arguments.confirm.ask(&question, name)?;
    let options = calls::Deletion {
        final_snapshot: arguments.no_final_snapshot.then_some(false),
        retain_seconds: arguments.retain,
    };
    let mut change = client.send(calls::delete_cluster(&tenant, name, options))?;
    let Some(operation) = change.operation.take() else {
        return client.output.show(&change, || format!("cluster {target} is deleted\n"));
    };
    let has_snapshot = operation.steps.iter().any(|step| step.name == Step::FINAL_SNAPSHOT);
    if !has_snapshot && !arguments.no_final_snapshot {
        say(
            "no final snapshot is made: an earlier request chose so, the cluster never served, or there is no snapshotter",
        );
    }
    let say_how_to_undo = || {
        if has_snapshot {
            let restore = format!("tenure cluster restore {name} --from {name} --tenant {tenant}");
            say(&printable(&format!("to undo: {restore}")));
        }
    };
    if !arguments.waiting.wait {
        say_how_to_wait(&operation);
        say_how_to_undo();
        let state = word(&change.cluster.state);
        change.operation = Some(operation);
        return client.output.show(&change, || format!("cluster {target} is {state}\n"));
    }
    let operation = follow::wait_for_end(&client, operation, arguments.waiting.timeout.timeout)?;
    let outcome = follow::outcome(&operation);
    let result = match &operation.error {
        _ if outcome.is_ok() => "is deleted",
        Some(error) if error.code == "superseded" => "is left to a later deletion",
        Some(_) | None => "could not be deleted",
    };
    if outcome.is_ok() {
        say_how_to_undo();
    }
    change.operation = Some(operation);
    let shown = client.output.show(&change, || format!("cluster {target} {result}\n"));
    outcome.and(shown)
}
