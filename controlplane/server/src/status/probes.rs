//! Component `probes` of the status: the path of clients, as the nodes find it when they go it themselves.

use tenure_admin::Component;
use tenure_admin::HealthState::{Degraded, Down};
use tenure_control_model::TenantKey;
use tenure_types::{Check, FailedCheck};

use super::{Findings, shard_unless};
use crate::text::data_node;
use crate::view::View;

pub(super) fn component(view: &View, ignored: &[TenantKey]) -> Component {
    let mut found = Findings::default();
    let reports = Vec::from_iter(view.nodes.iter().filter_map(|node| view.report_of(node.id)));
    // A node that fails alone loses its shards and its clients to the others.
    let health = |check| if fails_everywhere(view, check) { Down } else { Degraded };
    for report in &reports {
        let node = &data_node(report.node);
        for FailedCheck { check, reason } in &report.failed_checks {
            match *check {
                Check::Url => {
                    let hint = "check the DNS name, load balancer or floating address that is the host of the URLs";
                    found.add(
                        health(*check),
                        "UrlUnreachable",
                        node,
                        format!("no longer reaches the URLs: {reason}"),
                        hint,
                    );
                }
                Check::Forwarding(to) if view.is_alive(to) => {
                    let message = format!("cannot forward clients to {}: {reason}", data_node(to));
                    found.add(
                        Down,
                        "CannotForward",
                        node,
                        message,
                        "check the firewall and the network between the data nodes",
                    );
                }
                Check::Log(group) => {
                    let message = format!("cannot write and read through {group} of the log: {reason}");
                    let hint = "check the disks of the log nodes, the network to them, and that snapshots are made";
                    found.add(health(*check), "LogProbeFails", node, message, hint);
                }
                Check::Wake(stream) => {
                    let Some(shard) = shard_unless(view, stream, ignored) else {
                        continue;
                    };
                    let message = format!("is idle, but stays awake because {node} could not load it again ({reason})");
                    found.add(
                        Degraded,
                        "CannotSleep",
                        &view.path_of(shard),
                        message,
                        "don't restart its nodes, and see operate/object-store.md in the book",
                    );
                }
                // Other components have these.
                Check::Forwarding(_) | Check::Writes(_) | Check::Reads(_) | Check::Memory(_) => {}
            }
        }
    }
    for process in view.current_processes() {
        if let Some((reason, message)) = view.store_problem(process) {
            let hint = format!(
                "check the object store from {}: see operate/object-store.md in the book",
                process.report.hostname
            );
            found.add(Degraded, reason, &process.name, message, &hint);
        }
    }
    let summary = format!(
        "data nodes that probe the log, the object store and each other: {}",
        reports.len()
    );
    found.into_component("probes", summary)
}

/// Whether a check fails on all live nodes.
pub(super) fn fails_everywhere(view: &View, check: Check) -> bool {
    let mut reports = view.nodes.iter().filter_map(|node| view.report_of(node.id));
    reports.all(|report| report.failure(check).is_some())
}

#[cfg(test)]
mod tests {
    use tenure_control_model::World;
    use tenure_types::{GroupId, NodeId, StoreSeen};

    use super::super::clusters;
    use super::*;
    use crate::Options;
    use crate::testing::{edit_process, installed, observed, stream, world};

    fn digest(view: &View) -> String {
        let findings = [component(view, &[]), clusters(view, None, &[])]
            .into_iter()
            .flat_map(|part| part.findings);
        let findings = findings.filter(|one| one.reason != "NoSnapshotter");
        Vec::from_iter(findings.map(|one| format!("{:?} {}*{}", one.health, one.reason, one.count))).join(", ")
    }

    #[test]
    fn a_failed_check_is_a_finding_and_a_condition_of_the_clusters_that_it_hits() {
        let (log, to) = (
            |group| Check::Log(GroupId::new(group)),
            |node| Check::Forwarding(NodeId::new(node)),
        );
        // The first node has the primary of stream 1, the second its replica, and the third nothing.
        let cases: [(&[usize], &[Check], &str); 10] = [
            (&[2], &[log(0), log(7)], "Degraded LogProbeFails*1"),
            (&[0], &[log(0)], "Degraded LogProbeFails*1, Down WritesFail*1"),
            (&[0, 1, 2], &[log(7)], "Down LogProbeFails*3"),
            (&[0, 1, 2], &[Check::Url], "Down UrlUnreachable*3"),
            (&[2], &[to(1)], "Down CannotForward*1"),
            (&[2], &[to(9)], ""),
            (&[0], &[Check::Writes(stream(1))], "Down WritesRefused*1"),
            (&[1], &[Check::Reads(stream(1))], "Degraded ReplicaStale*1"),
            (&[1], &[Check::Memory(stream(1))], "Degraded DataTooLarge*1"),
            (&[0], &[Check::Wake(stream(1))], "Degraded CannotSleep*1"),
        ];
        for (nodes, checks, expected) in cases {
            let mut world = world();
            for node in nodes {
                world.reports[*node].failed_checks = checks.iter().map(|check| check.failed("why")).collect();
            }
            assert_eq!(
                digest(&View::of(&world, &observed(), &Options::default())),
                expected,
                "{checks:?}"
            );
        }
    }

    #[test]
    fn a_cluster_that_sleeps_is_down_if_it_needs_a_snapshot_and_none_of_its_nodes_has_the_store() {
        let (failed, both) = (StoreSeen::Failed(String::new()), &["data-1", "data-2"][..]);
        for (nodes, seen, is_trimmed, expected) in [
            (&both[..1], failed, true, "Degraded StoreUnreachable*1"),
            (both, StoreSeen::Unnamed, false, "Degraded StoreDiffers*2"),
            (
                both,
                StoreSeen::Unnamed,
                true,
                "Degraded StoreDiffers*2, Down CannotWake*1",
            ),
        ] {
            let (asleep, mut observed) = crate::testing::asleep();
            observed.streams.get_mut(&stream(1)).unwrap().is_trimmed = is_trimmed;
            let world = World {
                clusters: asleep.clusters,
                reports: asleep.reports,
                ..installed().world
            };
            let mut view = View::of(&world, &observed, &Options::default());
            for node in nodes {
                edit_process(&mut view, node, |row| row.report.store = Some(seen.clone()));
            }
            assert_eq!(digest(&view), expected);
        }
    }
}
