//! Port for nodes: does the handshakes, answers enrolments, and passes the connections of nodes on to gRPC.
//! Guarantees that a stranger keeps its seat in the lobby, has a deadline, and never reaches gRPC.

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::{Stream, StreamExt};
use tenure_control_model::{Process, Purpose, World};
use tenure_control_store::StoreError;
use tenure_identity::{Certificate, Credentials, Enrolling, Incoming, Name, PublicKey, Secured};
use tenure_lobby::{Lobby, Seat};
use tenure_types::{BootTime, NodeName, WallTime};
use tenure_wire::control_v1::enrolment_answer::Outcome;
use tenure_wire::control_v1::{EnrolmentAnswer, EnrolmentRequest, Restart, Visit, Welcome};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};
use tonic::Request;
use tonic::transport::server::Connected;
use tracing::{debug, info, warn};

use crate::identity::{Enrolled, Refusal, ca_pem, decide, visit};
use crate::options::Options;
use crate::process_reports::{self, REPORT_INTERVAL, restart_ordered};
use crate::processes::OwnProcess;
use crate::shared::{Shared, Worlds};
use crate::supplied::SuppliedCertificates;
use crate::view::View;

/// Timeout of the TLS handshake, and of each message of an enrolment.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum number of connections that are not known to come from a node.
const STRANGERS_MAX: usize = 1024;

/// Pause after an error of `accept`, which may persist.
const ACCEPT_PAUSE: Duration = Duration::from_millis(20);

/// Dependencies of the port.
#[derive(Clone)]
pub(crate) struct Port {
    pub(crate) shared: Shared,
    pub(crate) own: Credentials,
    pub(crate) process: Arc<dyn OwnProcess>,
    pub(crate) worlds: Worlds,
}

/// Caller of a gRPC service.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Peer {
    /// Name in its certificate.
    pub(crate) name: Option<Name>,
    pub(crate) ip: Option<IpAddr>,
}

impl Peer {
    pub(crate) fn of<T>(request: &Request<T>) -> Self {
        request.extensions().get().copied().unwrap_or_default()
    }

    /// Whether the caller is this node.
    pub(crate) fn is(&self, node: NodeName) -> bool {
        self.name == Some(node.into())
    }
}

/// Returns the connections of nodes.
pub(crate) fn connections(listener: TcpListener, port: Port) -> impl Stream<Item = io::Result<Connection>> {
    let arrived =
        arrivals(listener).map(move |(socket, ip, seat)| tokio::spawn(arrive(socket, ip, seat, port.clone())));
    // The lobby limits their number.
    arrived
        .buffer_unordered(usize::MAX)
        .filter_map(|done| std::future::ready(done.ok().flatten().map(Ok)))
}

fn arrivals(listener: TcpListener) -> impl Stream<Item = (TcpStream, IpAddr, Seat)> {
    futures::stream::unfold((listener, <Lobby>::new(STRANGERS_MAX)), async |(listener, lobby)| {
        loop {
            lobby.pace().await;
            match listener.accept().await {
                Ok((socket, from)) => return Some(((socket, from.ip(), lobby.enter(from.ip())), (listener, lobby))),
                Err(error) => warn!(%error, "a connection could not be accepted"),
            }
            sleep(ACCEPT_PAUSE).await;
        }
    })
}

async fn arrive(socket: TcpStream, ip: IpAddr, seat: Seat, port: Port) -> Option<Connection> {
    let Port { shared, own, .. } = &port;
    let arriving = async {
        socket.set_nodelay(true)?;
        match timeout(TIMEOUT, own.accept(socket)).await?? {
            Incoming::Secured(stream) => {
                let world = timeout(TIMEOUT, shared.store.world())
                    .await?
                    .map_err(io::Error::other)?;
                Ok(has_its_key(&world, &stream).then(|| Connection(Box::new(stream), ip.to_canonical())))
            }
            Incoming::Enrolling(caller) => enrol(Box::new(caller), ip.to_canonical(), &seat, &port)
                .await
                .map(|()| None),
        }
    };
    let arrived: io::Result<_> = seat.unless_evicted(Box::pin(arriving)).await?;
    arrived
        .inspect_err(|error| debug!(%ip, %error, "a caller did not authenticate"))
        .ok()?
}

/// Whether a caller has the stored key of its name, if there is one. The operator may have signed a second certificate for that name.
fn has_its_key(world: &World, caller: &Secured<TcpStream>) -> bool {
    let Name::Node(name) = caller.peer() else { return false };
    let is_unknown = world.identities_of(name).next().is_none();
    is_unknown
        || world
            .identity(name)
            .is_some_and(|row| row.key_sha256 == caller.peer_key().0)
}

async fn enrol(mut caller: Box<Enrolling<TcpStream>>, ip: IpAddr, seat: &Seat, port: &Port) -> io::Result<()> {
    let request = timeout(TIMEOUT, caller.request()).await??;
    let outcome = match request.visit {
        Some(asked) => welcome(port, &request, &caller.key, ip, asked).await.map(Some),
        None => outcome(port, &request, &caller.key, ip, seat).await,
    };
    let outcome = outcome.unwrap_or_else(|error| {
        debug!(%ip, error = crate::error_chain(&error), "an enrolment could not be stored");
        Some(Outcome::Unavailable(error.to_string()))
    });
    timeout(TIMEOUT, caller.answer(&EnrolmentAnswer { outcome })).await?
}

