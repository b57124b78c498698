//! `--die-with-parent`: ends a process when its parent dies. For the processes of `tenure dev` and of tests.
//! The process is killed however the parent dies, and even if it is stopped itself. The parent must start it on a
//! thread that lives as long as the parent, because the kernel reacts to the end of that thread.

use anyhow::{Context, bail};
use clap::Args;
use rustix::process::{Pid, Signal, getppid, set_parent_process_death_signal};

use crate::failure::{Failure, OrHint};

/// Flag of every command that runs until it is stopped.
#[derive(Args)]
pub struct DieWithParent {
    /// Die when the parent process dies. With its process id, also if the parent is dead already.
    #[arg(long, value_name = "PID", num_args = 0..=1, require_equals = true)]
    die_with_parent: Option<Option<u32>>,
}

impl DieWithParent {
    /// Applies the flag, if it was given.
    pub fn apply(&self) -> Result<(), Failure> {
        match self.die_with_parent {
            Some(parent) => die_with(parent).or_hint("start it again, or without --die-with-parent"),
            None => Ok(()),
        }
    }
}

/// Asks the kernel to kill this process when its parent dies. If `parent` is given, it must be the process id of the
/// parent; so a parent that died before this call is detected.
fn die_with(parent: Option<u32>) -> anyhow::Result<()> {
    // 1. Request the signal. 2. Check the parent. If the parent dies after 1, the kernel sends the signal. If it dies before, 2 detects it.
    set_parent_process_death_signal(Some(Signal::KILL))
        .context("could not request a signal for the death of the parent")?;
    let now = getppid().map(|parent| Pid::as_raw(Some(parent)).unsigned_abs());
    if parent.is_some() && parent != now {
        bail!("the parent has died already");
    }
    Ok(())
}
