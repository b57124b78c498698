//! Folder of one `tenure dev`.
//! Only one process at a time can use it. A temporary folder is removed when this value is dropped. Apart from that,
//! files of other processes are never touched.

use std::fs::{File, TryLockError};
use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow};
use tempfile::TempDir;
use tenure_program::atomic_file::make_folder;
use tenure_program::failure::{Failure, OrHint};

const TEMPORARY_PREFIX: &str = "tenure-dev-";

#[derive(Debug)]
pub(super) struct Folder {
    path: PathBuf,
    /// The kernel releases the lock when the process ends, so a crash leaves no lock behind.
    _lock: File,
    temporary: Option<TempDir>,
}

impl Folder {
    /// Opens the given folder, which is created if it does not exist, or a temporary one.
    pub(super) fn open(named: Option<&Path>) -> Result<Self, Failure> {
        let temporary = match named {
            Some(_) => None,
            None => {
                let created = tempfile::Builder::new().prefix(TEMPORARY_PREFIX).tempdir();
                Some(
                    created
                        .context("could not create a temporary folder")
                        .or_hint("set TMPDIR to a writable folder")?,
                )
            }
        };
        let path = named.or(temporary.as_ref().map(TempDir::path)).unwrap_or(Path::new(""));
        let hint = "choose a writable folder with --data-dir FOLDER";
        make_folder(path).or_hint(hint)?;
        let absolute = path
            .canonicalize()
            .with_context(|| format!("could not open {}", path.display()));
        let path = absolute.or_hint(hint)?;
        let lock = lock(&path)?;
        Ok(Self {
            path,
            _lock: lock,
            temporary,
        })
    }

    /// Returns the absolute path of the folder.
    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Keeps the folder even if it is temporary, and returns its path.
    pub(super) fn keep(mut self) -> PathBuf {
        self.temporary.take().map(TempDir::keep);
        self.path
    }

    /// Whether the folder is removed at the end.
    pub(super) fn is_temporary(&self) -> bool {
        self.temporary.is_some()
    }
}

fn lock(folder: &Path) -> Result<File, Failure> {
    let path = folder.join("dev.lock");
    let file = File::options().create(true).truncate(false).write(true).open(&path);
    let could_not = || format!("could not lock {}", path.display());
    let hint = "choose a writable folder with --data-dir FOLDER";
    let file = file.with_context(could_not).or_hint(hint)?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(Failure::new(
            anyhow!("{} is in use by another tenure dev", folder.display()),
            "stop it, or choose another folder with --data-dir FOLDER",
        )),
        Err(TryLockError::Error(error)) => Err(error).with_context(could_not).or_hint(hint),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_has_one_user_at_a_time() {
        let parent = tempfile::tempdir().unwrap();
        let path = parent.path().join("a/b");
        let first = Folder::open(Some(&path)).unwrap();
        assert!(!first.is_temporary());
        let message = Folder::open(Some(&path)).unwrap_err().to_string();
        assert!(
            message.contains("is in use by another tenure dev\nhint: stop it"),
            "{message}"
        );
        drop(first);
        Folder::open(Some(&path)).unwrap();
        assert!(path.exists());
    }

    #[test]
    fn a_temporary_folder_is_removed_at_the_end() {
        let folder = Folder::open(None).unwrap();
        let path = folder.path().to_owned();
        assert!(path.is_absolute() && path.exists() && folder.is_temporary());
        drop(folder);
        assert!(!path.exists());
    }

    #[test]
    fn a_file_is_not_accepted_as_a_folder() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let message = Folder::open(Some(file.path())).unwrap_err().to_string();
        assert!(message.contains("hint: choose a writable folder"), "{message}");
    }
}
