//! Checks of `cargo xtask verify`, one per file, in the order in which they run: fast ones first.
//! To add a check, add a file here and an entry in `ALL`.

mod book;
mod clippy;
mod deny;
mod docs;
mod doors;
mod edges;
mod features;
mod first_build;
mod fmt;
mod generated;
mod links;
mod lints;
mod manifests;
mod modules;
mod mutations;
mod promises;
mod pure_dependencies;
mod pure_source;
mod quirks;
mod released;
mod sources;
mod tests;
mod unsafe_code;

use anyhow::Result;

use crate::finding::Finding;
use crate::packages::Packages;
use crate::repo::Repo;

/// Check of the repository.
pub(crate) struct Check {
    /// Value of `--only`.
    pub(crate) name: &'static str,
    /// Rule that the check enforces.
    pub(crate) rule: &'static str,
    pub(crate) run: Run,
}

/// Function of a check, by its scope.
pub(crate) enum Run {
    /// Takes seconds and always checks the whole tree.
    Tree(fn(&Repo) -> Result<Outcome>),
    /// Compiles, and checks only the selected packages.
    Packages(fn(&Repo, &Packages) -> Result<Outcome>),
}

/// Result of a check. A check that cannot complete returns an error instead.
pub(crate) enum Outcome {
    Passed,
    /// One or more problems.
    Found(Vec<Finding>),
    /// A tool is missing that is optional for this check. Reported and counted separately.
    NotRun {
        reason: String,
    },
}

impl From<Vec<Finding>> for Outcome {
    fn from(findings: Vec<Finding>) -> Outcome {
        if findings.is_empty() {
            Outcome::Passed
        } else {
            Outcome::Found(findings)
        }
    }
}

/// All checks. The tests are last, so that their summary is at the end of the output.
pub(crate) const ALL: &[Check] = &[
    Check {
        name: "fmt",
        rule: "the code is formatted",
        run: Run::Tree(fmt::run),
    },
    Check {
        name: "manifests",
        rule: "every Cargo.toml belongs to the workspace",
        run: Run::Tree(manifests::run),
    },
    Check {
        name: "sources",
        rule: "all external packages come from crates.io",
        run: Run::Tree(sources::run),
    },
    Check {
        name: "edges",
        rule: "packages are on the map and have only allowed dependencies",
        run: Run::Tree(edges::run),
    },
    Check {
        name: "modules",
        rule: "the modules of the servers import each other in the order of their lib.rs",
        run: Run::Tree(modules::run),
    },
    Check {
        name: "doors",
        rule: "each heavy library is used only by its designated package",
        run: Run::Tree(doors::run),
    },
    Check {
        name: "pure-dependencies",
        rule: "pure packages depend only on allowed crates, and on no runtime",
        run: Run::Tree(pure_dependencies::run),
    },
    Check {
        name: "pure-source",
        rule: "pure packages use no clocks, sockets, files or threads",
        run: Run::Tree(pure_source::run),
    },
    Check {
        name: "features",
        rule: "the usual commands compile external packages with the same features",
        run: Run::Tree(features::run),
    },
    Check {
        name: "first-build",
        rule: "the product has no more packages than recorded, and no feature for tests",
        run: Run::Tree(first_build::run),
    },
    Check {
        name: "lints",
        rule: "all packages use the lints of the workspace",
        run: Run::Tree(lints::run),
    },
    Check {
        name: "unsafe",
        rule: "only the host calls of the SDK contain unsafe code",
        run: Run::Tree(unsafe_code::run),
    },
    Check {
        name: "promises",
        rule: "every Rust file starts with a description",
        run: Run::Tree(promises::run),
    },
    Check {
        name: "quirks",
        rule: "special cases for client libraries are in one file, with their tests",
        run: Run::Tree(quirks::run),
    },
    Check {
        name: "links",
        rule: "links between Markdown pages are valid",
        run: Run::Tree(links::run),
    },
    Check {
        name: "book",
        rule: "every page is in the book, and the book builds",
        run: Run::Tree(book::run),
    },
    Check {
        name: "mutations",
        rule: "the mutations of `mutate` match the code",
        run: Run::Tree(mutations::run),
    },
    Check {
        name: "generated",
        rule: "generated code and pages match their sources",
        run: Run::Tree(generated::run),
    },
    Check {
        name: "released",
        rule: "the interfaces of each release are unchanged, or extended",
        run: Run::Tree(released::run),
    },
    Check {
        name: "deny",
        rule: "licences, sources and crates are allowed by deny.toml",
        run: Run::Tree(deny::run),
    },
    Check {
        name: "clippy",
        rule: "all targets compile without warnings",
        run: Run::Packages(clippy::run),
    },
    Check {
        name: "docs",
        rule: "the API docs build, with valid links and passing examples",
        run: Run::Packages(docs::run),
    },
    Check {
        name: "tests",
        rule: "all tests pass",
        run: Run::Packages(tests::run),
    },
];
