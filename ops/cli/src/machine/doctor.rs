//! `tenure doctor`: checks this machine and the whole platform, and says what to do about each problem.
//! Changes nothing, apart from a probe in the object store. Ends in bounded time, and checks what it can without a control plane or an
//! API key. The control plane finds the problems of the platform, as for `tenure status`.

mod network;

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::anyhow;
use clap::Args;
use tenure_admin::HealthState::{self, Degraded, Healthy};
use tenure_admin::{Component, Finding, Status, calls};
use tenure_identity::Credentials;
use tenure_program::failure::{Exit, Failure};
use tenure_program::machine_clock::MachineClock;
use tenure_program::timestamp;
use tenure_program::version::VERSION;
use tenure_types::{Address, Clock, NodeRole};
use tenure_wiring::ControlConfig;
use tenure_wiring::identity::Visitor;
use tenure_wiring::log::config::Config as LogConfig;
use tenure_wiring::platform_settings::PlatformSettings;
use tenure_wiring::process::hostname;
use tenure_wiring::snapshot_store::Location;

use super::setup::{credentials, lost_disk};
use super::system::{Role, STATE_DIR, Service, State, TARGET, USER, Unit, systemctl};
use super::{floating, preflight, store};
use crate::api_client::ApiArguments;
use crate::output::size;
use crate::status;

/// Free space below which a disk is nearly full.
const FREE_MIN_BYTES: u64 = 1 << 30;

#[derive(Args)]
pub struct Arguments {
    #[command(flatten)]
    api: ApiArguments,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let found = examine(&arguments.api)?;
    arguments.api.output().show(&found, || text(&found))?;
    (found.health == Healthy)
        .then_some(())
        .ok_or(Failure::silent(Exit::Unhealthy))
}

/// Returns the findings as text.
pub(super) fn text(found: &Status) -> String {
    let verdict = match found.health {
        Healthy => "no problem was found",
        Degraded | HealthState::Down => "PROBLEMS were found; the first is often the cause of the others",
    };
    format!("{verdict}\n\n{}", status::components(found))
}

/// Runs all checks. Fails only if none can run.
pub(super) fn examine(api: &ApiArguments) -> Result<Status, Failure> {
    let is_installed = Role::ALL.into_iter().any(Role::is_here);
    let mut components = match is_installed {
        true => of_machine(Service::open()?),
        false => Vec::new(),
    };
    let mut platform = Checks::new("platform");
    match api.connect().map(|client| client.send(calls::status(None))) {
        Ok(Ok(status)) => components.extend(status.components),
        Err(_) if !is_installed => {
            let hint = "tenure init or tenure join sets it up. To check a platform from here, set TENURE_API, TENURE_CA and TENURE_TOKEN";
            return Err(Failure::new(anyhow!("this machine belongs to no installation"), hint));
        }
        Ok(Err(failure)) if !is_installed => return Err(failure),
        Err(failure) => {
            let hint = "run tenure doctor also where tenure init has run, or set TENURE_TOKEN";
            platform.add(Healthy, "NotChecked", &Failure::new(anyhow!(failure.message()), hint));
            components.push(platform.end("not checked without an API key"));
        }
        Ok(Err(failure)) => {
            platform.check("ApiUnreachable", Err::<(), _>(failure));
            components.push(platform.end("not checked"));
        }
    }
    Ok(Status {
        health: components
            .iter()
            .map(|component| component.health)
            .fold(Healthy, Ord::max),
        tenant: None,
        components,
    })
}

/// Findings of one group of checks.
struct Checks(Component);

impl Checks {
    fn new(name: &str) -> Self {
        Self(Component {
            name: name.to_owned(),
            health: Healthy,
            summary: String::new(),
            findings: Vec::new(),
        })
    }

    fn add(&mut self, health: HealthState, reason: &str, failure: &Failure) {
        self.0.health = self.0.health.max(health);
        self.0.findings.push(Finding {
            health,
            reason: reason.to_owned(),
            subjects: vec![hostname()],
            count: 1,
            message: failure.message(),
            hint: failure.hint().to_owned(),
        });
    }

    /// Adds the problem of a check that has failed.
    fn check<T>(&mut self, reason: &str, outcome: Result<T, Failure>) -> Option<T> {
        outcome.inspect_err(|failure| self.add(Degraded, reason, failure)).ok()
    }

