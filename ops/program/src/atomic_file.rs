//! Atomic writes of files.
//! Readers see either the old content or the new one, also after a crash. The file has its mode before it has any
//! content. Only one process may write a file at a time.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::Path;

use anyhow::{Context, Result};

/// Mode of files that only their owner can read.
pub const PRIVATE: u32 = 0o600;
/// Mode of files that everybody can read.
pub const PUBLIC: u32 = 0o644;

/// Writes a file atomically, replacing an existing one.
pub fn replace(path: &Path, text: &str, mode: u32) -> Result<()> {
    replace_bytes(path, text.as_bytes(), mode).with_context(|| format!("could not write {}", path.display()))
}

/// Creates a folder that only its owner can access. Keeps an existing one.
pub fn make_folder(path: &Path) -> Result<()> {
    let made = fs::DirBuilder::new().mode(0o700).recursive(true).create(path);
    made.with_context(|| format!("could not create the folder {}", path.display()))
}

fn replace_bytes(path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    let name = path.file_name().ok_or(io::ErrorKind::InvalidInput)?;
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
    let folder = folder.unwrap_or(Path::new("."));
    let mut new = name.to_owned();
    new.push(".new");
    let new = folder.join(new);
    // A file left by a crash may have another mode.
    match fs::remove_file(&new) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        Ok(()) | Err(_) => {}
    }
    let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(&new)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    fs::rename(&new, path)?;
    File::open(folder)?.sync_all()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn replacing_a_file_sets_its_content_and_mode() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("a.json");
        for (old, name) in [("older", "a.json"), ("half", "a.json.new")] {
            fs::write(folder.path().join(name), old).unwrap();
        }
        replace(&path, "new", PRIVATE).unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), "new");
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, PRIVATE);
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
    }
}
