//! `tenure node show`

use clap::Args;
use tenure_admin::{Node, calls};
use tenure_program::failure::Failure;

use crate::api_client::ApiArguments;
use crate::output::{Table, size, word};

#[derive(Args)]
pub struct Arguments {
    /// Name of the node, such as data-1.
    #[arg(value_name = "NAME")]
    name: String,
    #[command(flatten)]
    api: ApiArguments,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let client = arguments.api.connect()?;
    let node = client.send(calls::get_node(&arguments.name))?;
    client.output.show(&node, || text(&node))
}

fn text(node: &Node) -> String {
    let (promised, memory) = (size::text(node.promised_bytes), size::text(node.memory_bytes));
    // A range of one port is shown as that port.
    let single = |range: &&String| {
        range
            .split_once('-')
            .filter(|(first, last)| first == last)
            .map(|(first, _)| first.to_owned())
    };
    let ports = Vec::from_iter(
        node.ports
            .iter()
            .map(|range| single(&range).unwrap_or_else(|| range.clone())),
    );
    let mut head = Table::bare();
    head.push(&["node", &node.name]);
    head.push(&["zone", &node.zone]);
    head.push(&["address", &format!("{}, ports {}", node.host, ports.join(", "))]);
    head.push(&[
        "alive",
        &format!("{}, last seen {}", super::alive(node.alive), node.seen_at),
    ]);
    head.push(&["policy", &word(&node.policy)]);
    head.push(&["memory", &format!("{memory}, {promised} reserved")]);
    head.push(&["clients", &format!("{} forwarded", node.forwarded_clients)]);
    head.push(&["version", &node.version]);
    let expires_at = node.certificate_expires_at.as_deref().unwrap_or("-");
    head.push(&["certificate", &format!("expires {expires_at}")]);
    head.push(&["registered", &node.registered_at]);
    head.push(&["generation", &node.generation.to_string()]);
    let mut replicas = Table::new(&["SHARD", "ADDRESS", "ROLE", "PLACEMENT REASON"]);
    for replica in &node.replicas {
        let shard = format!("{}/{}/{}", replica.tenant, replica.cluster, replica.shard);
        replicas.push(&[&shard, &replica.address, &word(&replica.role), &replica.why]);
    }
    format!("{head}\n{replicas}")
}

#[cfg(test)]
mod tests {
    use tenure_admin::{NodePolicy, NodeReplica, ReplicaRole};

    use super::*;

    #[test]
    fn it_shows_the_replicas_and_their_placement_reasons() {
        let node = Node {
            name: "data-1".to_owned(),
            zone: "a".to_owned(),
            host: "127.0.0.1".to_owned(),
            ports: vec!["7501-7516".to_owned(), "7600".to_owned()],
            policy: NodePolicy::Cordoned,
            alive: true,
            seen_at: "2026-11-28T21:00:00.000Z".to_owned(),
            certificate_expires_at: Some("2027-11-28T20:00:00.000Z".to_owned()),
            registered_at: "2026-11-28T20:00:00.000Z".to_owned(),
            version: "0.1.0".to_owned(),
            memory_bytes: 8 << 30,
            promised_bytes: 256 << 20,
            generation: 7,
            replicas: vec![NodeReplica {
                tenant: "demo".to_owned(),
                cluster: "shop".to_owned(),
                shard: "0001".to_owned(),
                address: "127.0.0.1:7501".to_owned(),
                role: ReplicaRole::Primary,
                log_group: 0,
                why: "least promised in zone a".to_owned(),
            }],
            forwarded_clients: 0,
            replica_count: 1,
            primary_count: 1,
        };
        assert_eq!(
            text(&node),
            "\
node         data-1
zone         a
address      127.0.0.1, ports 7501-7516, 7600
alive        yes, last seen 2026-11-28T21:00:00.000Z
policy       CORDONED
memory       8GiB, 256MiB reserved
clients      0 forwarded
version      0.1.0
certificate  expires 2027-11-28T20:00:00.000Z
registered   2026-11-28T20:00:00.000Z
generation   7

SHARD           ADDRESS         ROLE     PLACEMENT REASON
demo/shop/0001  127.0.0.1:7501  PRIMARY  least promised in zone a
"
        );
    }
}
