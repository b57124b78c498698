//! Confirmation of actions that cannot be undone.
//! Requires either `--yes` or the name, typed at a terminal.

use std::io::{self, BufRead, IsTerminal, Write};

use anyhow::anyhow;
use clap::Args;
use tenure_program::failure::Failure;
use tenure_program::wrap::wrapped;

#[derive(Args)]
pub struct Confirm {
    /// Do not ask for confirmation. Required without a terminal.
    #[arg(short, long)]
    yes: bool,
}

impl Confirm {
    /// Returns an error unless `--yes` was given or the user types `name`.
    pub(crate) fn ask(&self, what: &str, name: &str) -> Result<(), Failure> {
        if self.yes {
            return Ok(());
        }
        if !io::stdin().is_terminal() {
            let error = anyhow!("confirmation is needed to {what}, but there is no terminal");
            return Err(Failure::usage(error, "add --yes to confirm"));
        }
        // If stderr is closed, nobody sees the question, and the line will not be the name.
        let _ = write!(
            io::stderr(),
            "{}\nType {name} to confirm: ",
            wrapped(&format!("This will {what}."))
        );
        let mut line = String::new();
        let read = io::stdin().lock().read_line(&mut line);
        if read.is_ok() && line.trim() == name {
            Ok(())
        } else {
            Err(Failure::new(
                anyhow!("not confirmed: nothing was changed"),
                "type the name, or add --yes",
            ))
        }
    }
}
