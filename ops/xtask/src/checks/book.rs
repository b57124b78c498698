//! Checks that every page of `ops/docs` is in the table of contents, and that mdBook builds the book without a warning.
//! The build is skipped if mdBook is not installed. `.ci/run` takes it from conda-forge.

use anyhow::Result;

use super::Outcome;
use crate::book::{self, FOLDER, INSTALL_HINT, SUMMARY};
use crate::command::is_on_path;
use crate::finding::Finding;
use crate::repo::Repo;

pub(super) fn run(repo: &Repo) -> Result<Outcome> {
    let listed = book::pages(repo)?;
    let is_missing = |file: &String| file.starts_with(FOLDER) && file.ends_with(".md") && !listed.contains(file);
    let missing = Vec::from_iter(repo.files()?.into_iter().filter(is_missing).map(|at| Finding {
        at,
        problem: "the page is not in the book".to_owned(),
        hint: format!("add it to {SUMMARY}"),
    }));
    if !missing.is_empty() {
        return Ok(missing.into());
    }
    if !is_on_path("mdbook") {
        let reason = format!("mdbook is not on the PATH ({INSTALL_HINT})");
        return Ok(Outcome::NotRun { reason });
    }
    book::build(repo).map(|_| Outcome::Passed)
}
