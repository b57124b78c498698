//! AUTH, and the check of passwords.
//! Guarantees that response times reveal neither user names nor passwords: every attempt hashes the given password and
//! compares it with two hashes in constant time.

use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;
use tenure_engine::CommandError;
use tenure_engine::command::specs;
use tenure_types::User;

use crate::layout::ClusterLayout;
use crate::session::{DEFAULT_USER, Next, SessionCall, SessionCommand, SessionError};

pub(super) const AUTH: SessionCommand =
    SessionCommand::new(specs::AUTH.doc("Authenticates the connection.", "O(1)"), auth);

fn auth(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    let cluster = call.replica.cluster();
    let (name, password) = match call.args.len() {
        2 => (DEFAULT_USER.as_bytes(), &call.args[1]),
        3 => (&call.args[1], &call.args[2]),
        _ => return Err(CommandError::Syntax.into()),
    };
    if call.args.len() == 2 && find(&cluster, name).is_some_and(|user| user.password_sha256.is_none()) {
        return Err(SessionError::NoPasswordConfigured);
    }
    call.session.user = Some(check(&cluster, name, password)?);
    call.reply.ok();
    Ok(Next::Continue)
}

/// Returns the name of the user if the password is correct, or if the user has none.
pub(super) fn check(cluster: &ClusterLayout, name: &[u8], password: &[u8]) -> Result<String, SessionError> {
    let sent: [u8; 32] = Sha256::digest(password).into();
    let user = find(cluster, name);
    // An unknown user takes the same time: the hash is compared with one that no known password has.
    let matches = |hash: fn(&User) -> Option<[u8; 32]>| sent.ct_eq(&user.and_then(hash).unwrap_or_default());
    let is_right = bool::from(matches(|user| user.password_sha256) | matches(|user| user.next_password_sha256));
    match user {
        Some(user) if is_right || user.password_sha256.is_none() => Ok(user.name.clone()),
        _ => Err(SessionError::WrongPassword),
    }
}

fn find<'c>(cluster: &'c ClusterLayout, name: &[u8]) -> Option<&'c User> {
    cluster.users.iter().find(|user| user.name.as_bytes() == name)
}

#[cfg(test)]
mod tests {
    use super::{Digest, Sha256};
    use crate::commands::harness::Server;

    const WRONG: &str = "(error) WRONGPASS invalid username-password pair or user is disabled.";

    #[test]
    fn an_unknown_user_and_a_wrong_password_return_the_same_error() {
        let mut server = Server::with_passwords();
        server.check(&[
            ("AUTH alice wrong", WRONG),
            ("AUTH nobody secret", WRONG),
            ("AUTH nobody \"\"", WRONG),
            ("AUTH wrong", WRONG),
            ("AUTH Alice secret", WRONG),
            ("AUTH a b c", "(error) ERR syntax error"),
        ]);
        assert_eq!(server.session.user, None);
    }

    #[test]
    fn the_right_password_logs_in_and_a_wrong_one_does_not_log_out() {
        let mut server = Server::with_passwords();
        server.check(&[("AUTH pass", "OK"), ("ACL WHOAMI", "\"default\"")]);
        server.check(&[("AUTH alice secret", "OK"), ("ACL WHOAMI", "\"alice\"")]);
        server.check(&[("AUTH alice wrong", WRONG), ("ACL WHOAMI", "\"alice\"")]);
        assert_eq!(server.client.info.borrow().user.as_deref(), Some("alice"));
    }

    #[test]
    fn both_passwords_work_during_a_rotation() {
        let mut cluster = crate::commands::harness::layout();
        let [old, new] = ["old", "new"].map(|password| Some(Sha256::digest(password).into()));
        (cluster.users[0].password_sha256, cluster.users[0].next_password_sha256) = (old, new);
        Server::of(cluster).check(&[
            ("AUTH old", "OK"),
            ("AUTH new", "OK"),
            ("AUTH other", WRONG),
            ("AUTH nobody new", WRONG),
        ]);
    }

    #[test]
    fn auth_says_that_the_default_user_has_no_password() {
        Server::new().check(&[
            (
                "AUTH x",
                "(error) ERR AUTH <password> called without any password configured for the default user. Are you \
                 sure your configuration is correct?",
            ),
            ("AUTH default x", "OK"),
            ("AUTH alice secret", "OK"),
        ]);
    }
}
