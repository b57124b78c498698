//! `tenure join`: adds this machine to an installation, or brings its configuration up to date.
//! Guarantees that the platform gets no node before all checks have passed.

use std::net::ToSocketAddrs;
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::anyhow;
use clap::Args;
use tenure_identity::JoinToken;
use tenure_program::failure::{Failure, OrHint};
use tenure_types::{Address, Host, NodeRole};
use tenure_wiring::identity::Visitor;
use tenure_wiring::platform_settings::PlatformSettings;

use super::config::{API_PORT, NODES_PORT};
use super::setup::{MachineArguments, Quorum, Setup, credentials, read_secret, say_copies, set_aside};
use super::system::{CONFIG_DIR, Role, Service, State, lock, systemctl};
use super::{floating, preflight, store, voters};
use crate::api_client::context_file::{self, ContextFile};
use crate::output::say;

const NEW_TOKEN: &str = "on the machine of the control plane, tenure join-token create prints one";

#[derive(Args)]
pub struct Arguments {
    /// IP address or DNS name of the machine on which tenure init has run.
    #[arg(value_name = "HOST")]
    control: Host,
    /// File with a join token, or - for stdin. Needed only the first time.
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    #[command(flatten)]
    machine: MachineArguments,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let (service, _lock, control) = (Service::open()?, lock()?, arguments.control.at(NODES_PORT));
    if Role::CONTROL.is_here() && Role::CONTROL.unit().state()? == State::Active {
        return Err(Failure::new(
            anyhow!("this machine runs the control plane"),
            "run tenure join on another one. Here, tenure init changes the settings, and tenure leave undoes a mistake",
        ));
    }
    let token = arguments.token_file.as_deref().map(read_token).transpose()?;
    let token = || {
        token
            .clone()
            .ok_or_else(|| Failure::usage(anyhow!("this machine needs --token-file"), NEW_TOKEN))
    };
    let visitor = match credentials(NodeRole::Data) {
        Ok((_, own)) => Visitor::NodeAt(own),
        Err(_) => Visitor::Stranger(token()?),
    };
    let asked_at = Instant::now();
    let welcome = service.run(async || visitor.visit(&control, 0).await)?;
    preflight::same_clock(&welcome, asked_at)?;
    let setup = arguments.machine.check(service, &Role::ALL[1..], Some(&control))?;
    let settings = PlatformSettings::parse(&welcome.settings);
    check(&setup, &control, &visitor, &settings)?;
    // A control plane that was here has been recovered elsewhere.
    if Role::CONTROL.is_here() {
        set_aside(&Role::CONTROL.config())?;
        systemctl(&["stop", &Role::CONTROL.unit().0])?;
        say(&format!(
            "{} still has keys of the platform. Delete it when you no longer need it.",
            Role::CONTROL.folder().display()
        ));
    }
    setup.start_nodes(
        &control,
        &settings,
        Quorum::Join,
        &token,
        setup.prepare_units(&settings)?,
    )?;
    save_context(service, &arguments.control, &welcome.ca_pem)?;
    say_copies(voters::grow()?);
    say(
        "New replicas come here by themselves. To move existing ones: tenure node rebalance, where tenure init has run.",
    );
    Ok(())
}

fn read_token(path: &Path) -> Result<JoinToken, Failure> {
    read_secret(path)?.parse().or_hint(NEW_TOKEN)
}

/// Checks that this machine fits the settings of the installation.
fn check(setup: &Setup, control: &Address, visitor: &Visitor, settings: &PlatformSettings) -> Result<(), Failure> {
    let by_hand = |_| {
        Failure::new(
            anyhow!("that platform was not set up by tenure init"),
            "add nodes by hand: see reference/processes.md in the book",
        )
    };
    store::check_shared(setup.service, settings.location().map_err(by_hand)?, visitor, control)?;
    settings.floating_ip.map(floating::check).transpose()?;
    if control
        .to_string()
        .to_socket_addrs()
        .into_iter()
        .flatten()
        .any(|found| Some(found.ip()) == settings.floating_ip)
    {
        let error = anyhow!(
            "{} is the floating address, which moves away from the control plane",
            control.host
        );
        return Err(Failure::usage(error, "name the fixed address of its machine"));
    }
    if credentials(NodeRole::Data).is_ok() {
        return Ok(());
    }
    let ranges = settings.ports.iter().filter_map(|range| range.split_once('-'));
    let ports = ranges.filter_map(|(first, last)| Some(first.parse::<u16>().ok()?..=last.parse().ok()?));
    match preflight::busy(ports.flatten().chain(settings.shared_port), &setup.address).first() {
        Some(port) => Err(Failure::new(
            anyhow!("port {port} is in use, and it is one of those for clusters"),
            format!(
                "stop the program that ss -ltnp 'sport = {port}' shows, or change ports under [clients] of the control plane"
            ),
        )),
        None => Ok(()),
    }
}

/// Tells root's command line where the API is, unless it has an API key. A join token does not give one.
fn save_context(service: Service, control: &Host, ca_pem: &str) -> Result<(), Failure> {
    let ca = Path::new(CONFIG_DIR).join("ca.pem");
    service.write_config(&ca, ca_pem)?;
    let known = context_file::own()?.unwrap_or_default();
    let is_of_old_control = known
        .ca
        .as_ref()
        .is_some_and(|ca| ca.starts_with(Role::CONTROL.folder()));
    if known.token.is_some() && !is_of_old_control {
        return Ok(());
    }
    let (api, ca) = (Some(format!("https://{}", control.at(API_PORT))), Some(ca));
    ContextFile { api, ca, ..known }.save(|_| Ok(()))
}
