//! Upgrades of a platform whose processes the tests play. `cargo xtask deploy-test` upgrades real ones.

use tenure_control_model::{Operation, OperationState};
use tenure_types::{Check, TenantId};

use super::*;
use crate::testing::{NOW, before, drive, edit_process, installed};

struct Trial {
    view: View,
    last: Operation,
}

impl Trial {
    fn start(mut view: View) -> Self {
        let last = workflow::new(&view, None, &Upgrade::plan(&view, api::Upgrade::default()).unwrap());
        view.world
            .apply(&Write::PutOperation(last.clone(), Expect::Absent).into());
        Self { view, last }
    }

    /// Runs passes, each as if its phase had begun this long ago. Returns the processes that have the order to stop.
    fn pass(&mut self, seconds: u64) -> Vec<String> {
        for _ in 0..4 {
            let Some((row, mut upgrade)) = workflow::running::<Upgrade>(&self.view).next() else {
                break;
            };
            upgrade.since = before(seconds * 1000);
            let parameters = workflow::parameters(&upgrade);
            self.view.world.apply(
                &Write::operation(Operation {
                    parameters,
                    ..row.clone()
                })
                .into(),
            );
            for change in drive(&self.view) {
                self.view.world.apply(&change);
                if let Some(Write::PutOperation(row, _)) = change.writes.first() {
                    self.last = row.clone();
                }
            }
        }
        let ordered = self.view.processes.iter().filter(|row| is_ordered(&self.view, row));
        ordered.map(|row| row.name.clone()).collect()
    }

    fn restart(&mut self, name: &str, version: &str, is_ready: bool) {
        edit_process(&mut self.view, name, |row| {
            let started_at = WallTime::from_unix_millis(row.report.started_at.as_unix_millis() + 1);
            (row.report.started_at, row.report.version, row.report.is_ready) =
                (started_at, version.to_owned(), is_ready);
        });
    }

    fn error(&self) -> &str {
        self.last.error.as_ref().map_or("", |error| &error.detail)
    }

    fn policy(&self, node: u64) -> NodePolicy {
        self.view.node(NodeId::new(node)).unwrap().policy
    }
}

/// Returns a platform on which only this process is outdated.
fn only(outdated: &str) -> View {
    let mut view = installed();
    for row in installed().processes.iter().filter(|row| row.name != outdated) {
        edit_process(&mut view, &row.name, |row| row.report.version = "2".to_owned());
    }
    view
}

#[test]
fn processes_restart_one_at_a_time_and_in_order() {
    let mut trial = Trial::start(installed());
    assert!(trial.pass(1).is_empty(), "the status has not settled");
    for name in [
        "log-1",
        "log-2",
        "log-3",
        "control",
        "snapshot-1",
        "snapshot-2",
        "snapshot-3",
    ] {
        assert_eq!(trial.pass(5), [name], "{:?}", trial.last);
        trial.restart(name, "2", false);
        assert!(
            trial.pass(50).is_empty() && trial.pass(5000).is_empty(),
            "it may load for long"
        );
        edit_process(&mut trial.view, name, |row| row.report.is_ready = true);
    }
    assert!(trial.pass(5).is_empty(), "data-1 is still a primary");
    assert_eq!(
        [1, 2].map(|node| trial.policy(node)),
        [NodePolicy::Drained, NodePolicy::Active]
    );
}

#[test]
fn a_data_node_stops_only_after_its_drain_and_is_in_service_afterwards() {
    for version in ["2", "1"] {
        let mut trial = Trial::start(only("data-3"));
        assert!(trial.pass(5).is_empty(), "it has not closed its ports yet");
        let mut report = trial.view.last_report(NodeId::new(3)).unwrap().clone();
        report.generation = trial.view.generation;
        trial.view.world.apply(&Write::PutReport(report).into());
        assert_eq!(
            (trial.pass(5), trial.policy(3)),
            (vec!["data-3".to_owned()], NodePolicy::Drained)
        );
        trial.restart("data-3", version, true);
        trial.pass(5);
        assert_eq!(
            (trial.last.state == OperationState::Succeeded, trial.policy(3)),
            (version == "2", NodePolicy::Active)
        );
    }
}

#[test]
fn a_shard_that_never_leaves_delays_a_restart_by_an_hour() {
    let mut trial = Trial::start(only("data-1"));
    trial.view.watching_for = Duration::MAX;
    assert!(trial.pass(3600).is_empty() && trial.error().is_empty());
    trial.pass(3601);
    assert!(trial.error().starts_with("data-1 has not come back"), "it was stopped");
}

