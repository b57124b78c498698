//! Service discovery for Prometheus.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use tenure_admin::ScrapeTarget;
use tenure_control_model::{Admission, Node, Role, Snapshotter, World};
use tenure_types::{NodeRole, WallTime};

use crate::identity::metrics_tokens;
use crate::observed::{Observed, is_recent};
use crate::options::Options;
use crate::processes::UNLIST_AFTER;
use crate::service::{Answer, ApiError, Call, Reply, Request, Scope, Shape};
use crate::text::{data_node, log_node};

pub(crate) const DISCOVER: Request = Request {
    name: "discover_targets",
    doc: "Lists all processes with a metrics port.\n\n\
          The format is that of `http_sd_configs` of Prometheus. Processes that are down are listed, too, so that their \
          scrapes fail and alerts fire.",
    replies: &[Reply(200, "All targets.", Some(Shape::array_of::<ScrapeTarget>()))],
    run: |call| Box::pin(discover(call)),
    ..Request::read(Role::Metrics, Scope::Platform)
};

async fn discover(Call { view, input, .. }: &Call) -> Result<Answer, ApiError> {
    let here = input.host.as_deref().map_or("localhost", host_of);
    let mut targets = targets(view, &view.observed, &view.options, here, view.now);
    let token = (metrics_tokens(view).next()).map(|token| (ScrapeTarget::TOKEN_LABEL.to_owned(), token));
    targets
        .iter_mut()
        .for_each(|target| target.labels.extend(token.clone()));
    Answer::ok(&targets)
}

/// Returns the scrape targets. `here` is the host of this process, as the caller knows it.
fn targets(world: &World, observed: &Observed, options: &Options, here: &str, now: WallTime) -> Vec<ScrapeTarget> {
    let target = |component: &str, instance: String, zone: &str, listens: Option<SocketAddr>, host: &str| {
        let labels = [("component", component), ("instance", &instance), ("zone", zone)];
        let labels = labels.into_iter().filter(|(_, value)| !value.is_empty());
        Some(ScrapeTarget {
            targets: vec![reached_at(listens?, host, here)?],
            labels: BTreeMap::from_iter(labels.map(|(name, value)| (name.to_owned(), value.to_owned()))),
        })
    };
    let is_needed = |node: &&Node| {
        let hosts = world.replicas_on(node.id).next().is_some();
        hosts || is_recent(node.seen_at, now, UNLIST_AFTER)
    };
    let own = target("control", options.name.clone(), "", options.metrics, here);
    let others = world.control_planes.iter();
    let others = others.filter(|other| other.name != options.name && is_recent(other.seen_at, now, UNLIST_AFTER));
    let control = own
        .into_iter()
        .chain(others.filter_map(|other| target("control", other.name.clone(), "", other.metrics, &other.host)));
    // A target gets the token for metrics, which neither a revoked key nor a join token alone must give.
    let is_revoked = |name| world.identity(name).is_none() && world.identities_of(name).next().is_some();
    let members = observed.log_members.iter();
    let log = members
        .filter(|member| !is_revoked(NodeRole::Log.node(member.node)))
        .filter_map(|member| {
            let (name, announced) = (log_node(member.node), member.announced.as_ref()?);
            let moved = world
                .identity(NodeRole::Log.node(member.node))
                .and_then(|identity| identity.address.clone());
            let address = moved.map_or_else(|| member.address.clone(), String::from);
            target("log", name, &announced.zone, announced.metrics, host_of(&address))
        });
    let nodes = world
        .nodes
        .iter()
        .filter(|node| !is_revoked(NodeRole::Data.node(node.id)));
    let data = nodes.filter(is_needed).filter_map(|node| {
        let host = host_of(&node.host.at(1).to_string()).to_owned();
        target("data", data_node(node.id), &node.zone, node.metrics, &host)
    });
    let is_admitted = |snapshotter: &&Snapshotter| {
        let name = NodeRole::Snapshot.node(snapshotter.id);
        world
            .identity(name)
            .is_some_and(|row| row.admission == Admission::Member)
    };
    let snapshotters = world.snapshotters.iter().filter(is_admitted);
    let snapshotters = snapshotters.filter(|snapshotter| is_recent(snapshotter.seen_at, now, UNLIST_AFTER));
    let snapshot = snapshotters.filter_map(|snapshotter| {
        let name = format!("snapshot-{}", snapshotter.id.get());
        target("snapshot", name, "", snapshotter.metrics, &as_host(snapshotter.host?))
    });
    control.chain(log).chain(data).chain(snapshot).collect()
}

