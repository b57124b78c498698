//! Tests of three nodes in different zones, over in-memory connections and on simulated disks. Nothing waits for the
//! real machine, so minutes of simulated time pass at once.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use tenure_log::{Chain, Log, ManualClock, Renew};
use tenure_log_node::transport::{Accept, Dial, Io, Transport};
use tenure_log_node::{ClientOptions, ColdReads, Drive, LogNode, Member, Profile, QuorumLog};
use tenure_log_storage::fault::SimDisk;
use tenure_log_storage::{Wal, WalWriter, Wrote};
use tenure_types::{GroupId, Lsn, NodeId, StreamId, TenantId};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, split};
use tokio::sync::{Notify, mpsc};
use tokio::task::LocalSet;

use crate::quorum;
use crate::quorum::owner::{Owner, answered};

/// Zones of the nodes 1, 2 and 3.
const ZONES: [&str; 3] = ["a", "b", "c"];
const GROUPS: u32 = 2;
/// Interval between renewals.
const RENEW_AFTER: Duration = Duration::from_millis(500);
/// Timeout in simulated time.
const LIMIT: Duration = Duration::from_secs(600);

struct Net {
    /// Ports of the nodes, by address.
    ports: BTreeMap<String, mpsc::UnboundedSender<DuplexStream>>,
    /// Time that each byte of a request takes, if the links are slow.
    byte_time: Option<Duration>,
}

struct Port(mpsc::UnboundedReceiver<DuplexStream>);

impl Dial for Net {
    fn dial(&self, address: &str) -> BoxFuture<'static, io::Result<Box<dyn Io>>> {
        let (here, mut there) = tokio::io::duplex(64 << 10);
        if let Some(byte_time) = self.byte_time {
            there = throttled(there, byte_time);
        }
        let taken = self.ports.get(address).is_some_and(|port| port.send(there).is_ok());
        let here: Box<dyn Io> = Box::new(here);
        let dialled = taken.then_some(here).ok_or(io::ErrorKind::ConnectionRefused);
        std::future::ready(dialled.map_err(io::Error::from)).boxed()
    }
}

/// Returns the end of a connection at which the client's bytes arrive slowly.
fn throttled(client: DuplexStream, byte_time: Duration) -> DuplexStream {
    let (server, end) = tokio::io::duplex(64 << 10);
    let ((mut requests, mut to_client), (mut responses, mut to_server)) = (split(client), split(server));
    tokio::spawn(async move { tokio::io::copy(&mut responses, &mut to_client).await });
    tokio::spawn(async move {
        let mut packet = [0; 1500];
        while let length @ 1.. = requests.read(&mut packet).await? {
            tokio::time::sleep(byte_time * u32::try_from(length).unwrap()).await;
            to_server.write_all(&packet[..length]).await?;
        }
        to_server.shutdown().await
    });
    end
}

impl Accept for Port {
    async fn accept(&mut self) -> io::Result<(Box<dyn Io>, std::net::IpAddr)> {
        match self.0.recv().await {
            Some(io) => Ok((Box::new(io), [127, 0, 0, 1].into())),
            None => std::future::pending().await,
        }
    }
}

/// Quorum as seen by its clients.
struct Quorum {
    transport: Transport,
    members: Vec<Member>,
}

impl Quorum {
    /// Starts the nodes, which run as long as the surrounding local tasks.
    async fn start(byte_time: Option<Duration>) -> Self {
        let (mut addresses, mut senders, mut ports) = (Vec::new(), BTreeMap::new(), Vec::new());
        for number in 1..=3 {
            let address = format!("log-{number}:1");
            let (sender, port) = mpsc::unbounded_channel();
            senders.insert(address.clone(), sender);
            ports.push(Port(port));
            addresses.push(address);
        }
        let bootstrap = quorum::bootstrap(GROUPS, addresses);
        let transport = quorum::transport(
            Net {
                ports: senders,
                byte_time,
            },
            Duration::from_secs(1),
        );
        for ((member, zone), port) in bootstrap.members.iter().zip(ZONES).zip(ports) {
            let mut options = quorum::options(member, &bootstrap, 1 << 20);
            options.profile = Profile::Fast;
            options.cold_reads = ColdReads::Inline;
            options.zone = zone.to_owned();
            let (disk, clock) = (Arc::new(SimDisk::new()), Arc::new(ManualClock::new()));
            let node = LogNode::start(options, disk, clock, transport.clone(), drive()).await;
            tokio::task::spawn_local(node.unwrap().serve(port, || {}, std::future::pending()));
        }
        Self {
            transport,
            members: bootstrap.members,
        }
    }

