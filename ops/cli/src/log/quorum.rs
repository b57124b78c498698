//! Direct connection to the log quorum, for commands that change its voters.
//! It needs the certificate and the key of a log node, and works while the control plane is down.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use tenure_log_node::transport::{Timeouts, Transport};
use tenure_log_node::{ChangeVoters, ChangeVotersError, NodeAddress, QuorumView, Stage};
use tenure_program::failure::{Exit, Failure};
use tenure_types::{NodeId, NodeRole};
use tenure_wiring::log::bootstrap_file;
use tenure_wiring::log::config::Config;
use tenure_wiring::log::reroute::Reroute;

use crate::log::bootstrap::parse_member;
use crate::output::{self, say};

const TIMEOUTS: Timeouts = Timeouts {
    connect: Duration::from_secs(2),
    silence: Duration::from_secs(5),
};

/// Interval between progress messages.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Args)]
pub(crate) struct QuorumArguments {
    /// Configuration file of a log node, which need not run. Its certificate is used to connect. This node and those in
    /// its bootstrap file are asked for the members of the quorum.
    #[arg(long, value_name = "FILE", default_value = "/etc/tenure/log.toml")]
    config: PathBuf,
    /// Log node to ask for the members of the quorum, too, such as 2=10.0.0.2:7411. Can be repeated.
    #[arg(long, value_name = "NODE=HOST:PORT", value_parser = parse_member)]
    ask: Vec<(NodeId, String)>,
}

/// Connection to a log quorum.
pub(crate) struct Quorum {
    runtime: tokio::runtime::Runtime,
    voters: ChangeVoters,
}

impl QuorumArguments {
    /// Returns the arguments for the configuration of a log node.
    pub(crate) fn of(config: PathBuf) -> Self {
        Self {
            config,
            ask: Vec::new(),
        }
    }

    /// Reads the configuration. Opens no connection yet.
    pub(crate) fn open(&self) -> Result<Quorum, Failure> {
        let config = Config::read(&self.config)?;
        let (node, credentials) = config.identity.read(NodeRole::Log)?;
        let own = (node, reachable_address(config.listen).to_string());
        let mut ways_in = self.ask.clone();
        ways_in.push(own);
        let bootstrap_file = config.bootstrap_file.as_deref().filter(|path| path.exists());
        if let Some(path) = bootstrap_file {
            let members = bootstrap_file::read(path)?.members.into_iter();
            ways_in.extend(members.map(|member| (member.node, member.address)));
        }
        let announced = credentials.grant().log_addresses.clone();
        ways_in.extend(announced.into_iter().map(|(node, address)| (node, address.to_string())));
        let dial = Arc::new(Reroute(config.dial));
        Ok(Quorum {
            runtime: tenure_program::runtime::start()?,
            voters: ChangeVoters {
                transport: Transport::new(dial, Some(credentials), TIMEOUTS),
                caller: node,
                ways_in: ways_in
                    .into_iter()
                    .map(|(id, address)| NodeAddress { id, address })
                    .collect(),
            },
        })
    }
}

/// Returns the address at which a node on this machine can be reached, also if it listens on all interfaces.
fn reachable_address(listen: SocketAddr) -> SocketAddr {
    let loopback = IpAddr::V4(Ipv4Addr::LOCALHOST);
    SocketAddr::new(
        if listen.ip().is_unspecified() {
            loopback
        } else {
            listen.ip()
        },
        listen.port(),
    )
}

impl Quorum {
    /// Returns the members of the quorum.
    pub(crate) fn view(&self) -> Result<QuorumView, Failure> {
        self.run(self.voters.view())
    }

    /// Does [`apply`](Self::apply), and finally prints the voters.
    pub(crate) fn change(&self, add: &[(NodeId, String)], remove: &[NodeId]) -> Result<(), Failure> {
        let voters: Vec<_> = self.apply(add, remove, true)?.into_iter().map(name).collect();
        say("running clients learn of the change by themselves; update their configurations before they restart");
        output::print(&format!("voters: {}\n", voters.join(" ")))
    }

    /// Makes the nodes in `add` voters of every group, and removes those in `remove`. Returns the voters. Prints the progress, and each finished
    /// step if `is_news`.
    pub(crate) fn apply(
        &self,
        add: &[(NodeId, String)],
        remove: &[NodeId],
        is_news: bool,
    ) -> Result<Vec<NodeId>, Failure> {
        let address = |(id, address): &(NodeId, String)| NodeAddress {
            id: *id,
            address: address.clone(),
        };
        let add: Vec<_> = add.iter().map(address).collect();
        let mut progress = Progress::default();
        self.run(self.voters.change(&add, remove, |stage| {
            if is_news || matches!(stage, Stage::CatchesUp { .. }) {
                progress.print(stage);
            }
        }))
    }

    fn run<T>(&self, asked: impl Future<Output = Result<T, ChangeVotersError>>) -> Result<T, Failure> {
        self.runtime.block_on(asked).map_err(failed)
    }
}

fn failed(error: ChangeVotersError) -> Failure {
    match &error {
        ChangeVotersError::NoAnswer(_) | ChangeVotersError::Nonsense { .. } => Failure::new(
            error,
            "name a running log node with --ask 2=HOST:PORT, and check the certificate in --config",
        ),
        ChangeVotersError::Refused { .. } => {
            let hint =
                "this step changed nothing; earlier steps stay in effect, and the same command continues from there";
            Failure::new(error, hint).with_exit(Exit::Conflict)
        }
        ChangeVotersError::Stuck { .. } => Failure::new(
            error,
            "make sure that most voters and the new node are running, then run the same command to continue",
        ),
    }
}

/// Progress messages on stderr.
#[derive(Default)]
struct Progress {
    printed_at: Option<std::time::Instant>,
}

impl Progress {
    fn print(&mut self, stage: Stage) {
        match stage {
            Stage::CatchesUp {
                group,
                node,
                missing_entries,
            } => {
                if self
                    .printed_at
                    .is_none_or(|printed_at| printed_at.elapsed() > PROGRESS_INTERVAL)
                {
                    self.printed_at = Some(std::time::Instant::now());
                    say(&format!(
                        "{} receives {group}: {missing_entries} entries left",
                        name(node)
                    ));
                }
            }
            Stage::Prepared => say("the new voters have all data"),
            Stage::Changed { group } => say(&format!("{group} has its new voters")),
        }
    }
}

/// Returns the name that `tenure log show` uses.
fn name(node: NodeId) -> String {
    format!("log-{}", node.get())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_listens_on_all_interfaces_is_reached_on_loopback() {
        for (listen, asked) in [("0.0.0.0:7411", "127.0.0.1:7411"), ("10.0.0.2:7411", "10.0.0.2:7411")] {
            assert_eq!(reachable_address(listen.parse().unwrap()).to_string(), asked);
        }
    }
}
