//! Checks that our programs agree on the features of the packages that they share. Otherwise a build of one after another compiles such a
//! package again, with everything that depends on it.

use std::collections::BTreeSet;

use anyhow::Result;

use super::Outcome;
use crate::command::{self, cargo};
use crate::finding::Finding;
use crate::repo::Repo;

/// Program that is built first.
const FIRST: &str = "tenure";
const OTHERS: [&str; 3] = ["tenure-bench", "tenure-evidence", "tenure-kubernetes"];

pub(super) fn run(repo: &Repo) -> Result<Outcome> {
    let (first, mut findings) = (tree(repo, FIRST)?, Vec::new());
    for program in OTHERS {
        findings.extend(differing(&first, &tree(repo, program)?).map(|package| {
            Finding {
                at: "build/features/Cargo.toml".to_owned(),
                problem: format!("{package} has other features in {program} than in {FIRST}"),
                hint: "run `cargo hakari generate`. If the package is ours, remove the feature or enable it for both"
                    .to_owned(),
            }
        }));
    }
    Ok(findings.into())
}

/// Returns a line `PACKAGE|FEATURES|` for each dependency of a program.
fn tree(repo: &Repo, program: &str) -> Result<String> {
    let mut tree = cargo(repo, "tree --locked --edges=normal --prefix=none --format={p}|{f}|");
    tree.args(["--package", program]);
    command::output(tree)
}

/// Returns the packages that both trees have, with different features.
fn differing<'t>(first: &'t str, other: &'t str) -> impl Iterator<Item = &'t str> {
    let packages = |tree: &'t str| -> BTreeSet<_> {
        let lines = tree.lines().filter_map(|line| line.rsplit_once('|'));
        lines.filter_map(|(line, _)| line.split_once('|')).collect()
    };
    let (first, other) = (packages(first), packages(other));
    let others: Vec<_> = other.difference(&first).map(|(package, _)| *package).collect();
    others
        .into_iter()
        .filter(move |package| first.iter().any(|(known, _)| known == package))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_shared_packages_with_other_features_are_found() {
        let first = "a v1|std|\nb v1||\nc v1|std|";
        let other = "a v1|std| (*)\nb v1|std|\nc v2||\nd v1||";
        assert_eq!(differing(first, other).collect::<Vec<_>>(), ["b v1"]);
    }
}
