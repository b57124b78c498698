//! `tenure log bootstrap`: creates the bootstrap file of a new quorum.
//! The ids of the quorum and of its members' data folders are random, so they are unique.

use std::num::NonZeroU32;
use std::path::PathBuf;

use clap::Args;
use rand::RngExt;
use tenure_log_node::Bootstrap;
use tenure_program::failure::Failure;
use tenure_program::machine_clock::MachineClock;
use tenure_types::{Clock, NodeId, WallTime};
use tenure_wiring::log::bootstrap_file::{self, GROUPS_DEFAULT, LEASE_MAX_MILLIS_DEFAULT};

#[derive(Args)]
pub struct Arguments {
    /// File to write. An existing file is not overwritten. The file expires after a day, so start all members before that.
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    /// Member, and the address at which the others reach it, such as 1=127.0.0.1:7411. Repeat it for each member.
    #[arg(long = "node", value_name = "NODE=HOST:PORT", required = true, value_parser = parse_member)]
    members: Vec<(NodeId, String)>,
    /// Number of log groups. It cannot be changed later.
    #[arg(long, value_name = "NUMBER", default_value_t = GROUPS_DEFAULT)]
    groups: NonZeroU32,
    /// Longest lease that a shard may request, in milliseconds. It cannot be changed later. Data nodes request 1200 in
    /// the fast profile and 3000 in the conservative one. A higher value slows down failovers that happen right after a
    /// change of the log's leader.
    #[arg(long, value_name = "MILLIS", default_value_t = LEASE_MAX_MILLIS_DEFAULT)]
    lease_max_millis: NonZeroU32,
}

pub(crate) fn run(arguments: Arguments) -> Result<(), Failure> {
    let out = arguments.out.clone();
    let bootstrap = generate(arguments, MachineClock.wall(), &mut rand::rng())?;
    bootstrap_file::write(&bootstrap, &out)
}

fn generate(arguments: Arguments, now: WallTime, rng: &mut impl RngExt) -> Result<Bootstrap, Failure> {
    let generated = bootstrap_file::generate(
        arguments.members,
        arguments.groups,
        arguments.lease_max_millis,
        now,
        rng,
    );
    let hint = "list each member once: --node 1=127.0.0.1:7411 --node 2=127.0.0.1:7412";
    generated.map_err(|error| Failure::usage(error, hint))
}

/// Parses a log node, such as `1=127.0.0.1:7411`.
pub(crate) fn parse_member(text: &str) -> Result<(NodeId, String), String> {
    let (node, address) = text
        .split_once('=')
        .ok_or("expected NODE=HOST:PORT, such as 1=127.0.0.1:7411")?;
    match node.parse() {
        Ok(0) | Err(_) => Err(format!("{node:?} is not a node: expected a number from 1")),
        Ok(node) => Ok((NodeId::new(node), address.to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;
    use rand::rngs::StdRng;
    use tenure_types::LeaseLength;

    use super::*;

    const NOW: WallTime = WallTime::from_unix_millis(1_700_000_000_000);

    fn arguments(members: &[(u64, &str)]) -> Arguments {
        let members = members
            .iter()
            .map(|(node, address)| (NodeId::new(*node), (*address).to_owned()));
        Arguments {
            out: PathBuf::new(),
            members: members.collect(),
            groups: NonZeroU32::new(2).unwrap(),
            lease_max_millis: NonZeroU32::new(3000).unwrap(),
        }
    }

    #[test]
    fn two_quorums_of_the_same_members_have_different_ids() {
        let mut rng = StdRng::seed_from_u64(1);
        let members = [(1, "a:1"), (2, "b:1")];
        let [one, other] = [(); 2].map(|()| generate(arguments(&members), NOW, &mut rng).unwrap());
        assert_ne!(one.quorum, other.quorum);
        let mut incarnations: Vec<_> = one
            .members
            .iter()
            .chain(&other.members)
            .map(|member| member.incarnation)
            .collect();
        incarnations.sort_unstable();
        incarnations.dedup();
        assert_eq!(incarnations.len(), 4);
        assert_eq!(
            (one.groups, one.lease_max),
            (2, LeaseLength::from_millis(3000).unwrap())
        );
    }

    #[test]
    fn a_member_that_is_listed_twice_is_refused() {
        for members in [[(1, "a:1"), (1, "b:1")], [(1, "a:1"), (2, "a:1")]] {
            let message = generate(arguments(&members), NOW, &mut StdRng::seed_from_u64(1))
                .unwrap_err()
                .to_string();
            assert!(message.contains("is listed twice"), "{message}");
        }
    }

    #[test]
    fn a_member_is_a_number_from_one_and_an_address() {
        assert_eq!(parse_member("7=a:1"), Ok((NodeId::new(7), "a:1".to_owned())));
        for text in ["", "7", "=a:1", "0=a:1", "node-7=a:1", "-1=a:1"] {
            assert!(parse_member(text).is_err(), "{text}");
        }
    }
}