/// Answers a request for a grant. If that of the node is current, waits for news first.
async fn outcome(
    Port {
        shared, own, worlds, ..
    }: &Port,
    request: &EnrolmentRequest,
    key: &PublicKey,
    ip: IpAddr,
    seat: &Seat,
) -> Result<Option<Outcome>, StoreError> {
    // The grant of this process changes whenever those of all nodes do.
    let (changed, seen_at) = (own.changed(), shared.now());
    let Enrolled { name, change, grant } = match decide(&shared.view(Duration::ZERO).await?, request, key, ip) {
        Ok(enrolled) => enrolled,
        Err(refusal) => {
            // Anybody can cause this. A node logs the reason itself.
            debug!(%ip, %refusal, "an enrolment was refused");
            return Ok(Some(refusal.into()));
        }
    };
    if !change.writes.is_empty() {
        shared.store.apply(change).await?;
        shared.wake.notify_one();
    }
    let process = serde_json::from_str(&request.report).ok().map(|report| Process {
        name: name.to_string(),
        report,
        seen_at,
    });
    if let Some(process) = &process {
        process_reports::store(shared, process.clone()).await;
    }
    if let Some(grant) = grant {
        info!(node = %name, %ip, "sent a node its new grant");
        return Ok(Some(Outcome::Grant(grant)));
    }
    seat.leave();
    let ordered = async {
        restart_ordered(&mut worlds.clone(), process.as_ref()?).await;
        Some(Outcome::Restart(Restart {}))
    };
    Ok(tokio::select! {
        Some(order) = ordered => Some(order),
        _ = timeout(REPORT_INTERVAL.min(shared.options.certificate_lifetime / 10), changed) => None,
    })
}

/// Answers a machine that is about to join, or that checks itself.
async fn welcome(
    Port { shared, process, .. }: &Port,
    request: &EnrolmentRequest,
    key: &PublicKey,
    ip: IpAddr,
    Visit { probe, only_ca }: Visit,
) -> Result<Outcome, StoreError> {
    let view = shared.view(Duration::ZERO).await?;
    let ca_pem = ca_pem(&view, &view.supplied, &[Purpose::Api]);
    if only_ca {
        return Ok(Outcome::Welcome(Welcome {
            ca_pem,
            ..Welcome::default()
        }));
    }
    match visit(&view, request, key, ip) {
        Ok(change) if change.writes.is_empty() => {}
        Ok(change) => drop(shared.store.apply(change).await?),
        Err(refusal) => return Ok(refusal.into()),
    }
    let settings = (probe == 0).then(|| view.options.settings.0.clone());
    Ok(Outcome::Welcome(Welcome {
        has_probe: probe != 0 && timeout(TIMEOUT, process.has_probe(probe)).await == Ok(true),
        now_millis: shared.now().as_unix_millis(),
        ca_pem,
        settings: settings.unwrap_or_default(),
    }))
}

/// Renews expired certificates from a database that does not serve yet, and never ends. A recovery needs the log, whose nodes may have
/// been without a control plane for too long. Stores nothing.
pub(crate) async fn renew_expired(
    listener: TcpListener,
    world: World,
    options: Options,
    own: Credentials,
    now: WallTime,
) {
    let view = View {
        awaits_bulletin: false,
        world,
        observed: Arc::default(),
        options: Arc::new(options),
        supplied: SuppliedCertificates::default(),
        backed_up_at: None,
        now,
        boot: BootTime::from_nanos(0),
        watching_for: Duration::ZERO,
        silences: BTreeMap::new(),
        allocations: Arc::default(),
        focus: None,
        turns: Arc::default(),
        stalled_from: None,
    };
    let renew = async |socket: TcpStream, ip: IpAddr| {
        let Incoming::Enrolling(mut caller) = own.accept(socket).await? else {
            return Ok(());
        };
        let request = caller.request().await?;
        let has_expired = Certificate::from_pem(&request.certificate).is_ok_and(|held| held.not_after < now);
        let grant = has_expired
            .then(|| decide(&view, &request, &caller.key, ip).ok()?.grant)
            .flatten();
        let outcome = Some(grant.map_or_else(|| Refusal::Behind.into(), Outcome::Grant));
        caller.answer(&EnrolmentAnswer { outcome }).await
    };
    let arrivals = arrivals(listener).for_each_concurrent(None, |(socket, ip, seat)| async move {
        seat.unless_evicted(Box::pin(timeout(TIMEOUT, renew(socket, ip)))).await;
    });
    arrivals.await;
}

/// Connection of a node, with its IP address.
pub(crate) struct Connection(Box<Secured<TcpStream>>, IpAddr);

impl Connected for Connection {
    type ConnectInfo = Peer;

    fn connect_info(&self) -> Peer {
        let (name, ip) = (Some(self.0.peer()), Some(self.1));
        Peer { name, ip }
    }
}

impl AsyncRead for Connection {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}
