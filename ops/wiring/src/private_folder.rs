//! Permissions of folders that contain keys or data of tenants.
//! Other users of the machine can read nothing in them, even if the folder was created by hand or by an earlier
//! version. Files that are written later are private by the umask of the process.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use anyhow::Context;
use tenure_program::failure::{Failure, OrHint};
use tracing::warn;

const PERMISSIONS_OF_OTHERS: u32 = 0o077;

/// Removes the permissions of other users on a folder. Does nothing if the folder does not exist.
pub(crate) fn close_to_others(folder: &Path) -> Result<(), Failure> {
    let closed = match close(folder) {
        // The folder belongs to another user, for example because it is a container volume: change the files in it instead.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => close_entries(folder),
        closed => closed,
    };
    match closed {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error)
            .with_context(|| format!("other users can read the files in {}", folder.display()))
            .or_hint("make the user of this process the owner of the folder, and run chmod -R go-rwx"),
        Ok(()) | Err(_) => Ok(()),
    }
}

fn close_entries(folder: &Path) -> io::Result<()> {
    fs::read_dir(folder)?.try_for_each(|entry| close(&entry?.path()))
}

fn close(path: &Path) -> io::Result<()> {
    let mode = fs::metadata(path)?.permissions().mode();
    if mode & PERMISSIONS_OF_OTHERS == 0 {
        return Ok(());
    }
    fs::set_permissions(path, Permissions::from_mode(mode & !PERMISSIONS_OF_OTHERS))?;
    warn!(path = %path.display(), "removed the permissions of other users");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_users_lose_access_and_a_missing_folder_is_not_created() {
        let folder = tempfile::tempdir().unwrap();
        let mode = || fs::metadata(folder.path()).unwrap().permissions().mode() & 0o777;
        fs::set_permissions(folder.path(), Permissions::from_mode(0o755)).unwrap();
        close_to_others(folder.path()).unwrap();
        assert_eq!(mode(), 0o700);
        let missing = folder.path().join("none");
        close_to_others(&missing).unwrap();
        assert!(!missing.exists());

        let file = folder.path().join("journal");
        fs::write(&file, "").unwrap();
        fs::set_permissions(&file, Permissions::from_mode(0o644)).unwrap();
        close_entries(folder.path()).unwrap();
        assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
    }
}
