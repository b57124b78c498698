//! CLIENT LIST and CLIENT INFO: the connections to this replica, one per line.
//! Guarantees that a line has the fields of Valkey 9 in the same order, since clients parse it. Fields that don't apply
//! here are 0. Only the memory of the input and output buffers is counted.

use tenure_engine::command::specs;
use tenure_types::BootTime;

use super::filter::{Type, select};
use super::tracking::redirect;
use crate::client::{Client, TrackingMode};
use crate::session::{Next, SessionCall, SessionCommand, SessionError};

pub(super) const LIST: SessionCommand = SessionCommand::new(
    specs::CLIENT_LIST.doc("Lists the connections to this node.", "O(N) for N connections"),
    list,
);

fn list(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    let wanted = select(call, false)?;
    let now = call.turn.now();
    let lines: String = wanted.iter().map(|client| line(client, now)).collect();
    call.reply.verbatim("txt", lines.as_bytes());
    Ok(Next::Continue)
}

pub(super) const INFO: SessionCommand = SessionCommand::new(
    specs::CLIENT_INFO.doc("Describes the connection as a line of CLIENT LIST.", "O(1)"),
    |call| {
        call.reply
            .verbatim("txt", line(call.client, call.turn.now()).as_bytes());
        Ok(Next::Continue)
    },
);

/// Returns the letters of the field `flags`.
pub(super) fn flags(client: &Client) -> String {
    let info = client.info.borrow();
    let (tracker, mut flags) = (info.tracker.as_deref(), String::new());
    for (applies, flag) in [
        (info.is_monitor, 'O'),
        (Type::of(client) == Type::Replica, 'S'),
        (Type::of(client) == Type::PubSub, 'P'),
        (info.queued.is_some(), 'x'),
        (info.is_blocked, 'b'),
        (tracker.is_some(), 't'),
        (tracker.is_some_and(|tracker| tracker.is_redirect_broken), 'R'),
        (
            tracker.is_some_and(|tracker| tracker.mode == TrackingMode::Broadcast),
            'B',
        ),
        (client.must_end().is_some(), 'A'),
        (info.readonly, 'r'),
        (info.no_evict, 'e'),
        (info.no_touch, 'T'),
    ] {
        flags.extend(applies.then_some(flag));
    }
    if flags.is_empty() {
        flags.push('N');
    }
    flags
}

pub(crate) fn line(client: &Client, now: BootTime) -> String {
    let info = client.info.borrow();
    let age = now.elapsed_since(client.since).as_secs();
    let idle = now.elapsed_since(client.last_active.get()).as_secs();
    let queued = info.queued.map_or("-1".to_owned(), |queued| queued.to_string());
    let events = if info.output_bytes > 0 { "rw" } else { "r" };
    let command = if info.command.as_str().is_empty() {
        "NULL"
    } else {
        info.command.as_str()
    };
    let resp = if info.resp3 { 3 } else { 2 };
    let text = |name: &[u8]| String::from_utf8_lossy(name).into_owned();
    let fields = [
        ("id", client.id.to_string()),
        ("addr", client.address.to_string()),
        ("laddr", client.local_address.to_string()),
        ("fd", "-1".to_owned()),
        ("name", text(&info.name)),
        ("age", age.to_string()),
        ("idle", idle.to_string()),
        ("flags", flags(client)),
        ("capa", if info.follows_redirects { "r" } else { "" }.to_owned()),
        ("db", info.database.get().to_string()),
        ("sub", info.subscriptions[0].to_string()),
        ("psub", info.subscriptions[1].to_string()),
        ("ssub", info.subscriptions[2].to_string()),
        ("multi", queued),
        ("watch", info.watched.to_string()),
        ("qbuf", info.input_bytes.to_string()),
        ("qbuf-free", "0".to_owned()),
        ("argv-mem", "0".to_owned()),
        ("multi-mem", "0".to_owned()),
        ("rbs", "0".to_owned()),
        ("rbp", "0".to_owned()),
        ("obl", "0".to_owned()),
        ("oll", "0".to_owned()),
        ("omem", info.output_bytes.to_string()),
        (
            "tot-mem",
            info.input_bytes.saturating_add(info.output_bytes).to_string(),
        ),
        ("events", events.to_owned()),
        ("cmd", command.to_owned()),
        ("user", client.user_name()),
        ("redir", redirect(info.tracker.as_deref()).to_string()),
        ("resp", resp.to_string()),
        ("lib-name", text(&info.library_name)),
        ("lib-ver", text(&info.library_version)),
        ("tot-net-in", client.input_bytes.get().to_string()),
        ("tot-net-out", client.output_bytes.get().to_string()),
        ("tot-cmds", client.commands.get().to_string()),
    ];
    fields.map(|(name, value)| format!("{name}={value}")).join(" ") + "\n"
}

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
