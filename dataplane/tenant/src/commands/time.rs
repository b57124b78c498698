//! TIME. The last three digits are 0, because the clock of the node counts milliseconds.

use tenure_engine::command::specs;

use crate::session::{Next, SessionCall, SessionCommand, SessionError};

pub(super) const TIME: SessionCommand = SessionCommand::new(
    specs::TIME.doc("Returns the server time in seconds and microseconds.", "O(1)"),
    time,
);

fn time(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    let millis = call.replica.clock().wall().as_unix_millis();
    // The clock has milliseconds. Replies within one of them still differ, because rate limiters use them as members of sorted sets.
    let micros = match call.replica.frontend.told_micros.get() {
        last if last / 1000 == millis => (last + 1).min(millis * 1000 + 999),
        _ => millis * 1000,
    };
    call.replica.frontend.told_micros.set(micros);
    call.reply.array(2);
    call.reply.bulk((micros / 1_000_000).to_string().as_bytes());
    call.reply.bulk((micros % 1_000_000).to_string().as_bytes());
    Ok(Next::Continue)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crate::commands::harness::Server;

    #[test]
    fn time_is_the_clock_of_the_node_and_never_the_same_twice() {
        let mut server = Server::new();
        server.clock.advance(Duration::from_millis(1_042));
        server.check(&[
            ("TIME", r#"["1700000001" "42000"]"#),
            ("TIME", r#"["1700000001" "42001"]"#),
        ]);
    }
}
