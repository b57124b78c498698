//! `tenure leave`: removes a machine from its installation, whether it runs or is lost.
//! Guarantees that the log keeps a majority, that clients are sent away and replicas move before a node ends, and that files are deleted
//! only on a machine whose nodes the control plane has revoked, or have no certificates.

use std::collections::BTreeSet;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::anyhow;
use clap::Args;
use tenure_admin::{DrainNode, Moves, Process, ProcessState, calls};
use tenure_program::failure::{Exit, Failure};
use tenure_types::{NodeName, NodeRole};
use tenure_wiring::ControlConfig;
use tenure_wiring::identity::Visitor;
use tenure_wiring::process::hostname;

use super::setup::{credentials, known_address, say_copies, set_aside};
use super::store::DEFAULT_FOLDER;
use super::system::{CONFIG_DIR, POLL_INTERVAL, Role, Service, State, TARGET, Unit, lock, remove, systemctl};
use super::{floating, voters};
use crate::api_client::{ApiArguments, ApiClient, context_file};
use crate::confirm::Confirm;
use crate::operation::follow::{self, Timeout};
use crate::output::say;

/// Time in which a recovery ends that waits for nothing.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Args)]
pub struct Arguments {
    /// Address or name of the machine, as in tenure machine list. Default: this one.
    #[arg(value_name = "MACHINE")]
    machine: Option<String>,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    timeout: Timeout,
    #[command(flatten)]
    api: ApiArguments,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let (service, _lock) = (Service::open()?, lock()?);
    if !Role::ALL.into_iter().any(Role::is_here) {
        let error = anyhow!("this machine belongs to no installation");
        return Err(Failure::new(
            error,
            "to remove another one, run this on a machine that does",
        ));
    }
    let own = known_address()?.map(|address| address.to_string()).unwrap_or_default();
    let (has_joined, runs_control) = (
        credentials(NodeRole::Data).is_ok(),
        Role::CONTROL.unit().state()? == State::Active,
    );
    if arguments.machine.is_none()
        && !(has_joined && runs_control)
        && NodeRole::ALL.into_iter().all(|role| is_gone(service, role))
    {
        let what =
            "delete the configuration and the data of this machine, whose nodes were removed or have no certificates";
        return arguments
            .confirm
            .ask(what, &hostname())
            .and_then(|()| clean_up(has_joined));
    }
    let wanted = arguments.machine.as_ref().unwrap_or(&own);
    let client = arguments.api.connect().map_err(|failure| {
        let hint = format!(
            "run tenure leave {wanted} where tenure init has run, or set TENURE_TOKEN to an API key with the role admin"
        );
        Failure::new(anyhow!(failure.message()), hint).with_exit(failure.exit())
    })?;
    let processes = client.all(usize::MAX, calls::list_processes)?.items;
    if [&own, &hostname()].contains(&wanted)
        && Role::CONTROL.is_here()
        && processes.iter().all(|process| process.machine.as_ref() == Some(&own))
    {
        return end_installation(&client, &arguments.confirm);
    }
    wait_for_recovery(&client)?;
    let (address, nodes) = match find(&processes, wanted) {
        // A join has failed before the first node reported.
        Err(failure) if *wanted == own && failure.exit() == Exit::NotFound => (own.clone(), BTreeSet::new()),
        found => found?,
    };
    let own_nodes = BTreeSet::from_iter(
        NodeRole::ALL
            .into_iter()
            .filter_map(|role| Some(role.node(credentials(role).ok()?.0))),
    );
    let is_own = address == own && (nodes.is_empty() || !nodes.is_disjoint(&own_nodes));
    let nodes = if is_own { &nodes | &own_nodes } else { nodes };
    // After an interruption, a data node may have no certificate any more, and so is not among the processes.
    let is_leaving = |name: &String| {
        nodes.iter().any(|node| node.to_string() == *name) || processes.iter().all(|process| process.name != *name)
    };
    let data = client.all(usize::MAX, calls::list_nodes)?.items.into_iter();
    let data = Vec::from_iter(
        data.filter(|node| node.host == address && is_leaving(&node.name))
            .map(|node| node.name),
    );
    for name in &data {
        client.send(calls::remove_node(name, true))?;
    }
    let groups = client.send(calls::log_groups())?.groups;
    if groups.iter().any(|group| group.leader.is_none()) {
        let error = anyhow!("the log has no majority, so its voters cannot be changed");
        return Err(Failure::new(
            error,
            "start the other machines. If most are lost: see operate/log.md in the book",
        ));
    }
    let names = Vec::from_iter(nodes.iter().map(ToString::to_string)).join(", ");
    let log_nodes = processes
        .iter()
        .filter(|process| process.name.starts_with(NodeRole::Log.name()));
    let warning = if log_nodes.count() <= voters::WANTED {
        ". After that, the loss of one more machine stops all writes"
    } else {
        ""
    };
    arguments.confirm.ask(
        &format!("move everything away from {wanted}, and remove {names} for good{warning}"),
        wanted,
    )?;
    remove_nodes(&client, &nodes, &data, &arguments.timeout)?;
    if is_own {
        return clean_up(true);
    }
    say(&format!(
        "Removed {names}. If their machine still has its files, tenure leave there deletes them."
    ));
    Ok(())
}