#[test]
fn a_shard_that_fits_nowhere_stays_and_the_node_is_drained_all_the_same() {
    let mut trial = Trial::start(only("data-1"));
    let view = &mut trial.view;
    let shard = view.shards[0].id;
    (view.world.replicas).retain(|replica| replica.shard != shard || replica.node == NodeId::new(1));
    let spec = &mut view.world.clusters[crate::testing::SHOP].spec;
    (spec.replicas, spec.memory_bytes) = (0, 1 << 50);
    assert!(trial.pass(5).is_empty(), "it has not closed its ports yet");
    let mut report = trial.view.last_report(NodeId::new(1)).unwrap().clone();
    report.generation = trial.view.generation;
    trial.view.world.apply(&Write::PutReport(report).into());
    assert_eq!(trial.pass(5), ["data-1"], "{:?}", trial.last);
    assert_eq!(trial.policy(1), NodePolicy::Drained);
}

#[test]
fn nothing_more_is_restarted_after_any_trouble() {
    type Trouble = fn(&mut Trial);
    let troubles: [(&str, Trouble); 5] = [
        ("log-1 has ended again", |trial| trial.restart("log-1", "2", true)),
        ("data-2: only 1 byte", |trial| {
            edit_process(&mut trial.view, "data-2", |row| row.report.disk_free_bytes = 1)
        }),
        ("snapshot-1: silent", |trial| {
            edit_process(&mut trial.view, "snapshot-1", |row| row.seen_at = before(30_000))
        }),
        ("2 is no longer installed on m2", |trial| {
            edit_process(&mut trial.view, "log-2", |row| {
                row.report.installed_version = Some("1".to_owned())
            });
        }),
        ("log-2 has not come back", |trial| drop(trial.pass(5))),
    ];
    for (error, trouble) in troubles {
        let mut trial = Trial::start(installed());
        trial.pass(5);
        trial.restart("log-1", "2", true);
        trial.pass(1);
        trouble(&mut trial);
        assert!(trial.pass(59).is_empty() || error.ends_with("come back"), "{error}");
        assert!(
            trial.pass(61).is_empty() && trial.error().starts_with(error),
            "{:?}",
            trial.last
        );
    }
}

#[test]
fn an_upgrade_that_cannot_succeed_is_refused() {
    let refusal = |edit: fn(&mut Process), ignore: &[&str]| {
        let (mut view, ignore) = (installed(), ignore.iter().map(ToString::to_string).collect());
        edit_process(&mut view, "data-2", edit);
        Upgrade::plan(&view, api::Upgrade { all: false, ignore })
            .err()
            .map(|error| error.detail)
            .unwrap_or_default()
    };
    assert_eq!(
        refusal(|row| row.report.installed_version = Some("3".to_owned()), &[]),
        "m1 has 2, but m2 has 3"
    );
    assert!(refusal(|row| row.report.machine = None, &[]).contains("nothing would start it again"));
    assert!(refusal(|row| row.report.clock = before(5000), &[]).ends_with("ignore ClockDiffers"));
    assert_eq!(refusal(|row| row.report.clock = before(5000), &["ClockDiffers"]), "");
    assert_eq!(refusal(|row| row.seen_at = NOW, &[]), "");
}

#[test]
fn the_problems_of_one_tenant_can_be_accepted_without_those_of_the_platform() {
    let mut view = installed();
    let (tenant, cluster) = (view.tenants[0].clone(), view.clusters[0].name.to_string());
    let refusal = |tenant, cluster| tenure_control_model::Refusal {
        stream: None,
        tenant,
        cluster,
        reason: "why".to_owned(),
        plugin: None,
    };
    let stream = view.shards[0].stream;
    view.world.reports[0].refusals = vec![refusal(tenant.number, cluster)];
    let checks = [Check::Wake(stream), Check::Writes(stream)];
    view.world.reports[0].failed_checks = checks.iter().map(|check| check.failed("why")).collect();
    let refused = |view: &View, ignore| {
        let planned = Upgrade::plan(view, api::Upgrade { all: false, ignore });
        planned.err().map(|error| error.detail)
    };
    let (named, name) = (refused(&view, Vec::new()).unwrap(), tenant.name.to_string());
    assert!(named.contains(&format!("{name}/")), "{named}");
    assert_eq!(refused(&view, vec![name.clone()]), None);
    view.world.reports[0]
        .refusals
        .push(refusal(TenantId::new(0), String::new()));
    assert!(refused(&view, vec![name]).unwrap().ends_with("DataNodeRefuses"));
}

#[test]
fn a_drained_node_is_back_in_service_at_once_if_another_one_is_lost() {
    let mut trial = Trial::start(only("data-1"));
    assert_eq!((trial.pass(5).len(), trial.policy(1)), (0, NodePolicy::Drained));
    trial
        .view
        .world
        .apply(&Write::RenewNode(NodeId::new(3), before(9000)).into());
    trial.view.silences.insert(NodeId::new(3), Duration::from_secs(9));
    trial.pass(0);
    assert_eq!((trial.error(), trial.policy(1)), ("data-3 is down", NodePolicy::Active));
}
