//! Selection of the packages for checks that compile.

use std::collections::BTreeSet;

use anyhow::Result;

use crate::changed;
use crate::command::{self, cargo};
use crate::repo::Repo;

/// Name of this package.
const XTASK: &str = "xtask";

/// Package that gives external packages the features that they have in the whole workspace, so that they are not compiled again.
const FEATURES: &str = "tenure-features";

/// Packages to check.
pub(crate) enum Packages {
    /// The whole workspace.
    All,
    /// Only packages with these names.
    Named(BTreeSet<String>),
}

impl Packages {
    /// Selects the packages affected by changes since `base`.
    pub(crate) fn changed(repo: &Repo, base: Option<&str>) -> Result<Packages> {
        changed::packages(repo, base).map(Packages::Named)
    }

    /// Runs a cargo command for the packages, which replace `{packages}` in it. Runs it separately for xtask: its
    /// dependencies are already built for this program, with other features than the rest of the workspace needs.
    pub(crate) fn run(&self, repo: &Repo, command: &str, environment: &[(&str, &str)]) -> Result<()> {
        let mut result = Ok(());
        for selection in self.selections() {
            let mut cargo = cargo(repo, &command.replace("{packages}", &selection));
            cargo.envs(environment.iter().copied());
            // A failure doesn't hide those of the next command.
            result = result.and(command::run(cargo));
        }
        result
    }

    /// Arguments that select the packages, for up to two commands. The larger one is last, so that its report remains.
    fn selections(&self) -> Vec<String> {
        let named = match self {
            Packages::All => return vec![format!("--package {XTASK}"), format!("--workspace --exclude {XTASK}")],
            Packages::Named(named) => named,
        };
        let names = named.iter().map(String::as_str).filter(|name| *name != FEATURES);
        let (xtask, mut others): (Vec<_>, Vec<_>) = names.partition(|name| *name == XTASK);
        if !others.is_empty() {
            others.push(FEATURES);
        }
        [xtask, others]
            .iter()
            .filter(|names| !names.is_empty())
            .map(|names| {
                names
                    .iter()
                    .map(|name| format!("--package {name}"))
                    .collect::<Vec<_>>()
                    .join(" ")
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn xtask_is_selected_separately() {
        let selections =
            |names: &[&str]| Packages::Named(names.iter().map(|name| (*name).to_owned()).collect()).selections();

        assert_eq!(
            selections(&["tenure", "tenure-types", "xtask"]),
            [
                "--package xtask",
                "--package tenure --package tenure-types --package tenure-features"
            ]
        );
        assert_eq!(selections(&[]), [""; 0]);
    }
}
