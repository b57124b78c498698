//! Checks what README's first command compiles, because every user waits for it: no more packages than recorded, and no feature for tests.

use anyhow::Result;

use super::Outcome;
use crate::finding::Finding;
use crate::repo::Repo;
use crate::tree::Tree;

/// Number of packages that `cargo run --release` compiles. Lower it when you remove some.
const PACKAGES_MAX: usize = 423;

/// Features that only tests may enable: tokio's, and our own.
const TEST_FEATURES: [&str; 4] = ["test-util", "contract", "faults", "testing"];

pub(super) fn run(repo: &Repo) -> Result<Outcome> {
    let first = Tree::read(repo, "--edges=normal,build --package tenure")?;
    // `cargo xtask dist` builds both at once.
    let shipped = Tree::read(repo, "--edges=normal --package tenure --package tenure-kubernetes")?;
    Ok(Vec::from_iter(growth(&first, PACKAGES_MAX).into_iter().chain(test_features(&shipped))).into())
}

fn growth(tree: &Tree, packages_max: usize) -> Option<Finding> {
    let packages = tree.features.len();
    (packages > packages_max).then(|| Finding {
        at: file!().to_owned(),
        problem: format!("the first build compiles {packages} packages, but only {packages_max} are recorded"),
        hint: "turn off default features, or do without the package. If it earns its time (see \"The first build\" in CONTRIBUTING.md), \
               raise PACKAGES_MAX, and say in the commit how many seconds it costs"
            .to_owned(),
    })
}

fn test_features(tree: &Tree) -> impl Iterator<Item = Finding> {
    tree.features.iter().flat_map(|(package, features)| {
        let enabled = TEST_FEATURES.into_iter().filter(|feature| features.contains(*feature));
        enabled.map(move |feature| Finding {
            at: "Cargo.toml".to_owned(),
            problem: format!("the product has the feature {feature} of {package}, which is for tests"),
            hint: "enable it under [dev-dependencies]. `cargo tree --edges=normal,features --invert PACKAGE` shows who does".to_owned(),
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_version_of_a_package_counts_once() {
        let tree = Tree::parse("a v1 (/a)|std|\nb v1||\nb v1|std| (*)\nb v2||\n\nc v1 (proc-macro)||");
        assert!(growth(&tree, 4).is_none());
        assert!(growth(&tree, 3).is_some());
    }

    #[test]
    fn features_for_tests_are_refused() {
        let found = |features| test_features(&Tree::parse(&format!("tokio v1|{features}|"))).count();
        assert_eq!((found("net,time"), found("net,test-util,time")), (0, 1));
    }
}
