//! CLUSTER KEYSLOT, COUNTKEYSINSLOT and GETKEYSINSLOT.
//! The last two return the keys of the selected database on this node, so none for a slot of another shard. Unlike in Redis, they fail while the
//! shard has no lease, like every read of data.

use tenure_engine::command::{Flags, Spec, specs};
use tenure_engine::{Slot, key_slot};

use crate::commands::argument::integer;
use crate::session::{Next, SessionCall, SessionCommand, SessionError};

pub(super) const KEYSLOT: SessionCommand = SessionCommand::new(
    specs::CLUSTER_KEYSLOT.doc("Returns the hash slot of a key.", "O(N) for N bytes"),
    |call| {
        call.reply.integer(i64::from(key_slot(&call.args[2]).get()));
        Ok(Next::Continue)
    },
);

pub(super) const COUNTKEYSINSLOT: SessionCommand = SessionCommand::new(
    // Reads data, which a shard without a lease must not return.
    Spec {
        flags: Flags::NONE,
        ..specs::CLUSTER_COUNTKEYSINSLOT
    }
    .doc("Returns the number of keys in a hash slot.", "O(1)"),
    count_keys,
);

fn count_keys(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    let slot = slot(&call.args[2])?.ok_or(SessionError::InvalidSlot)?;
    call.turn.look_at_all();
    let count = call.turn.image().keyspace().selected().count_in_slot(slot);
    call.reply.integer(i64::try_from(count).unwrap_or(i64::MAX));
    Ok(Next::Continue)
}

pub(super) const GETKEYSINSLOT: SessionCommand = SessionCommand::new(
    // Reads data, which a shard without a lease must not return.
    Spec {
        flags: Flags::NONE,
        ..specs::CLUSTER_GETKEYSINSLOT
    }
    .doc("Returns keys in a hash slot.", "O(N) for N keys returned"),
    get_keys,
);

fn get_keys(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    let slot = slot(&call.args[2])?;
    let count = usize::try_from(integer(&call.args[3])?);
    let (Some(slot), Ok(count)) = (slot, count) else {
        return Err(SessionError::InvalidSlotOrCount);
    };
    call.turn.look_at_all();
    let mut keys: Vec<Vec<u8>> = Vec::new();
    let database = call.turn.image().keyspace().selected();
    database.scan_slot(slot, count, |entry| {
        // The scan doesn't stop between keys that share a position, so it can exceed the count.
        if keys.len() < count {
            keys.push(entry.key().to_vec());
        }
    });
    call.reply.array(keys.len());
    keys.iter().for_each(|key| call.reply.bulk(key));
    Ok(Next::Continue)
}

/// Parses a slot. `None` if there is no slot with this number.
fn slot(text: &[u8]) -> Result<Option<Slot>, SessionError> {
    let number = integer(text)?;
    Ok(u16::try_from(number).ok().and_then(Slot::new))
}

#[cfg(test)]
mod tests {
    use crate::commands::harness::Server;

    #[test]
    fn invalid_slots_are_refused() {
        let not_a_number = "(error) ERR value is not an integer or out of range";
        let no_slot = "(error) ERR Invalid slot or number of keys";
        Server::new().check(&[
            ("CLUSTER KEYSLOT foo", "(integer) 12182"),
            ("CLUSTER COUNTKEYSINSLOT a", not_a_number),
            ("CLUSTER COUNTKEYSINSLOT -1", "(error) ERR Invalid slot"),
            ("CLUSTER COUNTKEYSINSLOT 16384", "(error) ERR Invalid slot"),
            ("CLUSTER GETKEYSINSLOT a 1", not_a_number),
            ("CLUSTER GETKEYSINSLOT 0 a", not_a_number),
            ("CLUSTER GETKEYSINSLOT 0 -1", no_slot),
            ("CLUSTER GETKEYSINSLOT 16384 1", no_slot),
        ]);
    }

    #[test]
    fn only_keys_of_the_slot_are_returned() {
        let mut server = Server::new();
        for key in ["{user1000}.a", "{user1000}.b", "{user1000}.c", "foo", "bar", "{3443}"] {
            server.run(&format!("SET {key} v"));
        }
        server.check(&[
            ("CLUSTER COUNTKEYSINSLOT 3443", "(integer) 3"),
            ("CLUSTER COUNTKEYSINSLOT 1", "(integer) 0"),
            ("CLUSTER GETKEYSINSLOT 12182 10", "[\"foo\"]"),
            ("CLUSTER GETKEYSINSLOT 1 10", "[]"),
            ("CLUSTER GETKEYSINSLOT 3443 0", "[]"),
        ]);
        for (count, expected) in [(1, 1), (2, 2), (3, 3), (1000, 3)] {
            let reply = server.run(&format!("CLUSTER GETKEYSINSLOT 3443 {count}"));
            assert_eq!(reply.matches("{user1000}").count(), expected, "{reply}");
            assert!(server.looked_at_all);
        }
    }
}
