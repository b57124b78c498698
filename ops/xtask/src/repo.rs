//! Access to the repository on disk.
//! The repository consists of the files that git tracks or would add, so new files are checked before their first
//! commit, and files below `target` never are. Paths are relative to the root and use `/`.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};
use cargo_metadata::MetadataCommand;

use crate::command;

/// Repository to check.
pub(crate) struct Repo {
    root: PathBuf,
}

impl Repo {
    /// Finds the repository from which `cargo run` started this program. Uses an environment variable at run time,
    /// because two clones may share a target folder and so the compiled program.
    pub(crate) fn open() -> Result<Repo> {
        Repo::of_package(std::env::var_os("CARGO_MANIFEST_DIR"))
    }

    /// Returns the repository that contains the folder of this package.
    fn of_package(folder: Option<OsString>) -> Result<Repo> {
        let Some(folder) = folder else {
            bail!(
                "CARGO_MANIFEST_DIR is not set, so the repository is unknown\n\
                 hint: start this program with cargo xtask, not by its path"
            );
        };
        let folder = PathBuf::from(folder);
        if !folder.ends_with("ops/xtask") {
            bail!(
                "CARGO_MANIFEST_DIR is {}, which is not the folder ops/xtask of a repository\n\
                 hint: start this program with cargo xtask, not from another package",
                folder.display()
            );
        }
        let root = folder.ancestors().nth(2).context("ops/xtask has no parent folder")?;
        Ok(Repo { root: root.to_owned() })
    }

    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    /// Returns the folder into which cargo builds.
    pub(crate) fn target_folder(&self) -> Result<PathBuf> {
        let metadata = MetadataCommand::new().current_dir(self.root()).no_deps().exec();
        let metadata = metadata.context("could not find the target folder with cargo metadata")?;
        Ok(metadata.target_directory.into())
    }

    /// Reads a file, given by its path relative to the root.
    pub(crate) fn read(&self, path: &str) -> Result<String> {
        std::fs::read_to_string(self.root.join(path)).with_context(|| format!("could not read {path}"))
    }

    /// Writes a file, and creates its folders if necessary.
    pub(crate) fn write(&self, path: &str, text: &str) -> Result<()> {
        let on_disk = self.root.join(path);
        let folder = on_disk
            .parent()
            .with_context(|| format!("{path} has no parent folder"))?;
        std::fs::create_dir_all(folder)
            .and_then(|()| std::fs::write(&on_disk, text))
            .with_context(|| format!("could not write {path}"))
    }

    /// Returns all files of the repository that exist on disk.
    pub(crate) fn files(&self) -> Result<BTreeSet<String>> {
        let mut git = Command::new("git");
        git.current_dir(&self.root)
            .args(["ls-files", "-z", "--cached", "--others", "--exclude-standard"]);
        let listed = command::output(git).context("could not get the files of the repository from git")?;
        let paths = listed.split('\0').filter(|path| !path.is_empty());
        Ok(paths
            .filter(|path| self.root.join(path).is_file())
            .map(str::to_owned)
            .collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_repository_is_determined_at_run_time() {
        let repo = Repo::of_package(Some("/clones/second/ops/xtask".into())).unwrap();

        assert_eq!(repo.root(), Path::new("/clones/second"));
    }

    #[test]
    fn without_the_variable_of_cargo_the_repository_is_unknown() {
        for folder in [None, Some("/clones/second/ops/tenure".into()), Some("ops".into())] {
            let refusal = Repo::of_package(folder).err().unwrap().to_string();

            assert!(refusal.starts_with("CARGO_MANIFEST_DIR is "), "{refusal}");
            assert!(
                refusal.contains("\nhint: start this program with cargo xtask"),
                "{refusal}"
            );
        }
    }
}
