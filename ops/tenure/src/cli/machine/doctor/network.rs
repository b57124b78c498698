//! Checks from this machine: that it reaches the ports of all others, and that the host of the URLs leads somewhere.

use std::io::{self, ErrorKind};
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::thread;
use std::time::Duration;

use tenure_admin::Component;
use tenure_identity::Credentials;
use tenure_types::{Address, Host};

use super::Checks;
use crate::cli::machine::config::{HEALTH_PORT, SHARD_PORTS};
use crate::server::check_health;
use crate::server::platform_settings::PlatformSettings;

/// Timeout of a connection. A firewall that drops packets shows only by it.
const TIMEOUT: Duration = Duration::from_secs(2);

pub(super) fn check(own: &Credentials, settings: &PlatformSettings) -> Component {
    let (mut checks, grant) = (Checks::new("network from here"), own.grant());
    let first_client_port = settings
        .ports
        .first()
        .and_then(|range| range.split('-').next()?.parse().ok());
    let ports = Vec::from_iter([HEALTH_PORT, *SHARD_PORTS.start()].into_iter().chain(first_client_port));
    let problems = thread::scope(|scope| {
        let asked = Vec::from_iter(
            grant
                .log_addresses
                .values()
                .map(|log| scope.spawn(|| machine(log, &ports))),
        );
        Vec::from_iter(asked.into_iter().filter_map(|asked| asked.join().ok().flatten()))
    });
    let (machines, reached) = (grant.log_addresses.len(), grant.log_addresses.len() - problems.len());
    for (reason, message, hint) in problems {
        checks.problem(reason, message, hint);
    }
    if let Some(host) = settings.host.as_ref().and_then(|host| host.parse::<Host>().ok()) {
        urls(&mut checks, &host, settings);
    }
    checks.end(format!("{reached} of {machines} machines are reached at all ports"))
}

/// Returns reason, message and hint if the machine of a log node is not reached. A port without a listener counts as reached, except that of the log.
fn machine(log: &Address, ports: &[u16]) -> Option<(&'static str, String, String)> {
    let (host, all) = (
        &log.host,
        Vec::from_iter(std::iter::once(log.port).chain(ports.iter().copied())),
    );
    let outcomes = Vec::from_iter(
        all.iter()
            .map(|port| connect(&host.at(*port)).err().map(|error| error.kind())),
    );
    let is_blocked = |outcome: &Option<ErrorKind>| outcome.is_some_and(|kind| kind != ErrorKind::ConnectionRefused);
    let blocked = all.iter().zip(&outcomes).filter(|(_, outcome)| is_blocked(outcome));
    let blocked = Vec::from_iter(blocked.map(|(port, _)| port.to_string()));
    if blocked.len() == all.len() {
        let hint = format!("start that machine, and check the network. If it is lost for good: tenure leave {host}");
        Some(("MachineUnreachable", format!("{host} does not answer"), hint))
    } else if !blocked.is_empty() {
        let hint = "open the ports in the firewalls of both machines: reference/processes.md in the book lists them"
            .to_owned();
        Some((
            "PortBlocked",
            format!("connections to port {} of {host} are blocked", blocked.join(", ")),
            hint,
        ))
    } else {
        let hint = format!("run tenure doctor on {host}; if its log node runs, open the port in its firewall");
        outcomes[0].map(|_| {
            (
                "LogUnreachable",
                format!("the log node at {log} refuses connections"),
                hint,
            )
        })
    }
}

fn connect(address: &Address) -> io::Result<()> {
    let socket = address
        .to_string()
        .to_socket_addrs()?
        .next()
        .ok_or(ErrorKind::NotFound)?;
    TcpStream::connect_timeout(&socket, TIMEOUT).map(drop)
}

fn urls(checks: &mut Checks, host: &Host, settings: &PlatformSettings) {
    let found = Vec::from_iter(
        host.at(1)
            .to_string()
            .to_socket_addrs()
            .into_iter()
            .flatten()
            .map(|socket| socket.ip()),
    );
    let target = settings
        .floating_ip
        .map_or("a load balancer, or to all machines".to_owned(), |ip| ip.to_string());
    let hint = format!("add a DNS record that leads to {target}; or choose another one: tenure init --host NAME");
    if found.is_empty() {
        checks.problem(
            "HostUnknown",
            format!("{host}, the host of all URLs, is not in DNS"),
            &hint,
        );
    }
    let Some(ip) = settings.floating_ip else { return };
    if !found.is_empty() && !found.contains(&ip) {
        checks.problem(
            "HostElsewhere",
            format!("{host}, the host of all URLs, does not lead to the floating address"),
            hint,
        );
    }
    if let Err(error) = check_health(SocketAddr::new(ip, HEALTH_PORT)) {
        let hint = "on each machine: systemctl status tenure-floating-ip; the network must let VRRP through";
        checks.problem(
            "FloatingIpDown",
            format!("no healthy machine holds the floating address {ip}: {error}"),
            hint,
        );
    }
}
