//! REPLCONF and SYNC, as far as `redis-cli --rdb` and `--cluster backup` use them: the client gets an RDB file, then the connection ends.
//! No stream of commands follows the file, so a Redis server can't be a replica.

use tenure_engine::CommandError;
use tenure_engine::command::specs;
use tenure_engine::rdb::Content;

use crate::session::{Next, Reason, SessionCall, SessionCommand, SessionError, SyncState};

pub(super) const REPLCONF: SessionCommand =
    SessionCommand::new(specs::REPLCONF.doc("Sets the options of SYNC.", "O(1)"), replconf);

pub(super) const SYNC: SessionCommand = SessionCommand::new(
    specs::SYNC.doc(
        "Sends the shard as an RDB file, and closes the connection.",
        "O(N) for N keys, in small steps",
    ),
    sync,
);

fn replconf(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    let mut words = call.args.from(1).iter().map(<[u8]>::to_ascii_lowercase);
    while let Some(name) = words.next() {
        let value = words.next().ok_or(CommandError::Syntax)?;
        match (name.as_slice(), value.as_slice()) {
            (b"capa", _) | (b"rdb-only", b"1") => {}
            (b"rdb-filter-only", b"functions") => call.session.sync = SyncState::Ready(Content::Libraries),
            _ => {
                // A replica ignores this error and that of PSYNC, and then tries SYNC.
                call.session.sync = SyncState::Refused;
                return Err(replication_refused("REPLCONF with this option"));
            }
        }
    }
    call.reply.ok();
    Ok(Next::Continue)
}

/// Always ends the file with a mark instead of announcing its length. `redis-cli --cluster backup` accepts that without sending
/// `REPLCONF capa eof`.
fn sync(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    let SyncState::Ready(content) = call.session.sync else {
        return Err(replication_refused("SYNC by a replica"));
    };
    if call.session.subscriber.is_some() || call.client.info.borrow().is_monitor {
        // Messages would end up within the file.
        return Err(SessionError::ExportToSubscriber);
    }
    let shards = call.replica.cluster().shards.len();
    if call.client.is_forwarded() && shards > 1 && content == Content::All {
        // The file would look like a backup of the whole cluster.
        return Err(SessionError::ExportOfOneShard { shards });
    }
    call.replica.begin_export(call.turn, call.client, content)?;
    call.session.sync = SyncState::Exporting;
    Ok(Next::Continue)
}

fn replication_refused(command: &str) -> SessionError {
    SessionError::NotForTenants {
        command: command.to_owned(),
        reason: Reason::Replication,
    }
}
