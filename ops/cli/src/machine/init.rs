//! `tenure init`: makes this machine the first of an installation, changes the settings of one, or recovers its control plane here.
//! Guarantees that nothing is configured before all checks have passed, and that a repetition changes only what its flags name.

use std::net::IpAddr;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use anyhow::{Context, anyhow};
use clap::Args;
use tenure_admin::{CreateJoinToken, CreateTenant, HealthState, calls};
use tenure_program::atomic_file::{PRIVATE, replace};
use tenure_program::failure::{DEFECT, Failure, OrHint};
use tenure_types::{Host, NodeRole};
use tenure_wiring::platform_settings::PlatformSettings;
use tenure_wiring::snapshot_store::Location;
use tenure_wiring::{ControlConfig, NetworkText};

use super::config::{API_PORT, CLIENT_PORTS, ConfigFile, LOG_PORT, NODES_PORT, ranges_without};
use super::setup::{MachineArguments, Quorum, Setup, credentials, read_secret, say_copies, set_aside};
use super::store::{self, BucketArguments, DEFAULT_FOLDER};
use super::system::{CHECK_DISK, CONFIG_DIR, POLL_INTERVAL, Role, Service, lock, remove};
use super::{floating, preflight, voters};
use crate::api_client::ApiClient;
use crate::api_client::context_file::{self, ContextFile};
use crate::output::{print_verbatim, say};

/// Tenant of a new installation.
const TENANT: &str = "default";

/// Timeout until a new installation is healthy.
const HEALTH_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Args)]
pub struct Arguments {
    /// DNS name or IP address in the URLs of all clusters. It should lead to the floating address, to a load balancer, or to all
    /// machines. Default: the floating address, or else that of this machine.
    #[arg(long, value_name = "HOST")]
    host: Option<Host>,
    /// Unused address in the network of the machines. One healthy machine holds it at a time, by keepalived.
    #[arg(long, value_name = "IP")]
    floating_ip: Option<IpAddr>,
    /// Give the floating address up.
    #[arg(long, conflicts_with = "floating_ip")]
    no_floating_ip: bool,
    /// Address or network of load balancers that may name their clients by the PROXY protocol. Can be repeated.
    #[arg(long, value_name = "NETWORK", value_parser = |text: &str| NetworkText::try_from(text.to_owned()))]
    load_balancer: Vec<NetworkText>,
    /// Place for snapshots: s3://BUCKET/PREFIX, or a folder that all machines share. Default /var/lib/tenure-snapshots, which is
    /// enough for one machine.
    #[arg(long, value_name = "PLACE")]
    snapshots: Option<String>,
    /// Bring the lost control plane back on this machine, which has joined before. The file is your copy of recovery.key.
    #[arg(long, value_name = "FILE", conflicts_with = "snapshots")]
    recover: Option<PathBuf>,
    #[command(flatten)]
    machine: MachineArguments,
    #[command(flatten)]
    bucket: BucketArguments,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let (service, _lock) = (Service::open()?, lock()?);
    let mut file = ConfigFile::open(Role::CONTROL)?;
    let current = current_settings(&file, arguments.recover.is_some())?;
    let setup = arguments.machine.check(service, &Role::ALL, None)?;
    let settings = arguments.settings(&setup, current.as_ref())?;
    settings.floating_ip.map(floating::check).transpose()?;
    let is_new = |ip: &IpAddr| current.as_ref().is_none_or(|current| current.floating_ip != Some(*ip));
    settings
        .floating_ip
        .filter(is_new)
        .map(floating::check_unused)
        .transpose()?;
    if current
        .as_ref()
        .is_none_or(|current| current.snapshots != settings.snapshots)
    {
        check_store(
            service,
            settings.location()?,
            current.as_ref().and_then(|current| current.snapshots.as_ref()),
        )?;
    }
    let recovery_key = arguments
        .recover
        .as_deref()
        .filter(|_| file.is_new())
        .map(read_secret)
        .transpose()?;
    if recovery_key.is_some() {
        set_aside(&Role::CONTROL.folder())?;
    }
    service.own_folder(&Role::CONTROL.folder())?;
    let own_log = setup.address.at(LOG_PORT).to_string();
    let has_moved = (ConfigFile::open(Role::LOG)?.text("address")).is_some_and(|before| before != own_log);
    configure(&setup, &mut file, &settings, has_moved)?;
    check_draft(service, &file, recovery_key.as_deref())?;
    let (has_changed, restarts) = (file.save(service)?, setup.prepare_units(&settings)?);
    Role::CONTROL.start_current(has_changed || restarts || current.as_ref() != Some(&settings))?;
    say("the control plane runs");
    let client = connect(&setup)?;
    let control = setup.address.at(NODES_PORT);
    if recovery_key.is_some() {
        setup.start_nodes(
            &control,
            &settings,
            Quorum::Join,
            &|| Err(Failure::new(anyhow!("a node has not joined"), DEFECT)),
            restarts,
        )?;
        return print_verbatim(RECOVERED);
    }
    let is_first = !Role::DATA.is_here();
    // A change of settings needs no token.
    let token = (is_first || !has_changed).then(|| new_token(&client)).transpose()?;
    setup.start_nodes(
        &control,
        &settings,
        Quorum::Begin,
        &|| {
            token
                .as_deref()
                .unwrap_or_default()
                .parse()
                .or_hint("run tenure init without flags")
        },
        restarts,
    )?;
    if client.all(1, calls::list_tenants)?.items.is_empty() {
        client.send(calls::create_tenant(&CreateTenant {
            name: TENANT.to_owned(),
        }))?;
    }
    if is_first {
        wait_until_healthy(&client)?;
    }
    say_copies(voters::quorum()?.view()?.members.len());
    if has_moved {
        say(&format!(
            "The other machines don't know this address yet. Run on each of them, one at a time: tenure join {}",
            setup.address
        ));
    } else if current.is_some_and(|current| current.floating_ip != settings.floating_ip) {
        say("For the floating address, run tenure join again on each other machine. It needs no token there.");
    }
    token.map_or(Ok(()), |token| {
        print_verbatim(&next_steps(&setup.address, &token, settings.location()?))
    })
}

