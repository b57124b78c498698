//! ECHO.

use tenure_engine::command::specs;

use crate::session::{Next, SessionCall, SessionCommand, SessionError};

pub(super) const ECHO: SessionCommand = SessionCommand::new(specs::ECHO.doc("Returns its argument.", "O(1)"), echo);

fn echo(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    call.reply.bulk(&call.args[1]);
    Ok(Next::Continue)
}

#[cfg(test)]
mod tests {
    use crate::commands::harness::Server;

    #[test]
    fn echo_returns_its_argument() {
        Server::new().check(&[
            ("ECHO a", "\"a\""),
            ("ECHO \"\"", "\"\""),
            ("ECHO", "(error) ERR wrong number of arguments for 'echo' command"),
        ]);
    }
}
