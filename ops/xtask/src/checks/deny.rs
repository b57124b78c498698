//! Checks licences, sources and banned crates with cargo-deny, as configured in `deny.toml`. Leaves out security
//! advisories, because they need access to other servers than crates.io, and change without a change of the repository.
//! Skipped if cargo-deny is not installed, because building it takes minutes. `.ci/run` takes it from conda-forge.

use anyhow::Result;

use super::Outcome;
use crate::command::{self, cargo, is_on_path};
use crate::repo::Repo;

pub(super) fn run(repo: &Repo) -> Result<Outcome> {
    if !is_on_path("cargo-deny") {
        return Ok(Outcome::NotRun {
            reason: "cargo-deny is not on the PATH (cargo install cargo-deny --locked)".into(),
        });
    }
    command::run(cargo(
        repo,
        "deny --locked --all-features check --hide-inclusion-graph bans licenses sources",
    ))?;
    Ok(Outcome::Passed)
}
