//! Steps that `tenure init` and `tenure join` share: they give a machine its three nodes.
//! Guarantees that a new quorum is begun only before the machine has ever had a data node, and that no join token is written to its disk.

use std::fs;
use std::path::Path;

use anyhow::anyhow;
use clap::Args;
use tenure_identity::{Credentials, JoinToken};
use tenure_log_node::ZONE_BYTES_MAX;
use tenure_program::failure::{Failure, OrHint};
use tenure_types::{Address, Host, NodeId, NodeRole};
use tenure_wiring::identity::IdentityText;
use tenure_wiring::log::bootstrap_file;
use tenure_wiring::log::join_file::{self, Invitation};
use tenure_wiring::platform_settings::PlatformSettings;
use tenure_wiring::process::{MACHINE_VARIABLE, hostname};

use super::config::{ConfigFile, LOG_PORT, SHARD_PORTS, ranges_without, wildcard};
use super::system::{CHECK_DISK, Role, Service, State, TARGET, Unit, remove, systemctl};
use super::{floating, preflight, store, voters};
use crate::output::say;

/// Maximum of the limit that a new log gets for its disk. It gets half of the free space.
const LOG_CAP_MAX_BYTES: u64 = 256 << 30;

#[derive(Args)]
pub(super) struct MachineArguments {
    /// Zone of this machine, such as a rack or an availability zone. Replicas of a shard are placed in different zones. Default: the
    /// name of the machine.
    #[arg(long, value_name = "NAME", value_parser = zone)]
    zone: Option<String>,
    /// IP address or DNS name at which the other machines reach this one. Default: its address on the route to them.
    #[arg(long, value_name = "HOST")]
    address: Option<Host>,
}

/// Machine that has passed the checks.
pub(super) struct Setup {
    pub(super) service: Service,
    pub(super) address: Host,
    zone: String,
    /// Free space for a new log.
    free_bytes: u64,
}

/// Way in which a new log node gets its quorum.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Quorum {
    Begin,
    Join,
}

impl MachineArguments {
    /// Checks this machine for the servers that it does not have yet. `control` is the control plane on another machine.
    pub(super) fn check(&self, service: Service, roles: &[Role], control: Option<&Address>) -> Result<Setup, Failure> {
        let log = ConfigFile::open(Role::LOG)?;
        self.address.as_ref().map(preflight::address).transpose()?;
        let address = self.address.clone().or(known_address()?);
        let address = address.map_or_else(|| preflight::own_address(control), Ok)?;
        let new = Vec::from_iter(
            roles
                .iter()
                .filter(|role| !role.is_here() && role.unit().state().ok() != Some(State::Active)),
        );
        new.iter().try_for_each(|role| preflight::ports(**role, &address))?;
        if !new.is_empty() {
            preflight::clock()?;
        }
        let zone = self.zone.clone().or_else(|| log.text("zone").map(str::to_owned));
        Ok(Setup {
            service,
            address,
            zone: zone.unwrap_or_else(|| hostname().chars().take(ZONE_BYTES_MAX).collect()),
            free_bytes: if log.is_new() { preflight::disk()? } else { 0 },
        })
    }
}

impl Setup {
    /// Prepares systemd for the servers. Returns whether those that run have to restart.
    pub(super) fn prepare_units(&self, settings: &PlatformSettings) -> Result<bool, Failure> {
        let machine = format!("Environment={MACHINE_VARIABLE}={}", self.address);
        let has_changed = Unit("tenure@.service".to_owned()).set_drop_in(Some(&machine))?;
        let is_permitted = store::permit(settings.location()?)?;
        systemctl(&["enable", TARGET]).map(|_| has_changed || is_permitted)
    }

    /// Configures and starts the nodes, in the order in which they need each other. `token` is called only for one that has not joined.
    pub(super) fn start_nodes(
        &self,
        control: &Address,
        settings: &PlatformSettings,
        quorum: Quorum,
        token: &(dyn Fn() -> Result<JoinToken, Failure> + Sync),
        restarts: bool,
    ) -> Result<(), Failure> {
        let has_log = Role::LOG.folder().join("identity").exists();
        if !has_log && (Role::DATA.is_here() || credentials(NodeRole::Data).is_ok()) {
            let error = anyhow!(
                "the log in {} is gone, and its node must not vote again",
                Role::LOG.folder().display()
            );
            return Err(Failure::new(error, lost_disk(&self.address.to_string())));
        }
        for node in [NodeRole::Log, NodeRole::Snapshot, NodeRole::Data] {
            let role = Role::of(node);
            let mut file = ConfigFile::open(role)?;
            file.set_list("control.addresses", [control]);
            // A node finds a control plane on the machine of a log node by itself. Only an address that it has never heard of needs a restart.
            let knows = |own: Credentials| own.grant().log_addresses.values().any(|log| log.host == control.host);
            if !file.is_new() && credentials(node).is_ok_and(|(_, own)| knows(own)) {
                file.save(self.service)?;
            }
            self.configure(node, &mut file, quorum);
            self.service.own_folder(&role.folder())?;
            let has_changed = file.save(self.service)?;
            let member = tenure_wiring::member(node, &role.config())?;
            self.service.run(async || member.join(token).await)?;
            if node == NodeRole::Log && !has_log {
                self.write_quorum_file(&file)?;
            }
            role.unit().start(has_changed || restarts)?;
            say(&format!("{} runs", node.node(credentials(node)?.0)));
        }
        floating::apply(self.service, settings.floating_ip, credentials(NodeRole::Log)?.0)?;
        systemctl(&["start", "--no-block", TARGET]).map(drop)
    }

