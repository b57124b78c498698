//! PING.

use tenure_engine::CommandError;
use tenure_engine::command::{Flags, specs};

use crate::session::{Next, SessionCall, SessionCommand, SessionError};

pub(super) const PING: SessionCommand = SessionCommand::new(
    specs::PING
        .with(Flags::ALLOW_SUBSCRIBED)
        .doc("Returns PONG, or its argument.", "O(1)"),
    ping,
);

fn ping(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    match (call.args.len(), call.args.get(1)) {
        (..=2, message) if call.session.is_listening() => {
            call.reply.array(2);
            call.reply.bulk(b"pong");
            call.reply.bulk(message.unwrap_or_default());
        }
        (..=2, None) => call.reply.simple(b"PONG"),
        (..=2, Some(message)) => call.reply.bulk(message),
        _ => {
            let command = "ping".to_owned();
            return Err(CommandError::WrongArity { command }.into());
        }
    }
    Ok(Next::Continue)
}

#[cfg(test)]
mod tests {
    use crate::commands::harness::Server;

    #[test]
    fn ping_answers_as_redis_does() {
        Server::new().check(&[
            ("PING", "PONG"),
            ("PING a", "\"a\""),
            ("PING a b", "(error) ERR wrong number of arguments for 'ping' command"),
        ]);
    }
}