/// Removes the only machine, unless it has clusters.
fn end_installation(client: &ApiClient, confirm: &Confirm) -> Result<(), Failure> {
    if client
        .all(usize::MAX, calls::list_nodes)?
        .items
        .iter()
        .any(|node| !node.replicas.is_empty())
    {
        let error = anyhow!("this is the only machine, and it has clusters");
        return Err(
            Failure::new(error, "delete them first: tenure cluster list --all-tenants").with_exit(Exit::Conflict),
        );
    }
    let store = ControlConfig::read(&Role::CONTROL.config())?
        .settings()?
        .location()?
        .to_string();
    confirm.ask(
        "end this installation for good, with its tenants, keys and deleted clusters",
        &hostname(),
    )?;
    clean_up(true)?;
    if store == DEFAULT_FOLDER {
        return remove(Path::new(DEFAULT_FOLDER));
    }
    say(&format!("Its snapshots are still in {store}."));
    Ok(())
}

/// Waits for the end of a recovery, which refuses some of the steps.
fn wait_for_recovery(client: &ApiClient) -> Result<(), Failure> {
    let began = Instant::now();
    loop {
        let mut findings = client
            .send(calls::status(None))?
            .components
            .into_iter()
            .flat_map(|component| component.findings);
        match findings.find(|finding| ["Recovering", "DatabaseBehind"].contains(&finding.reason.as_str())) {
            None => return Ok(()),
            Some(_) if began.elapsed() < RECOVERY_TIMEOUT => thread::sleep(POLL_INTERVAL),
            Some(finding) => {
                return Err(Failure::new(
                    anyhow!(finding.message),
                    "operate/recovery.md in the book says how to end it",
                ));
            }
        }
    }
}

/// Returns the address and the nodes of a machine. If another one has joined with the same address, these are the nodes that are silent.
fn find(processes: &[Process], wanted: &str) -> Result<(String, BTreeSet<NodeName>), Failure> {
    let named = processes
        .iter()
        .filter(|process| process.hostname == wanted || process.machine.as_deref() == Some(wanted));
    let addresses = Vec::from_iter(BTreeSet::from_iter(
        named.filter_map(|process| process.machine.as_ref()),
    ));
    let list = "tenure machine list shows the addresses";
    let address = match addresses[..] {
        [address] => address,
        [] => return Err(Failure::new(anyhow!("there is no machine {wanted:?}"), list).with_exit(Exit::NotFound)),
        _ => {
            return Err(Failure::usage(
                anyhow!("several machines have the name {wanted:?}"),
                list,
            ));
        }
    };
    let mut there = Vec::from_iter(
        processes
            .iter()
            .filter(|process| process.machine.as_ref() == Some(address)),
    );
    let roles = Vec::from_iter(
        there
            .iter()
            .filter_map(|process| Some(process.name.parse::<NodeName>().ok()?.role)),
    );
    if BTreeSet::from_iter(&roles).len() < roles.len() {
        there.retain(|process| process.state == ProcessState::Silent);
    }
    if there.is_empty() {
        return Err(Failure::new(
            anyhow!("two machines have reported with the address {address}"),
            "try again when the old one is silent",
        ));
    }
    let is_control =
        |process: &&Process| process.name.parse::<NodeName>().is_err() && process.state != ProcessState::Silent;
    if there.iter().any(is_control) {
        let hint =
            "move it first: systemctl stop tenure@control there, and tenure init --recover FILE on another machine";
        return Err(Failure::new(anyhow!("{wanted} runs the control plane"), hint).with_exit(Exit::Conflict));
    }
    Ok((
        address.clone(),
        there.iter().filter_map(|process| process.name.parse().ok()).collect(),
    ))
}

