//! CLIENT LIST and CLIENT INFO: the connections to this replica, one per line.

use tenure_engine::command::specs;

use super::filter::select;
use crate::session::{Next, SessionCall, SessionCommand, SessionError};

pub(super) const LIST: SessionCommand = SessionCommand::new(
    specs::CLIENT_LIST.doc("Lists the connections to this node.", "O(N) for N connections"),
    list,
);

fn list(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    let wanted = select(call, false)?;
    let now = call.turn.now();
    let lines: String = wanted.iter().map(|client| client.line(now)).collect();
    call.reply.verbatim("txt", lines.as_bytes());
    Ok(Next::Continue)
}

pub(super) const INFO: SessionCommand = SessionCommand::new(
    specs::CLIENT_INFO.doc("Describes the connection as a line of CLIENT LIST.", "O(1)"),
    |call| {
        call.reply.verbatim("txt", call.client.line(call.turn.now()).as_bytes());
        Ok(Next::Continue)
    },
);

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crate::client::End;
    use crate::commands::harness::Server;

    #[test]
    fn a_line_has_the_fields_of_valkey() {
        let mut server = Server::new();
        server.clock.advance(Duration::from_millis(2_500));
        server.check(&[
            ("CLIENT SETNAME me", "OK"),
            (
                "CLIENT INFO",
                "id=7 addr=127.0.0.1:50007 laddr=127.0.0.1:7001 fd=-1 name=me age=2 idle=2 flags=N capa= db=0 sub=0 psub=0 \
                 ssub=0 multi=-1 watch=0 qbuf=0 qbuf-free=0 argv-mem=0 multi-mem=0 rbs=0 rbp=0 obl=0 oll=0 omem=0 \
                 tot-mem=0 events=r cmd=client|info user=default redir=-1 resp=2 lib-name= lib-ver= \
                 tot-net-in=0 tot-net-out=0 tot-cmds=0\n",
            ),
            ("SELECT 3", "OK"),
        ]);
        assert!(server.run("CLIENT LIST").contains(" db=3 "));
        server.connect(9, "127.0.0.1:50009").end(End::Killed);
        assert!(server.run("CLIENT LIST ID 9").contains(" flags=A "));
    }
}