impl Arguments {
    /// Returns the current settings with the changes of the flags.
    fn settings(&self, setup: &Setup, current: Option<&PlatformSettings>) -> Result<PlatformSettings, Failure> {
        let mut settings = current.cloned().unwrap_or_default();
        let known = settings.snapshots.clone();
        if self.snapshots.is_some() || self.bucket.is_given() || known.is_none() {
            let place = self.snapshots.clone().or(known.as_ref().map(ToString::to_string));
            let new = self
                .bucket
                .location(place.as_deref().unwrap_or(DEFAULT_FOLDER), known.as_ref())?;
            if let Some(known) = known.filter(|known| known.to_string() != new.to_string()) {
                let hint = format!("to move them while everything serves: tenure snapshot move {new}");
                return Err(Failure::new(
                    anyhow!("the snapshots of this installation are in {known}"),
                    hint,
                ));
            }
            settings.snapshots = Some(new);
        }
        let own = setup.address.to_string();
        // A host that was only the default follows the floating address.
        let chosen = settings.host.take().filter(|host| {
            self.floating_ip.is_none() && !self.no_floating_ip
                || *host != own && host.parse().ok() != settings.floating_ip
        });
        settings.floating_ip = self
            .floating_ip
            .or(settings.floating_ip)
            .filter(|_| !self.no_floating_ip);
        let host = self.host.as_ref().map(ToString::to_string).or(chosen);
        settings.host = host.or(settings.floating_ip.map(|ip| ip.to_string())).or(Some(own));
        if !self.load_balancer.is_empty() {
            settings.load_balancers = self.load_balancer.iter().map(|network| network.0).collect();
        }
        if current.is_none() {
            settings.ports = ranges_without(CLIENT_PORTS, &preflight::busy(CLIENT_PORTS, &setup.address));
        }
        Ok(settings)
    }
}

