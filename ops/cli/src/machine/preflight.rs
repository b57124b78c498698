//! Checks of a machine before anything is installed on it: address, disk, clock and ports. `tenure doctor` repeats some.
//! They leave nothing behind. What would make the machine useless is an error, and the rest a warning.

use std::io::{ErrorKind, Write};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream, ToSocketAddrs, UdpSocket};
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow};
use tenure_program::failure::{Failure, OrHint};
use tenure_program::machine_clock::MachineClock;
use tenure_types::{Address, Clock, Host};
use tenure_wire::control_v1::Welcome;

use super::config::{LOG_PORT, ports_of, wildcard};
use super::system::{CHECK_DISK, Role, STATE_DIR, output};
use crate::output::{say, size};

/// Free space that a new machine needs.
const FREE_MIN_BYTES: u64 = 2 << 30;

/// Time of a sync above which the disk is too slow for the timers of the log.
const SYNC_SLOW: Duration = Duration::from_millis(50);

/// Difference of clocks that is refused, beyond the time of the request.
const CLOCK_OFF_MAX: Duration = Duration::from_secs(1);

/// Time in which a machine in the same network answers.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(1500);

/// Start of the year 2026, in milliseconds since the Unix epoch. A clock before it was never set.
const EARLIEST_MILLIS: u64 = 1_767_225_600_000;

/// Types of file systems that cannot hold a log, as in `linux/magic.h`.
const UNFIT: [(i64, &str); 3] = [
    (0x0102_1994, "in memory"),
    (0x8584_58f6, "in memory"),
    (0x6969, "on NFS"),
];

pub(super) const SET_CLOCK: &str = "synchronize the clocks of all machines: timedatectl set-ntp true";

/// Returns the address of this machine: that from which it reaches a peer, or else its only one.
pub(super) fn own_address(peer: Option<&Address>) -> Result<Host, Failure> {
    // Sends nothing. The second address is reserved for documentation, and so leads to the default route.
    let source = |to: SocketAddr| {
        let socket = UdpSocket::bind((wildcard(&Host::Ip(to.ip())), 0)).ok()?;
        socket
            .connect(to)
            .and_then(|()| socket.local_addr())
            .ok()
            .map(|own| own.ip())
    };
    let peer = peer.map_or_else(|| "192.0.2.1:1".to_owned(), ToString::to_string);
    let routed = peer.to_socket_addrs().ok().and_then(|mut all| all.find_map(source));
    let only = || output("hostname", &["-I"]).ok()?.trim().parse::<IpAddr>().ok();
    let found = routed.filter(|ip| !ip.is_loopback()).or_else(only).map(Host::Ip);
    let found = found.context("could not tell at which address others reach this machine");
    found.or_hint("name it: --address IP")
}

/// Checks that an address that the operator has named leads somewhere.
pub(super) fn address(address: &Host) -> Result<(), Failure> {
    let found = address.at(1).to_string().to_socket_addrs().map(Vec::from_iter);
    let found = found
        .with_context(|| format!("--address {address} cannot be resolved"))
        .or_hint("name an IP address")?;
    if found.iter().any(|found| UdpSocket::bind((found.ip(), 0)).is_ok()) {
        return Ok(());
    }
    if !found.iter().any(|found| answers(SocketAddr::new(found.ip(), LOG_PORT))) {
        let error = anyhow!("this machine does not have the address {address}, and nothing answers there");
        return Err(Failure::new(error, "correct --address, or leave it out"));
    }
    say(&format!(
        "warning: this machine does not have the address {address}, so the network has to translate it"
    ));
    Ok(())
}

/// Whether a machine accepts or refuses a connection.
pub(super) fn answers(address: SocketAddr) -> bool {
    let connected = TcpStream::connect_timeout(&address, ANSWER_TIMEOUT);
    connected
        .err()
        .is_none_or(|error| error.kind() == ErrorKind::ConnectionRefused)
}