    fn client(&self, zone: &str) -> QuorumLog {
        let options = ClientOptions {
            call_deadline: Duration::from_secs(30),
            zone: Arc::from(zone),
            ..ClientOptions::default()
        };
        quorum::client(&self.members, self.transport.clone(), options)
    }
}

/// Writes the journal in a task. With a thread, simulated time would pass while it works.
fn drive() -> Drive {
    Box::new(|wal: &Wal, writer: WalWriter| {
        let wake = Arc::new(Notify::new());
        let woken = Arc::clone(&wake);
        wal.set_wake(Box::new(move || woken.notify_one()));
        tokio::spawn(write_all(writer, wake));
        Box::new(|| {})
    })
}

async fn write_all(mut writer: WalWriter, wake: Arc<Notify>) {
    loop {
        match writer.write_queued().unwrap() {
            Wrote::Nothing => wake.notified().await,
            Wrote::Batch { .. } | Wrote::Stalled => tokio::task::yield_now().await,
        }
    }
}

/// Data node that owns streams.
struct Owning {
    log: QuorumLog,
    renews: Vec<Renew>,
}

impl Owning {
    /// Creates these streams in each group and becomes their owner.
    async fn begin(log: QuorumLog, numbers: &[u32]) -> Self {
        let mut renews = Vec::new();
        for group in 0..GROUPS {
            for number in numbers {
                let stream = StreamId::new(GroupId::new(group), *number);
                let owner = Owner::take(&log, stream, TenantId::new(1)).await;
                renews.push(owner.renewing());
            }
        }
        Self { log, renews }
    }

    async fn renew(&self) {
        self.log.renew(self.renews.clone()).collect::<Vec<_>>().await;
    }

    /// Returns the leader of each group.
    async fn leaders(&self) -> Vec<Option<u64>> {
        let status = self.log.status().await.unwrap();
        status
            .groups
            .iter()
            .map(|group| group.leader.map(NodeId::get))
            .collect()
    }
}

/// Runs a test together with its nodes.
async fn run(test: impl Future<Output = ()>) {
    let ended = tokio::time::timeout(LIMIT, LocalSet::new().run_until(test)).await;
    ended.expect("the test ends in time");
}

#[tokio::test(start_paused = true)]
async fn all_groups_move_to_the_zone_of_most_primaries_and_stay_there() {
    run(async {
        let quorum = Quorum::start(None).await;
        let most = Owning::begin(quorum.client("c"), &[1, 2]).await;
        let other = Owning::begin(quorum.client("a"), &[3]).await;
        let renew = async || {
            most.renew().await;
            other.renew().await;
            tokio::time::sleep(RENEW_AFTER).await;
        };
        // Without zones each group would have a different leader.
        let near = [Some(3); 2];
        while most.leaders().await != near {
            renew().await;
        }
        for _ in 0..200 {
            renew().await;
            assert_eq!(most.leaders().await, near);
        }
    })
    .await;
}

/// Each of the two hops takes 6.5 s: longer than the timeouts of a ping, of a replication request and of a call.
#[tokio::test(start_paused = true)]
async fn a_large_record_is_committed_over_links_that_are_too_slow_for_every_timeout() {
    run(async {
        let quorum = Quorum::start(Some(Duration::from_micros(25))).await;
        let log = quorum::client(&quorum.members, quorum.transport, ClientOptions::default());
        let owner = Owner::take(&log, StreamId::new(GroupId::new(0), 1), TenantId::new(1)).await;
        let record = owner.close(Lsn::FIRST, Chain::start_of(owner.stream), vec![7; 256 << 10].into());
        let mut appended = std::pin::pin!(answered(|| log.append(owner.appending(None, vec![record.clone()]))));
        while tokio::time::timeout(RENEW_AFTER, &mut appended).await.is_err() {
            log.renew(vec![owner.renewing()]).next().await;
        }
    })
    .await;
}
