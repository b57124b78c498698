//! Checks that all packages use the lints of the root `Cargo.toml`. Without the section `[lints]`, a package would
//! compile without any of them, including `unsafe_code = "forbid"`.

use anyhow::Result;

use super::Outcome;
use crate::finding::Finding;
use crate::repo::Repo;
use crate::workspace;

pub(super) fn run(repo: &Repo) -> Result<Outcome> {
    let mut findings = Vec::new();
    for member in workspace::members(repo)? {
        let manifest = member.manifest();
        if !uses_workspace_lints(&repo.read(&manifest)?) {
            findings.push(Finding {
                at: manifest,
                problem: format!("{} does not use the lints of the workspace", member.package),
                hint: "add a section `[lints]` with `workspace = true`".to_owned(),
            });
        }
    }
    Ok(findings.into())
}

fn uses_workspace_lints(manifest: &str) -> bool {
    let mut lines = manifest
        .lines()
        .map(str::trim)
        .filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines.any(|line| line == "[lints]") && lines.next() == Some("workspace = true")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_manifest_without_the_section_is_refused() {
        for manifest in [
            "",
            "[package]\nworkspace = true\n",
            "[lints]\n[dependencies]\n",
            "[lints]\n",
            "# [lints]\nworkspace = true",
        ] {
            assert!(!uses_workspace_lints(manifest), "{manifest:?}");
        }
    }

    #[test]
    fn a_manifest_with_the_section_passes() {
        assert!(uses_workspace_lints(
            "[package]\nname = \"a\"\n\n[lints]\n# all of them\nworkspace = true\n"
        ));
    }
}
