//! Checks from this machine: that it reaches the ports of all others, how fast, and that the host of the URLs leads somewhere.

use std::io::{self, ErrorKind};
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::thread;
use std::time::{Duration, Instant};

use tenure_admin::Component;
use tenure_identity::Credentials;
use tenure_log::ROUND_TRIP_MAX;
use tenure_types::{Address, Host};
use tenure_wiring::check_health;
use tenure_wiring::platform_settings::PlatformSettings;

use super::Checks;
use crate::machine::config::{HEALTH_PORT, SHARD_PORTS};

/// Timeout of a connection. A firewall that drops packets shows only by it.
const TIMEOUT: Duration = Duration::from_secs(2);

pub(super) fn check(own: &Credentials, settings: &PlatformSettings) -> Component {
    let (mut checks, grant) = (Checks::new("network from here"), own.grant());
    let first_client_port = settings
        .ports
        .first()
        .and_then(|range| range.split('-').next()?.parse().ok());
    let ports = Vec::from_iter([HEALTH_PORT, *SHARD_PORTS.start()].into_iter().chain(first_client_port));
    let (problems, round_trips): (Vec<_>, Vec<_>) = thread::scope(|scope| {
        let ask = |log| (machine(log, &ports), round_trip(log));
        let asked = Vec::from_iter(grant.log_addresses.values().map(|log| scope.spawn(move || ask(log))));
        asked.into_iter().filter_map(|asked| asked.join().ok()).unzip()
    });
    let problems = Vec::from_iter(problems.into_iter().flatten());
    let (machines, reached) = (grant.log_addresses.len(), grant.log_addresses.len() - problems.len());
    for (reason, message, hint) in problems {
        checks.problem(reason, message, hint);
    }
    if let Some(host) = settings.host.as_ref().and_then(|host| host.parse::<Host>().ok()) {
        urls(&mut checks, &host, settings);
    }
    let distances = distances(&mut checks, round_trips.into_iter().flatten());
    checks.end(format!(
        "{reached} of {machines} machines are reached at all ports{distances}"
    ))
}

/// Returns the host of a log node with the time of a TCP handshake: the shortest of three, because a packet may be lost.
fn round_trip(log: &Address) -> Option<(&Host, Duration)> {
    Some((&log.host, (0..3).map_while(|_| connect(log).ok()).min()?))
}

/// Adds a problem for each machine that is too far away. Returns the end of the summary.
fn distances<'h>(checks: &mut Checks, round_trips: impl Iterator<Item = (&'h Host, Duration)>) -> String {
    let mut text = String::new();
    for (host, took) in round_trips {
        let millis = took.as_secs_f64() * 1000.0;
        text += if text.is_empty() { "; round trips: " } else { ", " };
        text += &format!("{host} {millis:.1} ms");
        if took > ROUND_TRIP_MAX {
            let message =
                format!("a round trip to {host} takes {millis:.0} ms, so writes are slow and leases may expire");
            checks.problem(
                "MachineFarAway",
                message,
                "check the network: see operate/log.md#distance in the book",
            );
        }
    }
    text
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

/// Returns the time that connecting takes, without the lookup of the name.
fn connect(address: &Address) -> io::Result<Duration> {
    let socket = address
        .to_string()
        .to_socket_addrs()?
        .next()
        .ok_or(ErrorKind::NotFound)?;
    let began = Instant::now();
    TcpStream::connect_timeout(&socket, TIMEOUT).map(|_| began.elapsed())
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_trips_are_reported_and_only_unsupported_ones_are_problems() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        assert!(round_trip(&listener.local_addr().unwrap().into()).is_some());
        let hosts = ["a", "b", "c"].map(|host| host.parse::<Host>().unwrap());
        let times = [200, 305_000, 600_000].map(Duration::from_micros);
        let mut checks = Checks::new("network");
        let text = distances(&mut checks, hosts.iter().zip(times));
        assert_eq!(text, "; round trips: a 0.2 ms, b 305.0 ms, c 600.0 ms");
        let [finding] = checks.end(text).findings.try_into().unwrap();
        assert!(finding.message.starts_with("a round trip to c takes 600 ms"));
    }
}
