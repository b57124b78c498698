//! Login by a client certificate. Leaves to the TLS handshake whether the cluster's authorities have signed it.

use std::sync::Arc;

use x509_parser::extensions::GeneralName;

use crate::access::Context;
use crate::client::Client;
use crate::messages::Reason;
use crate::replica::Replica;

/// Logs a client in as the first user that its verified certificate names: by a URI, or else by its common name. If there is none, the
/// client can still send AUTH.
pub(super) fn log_in_by_certificate(replica: &Replica, client: &Client, der: &[u8]) {
    let Ok((_, certificate)) = x509_parser::parse_x509_certificate(der) else {
        return;
    };
    // A handshake that resumes a session verifies nothing.
    if !certificate.validity().is_valid() {
        return;
    }
    client.has_certificate.set(true);
    let alternatives = certificate.subject_alternative_name().ok().flatten();
    let alternatives = alternatives.iter().flat_map(|found| &found.value.general_names);
    let uris = alternatives.filter_map(|name| {
        if let GeneralName::URI(uri) = name {
            Some(*uri)
        } else {
            None
        }
    });
    let common_names = certificate.subject().iter_common_name();
    let names = Vec::from_iter(uris.chain(common_names.filter_map(|name| name.as_str().ok())));
    let (cluster, now) = (replica.cluster(), replica.clock().wall());
    match names.iter().find_map(|name| cluster.users.active(name.as_bytes(), now)) {
        Some(user) => client.set_user(Some(Arc::clone(user))),
        None => {
            let name = names.first().copied().unwrap_or_default();
            replica.note_denied(client, Reason::Certificate, Context::Client, name.as_bytes(), b"");
        }
    }
}
