//! Reader URL of a cluster: its port and its name.
//! Guarantees that no other URL has either of them, also if the shared port is configured later.

use tenure_control_model::{Cluster, Name, READER_SUFFIX};

use crate::service::ApiError;
use crate::view::View;

/// Gives a cluster what its new reader URL needs: a port, if it has one for its URL. `preferred`: a port that it had before.
pub(crate) fn open(view: &View, cluster: &mut Cluster, preferred: Option<u16>) -> Result<(), ApiError> {
    let name = format!("{}{READER_SUFFIX}", cluster.name);
    if name.parse::<Name>().is_err() {
        let rule = format!("has to be off for a name of more than 60 characters: {name} would be too long for DNS");
        return Err(ApiError::invalid_field("/reader", rule));
    }
    if view.cluster_named(cluster.tenant, &name).is_some() {
        let rule = format!("has to be off while the tenant has a cluster {name:?}: the reader URL needs that name");
        return Err(ApiError::invalid_field("/reader", rule));
    }
    if cluster.port.is_some() {
        let clients = &view.options.clients;
        let port = clients.free_port(view, cluster, &name, preferred);
        cluster.spec.reader_port = Some(port.ok_or_else(|| ApiError::no_free_port(view))?);
    }
    Ok(())
}

/// Checks that no reader URL has the name of a new cluster.
pub(crate) fn check_name(view: &View, new: &Cluster) -> Result<(), ApiError> {
    let name = new.name.as_str();
    let other = name
        .strip_suffix(READER_SUFFIX)
        .and_then(|other| view.cluster_named(new.tenant, other));
    match other.filter(|other| other.spec.reader || other.requested_spec().reader) {
        Some(other) => {
            let rule = format!("another name: {name:?} belongs to the reader URL of {}", other.name);
            Err(ApiError::invalid_field("/name", rule))
        }
        None => Ok(()),
    }
}
