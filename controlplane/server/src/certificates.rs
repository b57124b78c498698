//! Certificates of clusters: their source, and the hosts that they name.
//! Stores nothing. `reconcile/certificates` decides when a cluster needs a new one.

use std::collections::BTreeSet;

use tenure_control_model::{AuthorityState, Certificate, Cluster, Purpose};
use tenure_identity::{IdentityError, Key};
use tenure_types::Host;

use crate::identity::active;
use crate::view::View;

/// Returns a certificate for a cluster that gets another name. If none can be issued now, that is the present one until a later pass.
pub(crate) fn completed_certificate(view: &View, cluster: &Cluster) -> Option<Certificate> {
    let source = source(view).filter(|_| cluster.spec.tls && view.options.clients.shared().is_some());
    let issued = source.and_then(|source| certificate(view, cluster, source).ok());
    issued.or_else(|| cluster.certificate.clone())
}

/// Returns the fingerprint of the operator's certificate, or else that of the authority.
pub(crate) fn source(view: &View) -> Option<[u8; 32]> {
    let authority = view.authority(Purpose::Clients, AuthorityState::Active);
    let supplied = view.supplied.clients.as_ref().map(|supplied| supplied.fingerprint.0);
    supplied.or(authority.map(|row| row.sha256))
}

/// Returns the operator's certificate, or else issues one for the [`hosts`] of a cluster.
pub(crate) fn certificate(view: &View, cluster: &Cluster, source: [u8; 32]) -> Result<Certificate, IdentityError> {
    let (certificate_pem, key_pem, not_after) = match &view.supplied.clients {
        Some(supplied) => (
            supplied.chain_pem.clone(),
            supplied.key_pem.clone(),
            supplied.certificate.not_after,
        ),
        None => {
            let (key, mut hosts) = (Key::generate()?, hosts(view, cluster));
            // In a domain of its own, so that no name chosen by a tenant is the name of a node.
            hosts.insert(format!(
                "{}.{}.clusters.tenure.internal",
                cluster.name,
                view.tenant_name(cluster.tenant)
            ));
            let issued = active(view, Purpose::Clients)?.issue_for_hosts(&hosts, &key.public(), view.validity())?;
            (issued.to_string(), key.to_pem(), issued.not_after)
        }
    };
    Ok(Certificate {
        certificate_pem,
        key_pem,
        not_after,
        source: Some(source),
    })
}

/// Returns the hosts at which clients reach the cluster: those of its URLs, and those of its replicas.
pub(crate) fn hosts(view: &View, cluster: &Cluster) -> BTreeSet<String> {
    let replicas = view.answering_for(cluster.id);
    let of_nodes: BTreeSet<Host> = replicas
        .filter_map(|replica| Some(view.address_of(replica)?.host))
        .collect();
    let clients = &view.options.clients;
    let mut hosts: BTreeSet<_> = of_nodes.iter().map(ToString::to_string).collect();
    hosts.extend(clients.host(view));
    let tenant = view.tenant_name(cluster.tenant);
    hosts.extend(clients.shared().and_then(|shared| shared.server_name(&tenant, cluster)));
    hosts.extend(clients.shared().and_then(|shared| shared.reader_name(&tenant, cluster)));
    hosts.extend(
        clients
            .domain
            .iter()
            .map(|domain| format!("{}.{tenant}.{domain}", cluster.name)),
    );
    hosts.extend(of_nodes.iter().any(Host::is_loopback).then(|| "localhost".to_owned()));
    hosts
}
