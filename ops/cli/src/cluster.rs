//! `tenure cluster`: clusters of a tenant.

pub mod address;
mod advise;
mod ca;
mod change_password;
mod client_certificates;
mod connect;
mod connection;
mod create;
mod delete;
mod details;
mod failover;
mod fork;
mod list;
pub(super) mod password;
mod restore;
mod settings;
mod show;
mod update;
mod url;

use clap::Subcommand;
use tenure_program::failure::Failure;

#[expect(missing_docs, reason = "clap would show them in the help")]
#[derive(Subcommand)]
pub enum Cluster {
    /// Create a cluster.
    Create(create::Arguments),
    /// Create a cluster from the data and settings of another one at a point in time, of a deleted one, or from an RDB file.
    ///
    /// Settings without a flag are those of the other cluster, apart from --archive-max, --tag and --deletion-protection. The new
    /// cluster needs at least as much memory.
    Restore(restore::Arguments),
    /// Create a cluster from the current data and settings of another one.
    ///
    /// Settings without a flag are those of the other cluster, apart from --archive-max, --tag and --deletion-protection. The new
    /// cluster needs at least as much memory.
    Fork(fork::Arguments),
    /// List the clusters of a tenant.
    List(list::Arguments),
    /// Show a cluster: settings, conditions, and where its shards run.
    Show(show::Arguments),
    /// Change a cluster while it serves. Its URL stays.
    ///
    /// Settings without a flag stay as they are. The defaults below are those of a new cluster.
    Update(update::Arguments),
    /// Sample the reads of a cluster, and show how many would miss with other eviction policies and sizes of memory.
    Advise(advise::Arguments),
    /// Rotate the password of a cluster, or replace a lost one.
    Password(change_password::Arguments),
    /// Let clients log in by certificates, or require these.
    ClientCertificates(client_certificates::Arguments),
    /// Delete a cluster. It can be restored from a final snapshot for some days.
    Delete(delete::Arguments),
    /// Make another replica of a shard its primary. Acknowledged writes are not lost.
    Failover(failover::Arguments),
    /// Print the URL of a cluster.
    Url(url::Arguments),
    /// Print the certificate that clients of a cluster have to trust.
    Ca(ca::Arguments),
    /// Run Redis commands on a cluster: with redis-cli or valkey-cli if one is installed, otherwise with a built-in client.
    Connect(connect::Arguments),
}

impl Cluster {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match self {
            Self::Create(arguments) => create::run(arguments),
            Self::Restore(arguments) => restore::run(arguments),
            Self::Fork(arguments) => fork::run(arguments),
            Self::List(arguments) => list::run(&arguments),
            Self::Show(arguments) => show::run(&arguments),
            Self::Update(arguments) => update::run(arguments),
            Self::Advise(arguments) => advise::run(&arguments),
            Self::Password(arguments) => change_password::run(&arguments),
            Self::ClientCertificates(arguments) => client_certificates::run(&arguments),
            Self::Url(arguments) => url::run(&arguments),
            Self::Delete(arguments) => delete::run(&arguments),
            Self::Failover(arguments) => failover::run(arguments),
            Self::Ca(arguments) => ca::run(&arguments),
            Self::Connect(arguments) => connect::run(&arguments),
        }
    }
}
