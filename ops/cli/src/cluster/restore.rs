//! `tenure cluster restore`
//! The source is not changed. Flags that all new clusters have are in `create`.

use anyhow::anyhow;
use clap::Args;
use tenure_admin::Restore;
use tenure_program::failure::Failure;

use super::create::{self, NewCluster};
use crate::output::say;
use crate::times;

#[derive(Args)]
pub struct Arguments {
    /// Name of the new cluster. Default: the name of the source followed by the point in time.
    #[arg(value_name = "NAME")]
    name: Option<String>,
    /// Name or id of the cluster to restore from, which may be a deleted one: see `cluster list --deleted`.
    #[arg(long, value_name = "CLUSTER", required_unless_present = "rdb_file")]
    from: Option<String>,
    /// Point in time to restore, such as "5m ago" or 2026-11-22T10:15:00Z. The new cluster has every write that was
    /// acknowledged before it, and none that was sent after it. Default now.
    #[arg(long, value_name = "TIME", requires = "from", value_parser = times::moment)]
    at: Option<String>,
    /// Last record to restore of a shard, such as 0001=4711, instead of a point in time. Repeat it for each shard; 0
    /// restores nothing. `cluster show` and `snapshot list` show LSNs.
    #[arg(long = "lsn", value_name = "SHARD=LSN", requires = "from", conflicts_with = "at", value_parser = parse_lsn)]
    lsns: Vec<(String, u64)>,
    /// RDB file of Redis or Valkey to restore instead of a cluster: its name in the object store, below `imports/<tenant>/`.
    #[arg(long, value_name = "FILE", conflicts_with = "from")]
    rdb_file: Option<String>,
    /// Leave out the plugins of the other cluster.
    #[arg(long, requires = "from")]
    no_plugins: bool,
    #[command(flatten)]
    new: NewCluster,
}

pub(crate) fn run(arguments: Arguments) -> Result<(), Failure> {
    let name = match (arguments.name, &arguments.from) {
        (Some(name), _) => name,
        (None, Some(from)) if !from.contains('_') => default_name(from, arguments.at.as_deref()),
        (None, _) => {
            let error = anyhow!("a cluster from an RDB file or from an id needs a name");
            return Err(Failure::usage(error, "put it first: tenure cluster restore NAME …"));
        }
    };
    if let Some(at) = &arguments.at {
        say(&format!("point in time: {at}"));
    }
    let restore = Restore {
        cluster: arguments.from,
        at: arguments.at,
        lsns: (!arguments.lsns.is_empty()).then(|| arguments.lsns.into_iter().collect()),
        plugins: arguments.no_plugins.then_some(false),
        rdb_file: arguments.rdb_file,
    };
    create::create_cluster(name, Some(restore), arguments.new)
}

/// Returns a name such as `shop-20261122-101500`. A second restore to the same point in time needs an explicit name.
fn default_name(from: &str, at: Option<&str>) -> String {
    let digits: String = at.unwrap_or_default().chars().filter(char::is_ascii_digit).collect();
    match (digits.get(..8), digits.get(8..14)) {
        (Some(day), Some(time)) => format!("{from}-{day}-{time}"),
        _ => format!("{from}-restored"),
    }
}

fn parse_lsn(text: &str) -> Result<(String, u64), String> {
    let parts = text.split_once('=');
    let lsn = parts.and_then(|(shard, lsn)| Some((shard.to_owned(), lsn.parse().ok()?)));
    lsn.ok_or_else(|| "expected SHARD=LSN, such as 0001=4711".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_name_contains_the_point_in_time() {
        assert_eq!(
            default_name("shop", Some("2026-11-22T10:15:00Z")),
            "shop-20261122-101500"
        );
        assert_eq!(default_name("shop", None), "shop-restored");
        assert_eq!(default_name("shop", Some("yesterday")), "shop-restored");
    }
}
