//! `tenure snapshot list`

use clap::Args;
use tenure_admin::{Snapshot, calls};
use tenure_program::failure::Failure;

use crate::api_client::{ApiArguments, TenantArgument};
use crate::output::{Output, Table, say, size};

#[derive(Args)]
pub struct Arguments {
    /// Name of the cluster.
    #[arg(value_name = "CLUSTER")]
    cluster: String,
    #[command(flatten)]
    tenant: TenantArgument,
    #[command(flatten)]
    api: ApiArguments,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let client = arguments.api.connect()?;
    let tenant = arguments.tenant.resolve(&client)?;
    let cluster = client.send(calls::get_cluster(&tenant, &arguments.cluster))?;
    let list = client.all(usize::MAX, |page| {
        calls::list_snapshots(&tenant, &arguments.cluster, page)
    })?;
    client.output.show(&list, || table(&list.items))?;
    if let (Output::Table, Some(restorable)) = (client.output, &cluster.restorable) {
        say(&format!(
            "the cluster can be restored to any time since {}",
            restorable.from
        ));
    }
    Ok(())
}

fn table(snapshots: &[Snapshot]) -> String {
    let mut table = Table::new(&["SHARD", "LSN", "STARTED", "NEWEST WRITE", "KEYS", "SIZE"]);
    for snapshot in snapshots {
        table.push(&[
            snapshot.shard.as_str(),
            &snapshot.lsn.to_string(),
            &snapshot.begun_at,
            snapshot.written_at.as_deref().unwrap_or("-"),
            &snapshot.keys.to_string(),
            &size::text(snapshot.bytes),
        ]);
    }
    table.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_is_a_row() {
        let snapshot = Snapshot {
            shard: "0001".to_owned(),
            lsn: 42,
            begun_at: "2026-12-18T21:00:00.000Z".to_owned(),
            written_at: Some("2026-12-18T20:59:59.000Z".to_owned()),
            keys: 1000,
            bytes: 2048,
            file: "v1/a.rdb".to_owned(),
        };
        assert_eq!(
            table(&[snapshot]),
            "\
SHARD  LSN  STARTED                   NEWEST WRITE              KEYS  SIZE
0001   42   2026-12-18T21:00:00.000Z  2026-12-18T20:59:59.000Z  1000  2KiB
"
        );
    }
}
