//! Route of a client's bytes to its primary: copied by the gateway, or read by a replica on this node from the client's own socket.
//! Guarantees that the gateway can end the connection in both cases, also if the thread of the replica is stuck.

use std::io;
use std::net::{self, Shutdown};
use std::time::Duration;

use futures::FutureExt;
use futures::future::{Fuse, FusedFuture};
use tenure_lobby::{Closer, Replayed, Seat};
use tenure_tenant::messages::{Answer, reply};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::counters::Counters;
use super::pipes::Pipes;
use crate::entrances::Accepted;
use crate::local_ports::LocalPort;

/// Replica that has accepted a client.
#[derive(Debug)]
pub(super) enum Reached {
    /// Connection to a replica that has the client's first bytes.
    Remote(TcpStream, LocalPort),
    /// Replica that gets the client's socket.
    Local(Accepted),
}

/// Route of a connection, which ends when this is dropped.
#[derive(Debug)]
pub(super) enum Route {
    Copied(Pipes<TcpStream>, Closer, LocalPort),
    Direct {
        /// Second handle of the client's socket.
        socket: net::TcpStream,
        /// Closed when the replica has ended the connection.
        is_open: Fuse<Answer<()>>,
    },
}

impl Drop for Route {
    fn drop(&mut self) {
        match self {
            Self::Copied(pipes, closer, port) => {
                closer.close(&pipes.client);
                if let Some(local) = pipes.closes_first_from() {
                    port.wait(local);
                }
            }
            // A replica that has ended the connection lets the socket linger.
            Self::Direct { socket, is_open } => {
                if !is_open.is_terminated() && is_open.now_or_never().is_none() {
                    // Fails if the client is gone.
                    let _ = socket.shutdown(Shutdown::Both);
                }
            }
        }
    }
}

impl Route {
    /// Connects a client, from which these bytes were read.
    pub(super) fn new(client: TcpStream, received: Vec<u8>, reached: Reached, closer: Closer) -> io::Result<Self> {
        let replica = match reached {
            Reached::Remote(primary, port) => return Ok(Self::Copied(Pipes::new(client, primary), closer, port)),
            Reached::Local(replica) => replica,
        };
        let (stream, (sender, is_open)) = (client.into_std()?, reply());
        let socket = stream.try_clone()?;
        // If the replica has stopped meanwhile, the connection ends at once.
        replica.hand(Replayed { received, stream }, Seat::default(), Some(sender));
        let is_open = is_open.fuse();
        Ok(Self::Direct { socket, is_open })
    }

    /// Returns when the connection has ended. Can be cancelled and continued.
    pub(super) async fn forward(&mut self, counters: &Counters) {
        match self {
            Self::Copied(pipes, ..) => pipes.forward_taken(counters).await,
            Self::Direct { is_open, .. } if is_open.is_terminated() => {}
            Self::Direct { is_open, .. } => drop(is_open.await),
        }
    }

    /// Gives outstanding replies this time at most.
    pub(super) async fn finish(&mut self, counters: &Counters, within: Duration) {
        match self {
            Self::Copied(pipes, ..) => pipes.finish(counters, within).await,
            Self::Direct { .. } => drop(timeout(within, self.forward(counters)).await),
        }
    }
}
