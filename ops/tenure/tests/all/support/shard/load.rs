//! Writers with the cluster client of redis-rs. Each sets new keys with the library's retries, and appends without them, in turn.
//! They run only while the test waits for them, or in `run_while`.

use std::cell::Cell;
use std::rc::Rc;

use redis::cluster_async::ClusterConnection;
use redis::{AsyncCommands, Cmd, cmd};
use tenure_probe::{Ledger, Mode, Moment, Writer};
use tokio::task::{JoinSet, LocalSet};

use super::{POLL_INTERVAL, Shards};
use crate::support::wait::until_true;

const WRITERS: usize = 4;

/// Running writers.
#[derive(Default)]
pub(crate) struct Load {
    pub(crate) ledger: Ledger,
    stop: Rc<Cell<bool>>,
    writers: JoinSet<()>,
    tasks: LocalSet,
}

impl Load {
    pub(crate) async fn start(shards: &Shards) -> Self {
        let mut load = Self::default();
        for number in 0..WRITERS {
            let writer = |mode| load.ledger.writer(&format!("{mode:?} {number}"), mode);
            let clients = [
                (writer(Mode::Set), shards.client().await),
                (writer(Mode::Append), shards.client_without_retries().await),
            ];
            (load.writers).spawn_local_on(write(clients, Rc::clone(&load.stop)), &load.tasks);
        }
        load
    }

    /// Runs the load until another future has ended.
    pub(crate) async fn run_while<T>(&self, other: impl Future<Output = T>) -> T {
        self.tasks.run_until(other).await
    }

    /// Runs the load until this many more writes are acknowledged.
    pub(crate) async fn wait_for_writes(&self, more: usize) {
        let enough = self.ledger.acknowledged() + more;
        let writing = until_true("writes continue", async || self.ledger.acknowledged() >= enough);
        self.run_while(writing).await;
    }

    /// Stops the writers, and checks the data of the shards against the outcomes of their writes.
    pub(crate) async fn check(self, shards: &Shards) {
        let (ledger, mut client) = (self.stop().await, shards.client().await);
        assert_eq!(ledger.check(async |key| Ok(client.get(key).await?)).await.unwrap(), []);
    }

    /// Stops the writers, and waits until the replica of the first shard passes the check.
    pub(crate) async fn check_on_replica(self, shards: &Shards) {
        let (ledger, mut replica) = (self.stop().await, shards.connection_to(1).await);
        cmd("READONLY").exec_async(&mut replica).await.unwrap();
        until_true("the replica catches up", async || {
            let findings = ledger.check(async |key| Ok(replica.get(key).await?)).await;
            findings.unwrap().is_empty()
        })
        .await;
    }

    async fn stop(self) -> Ledger {
        self.stop.set(true);
        self.tasks.run_until(self.writers.join_all()).await;
        println!("{} writes were acknowledged", self.ledger.acknowledged());
        self.ledger
    }
}

async fn write(mut clients: [(Writer, ClusterConnection); 2], stop: Rc<Cell<bool>>) {
    while !stop.get() {
        for (writer, client) in &mut clients {
            let write = writer.begin(Moment::now());
            match Cmd::new().arg(&write.request).exec_async(client).await {
                Ok(()) => write.acknowledge(Moment::now()),
                Err(_) => tokio::time::sleep(POLL_INTERVAL).await,
            }
        }
    }
}
