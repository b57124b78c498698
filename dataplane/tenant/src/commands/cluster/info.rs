//! CLUSTER INFO. Nodes don't elect primaries here: epochs come from the log, and each shard counts its own.

use std::fmt::Write;

use tenure_engine::command::{Flags, specs};
use tenure_ownership::Standing;
use tenure_types::Epoch;

use super::view::View;
use crate::session::{Next, SessionCall, SessionCommand, SessionError};

pub(super) const INFO: SessionCommand = SessionCommand::new(
    specs::CLUSTER_INFO
        .with(Flags::LOADING)
        .doc("Returns the state and size of the cluster.", "O(1)"),
    info,
);

fn info(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    let view = View::of(call.replica);
    let state = match call.turn.status().shown() {
        Standing::Primary | Standing::Replica | Standing::Sealed | Standing::Asleep => "ok",
        Standing::Loading | Standing::Lapsed | Standing::Outdated | Standing::Broken => "fail",
    };
    let size = view
        .cluster()
        .shards
        .iter()
        .filter(|shard| !shard.slots.is_empty())
        .count();
    // A valid layout assigns every slot to a shard.
    let slots = usize::from(tenure_engine::SLOTS);
    let epochs = view.cluster().shards.iter().map(|shard| view.epoch(shard));
    let newest = epochs.max().unwrap_or(Epoch::NONE);
    let own = view.own_shard().map_or(Epoch::NONE, |shard| view.epoch(shard));
    let numbers = [
        ("cluster_slots_assigned", slots),
        ("cluster_slots_ok", slots),
        ("cluster_slots_pfail", 0),
        ("cluster_slots_fail", 0),
        ("cluster_known_nodes", view.all_members().len()),
        ("cluster_size", size),
    ];
    let mut text = format!("cluster_state:{state}\r\n");
    // Writing to a string does not fail.
    for (name, value) in numbers {
        let _ = write!(text, "{name}:{value}\r\n");
    }
    for (name, epoch) in [("cluster_current_epoch", newest), ("cluster_my_epoch", own)] {
        let _ = write!(text, "{name}:{epoch}\r\n");
    }
    // Nodes have no cluster bus.
    let none = [
        "cluster_stats_messages_sent",
        "cluster_stats_messages_received",
        "total_cluster_links_buffer_limit_exceeded",
    ];
    for name in none {
        let _ = write!(text, "{name}:0\r\n");
    }
    call.reply.verbatim("txt", text.as_bytes());
    Ok(Next::Continue)
}

#[cfg(test)]
mod tests {
    use crate::commands::harness::Server;

    #[test]
    fn cluster_info_describes_the_layout() {
        let text = Server::new().run("CLUSTER INFO");
        for line in [
            "cluster_state:ok",
            "cluster_slots_assigned:16384",
            "cluster_known_nodes:4",
            "cluster_size:2",
            "cluster_current_epoch:1",
            "cluster_my_epoch:1",
        ] {
            assert!(text.lines().any(|shown| shown == line), "{line} in {text}");
        }
    }

    #[test]
    fn the_state_is_fail_after_the_end_of_the_lease() {
        let mut server = Server::new();
        server.clock.advance(std::time::Duration::from_secs(5));
        assert!(server.run("CLUSTER INFO").starts_with("cluster_state:fail\r\n"));
    }
}
