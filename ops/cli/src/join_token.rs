//! `tenure join-token`: tokens with which nodes join the platform.

use anyhow::anyhow;
use clap::{Subcommand, ValueEnum};
use tenure_admin::{CreateJoinToken, JoinToken as Body, NodeRole, calls};
use tenure_program::failure::Failure;
use tenure_program::printable::printable;

use crate::api_client::ApiArguments;
use crate::output::{Table, say, time, word};
use crate::times;

#[derive(Subcommand)]
pub enum JoinToken {
    /// Create a token, and print it, only this once. Any number of nodes can join with it, and each gets the rights of its role.
    Create {
        /// Role with which nodes may join. Can be repeated. Default: all.
        #[arg(long, value_name = "ROLE", value_delimiter = ',')]
        role: Vec<RoleName>,
        /// Time until the token expires, such as 15m or 7d, or never. Default 1h.
        #[arg(long, value_name = "DURATION", value_parser = expiry)]
        expires_in: Option<u64>,
        #[command(flatten)]
        api: ApiArguments,
    },
    /// List tokens, without their secrets.
    List {
        #[command(flatten)]
        api: ApiArguments,
    },
    /// Revoke a token. Nodes that have joined with it are not affected.
    Revoke {
        /// Id of the token, such as jtk_…
        #[arg(value_name = "ID")]
        id: String,
        #[command(flatten)]
        api: ApiArguments,
    },
}

/// Roles, as values of the command line.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum RoleName {
    Log,
    Data,
    Snapshot,
}

impl JoinToken {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match self {
            Self::Create { role, expires_in, api } => create(&role, expires_in, &api),
            Self::List { api } => {
                let client = api.connect()?;
                let list = client.all(usize::MAX, calls::list_join_tokens)?;
                let mut table = Table::new(&["ID", "ROLES", "CREATED", "VALID"]);
                for token in &list.items {
                    table.push(&[&token.id, &roles(token), &time(&token.created_at), &validity(token)]);
                }
                client.output.show(&list, || table.to_string())
            }
            // A secret in the path of the request would be written to the audit log.
            Self::Revoke { id, .. } if id.starts_with("tnj_") => Err(Failure::usage(
                anyhow!("this is the token itself, not its id"),
                "tenure join-token list shows the ids",
            )),
            Self::Revoke { id, api } => {
                api.connect()?.send(calls::revoke_join_token(&id))?;
                say(&format!("token {id} is revoked"));
                Ok(())
            }
        }
    }
}

fn create(asked: &[RoleName], expires_in_seconds: Option<u64>, api: &ApiArguments) -> Result<(), Failure> {
    let client = api.connect()?;
    let all = [
        (RoleName::Log, NodeRole::Log),
        (RoleName::Data, NodeRole::Data),
        (RoleName::Snapshot, NodeRole::Snapshot),
    ];
    let allowed = all
        .into_iter()
        .filter(|(name, _)| asked.is_empty() || asked.contains(name));
    let made = client.send(calls::create_join_token(&CreateJoinToken {
        roles: Some(allowed.map(|(_, role)| role).collect()),
        expires_in_seconds,
    }))?;
    let (row, id) = (&made.join_token, &made.join_token.id);
    let Some(token) = &made.token else {
        let error = anyhow!("token {id} was created, but the response with its secret was lost");
        return Err(Failure::new(
            error,
            format!("revoke it, then create another: tenure join-token revoke {id}"),
        ));
    };
    say(&format!("token {id} for {}: {}", roles(row), validity(row)));
    client.output.show(&made, || format!("{}\n", printable(token)))
}

/// Parses the time until a token expires, in seconds. The API has 0 for never.
fn expiry(text: &str) -> Result<u64, String> {
    match times::seconds(text) {
        _ if text == "never" => Ok(0),
        Ok(seconds @ 1..) => Ok(seconds),
        Ok(0) | Err(_) => Err("expected a duration of at least 1s, such as 15m or 7d, or never".to_owned()),
    }
}

fn roles(token: &Body) -> String {
    Vec::from_iter(token.roles.iter().map(word)).join(",")
}

fn validity(token: &Body) -> String {
    match (&token.revoked_at, &token.expires_at) {
        (Some(at), _) => format!("revoked {}", time(at)),
        (None, Some(at)) => format!("until {}", time(at)),
        (None, None) => "until it is revoked".to_owned(),
    }
}
