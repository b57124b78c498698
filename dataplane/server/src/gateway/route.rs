//! Route of a client's bytes to its primary: copied by the gateway, or read by a replica on this node from the client's own socket.
//! Guarantees that the gateway can end the connection in both cases, also if the thread of the replica is stuck.

use std::io;
use std::os::fd::AsFd;
use std::sync::Arc;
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
use crate::pool::Share;
use crate::sockets::{Sockets, Watched};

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
pub(super) struct Route {
    way: Way,
    /// `None` for a client that only gets a refusal from another node.
    watched: Option<Arc<Watched>>,
}

#[derive(Debug)]
enum Way {
    Copied(Pipes<TcpStream>, Closer, LocalPort),
    /// Closed when the replica has ended the connection.
    Direct(Fuse<Answer<()>>),
}

impl Drop for Route {
    fn drop(&mut self) {
        match &mut self.way {
            Way::Copied(pipes, closer, port) => {
                closer.close(&pipes.client);
                if let Some(local) = pipes.waits_at() {
                    port.wait(local);
                }
            }
            // A replica that has ended the connection lets the socket linger.
            Way::Direct(is_open) => {
                if !is_open.is_terminated() && is_open.now_or_never().is_none() {
                    self.watched.iter().for_each(|watched| watched.shut_down());
                }
            }
        }
    }
}

impl Route {
    /// Connects a client, from which these bytes were read. `counted` has the files of a client that is served.
    pub(super) fn new(
        client: TcpStream,
        received: Vec<u8>,
        reached: Reached,
        closer: Closer,
        counted: Option<(&Arc<Sockets>, Share)>,
    ) -> io::Result<Self> {
        let (way, watched) = match reached {
            Reached::Remote(primary, port) => {
                let watched = counted.map(|(all, files)| all.watch(files, &[client.as_fd(), primary.as_fd()]));
                let watched = watched.transpose()?.map(Arc::new);
                (Way::Copied(Pipes::new(client, primary), closer, port), watched)
            }
            Reached::Local(replica) => {
                let (stream, (sender, is_open)) = (client.into_std()?, reply());
                let file = counted.map(|(_, mut files)| files.split(1));
                // If the replica has stopped meanwhile, the connection ends at once.
                let watched = replica.hand(Replayed { received, stream }, file, Seat::default(), Some(sender))?;
                (Way::Direct(is_open.fuse()), Some(watched))
            }
        };
        Ok(Self { way, watched })
    }

    /// Returns when the connection has ended. Can be cancelled and continued.
    pub(super) async fn forward(&mut self, counters: &Counters) {
        match &mut self.way {
            Way::Copied(pipes, closer, _) => pipes.forward_taken(counters, closer).await,
            Way::Direct(is_open) if is_open.is_terminated() => {}
            Way::Direct(is_open) => drop(is_open.await),
        }
    }

    /// Gives outstanding replies this time at most.
    pub(super) async fn finish(&mut self, counters: &Counters, within: Duration) {
        match &mut self.way {
            Way::Copied(pipes, ..) => pipes.finish(counters, within).await,
            Way::Direct(_) => drop(timeout(within, self.forward(counters)).await),
        }
    }
}
