//! Tests with a single-node quorum and callers over in-memory connections.

use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::thread;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use prometheus::Registry;
use tenure_identity::{Credentials, Name};
use tenure_log::{
    Append, Chain, Create, DiskReport, Draft, EngineVersion, Fence, Log as _, ManualClock, TAIL_BATCH_PAYLOAD_BYTES_MAX,
};
use tenure_log_storage::fault::SimDisk;
use tenure_log_storage::{QuorumId, Scheduling};
use tenure_types::{Epoch, GroupId, Incarnation, LeaseLength, NodeId, Owner, TenantId, WallTime};
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream, ReadBuf};
use tokio::sync::mpsc;

use super::*;
use crate::generated::log_client::LogClient;
use crate::transport::tests::{credentials, credentials_of};
use crate::transport::{Accept, CATCHING_UP, Dial, Io, Timeouts, Transport};
use crate::{Bootstrap, ClientOptions, LogNode, Member, NodeAddress, NodeOptions, Profile, QuorumLog, drive_by_thread};

mod rights;

const NODE: NodeId = NodeId::new(1);
const STREAM: StreamId = StreamId::new(GroupId::new(0), 1);
/// Number of records. Each fills a batch of its own.
const RECORDS: u64 = 20;
/// Generous timeout for everything in these tests.
const BOUND: Duration = Duration::from_secs(60);

/// Dialer for in-memory connections to the node.
struct ToNode {
    port: mpsc::UnboundedSender<End>,
    seen: Arc<Seen>,
    /// Maximum number of bytes that the client reads.
    reads_bytes_max: usize,
}

struct Port(mpsc::UnboundedReceiver<End>);

/// One end of a connection, which stops reading after a number of bytes.
struct End {
    io: DuplexStream,
    left: usize,
    seen: Arc<Seen>,
}

/// Observations of the connections.
#[derive(Default)]
struct Seen {
    /// Number of connections.
    dialled: AtomicUsize,
    /// Whether a client declared that it catches up.
    asked_to_catch_up: AtomicBool,
    /// Whether the thread for catching up has served a connection.
    served_apart: AtomicBool,
}

impl Dial for ToNode {
    fn dial(&self, _address: &str) -> BoxFuture<'static, io::Result<Box<dyn Io>>> {
        let (here, there) = tokio::io::duplex(64 << 10);
        let end = |io, left| End {
            io,
            left,
            seen: Arc::clone(&self.seen),
        };
        self.port.send(end(there, usize::MAX)).unwrap();
        self.seen.dialled.fetch_add(1, Ordering::Relaxed);
        let here = Box::new(end(here, self.reads_bytes_max));
        std::future::ready(Ok(here as Box<dyn Io>)).boxed()
    }
}

impl Accept for Port {
    async fn accept(&mut self) -> io::Result<(Box<dyn Io>, std::net::IpAddr)> {
        match self.0.recv().await {
            Some(io) => Ok((Box::new(io), [127, 0, 0, 1].into())),
            None => std::future::pending().await,
        }
    }
}

impl AsyncRead for End {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.left == 0 {
            return Poll::Pending;
        }
        if thread::current().name() == Some("catching-up") {
            self.seen.served_apart.store(true, Ordering::Relaxed);
        }
        let before = buf.filled().len();
        let read = Pin::new(&mut self.io).poll_read(cx, buf);
        self.left = self.left.saturating_sub(buf.filled().len() - before);
        read
    }
}

impl AsyncWrite for End {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        // The first message of a handshake is not encrypted.
        let is_handshake = bytes.first() == Some(&22);
        if is_handshake && bytes.windows(CATCHING_UP.len()).any(|part| part == CATCHING_UP) {
            self.seen.asked_to_catch_up.store(true, Ordering::Relaxed);
        }
        Pin::new(&mut self.io).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}

/// Environment shared by the node and its callers.
struct World {
    port: mpsc::UnboundedSender<End>,
    /// Credentials of the node. `None` disables TLS.
    credentials: Option<Credentials>,
    seen: Arc<Seen>,
    registry: Registry,
    disk: SimDisk,
}

