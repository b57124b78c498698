//! Packages that a command of cargo compiles, with their features. Unlike `cargo metadata`, this depends on the selected packages.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;

use crate::command::{self, cargo};
use crate::repo::Repo;

/// Output of `cargo tree` for Linux on x86-64, so that it is the same on all machines.
pub(crate) struct Tree {
    /// Features by package, such as `tokio v1.54.1`.
    pub(crate) features: BTreeMap<String, BTreeSet<String>>,
}

impl Tree {
    /// Runs `cargo tree`. `selection` has its flags for packages and edges.
    pub(crate) fn read(repo: &Repo, selection: &str) -> Result<Self> {
        let flags = "--locked --target=x86_64-unknown-linux-gnu --prefix=none --format={p}|{f}|";
        let output = command::output(cargo(repo, &format!("tree {flags} {selection}")))?;
        Ok(Self::parse(&output))
    }

    /// Parses lines of the form `PACKAGE|FEATURES|`.
    pub(crate) fn parse(output: &str) -> Self {
        let mut features = BTreeMap::<_, BTreeSet<_>>::new();
        let lines = output
            .lines()
            .filter_map(|line| line.rsplit_once('|')?.0.split_once('|'));
        for (package, enabled) in lines {
            // A folder or `(proc-macro)` may follow the version.
            let package = package.split_once(" (").map_or(package, |(package, _)| package);
            let enabled = enabled.split_terminator(',').map(str::to_owned);
            features.entry(package.to_owned()).or_default().extend(enabled);
        }
        Self { features }
    }
}
