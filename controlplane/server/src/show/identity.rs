//! Response bodies for join tokens, certificates and authorities, without their secrets.

use tenure_admin as api;
use tenure_control_model::{Admission, Authority, AuthorityState, Identity, JoinToken, Purpose};
use tenure_identity::Fingerprint;
use tenure_types::NodeRole;

use crate::identity::ca_pem;
use crate::text::time;
use crate::view::View;

pub(crate) fn join_token(token: &JoinToken) -> api::JoinToken {
    api::JoinToken {
        id: token.id.to_string(),
        roles: token.roles.iter().copied().map(node_role).collect(),
        created_at: time(token.created_at),
        expires_at: token.expires_at.map(time),
        revoked_at: token.revoked_at.map(time),
    }
}

pub(crate) const fn node_role(role: NodeRole) -> api::NodeRole {
    match role {
        NodeRole::Log => api::NodeRole::Log,
        NodeRole::Data => api::NodeRole::Data,
        NodeRole::Snapshot => api::NodeRole::Snapshot,
    }
}

pub(crate) fn node_certificate(identity: &Identity) -> api::NodeCertificate {
    api::NodeCertificate {
        node: identity.name.to_string(),
        key_sha256: Fingerprint(identity.key_sha256).to_string(),
        admission: Some(match identity.admission {
            Admission::Pending => api::Admission::Pending,
            Admission::Member => api::Admission::Member,
            Admission::Removed => api::Admission::Removed,
        }),
        joined_at: time(identity.joined_at),
        expires_at: time(identity.expires_at),
        revoked_at: identity.revoked_at.map(time),
    }
}

/// Returns the trusted authorities.
pub(crate) fn authorities(view: &View) -> api::Authorities {
    let show = |row: &Authority| {
        Some(api::Authority {
            purpose: match row.purpose {
                Purpose::Nodes => api::Purpose::Nodes,
                Purpose::Clients => api::Purpose::Clients,
                Purpose::Api => api::Purpose::Api,
            },
            state: match row.state {
                AuthorityState::Next => api::AuthorityState::Next,
                AuthorityState::Active => api::AuthorityState::Active,
                AuthorityState::Previous => api::AuthorityState::Previous,
                AuthorityState::Retired => return None,
            },
            sha256: Fingerprint(row.sha256).to_string(),
            created_at: time(row.created_at),
        })
    };
    api::Authorities {
        items: view
            .trusted(Purpose::Nodes)
            .chain(view.trusted(Purpose::Clients))
            .chain(view.trusted(Purpose::Api))
            .filter_map(show)
            .collect(),
        ca_pem: ca_pem(view, &view.supplied, &[Purpose::Api]),
        clients_ca_pem: Some(ca_pem(view, &view.supplied, &[Purpose::Clients])),
    }
}