impl World {
    /// Returns connections of a control plane.
    fn transport(&self, reads_bytes_max: usize) -> Transport {
        let credentials = self.credentials.as_ref().map(|_| credentials_of(Name::Control));
        self.transport_of(credentials, reads_bytes_max)
    }

    fn transport_of(&self, credentials: Option<Credentials>, reads_bytes_max: usize) -> Transport {
        let timeouts = Timeouts {
            connect: BOUND,
            silence: BOUND,
        };
        let dial = ToNode {
            port: self.port.clone(),
            seen: Arc::clone(&self.seen),
            reads_bytes_max,
        };
        Transport::new(Arc::new(dial), credentials, timeouts)
    }

    fn client(transport: Transport, call_deadline: Duration) -> QuorumLog {
        let address = NodeAddress {
            id: NODE,
            address: "log:1".to_owned(),
        };
        let runtime = tokio::runtime::Handle::current();
        let options = ClientOptions {
            call_deadline,
            // Looking for other nodes would open another connection.
            learns_nodes: false,
            ..ClientOptions::default()
        };
        QuorumLog::new(transport, vec![address], options, &runtime).unwrap()
    }

    /// Creates a stream and writes large records to it.
    async fn write(&self) -> QuorumLog {
        let log = Self::client(self.transport(usize::MAX), BOUND);
        let create = Create::new(STREAM, TenantId::new(1));
        log.create(create).await.unwrap();
        let incarnation = Incarnation::new(9).unwrap();
        let fence = Fence::by_control_plane(
            STREAM,
            Epoch::NONE,
            Owner::new(NodeId::new(9), incarnation),
            LeaseLength::from_millis(1000).unwrap(),
        );
        log.fence(fence).await.unwrap();
        let mut chain = Chain::start_of(STREAM);
        for number in 1..=RECORDS {
            let draft = Draft {
                epoch: Epoch::new(1),
                incarnation,
                written_at: WallTime::from_unix_millis(1),
                engine_version: EngineVersion::new(1),
                payload: Bytes::from(vec![7; TAIL_BATCH_PAYLOAD_BYTES_MAX]),
            };
            let record = draft.close(Lsn::new(number).unwrap(), chain);
            chain = record.chain;
            let append = Append {
                stream: STREAM,
                epoch: Epoch::new(1),
                incarnation,
                under_lease: true,
                prev_lsn: Lsn::new(number - 1),
                records: vec![record],
            };
            log.append(append).await.unwrap();
        }
        log
    }

    /// Returns the number of batches sent to readers.
    fn batches(&self) -> u64 {
        let families = self.registry.gather();
        let name = "tenure_log_tail_read_bytes_total";
        let family = families.iter().find(|family| family.name() == name).unwrap();
        let bytes = family.get_metric()[0].get_counter().get_value();
        (0..)
            .find(|batches| (batches * TAIL_BATCH_PAYLOAD_BYTES_MAX) as f64 >= bytes)
            .unwrap() as u64
    }
}

/// Runs a test with a node that is the only one of its quorum.
async fn beside_a_node(credentials: Option<Credentials>, test: impl AsyncFnOnce(World)) {
    let mut options = NodeOptions::new(NODE);
    options.profile = Profile::Fast;
    options.bootstrap = Some(Bootstrap {
        quorum: QuorumId::new(1),
        groups: 1,
        lease_max: LeaseLength::from_millis(1000).unwrap(),
        good_until: WallTime::from_unix_millis(u64::MAX),
        members: vec![Member {
            node: NODE,
            address: "log:1".to_owned(),
            incarnation: Incarnation::new(1).unwrap(),
        }],
    });
    let (port, accepted) = mpsc::unbounded_channel();
    let disk = SimDisk::new();
    let world = World {
        disk: disk.clone(),
        port,
        credentials,
        seen: Arc::default(),
        registry: options.registry.clone(),
    };
    let drive = drive_by_thread(Scheduling::Ordinary, Box::new(|error| unreachable!("{error}")));
    let (disk, clock) = (Arc::new(disk), Arc::new(ManualClock::new()));
    let starting = LogNode::start(
        options,
        disk,
        clock,
        world.transport_of(world.credentials.clone(), usize::MAX),
        drive,
    );
    let serving = starting
        .await
        .unwrap()
        .serve(Port(accepted), || {}, std::future::pending());
    tokio::select! {
        served = serving => served.expect("the node serves until the test ends"),
        ended = tokio::time::timeout(BOUND, test(world)) => ended.expect("the test ends in time"),
    }
}