/// `data` has the data nodes that the control plane knows.
fn remove_nodes(
    client: &ApiClient,
    nodes: &BTreeSet<NodeName>,
    data: &[String],
    timeout: &Timeout,
) -> Result<(), Failure> {
    let of = |role| nodes.iter().filter(move |node| node.role == role);
    let revoke = |node: &NodeName| client.send(calls::revoke_certificate(&node.to_string())).map(drop);
    let wait = |moves: Moves| match moves.operation {
        Some(operation) => follow::outcome(&follow::wait_for_end(client, operation, timeout.timeout)?),
        None => Ok(()),
    };
    // 1. Change the voters, which is the step that may be refused. 2. Empty the data node. 3. Revoke, which ends the processes. The
    // snapshotter is last: a repetition finds the machine by it.
    let mut voters = None;
    for node in of(NodeRole::Log) {
        voters = Some(voters::remove(node.id)?);
        revoke(node)?;
    }
    for name in data {
        wait(client.send(calls::drain_node(name, &DrainNode::default(), false))?)?;
    }
    of(NodeRole::Data).try_for_each(revoke)?;
    for name in data {
        wait(client.send(calls::remove_node(name, false))?)?;
    }
    of(NodeRole::Snapshot).try_for_each(revoke)?;
    voters.into_iter().for_each(say_copies);
    Ok(())
}

/// Whether a node of this machine has no certificate, or one that the control plane has revoked.
fn is_gone(service: Service, role: NodeRole) -> bool {
    let is_gone = || {
        let member = tenure_wiring::member(role, &Role::of(role).config()).ok()?;
        if !member.identity.has_joined().ok()? {
            return Some(true);
        }
        let (visitor, control) = (Visitor::Node(credentials(role).ok()?.1), member.control.first()?);
        Some(service.run(async || visitor.visit(control, 0).await).err()?.exit() == Exit::Removed)
    };
    !Role::of(role).is_here() || is_gone() == Some(true)
}

/// Stops the units, and deletes the files. Those of a control plane stay unless they are known to be obsolete: they may be the only ones.
fn clean_up(is_control_obsolete: bool) -> Result<(), Failure> {
    systemctl(&["disable", TARGET])?;
    let units = Role::ALL.map(|role| role.unit().0);
    systemctl(
        &[
            &["stop", TARGET, &floating::unit().0],
            &units.each_ref().map(String::as_str)[..],
        ]
        .concat(),
    )?;
    let _ = systemctl(&["reset-failed", "tenure*"]);
    Role::ALL[1..].iter().try_for_each(|role| remove(&role.folder()))?;
    match is_control_obsolete {
        true => remove(&Role::CONTROL.folder())?,
        false => set_aside(&Role::CONTROL.folder())?,
    }
    if context_file::forget(&[Path::new(CONFIG_DIR), &Role::CONTROL.folder()])? {
        say("Root's API key was deleted here. It stays valid until you revoke it.");
    }
    for unit in [
        Unit("tenure@.service".to_owned()),
        Role::CONTROL.unit(),
        Role::SNAPSHOT.unit(),
    ] {
        unit.set_drop_in(None)?;
    }
    remove(Path::new(CONFIG_DIR))?;
    say("This machine has left. It can join again, or the package can be removed.");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_that_has_taken_the_address_of_a_lost_one_stays() {
        let process = |name: &str, address: &str, state: &str| {
            let text = serde_json::json!({
                "name": name, "hostname": "m", "machine": address, "state": state, "version": "", "started_at": "", "seen_at": "",
                "clock_ahead_millis": 0, "disk_free_bytes": 0,
            });
            serde_json::from_value::<Process>(text).unwrap()
        };
        let mut all = vec![
            process("control", "a", "READY"),
            process("log-2", "b", "SILENT"),
            process("data-2", "b", "READY"),
        ];
        let found = |all: &[Process], wanted| match find(all, wanted) {
            Ok((_, nodes)) => Vec::from_iter(nodes.iter().map(ToString::to_string)).join(" "),
            Err(failure) => failure.message(),
        };
        assert_eq!(found(&all, "b"), "log-2 data-2");
        assert_eq!(found(&all, "a"), "a runs the control plane");
        assert!(found(&all, "m").starts_with("several machines"));
        all[2].state = ProcessState::Silent;
        all.extend([process("log-4", "b", "READY"), process("data-4", "b", "STARTING")]);
        assert_eq!(found(&all, "b"), "log-2 data-2");
    }
}
