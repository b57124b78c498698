//! `tenure certificate`: the certificates of nodes.

use clap::Subcommand;
use tenure_admin::{Admission, calls};
use tenure_program::failure::Failure;

use crate::api_client::ApiArguments;
use crate::confirm::Confirm;
use crate::output::{Table, say, time};

#[derive(Subcommand)]
pub enum Certificate {
    /// List the certificates of log nodes, data nodes and snapshotters.
    List {
        #[command(flatten)]
        api: ApiArguments,
    },
    /// Lock a node out, because its key is lost or stolen, or its machine is gone. If it runs, it ends at once.
    Revoke {
        /// Name of the node, such as data-1, log-2 or snapshot-1.
        #[arg(value_name = "NAME")]
        name: String,
        #[command(flatten)]
        confirm: Confirm,
        #[command(flatten)]
        api: ApiArguments,
    },
}

impl Certificate {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match self {
            Self::List { api } => {
                let client = api.connect()?;
                let list = client.all(usize::MAX, calls::list_certificates)?;
                let mut table = Table::new(&["NODE", "KEY", "JOINED", "VALID"]);
                for row in &list.items {
                    let valid = match (&row.revoked_at, row.admission) {
                        (Some(at), _) => format!("revoked {}", time(at)),
                        (None, Some(Admission::Removed)) => "removed from the log".to_owned(),
                        (None, Some(Admission::Pending)) => "no rights until it shows the object store".to_owned(),
                        (None, Some(Admission::Member) | None) => format!("until {}", time(&row.expires_at)),
                    };
                    table.push(&[
                        &row.node,
                        &format!("{:.16}", row.key_sha256),
                        &time(&row.joined_at),
                        &valid,
                    ]);
                }
                client.output.show(&list, || table.to_string())
            }
            Self::Revoke { name, confirm, api } => {
                let client = api.connect()?;
                confirm.ask(
                    &format!("end {name} like a crash, until it joins again with a new key"),
                    &name,
                )?;
                client.send(calls::revoke_certificate(&name))?;
                say(&format!("the certificate of {name} is revoked"));
                Ok(())
            }
        }
    }
}
