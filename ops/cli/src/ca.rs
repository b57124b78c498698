//! `tenure ca`: the certificate authorities of the platform.

use clap::{Subcommand, ValueEnum};
use tenure_admin::{Authorities, PrepareAuthority, Purpose, RotateAuthority, calls};
use tenure_program::failure::Failure;
use tenure_program::printable::printable_lines;

use crate::api_client::ApiArguments;
use crate::operation::follow::Waiting;
use crate::operation::show_started;
use crate::output::{Table, say, time, word};

#[derive(Subcommand)]
pub enum Ca {
    /// List the trusted authorities.
    List {
        #[command(flatten)]
        api: ApiArguments,
    },
    /// Print the certificates that users of the API and Prometheus have to trust, or those for applications.
    Show {
        /// Authority to print.
        #[arg(value_name = "NAME", default_value = "api")]
        name: Public,
        #[command(flatten)]
        api: ApiArguments,
    },
    /// Create the next authority, and print what has to be trusted: the current one and the next one.
    Prepare {
        /// Authority that will be replaced.
        #[arg(value_name = "NAME", default_value = "clients")]
        name: Public,
        #[command(flatten)]
        api: ApiArguments,
    },
    /// Replace an authority while everything serves, or continue to.
    Rotate {
        /// Authority to replace.
        #[arg(value_name = "NAME")]
        name: Name,
        /// Go on without nodes that do not answer within 30 s, at each step. They are cut off until they reach the control plane.
        #[arg(long)]
        skip_silent: bool,
        #[command(flatten)]
        waiting: Waiting,
        #[command(flatten)]
        api: ApiArguments,
    },
}

/// Authorities, as values of the command line.
#[derive(Debug, Clone, Copy, ValueEnum)]
pub enum Name {
    /// The one that the processes of the platform trust. No client notices. Also replaces one of your own.
    Nodes,
    /// The one that applications trust. Run tenure ca prepare clients first.
    Clients,
    /// The one that users of the API and Prometheus trust. Run tenure ca prepare api first.
    Api,
}

/// Authorities that are trusted outside of the platform.
#[derive(Debug, Clone, Copy, ValueEnum)]
pub enum Public {
    /// The one that users of the API and Prometheus trust.
    Api,
    /// The one that applications trust.
    Clients,
}

impl Public {
    fn pem(self, authorities: &Authorities) -> String {
        printable_lines(match (self, &authorities.clients_ca_pem) {
            (Self::Clients, Some(pem)) => pem,
            (Self::Clients, None) | (Self::Api, _) => &authorities.ca_pem,
        })
    }
}

impl Ca {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let (Self::List { api } | Self::Show { api, .. } | Self::Prepare { api, .. } | Self::Rotate { api, .. }) =
            &self;
        let client = api.connect()?;
        match &self {
            Self::List { .. } => {
                let authorities = client.send(calls::get_authorities())?;
                let mut table = Table::new(&["FOR", "STATE", "CREATED", "SHA-256"]);
                for row in &authorities.items {
                    table.push(&[
                        &word(&row.purpose),
                        &word(&row.state),
                        &time(&row.created_at),
                        &row.sha256,
                    ]);
                }
                client.output.show(&authorities, || table.to_string())
            }
            Self::Show { name, .. } => {
                let authorities = client.send(calls::get_authorities())?;
                client.output.show(&authorities, || name.pem(&authorities))
            }
            Self::Prepare { name, .. } => {
                let (purpose, next) = match name {
                    Public::Api => (
                        Some(Purpose::Api),
                        "users of the API and Prometheus; then: tenure ca rotate api",
                    ),
                    Public::Clients => (None, "applications; then: tenure ca rotate clients"),
                };
                let authorities = client.send(calls::prepare_authority(&PrepareAuthority { purpose }))?;
                let is_shared = !authorities.items.iter().any(|row| row.purpose == Purpose::Api);
                let others = if is_shared {
                    "users of the API, Prometheus and "
                } else {
                    ""
                };
                say(&format!("give these certificates to all {others}{next}"));
                client.output.show(&authorities, || name.pem(&authorities))
            }
            Self::Rotate {
                name,
                skip_silent,
                waiting,
                ..
            } => {
                let purpose = match name {
                    Name::Nodes => Purpose::Nodes,
                    Name::Clients => Purpose::Clients,
                    Name::Api => Purpose::Api,
                };
                let skip_silent = skip_silent.then_some(true);
                show_started(
                    &client,
                    client.send(calls::rotate_authority(&RotateAuthority { purpose, skip_silent }))?,
                    waiting,
                )
            }
        }
    }
}
