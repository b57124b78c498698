//! CLIENT SETNAME, GETNAME and SETINFO.
//! Guarantees that a name is printable and short, so that it can't break the lines of CLIENT LIST or use much memory.

use tenure_engine::command::specs;

use crate::commands::argument::{is, to_text};
use crate::session::{Next, SessionCall, SessionCommand, SessionError};

/// Maximum length of a name, in bytes. Redis only limits the request.
const BYTES_MAX: usize = 1024;

pub(super) const SETNAME: SessionCommand = SessionCommand::new(
    specs::CLIENT_SETNAME.doc("Sets the name of the connection.", "O(1)"),
    |call| {
        let name = &call.args[2];
        check_name("Client names", name)?;
        call.client.info.borrow_mut().name = name.into();
        call.reply.ok();
        Ok(Next::Continue)
    },
);

pub(super) const GETNAME: SessionCommand = SessionCommand::new(
    specs::CLIENT_GETNAME.doc("Returns the name of the connection.", "O(1)"),
    |call| {
        let name = &*call.client.info.borrow().name;
        call.reply.bulk_or_null(Some(name).filter(|name| !name.is_empty()));
        Ok(Next::Continue)
    },
);

pub(super) const SETINFO: SessionCommand = SessionCommand::new(
    specs::CLIENT_SETINFO.doc("Sets the name or version of the client library.", "O(1)"),
    set_info,
);

fn set_info(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    let (attribute, value) = (&call.args[2], &call.args[3]);
    if is(attribute, "lib-name") {
        check_name("lib-name", value)?;
        call.client.info.borrow_mut().library_name = value.into();
    } else if is(attribute, "lib-ver") {
        check_name("lib-ver", value)?;
        call.client.info.borrow_mut().library_version = value.into();
    } else {
        let option = to_text(attribute);
        return Err(SessionError::UnknownAttribute { option });
    }
    call.reply.ok();
    Ok(Next::Continue)
}

/// Checks a name. `what` is the name of the attribute, for the error.
pub(in crate::commands) fn check_name(what: &'static str, name: &[u8]) -> Result<(), SessionError> {
    if !name.iter().all(u8::is_ascii_graphic) {
        return Err(SessionError::NotPrintable { what });
    }
    if name.len() > BYTES_MAX {
        let bytes_max = BYTES_MAX;
        return Err(SessionError::NameTooLong { what, bytes_max });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::commands::harness::Server;

    #[test]
    fn a_name_must_be_printable_and_an_empty_one_removes_it() {
        let bad = "(error) ERR Client names cannot contain spaces, newlines or special characters.";
        Server::new().check(&[
            ("CLIENT GETNAME", "(nil)"),
            ("CLIENT SETNAME foo", "OK"),
            ("CLIENT SETNAME \"a b\"", bad),
            ("CLIENT SETNAME \"a\\nb\"", bad),
            ("CLIENT SETNAME é", bad),
            ("CLIENT GETNAME", "\"foo\""),
            ("CLIENT SETNAME \"\"", "OK"),
            ("CLIENT GETNAME", "(nil)"),
        ]);
    }

    #[test]
    fn the_length_of_a_name_is_limited() {
        let mut server = Server::new();
        assert_eq!(server.run(&format!("CLIENT SETNAME {}", "x".repeat(1024))), "OK");
        assert_eq!(
            server.run(&format!("CLIENT SETNAME {}", "x".repeat(1025))),
            "(error) ERR Client names cannot be longer than 1024 bytes"
        );
    }

    #[test]
    fn client_info_shows_the_library() {
        let mut server = Server::new();
        server.check(&[
            ("CLIENT SETINFO LIB-NAME redis-py", "OK"),
            ("CLIENT SETINFO lib-ver 5.0.1", "OK"),
            (
                "CLIENT SETINFO lib-name \"a b\"",
                "(error) ERR lib-name cannot contain spaces, newlines or special characters.",
            ),
            ("CLIENT SETINFO foo bar", "(error) ERR Unrecognized option 'foo'"),
        ]);
        let line = server.run("CLIENT INFO");
        assert!(line.contains(" lib-name=redis-py lib-ver=5.0.1 "), "{line}");
    }
}
