//! TCP relay on loopback that delays all data, as a network between zones does.
//! Guarantees that no byte arrives early, also after the handshake of TCP, and that the delay doesn't limit the throughput. Uses threads,
//! because the timers of tokio have steps of a millisecond. The kernel's `netem` would need root, and many kernels lack it.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::os::fd::OwnedFd;
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;
use tenure_devcluster::LogNodes;

use crate::config::redirect_peer;

const CHUNK_BYTES: usize = 64 << 10;
/// Maximum number of chunks on their way, in each direction of a connection.
const CHUNKS_MAX: usize = 1024;

/// Relay for one address. Stops listening when it is dropped.
#[derive(Debug)]
pub struct Delay {
    /// The listening socket. Only this type of `std` can shut it down.
    listener: TcpStream,
    address: SocketAddr,
}

impl Delay {
    /// Starts a relay that adds this time to each round trip to `target`.
    pub fn start(target: SocketAddr, round_trip: Duration) -> io::Result<Self> {
        let accepting = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let (address, listener) = (accepting.local_addr()?, OwnedFd::from(accepting.try_clone()?).into());
        thread::spawn(move || {
            for client in accepting.incoming().map_while(Result::ok) {
                // After an error, the client sees its connection closed.
                let _ = TcpStream::connect(target).and_then(|server| {
                    carry(client.try_clone()?, server.try_clone()?, round_trip / 2)?;
                    carry(server, client, round_trip / 2)
                });
            }
        });
        Ok(Self { listener, address })
    }

    /// Puts a relay in front of each log node, which the others use from their next start on. Returns them in the order of the nodes.
    pub fn between(log: &LogNodes, round_trip: Duration) -> Result<Vec<Self>> {
        let start = |(called, address)| {
            let delay = Self::start(address, round_trip)?;
            for caller in log.nodes().into_iter().filter(|caller| *caller != called) {
                redirect_peer(log, caller, address, delay.address)?;
            }
            Ok(delay)
        };
        log.addresses().into_iter().map(start).collect()
    }

    /// Address to use instead of the target.
    pub fn address(&self) -> SocketAddr {
        self.address
    }
}

impl Drop for Delay {
    fn drop(&mut self) {
        // Ends the thread that waits in `accept`.
        let _ = self.listener.shutdown(Shutdown::Both);
    }
}

/// Copies one direction until it ends.
fn carry(mut from: TcpStream, mut to: TcpStream, delay: Duration) -> io::Result<()> {
    to.set_nodelay(true)?;
    let (sender, chunks) = mpsc::sync_channel::<(Instant, Vec<u8>)>(CHUNKS_MAX);
    thread::spawn(move || {
        // The handshake was answered by this machine, without a delay.
        thread::sleep(2 * delay);
        let mut chunk = vec![0; CHUNK_BYTES];
        while let Ok(length @ 1..) = from.read(&mut chunk)
            && sender.send((Instant::now() + delay, chunk[..length].to_vec())).is_ok()
        {}
    });
    thread::spawn(move || {
        // By default, the kernel may sleep 50 µs longer.
        let _ = rustix::thread::set_current_timer_slack(Some(std::num::NonZeroU64::MIN));
        let _ = chunks.iter().try_for_each(|(due, chunk)| {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            to.write_all(&chunk)
        });
        let _ = to.shutdown(Shutdown::Both);
    });
    Ok(())
}
