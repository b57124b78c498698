//! Component `machines` of the status: versions, clocks and disks, as the processes report them, and notes about what an
//! installation does not survive. Only for machines that `tenure init` and `tenure join` have set up, since the hints name their units.

use std::collections::BTreeSet;

use tenure_admin::Component;
use tenure_admin::HealthState::{Degraded, Healthy};
use tenure_control_model::{Process, size};
use tenure_types::{NodeName, NodeRole, StoreSeen};

use super::Findings;
use crate::text::time;
use crate::view::View;

/// Difference of clocks that is a problem, in milliseconds. It includes the time that a report takes.
const CLOCK_AHEAD_MAX_MILLIS: u64 = 2000;

/// Free space below which a disk is nearly full. On a large disk that is a twentieth, up to the second limit.
const FREE_MIN_BYTES: u64 = 1 << 30;
const FREE_ENOUGH_BYTES: u64 = 20 << 30;

/// Number of voters that survive the loss of one.
const VOTERS: usize = 3;

/// Returns the component, if there are such machines.
pub(super) fn component(view: &View) -> Option<Component> {
    let all = Vec::from_iter(view.current_processes().filter(|row| row.report.machine.is_some()));
    let machines = BTreeSet::from_iter(all.iter().filter_map(|row| row.report.machine.as_deref()));
    let (silent, running): (Vec<_>, Vec<&Process>) = all.iter().partition(|row| view.is_silent(row));
    let mut found = Findings::default();
    // Other components name voters and data nodes, and do so sooner.
    let is_named_elsewhere = |row: &Process| {
        let name = row.name.parse::<NodeName>();
        name.is_ok_and(|name| name.role != NodeRole::Snapshot && view.serving(name.role).contains(&name))
    };
    for row in silent.into_iter().filter(|row| !is_named_elsewhere(row)) {
        let message = format!("silent since {}", time(row.seen_at));
        let hint = how_to_start(view, &row.name).unwrap_or_default();
        found.add(Degraded, "ProcessSilent", &row.name, message, &hint);
    }
    for row in view.known_processes().filter(|row| view.cannot_vote(row)) {
        let Some(machine) = &row.report.machine else { continue };
        let message = "is no voter and can't become one, because a log node with a higher number has been one";
        let hint = format!("tenure leave {machine}; then tenure leave and tenure join on that machine");
        found.add(Degraded, "LogNodeUnusable", &row.name, message, &hint);
    }
    for machine in &machines {
        let there = view
            .known_processes()
            .filter(|row| row.report.machine.as_deref() == Some(machine));
        let roles = Vec::from_iter(there.filter_map(|row| Some(row.name.parse::<NodeName>().ok()?.role)));
        if let Some(role) = NodeRole::ALL.into_iter().find(|role| !roles.contains(role)) {
            let hint = format!("repeat the command that was interrupted: tenure join there, or tenure leave {machine}");
            found.add(
                Degraded,
                "MachineIncomplete",
                machine,
                format!("has no {} node", role.name()),
                &hint,
            );
        }
    }
    for row in &running {
        check(row, &mut found);
    }
    let versions = BTreeSet::from_iter(running.iter().map(|row| row.report.version.as_str()));
    let versions = Vec::from_iter(versions);
    if versions.len() > 1 {
        let message = format!("run {}", versions.join(" and "));
        let hint = "install the same package on all machines, then: tenure upgrade";
        found.add(Degraded, "VersionsDiffer", "processes", message, hint);
    }
    let voters = view.observed.log.iter().flat_map(|log| &log.groups);
    let voters = voters.map(|group| group.voters.len()).min();
    check_copies(view, &machines, voters, &mut found);
    let copies = match voters {
        None => String::new(),
        Some(1) => "; the log has 1 copy".to_owned(),
        Some(voters) => format!("; the log has {voters} copies"),
    };
    let summary = format!("{} with version {}{copies}", machines.len(), versions.join(" and "));
    (!machines.is_empty()).then(|| found.into_component("machines", summary))
}

/// Returns the hint for a process that is down, if it is on such a machine.
pub(super) fn how_to_start(view: &View, name: &str) -> Option<String> {
    let report = &view.process(name)?.report;
    let (hostname, machine) = (&report.hostname, report.machine.as_ref()?);
    Some(format!(
        "start {hostname} ({machine}), or run tenure doctor there. If it is lost for good: tenure leave {machine}"
    ))
}

