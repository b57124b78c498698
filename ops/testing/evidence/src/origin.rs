//! Source of the measured binary: the last commit that changed more than Markdown files, and the build time.

use std::path::Path;
use std::process::Command;
use std::time::UNIX_EPOCH;

use anyhow::{Context, Result, ensure};

/// Folder of this package.
const PACKAGE: &str = env!("CARGO_MANIFEST_DIR");
/// Pathspecs of the files that a binary is built from: everything except Markdown.
const SOURCE: [&str; 2] = [":/", ":(top,exclude)*.md"];

/// Source of the measured binary.
#[derive(Debug)]
pub(crate) struct Origin {
    /// Last commit that changed more than Markdown files.
    pub(crate) commit: String,
    /// Whether the work tree differs from the commit, apart from Markdown files.
    pub(crate) is_changed: bool,
    /// Build time of the binary, in seconds since 1970.
    pub(crate) built_at: u64,
    /// Whether the binary is older than the commit.
    pub(crate) is_older: bool,
}

impl Origin {
    pub(crate) fn of(binary: &Path) -> Result<Self> {
        let built = binary.metadata()?.modified()?.duration_since(UNIX_EPOCH)?;
        Self::in_tree(Path::new(PACKAGE), built.as_secs())
    }

    fn in_tree(tree: &Path, built_at: u64) -> Result<Self> {
        let [all, no_markdown] = SOURCE;
        // For merged changes, the merge commit counts: a binary may have been built here before the merge.
        let newest = ["log", "-1", "--first-parent", "--format=%H %ct", "--", all, no_markdown];
        let line = git(tree, &newest)?;
        let (commit, committed_at) = line.split_once(' ').context("no commit contains source files")?;
        let changed = git(tree, &["status", "--porcelain", "--", all, no_markdown])?;
        Ok(Self {
            commit: commit.to_owned(),
            is_changed: !changed.is_empty(),
            built_at,
            is_older: built_at < committed_at.parse::<u64>()?,
        })
    }
}

fn git(tree: &Path, arguments: &[&str]) -> Result<String> {
    let mut git = Command::new("git");
    // These are set in git hooks and may refer to another repository.
    git.env_remove("GIT_DIR").env_remove("GIT_INDEX_FILE");
    let output = git.arg("-C").arg(tree).args(arguments).output();
    let output = output.context("could not run git")?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "git {}: {stderr}", arguments.join(" "));
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn the_source_is_the_last_commit_that_changed_more_than_markdown() {
        let folder = tempfile::tempdir().unwrap();
        let tree = folder.path();
        let commit = || {
            git(tree, &["add", "--all"]).unwrap();
            git(tree, &["commit", "--quiet", "--message=a"]).unwrap();
        };
        git(tree, &["init", "--quiet"]).unwrap();
        for (name, value) in [("user.name", "a"), ("user.email", "a"), ("commit.gpgsign", "false")] {
            git(tree, &["config", name, value]).unwrap();
        }
        fs::write(tree.join("main.rs"), "1").unwrap();
        commit();
        let source = git(tree, &["rev-parse", "HEAD"]).unwrap();
        fs::create_dir(tree.join("docs")).unwrap();
        fs::write(tree.join("docs/page.md"), "1").unwrap();
        commit();
        fs::write(tree.join("docs/page.md"), "2").unwrap();

        let origin = Origin::in_tree(&tree.join("docs"), 0).unwrap();
        assert_eq!(origin.commit, source);
        assert!(origin.is_older && !origin.is_changed);
        fs::write(tree.join("main.rs"), "2").unwrap();
        let origin = Origin::in_tree(tree, u64::MAX).unwrap();
        assert!(!origin.is_older && origin.is_changed);

        git(tree, &["checkout", "--quiet", "-b", "side"]).unwrap();
        commit();
        git(tree, &["checkout", "--quiet", "-"]).unwrap();
        git(tree, &["merge", "--quiet", "--no-ff", "--message=a", "side"]).unwrap();
        let merge = git(tree, &["rev-parse", "HEAD"]).unwrap();
        assert_eq!(Origin::in_tree(tree, 0).unwrap().commit, merge);
    }
}
