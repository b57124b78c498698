//! Connections to nodes that have DNS names.
//! Guarantees that a client waits for DNS only if a name was never resolved, and that the last answer is used while DNS fails. A name has
//! at most one lookup at a time, however many clients connect. A new answer ends the attempts with the old one.
//! A socket is reset when it is dropped, also during its connect, so that its local port is free at once.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tenure_types::{Address, Host};
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::watch;
use tokio::time::Instant;
use tracing::warn;

/// Time after a lookup from which a connection starts the next one. The system's resolver doesn't tell for how long an answer is valid.
const REFRESH_AFTER: Duration = Duration::from_secs(1);

/// Number of names from which all are forgotten. More than a platform has nodes.
const NAMES_MAX: usize = 4096;

/// Blocking lookup of a name.
type Lookup = Arc<dyn Fn(&str) -> io::Result<Vec<IpAddr>> + Send + Sync>;

/// Cache of the addresses of names.
pub(crate) struct Resolver {
    lookup: Lookup,
    names: Mutex<BTreeMap<Arc<str>, watch::Sender<Answer>>>,
}

#[derive(Debug, Default)]
struct Answer {
    /// Addresses of the last lookup that succeeded. Empty if all have failed. `None` until the first one has ended.
    ips: Option<Vec<IpAddr>>,
    is_in_flight: bool,
    has_failed: bool,
    ended_at: Option<Instant>,
}

impl Default for Resolver {
    fn default() -> Self {
        Self {
            lookup: Arc::new(|name| Ok((name, 0).to_socket_addrs()?.map(|found| found.ip()).collect())),
            names: Mutex::default(),
        }
    }
}

impl std::fmt::Debug for Resolver {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Resolver").finish_non_exhaustive()
    }
}

impl Resolver {
    /// Connects with the first address of the host that accepts. The caller sets the timeout.
    pub(crate) async fn connect(&self, address: &Address) -> io::Result<TcpStream> {
        let mut answers = match &address.host {
            Host::Ip(ip) => return connect_any(&[SocketAddr::new(*ip, address.port)]).await,
            Host::Name(name) => self.resolve(name),
        };
        loop {
            let ips = answers.borrow_and_update().ips.clone();
            let sockets = Vec::from_iter(ips.iter().flatten().map(|ip| SocketAddr::new(*ip, address.port)));
            tokio::select! {
                connected = connect_any(&sockets), if ips.is_some() => return connected,
                Ok(()) = answers.changed() => {}
                else => return Err(io::ErrorKind::NotFound.into()),
            }
        }
    }

    /// Returns the answers for a name, which notify only of other addresses. Starts a lookup if one is due.
    fn resolve(&self, name: &Arc<str>) -> watch::Receiver<Answer> {
        let mut names = self.names.lock().unwrap_or_else(PoisonError::into_inner);
        if names.len() >= NAMES_MAX {
            names.clear();
        }
        let answer = names.entry(Arc::clone(name)).or_default();
        let is_due = |answer: &Answer| answer.ended_at.is_none_or(|at| at.elapsed() >= REFRESH_AFTER);
        let mut starts = false;
        answer.send_if_modified(|answer| {
            starts = is_due(answer) && !std::mem::replace(&mut answer.is_in_flight, true);
            false
        });
        if starts {
            let (lookup, name, answer) = (Arc::clone(&self.lookup), Arc::clone(name), answer.clone());
            tokio::task::spawn_blocking(move || {
                let found = lookup(&name);
                answer.send_if_modified(|answer| answer.update(&name, found));
            });
        }
        answer.subscribe()
    }
}

impl Answer {
    /// Ends a lookup. Returns whether the addresses have changed.
    fn update(&mut self, name: &str, found: io::Result<Vec<IpAddr>>) -> bool {
        if let (Err(error), false) = (&found, self.has_failed) {
            warn!(name, %error, "the name of a data node cannot be resolved");
        }
        (self.is_in_flight, self.has_failed, self.ended_at) = (false, found.is_err(), Some(Instant::now()));
        let ips = Some(found.unwrap_or_else(|_| self.ips.clone().unwrap_or_default()));
        std::mem::replace(&mut self.ips, ips.clone()) != ips
    }
}

/// Connects with the first address that accepts.
async fn connect_any(addresses: &[SocketAddr]) -> io::Result<TcpStream> {
    let connect = async |address: SocketAddr| {
        let socket = match address {
            SocketAddr::V4(_) => TcpSocket::new_v4(),
            SocketAddr::V6(_) => TcpSocket::new_v6(),
        }?;
        socket.set_zero_linger()?;
        socket.connect(address).await
    };
    let mut connected = Err(io::ErrorKind::NotFound.into());
    for address in addresses {
        connected = connect(*address).await;
        if connected.is_ok() {
            break;
        }
    }
    connected
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_connect_that_is_given_up_ends_with_a_reset() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addresses = [listener.local_addr().unwrap()];
        let mut connecting = Box::pin(connect_any(&addresses));
        assert!(futures::poll!(&mut connecting).is_pending());
        let (mut accepted, _) = listener.accept().await.unwrap();
        drop(connecting);
        let end = tokio::io::AsyncReadExt::read_u8(&mut accepted).await.unwrap_err();
        assert_eq!(end.kind(), io::ErrorKind::ConnectionReset);
    }

    #[tokio::test]
    async fn clients_use_the_last_answer_while_dns_is_slow_or_fails_and_then_the_new_one() {
        let (answers, asked) = mpsc::channel();
        let asked = Mutex::new(asked);
        let resolver = Resolver {
            lookup: Arc::new(move |_| asked.lock().unwrap().recv().map_err(io::Error::other)?),
            names: Mutex::default(),
        };
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let _moved = TcpListener::bind(("127.0.0.2", port)).await.unwrap();
        let address = Host::Name("data-1".into()).at(port);
        let reached = async || resolver.connect(&address).await.unwrap().peer_addr().unwrap().ip();
        let (old, new) = (IpAddr::from([127, 0, 0, 1]), IpAddr::from([127, 0, 0, 2]));
        answers.send(Ok(vec![old])).unwrap();
        assert_eq!(tokio::join!(reached(), reached()), (old, old), "one lookup for both");
        for (answer, expected) in [(Err(io::ErrorKind::TimedOut.into()), old), (Ok(vec![new]), new)] {
            let known = resolver.names.lock().unwrap()["data-1"].clone();
            known.send_modify(|known| known.ended_at = None);
            assert_eq!(reached().await, old, "the lookup is in flight");
            answers.send(answer).unwrap();
            tenure_tenant::testing::until(|| !known.borrow().is_in_flight).await;
            assert_eq!(reached().await, expected);
        }
    }
}