/// Checks the disk of the log. Returns its free space.
pub(super) fn disk() -> Result<u64, Failure> {
    let folder = Role::LOG.folder();
    let folder = folder
        .ancestors()
        .find(|folder| folder.exists())
        .unwrap_or(Path::new("/"));
    let mount = format!("mount a local disk at {STATE_DIR}");
    let found = rustix::fs::statfs(folder).or_hint(CHECK_DISK)?;
    if let Some((_, kind)) = UNFIT.iter().find(|(magic, _)| *magic == found.f_type) {
        return Err(Failure::new(
            anyhow!("{} is {kind}, where the log is not safe", folder.display()),
            mount,
        ));
    }
    let free_bytes = free_bytes(folder).or_hint(CHECK_DISK)?;
    if free_bytes < FREE_MIN_BYTES {
        let (free, needed) = (size::text(free_bytes >> 20 << 20), size::text(FREE_MIN_BYTES));
        let error = anyhow!("{} has {free} free, and the log needs {needed}", folder.display());
        return Err(Failure::new(error, format!("free some space, or {mount}")));
    }
    let sync = sync_time(folder)
        .with_context(|| format!("could not write to {}", folder.display()))
        .or_hint(CHECK_DISK)?;
    if sync > SYNC_SLOW {
        say(&format!(
            "warning: a sync of the disk takes {} ms, and so will every write",
            sync.as_millis()
        ));
    }
    Ok(free_bytes)
}

/// Returns the free space of the file system of a folder.
pub(super) fn free_bytes(folder: &Path) -> std::io::Result<u64> {
    let found = rustix::fs::statvfs(folder)?;
    Ok(found.f_bavail.saturating_mul(found.f_frsize))
}

/// Returns the median time of a small write with its sync.
fn sync_time(folder: &Path) -> std::io::Result<Duration> {
    let (mut file, mut times) = (tempfile::tempfile_in(folder)?, [Duration::ZERO; 9]);
    for time in &mut times {
        let began = Instant::now();
        file.write_all(&[1; 4096]).and_then(|()| file.sync_data())?;
        *time = began.elapsed();
    }
    times.sort();
    Ok(times[times.len() / 2])
}

/// Checks that the clock was set.
pub(super) fn clock() -> Result<(), Failure> {
    let now = MachineClock.wall();
    if now.as_unix_millis() < EARLIEST_MILLIS {
        return Err(Failure::new(
            anyhow!("the clock shows {}", tenure_program::timestamp::text(now)),
            SET_CLOCK,
        ));
    }
    if !is_synchronized() {
        say(&format!("warning: the clock is not synchronized; {SET_CLOCK}"));
    }
    Ok(())
}

/// Whether the clock follows a time server, as far as that is known.
pub(super) fn is_synchronized() -> bool {
    !output("timedatectl", &["show", "--property=NTPSynchronized", "--value"]).is_ok_and(|shown| shown.trim() == "no")
}

/// Compares the clock with that of a control plane. Its welcome has just arrived, and was asked for at `asked_at`.
pub(super) fn same_clock(welcome: &Welcome, asked_at: Instant) -> Result<(), Failure> {
    let off = Duration::from_millis(MachineClock.wall().as_unix_millis().abs_diff(welcome.now_millis));
    if off > CLOCK_OFF_MAX + asked_at.elapsed() {
        let error = anyhow!(
            "the clock of this machine differs from that of the control plane by {} s",
            off.as_secs()
        );
        return Err(Failure::new(error, SET_CLOCK));
    }
    Ok(())
}

/// Checks that the ports of a new server are free.
pub(super) fn ports(role: Role, machine: &Host) -> Result<(), Failure> {
    match busy(ports_of(role).iter().copied(), machine).first() {
        Some(port) => Err(Failure::new(
            anyhow!("port {port} is in use, and tenure server {} needs it", role.0),
            format!("stop the program that ss -ltnp 'sport = {port}' shows"),
        )),
        None => Ok(()),
    }
}

/// Returns those of the ports on which something listens.
pub(super) fn busy(ports: impl Iterator<Item = u16>, machine: &Host) -> Vec<u16> {
    let is_busy = |port: &u16| {
        TcpListener::bind((wildcard(machine), *port)).is_err_and(|error| error.kind() == ErrorKind::AddrInUse)
    };
    ports.filter(is_busy).collect()
}
