//! Claims on ports of the loopback interface, which remain valid while nobody listens on the port.
//! Two clusters on the same machine never get the same port, and no outgoing connection uses it. So a process can be
//! killed and restarted on its port. Other programs can still bind a port between the claim and the start of its
//! process.

use std::fs;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::ops::Range;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr as UnixAddr, UnixListener};
use std::process;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use tokio::time::{Instant, sleep};

/// Lowest port to claim. Lower ones often belong to well-known services.
const LOWEST: u32 = 10_000;
/// Default range of Linux, if the actual one cannot be read.
const EPHEMERAL_DEFAULT: Range<u32> = 32_768..61_000;

/// Maximum time to wait until a port that was requested by number is free. Processes that were killed just before may
/// still hold it.
const PORT_TIMEOUT: Duration = Duration::from_secs(3);
/// Interval between attempts to claim a port.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Number of ports that this process has tried to claim.
static TRIED: AtomicU32 = AtomicU32::new(0);

/// Selection of ports for the processes of a role.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Ports {
    /// Any free ports. They differ between runs.
    #[default]
    Claimed,
    /// Consecutive ports, starting with this one.
    From(u16),
}

/// Error: a port that was requested by number is in use.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("port {port} of {process} is in use by another process")]
pub struct PortInUse {
    /// Port number.
    pub port: u16,
    /// Name of the process that needs the port.
    pub process: String,
}

impl Ports {
    /// Claims one port for each process, in their order.
    pub async fn claim(self, processes: impl IntoIterator<Item = String>) -> Result<Vec<Port>> {
        let mut ports = Vec::new();
        for (offset, process) in processes.into_iter().enumerate() {
            ports.push(match self {
                Self::Claimed => Port::claim()?,
                Self::From(first) => {
                    let number = u16::try_from(usize::from(first).saturating_add(offset));
                    let number = number.with_context(|| format!("there is no port number left for {process}"))?;
                    Port::claim_exactly(number, &process).await?
                }
            });
        }
        Ok(ports)
    }
}

/// Claim on a port of 127.0.0.1. Ends when this value is dropped.
#[derive(Debug)]
pub struct Port {
    number: u16,
    /// Abstract Unix socket named after the port. It is in the same network namespace as the port, only one process can
    /// bind it, and the kernel releases it when the process ends. A lock file would remain after a crash.
    _claim: UnixListener,
}

impl Port {
    /// Claims a free port.
    pub fn claim() -> Result<Self> {
        let range = outside(&ephemeral());
        // Each process starts its search at a different port, and continues after the last port that it tried. So a
        // released port stays free for a while: a restarted node gets it back, and clients that still use it don't
        // reach another server.
        let begin = process::id().wrapping_mul(31);
        for _ in range.clone() {
            let offset = begin.wrapping_add(TRIED.fetch_add(1, Ordering::Relaxed)) % (range.end - range.start);
            let number = u16::try_from(range.start + offset).context("the port number exceeds 16 bits")?;
            if let Some(port) = Self::try_claim(number)? {
                return Ok(port);
            }
        }
        bail!(
            "all ports of 127.0.0.1 from {} to {} are in use",
            range.start,
            range.end - 1
        );
    }

