//! CLUSTER NODES, REPLICAS, SLAVES and COUNT-FAILURE-REPORTS: nodes as lines of text.
//! A line has the format of Redis: `id host:port@bus-port flags primary ping pong epoch link slots…`.
//!
//! Nodes don't ping each other: the control plane reports which replicas are silent, and the times of pings are 0.
//! There is no cluster bus either. Its port is shown as Redis would choose it, because clients parse it.

use tenure_engine::command::{Flags, specs};

use super::view::{Member, View, ranges};
use crate::commands::argument::to_text;
use crate::session::{Next, SessionCall, SessionCommand, SessionError};

pub(super) const NODES: SessionCommand = SessionCommand::new(
    specs::CLUSTER_NODES
        .with(Flags::LOADING)
        .doc("Lists all nodes of the cluster.", "O(N) for N nodes"),
    nodes,
);

fn nodes(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    let view = View::of(call.replica);
    let members = view.all_members();
    let lines: String = members.iter().map(|member| line(&view, member) + "\n").collect();
    call.reply.verbatim("txt", lines.as_bytes());
    Ok(Next::Continue)
}

pub(super) const REPLICAS: SessionCommand = SessionCommand::new(
    specs::CLUSTER_REPLICAS.doc("Lists the replicas of a node.", "O(N) for N nodes"),
    replicas,
);

pub(super) const SLAVES: SessionCommand = SessionCommand::new(
    specs::CLUSTER_SLAVES.doc("Lists the replicas of a node.", "O(N) for N nodes"),
    replicas,
);

fn replicas(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    let view = View::of(call.replica);
    let primary = find(&view, &call.args[2])?;
    if !primary.is_primary {
        return Err(SessionError::NotAMaster);
    }
    let members = view.members(primary.shard);
    let lines = members.iter().filter(|member| !member.is_primary);
    let lines: Vec<_> = lines.map(|member| line(&view, member)).collect();
    call.reply.array(lines.len());
    lines.iter().for_each(|line| call.reply.bulk(line.as_bytes()));
    Ok(Next::Continue)
}

pub(super) const COUNT_FAILURE_REPORTS: SessionCommand = SessionCommand::new(
    specs::CLUSTER_COUNT_FAILURE_REPORTS.doc(
        "Returns the number of nodes that report a node as failed, which is always 0.",
        "O(1)",
    ),
    |call| {
        find(&View::of(call.replica), &call.args[2])?;
        call.reply.integer(0);
        Ok(Next::Continue)
    },
);

fn find<'v>(view: &'v View, id: &[u8]) -> Result<Member<'v>, SessionError> {
    view.find(id)
        .ok_or_else(|| SessionError::UnknownNode { id: to_text(id) })
}

fn line(view: &View, member: &Member<'_>) -> String {
    let id = view.id(member.shard, member.node);
    let (ip, port) = (&member.address.host, member.address.port);
    let bus = port.checked_add(10_000).unwrap_or(0);
    let own = if member.is_own { "myself," } else { "" };
    let (role, primary) = if member.is_primary {
        ("master", "-".to_owned())
    } else {
        ("slave", view.id(member.shard, member.shard.primary))
    };
    let slots = if member.is_primary {
        slots(member)
    } else {
        String::new()
    };
    let epoch = view.epoch(member.shard);
    let (failed, link) = if member.is_silent {
        (",fail", "disconnected")
    } else {
        ("", "connected")
    };
    format!("{id} {ip}:{port}@{bus} {own}{role}{failed} {primary} 0 0 {epoch} {link}{slots}")
}

fn slots(member: &Member<'_>) -> String {
    let show = |range: &crate::layout::SlotRange| match (range.first, range.last) {
        (first, last) if first == last => format!(" {first}"),
        (first, last) => format!(" {first}-{last}"),
    };
    ranges(member.shard).iter().map(show).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::harness::{Server, layout};

    #[test]
    fn a_line_has_the_format_of_redis() {
        let mut cluster = layout();
        cluster.shards[0].slots.push(crate::layout::SlotRange {
            first: 16383,
            last: 16383,
        });
        cluster.shards[1].slots.remove(0);
        cluster.shards[1].replicas[1].address.port = 60_000;
        let mut server = Server::of(cluster);
        let view = View::of(&server.replica);
        let id: Vec<_> = view
            .all_members()
            .iter()
            .map(|member| view.id(member.shard, member.node))
            .collect();
        let expected = format!(
            "{a} 127.0.0.1:7001@17001 myself,master - 0 0 1 connected 0-8191 16383\n\
             {b} 127.0.0.2:7002@17002 slave {a} 0 0 1 connected\n\
             {c} 127.0.0.3:7003@17003 master - 0 0 0 connected 8192-16382\n\
             {d} 127.0.0.4:60000@0 slave {c} 0 0 0 connected\n",
            a = id[0],
            b = id[1],
            c = id[2],
            d = id[3],
        );
        assert_eq!(server.run("CLUSTER NODES"), expected);
        let replica = format!("[\"{} 127.0.0.2:7002@17002 slave {} 0 0 1 connected\"]", id[1], id[0]);
        server.check(&[
            (&format!("CLUSTER REPLICAS {}", id[0]), &replica),
            (&format!("CLUSTER SLAVES {}", id[0]), &replica),
            (
                &format!("CLUSTER REPLICAS {}", id[1]),
                "(error) ERR The specified node is not a master",
            ),
            ("CLUSTER REPLICAS nope", "(error) ERR Unknown node nope"),
            (&format!("CLUSTER COUNT-FAILURE-REPORTS {}", id[3]), "(integer) 0"),
            ("CLUSTER COUNT-FAILURE-REPORTS nope", "(error) ERR Unknown node nope"),
            ("CLUSTER MYID", &format!("\"{}\"", id[0])),
        ]);
    }
}
