//! Join file: the description of a running quorum for log nodes that join it. All of them can use the same file.
//! A file is read back as it was written, and a file with other contents is not overwritten. It contains no secret, and
//! nothing that identifies a single node: each node generates its own incarnation.

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::num::NonZeroU32;
use std::path::Path;

use anyhow::{Context, anyhow, ensure};
use serde::Deserialize;
use tenure_log_node::{Join, QuorumView};
use tenure_log_storage::QuorumId;
use tenure_program::failure::{Failure, OrHint};
use tenure_program::settings;
use tenure_types::{Incarnation, LeaseLength};

/// File format that this release writes, and the only one that it reads.
const FORMAT: u32 = 1;
const CREATE_HINT: &str = "create it with tenure log invite";

/// Description of a running quorum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Invitation {
    /// Id of the quorum.
    pub(crate) quorum: QuorumId,
    /// Number of log groups.
    pub(crate) groups: u32,
    /// Longest lease that a shard may request.
    pub(crate) lease_max: LeaseLength,
}

impl From<&QuorumView> for Invitation {
    fn from(view: &QuorumView) -> Self {
        Self {
            quorum: view.quorum,
            groups: view.groups,
            lease_max: view.lease_max,
        }
    }
}

impl Invitation {
    /// Returns the parameters with which a node joins. The incarnation is that of its new folder.
    pub(crate) fn into_join(self, incarnation: Incarnation) -> Join {
        Join {
            quorum: self.quorum,
            groups: self.groups,
            lease_max: self.lease_max,
            incarnation,
        }
    }
}

/// Writes the file. Succeeds if the same file exists already.
pub fn write(invitation: &Invitation, path: &Path) -> Result<(), Failure> {
    let text = text_of(invitation);
    let created = OpenOptions::new().write(true).create_new(true).open(path);
    let written = match created {
        Ok(mut file) => file.write_all(text.as_bytes()).and_then(|()| file.sync_all()),
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            if fs::read_to_string(path).is_ok_and(|found| found == text) {
                return Ok(());
            }
            let error = anyhow!("{} already exists, and belongs to another quorum", path.display());
            return Err(Failure::new(error, "choose another name"));
        }
        Err(error) => Err(error),
    };
    let could_not = || format!("could not write {}", path.display());
    written
        .with_context(could_not)
        .or_hint("check the disk, and that the folder exists and this user may write there")
}

/// Reads a file that [`write()`] wrote.
pub(crate) fn read(path: &Path) -> Result<Invitation, Failure> {
    let text: Text = settings::read(path, CREATE_HINT)?;
    let invitation = text.into_invitation();
    invitation
        .with_context(|| format!("{} cannot be used", path.display()))
        .or_hint(CREATE_HINT)
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Text {
    format: u32,
    quorum: String,
    groups: NonZeroU32,
    lease_max_millis: u32,
}

impl Text {
    fn into_invitation(self) -> anyhow::Result<Invitation> {
        let format = self.format;
        ensure!(
            format == FORMAT,
            "it has format {format}, but this release reads only format {FORMAT}"
        );
        let lease_max = LeaseLength::from_millis(self.lease_max_millis).context("lease_max_millis must not be 0")?;
        Ok(Invitation {
            quorum: self.quorum.parse()?,
            groups: self.groups.get(),
            lease_max,
        })
    }
}

fn text_of(invitation: &Invitation) -> String {
    let Invitation {
        quorum,
        groups,
        lease_max,
    } = invitation;
    let lease_max_millis = lease_max.as_millis();
    format!(
        "# How a log node with an empty folder joins this quorum, as its join_file. Any number of nodes may use it, at any time;\n\
         # each becomes a voter by tenure log add or tenure log replace.\n\
         format = {FORMAT}\n\
         quorum = \"{quorum}\"\n\
         groups = {groups}\n\
         lease_max_millis = {lease_max_millis}\n"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn invitation(quorum: u128) -> Invitation {
        Invitation {
            quorum: QuorumId::new(quorum),
            groups: 8,
            lease_max: LeaseLength::from_millis(3000).unwrap(),
        }
    }

    #[test]
    fn an_invitation_is_read_back_as_written_and_may_be_written_twice() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("join.toml");
        write(&invitation(7), &path).unwrap();
        write(&invitation(7), &path).unwrap();
        assert_eq!(read(&path).unwrap(), invitation(7));
        let message = write(&invitation(8), &path).unwrap_err().to_string();
        assert!(message.contains("belongs to another quorum"), "{message}");
        assert_eq!(read(&path).unwrap(), invitation(7));
    }

    #[test]
    fn a_bootstrap_file_is_not_a_join_file() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("join.toml");
        fs::write(&path, text_of(&invitation(7)) + "[[members]]\nnode = 1\n").unwrap();
        let message = read(&path).unwrap_err().to_string();
        assert!(message.contains("unknown field `members`"), "{message}");
    }
}
