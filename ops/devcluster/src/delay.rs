//! TCP relay on loopback that delays all data, as a network between zones does.
//! Guarantees that no byte arrives early, also after the handshake of TCP, and that the delay doesn't limit the throughput. Uses threads,
//! because the timers of tokio have steps of a millisecond. The kernel's `netem` would need root, and many kernels lack it.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

const CHUNK_BYTES: usize = 64 << 10;
/// Maximum number of chunks on their way, in each direction of a connection.
const CHUNKS_MAX: usize = 1024;

/// Relay for one address. Stops listening when it is dropped.
#[derive(Debug)]
pub struct Delay {
    listener: Arc<TcpListener>,
    address: SocketAddr,
}

impl Delay {
    /// Starts a relay that adds this time to each round trip to `target`.
    pub fn start(target: SocketAddr, round_trip: Duration) -> io::Result<Self> {
        let listener = Arc::new(TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?);
        let (address, accepting) = (listener.local_addr()?, Arc::clone(&listener));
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

    /// Address to use instead of the target.
    pub fn address(&self) -> SocketAddr {
        self.address
    }
}

impl Drop for Delay {
    fn drop(&mut self) {
        // Ends the thread that waits in `accept`.
        let _ = rustix::net::shutdown(&self.listener, rustix::net::Shutdown::Both);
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
