//! CLIENT KILL: closes connections, selected by address or by filters that must all match.

use std::rc::Rc;

use tenure_engine::CommandError;
use tenure_engine::command::specs;

use super::{Type, parse_type};
use crate::client::{Client, End};
use crate::commands::argument::{integer, is, one_of, to_text};
use crate::session::{DEFAULT_USER, SessionCall, SessionCommand, SessionError, Then};

pub(super) const KILL: SessionCommand = SessionCommand::new(
    specs::CLIENT_KILL.doc("Closes connections.", "O(N) for N connections"),
    kill,
);

fn kill(call: &mut SessionCall<'_, '_>) -> Result<Then, SessionError> {
    if call.args.len() == 3 {
        let address = to_text(&call.args[2]);
        let victim = call.replica.clients.list();
        let victim = victim.iter().find(|client| client.address.to_string() == address);
        let then = end(call, victim.ok_or(SessionError::NoSuchClient)?);
        call.reply.ok();
        return Ok(then);
    }
    let filter = Filter::parse(call)?;
    let all = call.replica.clients.list();
    let victims: Vec<_> = all
        .iter()
        .filter(|client| filter.matches(client, call.client))
        .collect();
    let mut then = Then::GoOn;
    for victim in &victims {
        if end(call, victim) == Then::Close {
            then = Then::Close;
        }
    }
    call.reply.integer(i64::try_from(victims.len()).unwrap_or(i64::MAX));
    Ok(then)
}

/// Closes a connection. The caller's own connection is closed after the reply is sent.
fn end(call: &SessionCall<'_, '_>, victim: &Rc<Client>) -> Then {
    if Rc::ptr_eq(victim, call.client) {
        return Then::Close;
    }
    victim.end(End::Killed);
    Then::GoOn
}

#[derive(Debug)]
struct Filter {
    id: Option<u64>,
    address: Option<String>,
    local_address: Option<String>,
    user: Option<String>,
    client_type: Option<Type>,
    skip_caller: bool,
}

impl Filter {
    fn parse(call: &SessionCall<'_, '_>) -> Result<Self, SessionError> {
        let mut filter = Self {
            id: None,
            address: None,
            local_address: None,
            user: None,
            client_type: None,
            skip_caller: true,
        };
        let mut args = call.args.iter().skip(2);
        while let Some(option) = args.next() {
            let value = args.next().ok_or(CommandError::Syntax)?;
            if is(option, "id") {
                let id = integer(value).ok().and_then(|id| u64::try_from(id).ok());
                let id = id.filter(|id| *id > 0);
                filter.id = Some(id.ok_or(SessionError::ClientIdNotPositive)?);
            } else if is(option, "addr") {
                filter.address = Some(to_text(value));
            } else if is(option, "laddr") {
                filter.local_address = Some(to_text(value));
            } else if is(option, "user") {
                filter.user = Some(known_user(call, value)?);
            } else if is(option, "type") {
                filter.client_type = Some(parse_type(value)?);
            } else if is(option, "skipme") {
                filter.skip_caller = one_of(value, "yes", "no")?;
            } else {
                return Err(CommandError::Syntax.into());
            }
        }
        Ok(filter)
    }

    fn matches(&self, client: &Rc<Client>, caller: &Rc<Client>) -> bool {
        let is_user = |user: &String| client.info.borrow().user.as_deref().unwrap_or(DEFAULT_USER) == user;
        self.id.is_none_or(|id| client.id == id)
            && self.address.as_ref().is_none_or(|at| client.address.to_string() == *at)
            && self
                .local_address
                .as_ref()
                .is_none_or(|at| client.local_address.to_string() == *at)
            && self.user.as_ref().is_none_or(is_user)
            && self.client_type.is_none_or(|wanted| Type::of(client) == wanted)
            && !(self.skip_caller && Rc::ptr_eq(client, caller))
    }
}

fn known_user(call: &SessionCall<'_, '_>, name: &[u8]) -> Result<String, SessionError> {
    let cluster = call.replica.cluster();
    let user = cluster.users.iter().find(|user| user.name.as_bytes() == name);
    let user = user.ok_or_else(|| SessionError::NoSuchUser { name: to_text(name) })?;
    Ok(user.name.clone())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::harness::Server;

    #[test]
    fn errors_are_those_of_redis() {
        let syntax = "(error) ERR syntax error";
        let id = "(error) ERR client-id should be greater than 0";
        Server::new().check(&[
            ("CLIENT KILL foo", "(error) ERR No such client"),
            ("CLIENT KILL ID a", id),
            ("CLIENT KILL ID 0", id),
            ("CLIENT KILL ID -1", id),
            ("CLIENT KILL ID 99", "(integer) 0"),
            ("CLIENT KILL TYPE foo", "(error) ERR Unknown client type 'foo'"),
            ("CLIENT KILL TYPE pubsub", "(integer) 0"),
            ("CLIENT KILL USER foo", "(error) ERR No such user 'foo'"),
            ("CLIENT KILL ADDR 1 ID", syntax),
            ("CLIENT KILL SKIPME foo", syntax),
            ("CLIENT KILL foo bar", syntax),
            ("CLIENT KILL LADDR foo", "(integer) 0"),
        ]);
    }

    #[test]
    fn all_filters_must_match() {
        let mut server = Server::new();
        let (eight, nine) = (
            server.connect(8, "127.0.0.1:50008"),
            server.connect(9, "127.0.0.1:50009"),
        );
        eight.info.borrow_mut().user = Some("alice".to_owned());
        server.check(&[
            ("CLIENT KILL ID 8 USER default", "(integer) 0"),
            ("CLIENT KILL ID 8 ADDR 127.0.0.1:50009", "(integer) 0"),
            ("CLIENT KILL USER alice LADDR 127.0.0.1:7001 TYPE normal", "(integer) 1"),
        ]);
        assert_eq!((eight.must_end(), nine.must_end()), (Some(End::Killed), None));
        server.check(&[("CLIENT KILL 127.0.0.1:50009", "OK")]);
        assert_eq!(nine.must_end(), Some(End::Killed));
    }

    #[test]
    fn the_callers_connection_is_skipped_unless_requested() {
        let mut server = Server::new();
        server.check(&[("CLIENT KILL ID 7", "(integer) 0")]);
        assert_eq!(server.then, Then::GoOn);
        server.check(&[("CLIENT KILL ID 7 SKIPME no", "(integer) 1")]);
        assert_eq!(server.then, Then::Close);
        server.check(&[("CLIENT KILL 127.0.0.1:50007", "OK")]);
        assert_eq!(server.then, Then::Close);
    }
}