    fn problem(&mut self, reason: &str, message: String, hint: impl Into<String>) {
        self.add(Degraded, reason, &Failure::new(anyhow!(message), hint));
    }

    fn end(mut self, summary: impl Into<String>) -> Component {
        self.0.summary = summary.into();
        self.0
    }
}

fn of_machine(service: Service) -> Vec<Component> {
    let own = credentials(NodeRole::Data).ok().map(|(_, own)| own);
    let control = tenure_wiring::member(NodeRole::Data, &Role::DATA.config()).ok();
    let control = control.and_then(|member| member.control.into_iter().next());
    let settings = own.as_ref().map(PlatformSettings::of).unwrap_or_default();
    let mut components = vec![files(service), units(&settings)];
    if let Some((own, control)) = own.zip(control) {
        let (contact, is_reached) = contact(service, &own, &control);
        let store = snapshot_store(service, &settings, is_reached.then_some((&own, &control)));
        components.extend([contact, network::check(&own, &settings), store]);
    }
    components
}

/// Checks configurations, certificates, owners and free space.
fn files(service: Service) -> Component {
    let mut checks = Checks::new("files here");
    if Role::CONTROL.is_here() {
        checks.check(
            "BadConfiguration",
            ControlConfig::read(&Role::CONTROL.config()).and_then(|config| config.settings()),
        );
    }
    for node in NodeRole::ALL {
        let config = Role::of(node).config();
        if !config.exists() {
            checks.problem(
                "Incomplete",
                format!("{} is missing", config.display()),
                "run tenure init or tenure join again",
            );
        } else if let Some(member) = checks.check("BadConfiguration", tenure_wiring::member(node, &config))
            && let Some((id, own)) = checks.check("NoCertificate", member.identity.read(node).map_err(no_certificate))
            && let held = &own.grant().certificate
            && !held.is_valid_at(MachineClock.wall())
        {
            let (from, to) = (timestamp::text(held.issued_at()), timestamp::text(held.not_after));
            let message = format!("the certificate of {} is valid from {from} to {to}", node.node(id));
            checks.problem(
                "CertificateInvalid",
                message,
                "check the clock. A node that reaches its control plane renews it",
            );
        }
    }
    let mut least_bytes = u64::MAX;
    for folder in Role::ALL.into_iter().filter(|role| role.is_here()).map(Role::folder) {
        if let Some(foreign) = foreign_file(&folder, service.user) {
            let message = format!("{} does not belong to the user {USER}", foreign.display());
            checks.problem("WrongOwner", message, format!("chown -R {USER}: {}", folder.display()));
        }
        least_bytes = least_bytes.min(preflight::free_bytes(&folder).unwrap_or(u64::MAX));
    }
    let free = size::text(least_bytes >> 20 << 20);
    if least_bytes < FREE_MIN_BYTES {
        let hint = "enlarge the disk, or remove other files, but none in that folder";
        checks.problem("DiskLow", format!("only {free} are free in {STATE_DIR}"), hint);
    }
    checks.check("LogTooLarge", log_fits());
    checks.end(format!("version {VERSION} is installed; {free} free"))
}

/// Checks that the log reaches its limit before its disk is full. Other checks report files that cannot be read.
fn log_fits() -> Result<(), Failure> {
    let folder = Role::LOG.folder();
    let cap_bytes = LogConfig::read(&Role::LOG.config()).map(|config| config.disk.cap_bytes);
    let (Ok(Some(cap_bytes)), Ok(free_bytes)) = (cap_bytes, preflight::free_bytes(&folder)) else {
        return Ok(());
    };
    let files = fs::read_dir(&folder).into_iter().flatten().flatten();
    let room_bytes = free_bytes
        + files
            .flat_map(|file| file.metadata())
            .map(|file| file.len())
            .sum::<u64>();
    if cap_bytes.get() <= room_bytes {
        return Ok(());
    }
    let (cap, room) = (size::text(cap_bytes.get()), size::text(room_bytes >> 20 << 20));
    Err(Failure::new(
        anyhow!("the log may grow to {cap}, but its disk has room for {room}"),
        format!(
            "enlarge the disk, or lower cap_bytes in {}",
            Role::LOG.config().display()
        ),
    ))
}

fn no_certificate(failure: Failure) -> Failure {
    let hint = lost_disk(&hostname());
    Failure::new(anyhow!(failure.message()), hint)
}

