//! Shard with replicas under load, while faults are caused and repaired. The processes are real, and the operations of
//! all clients are checked at the end. The times of all events are printed.

use std::future::Future;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use tenure_devcluster::{LogNodesOptions, Profile};
use tenure_evidence::clients::{Asked, Endpoint, Load};
use tenure_histories::Judge;
use tenure_log::{Fence, Log, Ownership};
use tenure_log_node::QuorumLog;
use tenure_types::{NodeId, Owner};

use super::quorum::owner::retry_until_known;
use super::save_outputs;
use super::shard::{POLL_INTERVAL, Shards};
use super::wait::{TIMEOUT, until};

/// Key that is not part of any history.
const MARKER: &str = "marker";
/// Timeout of the search for a linearization of one key.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(20);

/// Runs a test. Clients run on this thread and proxies on others, so that busy clients do not delay the log nodes.
pub(crate) fn run(scenario: impl Future<Output = ()>) {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .unwrap();
    runtime.block_on(tokio::task::LocalSet::new().run_until(scenario));
}

/// Running scenario.
pub(crate) struct Scenario {
    name: &'static str,
    pub(crate) seed: u64,
    started: Instant,
    pub(crate) shards: Shards,
    log: QuorumLog,
    /// `None` after the end of the load.
    load: Option<Load>,
}

impl Scenario {
    /// Starts a shard on three data nodes, and the load.
    pub(crate) async fn start(name: &'static str) -> Self {
        Self::start_on(name, Profile::default(), |_| {}).await
    }

    /// Starts a scenario with a profile for all timers, and with adjusted log nodes.
    pub(crate) async fn start_on(
        name: &'static str,
        profile: Profile,
        adjust_log: impl FnOnce(&mut LogNodesOptions),
    ) -> Self {
        let seed = match std::env::var("TENURE_SEED") {
            Ok(seed) => seed.parse().expect("TENURE_SEED is a number"),
            Err(_) => rand::random(),
        };
        println!("{name}: TENURE_SEED={seed}");
        let _ = std::fs::remove_dir_all(folder_of(name));
        let shards = Shards::start_adjusted(1, 3, 2, |options| {
            (options.log.profile, options.data.profile) = (profile, profile);
            (options.log_links, options.data_links) = (true, true);
            adjust_log(&mut options.log);
        })
        .await;
        let started = Instant::now();
        let scenario = Self {
            name,
            seed,
            started,
            log: shards.log_client(),
            load: Some(Load::start(endpoints(&shards), started, seed)),
            shards,
        };
        scenario.wait_for_replies(200).await;
        scenario
    }

    /// Prints an event with its time.
    pub(crate) fn say(&self, what: &str) {
        println!("{:8.3} s  {what}", self.started.elapsed().as_secs_f64());
    }

    /// Prints a fault, and starts to measure the time without acknowledged writes.
    pub(crate) fn fault(&self, what: &str) {
        self.say(what);
        self.load().note_fault();
    }

    /// Waits until this many more operations have a reply. The first time after a fault, returns the time without acknowledged writes.
    pub(crate) async fn wait_for_replies(&self, more: u64) -> Option<Duration> {
        self.load().answers(more).await.unwrap();
        let gap = self.load().gap();
        if let Some(gap) = gap {
            self.say(&format!("the first write was acknowledged {gap:.3?} after the fault"));
        }
        gap
    }

    /// Returns the owner of the shard.
    pub(crate) async fn owner(&self) -> Ownership {
        self.shards.ownership(&self.log).await
    }

    /// Returns another node that hosts the shard.
    pub(crate) fn another(&self, node: NodeId) -> NodeId {
        let nodes = self.shards.addresses().into_iter().map(|(node, _)| node);
        nodes
            .into_iter()
            .find(|other| *other != node)
            .expect("more than one node")
    }

    /// Waits until another node owns the shard.
    pub(crate) async fn wait_for_owner_other_than(&self, node: NodeId) {
        let owner = until("another node owns the shard", async || {
            let owner = self.owner().await;
            (owner.owner.node != node).then_some(owner)
        })
        .await;
        let name = self.shards.data.name(owner.owner.node);
        self.say(&format!("{name} owns epoch {}", owner.epoch));
    }

    /// Fences the shard for a node, as a control plane does, whether or not the previous owner is alive. Returns
    /// whether the node is the owner now; another one may have been faster.
    pub(crate) async fn fence_for(&self, node: NodeId) -> bool {
        let before = self.owner().await;
        let fence = Fence::by_control_plane(
            self.shards.stream(),
            before.epoch,
            Owner::new(node, self.shards.incarnation_of(node)),
            before.lease,
        );
        let granted = retry_until_known(|| self.log.fence(fence)).await;
        let is_granted = granted.is_ok();
        let name = self.shards.data.name(node);
        self.say(&format!(
            "fenced for {name}{}",
            if is_granted { "" } else { ", too late" }
        ));
        is_granted
    }

    /// Waits until a node, which may be a replica, has a new write.
    pub(crate) async fn wait_until_following(&self, node: NodeId) {
        let marker = format!("{:?}", self.started.elapsed());
        let followed = async {
            self.load().write(MARKER, &marker).await;
            while self.shards.read_at(node, MARKER).await.as_ref() != Some(&marker) {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        tokio::time::timeout(TIMEOUT, followed).await.expect("the node follows");
        self.say(&format!("{} follows", self.shards.data.name(node)));
    }

    /// Waits for the replies to witnesses, which are checked at the end, and prints their number.
    pub(crate) async fn wait_for_witnesses(&self, asked: Asked) {
        let of = asked.count();
        let answered = asked.answered().await;
        self.say(&format!("{answered} of {of} witnesses got a reply"));
    }

    /// Ends the load, and checks all its operations.
    pub(crate) async fn check(mut self) {
        self.say("the load ends");
        let histories = self.load.take().expect("a load").stop().await.unwrap();
        let judge = Judge {
            within: SEARCH_TIMEOUT,
            folder: folder_of(self.name),
            seed: self.seed,
        };
        let findings = histories.judge(&judge);
        self.say("checked");
        for (kind, judged) in &findings.judged {
            println!(
                "  {kind}: {} keys, {} operations, {} of them unknown",
                judged.keys, judged.operations, judged.unknown
            );
        }
        let wrong = findings.objections();
        assert!(wrong.is_empty(), "{}: {}", self.name, wrong.join("\n"));
    }

    /// Returns the clients.
    pub(crate) fn load(&self) -> &Load {
        self.load.as_ref().expect("the scenario is not over")
    }
}

impl Drop for Scenario {
    /// Saves the output of the processes if the test has failed. Otherwise it is removed with their folder.
    fn drop(&mut self) {
        if std::thread::panicking() {
            println!("seed {}", self.seed);
            save_outputs(self.shards.folder(), &folder_of(self.name));
        }
    }
}

/// Returns the nodes of the shard, starting with its first primary.
fn endpoints(shards: &Shards) -> Vec<Endpoint> {
    let addresses = shards.addresses().into_iter();
    let endpoint = |(node, address)| Endpoint {
        node,
        address,
        client: shards.client_of(address),
    };
    addresses.map(endpoint).collect()
}

fn folder_of(name: &str) -> PathBuf {
    Path::new(env!("CARGO_TARGET_TMPDIR")).join("histories").join(name)
}
