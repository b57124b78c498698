//! AUTH, and the check of passwords.
//! Guarantees that response times reveal neither user names nor passwords: every attempt hashes the given password and compares hashes in
//! constant time. A failure is answered late. A correct password never waits, so nobody can lock a user out by guessing.
//! Leaves the requests that follow a failure to `session/login.rs`.

use std::sync::Arc;
use std::time::Duration;

use sha2::{Digest, Sha256};
use subtle::{Choice, ConstantTimeEq};
use tenure_engine::CommandError;
use tenure_engine::command::specs;
use tenure_types::{Allowed, User};

use crate::access::Context;
use crate::messages::Reason;
use crate::session::{Login, Next, SessionCall, SessionCommand, SessionError};

/// Delay of the reply to a connection's first failed login. Doubles with each further one.
const DELAY_MIN: Duration = Duration::from_millis(100);
const DELAY_MAX: Duration = Duration::from_secs(1);

pub(super) const AUTH: SessionCommand =
    SessionCommand::new(specs::AUTH.doc("Authenticates the connection.", "O(1)"), auth);

fn auth(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    let args = call.args;
    let (name, password) = match args.len() {
        2 => (User::DEFAULT.as_bytes(), &args[1]),
        3 => (&args[1], &args[2]),
        _ => return Err(CommandError::Syntax.into()),
    };
    let is_open = |user: &Arc<User>| user.passwords == Allowed::All;
    if args.len() == 2 && call.replica.cluster().users.get(name).is_some_and(is_open) {
        return Err(SessionError::NoPasswordConfigured);
    }
    if let Err(error) = log_in(call, name, password) {
        return refuse(call, name, error);
    }
    call.reply.ok();
    Ok(Next::Continue)
}

/// Logs the client in, if the password is one of the user's.
pub(super) fn log_in(call: &mut SessionCall<'_, '_>, name: &[u8], password: &[u8]) -> Result<(), SessionError> {
    let cluster = call.replica.cluster();
    if !cluster.users.admits(call.client.has_certificate.get()) {
        return Err(SessionError::NoCertificate);
    }
    let sent: [u8; 32] = Sha256::digest(password).into();
    let user = cluster.users.active(name, call.replica.clock().wall());
    // An unknown user takes the same time: the hash is compared with one that no known password has.
    let hashes = user.map_or(&[[0; 32]][..], |user| user.passwords.items());
    let is_right = hashes
        .iter()
        .fold(Choice::from(0), |found, hash| found | sent.ct_eq(hash));
    // A transaction can't wait, so it could try any number of passwords.
    let may_try = !call.session.runs_queue() || call.client.failed_logins.get() == 0;
    let is_open = |user: &User| user.passwords == Allowed::All;
    let user = user.filter(|user| may_try && (is_right.into() || is_open(user)));
    call.client
        .set_user(Some(Arc::clone(user.ok_or(SessionError::WrongPassword)?)));
    call.session.login = Login::Settled;
    Ok(())
}

/// Records a failed login, and delays its error.
pub(super) fn refuse(call: &mut SessionCall<'_, '_>, name: &[u8], error: SessionError) -> Result<Next, SessionError> {
    let failures = call.client.failed_logins.get();
    call.client.failed_logins.set(failures.saturating_add(1));
    let context = if call.session.runs_queue() {
        Context::Transaction
    } else {
        Context::Client
    };
    call.replica
        .note_denied(call.client, Reason::Login, context, name, &call.args[0]);
    if call.session.runs_queue() {
        return Err(error);
    }
    let delay = DELAY_MIN
        .saturating_mul(2_u32.saturating_pow(failures.into()))
        .min(DELAY_MAX);
    Ok(call.defer(async move {
        tokio::time::sleep(delay).await;
        Err(error)
    }))
}

#[cfg(test)]
mod tests {
    use super::{Digest, Sha256};
    use crate::commands::harness::Server;
    use tenure_types::{Allowed, User};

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
        assert_eq!(server.client.user(), None);
    }

    #[test]
    fn the_right_password_logs_in_and_a_wrong_one_does_not_log_out() {
        let mut server = Server::with_passwords();
        server.check(&[("AUTH pass", "OK"), ("ACL WHOAMI", "\"default\"")]);
        server.check(&[("AUTH alice secret", "OK"), ("ACL WHOAMI", "\"alice\"")]);
        server.check(&[("AUTH alice wrong", WRONG), ("ACL WHOAMI", "\"alice\"")]);
        assert_eq!(server.client.user_name(), "alice");
    }

    #[test]
    fn both_passwords_work_during_a_rotation() {
        let mut cluster = crate::commands::harness::layout();
        let mut user = User::new(User::DEFAULT, None);
        user.passwords = Allowed::Only(["old", "new"].map(|password| Sha256::digest(password).into()).to_vec());
        cluster.users = crate::layout::Users::new(vec![user], None);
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
