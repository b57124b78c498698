//! ACL LOG: the denied requests and failed logins of this replica.

use std::time::Duration;

use tenure_engine::command::specs;

use super::too_many_arguments;
use crate::commands::argument::{integer, is};
use crate::session::{Next, SessionCall, SessionCommand, SessionError};

pub(super) const LOG: SessionCommand = SessionCommand::new(
    specs::ACL_LOG.doc(
        "Lists or forgets the denied requests and failed logins on this node.",
        "O(N) for N entries",
    ),
    log,
);

fn log(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    let mut log = call.replica.access_log.borrow_mut();
    let count = match call.args.get(2) {
        _ if call.args.len() > 3 => return Err(too_many_arguments(call)),
        Some(word) if is(word, "reset") => {
            log.entries.clear();
            call.reply.ok();
            return Ok(Next::Continue);
        }
        Some(word) => usize::try_from(integer(word)?).unwrap_or(0),
        None => 10,
    };
    let (reply, now) = (&mut *call.reply, call.replica.clock().wall().as_unix_millis());
    reply.array(count.min(log.entries.len()));
    for entry in log.entries.iter().take(count) {
        let (created_at, updated_at) = (entry.created_at.as_unix_millis(), entry.updated_at.as_unix_millis());
        reply.map(10);
        reply.bulk(b"count");
        reply.integer(entry.count.cast_signed());
        for (name, text) in [
            ("reason", entry.reason.names().0.as_bytes()),
            ("context", entry.context.name().as_bytes()),
            ("object", &entry.object),
            ("username", &entry.user),
        ] {
            reply.bulk(name.as_bytes());
            reply.bulk(text);
        }
        reply.bulk(b"age-seconds");
        reply.double(Duration::from_millis(now.saturating_sub(updated_at)).as_secs_f64());
        reply.bulk(b"client-info");
        reply.bulk(entry.client.as_bytes());
        for (name, number) in [
            ("entry-id", entry.id),
            ("timestamp-created", created_at),
            ("timestamp-last-updated", updated_at),
        ] {
            reply.bulk(name.as_bytes());
            reply.integer(number.cast_signed());
        }
    }
    Ok(Next::Continue)
}