/// Returns the settings of the installation, if there is one.
fn current_settings(file: &ConfigFile, recovers: bool) -> Result<Option<PlatformSettings>, Failure> {
    match (file.is_new(), Role::LOG.is_here(), recovers) {
        (false, ..) => ControlConfig::read(&Role::CONTROL.config())?.settings().map(Some),
        (true, false, false) => Ok(None),
        (true, true, true) => Ok(Some(PlatformSettings::of(&credentials(NodeRole::Data)?.1))),
        (true, true, false) => Err(Failure::new(
            anyhow!("this machine has joined an installation whose control plane is on another one"),
            "run tenure init there. If that machine is lost: tenure init --recover FILE",
        )),
        (true, false, true) => Err(Failure::new(
            anyhow!("this machine belongs to no installation"),
            "recover on one that has joined. If all are lost, see operate/recovery.md in the book",
        )),
    }
}

/// Checks that the store is empty for a new installation, and that it is still the `known` one with new credentials or another endpoint.
fn check_store(service: Service, location: &Location, known: Option<&Location>) -> Result<(), Failure> {
    store::prepare(service, location)?;
    let is_unused = store::is_unused(service, location)?;
    match known {
        None if !is_unused => Err(Failure::new(
            anyhow!("{location} has the snapshots of another installation"),
            "choose an empty folder or prefix with --snapshots. To add this machine to that installation: tenure join",
        )),
        // A copy has the same name, but not the newest snapshots.
        Some(known) if known.place() != location.place() && !store::is_same(service, location, known)? => {
            Err(Failure::new(
                anyhow!(
                    "{} is not the store of this installation, {}",
                    location.place(),
                    known.place()
                ),
                "to move the snapshots to another server: tenure snapshot move",
            ))
        }
        Some(_) | None => Ok(()),
    }
}

fn configure(
    setup: &Setup,
    file: &mut ConfigFile,
    settings: &PlatformSettings,
    has_moved: bool,
) -> Result<(), Failure> {
    let address = &setup.address;
    if file.is_new() {
        file.listen(address, &["listen_api", "listen_nodes"]);
        file.set_list("clients.ports", &settings.ports);
        file.set_or_remove("clients.shared_port", settings.shared_port.map(i64::from));
        file.set_or_remove("snapshots.paused_for", settings.paused_for.as_ref());
    }
    if file.is_new() || has_moved {
        // The control plane learns of all others.
        let own = Role::DATA.is_here().then(|| credentials(NodeRole::Log)).transpose()?;
        file.set(
            &format!("log.{}", own.map_or(1, |(node, _)| node.get())),
            address.at(LOG_PORT).to_string(),
        );
    }
    file.add_to_list("hosts", &address.to_string());
    file.set_or_remove("clients.host", settings.host.as_ref());
    file.set_or_remove("clients.floating_ip", settings.floating_ip.map(|ip| ip.to_string()));
    if !settings.load_balancers.is_empty() {
        file.set_list("clients.load_balancers", &settings.load_balancers);
    }
    store::configure(setup.service, file, settings.location()?)
}

/// Checks the configuration before a unit can use it. With a recovery key, it also gets the database of the newest backup.
fn check_draft(service: Service, file: &ConfigFile, recovery_key: Option<&str>) -> Result<(), Failure> {
    let draft = Path::new(CONFIG_DIR).join("control.draft");
    file.save_draft(service, &draft)?;
    let checked =
        ControlConfig::read(&draft).and_then(|_| recovery_key.map_or(Ok(()), |key| recover(service, &draft, key)));
    remove(&draft).and(checked)
}

