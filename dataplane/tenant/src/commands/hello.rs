//! HELLO: selects the protocol, authenticates and names the connection, and describes the server.
//! A request that fails changes nothing.

use tenure_engine::Protocol;
use tenure_engine::command::{Flags, specs};

use super::argument::{integer, is, to_text};
use super::auth;
use super::client::name::check_name;
use super::cluster::view::View;
use crate::session::{Next, SessionCall, SessionCommand, SessionError};

pub(super) const HELLO: SessionCommand = SessionCommand::new(
    specs::HELLO.with(Flags::CHOOSES_PROTOCOL).doc(
        "Chooses the protocol version, and can authenticate the connection.",
        "O(1)",
    ),
    hello,
);

/// Options of a HELLO request.
#[derive(Debug, Default)]
struct HelloOptions<'a> {
    protocol: Option<Protocol>,
    auth: Option<(&'a [u8], &'a [u8])>,
    name: Option<&'a [u8]>,
}

fn hello(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    let options = parse(call)?;
    if let Some((name, password)) = options.auth
        && let Err(error) = auth::log_in(call, name, password)
    {
        return auth::refuse(call, name, error);
    }
    if !call.client.has_user() {
        return Err(SessionError::HelloBeforeAuth);
    }
    if let Some(name) = options.name {
        call.client.info.borrow_mut().name = name.into();
    }
    if let Some(protocol) = options.protocol {
        call.session.protocol = protocol;
    }
    answer(call);
    Ok(Next::Continue)
}

fn parse<'a>(call: &SessionCall<'a, '_>) -> Result<HelloOptions<'a>, SessionError> {
    let mut args = call.args.iter().skip(1);
    let mut options = HelloOptions::default();
    let Some(version) = args.next() else {
        return Ok(options);
    };
    options.protocol = Some(match integer(version) {
        Ok(2) => Protocol::Resp2,
        Ok(3) => Protocol::Resp3,
        Ok(_) => return Err(SessionError::UnsupportedProtocol),
        Err(_) => return Err(SessionError::InvalidProtocolVersion),
    });
    while let Some(option) = args.next() {
        let bad_option = || SessionError::HelloOption {
            option: to_text(option),
        };
        if is(option, "auth") {
            let pair = args.next().zip(args.next());
            options.auth = Some(pair.ok_or_else(bad_option)?);
        } else if is(option, "setname") {
            let name = args.next().ok_or_else(bad_option)?;
            check_name("Client names", name)?;
            options.name = Some(name);
        } else {
            return Err(bad_option());
        }
    }
    Ok(options)
}

fn answer(call: &mut SessionCall<'_, '_>) {
    let is_primary = View::of(call.replica).is_primary(call.turn.standing());
    let proto = match call.session.protocol {
        Protocol::Resp2 => 2,
        Protocol::Resp3 => 3,
    };
    let mode = call.replica.cluster().mode().name();
    let reply = &mut *call.reply;
    reply.map(7);
    // Client libraries check for this name.
    reply.bulk(b"server");
    reply.bulk(b"redis");
    reply.bulk(b"version");
    reply.bulk(crate::REDIS_VERSION.as_bytes());
    reply.bulk(b"proto");
    reply.integer(proto);
    reply.bulk(b"id");
    reply.integer(i64::try_from(call.client.id).unwrap_or(i64::MAX));
    reply.bulk(b"mode");
    reply.bulk(mode.as_bytes());
    reply.bulk(b"role");
    reply.bulk(if is_primary { b"master" } else { b"replica" });
    reply.bulk(b"modules");
    reply.array(0);
}

#[cfg(test)]
mod tests {
    use crate::commands::harness::Server;
    use tenure_engine::Protocol;

    #[test]
    fn hello_returns_a_map_in_the_requested_protocol() {
        Server::new().check(&[
            (
                "HELLO",
                r#"["server" "redis" "version" "7.4.0" "proto" (integer) 2 "id" (integer) 7 "mode" "cluster" "role" "master" "modules" []]"#,
            ),
            (
                "HELLO 3",
                r#"{"server" => "redis" "version" => "7.4.0" "proto" => (integer) 3 "id" => (integer) 7 "mode" => "cluster" "role" => "master" "modules" => []}"#,
            ),
        ]);
    }

    #[test]
    fn invalid_arguments_are_refused() {
        let mut server = Server::new();
        server.check(&[
            ("HELLO 1", "(error) NOPROTO unsupported protocol version"),
            ("HELLO 4", "(error) NOPROTO unsupported protocol version"),
            (
                "HELLO x",
                "(error) ERR Protocol version is not an integer or out of range",
            ),
            ("HELLO 3 AUTH a", "(error) ERR Syntax error in HELLO option 'AUTH'"),
            ("HELLO 3 SETNAME", "(error) ERR Syntax error in HELLO option 'SETNAME'"),
            ("HELLO 3 foo", "(error) ERR Syntax error in HELLO option 'foo'"),
            (
                "HELLO 3 SETNAME \"a b\"",
                "(error) ERR Client names cannot contain spaces, newlines or special characters.",
            ),
        ]);
        assert_eq!(server.session.protocol, Protocol::Resp2);
    }

    #[test]
    fn hello_requires_a_user_and_can_authenticate() {
        let mut server = Server::with_passwords();
        assert!(server.run("HELLO 3").starts_with("(error) NOAUTH HELLO must be called"));
        server.check(&[(
            "HELLO 3 AUTH alice wrong SETNAME me",
            "(error) WRONGPASS invalid username-password pair or user is disabled.",
        )]);
        assert!(server.client.info.borrow().name.is_empty());
        server.check(&[
            ("HELLO 3 AUTH alice secret SETNAME me", "*"),
            ("CLIENT GETNAME", "\"me\""),
            ("ACL WHOAMI", "\"alice\""),
        ]);
    }

    #[test]
    fn a_replica_reports_its_role() {
        let reply = Server::follower().run("HELLO 2");
        assert!(reply.contains(r#""role" "replica""#), "{reply}");
    }
}
