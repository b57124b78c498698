//! WATCH: makes the next EXEC fail if a watched key changes before.

use tenure_engine::command::{Flags, specs};

use crate::frontend::Watch;
use crate::layout::limit;
use crate::session::{Next, SessionCall, SessionCommand, SessionError, WATCHED_KEY_BYTES};

pub(super) const COMMAND: SessionCommand = SessionCommand::new(
    specs::WATCH.with(Flags::NOT_QUEUED).doc(
        "Watches keys. A transaction runs only if none of them has changed by EXEC.",
        "O(1) per key",
    ),
    watch,
);

fn watch(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    if call.session.transaction.is_some() {
        return Err(SessionError::WatchInsideMulti);
    }
    let keys_max = limit(call.replica.cluster().spec.transaction_bytes_max()) / WATCHED_KEY_BYTES;
    let watch = call
        .session
        .watch
        .get_or_insert_with(|| Watch::on(&call.replica.frontend));
    for key in call.args.from(1).iter() {
        if watch.len() >= keys_max {
            return Err(SessionError::TooManyWatched { keys_max });
        }
        call.turn.watch(key, watch)?;
    }
    call.reply.ok();
    Ok(Next::Continue)
}

#[cfg(test)]
mod tests {
    use crate::commands::harness::{Server, layout};

    #[test]
    fn watched_keys_may_take_as_much_memory_as_a_transaction() {
        let mut cluster = layout();
        cluster.spec.clients_memory_bytes_max = Some(1 << 20);
        let mut server = Server::of(cluster);
        let keys: String = (0..6144).map(|key| format!(" {key}")).collect();
        server.check(&[
            (&format!("WATCH{keys}"), "OK"),
            ("WATCH one-more", "(error) ERR a connection can watch at most 6144 keys"),
            ("UNWATCH", "OK"),
            ("WATCH one-more", "OK"),
        ]);
    }
}