/// Adds the problems in the report of a process that runs.
fn check(row: &Process, found: &mut Findings) {
    let Process { name, report, .. } = row;
    let (hostname, ahead_millis) = (&report.hostname, row.clock_ahead_millis());
    if ahead_millis.unsigned_abs() > CLOCK_AHEAD_MAX_MILLIS {
        let direction = if ahead_millis > 0 { "ahead of" } else { "behind" };
        let seconds = ahead_millis.unsigned_abs() / 1000;
        let message = format!("the clock of {hostname} is {seconds} s {direction} that of the control plane");
        let hint = "on both machines: timedatectl set-ntp true";
        found.add(Degraded, "ClockDiffers", name, message, hint);
    }
    if report.disk_free_bytes < (report.disk_bytes / 20).clamp(FREE_MIN_BYTES, FREE_ENOUGH_BYTES) {
        let message = format!("only {} free on {hostname}", size(report.disk_free_bytes));
        let hint = "enlarge the disk of /var/lib/tenure, or remove other files, but none in that folder";
        found.add(Degraded, "DiskLow", name, message, hint);
    }
    match &report.installed_version {
        Some(installed) if *installed == report.version => {}
        Some(installed) => {
            let message = format!("runs {}, but {installed} is installed on {hostname}", report.version);
            let hint = "when all machines have it: tenure upgrade";
            found.add(Healthy, "UpgradePending", name, message, hint);
        }
        None => {
            let message = format!("the program on {hostname} does not start, so this process could not be restarted");
            found.add(Degraded, "ProgramBroken", name, message, "install the package again");
        }
    }
    let doctor = format!("run tenure doctor on {hostname}");
    if let Some(error) = &report.config_error {
        found.add(
            Degraded,
            "BadConfiguration",
            name,
            format!("would not start again: {error}"),
            &doctor,
        );
    }
    if let Some(StoreSeen::Paused(_)) = &report.store {
        let message = "makes no snapshots while the object store is moved";
        let hint = "if tenure snapshot move was interrupted, run it again, or with --cancel";
        found.add(Degraded, "SnapshotsPaused", name, message, hint);
    }
}

/// Adds what the loss of a machine would cost.
fn check_copies(view: &View, machines: &BTreeSet<&str>, voters: Option<usize>, found: &mut Findings) {
    let join = "three machines survive the loss of one: tenure join --help";
    match voters {
        Some(voters @ ..VOTERS) if machines.len() >= VOTERS => {
            let message = format!("only {voters} of {} machines have a copy", machines.len());
            let hint = "run tenure join again on the newest machine";
            found.add(Degraded, "VotersMissing", "log", message, hint);
        }
        Some(1) => {
            let message = "has one copy: if its disk is lost, so are all writes since the last snapshots";
            found.add(Healthy, "OneCopy", "log", message, join);
        }
        Some(2) => found.add(
            Healthy,
            "TwoCopies",
            "log",
            "has two copies, and writes need both",
            join,
        ),
        Some(_) | None => {}
    }
    if machines.len() < 2 {
        return;
    }
    if let Some(host) = view
        .options
        .clients
        .host(view)
        .filter(|host| machines.contains(host.as_str()))
    {
        let message = format!("have the address {host}, and do not work while that machine is down");
        let hint = "on the machine of the control plane: tenure init --floating-ip IP, or --host NAME";
        found.add(Healthy, "UrlsOfOneMachine", "URLs", message, hint);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::testing::{before, edit_process, installed};

    fn reasons(view: &View) -> String {
        let findings = component(view)
            .unwrap()
            .findings
            .into_iter()
            .map(|finding| finding.reason);
        Vec::from_iter(findings.filter(|reason| reason != "UpgradePending")).join(" ")
    }

    #[test]
    fn each_problem_in_a_report_is_found() {
        type Edit = fn(&mut Process);
        let cases: [(Edit, &str); 9] = [
            (|row| row.report.config_error = Some(String::new()), "BadConfiguration"),
            (
                |row| row.report.machine = Some("10.0.0.2".to_owned()),
                "MachineIncomplete",
            ),
            (|row| row.report.clock = before(1500), ""),
            (|row| row.report.clock = before(2500), "ClockDiffers"),
            (|row| row.report.disk_free_bytes = 4 << 30, "DiskLow"),
            (|row| row.report.version = "2".to_owned(), "VersionsDiffer"),
            (|row| row.report.installed_version = None, "ProgramBroken"),
            (
                |row| row.report.store = Some(StoreSeen::Paused(String::new())),
                "SnapshotsPaused",
            ),
            (|row| row.seen_at = before(30_000), "ProcessSilent"),
        ];
        for (edit, expected) in cases {
            let mut view = installed();
            edit_process(&mut view, "snapshot-1", edit);
            assert_eq!(reasons(&view), expected);
        }
    }

    #[test]
    fn one_copy_is_a_note_on_one_machine_and_a_problem_on_three() {
        let mut view = installed();
        Arc::make_mut(&mut view.observed).log.as_mut().unwrap().groups[0]
            .voters
            .truncate(1);
        assert_eq!(
            (reasons(&view).as_str(), component(&view).unwrap().health),
            ("VotersMissing", Degraded)
        );
        for row in &installed().processes {
            edit_process(&mut view, &row.name, |row| {
                row.report.machine = Some("10.0.0.1".to_owned())
            });
        }
        assert_eq!(
            (reasons(&view).as_str(), component(&view).unwrap().health),
            ("OneCopy", Healthy)
        );
    }
}
