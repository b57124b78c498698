//! `tenure log recover`: has one surviving log node continue alone after a majority of the quorum is lost for good.
//! Without `--unsafe` it only shows the contents of the data folder. In both cases it first shows where the log of each
//! shard ends: acknowledged writes after that point are lost.

use std::path::PathBuf;
use std::sync::Arc;

use clap::Args;
use tenure_log_node::{NodeOptions, Survived, SurvivedStream, Survivor, drive_by_thread};
use tenure_log_storage::{Scheduling, StdDisk};
use tenure_program::failure::{Failure, OrHint};
use tenure_program::runtime;
use tenure_program::timestamp;
use tenure_types::{Lsn, NodeRole};
use tenure_wiring::log::config::Config;
use tenure_wiring::log::{exit_after_disk_error, not_started, refused_folder};

use crate::confirm::Confirm;
use crate::output::{Table, print, say};

const WHAT_IS_LOST: &str = "\
The log of each shard ends with the last record above. Writes that were acknowledged after it are lost: those of the last moments before
the other nodes were lost, or more if this node was down or behind at that time. Shards that are not listed were created later, and are
lost completely. If several nodes survived, continue with the one that has the highest TERM, and if terms are equal, the most ENTRIES;
the others must join as new nodes with empty folders. Never start a lost node again.";

#[derive(Args)]
pub struct Arguments {
    /// Configuration file of the surviving log node, which must not be running.
    #[arg(long, value_name = "FILE", default_value = "/etc/tenure/log.toml")]
    config: PathBuf,
    /// Make the node the only voter of every log group. Without this flag, its data is only shown.
    #[arg(long)]
    r#unsafe: bool,
    #[command(flatten)]
    confirm: Confirm,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let config = Config::read(&arguments.config)?;
    let (node, _) = config.identity.read(NodeRole::Log)?;
    let mut options = NodeOptions::new(node);
    options.format = config.format();
    if let Some(segment_bytes) = config.disk.segment_bytes {
        options.wal.segment_bytes = segment_bytes.get();
    }
    let disk = StdDisk::open(&config.data_dir).map_err(refused_folder)?;
    let runtime = runtime::start()?;
    runtime.block_on(async {
        let drive = drive_by_thread(Scheduling::Ordinary, Box::new(exit_after_disk_error));
        let opened = Survivor::open(&options, Arc::new(disk), drive).await;
        let mut survivor = opened.map_err(not_started)?;
        print(&format!("{}\n{}", table(&survivor.groups()), ends(&survivor.streams())))?;
        say(WHAT_IS_LOST);
        if arguments.r#unsafe {
            let name = format!("log-{node}", node = node.get());
            arguments
                .confirm
                .ask(&format!("make {name} the only voter of its quorum"), &name)?;
            let alone = survivor.vote_alone().await;
            alone.or_hint("check the disk, and that this is the folder of a voter; the command can be repeated safely")?;
            say(&format!(
                "{name} is now the only voter. Start it: data nodes continue by themselves with its data. Then add voters: see tenure log invite \
                 and tenure log add"
            ));
        }
        survivor.close().await;
        Ok(())
    })
}

fn table(groups: &[Survived]) -> String {
    let mut table = Table::new(&["GROUP", "TERM", "ENTRIES", "COMMITTED", "VOTERS"]);
    for group in groups {
        let voters: Vec<_> = group
            .voters
            .iter()
            .map(|voter| format!("log-{}", voter.get()))
            .collect();
        table.push(&[
            &group.group.get().to_string(),
            &group.term.to_string(),
            &group.entries.to_string(),
            &group.committed.to_string(),
            &voters.join(" "),
        ]);
    }
    table.to_string()
}

/// Formats where the log of each shard ends. `tenure lease list` shows the shard of each stream.
fn ends(streams: &[SurvivedStream]) -> String {
    let mut table = Table::new(&["TENANT", "STREAM", "RECORDS", "LAST RECORD"]);
    for stream in streams {
        table.push(&[
            &stream.tenant.to_string(),
            &stream.stream.to_string(),
            &Lsn::count(stream.tail).to_string(),
            &stream.written_at.map_or_else(|| "-".to_owned(), timestamp::text),
        ]);
    }
    table.to_string()
}

#[cfg(test)]
mod tests {
    use tenure_types::{GroupId, NodeId};

    use super::*;

    #[test]
    fn the_table_shows_the_term_and_entries_of_each_group() {
        let survived = Survived {
            group: GroupId::new(0),
            term: 7,
            entries: 40,
            committed: 38,
            voters: [1, 3].map(NodeId::new).to_vec(),
        };
        assert_eq!(
            table(&[survived]),
            "GROUP  TERM  ENTRIES  COMMITTED  VOTERS\n0      7     40       38         log-1 log-3\n"
        );
    }
}
