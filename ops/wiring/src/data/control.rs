//! Section `[control]` of a data node's configuration. The comments here are the manual.
//! An invalid value is refused with the reason. `control_channels` opens the connections, and `tenure_server::Control`
//! exchanges the messages.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::num::NonZeroU64;
use std::ops::RangeInclusive;
use std::path::Path;

use anyhow::Context;
use serde::Deserialize;
use tenure_log_node::ZONE_BYTES_MAX;
use tenure_program::failure::{Failure, OrHint};
use tenure_program::version::VERSION;
use tenure_server::{Control, DesiredFile, Introduction, Modules};
use tenure_types::{Address, Host, NodeId};

use crate::memory;
use crate::ports::PortsText;
use crate::private_folder::close_to_others;

/// Folder for plugin modules, in `data_dir`.
const MODULES: &str = "modules";

pub(super) const CHECK_DATA_DIR: &str = "check data_dir, and that this user may read and write there";

/// Section `[control]`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct ControlText {
    /// Addresses of all control planes, as host:port. The node uses one connection at a time. No default. Since 0.1.
    addresses: Vec<Address>,
    /// Zone of the node. Replicas of one shard are placed in different zones. If log nodes have zones, too, a log group
    /// is led in the zone where most of its primaries are. Default `default`. Since 0.1.
    #[serde(default = "default_zone")]
    zone: String,
    /// IP address or DNS name at which other nodes and clients in cluster mode reach this node. It may be another one at each start. No
    /// default. Since 0.1.
    host: Option<Host>,
    /// IP address on which all ports for shards and clients listen. `0.0.0.0` includes addresses that the machine gets later, such as a
    /// floating one; `::` includes IPv6. Default: `host` if that is an IP address, otherwise `0.0.0.0`. Since 0.1.
    listen: Option<IpAddr>,
    /// Ports for shards: ranges such as `7501-7516`, or single ports. Each shard in cluster mode needs one. No default. Since 0.1.
    ports: Vec<PortsText>,
    /// Memory that can be reserved for all shards on this node together. Default three quarters of the machine's memory, or of
    /// the limit of the node's cgroup. It may not exceed that limit. Since 0.1.
    memory_bytes: Option<NonZeroU64>,
}

fn default_zone() -> String {
    "default".to_owned()
}

/// Section `[control]` after its check.
#[derive(Debug, Deserialize)]
#[serde(try_from = "ControlText")]
pub(super) struct ControlPlane {
    pub(super) addresses: Vec<Address>,
    pub(super) zone: String,
    pub(super) host: Host,
    pub(super) listen: IpAddr,
    ports: Vec<RangeInclusive<u16>>,
    pub(super) memory_bytes: u64,
}

impl TryFrom<ControlText> for ControlPlane {
    type Error = String;

    /// Checks the values. Returns the reason if one is invalid.
    fn try_from(text: ControlText) -> Result<Self, String> {
        let wrong = |message: &str| Err(message.to_owned());
        if text.addresses.is_empty() {
            return wrong("the list of control planes is empty");
        }
        if text.zone.is_empty() {
            return wrong("the zone has no name");
        }
        if text.zone.len() > ZONE_BYTES_MAX {
            return Err(format!("the name of the zone has more than {ZONE_BYTES_MAX} bytes"));
        }
        let Some(host) = text.host else {
            return wrong("host is missing: set it to the IP address or DNS name at which others reach this node");
        };
        let listen = text.listen.unwrap_or(match host {
            Host::Ip(ip) => ip,
            Host::Name(_) => Ipv4Addr::UNSPECIFIED.into(),
        });
        let memory_bytes = text.memory_bytes.map_or_else(default_memory_bytes, NonZeroU64::get);
        if let Some(limit) = memory::Limit::own()
            .map(|limit| limit.bytes)
            .filter(|limit| *limit < memory_bytes)
        {
            return Err(format!(
                "memory_bytes is above the limit of this process' cgroup, {limit} bytes: lower it, or leave it out"
            ));
        }
        if text.ports.is_empty() {
            return wrong("the list of ports is empty");
        }
        let mut ports: Vec<_> = text.ports.into_iter().map(|ports| ports.0).collect();
        ports.sort_by_key(|ports| *ports.start());
        if ports.windows(2).any(|two| two[0].end() >= two[1].start()) {
            return wrong("a port is listed twice");
        }
        Ok(Self {
            addresses: text.addresses,
            zone: text.zone,
            host,
            ports,
            listen,
            memory_bytes,
        })
    }
}

