//! Health port of a data node, for load balancers and keepalived: any request gets the status 200 while the node should get clients, and
//! 503 otherwise. For the path `/primary/PORT`, the node must also have the primary to which that port leads. A header tells whether the node is
//! still sending clients away. It has no TLS, and says nothing else. Connections that send nothing can't keep a check out.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use tenure_lobby::Lobby;
use tenure_program::failure::{Failure, OrHint};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::time::{sleep, timeout};

use crate::metrics_port::Problem;

/// Maximum number of connections.
const CONNECTIONS_MAX: usize = 64;

/// Timeout of a whole check, on both sides.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Pause after an error of `accept`, which may persist.
const ACCEPT_PAUSE: Duration = Duration::from_millis(20);

/// Maximum time that a check waits for a node to send its clients away, and the pause between its questions. Busy clients get a second.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(1500);
const DRAIN_INTERVAL: Duration = Duration::from_millis(50);

/// State of the node, as the port asks for it.
pub(super) struct Health {
    /// Returns the reason why the node should get no clients.
    pub(super) problem: Problem,
    /// Whether the port of a cluster leads to a primary on this node.
    pub(super) has_primary: Box<dyn Fn(u16) -> bool + Send + Sync>,
    /// Whether the node has closed its ports, and still has clients.
    pub(super) is_draining: Box<dyn Fn() -> bool + Send + Sync>,
}

/// Opens the port.
pub(super) async fn open(address: SocketAddr, health: Health) -> Result<(), Failure> {
    let listener = TcpListener::bind(address)
        .await
        .with_context(|| format!("could not listen on {address}"));
    let listener = listener.or_hint("stop the process that uses the port, or configure another listen_health")?;
    tokio::spawn(serve(listener, Arc::new(health)));
    Ok(())
}

async fn serve(listener: TcpListener, health: Arc<Health>) {
    let lobby = <Lobby>::new(CONNECTIONS_MAX);
    loop {
        lobby.pace().await;
        let Ok((mut socket, from)) = listener.accept().await else {
            sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let (seat, health) = (lobby.enter(from.ip()), Arc::clone(&health));
        let answer = async move {
            // Checks send their first line in one piece.
            let mut request = Vec::with_capacity(64);
            socket.read_buf(&mut request).await?;
            let problem = (health.problem)().or_else(|| problem_of_path(&request, &*health.has_primary));
            let (status, text) = problem.map_or(("200 OK", "ok"), |problem| ("503 Service Unavailable", problem));
            let (length, is_draining) = (text.len() + 1, (health.is_draining)());
            let response = format!(
                "HTTP/1.1 {status}\r\nContent-Length: {length}\r\nDraining: {is_draining}\r\nConnection: close\r\n\r\n{text}\n"
            );
            socket.write_all(response.as_bytes()).await?;
            socket.shutdown().await?;
            // Unread bytes would reset the connection, and the response might be lost.
            tokio::io::copy(&mut socket.take(1 << 16), &mut tokio::io::sink()).await
        };
        tokio::spawn(async move { seat.unless_evicted(Box::pin(timeout(TIMEOUT, answer))).await });
    }
}

/// Returns the reason why a healthy node fails the check that this request names.
fn problem_of_path(request: &[u8], has_primary: &dyn Fn(u16) -> bool) -> Option<&'static str> {
    let path = str::from_utf8(request.split(|byte| *byte == b' ').nth(1)?).ok()?;
    let (start, last) = path.rsplit_once('/')?;
    match (start, last.parse()) {
        ("/primary", Ok(port)) => (!has_primary(port)).then_some("this port does not lead to a primary on this node"),
        // A mistyped check of a cluster must not pass on every node.
        (_, port) => (port.is_ok() || path.starts_with("/primary"))
            .then_some("name the port of a cluster, such as /primary/20000"),
    }
}

/// Asks the health port at this address. Fails with the reason unless its node should get clients.
///
/// A failure moves a floating address, which resets the connections at it. So it waits until the node has closed them between two commands.
/// Version 0.1.0 doesn't tell when that is, and gets the whole time.
pub fn check(address: SocketAddr) -> anyhow::Result<()> {
    let deadline = Instant::now() + DRAIN_TIMEOUT;
    loop {
        let response = ask(address)?;
        if response.starts_with("HTTP/1.1 200") {
            return Ok(());
        }
        ensure!(
            !response.contains("Draining: false") && Instant::now() < deadline,
            "{}",
            response.lines().last().unwrap_or("no response")
        );
        thread::sleep(DRAIN_INTERVAL);
    }
}

fn ask(address: SocketAddr) -> io::Result<String> {
    let (mut socket, mut response) = (TcpStream::connect_timeout(&address, TIMEOUT)?, String::new());
    socket.set_read_timeout(Some(TIMEOUT))?;
    socket.write_all(b"GET / HTTP/1.0\r\n\r\n")?;
    socket.take(1024).read_to_string(&mut response)?;
    Ok(response)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

    use super::*;

    #[test]
    fn only_the_node_of_the_primary_passes_the_check_of_a_cluster() {
        let passes =
            |path: &str| problem_of_path(format!("GET {path} HTTP/1.0").as_bytes(), &|port| port == 7).is_none();
        for (path, expected) in [
            ("/", true),
            ("/primary/7", true),
            ("/primary/8", false),
            ("/primary/shop", false),
            ("/primary", false),
            ("/primry/7", false),
            ("/healthz", true),
        ] {
            assert_eq!(passes(path), expected, "{path}");
        }
    }

    #[tokio::test]
    async fn a_check_gets_the_current_answer_while_others_send_nothing() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, is_drained) = (listener.local_addr().unwrap(), Arc::new(AtomicBool::new(false)));
        let seen = Arc::clone(&is_drained);
        let health = Health {
            problem: Arc::new(move || seen.load(Ordering::Relaxed).then_some("drained")),
            has_primary: Box::new(|_| false),
            is_draining: Box::new(|| false),
        };
        tokio::spawn(serve(listener, Arc::new(health)));
        let checking = tokio::task::spawn_blocking(move || {
            let _silent = Vec::from_iter((0..=CONNECTIONS_MAX).map(|_| TcpStream::connect(address).unwrap()));
            check(address).unwrap();
            is_drained.store(true, Ordering::Relaxed);
            assert_eq!(check(address).unwrap_err().to_string(), "drained");
        });
        checking.await.unwrap();
    }

    #[tokio::test]
    async fn a_check_fails_only_when_a_drained_node_has_sent_its_clients_away_or_the_time_is_up() {
        for (clients, expected) in [(2, 3..=3), (u32::MAX, 3..=31)] {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let (address, questions) = (listener.local_addr().unwrap(), Arc::new(AtomicU32::new(0)));
            let counted = Arc::clone(&questions);
            let health = Health {
                problem: Arc::new(|| Some("drained")),
                has_primary: Box::new(|_| false),
                is_draining: Box::new(move || counted.fetch_add(1, Ordering::Relaxed) < clients),
            };
            tokio::spawn(serve(listener, Arc::new(health)));
            let checked = tokio::task::spawn_blocking(move || check(address)).await.unwrap();
            assert_eq!(checked.unwrap_err().to_string(), "drained");
            assert!(expected.contains(&questions.load(Ordering::Relaxed)), "{questions:?}");
        }
    }
}
