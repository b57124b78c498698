//! `cargo xtask verify --changed`: finds the packages that a change affects.
//! Includes a package if one of its files changed, if it depends on an affected package in any way, or if its Rust code
//! reads a changed file of another folder. The result may contain too many packages, but none is missing.

use std::collections::BTreeSet;
use std::process::Command;

use anyhow::{Context, Result};

use crate::command;
use crate::repo::Repo;
use crate::workspace::{self, Member};

/// Files outside of packages that affect all packages.
const GLOBAL: [&str; 5] = ["Cargo.toml", "Cargo.lock", "clippy.toml", ".cargo/", ".config/"];

/// Returns the names of all packages affected by changes since `base`, committed or not. `base` defaults to the
/// upstream of the branch, or to the last commit.
pub(crate) fn packages(repo: &Repo, base: Option<&str>) -> Result<BTreeSet<String>> {
    let base = match base {
        Some(base) => base.to_owned(),
        None => git(repo, &["rev-parse", "--abbrev-ref", "@{upstream}"]).unwrap_or_else(|_| "HEAD".to_owned()),
    };
    let base = base.trim();
    let differ = ["diff", "--name-only", "--no-renames", "--merge-base", base];
    let differ = git(repo, &differ).with_context(|| format!("could not get the changes since {base} from git"))?;
    let new = git(repo, &["ls-files", "--others", "--exclude-standard"])?;
    let changed: BTreeSet<_> = differ.lines().chain(new.lines()).map(str::to_owned).collect();
    println!("{} files changed since {base}", changed.len());
    let rust = repo.files()?.into_iter().filter(|file| file.ends_with(".rs"));
    let sources = rust
        .map(|file| repo.read(&file).map(|text| (file, text)))
        .collect::<Result<Vec<_>>>()?;
    Ok(affected(&changed, &workspace::members(repo)?, &sources))
}

fn git(repo: &Repo, arguments: &[&str]) -> Result<String> {
    let mut git = Command::new("git");
    git.current_dir(repo.root()).args(arguments);
    command::output(git)
}

/// Returns the affected packages. `sources` contains all Rust files with their text.
fn affected(changed: &BTreeSet<String>, members: &[Member], sources: &[(String, String)]) -> BTreeSet<String> {
    let is_global = |file: &String| {
        let matches = |global: &&str| *file == **global || (global.ends_with('/') && file.starts_with(*global));
        GLOBAL.iter().any(matches)
    };
    if changed.iter().any(is_global) {
        return members.iter().map(|member| member.package.clone()).collect();
    }
    // Code refers to a file by a relative path, so compare only the end of the path.
    let read: Vec<_> = changed.iter().map(|file| format!("{}\"", end(file))).collect();
    let touched = |member: &&Member| {
        let folder = format!("{}/", member.folder);
        let reads = |text: &String| read.iter().any(|name| text.contains(name));
        changed.iter().any(|file| file.starts_with(&folder))
            || sources
                .iter()
                .any(|(file, text)| file.starts_with(&folder) && reads(text))
    };
    let mut affected: BTreeSet<_> = members.iter().filter(touched).map(|member| &member.folder).collect();
    loop {
        let depends = |member: &&Member| {
            let mut ours = member
                .dependencies
                .iter()
                .filter_map(|dependency| dependency.ours.as_ref());
            ours.any(|folder| affected.contains(folder))
        };
        let more: Vec<_> = members.iter().filter(depends).map(|member| &member.folder).collect();
        let before = affected.len();
        affected.extend(more);
        if affected.len() == before {
            break;
        }
    }
    let is_affected = |member: &&Member| affected.contains(&member.folder);
    members
        .iter()
        .filter(is_affected)
        .map(|member| member.package.clone())
        .collect()
}

/// Returns the name of a file with that of its folder.
fn end(file: &str) -> &str {
    let mut slashes = file.rmatch_indices('/').map(|(at, _)| at + 1);
    slashes.nth(1).map_or(file, |from| &file[from..])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::architecture::Folder;
    use crate::workspace::{Dependency, Kind};

    /// Returns a workspace in which `ops/tenure` depends on `dataplane/engine` and, for tests, on `ops/testing/histories`, and
    /// `dataplane/engine` on `api/types`.
    fn members() -> Vec<Member> {
        let member = |folder: &str, on: &[(&str, Kind)]| Member {
            package: folder.to_owned(),
            folder: Folder::new(folder),
            dependencies: on
                .iter()
                .map(|(to, kind)| Dependency {
                    package: (*to).to_owned(),
                    kind: *kind,
                    ours: Some(Folder::new(to)),
                })
                .collect(),
            targets: vec![],
        };
        vec![
            member("api/types", &[]),
            member("dataplane/engine", &[("api/types", Kind::Normal)]),
            member("ops/testing/histories", &[]),
            member(
                "ops/tenure",
                &[("dataplane/engine", Kind::Normal), ("ops/testing/histories", Kind::Dev)],
            ),
            member("ops/xtask", &[]),
        ]
    }

    fn affected_by(file: &str) -> Vec<String> {
        let sources = [(
            "ops/tenure/tests/page.rs".to_owned(),
            r#"include_str!("../../docs/metrics.md")"#.to_owned(),
        )];
        let changed = BTreeSet::from([file.to_owned()]);
        affected(&changed, &members(), &sources).into_iter().collect()
    }

    #[test]
    fn a_change_affects_its_package_and_all_dependents() {
        assert_eq!(
            affected_by("api/types/src/lib.rs"),
            ["api/types", "dataplane/engine", "ops/tenure"]
        );
        assert_eq!(
            affected_by("ops/testing/histories/src/lib.rs"),
            ["ops/tenure", "ops/testing/histories"]
        );
        assert_eq!(affected_by("ops/xtask/src/main.rs"), ["ops/xtask"]);
    }

    #[test]
    fn a_page_affects_the_packages_whose_code_reads_it() {
        assert_eq!(affected_by("ops/docs/metrics.md"), ["ops/tenure"]);
        assert_eq!(affected_by("ops/docs/other.md"), [""; 0]);
    }

    #[test]
    fn global_files_affect_all_packages() {
        for file in ["Cargo.toml", "Cargo.lock", ".cargo/config.toml", "clippy.toml"] {
            assert_eq!(affected_by(file).len(), members().len(), "{file}");
        }
    }
}
