//! `tenure log verify --data-dir`: checks the data folder of a stopped log node.
//! Reports all damage that it finds, and changes nothing but the lock file of the folder. If a damaged block hides the
//! rest of a group snapshot, the report says so. Whether the journal has all entries that the node noted as committed
//! is checked by the node's start, not here. Replacing a damaged node is left to the operator.

use std::path::Path;

use anyhow::{Context, anyhow};
use serde::Serialize;
use tenure_log_storage::{BlockFile, BlockFileError, Disk, Identity, OpenFolderError, StdDisk, check};
use tenure_program::failure::{Failure, OrHint};

use crate::output::{Output, size};

const REPLACE: &str = "do not start the node with this folder, but keep the folder; replace the voter";

const CHECK_DISK: &str = "check the disk and its mount, then try again; if it still cannot be read, replace the voter";

/// Result of the check.
#[derive(Debug, Serialize)]
struct Found {
    /// Name such as `log-1`, or `None` if the folder has no identity.
    node: Option<String>,
    segments: usize,
    /// Total size of intact batches and snapshots.
    whole_bytes: u64,
    /// Descriptions of the damaged parts, one sentence each.
    damage: Vec<String>,
    /// Files that the disk could not read, with the errors.
    unread: Vec<String>,
}

pub(super) fn run(folder: &Path, output: Output) -> Result<(), Failure> {
    let disk = StdDisk::open(folder).map_err(refused)?;
    let found = inspect(&disk)?;
    output.show(&found, || text(&found))?;
    let folder = folder.display();
    if !found.damage.is_empty() {
        Err(Failure::new(anyhow!("{folder} is damaged"), REPLACE))
    } else if !found.unread.is_empty() {
        Err(Failure::new(
            anyhow!("{folder} could not be read completely"),
            CHECK_DISK,
        ))
    } else {
        Ok(())
    }
}

fn inspect(disk: &StdDisk) -> Result<Found, Failure> {
    let identity = Identity::read(disk).or_hint(REPLACE)?;
    let checked =
        check(disk).or_hint("check the disk and its mount; a newer format needs the release that wrote it")?;
    let mut found = Found {
        node: identity.map(|identity| format!("log-{}", identity.node.get())),
        segments: checked.segments,
        whole_bytes: checked.bytes,
        damage: checked.damage.iter().map(ToString::to_string).collect(),
        unread: checked.unread.into_iter().map(chain).collect(),
    };
    let names = disk
        .list()
        .context("could not list the folder")
        .or_hint("check the disk")?;
    for name in names.iter().filter(|name| name.ends_with(".snapshot")) {
        inspect_snapshot(disk, name, &mut found)?;
    }
    Ok(found)
}

fn inspect_snapshot(disk: &StdDisk, name: &str, found: &mut Found) -> Result<(), Failure> {
    // Drops the cached pages, so that the check reads the disk itself.
    if let Ok(file) = disk.open(name) {
        file.forget();
    }
    let first = match BlockFile::open(disk, name, |_, _| Ok::<_, BlockFileError>(())) {
        Ok(file) => {
            found.whole_bytes += file.map_or(0, |file| file.bytes());
            return Ok(());
        }
        Err(error) => error,
    };
    let more = match first {
        BlockFileError::Damaged { .. } => {
            found.damage.push(first.to_string());
            BlockFile::damaged_blocks(disk, name)
        }
        BlockFileError::Io { .. } | BlockFileError::Version { .. } | BlockFileError::TooLong { .. } => Err(first),
    };
    match more {
        Ok(blocks) => {
            found.damage.extend(blocks.iter().map(ToString::to_string));
            // The first error is repeated by the blocks, unless it concerns the data before or after them.
            found.damage.dedup();
        }
        Err(error @ BlockFileError::Io { .. }) => found.unread.push(chain(error)),
        Err(error) => return Err(error).or_hint("a newer format needs the release that wrote it"),
    }
    Ok(())
}

/// Formats an error with its causes.
fn chain(error: impl Into<anyhow::Error>) -> String {
    format!("{:#}", error.into())
}

fn refused(error: OpenFolderError) -> Failure {
    let hint = match &error {
        OpenFolderError::InUse { .. } => "stop the node first; without --data-dir the running quorum is verified",
        OpenFolderError::Io { .. } => "use the data_dir of a log node",
    };
    Failure::new(error, hint)
}

fn text(found: &Found) -> String {
    let node = found.node.as_deref().unwrap_or("a folder without an identity");
    let whole = size::text(found.whole_bytes);
    let mut text = format!("{node}: {} segments, {whole} intact\n", found.segments);
    for damage in &found.damage {
        text += &format!("damaged: {damage}\n");
    }
    for unread in &found.unread {
        text += &format!("not read: {unread}\n");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_damage_and_each_read_error_is_a_line() {
        let found = Found {
            node: Some("log-2".to_owned()),
            segments: 3,
            whole_bytes: 64 << 20,
            damage: vec!["segment 1 at byte 4096: x".to_owned(), "y".to_owned()],
            unread: vec!["z".to_owned()],
        };
        let text = text(&found);
        assert!(text.starts_with("log-2: 3 segments, 64"), "{text}");
        assert!(
            text.ends_with("\ndamaged: segment 1 at byte 4096: x\ndamaged: y\nnot read: z\n"),
            "{text}"
        );
    }
}
