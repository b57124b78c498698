//! CLUSTER SHARDS: the slots and nodes of each shard.

use tenure_engine::command::specs;
use tenure_ownership::Standing;

use super::view::{Member, View, ranges};
use crate::session::{Next, SessionCall, SessionCommand, SessionError};

pub(super) const SHARDS: SessionCommand = SessionCommand::new(
    specs::CLUSTER_SHARDS.doc("Returns the slots and nodes of each shard.", "O(N) for N nodes"),
    shards,
);

fn shards(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    let view = View::of(call.replica);
    call.reply.array(view.cluster().shards.len());
    for shard in &view.cluster().shards {
        call.reply.map(2);
        call.reply.bulk(b"slots");
        let slots = ranges(shard);
        call.reply.array(slots.len() * 2);
        for range in slots {
            call.reply.integer(i64::from(range.first));
            call.reply.integer(i64::from(range.last));
        }
        call.reply.bulk(b"nodes");
        let members = view.members(shard);
        call.reply.array(members.len());
        members.iter().for_each(|member| node(call, &view, member));
    }
    Ok(Next::Continue)
}

fn node(call: &mut SessionCall<'_, '_>, view: &View, member: &Member<'_>) {
    let ip = member.address.host.to_string();
    // A Redis server that only accepts TLS doesn't report `port` either.
    let port = match view.cluster().tls {
        Some(_) => "tls-port",
        None => "port",
    };
    let health = match call.turn.status().shown() {
        Standing::Loading if member.is_own => "loading",
        Standing::Outdated | Standing::Broken if member.is_own => "fail",
        _ if member.is_silent => "fail",
        Standing::Loading
        | Standing::Primary
        | Standing::Replica
        | Standing::Lapsed
        | Standing::Sealed
        | Standing::Asleep
        | Standing::Outdated
        | Standing::Broken => "online",
    };
    let reply = &mut *call.reply;
    reply.map(7);
    reply.bulk(b"id");
    reply.bulk(view.id(member.shard, member.node).as_bytes());
    reply.bulk(port.as_bytes());
    reply.integer(i64::from(member.address.port));
    reply.bulk(b"ip");
    reply.bulk(ip.as_bytes());
    reply.bulk(b"endpoint");
    reply.bulk(ip.as_bytes());
    reply.bulk(b"role");
    reply.bulk(if member.is_primary { b"master" } else { b"replica" });
    reply.bulk(b"replication-offset");
    reply.integer(0);
    reply.bulk(b"health");
    reply.bulk(health.as_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::harness::{Server, layout};
    use crate::layout::ServerCertificate;

    fn expected(server: &Server, port: &str) -> String {
        let view = View::of(&server.replica);
        let nodes: Vec<String> = view
            .all_members()
            .iter()
            .map(|member| {
                let (ip, number) = (&member.address.host, member.address.port);
                let id = view.id(member.shard, member.node);
                let role = if member.is_primary { "master" } else { "replica" };
                format!(
                    "[\"id\" \"{id}\" \"{port}\" (integer) {number} \"ip\" \"{ip}\" \"endpoint\" \"{ip}\" \"role\" \
                     \"{role}\" \"replication-offset\" (integer) 0 \"health\" \"online\"]"
                )
            })
            .collect();
        format!(
            "[[\"slots\" [(integer) 0 (integer) 8191] \"nodes\" [{} {}]] [\"slots\" [(integer) 8192 (integer) 16383] \
             \"nodes\" [{} {}]]]",
            nodes[0], nodes[1], nodes[2], nodes[3]
        )
    }

    #[test]
    fn each_shard_has_its_slots_and_nodes() {
        let mut server = Server::new();
        let expected = expected(&server, "port");
        assert_eq!(server.run("CLUSTER SHARDS"), expected);
    }

    #[test]
    fn ports_with_tls_are_reported_as_tls_port() {
        let mut cluster = layout();
        cluster.tls = Some(ServerCertificate {
            certificate_pem: String::new(),
            key: crate::layout::PrivateKey::Pem(String::new()),
        });
        let mut server = Server::of(cluster);
        let expected = expected(&server, "tls-port");
        assert_eq!(server.run("CLUSTER SHARDS"), expected);
    }
}