/// Default memory for shards. The rest is for connections, which can use an eighth, and for the process itself.
fn default_memory_bytes() -> u64 {
    memory::usable_bytes() / 4 * 3
}

impl ControlPlane {
    /// Opens the folder of plugin modules.
    fn modules(data_dir: &Path) -> Result<Modules, Failure> {
        let modules = Modules::open(&data_dir.join(MODULES));
        let modules = modules.context("could not open the folder for plugin modules");
        modules.or_hint(CHECK_DATA_DIR)
    }

    /// Reads what the control plane assigned to this node before.
    pub(super) fn open(&self, node: NodeId, data_dir: &Path, metrics: Option<SocketAddr>) -> Result<Control, Failure> {
        close_to_others(data_dir)?;
        let desired = DesiredFile::open(data_dir).context("could not open the stored desired state");
        let desired = desired.or_hint(CHECK_DATA_DIR)?;
        let modules = Self::modules(data_dir)?;
        let introduction = Introduction {
            node,
            process: rand::random(),
            version: VERSION.to_owned(),
            zone: self.zone.clone(),
            host: self.host.clone(),
            ports: self.ports.clone(),
            memory_bytes: self.memory_bytes,
            metrics,
        };
        Ok(Control::new(introduction, desired).with_modules(modules))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str) -> Result<ControlPlane, String> {
        toml::from_str(text).map_err(|error| error.message().to_owned())
    }

    const SHORTEST: &str = "addresses = [\"127.0.0.1:7401\"]\nhost = \"127.0.0.1\"\nports = [\"7501-7516\"]";

    #[test]
    fn ports_are_ranges_or_single_ones() {
        let plane = check(&SHORTEST.replace("\"7501-7516\"", "\"7520\", \"7501-7516\"")).unwrap();
        assert_eq!(plane.ports, [7501..=7516, 7520..=7520]);
    }

    #[test]
    fn a_node_listens_on_its_host_unless_that_is_a_name_or_it_is_told_otherwise() {
        for (host, listen) in [
            ("'10.0.0.1'", "10.0.0.1"),
            ("'data-1.test'", "0.0.0.0"),
            ("'10.0.0.1'\nlisten = '::'", "::"),
        ] {
            let plane = check(&SHORTEST.replace("\"127.0.0.1\"", host)).unwrap();
            assert_eq!(plane.listen.to_string(), listen);
        }
    }

    #[test]
    fn an_invalid_value_is_refused_with_the_reason() {
        let long_zone = format!("zone = \"{}\"\nports", "z".repeat(ZONE_BYTES_MAX + 1));
        let cases = [
            ("\"127.0.0.1:7401\"", "", "the list of control planes is empty"),
            ("127.0.0.1:7401", "no address", "\"no address\" is not an address"),
            ("\"7501-7516\"", "", "the list of ports is empty"),
            ("7501-7516", "7516-7501", "\"7516-7501\" is not a range of ports"),
            ("7501-7516", "0-7", "\"0-7\" is not a range of ports"),
            ("7501-7516", "7501-70000", "\"7501-70000\" is not a range of ports"),
            ("\"7501-7516\"", "\"7501-7516\", \"7516\"", "a port is listed twice"),
            ("ports", "zone = \"\"\nports", "the zone has no name"),
            (
                "ports",
                long_zone.as_str(),
                "the name of the zone has more than 63 bytes",
            ),
            ("host = \"127.0.0.1\"", "", "host is missing: set it to the IP address"),
            ("host = \"127.0.0.1\"", "host = \"0.0.0.0\"", "0.0.0.0 is a wildcard"),
            ("ports", "memory_bytes = 0\nports", "invalid value: integer `0`"),
            ("ports", "prots", "unknown field `prots`"),
        ];
        for (from, to, reason) in cases {
            let message = check(&SHORTEST.replace(from, to)).unwrap_err();
            assert!(message.starts_with(reason), "{message}, not {reason}");
        }
    }
}
