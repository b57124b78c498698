//! Issues the certificates of clusters: before the first start, when a name or an address is missing, and before they expire.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tenure_control_model::{Change, Cluster, ClusterId, ClusterState, Revision, Tenant, Write};
use tenure_types::{BootTime, Host};
use tracing::error;

use crate::authority::{Authority, is_current, names_all};
use crate::view::View;

/// Maximum number of certificates in one pass. When the host of all URLs changes, other reconcilers must not wait for thousands of them.
const ISSUED_MAX: usize = 50;

/// Interval between checks while the desired state does not change.
const INTERVAL: Duration = Duration::from_secs(60);

/// State between two passes.
pub(super) struct Certificates {
    authority: Authority,
    /// Generation and time of the last check that found nothing to do.
    idle: Option<(u64, BootTime)>,
    /// Revision of each cluster whose certificate names its hosts, and these hosts. Parsing a certificate costs more than all else in a pass.
    named: BTreeMap<ClusterId, (Revision, BTreeSet<String>)>,
}

impl Certificates {
    pub(super) fn new(authority: Authority) -> Self {
        Self {
            authority,
            idle: None,
            named: BTreeMap::new(),
        }
    }

    pub(super) fn plan(&mut self, view: &View) -> Vec<Change> {
        let is_recent = |(generation, at)| generation == view.generation && view.boot.elapsed_since(at) < INTERVAL;
        if self.idle.is_some_and(is_recent) {
            return Vec::new();
        }
        self.named.retain(|id, _| view.cluster(*id).is_some());
        let with_tls = view.clusters.iter().filter(|cluster| cluster.spec.tls);
        let remaining = with_tls.filter(|cluster| cluster.state != ClusterState::Deleting);
        let changes = remaining.filter_map(|cluster| {
            let (tenant, hosts) = self.due(view, cluster)?;
            Some(issue(&self.authority, view, tenant, cluster, &hosts))
        });
        let changes: Vec<Option<Change>> = changes.take(ISSUED_MAX).collect();
        self.idle = changes.is_empty().then_some((view.generation, view.boot));
        changes.into_iter().flatten().collect()
    }

    /// Returns tenant and hosts of a cluster that needs a new certificate.
    fn due<'a>(&mut self, view: &'a View, cluster: &Cluster) -> Option<(&'a Tenant, BTreeSet<String>)> {
        let tenant = view.tenant(cluster.tenant)?;
        let needed = (cluster.revision, hosts(view, tenant, cluster));
        if let Some(present) = cluster
            .certificate
            .as_ref()
            .filter(|present| is_current(present, view.now))
        {
            if self.named.get(&cluster.id) == Some(&needed) {
                return None;
            }
            if names_all(present, &needed.1) {
                self.named.insert(cluster.id, needed);
                return None;
            }
        }
        Some((tenant, needed.1))
    }
}

fn issue(
    authority: &Authority,
    view: &View,
    tenant: &Tenant,
    cluster: &Cluster,
    hosts: &BTreeSet<String>,
) -> Option<Change> {
    match authority.cluster(tenant, cluster, hosts, view.now) {
        Ok(certificate) => Some(Change::from(Write::cluster(Cluster {
            certificate: Some(certificate),
            ..cluster.clone()
        }))),
        Err(failed) => {
            error!(cluster = %cluster.name, error = crate::error_chain(&failed), "cannot issue a certificate");
            None
        }
    }
}

/// Returns the hosts at which clients reach the cluster: those of its URLs, and the addresses of its replicas.
fn hosts(view: &View, tenant: &Tenant, cluster: &Cluster) -> BTreeSet<String> {
    let replicas = view.members_of_cluster(cluster.id);
    let addresses: BTreeSet<Host> = replicas
        .filter_map(|replica| Some(view.address_of(replica)?.host))
        .collect();
    let clients = &view.options.clients;
    let shared = clients.shared();
    let mut hosts: BTreeSet<_> = addresses.iter().map(ToString::to_string).collect();
    hosts.extend(clients.host(view));
    hosts.extend(shared.and_then(|shared| shared.server_name(tenant.name.as_str(), cluster)));
    if addresses.iter().any(Host::is_loopback) {
        hosts.insert("localhost".to_owned());
    }
    hosts
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Clients;
    use crate::options::Options;
    use crate::testing::{SHOP, observed, world};

    /// Plans after a change of the desired state.
    fn plan(certificates: &mut Certificates, mut view: View) -> Vec<Change> {
        view.world.generation = certificates.idle.map_or(0, |(generation, _)| generation + 1);
        certificates.plan(&view)
    }

    #[test]
    fn a_certificate_is_renewed_before_it_expires_even_if_nothing_changes() {
        let mut certificates = Certificates::new(Authority::generate().unwrap().0);
        let mut view = View::of(&world(), &observed(), &Options::default());
        view.world.clusters[SHOP].spec.tls = true;
        view = view.after(&certificates.plan(&view)[0]);
        assert_eq!(certificates.plan(&view), []);
        view.now = view.clusters[SHOP].certificate.as_ref().unwrap().not_after;
        assert_eq!(certificates.plan(&view), [], "nothing is checked within the interval");
        view.boot = BootTime::from_nanos(INTERVAL.as_nanos().try_into().unwrap());
        assert_eq!(certificates.plan(&view).len(), 1);
    }

    #[test]
    fn a_certificate_is_renewed_when_it_lacks_a_host_of_the_urls() {
        let mut certificates = Certificates::new(Authority::generate().unwrap().0);
        let (mut world, observed, mut options) = (world(), observed(), Options::default());
        world.clusters[SHOP].spec.tls = true;
        let mut issue = |options: &Options| {
            let mut plans = plan(&mut certificates, View::of(&world, &observed, options));
            let write = plans.pop().and_then(|mut plan| plan.writes.pop());
            let Some(Write::PutCluster(cluster, _)) = write else {
                return false;
            };
            world.clusters[SHOP] = cluster;
            true
        };
        assert!(issue(&options));
        options.clients.host = Some("redis.example.com".to_owned());
        assert!(issue(&options), "the host of its URL");
        options.clients.shared_port = Some(6379);
        assert!(issue(&options), "its name on the shared port");
        assert!(!issue(&options));
        options.clients = Clients::default();
        assert!(!issue(&options), "it names more than is needed");
    }

    #[test]
    fn a_cluster_gets_one_certificate_and_another_when_a_replica_moves_to_another_host() {
        let mut certificates = Certificates::new(Authority::generate().unwrap().0);
        let (mut world, observed, options) = (world(), observed(), Options::default());
        assert!(
            plan(&mut certificates, View::of(&world, &observed, &options)).is_empty(),
            "it has no TLS"
        );
        world.clusters[SHOP].spec.tls = true;
        let mut plans = plan(&mut certificates, View::of(&world, &observed, &options));
        let Some(Write::PutCluster(cluster, _)) = plans.remove(0).writes.pop() else {
            panic!("no cluster was put");
        };
        world.clusters[SHOP] = cluster;
        assert!(
            plan(&mut certificates, View::of(&world, &observed, &options)).is_empty(),
            "it has one"
        );
        world.nodes[0].host = "10.0.0.1".parse().unwrap();
        assert_eq!(plan(&mut certificates, View::of(&world, &observed, &options)).len(), 1);
    }
}
