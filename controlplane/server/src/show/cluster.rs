//! Response bodies for clusters.

use tenure_admin as api;
use tenure_control_model::{Cluster, ClusterState, DeletedCluster, Phase, Purpose};
use tenure_types::{Allowed, User, WallTime};

use super::conditions::conditions;
use super::plugin::plugins_of;
use super::shard::address;
use super::snapshot::restorable;
use crate::identity::ca_pem;
use crate::text::{etag, time};
use crate::view::View;

/// Returns the current state of a cluster.
pub(crate) fn cluster(view: &View, cluster: &Cluster) -> api::Cluster {
    let tenant = view.tenant_name(cluster.tenant);
    let sni_url = view.options.clients.sni_url(&tenant, cluster);
    let reader_sni_url = view.options.clients.reader_sni_url(&tenant, cluster);
    api::Cluster {
        id: cluster.id.to_string(),
        tenant,
        name: cluster.name.to_string(),
        state: match cluster.state {
            ClusterState::Creating => api::ClusterState::Creating,
            ClusterState::Active => api::ClusterState::Active,
            ClusterState::Deleting => api::ClusterState::Deleting,
        },
        conditions: conditions(view, cluster),
        asleep: cluster.state == ClusterState::Active && view.shards_of(cluster.id).all(|shard| view.is_asleep(shard)),
        spec: cluster.spec,
        resharding: cluster.resharding.map(|resharding| api::Resharding {
            phase: match resharding.phase {
                Phase::Preparing { .. } | Phase::Loading => api::ReshardingPhase::Loading,
                Phase::Sealing => api::ReshardingPhase::Switching,
                Phase::Saving { .. } => api::ReshardingPhase::Saving,
            },
            spec: cluster.requested_spec(),
        }),
        tags: cluster.tags.clone(),
        deletion_protection: cluster.is_protected,
        url: view.options.clients.url(view, cluster).or_else(|| sni_url.clone()),
        sni_url,
        reader_url: view
            .options
            .clients
            .reader_url(view, cluster)
            .or_else(|| reader_sni_url.clone()),
        reader_sni_url,
        endpoints: endpoints(view, cluster),
        users: cluster.users.iter().map(|user| user.name.clone()).collect(),
        password_rotation: cluster
            .user(User::DEFAULT)
            .is_some_and(|user| user.passwords.items().len() > 1),
        client_certificates: cluster.client_certificates.clone(),
        plugins: plugins_of(view, cluster),
        restorable: restorable(view, cluster),
        ca_pem: cluster.spec.tls.then(|| trusted_by_clients(view)).flatten(),
        slots_crossed_at: cluster.slots_crossed_at.map(time),
        operation: view
            .operations_of(cluster.id)
            .next()
            .map(|operation| operation.id.to_string()),
        created_at: time(cluster.created_at),
        etag: etag(cluster.revision),
    }
}

/// Returns the authorities that applications have to trust, in PEM format. `None` for the public ones.
pub(crate) fn trusted_by_clients(view: &View) -> Option<String> {
    match &view.supplied.clients {
        Some(supplied) => supplied.authorities_pem.clone(),
        None => Some(ca_pem(view, &view.supplied, &[Purpose::Clients])),
    }
}

/// Returns a user, without the hashes of its passwords.
pub(crate) fn user(user: &User, now: WallTime) -> api::User {
    api::User {
        name: user.name.clone(),
        enabled: user.is_enabled,
        rules: user.permissions(),
        passwords: user.passwords.items().len().try_into().unwrap_or(u32::MAX),
        accepts_any_password: user.passwords == Allowed::All,
        created_at: user.created_at.map(time),
        expires_at: user.expires_at.map(time),
        expired: user.is_expired(now),
    }
}

/// Returns what is kept of a deleted cluster.
pub(crate) fn deleted_cluster(
    tenant: &str,
    DeletedCluster { first, shards }: &DeletedCluster<'_>,
) -> api::DeletedCluster {
    let (removal, snapshot) = first;
    api::DeletedCluster {
        id: snapshot.cluster.to_string(),
        tenant: tenant.to_owned(),
        name: removal.cluster.clone(),
        spec: snapshot.spec,
        restorable: api::Restorable {
            from: time(snapshot.restorable.from),
            to: time(snapshot.restorable.to),
        },
        stored_bytes: shards
            .iter()
            .map(|(removal, _)| removal.stored_bytes)
            .fold(0, u64::saturating_add),
        expires_at: time(removal.keep_until),
    }
}

fn endpoints(view: &View, cluster: &Cluster) -> Vec<String> {
    let members = view.shards_of(cluster.id).flat_map(|shard| view.members_of(shard.id));
    members.map(|replica| address(view, replica)).collect()
}
