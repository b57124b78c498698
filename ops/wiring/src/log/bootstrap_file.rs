//! Bootstrap file of a log quorum: its id, its settings and its first members. Every member gets the same file.
//! A file is read back as it was written. An existing file is never overwritten: nodes that start with different files
//! under one name would belong to different quorums. The log node defines what a bootstrap means.

use std::collections::BTreeSet;
use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::num::{NonZeroU32, NonZeroU64};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use anyhow::{Context, anyhow, ensure};
use rand::RngExt;
use serde::Deserialize;
use tenure_log_node::{Bootstrap, Member};
use tenure_log_storage::QuorumId;
use tenure_program::failure::{Failure, OrHint};
use tenure_program::machine_clock::MachineClock;
use tenure_program::{settings, timestamp};
use tenure_types::{Clock, Incarnation, LeaseLength, NodeId, WallTime};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// File format that this release writes, and the only one that it reads.
const FORMAT: u32 = 1;
const CREATE_HINT: &str = "create it with tenure log bootstrap, and give every member the same file";

/// Time in which the file can start a quorum: one day. It is enough to start all members, and ends before voters are replaced.
const VALID_FOR_MILLIS: u64 = 24 * 60 * 60 * 1000;

/// Default number of log groups.
pub const GROUPS_DEFAULT: NonZeroU32 = NonZeroU32::MIN;
/// Default for the longest lease that the quorum grants.
pub const LEASE_MAX_MILLIS_DEFAULT: NonZeroU32 = NonZeroU32::new(3000).unwrap();

/// Describes a new quorum. Fails if a number or an address is listed twice.
pub fn generate(
    members: Vec<(NodeId, String)>,
    groups: NonZeroU32,
    lease_max_millis: NonZeroU32,
    now: WallTime,
    rng: &mut impl RngExt,
) -> anyhow::Result<Bootstrap> {
    let members = Vec::from_iter(members.into_iter().map(|(node, address)| Member {
        node,
        address,
        incarnation: random_incarnation(rng),
    }));
    check(&members)?;
    Ok(Bootstrap {
        quorum: QuorumId::new(rng.random()),
        groups: groups.get(),
        lease_max: LeaseLength::from_millis(lease_max_millis.get()).context("a lease must be longer than 0 ms")?,
        good_until: WallTime::from_unix_millis(now.as_unix_millis().saturating_add(VALID_FOR_MILLIS)),
        members,
    })
}

/// Writes the file of a quorum that begins with log-1 alone, and has the default settings.
pub fn write_of_one(path: &Path, address: String) -> Result<(), Failure> {
    let (members, now) = (vec![(NodeId::new(1), address)], MachineClock.wall());
    let bootstrap = generate(members, GROUPS_DEFAULT, LEASE_MAX_MILLIS_DEFAULT, now, &mut rand::rng());
    write(&bootstrap.or_hint("check the address of the log node")?, path)
}

/// Returns a random incarnation for a data folder.
pub(crate) fn random_incarnation(rng: &mut impl RngExt) -> Incarnation {
    loop {
        if let Some(incarnation) = Incarnation::new(rng.random()) {
            return incarnation;
        }
    }
}

/// Writes the file. Fails if it exists.
pub fn write(bootstrap: &Bootstrap, path: &Path) -> Result<(), Failure> {
    let could_not = || format!("could not write {}", path.display());
    let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
    let mut file = match file {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            return Err(Failure::new(
                anyhow!(
                    "{} already exists, and a quorum may have been started with it",
                    path.display()
                ),
                "choose another name; remove the old file only if no node was ever started with it",
            ));
        }
        Err(error) => {
            return Err(error)
                .with_context(could_not)
                .or_hint("check that its folder exists and that this user may write there");
        }
    };
    let written = file
        .write_all(text_of(bootstrap).as_bytes())
        .and_then(|()| file.sync_all());
    if written.is_err() {
        // A partial file would block the next attempt.
        let _ = fs::remove_file(path);
    }
    written.with_context(could_not).or_hint("check the disk")
}

/// Reads a file that [`write()`] wrote.
pub fn read(path: &Path) -> Result<Bootstrap, Failure> {
    let text: Text = settings::read(path, CREATE_HINT)?;
    let bootstrap = text
        .into_bootstrap()
        .with_context(|| format!("{} cannot be used", path.display()));
    bootstrap.or_hint(CREATE_HINT)
}