#[tokio::test]
async fn a_client_that_never_reads_gets_at_most_two_batches_however_many_it_requests() {
    beside_a_node(None, async |world| {
        let log = world.write().await;
        // Enough to receive the response headers.
        let channel = world.transport(200).channel(NODE, "log:1").unwrap();
        let open = wire::TailOpen {
            stream: STREAM.to_bits(),
            from: 1,
        };
        let first = wire::TailRequest { open: Some(open) };
        let asks = futures::stream::iter((1..100).map(|_| wire::TailRequest { open: None }));
        let asks = futures::stream::iter([first])
            .chain(asks)
            .chain(futures::stream::pending());
        let mut client = LogClient::new(channel);
        let never_reads = tokio::spawn(async move { client.tail(asks).await });
        while world.batches() == 0 {
            tokio::task::yield_now().await;
        }
        // Other readers read all records meanwhile.
        let mut tail = log.tail(STREAM, Lsn::FIRST);
        for _ in 0..RECORDS {
            tail.next().await.unwrap().unwrap();
        }
        let sent = world.batches() - RECORDS;
        assert!((1..=2).contains(&sent), "{sent} batches");
        never_reads.abort();
    })
    .await;
}

#[tokio::test]
async fn a_reader_that_is_far_behind_uses_a_second_connection_with_tls() {
    beside_a_node(Some(credentials()), async |world| {
        let log = world.write().await;
        let before = world.seen.dialled.load(Ordering::Relaxed);
        let mut tail = log.tail(STREAM, Lsn::FIRST);
        for number in 1..=RECORDS {
            let batch = tail.next().await.unwrap().unwrap();
            assert_eq!((batch.first.get(), batch.records.len()), (number, 1));
        }
        let dialled = world.seen.dialled.load(Ordering::Relaxed) - before;
        assert_eq!(dialled, 2, "one to follow, and one to catch up");
        assert!(world.seen.asked_to_catch_up.load(Ordering::Relaxed));
        assert!(world.seen.served_apart.load(Ordering::Relaxed));
    })
    .await;
}

/// Combines all reports of a check of the node's disk.
async fn verified(log: &QuorumLog) -> DiskReport {
    let mut found = DiskReport::new(NODE);
    let mut reports = log.verify();
    while let Some(mut report) = reports.next().await {
        found.read_bytes += report.read_bytes;
        found.damaged += report.damaged;
        found.damage.append(&mut report.damage);
        found.unread.append(&mut report.unread);
        found.end = found.end.or(report.end);
    }
    found
}

#[tokio::test]
async fn a_running_node_reports_every_damaged_location_on_its_disk() {
    beside_a_node(None, async |world| {
        let log = world.write().await;
        let whole = verified(&log).await;
        assert!(whole.read_bytes > RECORDS * TAIL_BATCH_PAYLOAD_BYTES_MAX as u64);
        let nothing = DiskReport {
            read_bytes: whole.read_bytes,
            end: Some(Ok(())),
            ..DiskReport::new(NODE)
        };
        assert_eq!(whole, nothing);

        let names = world.disk.names();
        let segment = names.iter().find(|name| name.starts_with("wal-")).unwrap();
        // In two records, which take up most of the file.
        for offset in [5, 10].map(|records| records * TAIL_BATCH_PAYLOAD_BYTES_MAX as u64) {
            world.disk.flip_bit(segment, offset);
        }
        let found = verified(&log).await;
        assert_eq!((found.damaged, found.damage.len()), (2, 2), "{found:?}");
        assert!(
            found.damage.iter().all(|place| place.starts_with("segment ")),
            "{found:?}"
        );
        assert_eq!((found.unread.len(), found.end), (0, Some(Ok(()))));
    })
    .await;
}