fn recover(service: Service, config: &Path, key: &str) -> Result<(), Failure> {
    let key_file = Role::CONTROL.folder().join("recovery.key");
    service.run(async || replace(&key_file, &format!("{key}\n"), PRIVATE).or_hint(CHECK_DISK))?;
    let mut command = Command::new(env::current_exe().or_hint(DEFECT)?);
    command.args(["server", "recover", "--config"]).arg(config);
    let output = command
        .uid(service.user)
        .gid(service.group)
        .current_dir("/")
        .output()
        .or_hint(DEFECT)?;
    String::from_utf8_lossy(&output.stdout).lines().take(1).for_each(say);
    if output.status.success() {
        return Ok(());
    }
    remove(&Role::CONTROL.folder())?;
    let said = String::from_utf8_lossy(&output.stderr);
    let error = said
        .lines()
        .find_map(|line| line.strip_prefix("error: "))
        .unwrap_or(&said);
    Err(Failure::new(
        anyhow!("{error}"),
        "check the key, and that most machines run; then run this again",
    ))
}

/// Returns a client of the control plane on this machine, and makes it the default of root's command line.
fn connect(setup: &Setup) -> Result<ApiClient, Failure> {
    let (api, folder) = (
        format!("https://{}", setup.address.at(API_PORT)),
        Role::CONTROL.folder(),
    );
    let known = context_file::own()?.filter(|known| known.token.is_some() && known.api.as_ref() == Some(&api));
    // The key may belong to an earlier installation.
    if let Some(client) = known
        .and_then(|known| known.connect().ok())
        .filter(|client| client.send(calls::whoami()).is_ok())
    {
        return Ok(client);
    }
    let read = async || {
        let token = fs::read_to_string(folder.join("operator.token")).context("could not read operator.token");
        token.or_hint("see operate/tenants.md in the book for a new one")
    };
    let context = ContextFile {
        api: Some(api),
        token: Some(setup.service.run(read)?.trim().to_owned()),
        ca: Some(folder.join("ca.pem")),
    };
    context.save(set_aside)?;
    context.connect()
}

fn new_token(client: &ApiClient) -> Result<String, Failure> {
    let token = client
        .send(calls::create_join_token(&CreateJoinToken::default()))?
        .token;
    token
        .context("the response with the join token was lost")
        .or_hint("run this again")
}

fn wait_until_healthy(client: &ApiClient) -> Result<(), Failure> {
    let began = Instant::now();
    loop {
        let components = client.send(calls::status(None))?.components.into_iter();
        let mut findings = components.flat_map(|component| component.findings);
        match findings.find(|finding| finding.health != HealthState::Healthy) {
            None => return Ok(()),
            Some(_) if began.elapsed() < HEALTH_TIMEOUT => thread::sleep(POLL_INTERVAL),
            Some(finding) => {
                let error = anyhow!(
                    "all processes run, but {}: {}",
                    finding.subjects.join(", "),
                    finding.message
                );
                return Err(Failure::new(error, finding.hint));
            }
        }
    }
}

fn next_steps(address: &Host, token: &str, location: &Location) -> String {
    let (key, sudo) = (
        Role::CONTROL.folder().join("recovery.key"),
        env::var_os("SUDO_USER").map_or("", |_| "sudo "),
    );
    let first = match location.to_string() == DEFAULT_FOLDER {
        true => format!(
            "first move the snapshots to a place that all machines share:\n  {sudo}tenure snapshot move s3://BUCKET/PREFIX\nThen "
        ),
        false => String::new(),
    };
    format!(
        "
Keep a copy of {} elsewhere. Without it, a lost control plane cannot be recovered.

To create a cluster:
  {sudo}tenure cluster create shop --wait

To add a machine, {first}install the package there, and run within an hour:
  echo {token} | {sudo}tenure join {address} --token-file -
",
        key.display()
    )
}

const RECOVERED: &str = "
The control plane is recovered. The other machines find it by themselves. It changes nothing until all data nodes have answered.

If the old machine comes back, run tenure join with the address of this one there. If it is lost for good:
  runuser -u tenure -- tenure server recover --config /etc/tenure/control.toml --abandon-missing
  tenure leave ADDRESS
";