/// Checks that there are members, that their addresses are valid, and that no node or address is listed twice.
fn check(members: &[Member]) -> anyhow::Result<()> {
    ensure!(!members.is_empty(), "a quorum needs at least one member");
    let (mut nodes, mut addresses) = (BTreeSet::new(), BTreeSet::new());
    for member in members {
        ensure!(nodes.insert(member.node), "{} is listed twice", member.node);
        ensure!(addresses.insert(&member.address), "{} is listed twice", member.address);
        check_address(&member.address)?;
    }
    Ok(())
}

/// Checks that an address has the form `host:port` and needs no quoting in the file.
fn check_address(address: &str) -> anyhow::Result<()> {
    let parts = address.rsplit_once(':').filter(|(host, _)| !host.is_empty());
    let port = parts
        .and_then(|(_, port)| port.parse::<u16>().ok())
        .filter(|port| *port != 0);
    let plain = |letter: char| letter.is_ascii_alphanumeric() || "-._:[]".contains(letter);
    ensure!(
        port.is_some() && address.chars().all(plain),
        "{address:?} is not an address of the form host:port"
    );
    Ok(())
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Text {
    format: u32,
    quorum: String,
    groups: NonZeroU32,
    lease_max_millis: u32,
    /// `None` in files of releases that had no time limit. Their quorums were started long ago.
    good_until: Option<String>,
    members: Vec<MemberText>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct MemberText {
    node: NonZeroU64,
    address: String,
    incarnation: String,
}

impl Text {
    fn into_bootstrap(self) -> anyhow::Result<Bootstrap> {
        let format = self.format;
        ensure!(
            format == FORMAT,
            "it has format {format}, but this release reads only format {FORMAT}"
        );
        let quorum: QuorumId = self.quorum.parse()?;
        let lease_max = LeaseLength::from_millis(self.lease_max_millis).context("lease_max_millis must not be 0")?;
        let good_until = self.good_until.as_deref().map(time_of).transpose()?;
        let members = self.members.into_iter().map(MemberText::into_member);
        let members = members.collect::<anyhow::Result<Vec<_>>>()?;
        check(&members)?;
        Ok(Bootstrap {
            quorum,
            groups: self.groups.get(),
            lease_max,
            good_until: good_until.unwrap_or(WallTime::from_unix_millis(0)),
            members,
        })
    }
}

impl MemberText {
    fn into_member(self) -> anyhow::Result<Member> {
        let text = self.incarnation;
        let incarnation = u64::from_str_radix(&text, 16).ok().and_then(Incarnation::new);
        let incarnation = incarnation.filter(|incarnation| incarnation.to_string() == text);
        Ok(Member {
            node: NodeId::new(self.node.get()),
            address: self.address,
            incarnation: incarnation
                .with_context(|| format!("{text:?} is not an incarnation: expected 16 hexadecimal digits"))?,
        })
    }
}

/// Parses a time that [`timestamp::text`] wrote.
fn time_of(text: &str) -> anyhow::Result<WallTime> {
    let at = OffsetDateTime::parse(text, &Rfc3339).ok();
    let seconds = at.and_then(|at| u64::try_from(at.unix_timestamp()).ok());
    let seconds = seconds.with_context(|| format!("{text:?} is not a time such as 2026-11-29T10:15:00Z"))?;
    Ok(WallTime::from_unix_millis(seconds * 1000))
}

/// Formats the file. Written by hand, so that it has comments; no value needs escaping: see [`check_address`].
fn text_of(bootstrap: &Bootstrap) -> String {
    let Bootstrap {
        quorum,
        groups,
        lease_max,
        good_until,
        members,
    } = bootstrap;
    let (lease_max_millis, good_until) = (lease_max.as_millis(), timestamp::text(*good_until));
    let mut text = format!(
        "# Bootstrap file of one log quorum. Every member gets this same file as its bootstrap_file, and needs it for its\n\
         # first start only. Do not edit it, and never use it for a second quorum: tenure log bootstrap writes a new one.\n\
         format = {FORMAT}\n\
         quorum = \"{quorum}\"\n\
         # These two cannot be changed later.\n\
         groups = {groups}\n\
         lease_max_millis = {lease_max_millis}\n\
         # Every member must be started for the first time before this. Later the file starts no quorum: members that all lost\n\
         # their disks would otherwise form a new, empty quorum.\n\
         good_until = \"{good_until}\"\n"
    );
    for member in members {
        let Member {
            node,
            address,
            incarnation,
        } = member;
        let node = node.get();
        text += &format!("\n[[members]]\nnode = {node}\naddress = \"{address}\"\nincarnation = \"{incarnation}\"\n");
    }
    text
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    fn member(node: u64, address: &str) -> Member {
        Member {
            node: NodeId::new(node),
            address: address.to_owned(),
            incarnation: Incarnation::new(0xbeef + node).unwrap(),
        }
    }

    fn bootstrap() -> Bootstrap {
        Bootstrap {
            quorum: QuorumId::new(0xab),
            groups: 8,
            lease_max: LeaseLength::from_millis(10_000).unwrap(),
            good_until: WallTime::from_unix_millis(1_700_000_000_000),
            members: vec![
                member(1, "127.0.0.1:7411"),
                member(2, "[::1]:7411"),
                member(3, "log-3.example:7411"),
            ],
        }
    }

    fn read_text(text: &str) -> Result<Bootstrap, Failure> {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("bootstrap.toml");
        fs::write(&path, text).unwrap();
        read(&path)
    }

    #[test]
    fn a_bootstrap_is_read_back_as_written_and_for_its_owner_only() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("bootstrap.toml");
        write(&bootstrap(), &path).unwrap();
        assert_eq!(read(&path).unwrap(), bootstrap());
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
    }

    #[test]
    fn a_bootstrap_is_never_overwritten() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("bootstrap.toml");
        write(&bootstrap(), &path).unwrap();
        let other = Bootstrap {
            quorum: QuorumId::new(7),
            ..bootstrap()
        };
        let message = write(&other, &path).unwrap_err().to_string();
        assert!(
            message.contains("already exists") && message.contains("\nhint: choose another name"),
            "{message}"
        );
        assert_eq!(read(&path).unwrap(), bootstrap());
    }

    #[test]
    fn the_stored_form_changes_only_on_purpose() {
        let expected = "\
# Bootstrap file of one log quorum. Every member gets this same file as its bootstrap_file, and needs it for its
# first start only. Do not edit it, and never use it for a second quorum: tenure log bootstrap writes a new one.
format = 1
quorum = \"000000000000000000000000000000ab\"
# These two cannot be changed later.
groups = 8
lease_max_millis = 10000
# Every member must be started for the first time before this. Later the file starts no quorum: members that all lost
# their disks would otherwise form a new, empty quorum.
good_until = \"2023-11-14T22:13:20Z\"

[[members]]
node = 1
address = \"127.0.0.1:7411\"
incarnation = \"000000000000bef0\"
";
        let mut one = bootstrap();
        one.members.truncate(1);
        assert_eq!(text_of(&one), expected);
    }

    #[test]
    fn a_file_without_a_time_limit_starts_no_quorum() {
        let whole = text_of(&bootstrap());
        let without = whole.replace("good_until = \"2023-11-14T22:13:20Z\"\n", "");
        assert_ne!(without, whole);
        let good_until = WallTime::from_unix_millis(0);
        let read = read_text(&without).unwrap();
        assert_eq!(
            read,
            Bootstrap {
                good_until,
                ..bootstrap()
            }
        );
    }

    #[test]
    fn an_invalid_file_is_refused_with_the_reason() {
        let whole = text_of(&bootstrap());
        let cases = [
            (
                "format = 1",
                "format = 2",
                "it has format 2, but this release reads only format 1",
            ),
            ("groups = 8", "groups = 0", "invalid value: integer `0`"),
            ("groups = 8", "group = 8", "unknown field `group`"),
            (
                "lease_max_millis = 10000",
                "lease_max_millis = 0",
                "lease_max_millis must not be 0",
            ),
            ("2023-11-14T22:13:20Z", "tomorrow", "\"tomorrow\" is not a time such as"),
            ("node = 2", "node = 1", "node-1 is listed twice"),
            ("[::1]:7411", "127.0.0.1:7411", "127.0.0.1:7411 is listed twice"),
            (
                "[::1]:7411",
                "127.0.0.1",
                "\"127.0.0.1\" is not an address of the form host:port",
            ),
            (
                "000000000000bef0",
                "0",
                "\"0\" is not an incarnation: expected 16 hexadecimal digits",
            ),
            ("00ab\"", "00AB\"", "is not a quorum id"),
        ];
        for (from, to, reason) in cases {
            let message = read_text(&whole.replace(from, to)).unwrap_err().to_string();
            assert!(message.contains(reason), "{message}");
        }
    }

    #[test]
    fn only_host_and_port_make_an_address() {
        for address in ["127.0.0.1:7411", "[::1]:1", "log-1.example:65535"] {
            check_address(address).unwrap();
        }
        for address in [
            "",
            ":1",
            "host",
            "host:",
            "host:0",
            "host:65536",
            "host:x",
            "a\"b:1",
            "a b:1",
            "http://a:1",
        ] {
            assert!(check_address(address).is_err(), "{address}");
        }
    }
}