/// Returns `host:port` at which Prometheus reaches a port of a process on `host`. `None` if the port is reachable only on that machine.
fn reached_at(listens: SocketAddr, host: &str, here: &str) -> Option<String> {
    // A process with a loopback address is on the machine of the control plane.
    let host = if is_loopback(host) { here } else { host };
    if listens.ip().is_unspecified() {
        Some(format!("{host}:{}", listens.port()))
    } else {
        (!listens.ip().is_loopback() || is_loopback(host)).then(|| listens.to_string())
    }
}

fn is_loopback(host: &str) -> bool {
    let ip = host.trim_matches(['[', ']']).parse::<IpAddr>();
    ip.map_or(host == "localhost", |ip| ip.is_loopback())
}

/// Returns the host of `host:port`. The port may be missing.
fn host_of(address: &str) -> &str {
    match address.rsplit_once(':') {
        Some((host, port)) if !port.contains(']') => host,
        _ => address,
    }
}

/// Formats an IP address for use before a port: IPv6 in brackets.
fn as_host(ip: IpAddr) -> String {
    match ip {
        IpAddr::V4(ip) => ip.to_string(),
        IpAddr::V6(ip) => format!("[{ip}]"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{NOW, before, observed, snapshotter};
    use tenure_control_model::{Identity, Revision};
    use tenure_log::{Announced, LogMember};
    use tenure_types::NodeId;

    const DAY_MILLIS: u64 = 24 * 60 * 60 * 1000;

    fn port(address: &str) -> Option<SocketAddr> {
        Some(address.parse().unwrap())
    }

    /// Returns the usual world, in which the snapshotter is admitted.
    fn world() -> World {
        let mut world = crate::testing::world();
        world.identities.push(Identity {
            key_sha256: [1; 32],
            name: NodeRole::Snapshot.node(NodeId::new(1)),
            admission: Admission::Member,
            address: None,
            expires_at: NOW,
            confirmed: 0,
            joined_at: NOW,
            revoked_at: None,
            revision: Revision::FIRST,
        });
        world
    }

    /// Returns each target as one line.
    fn listed(world: &World, observed: &Observed) -> Vec<String> {
        let options = Options {
            metrics: port("0.0.0.0:7402"),
            ..Options::default()
        };
        let targets = targets(world, observed, &options, "control.example", NOW);
        let line = |target: &ScrapeTarget| format!("{} {:?}", target.targets.join(" "), target.labels);
        targets.iter().map(line).collect()
    }

    fn member(node: u64, announced: Option<&str>) -> LogMember {
        LogMember {
            node: NodeId::new(node),
            address: format!("log-{node}.example:7411"),
            announced: announced.map(|address| Announced {
                zone: "a".to_owned(),
                metrics: address.parse().ok(),
            }),
        }
    }

    #[test]
    fn every_process_with_a_metrics_port_is_listed_by_name_component_and_zone() {
        let (mut world, mut observed) = (world(), observed());
        world.nodes.truncate(1);
        world.nodes[0].host = "10.0.0.2".parse().unwrap();
        world.nodes[0].metrics = port("[::]:7431");
        world.snapshotters = vec![snapshotter(1), snapshotter(2)].into();
        world.snapshotters[0].host = "10.0.0.3".parse().ok();
        world.snapshotters[0].metrics = port("0.0.0.0:7403");
        observed.log_members = vec![member(1, Some("0.0.0.0:7421")), member(2, Some("")), member(3, None)];
        let expected = [
            r#"control.example:7402 {"component": "control", "instance": "control"}"#,
            r#"log-1.example:7421 {"component": "log", "instance": "log-1", "zone": "a"}"#,
            r#"10.0.0.2:7431 {"component": "data", "instance": "data-1", "zone": "zone-1"}"#,
            r#"10.0.0.3:7403 {"component": "snapshot", "instance": "snapshot-1"}"#,
        ];
        assert_eq!(listed(&world, &observed), expected);
    }

    #[test]
    fn a_loopback_address_is_given_only_to_callers_on_the_same_machine() {
        // Listening address, host of the process, host of the control plane as the caller knows it, expected target.
        for (listens, host, here, reached) in [
            ("0.0.0.0:1", "10.0.0.2", "10.0.0.1", Some("10.0.0.2:1")),
            ("10.0.0.9:1", "10.0.0.2", "10.0.0.1", Some("10.0.0.9:1")),
            ("127.0.0.1:1", "10.0.0.2", "10.0.0.1", None),
            ("127.0.0.1:1", "10.0.0.2", "127.0.0.1", None),
            ("127.0.0.1:1", "127.0.0.1", "10.0.0.1", None),
            ("0.0.0.0:1", "127.0.0.1", "10.0.0.1", Some("10.0.0.1:1")),
            ("127.0.0.1:1", "localhost", "127.0.0.1", Some("127.0.0.1:1")),
            ("[::]:1", "[::1]", "[fd00::1]", Some("[fd00::1]:1")),
            ("[::1]:1", "[::1]", "[::1]", Some("[::1]:1")),
        ] {
            let found = reached_at(listens.parse().unwrap(), host, here);
            assert_eq!(found.as_deref(), reached, "{listens} on {host}, seen from {here}");
        }
        for (address, host) in [("a:1", "a"), ("a", "a"), ("[::1]:1", "[::1]"), ("[::1]", "[::1]")] {
            assert_eq!(host_of(address), host);
        }
    }

    #[test]
    fn a_node_that_is_silent_for_a_day_is_listed_only_with_replicas() {
        let mut world = world();
        world.snapshotters = vec![snapshotter(1)].into();
        world.snapshotters[0].host = "10.0.0.3".parse().ok();
        world.snapshotters[0].metrics = port("0.0.0.0:7403");
        for node in world.nodes.iter_mut() {
            node.metrics = port("10.0.0.2:7431");
        }
        let count_after = |millis: u64| {
            let mut world = world.clone();
            world.nodes.iter_mut().for_each(|node| node.seen_at = before(millis));
            world.snapshotters[0].seen_at = before(millis);
            listed(&world, &observed()).len()
        };
        // Control plane, three data nodes, two of them with replicas, and a snapshotter.
        assert_eq!(count_after(DAY_MILLIS), 5);
        assert_eq!(count_after(DAY_MILLIS + 1), 3);
    }

    #[test]
    fn a_revoked_node_is_not_listed() {
        let (mut world, mut observed) = (world(), observed());
        world.nodes[0].metrics = port("10.0.0.2:7431");
        observed.log_members = vec![member(1, Some("0.0.0.0:7421"))];
        for name in ["log-1", "data-1"] {
            let is_listed = |world: &World| listed(world, &observed).concat().contains(name);
            assert!(is_listed(&world), "{name}");
            let mut revoked = world.clone();
            (revoked.identities[0].name, revoked.identities[0].revoked_at) = (name.parse().unwrap(), Some(NOW));
            assert!(!is_listed(&revoked), "{name}");
        }
    }

    #[test]
    fn a_snapshotter_is_listed_only_from_its_admission_until_its_revocation() {
        for (admission, revoked_at, is_listed) in [
            (Admission::Pending, None, false),
            (Admission::Member, None, true),
            (Admission::Member, Some(NOW), false),
        ] {
            let mut world = world();
            (world.identities[0].admission, world.identities[0].revoked_at) = (admission, revoked_at);
            (world.snapshotters[0].host, world.snapshotters[0].metrics) =
                ("10.0.0.3".parse().ok(), port("0.0.0.0:7403"));
            assert_eq!(listed(&world, &observed()).concat().contains("snapshot-1"), is_listed);
        }
    }
}
