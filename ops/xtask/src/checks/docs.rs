//! Builds the API docs without warnings and runs their examples. All links in doc comments must be valid, including
//! those of private items and optional features.

use anyhow::Result;

use super::Outcome;
use crate::command::{self, cargo};
use crate::packages::Packages;
use crate::repo::Repo;

pub(super) fn run(repo: &Repo, packages: &Packages) -> Result<Outcome> {
    let doc = "doc {packages} --locked --no-deps --all-features --document-private-items";
    let rustdoc = repo.root().join("ops/xtask/rustdoc.sh").display().to_string();
    packages.run(repo, doc, &[("RUSTDOCFLAGS", "-D warnings"), ("RUSTDOC", &rustdoc)])?;
    // rustdoc needs a minute to find out that there are no examples. nextest doesn't run examples.
    if has_runnable_examples(repo)? {
        command::run(cargo(repo, "test --locked --workspace --doc"))?;
    }
    Ok(Outcome::Passed)
}

fn has_runnable_examples(repo: &Repo) -> Result<bool> {
    for file in repo.files()?.iter().filter(|file| file.ends_with(".rs")) {
        if has_runnable_example(&repo.read(file)?) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether a doc comment contains a code block that rustdoc compiles.
fn has_runnable_example(source: &str) -> bool {
    let comments = source.lines().map(str::trim_start);
    let comments = comments.filter_map(|line| line.strip_prefix("///").or_else(|| line.strip_prefix("//!")));
    let fences = comments.filter_map(|line| line.trim().strip_prefix("```"));
    // Every second fence ends a block. rustdoc takes any word that it doesn't know for another language.
    let is_rust = |word: &str| {
        matches!(word, "" | "rust" | "no_run" | "should_panic" | "compile_fail") || word.starts_with("edition")
    };
    fences.step_by(2).any(|words| words.split(',').any(is_rust))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn code_blocks_run_unless_their_language_excludes_them() {
        let example =
            |language: &str| format!("/// An example:\n///\n/// ```{language}\n/// 1 + 1;\n/// ```\nfn f() {{}}\n");

        assert!(has_runnable_example(&example("")));
        assert!(has_runnable_example(&(example("text") + &example("should_panic"))));
        assert!(!has_runnable_example(&(example("modules") + &example("ignore"))));
    }
}
