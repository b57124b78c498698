//! `tenure upgrade`

use std::thread;
use std::time::Duration;

use clap::Args;
use tenure_admin::{Process, ProcessState, Upgrade, calls};
use tenure_program::failure::Failure;

use crate::api_client::{ApiArguments, ApiClient};
use crate::operation::follow;
use crate::output::say;
use crate::times;

/// Interval between requests for the reports of processes.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Args)]
pub struct Arguments {
    /// Also restart processes that run the installed version, such as after a change of their configuration.
    #[arg(long)]
    all: bool,
    /// Go on despite problems with this reason, such as DiskLow, or despite all problems of this tenant. Can be repeated.
    #[arg(long, value_name = "REASON|TENANT")]
    ignore: Vec<String>,
    /// Check the request and list the processes, but restart nothing.
    #[arg(long)]
    dry_run: bool,
    /// Maximum time to wait. The upgrade continues after it, and after Ctrl-C; tenure operation cancel ends it.
    #[arg(long, value_name = "DURATION", default_value = "2h", value_parser = times::duration)]
    timeout: Duration,
    #[command(flatten)]
    api: ApiArguments,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let client = arguments.api.connect()?;
    let body = Upgrade {
        all: arguments.all,
        ignore: arguments.ignore.clone(),
    };
    wait_for_reports(&client)?;
    let mut restarts = client.send(calls::upgrade(&body, arguments.dry_run))?;
    let (version, names) = (restarts.version.clone(), restarts.processes.join(" "));
    if let Some(first) = restarts.operation.take() {
        say(&format!(
            "restarting with {version}, as operation {}: {names}",
            first.id
        ));
        let ended = follow::wait_for_end(&client, first, arguments.timeout)?;
        follow::outcome(&ended).map_err(|failure| {
            let hint = "tenure doctor says what to do; then run this again. To go back, install the old package everywhere first";
            Failure::new(anyhow::anyhow!(failure.message()), hint).with_note("nothing more is restarted")
        })?;
        say("to spread the primaries again: tenure node rebalance");
        restarts.operation = Some(ended);
    }
    client
        .output
        .show(&restarts, || match arguments.dry_run && !names.is_empty() {
            true => format!("would restart with {version}: {names}\n"),
            false => format!("all processes run {version}\n"),
        })
}

/// Waits until each process that runs has reported since this call, so that a package counts that was installed a moment ago.
fn wait_for_reports(client: &ApiClient) -> Result<(), Failure> {
    let before = client.all(usize::MAX, calls::list_processes)?.items;
    let is_old = |now: &Process| {
        let is_expected = now.state != ProcessState::Silent && now.machine.is_some();
        is_expected
            && before
                .iter()
                .any(|old| (&old.name, &old.seen_at) == (&now.name, &now.seen_at))
    };
    say("asking the machines for their installed versions");
    // One that has stopped reporting soon counts as silent.
    while client.all(usize::MAX, calls::list_processes)?.items.iter().any(is_old) {
        thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}
