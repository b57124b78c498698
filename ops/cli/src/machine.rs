//! Commands for machines with the package and systemd: `init`, `join`, `leave`, `doctor`, `support-bundle`, `machine` and `snapshot move`.
//! A machine runs a log node, a data node and a snapshotter, and one also runs the control plane. They are ordinary servers with ordinary
//! configuration files. Each command finds its next step from those files and from the platform, so it can be repeated after any failure.
//!
//! ```text
//!   init, join ──▶ preflight, store ──▶ setup ──▶ config (files), system (systemd, the user), floating (keepalived)
//!   join, leave ──▶ voters
//! ```

pub(crate) mod bundle;
mod config;
pub(crate) mod doctor;
mod floating;
pub(crate) mod init;
pub(crate) mod join;
pub(crate) mod leave;
pub(crate) mod move_store;
mod preflight;
mod setup;
mod store;
mod system;
mod voters;

use std::collections::{BTreeMap, BTreeSet};

use clap::Subcommand;
use tenure_admin::{Process, ProcessState, calls};
use tenure_program::failure::Failure;

use crate::api_client::ApiArguments;
use crate::output::{Table, or_dash, word};

#[derive(Subcommand)]
pub enum Machine {
    /// List the machines with their processes and versions.
    List(ApiArguments),
}

impl Machine {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let Self::List(api) = self;
        let client = api.connect()?;
        let list = client.all(usize::MAX, calls::list_processes)?;
        client.output.show(&list, || table(&list.items))
    }
}

fn table(processes: &[Process]) -> String {
    let mut machines = BTreeMap::<_, Vec<&Process>>::new();
    for process in processes {
        machines
            .entry((process.machine.as_deref(), &process.hostname))
            .or_default()
            .push(process);
    }
    let mut table = Table::new(&["MACHINE", "NAME", "PROCESSES", "RUNS", "INSTALLED"]);
    for ((address, hostname), processes) in machines {
        let each = |cell: fn(&Process) -> String| {
            let cells = BTreeSet::from_iter(processes.iter().copied().map(cell));
            Vec::from_iter(cells).join(" ")
        };
        let names = each(|process| match process.state {
            ProcessState::Ready => process.name.clone(),
            ProcessState::Starting | ProcessState::Silent => format!("{}:{}", process.name, word(&process.state)),
        });
        let installed = each(|process| or_dash(process.installed_version.as_deref()).to_owned());
        table.push(&[
            or_dash(address),
            hostname,
            &names,
            &each(|process| process.version.clone()),
            &installed,
        ]);
    }
    table.to_string()
}
