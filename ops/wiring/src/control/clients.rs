//! Section `[clients]` of a control plane's configuration: the addresses at which applications connect.

use std::net::IpAddr;
use std::num::NonZeroU16;

use ipnet::IpNet;
use rustls_pki_types::DnsName;
use serde::Deserialize;
use tenure_control_model::PortRange;
use tenure_control_server::Clients;

use super::client_trust::SuppliedFiles;
use crate::platform_settings::PlatformSettings;
use crate::ports::PortsText;

/// Maximum length of a host name, in bytes. The names of clusters before it have up to 128, and a DNS name has up to 253.
const HOST_BYTES_MAX: usize = 125;

/// Section `[clients]`, described at [`Clients`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ClientsText {
    /// DNS name or IP address in all URLs. It should lead to a floating address, a load balancer or all data nodes. After a change, clients have
    /// to use the new one. Default: `host` of the data node with the lowest number. Since 0.1.
    host: Option<String>,
    /// Ports for clusters, one for each and the same on all data nodes: ranges, or single ports. A cluster keeps its port if this changes.
    /// Default `["20000-29999"]`. Since 0.1.
    ports: Option<Vec<PortsText>>,
    /// Port that all clusters share. Clients name theirs by SNI, as `CLUSTER.TENANT.HOST`, so `host` must be a name. Default none. Since 0.1.
    shared_port: Option<NonZeroU16>,
    /// Domain in which you lead names to the data nodes yourself. The certificate of each cluster also gets the name `CLUSTER.TENANT.DOMAIN`.
    /// Default none. Since 0.1.
    domain: Option<String>,
    /// Addresses or networks of load balancers, such as `10.0.1.0/24`. A connection from there to a port for clients may begin with a header
    /// of the PROXY protocol, and data nodes believe the address in it. Default none. Since 0.1.
    #[serde(default)]
    load_balancers: Vec<NetworkText>,
    /// IP address that keepalived moves between the machines. Only `tenure join` and `tenure doctor` use it. Default none. Since 0.1.
    floating_ip: Option<IpAddr>,
    /// Your own certificate for all clusters. Default: certificates from the authority for clients. Since 0.1.
    pub(super) certificate: Option<SuppliedFiles>,
}

/// Network, or a single address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct NetworkText(pub IpNet);

impl TryFrom<String> for NetworkText {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let network = text.parse().or_else(|_| text.parse::<IpAddr>().map(IpNet::from));
        network
            .map(Self)
            .map_err(|_| format!("{text:?} is neither an IP address nor a network such as 10.0.1.0/24"))
    }
}

impl ClientsText {
    /// Returns the part of the settings for nodes that is in this section.
    pub(super) fn for_nodes(&self) -> PlatformSettings {
        let Clients {
            host,
            ports,
            shared_port,
            ..
        } = self.settings();
        PlatformSettings {
            host,
            ports: ports
                .iter()
                .map(|ports| format!("{}-{}", ports.first, ports.last))
                .collect(),
            shared_port,
            floating_ip: self.floating_ip,
            load_balancers: self.load_balancers.iter().map(|network| network.0).collect(),
            ..PlatformSettings::default()
        }
    }

    /// Returns the settings. Checked by [`ClientsText::problem`].
    pub(super) fn settings(&self) -> Clients {
        let range = |ports: &PortsText| PortRange {
            first: *ports.0.start(),
            last: *ports.0.end(),
        };
        let ports = self.ports.as_ref().map(|ports| ports.iter().map(range).collect());
        Clients {
            host: self.host.as_deref().map(str::to_ascii_lowercase),
            ports: ports.unwrap_or_else(|| Clients::default().ports),
            shared_port: self.shared_port.map(NonZeroU16::get),
            domain: self.domain.as_deref().map(str::to_ascii_lowercase),
        }
    }

    /// Returns the first invalid setting, and what to do about it.
    pub(super) fn problem(&self) -> Option<(String, &'static str)> {
        let Clients {
            host,
            ports,
            shared_port,
            domain,
        } = self.settings();
        if let Some(domain) = domain.filter(|domain| !is_host(domain, None)) {
            return Some((
                format!("domain {domain:?} under [clients] is no DNS name"),
                "write it as svc.cluster.local",
            ));
        }
        let address = host.as_deref().map(str::parse::<IpAddr>);
        if let (Some(host), Some(address)) = (&host, &address)
            && !is_host(host, address.as_ref().ok())
        {
            let hint = "use a DNS name that resolves to all data nodes, such as redis.example.com, or an IP address";
            return Some((format!("host {host:?} under [clients] leads nowhere"), hint));
        }
        let port = shared_port?;
        if !matches!(address, Some(Err(_))) {
            let hint = "set host to a DNS name: on a shared port, clients name their cluster as CLUSTER.TENANT.HOST";
            return Some(("shared_port under [clients] needs a host name".to_owned(), hint));
        }
        let is_taken = ports.iter().any(|range| (range.first..=range.last).contains(&port));
        is_taken.then(|| {
            let problem = format!("shared_port {port} under [clients] is one of the ports for single clusters");
            (problem, "choose a port outside of ports")
        })
    }
}

fn is_host(host: &str, address: Option<&IpAddr>) -> bool {
    match address {
        Some(address) => !address.is_unspecified(),
        None => host.len() <= HOST_BYTES_MAX && !host.ends_with('.') && DnsName::try_from(host).is_ok(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> ClientsText {
        toml::from_str(text).unwrap()
    }

    #[test]
    fn the_documented_section_is_valid() {
        let page = include_str!("../../../docs/operate/addresses.md");
        let (_, section) = page.split_once("```toml\n[clients]\n").unwrap();
        let (section, _) = section.split_once("```").unwrap();
        let clients = parse(section);
        assert_eq!(clients.problem(), None);
        assert_eq!(clients.settings().ports, Clients::default().ports);
    }

    #[test]
    fn hosts_are_names_or_addresses() {
        let long = "a.".repeat(HOST_BYTES_MAX / 2);
        let too_long = format!("{long}bc");
        let longest = format!("{long}b");
        for (host, is_valid) in [
            ("redis.example.com", true),
            ("localhost", true),
            ("10.0.0.11", true),
            ("2001:db8::1", true),
            (&longest, true),
            (&too_long, false),
            ("redis.example.com.", false),
            ("redis.example.com:6379", false),
            ("*.example.com", false),
            ("0.0.0.0", false),
            ("", false),
        ] {
            let problem = parse(&format!("host = {host:?}")).problem();
            assert_eq!(problem.is_none(), is_valid, "{problem:?}");
        }
        let clients = parse("host = 'Redis.Example.com'").settings();
        assert_eq!(clients.host.as_deref(), Some("redis.example.com"));
    }

    #[test]
    fn a_shared_port_needs_a_name_and_a_port_of_its_own() {
        let problem = |text: &str| parse(text).problem().map(|(problem, _)| problem);
        assert_eq!(problem("host = 'a.example'\nshared_port = 6379"), None);
        for host in ["", "host = '10.0.0.11'\n"] {
            let problem = problem(&format!("{host}shared_port = 6379"));
            assert_eq!(
                problem.as_deref(),
                Some("shared_port under [clients] needs a host name")
            );
        }
        let taken = problem("host = 'a.example'\nports = ['7000-7010', '6379']\nshared_port = 6379");
        assert!(taken.unwrap().starts_with("shared_port 6379 under [clients] is one of"));
    }
}
