//! CLIENT MAINT_NOTIFICATIONS: asks for pushes before planned changes. Leaves to [`crate::replica`] when they are sent.

use tenure_engine::CommandError;
use tenure_engine::command::{Arity, Spec, specs};

use crate::client::Notifications;
use crate::commands::argument::{is, one_of};
use crate::session::{Next, SessionCall, SessionCommand, SessionError};

/// Kinds of addresses that a client can ask for. A cluster has only one, so they make no difference.
const ENDPOINT_TYPES: [&str; 4] = ["internal-ip", "internal-fqdn", "external-ip", "external-fqdn"];

pub(super) const MAINT_NOTIFICATIONS: SessionCommand = SessionCommand::new(
    Spec {
        name: "client|maint_notifications",
        arity: Arity::AtLeast(3),
        tips: &[],
        ..specs::CLIENT_SETNAME.doc("Turns notifications of planned changes on or off.", "O(1)")
    },
    set,
);

fn set(call: &mut SessionCall<'_, '_>) -> Result<Next, SessionError> {
    let is_on = one_of(&call.args[2], "on", "off")?;
    let has_address = match call.args.from(3).iter().take(3).collect::<Vec<_>>()[..] {
        [] => true,
        [option, kind] if is(option, "moving-endpoint-type") && is(kind, "none") => false,
        [option, kind] if is(option, "moving-endpoint-type") && ENDPOINT_TYPES.iter().any(|known| is(kind, known)) => {
            true
        }
        _ => return Err(CommandError::Syntax.into()),
    };
    call.client.info.borrow_mut().notifications = is_on.then_some(Notifications { has_address });
    call.reply.ok();
    Ok(Next::Continue)
}

#[cfg(test)]
mod tests {
    use crate::commands::harness::Server;

    #[test]
    fn notifications_are_on_until_they_are_turned_off_or_reset() {
        let mut server = Server::new();
        let syntax = "(error) ERR syntax error";
        let cases = [
            ("CLIENT MAINT_NOTIFICATIONS ON", "OK", Some(true)),
            ("CLIENT MAINT_NOTIFICATIONS OFF", "OK", None),
            ("CLIENT MAINT_NOTIFICATIONS ON moving-endpoint-type", syntax, None),
            ("CLIENT MAINT_NOTIFICATIONS ON moving-endpoint-type other", syntax, None),
            (
                "CLIENT MAINT_NOTIFICATIONS on MOVING-ENDPOINT-TYPE none",
                "OK",
                Some(false),
            ),
            (
                "CLIENT MAINT_NOTIFICATIONS ON moving-endpoint-type external-fqdn",
                "OK",
                Some(true),
            ),
            ("RESET", "RESET", None),
        ];
        for (request, reply, has_address) in cases {
            server.check(&[(request, reply)]);
            let notifications = server.client.info.borrow().notifications;
            assert_eq!(notifications.map(|on| on.has_address), has_address, "{request}");
        }
    }
}
