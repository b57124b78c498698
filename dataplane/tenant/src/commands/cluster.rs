//! CLUSTER: describes the shards, slots and nodes for clients. Only the control plane can change them.

mod info;
mod keys;
mod nodes;
mod shards;
mod slots;
pub(super) mod view;

use tenure_engine::command::{Flags, specs};

use super::container::help;
use crate::session::{Next, SessionCommand};
use view::View;

pub(super) const CLUSTER: SessionCommand = SessionCommand::container(
    specs::CLUSTER.doc("Commands about the cluster.", "O(1)"),
    &[
        nodes::COUNT_FAILURE_REPORTS,
        keys::COUNTKEYSINSLOT,
        keys::GETKEYSINSLOT,
        info::INFO,
        keys::KEYSLOT,
        LINKS,
        MYID,
        MYSHARDID,
        nodes::NODES,
        nodes::REPLICAS,
        shards::SHARDS,
        nodes::SLAVES,
        slots::SLOTS,
        help(specs::CLUSTER_HELP),
    ],
);

const LINKS: SessionCommand = SessionCommand::new(
    specs::CLUSTER_LINKS.doc("Lists the connections between nodes, of which there are none.", "O(1)"),
    |call| {
        call.reply.array(0);
        Ok(Next::Continue)
    },
);

const MYID: SessionCommand = SessionCommand::new(
    specs::CLUSTER_MYID
        .with(Flags::LOADING)
        .doc("Returns the ID of this node.", "O(1)"),
    |call| {
        let id = View::of(call.replica).own_id();
        call.reply.bulk(id.as_bytes());
        Ok(Next::Continue)
    },
);

const MYSHARDID: SessionCommand = SessionCommand::new(
    specs::CLUSTER_MYSHARDID.doc("Returns the ID of this node's shard.", "O(1)"),
    |call| {
        let id = View::of(call.replica).own_shard_id();
        call.reply.bulk(id.as_bytes());
        Ok(Next::Continue)
    },
);

#[cfg(test)]
mod tests {
    use crate::commands::harness::Server;

    #[test]
    fn cluster_answers_unknown_subcommands_as_redis_does() {
        Server::new().check(&[
            ("CLUSTER", "(error) ERR wrong number of arguments for 'cluster' command"),
            (
                "CLUSTER NOPE",
                "(error) ERR unknown subcommand 'NOPE'. Try CLUSTER HELP.",
            ),
            ("CLUSTER LINKS", "[]"),
        ]);
        assert!(
            Server::new()
                .run("CLUSTER HELP")
                .starts_with("[CLUSTER <subcommand> [<arg> ...]. Subcommands are: COUNT-FAILURE-REPORTS ")
        );
    }
}
