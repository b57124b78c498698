//! CLUSTER SLOTS: the primary and the replicas of each range of slots.

use tenure_engine::command::specs;

use super::view::{View, ranges};
use crate::session::{Next, SessionCall, SessionCommand, SessionError};

pub(super) const SLOTS: SessionCommand = SessionCommand::new(
    specs::CLUSTER_SLOTS.doc("Returns the nodes of each range of slots.", "O(N) for N nodes"),
    slots,
);

fn slots(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    let view = View::of(call.replica);
    let shards = view.cluster().shards.iter();
    let all: Vec<_> = shards
        .flat_map(|shard| ranges(shard).into_iter().map(move |range| (range, shard)))
        .collect();
    call.reply.array(all.len());
    for (range, shard) in all {
        // Redis omits failed replicas, too.
        let mut members = view.members(shard);
        members.retain(|member| !member.is_silent);
        if range.first == 0 && call.client.info.borrow().clings_to_primaries() {
            members.extend(view.spare_members());
        }
        call.reply.array(2 + members.len());
        call.reply.integer(i64::from(range.first));
        call.reply.integer(i64::from(range.last));
        for member in members {
            call.reply.array(4);
            call.reply.bulk(member.address.host.to_string().as_bytes());
            call.reply.integer(i64::from(member.address.port));
            call.reply.bulk(view.id(member.shard, member.node).as_bytes());
            // Metadata of the node, such as host names: none.
            call.reply.map(0);
        }
    }
    Ok(Next::Continue)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::harness::Server;
    use tenure_types::NodeId;

    #[test]
    fn each_range_names_its_primary_first() {
        let mut server = Server::new();
        let view = View::of(&server.replica);
        let node = |at: usize| {
            let member = view.all_members().swap_remove(at);
            let id = view.id(member.shard, member.node);
            let (ip, port) = (&member.address.host, member.address.port);
            format!("[\"{ip}\" (integer) {port} \"{id}\" []]")
        };
        let expected = format!(
            "[[(integer) 0 (integer) 8191 {} {}] [(integer) 8192 (integer) 16383 {} {}]]",
            node(0),
            node(1),
            node(2),
            node(3)
        );
        assert_eq!(server.run("CLUSTER SLOTS"), expected);
    }

    /// Clients that read from replicas would wait for a timeout there.
    #[test]
    fn silent_replicas_are_omitted_and_silent_primaries_are_not() {
        let mut server = Server::new();
        let all = server.run("CLUSTER SLOTS");
        let silent = |server: &Server, nodes: &[u64]| {
            let silent = nodes.iter().copied().map(NodeId::new).collect();
            server
                .replica
                .services
                .node
                .change_platform(|platform| platform.silent = silent);
        };
        silent(&server, &[1, 2, 3]);
        let listed = server.run("CLUSTER SLOTS");
        for (address, is_listed) in [
            ("127.0.0.1", true),
            ("127.0.0.2", false),
            ("127.0.0.3", true),
            ("127.0.0.4", true),
        ] {
            assert_eq!(listed.contains(address), is_listed, "{address} in {listed}");
        }
        let health: Vec<bool> = server
            .run("CLUSTER SHARDS")
            .split("\"health\"")
            .map(|node| node.contains("\"fail\""))
            .collect();
        assert_eq!(health, [false, false, true, false, false]);
        let nodes = server.run("CLUSTER NODES");
        assert_eq!(
            (
                nodes.matches("slave,fail ").count(),
                nodes.matches("disconnected").count()
            ),
            (1, 1),
            "{nodes}"
        );
        assert!(server.run("ROLE").ends_with("[]]"), "ROLE omits silent replicas");
        silent(&server, &[]);
        assert_eq!(server.run("CLUSTER SLOTS"), all);
    }
}
