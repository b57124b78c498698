//! ROLE. Offsets count the records of the shard's stream, not bytes.

use tenure_engine::command::specs;
use tenure_ownership::{Standing, Ticket};
use tenure_types::Address;

use super::cluster::view::View;
use crate::session::{Next, SessionCall, SessionCommand, SessionError};

pub(super) const ROLE: SessionCommand = SessionCommand::new(
    specs::ROLE.doc(
        "Returns whether this node is a primary or a replica, and its counterparts.",
        "O(1)",
    ),
    role,
);

fn role(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    let view = View::of(call.replica);
    let offset = call.turn.offset().records.cast_signed();
    if view.is_primary(call.turn.standing()) {
        let others = followers(call, &view);
        call.reply.array(3);
        call.reply.bulk(b"master");
        call.reply.integer(offset);
        call.reply.array(others.len());
        for other in others {
            call.reply.array(3);
            call.reply.bulk(other.host.to_string().as_bytes());
            call.reply.bulk(other.port.to_string().as_bytes());
            let applied = call.replica.frontend.acks.progress(&other).applied;
            call.reply.bulk(applied.records.to_string().as_bytes());
        }
    } else {
        let (ip, port) = match view.own_primary() {
            Some(address) => (address.host.to_string(), i64::from(address.port)),
            None => (String::new(), 0),
        };
        call.reply.array(5);
        call.reply.bulk(b"slave");
        call.reply.bulk(ip.as_bytes());
        call.reply.integer(port);
        let is_stale = call.turn.standing() == Standing::Replica && call.turn.following().is_none();
        call.reply.bulk(if is_stale { b"connect" } else { b"connected" });
        call.reply.integer(offset);
    }
    Ok(Next::Continue)
}

/// Returns the replicas of this primary, and has them asked for their offsets from now on.
pub(super) fn followers(call: &SessionCall<'_, '_>, view: &View) -> Vec<Address> {
    let acks = &call.replica.frontend.acks;
    if call.turn.standing() == Standing::Primary {
        acks.request(call.turn.covering(Ticket::default()));
    }
    view.own_replicas(acks)
}

#[cfg(test)]
mod tests {
    use crate::commands::harness::Server;

    #[test]
    fn a_primary_reports_its_replicas() {
        Server::new().check(&[("ROLE", r#"["master" (integer) 0 [["127.0.0.2" "7002" "0"]]]"#)]);
    }

    #[test]
    fn a_replica_reports_its_primary() {
        Server::follower().check(&[(
            "ROLE",
            r#"["slave" "127.0.0.1" (integer) 7001 "connected" (integer) 0]"#,
        )]);
    }
}
