//! `tenure completion`: completion scripts for shells.

use clap::{Args, Command, ValueEnum};
use clap_complete::Shell;
use tenure_cli::output;
use tenure_program::failure::Failure;

#[derive(Args)]
pub(crate) struct Arguments {
    /// Name of the shell. For bash: `source <(tenure completion bash)`.
    #[arg(value_name = "SHELL")]
    shell: ShellName,
}

/// Supported shells.
#[derive(Debug, Clone, Copy, ValueEnum)]
enum ShellName {
    Bash,
    Zsh,
    Fish,
}

/// Prints the script for this command line.
pub(crate) fn run(arguments: &Arguments, mut command: Command) -> Result<(), Failure> {
    let shell = match arguments.shell {
        ShellName::Bash => Shell::Bash,
        ShellName::Zsh => Shell::Zsh,
        ShellName::Fish => Shell::Fish,
    };
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut command, "tenure", &mut script);
    output::print_verbatim(&String::from_utf8_lossy(&script))
}
