//! Quorum of three real nodes and its clients, for the tests. The clocks of the nodes stand still.

pub(crate) mod owner;

use std::net::TcpListener;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use tenure_log::ManualClock;
use tenure_log_node::transport::{Dial, Timeouts, Transport};
use tenure_log_node::{
    Bootstrap, ClientOptions, LogNode, Member, NodeAddress, NodeOptions, QuorumLog, drive_by_thread,
};
use tenure_log_storage::{Disk, QuorumId, Scheduling, WalOptions};
use tenure_types::{Incarnation, LeaseLength, NodeId, WallTime};
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

/// Runs a test with a timeout, so that it fails instead of hanging.
pub(crate) async fn run(test: impl Future<Output = ()>) {
    let ended = tokio::time::timeout(Duration::from_secs(60), test).await;
    ended.expect("the test ends in time");
}

/// Connections without TLS, with this value for all timeouts.
pub(crate) fn transport(dial: impl Dial, silence_max: Duration) -> Transport {
    let timeouts = Timeouts {
        connect: silence_max,
        silence: silence_max,
    };
    Transport::new(Arc::new(dial), None, timeouts)
}

/// Bootstrap of new nodes with these addresses. Their ids start at 1.
pub(crate) fn bootstrap(groups: u32, addresses: impl IntoIterator<Item = String>) -> Bootstrap {
    let member = |(number, address): (u64, String)| Member {
        node: NodeId::new(number),
        address,
        incarnation: Incarnation::new(number).unwrap(),
    };
    Bootstrap {
        quorum: QuorumId::new(1),
        groups,
        lease_max: LeaseLength::from_millis(3000).unwrap(),
        good_until: WallTime::from_unix_millis(u64::MAX),
        members: (1..).zip(addresses).map(member).collect(),
    }
}

/// Options of a member of a new quorum, with journal segments of this size.
pub(crate) fn options(member: &Member, bootstrap: &Bootstrap, segment_bytes: u64) -> NodeOptions {
    let mut options = NodeOptions::new(member.node);
    options.bootstrap = Some(bootstrap.clone());
    options.wal = WalOptions {
        segment_bytes,
        ..WalOptions::default()
    };
    options
}

/// Starts the three members of a new quorum with one group, each with a local port.
pub(crate) fn start_three<N>(start: impl Fn(&Member, &Bootstrap, TcpListener) -> N) -> (Bootstrap, Vec<N>) {
    let ports: Vec<_> = (0..3).map(|_| TcpListener::bind("127.0.0.1:0").unwrap()).collect();
    let addresses = ports.iter().map(|port| port.local_addr().unwrap().to_string());
    let bootstrap = bootstrap(1, addresses);
    let members = bootstrap.members.iter().zip(ports);
    let nodes = members.map(|(member, port)| start(member, &bootstrap, port)).collect();
    (bootstrap, nodes)
}

/// Node with a runtime of its own, whose connections end with it like those of a process. Dropping it stops the node.
pub(crate) struct Process {
    running: oneshot::Sender<()>,
    thread: JoinHandle<()>,
}

impl Process {
    pub(crate) fn start(options: NodeOptions, disk: Arc<dyn Disk>, transport: Transport, port: TcpListener) -> Self {
        let drive = drive_by_thread(Scheduling::Ordinary, Box::new(|error| panic!("{error}")));
        let (running, stopped) = oneshot::channel::<()>();
        let stop = async {
            let _ = stopped.await;
        };
        let process = async {
            port.set_nonblocking(true).unwrap();
            let port = tokio::net::TcpListener::from_std(port).unwrap();
            let clock = Arc::new(ManualClock::new());
            let node = LogNode::start(options, disk, clock, transport, drive).await;
            node.unwrap().serve(port, || {}, stop).await.unwrap();
        };
        let runtime = Builder::new_current_thread().enable_all().build().unwrap();
        Self {
            running,
            thread: std::thread::spawn(move || runtime.block_on(process)),
        }
    }

    /// Stops the node. The returned thread ends when the node has stopped.
    pub(crate) fn stop(self) -> JoinHandle<()> {
        drop(self.running);
        self.thread
    }
}

/// Creates a client that is configured with these members.
pub(crate) fn client<'a>(
    members: impl IntoIterator<Item = &'a Member>,
    transport: Transport,
    options: ClientOptions,
) -> QuorumLog {
    let address = |member: &Member| NodeAddress {
        id: member.node,
        address: member.address.clone(),
    };
    let nodes = members.into_iter().map(address).collect();
    QuorumLog::new(transport, nodes, options, &Handle::current()).unwrap()
}