    /// Claims a port by number for `process`. Returns [`PortInUse`] if it stays in use.
    pub async fn claim_exactly(number: u16, process: &str) -> Result<Self> {
        let until = Instant::now() + PORT_TIMEOUT;
        loop {
            if let Some(port) = Self::try_claim(number)? {
                return Ok(port);
            }
            if Instant::now() >= until {
                let process = process.to_owned();
                return Err(PortInUse { port: number, process }.into());
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Port number.
    pub fn number(&self) -> u16 {
        self.number
    }

    /// Address on 127.0.0.1.
    pub fn address(&self) -> SocketAddr {
        SocketAddr::from((Ipv4Addr::LOCALHOST, self.number))
    }

    /// Claims a port by number. Returns `None` if it is in use.
    pub fn try_claim(number: u16) -> Result<Option<Self>> {
        let name = UnixAddr::from_abstract_name(format!("tenure-devcluster-port-{number}"))?;
        let claim = match UnixListener::bind_addr(&name) {
            Ok(claim) => claim,
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => return Ok(None),
            Err(error) => return Err(error).with_context(|| format!("could not claim port {number}")),
        };
        let free = TcpListener::bind((Ipv4Addr::LOCALHOST, number)).is_ok();
        Ok(free.then_some(Self { number, _claim: claim }))
    }
}

/// Reads the range of ports for outgoing connections. They must not be claimed: an outgoing connection may take such a
/// port at any time. A client that dials it while nobody listens may even get the same port and connect to itself.
pub(crate) fn ephemeral() -> Range<u32> {
    let text = fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range").unwrap_or_default();
    parse_range(&text).unwrap_or(EPHEMERAL_DEFAULT)
}

fn parse_range(text: &str) -> Option<Range<u32>> {
    let (low, high) = text.trim().split_once(char::is_whitespace)?;
    Some(low.parse().ok()?..high.trim().parse::<u32>().ok()? + 1)
}

/// Returns the larger of the two ranges outside of the ephemeral ports, or all ports if there are none.
fn outside(ephemeral: &Range<u32>) -> Range<u32> {
    let below = LOWEST..ephemeral.start.max(LOWEST);
    let above = ephemeral.end.max(LOWEST)..(1 << 16);
    let larger = if below.len() >= above.len() { below } else { above };
    if larger.is_empty() { LOWEST..(1 << 16) } else { larger }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// This is a single test because two parallel ones would claim each other's ports.
    #[test]
    fn a_claim_is_exclusive_and_ends_when_it_is_dropped() {
        let claims: Vec<Port> = (0..20).map(|_| Port::claim().unwrap()).collect();
        let numbers: BTreeSet<u16> = claims.iter().map(Port::number).collect();
        assert_eq!(numbers.len(), claims.len());
        let number = claims[7].number();
        assert!(Port::try_claim(number).unwrap().is_none());
        drop(claims);
        assert!(Port::try_claim(number).unwrap().is_some());
    }

    /// With `cargo test`, tests are threads of one process, and another test may be about to restart its nodes on the
    /// port.
    #[test]
    fn a_released_port_is_not_the_next_to_be_claimed() {
        let released = Port::claim().unwrap().number();
        assert_ne!(Port::claim().unwrap().number(), released);
    }

    #[tokio::test(start_paused = true)]
    async fn the_error_for_a_port_in_use_names_the_port_and_the_process() {
        let taken = Port::claim().unwrap();
        let claimed = Ports::From(taken.number()).claim(["log-1".to_owned()]).await;
        let error = claimed.unwrap_err();
        let expected = format!("port {} of log-1 is in use by another process", taken.number());
        assert_eq!(error.downcast_ref::<PortInUse>().unwrap().to_string(), expected);
    }

    #[tokio::test]
    async fn claiming_a_port_waits_until_it_is_released() {
        let taken = Port::claim().unwrap();
        let number = taken.number();
        let (claimed, ()) = tokio::join!(Port::claim_exactly(number, "log-1"), async { drop(taken) });
        assert_eq!(claimed.unwrap().number(), number);
    }

    #[tokio::test]
    async fn port_numbers_above_the_maximum_are_an_error() {
        let two = ["a", "b"].map(str::to_owned);
        assert!(Ports::From(u16::MAX).claim(two).await.is_err());
    }

    #[test]
    fn claimed_ports_are_outside_the_ephemeral_range() {
        let cases = [
            ("32768\t60999\n", 10_000..32_768),
            ("16000\t65535\n", 10_000..16_000),
            ("1024 49151", 49_152..65_536),
            ("1024 65535", 10_000..65_536),
            ("no numbers", 10_000..32_768),
        ];
        for (text, range) in cases {
            let ephemeral = parse_range(text).unwrap_or(EPHEMERAL_DEFAULT);
            assert_eq!(outside(&ephemeral), range, "{text:?}");
        }
    }
}
