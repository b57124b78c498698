//! Floating IP address, by keepalived: a machine whose data node should get clients holds it, and keeps it as long as that lasts.
//! The machines find each other by multicast, so they and the address must be in one network segment.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;
use std::{env, fs};

use anyhow::{Context, anyhow};
use ipnet::IpNet;
use serde::Deserialize;
use tenure_program::failure::{DEFECT, Failure, OrHint};
use tenure_types::NodeId;

use super::config::HEALTH_PORT;
use super::preflight;
use super::system::{Service, USER, Unit, output, remove, systemctl};

/// Configuration of keepalived.
pub(super) const CONFIG: &str = "/etc/tenure/keepalived.conf";

/// Network interface, as `ip -json address` prints it.
#[derive(Deserialize)]
struct Interface {
    ifname: String,
    #[serde(default)]
    addr_info: Vec<InterfaceAddress>,
}

#[derive(Deserialize)]
struct InterfaceAddress {
    local: IpAddr,
    prefixlen: u8,
}

pub(super) fn unit() -> Unit {
    Unit("tenure-floating-ip.service".to_owned())
}

/// Checks that this machine can hold an address. Returns the interface for it.
pub(super) fn check(ip: IpAddr) -> Result<String, Failure> {
    let install = "install it: apt install keepalived iproute2";
    output("keepalived", &["--version"])
        .context("a floating address needs keepalived")
        .or_hint(install)?;
    let interfaces: Vec<Interface> =
        serde_json::from_str(&output("ip", &["-json", "address"]).or_hint(install)?).or_hint(DEFECT)?;
    // keepalived adds the address without a network.
    let has = |interface: &&Interface, rule: &dyn Fn(IpNet) -> bool| {
        let mut networks = interface
            .addr_info
            .iter()
            .filter_map(|own| IpNet::new(own.local, own.prefixlen).ok());
        networks.any(|network| network.prefix_len() < network.max_prefix_len() && rule(network))
    };
    let hint = "choose an unused address in the network of the machines, or use a load balancer: see operate/addresses.md in the book";
    if interfaces
        .iter()
        .any(|interface| has(&interface, &|network| network.addr() == ip))
    {
        return Err(Failure::new(
            anyhow!("the floating address {ip} is a fixed address of this machine"),
            hint,
        ));
    }
    let found = interfaces
        .iter()
        .find(|interface| has(interface, &|network| network.contains(&ip)));
    let found = found.with_context(|| format!("the floating address {ip} is in no network of this machine"));
    found.map(|interface| interface.ifname.clone()).or_hint(hint)
}

/// Checks that no machine has the address yet.
pub(super) fn check_unused(ip: IpAddr) -> Result<(), Failure> {
    let answers = preflight::answers(SocketAddr::new(ip, HEALTH_PORT));
    // A firewall may drop the connection, but the machine has then told its hardware address.
    if answers || output("ip", &["neighbour", "show", &ip.to_string()]).is_ok_and(|known| known.contains("REACHABLE")) {
        return Err(Failure::new(
            anyhow!("the floating address {ip} is in use"),
            "choose an address that no machine has",
        ));
    }
    Ok(())
}

/// Runs keepalived for this address, or stops it. `node` is the log node of this machine.
pub(super) fn apply(service: Service, ip: Option<IpAddr>, node: NodeId) -> Result<(), Failure> {
    let Some(ip) = ip else {
        systemctl(&["stop", &unit().0])?;
        return remove(Path::new(CONFIG));
    };
    // A file that is there for this address may have changes of the operator.
    let is_new = !is_configured(ip);
    if is_new {
        let program = env::current_exe().or_hint(DEFECT)?;
        service.write_config(Path::new(CONFIG), &config(ip, &check(ip)?, &program, node))?;
    }
    unit().start(is_new)
}

/// Whether this machine has a configuration for the address.
pub(super) fn is_configured(ip: IpAddr) -> bool {
    fs::read_to_string(CONFIG).is_ok_and(|text| text.split_whitespace().any(|word| word == IpNet::from(ip).to_string()))
}

fn config(ip: IpAddr, interface: &str, program: &Path, node: NodeId) -> String {
    let (program, health) = (program.display(), SocketAddr::from((Ipv4Addr::LOCALHOST, HEALTH_PORT)));
    // Differs for all floating addresses of a /24.
    let router = match ip {
        IpAddr::V4(ip) => ip.octets()[3],
        IpAddr::V6(ip) => ip.octets()[15],
    };
    let priority = 250 - node.get() % 9 * 25;
    let (router, address) = (router.max(1), IpNet::from(ip));
    format!(
        "# Written by tenure init or tenure join, which keep your changes unless the address changes.
global_defs {{
    vrrp_version 3
    enable_script_security
    script_user {USER}
}}

# A node that is drained, stopped or cut off from the log gives the address away.
vrrp_script health {{
    script \"{program} health-check {health}\"
    interval 1
    timeout 3
    fall 1
    rise 2
    init_fail
}}

vrrp_instance tenure {{
    interface {interface}
    # Must be unique in the network.
    virtual_router_id {router}
    # Another machine takes the address after 3 to 4 of these intervals. Priorities differ, so that two don't take it at once.
    advert_int 0.4
    priority {priority}
    # Moving the address ends all connections, so a machine that comes back leaves it where it is.
    state BACKUP
    nopreempt
    garp_master_refresh 10
    virtual_ipaddress {{
        {address}
    }}
    track_script {{
        health
    }}
}}
"
    )
}