    fn configure(&self, node: NodeRole, file: &mut ConfigFile, quorum: Quorum) {
        let (address, is_new) = (&self.address, file.is_new());
        match node {
            NodeRole::Log => {
                if is_new {
                    file.listen(address, &["listen"]);
                    // A failover begins only after an election if the leader was on the lost machine. A needless one costs no lease.
                    file.set("profile", "fast");
                    let cap_bytes = (self.free_bytes / 2).min(LOG_CAP_MAX_BYTES) >> 30 << 30;
                    file.set("disk.cap_bytes", cap_bytes.cast_signed());
                    let key = if quorum == Quorum::Begin {
                        "bootstrap_file"
                    } else {
                        "join_file"
                    };
                    file.set(key, quorum_file().display().to_string());
                    file.set_or_remove("node", (quorum == Quorum::Begin).then_some(1));
                }
                file.set("address", address.at(LOG_PORT).to_string());
                file.set("zone", &self.zone);
            }
            NodeRole::Snapshot if is_new => file.listen(address, &[]),
            NodeRole::Snapshot => {}
            NodeRole::Data => {
                file.set("control.host", address.to_string());
                file.set("control.zone", &self.zone);
                if is_new {
                    file.listen(address, &["listen_health"]);
                    file.set("control.listen", wildcard(address).to_string());
                    file.set_list(
                        "control.ports",
                        ranges_without(SHARD_PORTS, &preflight::busy(SHARD_PORTS, address)),
                    );
                }
            }
        }
    }

    /// Writes the file with which a log node on an empty folder begins or joins its quorum.
    fn write_quorum_file(&self, log: &ConfigFile) -> Result<(), Failure> {
        let (path, address) = (quorum_file(), self.address.at(LOG_PORT).to_string());
        self.service.run(async || remove(&path))?;
        if log.text("bootstrap_file").is_some() {
            return self.service.run(async || bootstrap_file::write_of_one(&path, address));
        }
        let invitation = Invitation::from(&voters::quorum()?.view()?);
        self.service.run(async || join_file::write(&invitation, &path))
    }
}

/// Returns the hint for a machine whose files are gone.
pub(super) fn lost_disk(address: &str) -> String {
    format!(
        "mount its disk. If that is lost: tenure leave {address} on another machine, then tenure leave and tenure join here"
    )
}

/// Returns the bootstrap file or the join file. It is in the folder of the log, so it is gone if that is.
fn quorum_file() -> std::path::PathBuf {
    Role::LOG.folder().join("quorum.toml")
}

/// Returns the address with which this machine has joined, if it has begun to.
pub(super) fn known_address() -> Result<Option<Host>, Failure> {
    let log = ConfigFile::open(Role::LOG)?;
    Ok(log
        .text("address")
        .and_then(|address| Some(address.parse::<Address>().ok()?.host)))
}

/// Returns the number and the credentials of a node of this machine.
pub(super) fn credentials(node: NodeRole) -> Result<(NodeId, Credentials), Failure> {
    match Role::of(node) {
        role if role.is_here() => tenure_wiring::member(node, &role.config())?.identity.read(node),
        role => IdentityText::default_in(&role.folder()).read(node),
    }
}

/// Reads a secret from a file, or from stdin for `-`.
pub(super) fn read_secret(path: &Path) -> Result<String, Failure> {
    let text = match path == Path::new("-") {
        true => std::io::read_to_string(std::io::stdin()),
        false => fs::read_to_string(path),
    };
    let text = text.map_err(|error| anyhow!("could not read {}: {error}", path.display()));
    text.map(|text| text.trim().to_owned())
        .or_hint("check the path; - reads from stdin")
}

/// Renames a file or a folder that is no longer used, but may be of value.
pub(super) fn set_aside(path: &Path) -> Result<(), Failure> {
    let aside = (1..)
        .map(|number| path.with_added_extension(format!("old-{number}")))
        .find(|aside| !aside.exists());
    let Some(aside) = aside.filter(|_| path.exists()) else {
        return Ok(());
    };
    say(&format!("{} is now {}", path.display(), aside.display()));
    fs::rename(path, aside).or_hint(CHECK_DISK)
}

/// Says what the log survives with this number of voters.
pub(super) fn say_copies(voters: usize) {
    say(&match voters {
        0 | 1 => "The log has ONE copy: if its disk is lost, so are all writes since the last snapshots. With three machines it has three.".to_owned(),
        2 => "The log has two copies, and writes need both machines. With three machines, one may fail.".to_owned(),
        voters => format!("The log has {voters} copies. Clusters survive the loss of any one machine."),
    });
}

fn zone(text: &str) -> Result<String, String> {
    let is_valid = (1..=ZONE_BYTES_MAX).contains(&text.len()) && !text.contains(char::is_control);
    is_valid
        .then(|| text.to_owned())
        .ok_or(format!("expected a name of 1 to {ZONE_BYTES_MAX} bytes"))
}
