//! Gives clusters their certificates: before the first start, when a name or an address is missing, when the authority has changed, and
//! before they expire. If the operator supplies one, all clusters get that.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tenure_control_model::{Change, Cluster, ClusterId, ClusterState, Revision, Write};
use tenure_types::BootTime;
use tracing::error;

use crate::certificates::{certificate, hosts, source};
use crate::view::{Focus, View};

/// Maximum number of certificates in one pass. When the host of all URLs changes, other reconcilers must not wait for thousands of them.
const ISSUED_MAX: usize = 50;

/// Maximum interval between checks of a cluster that does not change.
const INTERVAL: Duration = Duration::from_secs(60);

/// State between two passes.
#[derive(Default)]
pub(super) struct Certificates {
    focus: Focus,
    /// Source of certificates, and time of the last check of all clusters.
    checked: Option<([u8; 32], BootTime)>,
    /// Revision of each cluster whose certificate names its hosts, and these hosts. Parsing a certificate costs more than all else in a pass.
    named: BTreeMap<ClusterId, (Revision, BTreeSet<String>)>,
}

impl Certificates {
    pub(super) fn plan(&mut self, view: &View) -> Vec<Change> {
        let Some(source) = source(view) else {
            return Vec::new();
        };
        let interval = INTERVAL.min(view.options.certificate_lifetime / 10);
        let is_recent = |(known, at)| known == source && view.boot.elapsed_since(at) < interval;
        if !self.checked.is_some_and(is_recent) {
            (self.focus, self.checked) = (Focus::default(), Some((source, view.boot)));
        }
        let view = &self.focus.next(view);
        view.forget_deleted(&mut self.named);
        let mut with_tls = view
            .clusters_in_focus()
            .filter(|cluster| cluster.spec.tls && cluster.state != ClusterState::Deleting);
        let due = with_tls
            .by_ref()
            .filter(|cluster| !self.is_current(view, cluster, source));
        let due = Vec::from_iter(due.take(ISSUED_MAX));
        self.focus.keep(due.iter().copied().chain(with_tls));
        let change = |cluster: &Cluster| {
            let certificate = certificate(view, cluster, source)
                .inspect_err(|failed| error!(cluster = %cluster.name, error = crate::error_chain(failed), "cannot issue a certificate"));
            let certificate = Some(certificate.ok()?);
            Some(Change::from(Write::cluster(Cluster {
                certificate,
                ..cluster.clone()
            })))
        };
        due.into_iter().filter_map(change).collect()
    }

    fn is_current(&mut self, view: &View, cluster: &Cluster, source: [u8; 32]) -> bool {
        let Some(present) = cluster
            .certificate
            .as_ref()
            .filter(|present| present.source == Some(source))
        else {
            return false;
        };
        if view.supplied.clients.is_some() {
            return true;
        }
        let needed = (cluster.revision, hosts(view, cluster));
        let parsed = || tenure_identity::Certificate::from_pem(&present.certificate_pem);
        let names_all = self.named.get(&cluster.id) == Some(&needed)
            || parsed().is_ok_and(|parsed| parsed.lacks(&needed.1).is_none());
        self.named.extend(names_all.then_some((cluster.id, needed)));
        names_all && !view.validity().is_due(present.not_after)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Clients;
    use crate::options::Options;
    use crate::testing::{SHOP, observed, world};

    #[test]
    fn a_certificate_is_renewed_before_it_expires_even_if_nothing_changes() {
        let mut certificates = Certificates::default();
        let mut view = View::of(&world(), &observed(), &Options::default());
        view.world.clusters[SHOP].spec.tls = true;
        // Otherwise the nodes would be lost at the later time, which is a change.
        view.world.reports.clear();
        view = view.after(&certificates.plan(&view)[0]);
        assert_eq!(certificates.plan(&view), []);
        view.now = view.clusters[SHOP].certificate.as_ref().unwrap().not_after;
        assert_eq!(certificates.plan(&view), [], "nothing is checked within the interval");
        view.boot = BootTime::from_nanos(INTERVAL.as_nanos().try_into().unwrap());
        assert_eq!(certificates.plan(&view).len(), 1);
    }

    #[test]
    fn a_certificate_is_renewed_when_it_lacks_a_host_of_the_urls() {
        let mut certificates = Certificates::default();
        let (mut world, observed, mut options) = (world(), observed(), Options::default());
        world.clusters[SHOP].spec.tls = true;
        let mut issue = |options: &Options| {
            let mut plans = certificates.plan(&View::of(&world, &observed, options));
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
        options.clients.domain = Some("svc.cluster.local".to_owned());
        assert!(issue(&options), "the name of its Service");
        assert!(!issue(&options));
        options.clients = Clients::default();
        assert!(!issue(&options), "it names more than is needed");
    }

    #[test]
    fn a_cluster_gets_one_certificate_and_another_when_a_replica_moves_to_another_host() {
        let mut certificates = Certificates::default();
        let (mut world, observed, options) = (world(), observed(), Options::default());
        assert!(
            certificates.plan(&View::of(&world, &observed, &options)).is_empty(),
            "it has no TLS"
        );
        world.clusters[SHOP].spec.tls = true;
        let mut plans = certificates.plan(&View::of(&world, &observed, &options));
        let Some(Write::PutCluster(cluster, _)) = plans.remove(0).writes.pop() else {
            panic!("no cluster was put");
        };
        world.clusters[SHOP] = cluster;
        assert!(
            certificates.plan(&View::of(&world, &observed, &options)).is_empty(),
            "it has one"
        );
        world.nodes[0].host = "10.0.0.1".parse().unwrap();
        assert_eq!(certificates.plan(&View::of(&world, &observed, &options)).len(), 1);
    }
}
