//! Checks that the usual commands agree on the features of external packages. Otherwise one after another compiles such a package again,
//! with everything that depends on it.

use anyhow::Result;

use super::Outcome;
use crate::finding::Finding;
use crate::repo::Repo;
use crate::tree::Tree;

/// Packages whose tests take longest to build.
const TESTED: [&str; 5] = [
    "tenure",
    "tenure-control-server",
    "tenure-log-node",
    "tenure-server",
    "tenure-tenant",
];

pub(super) fn run(repo: &Repo) -> Result<Outcome> {
    let mut findings = Vec::new();
    let all = Tree::read(repo, "--edges=normal,dev,no-proc-macro --workspace --exclude xtask")?;
    for tested in TESTED {
        let tree = Tree::read(repo, &format!("--edges=normal,dev,no-proc-macro --package {tested}"))?;
        findings.extend(differing(&tree, &all).map(|package| Finding {
            at: "ops/testing/features/Cargo.toml".to_owned(),
            problem: format!("{package} has other features in the tests of {tested} than in those of the workspace"),
            hint: "run `cargo hakari generate`".to_owned(),
        }));
    }
    let product = Tree::read(repo, "--edges=normal --package tenure")?;
    let measured = Tree::read(repo, "--edges=normal --package tenure --package tenure-bench")?;
    findings.extend(differing(&product, &measured).map(|package| Finding {
        at: "ops/testing/bench/Cargo.toml".to_owned(),
        problem: format!(
            "the benchmark changes the features of {package}, so it measures another tenure than users have"
        ),
        hint: "do without that feature".to_owned(),
    }));
    Ok(findings.into())
}

/// Returns the external packages that both trees have, with different features.
fn differing<'t>(first: &'t Tree, other: &'t Tree) -> impl Iterator<Item = &'t str> {
    let differs = |(package, features): (&'t String, _)| {
        let is_different = other.features.get(package).is_some_and(|others| others != features);
        (is_different && !package.starts_with("tenure")).then_some(package.as_str())
    };
    first.features.iter().filter_map(differs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_shared_packages_with_other_features_are_found() {
        let first = Tree::parse("a v1|std|\nb v1||\nc v1|std|");
        let other = Tree::parse("a v1|std| (*)\nb v1|std|\nc v2||\nd v1||");
        assert_eq!(differing(&first, &other).collect::<Vec<_>>(), ["b v1"]);
    }
}