/// Returns a file in a folder that belongs to another user.
fn foreign_file(folder: &Path, user: u32) -> Option<PathBuf> {
    let entries = fs::read_dir(folder)
        .ok()?
        .flatten()
        .filter(|entry| entry.file_name() != "lost+found");
    let mut paths = entries.map(|entry| entry.path()).chain([folder.to_owned()]);
    paths.find(|path| fs::metadata(path).is_ok_and(|file| file.uid() != user))
}

fn units(settings: &PlatformSettings) -> Component {
    let mut checks = Checks::new("units here");
    let mut units = Vec::from_iter(Role::ALL.into_iter().filter(|role| role.is_here()).map(Role::unit));
    match settings.floating_ip {
        Some(ip) if floating::is_configured(ip) => units.push(floating::unit()),
        Some(ip) => checks.problem(
            "NoFloatingIp",
            format!("this machine is not set up for {ip}"),
            "run tenure join again",
        ),
        None => {}
    }
    let runs = |unit: &Unit| match unit.state()? {
        State::Active => Ok(()),
        State::Stopped => Err(Failure::new(
            anyhow!("{} is stopped", unit.0),
            format!("systemctl start {}", unit.0),
        )),
        State::Failed => Err(unit.failure("has failed")),
        State::Changing => Err(Failure::new(
            anyhow!("{} does not serve yet", unit.0),
            format!("see its log: journalctl -u {}", unit.0),
        )),
    };
    let running = units
        .iter()
        .filter_map(|unit| checks.check("UnitDown", runs(unit)))
        .count();
    if systemctl(&["is-enabled", TARGET]).is_err() {
        checks.problem(
            "NotEnabled",
            "nothing starts when the machine boots".to_owned(),
            format!("systemctl enable {TARGET}"),
        );
    }
    checks.end(format!("{running} of {} run", units.len()))
}

/// Checks that the control plane knows this machine, and has the same time. Also returns whether it has answered.
fn contact(service: Service, own: &Credentials, control: &Address) -> (Component, bool) {
    let (mut checks, visitor, asked_at) = (Checks::new("clock here"), Visitor::Node(own.clone()), Instant::now());
    let welcome = checks.check("NoControlPlane", service.run(async || visitor.visit(control, 0).await));
    let is_same = welcome
        .as_ref()
        .and_then(|welcome| checks.check("ClockDiffers", preflight::same_clock(welcome, asked_at)));
    if welcome.is_some()
        && service
            .run(async || Visitor::NodeAt(own.clone()).visit(control, 0).await)
            .is_err()
    {
        let moved = anyhow!(
            "the control plane is no longer at {}, and the nodes have to search for it",
            control.host
        );
        checks.add(
            Healthy,
            "ControlPlaneMoved",
            &Failure::new(moved, "run tenure join with its address"),
        );
    }
    if !preflight::is_synchronized() {
        checks.add(
            Healthy,
            "ClockNotSynchronized",
            &Failure::new(anyhow!("the clock follows no time server"), preflight::SET_CLOCK),
        );
    }
    let summary = match (&welcome, is_same) {
        (None, _) => "no control plane to compare it with",
        (Some(_), None) => "differs from that of the control plane",
        (Some(_), Some(())) => "agrees with that of the control plane",
    };
    (checks.end(summary), welcome.is_some())
}

fn snapshot_store(
    service: Service,
    settings: &PlatformSettings,
    control: Option<(&Credentials, &Address)>,
) -> Component {
    let mut checks = Checks::new("store from here");
    let Some(location) = &settings.snapshots else {
        return checks.end("not named by the control plane");
    };
    let with_remedy = |failure: Failure| match location {
        Location::Folder(_) => failure,
        Location::Bucket(_) => {
            let hint = format!(
                "{}. To replace those: tenure init --s3-credentials-file FILE, where tenure init has run",
                failure.hint()
            );
            Failure::new(anyhow!(failure.message()), hint)
        }
    };
    if checks
        .check(
            "StoreUnreachable",
            store::is_unused(service, location).map_err(with_remedy),
        )
        .is_some()
        && let Some((own, control)) = control
    {
        checks.check(
            "StoreDiffers",
            store::check_shared(service, location, &Visitor::Node(own.clone()), control),
        );
    }
    checks.end(location.to_string())
}
