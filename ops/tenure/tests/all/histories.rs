//! Linearizability of a shard with replicas during failures: the replies to all clients must be possible with a single
//! copy of the data.
//! The faults are real: `kill -9`, SIGSTOP, partitions between the primary and the log in one or both directions,
//! fences by others, and power losses, full disks and slow syncs of the log. Eight clients and some witnesses overwrite
//! and read registers, swap them, append to lists, and write and read pairs with MULTI. The duration of failovers is
//! printed, but no test depends on it. `TENURE_SEED` repeats the random choices of a run, but not the scheduling of its
//! processes.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::Result;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tenure_devcluster::{LogNodesOptions, Profile};
use tenure_proxies::Links;
use tenure_types::NodeId;

use crate::support::platform::{children, kill, pause};
use crate::support::power_loss_disks::PowerLossDisks;
use crate::support::scenario::{Scenario, run};
use crate::support::shard::Shards;
use crate::support::slow_syncs::SlowSyncs;
use crate::support::small_disk::SmallDisk;
use crate::support::wait::until_true;

/// Maximum number of attempts of a fault whose effect depends on the speed of the machine.
const TRIES: usize = 10;

/// Segment size for small disks, which have space for several, and are soon full.
const SEGMENT_BYTES: u64 = 256 << 10;

/// Delay of each sync. It is long enough for clients to get replies meanwhile, and short enough for elections to succeed.
const SLOW_SYNC: Duration = Duration::from_millis(150);

impl Scenario {
    /// Cuts the power of all log nodes, which lose everything that was not synced. Kills the data nodes, too, because
    /// they would still have it.
    async fn cut_power(&mut self, disks: &mut PowerLossDisks) {
        self.fault("power loss of all log nodes, kill -9 of all data nodes");
        disks.cut_power().await;
        self.shards.kill_everything().await;
        disks.restore_power();
        self.shards.start_everything().await;
        self.say("restarted");
    }

    /// Whether a log node has no space for its next segment.
    fn lacks_space(&self, node: NodeId) -> bool {
        let process = self.shards.log.process(node).unwrap();
        let message = std::fs::read_to_string(process.output()).unwrap();
        message.contains("the disk is full")
    }
}

#[test]
fn the_successor_of_a_killed_primary_has_all_acknowledged_writes() {
    run(async {
        let mut scenario = Scenario::start("killed_primaries").await;
        for _ in 0..3 {
            let node = scenario.owner().await.owner.node;
            scenario.fault(&format!("kill -9 of data-{}", node.get()));
            scenario.shards.data.kill(node).await.unwrap();
            scenario.wait_for_owner_other_than(node).await;
            scenario.wait_for_replies(200).await;
            scenario.shards.data.restart(node).await.unwrap();
            scenario.say("restarted");
            scenario.wait_for_replies(200).await;
            scenario.wait_until_following(node).await;
        }
        scenario.check().await;
    });
}

#[test]
fn a_pause_shorter_than_the_lease_changes_no_epoch() {
    const PAUSES: usize = 3;
    run(async {
        let scenario = Scenario::start("short_pauses").await;
        let mut short = 0;
        for _ in 0..TRIES {
            let before = scenario.owner().await;
            let (node, lease) = (before.owner.node, before.lease.as_duration());
            let started = Instant::now();
            scenario.fault(&format!("SIGSTOP of data-{}", node.get()));
            scenario.shards.data.pause(node).unwrap();
            tokio::time::sleep(lease.mul_f64(0.6)).await;
            scenario.shards.data.resume(node).unwrap();
            scenario.wait_for_replies(1).await;
            let after = scenario.owner().await;
            let silent = started.elapsed();
            // On a busy machine the pause may have been longer, and then another node may own the shard.
            if silent < lease {
                assert_eq!(after.epoch, before.epoch, "silent for {silent:?}");
                short += 1;
            }
            if short == PAUSES {
                return scenario.check().await;
            }
            scenario.wait_for_replies(200).await;
        }
        panic!("of {TRIES} pauses only {short} were short");
    });
}

#[test]
fn a_primary_that_lost_its_shard_during_a_pause_answers_nothing_stale() {
    run(async {
        let scenario = Scenario::start("long_pause").await;
        let node = scenario.owner().await.owner.node;
        let witnesses = scenario.load().witnesses_at(node).await.unwrap();
        scenario.fault(&format!("SIGSTOP of data-{}", node.get()));
        scenario.shards.data.pause(node).unwrap();
        scenario.wait_for_owner_other_than(node).await;
        scenario.wait_for_replies(200).await;
        let asked = witnesses.ask().await;
        scenario.shards.data.resume(node).unwrap();
        scenario.say("SIGCONT");
        scenario.wait_for_witnesses(asked).await;
        scenario.wait_for_replies(200).await;
        scenario.wait_until_following(node).await;
        scenario.check().await;
    });
}

#[test]
fn a_primary_whose_requests_do_not_reach_the_log_is_replaced() {
    run(partition("lost_calls", Links::hold_sent));
}

/// The log may have records whose acknowledgement the primary never receives.
#[test]
fn a_primary_that_gets_no_responses_from_the_log_is_replaced() {
    run(partition("lost_answers", Links::hold_received));
}

/// A lease counts from the sending of a record, however late its verdict arrives.
#[test]
fn a_late_response_of_the_log_does_not_extend_a_lease() {
    run(async {
        let scenario = Scenario::start("late_answers").await;
        let links = &scenario.shards.data_links;
        let owner = scenario.owner().await;
        let node = owner.owner.node;
        scenario.fault(&format!("data-{} gets no responses from the log", node.get()));
        links.hold_received(node).unwrap();
        // Its lease has expired by then, but nobody has fenced it yet.
        tokio::time::sleep(owner.lease.as_duration().mul_f64(1.05)).await;
        links.hold_sent(node).unwrap();
        links.release_received(node).unwrap();
        scenario.say("it gets the old responses, and its requests are lost");
        scenario.load().until_all_are_stuck().await.unwrap();
        for other in scenario.shards.addresses() {
            for _ in 0..2 {
                scenario.load().insist_on(other.0, other.0 != node);
            }
        }
        scenario.wait_for_owner_other_than(node).await;
        scenario.wait_for_replies(200).await;
        links.heal(node).unwrap();
        scenario.say("healed");
        scenario.wait_for_replies(100).await;
        scenario.wait_until_following(node).await;
        scenario.check().await;
    });
}

#[test]
fn a_primary_that_is_cut_off_from_the_log_is_replaced() {
    run(partition("cut_off", Links::isolate));
}

async fn partition(name: &'static str, cut: fn(&Links, NodeId) -> Result<()>) {
    let scenario = Scenario::start(name).await;
    let links = &scenario.shards.data_links;
    let node = scenario.owner().await.owner.node;
    let during = scenario.load().witnesses_at(node).await.unwrap();
    let after = scenario.load().witnesses_at(node).await.unwrap();
    scenario.fault(&format!("{name}: data-{}", node.get()));
    cut(links, node).unwrap();
    scenario.wait_for_owner_other_than(node).await;
    scenario.wait_for_replies(200).await;
    scenario.wait_for_witnesses(during.ask().await).await;
    scenario.wait_for_replies(200).await;
    let asked = after.ask().await;
    links.heal(node).unwrap();
    scenario.say("healed");
    scenario.wait_for_witnesses(asked).await;
    scenario.wait_for_replies(200).await;
    scenario.wait_until_following(node).await;
    scenario.check().await;
}

/// A replica waits by itself until no lease can be valid. A control plane does not: it may fence an owner that still
/// answers reads and has not learned of the fence.
#[test]
fn a_new_owner_waits_until_the_lease_of_the_previous_one_has_expired() {
    run(async {
        let scenario = Scenario::start("fenced_alive").await;
        let links = &scenario.shards.data_links;
        for _ in 0..TRIES {
            let before = scenario.owner().await;
            let node = before.owner.node;
            let next = scenario.another(node);
            let cut = Instant::now();
            scenario.fault(&format!("data-{} is cut off from the log", node.get()));
            links.isolate(node).unwrap();
            scenario.load().until_all_are_stuck().await.unwrap();
            scenario.say("all clients wait");
            for _ in 0..2 {
                scenario.load().insist_on(node, false);
                scenario.load().insist_on(next, true);
            }
            let is_granted = scenario.fence_for(next).await;
            let is_early = cut.elapsed() < before.lease.as_duration().mul_f64(0.75);
            scenario.wait_for_replies(200).await;
            links.heal(node).unwrap();
            scenario.say("healed");
            scenario.wait_for_replies(200).await;
            scenario.wait_until_following(node).await;
            // On a busy machine the lease may have expired.
            if is_granted && is_early {
                return scenario.check().await;
            }
        }
        panic!("no lease was valid when its owner was fenced, {TRIES} times");
    });
}

#[test]
fn writes_continue_with_the_same_epoch_while_the_log_leader_is_cut_off() {
    run(async {
        let scenario = Scenario::start("isolated_log_leader").await;
        for _ in 0..TRIES {
            let before = scenario.owner().await;
            let leader = scenario.shards.log_leader().await;
            scenario.fault(&format!("log-{} is cut off from its peers", leader.get()));
            scenario.shards.log_links.isolate(leader).unwrap();
            let gap = scenario.wait_for_replies(300).await;
            let after = scenario.owner().await;
            scenario.shards.log_links.heal(leader).unwrap();
            scenario.say("healed");
            scenario.wait_for_replies(300).await;
            // On a busy machine the lease may have expired.
            if gap.is_some_and(|gap| gap < before.lease.as_duration()) {
                assert_eq!(after.epoch, before.epoch);
                return scenario.check().await;
            }
        }
        panic!("the log was without a leader for as long as a lease, {TRIES} times");
    });
}

#[test]
fn a_primary_and_the_log_leader_are_replaced_if_both_are_killed_at_once() {
    run(async {
        let mut scenario = Scenario::start("killed_both").await;
        let node = scenario.owner().await.owner.node;
        let leader = scenario.shards.log_leader().await;
        scenario.fault(&format!("kill -9 of data-{} and log-{}", node.get(), leader.get()));
        let (data, log) = (scenario.shards.data.kill(node), scenario.shards.log.kill(leader));
        tokio::try_join!(data, log).unwrap();
        scenario.wait_for_owner_other_than(node).await;
        scenario.wait_for_replies(200).await;
        scenario.shards.log.restart(leader).await.unwrap();
        scenario.shards.data.restart(node).await.unwrap();
        scenario.say("restarted");
        scenario.wait_for_replies(200).await;
        scenario.wait_until_following(node).await;
        scenario.check().await;
    });
}

#[test]
fn after_power_losses_of_the_whole_log_clients_read_all_acknowledged_writes() {
    let Some(mut disks) = PowerLossDisks::mount(3) else {
        return;
    };
    run(async {
        let adjust_log = |options: &mut LogNodesOptions| {
            options.segment_bytes = Some(SEGMENT_BYTES);
            disks.link_at((1..=3).map(|node| options.folder.join(format!("log-{node}/data"))));
        };
        let mut scenario = Scenario::start_on("power_cuts", Profile::default(), adjust_log).await;
        for _ in 0..3 {
            scenario.cut_power(&mut disks).await;
            scenario.wait_for_replies(200).await;
        }
        scenario.check().await;
    });
}

/// A write that is acknowledged before its sync has ended would be lost with the power.
#[test]
fn after_a_power_loss_during_slow_syncs_clients_read_all_acknowledged_writes() {
    let Some(mut disks) = PowerLossDisks::mount(3) else {
        return;
    };
    let syncs = SlowSyncs::compile();
    run(async {
        let adjust_log = |options: &mut LogNodesOptions| {
            // Segments that are created before the disks are slow.
            options.segment_bytes = Some(1 << 20);
            options.environment = syncs.environment();
            disks.link_at((1..=3).map(|node| options.folder.join(format!("log-{node}/data"))));
        };
        let mut scenario = Scenario::start_on("slow_syncs", Profile::Conservative, adjust_log).await;
        let nodes = scenario.shards.log.nodes().into_iter();
        let processes: Vec<_> = nodes
            .map(|node| scenario.shards.log.process(node).unwrap().id())
            .collect();
        scenario.fault(&format!("each sync of all log nodes takes {SLOW_SYNC:?} longer"));
        processes
            .iter()
            .for_each(|process| syncs.slow_down(*process, SLOW_SYNC));
        scenario.wait_for_replies(50).await;
        let slow: usize = processes.iter().map(|process| syncs.counted(*process)).sum();
        assert!(slow > 0, "no sync was slow");
        scenario.cut_power(&mut disks).await;
        scenario.wait_for_replies(200).await;
        scenario.check().await;
    });
}

/// If the log acknowledged a write without space for it, the write would be in memory only, and lost with the processes.
#[test]
fn while_the_disks_of_the_log_are_full_no_lost_write_is_acknowledged() {
    const NODES: [NodeId; 3] = [NodeId::new(1), NodeId::new(2), NodeId::new(3)];
    let disks = NODES.map(|node| Some((node, SmallDisk::mount(24 << 20)?)));
    let Some(disks) = disks.into_iter().collect::<Option<BTreeMap<_, _>>>() else {
        return;
    };
    run(async {
        let adjust_log = |options: &mut LogNodesOptions| {
            options.segment_bytes = Some(SEGMENT_BYTES);
            for (node, disk) in &disks {
                disk.link_at(&options.folder.join(format!("log-{}/data", node.get())));
            }
        };
        let mut scenario = Scenario::start_on("full_disks", Profile::default(), adjust_log).await;
        let full = scenario.shards.log_leader().await;
        scenario.fault(&format!("the disk of log-{} is full", full.get()));
        disks[&full].fill();
        while !scenario.lacks_space(full) {
            scenario.wait_for_replies(100).await;
        }
        scenario.wait_for_replies(200).await;

        scenario.fault("the disks of all log nodes are full");
        let others = NODES.iter().filter(|node| **node != full);
        others.for_each(|node| disks[node].fill());
        // Two of three, so that no write can reach a majority.
        until_true("two disks are full", async || {
            NODES.iter().filter(|node| scenario.lacks_space(**node)).count() >= 2
        })
        .await;
        scenario.shards.kill_everything().await;
        disks.values().for_each(SmallDisk::free_space);
        scenario.shards.start_everything().await;
        scenario.say("restarted, and there is space");
        scenario.wait_for_replies(200).await;
        scenario.check().await;
    });
}

#[test]
fn replies_are_linearizable_during_random_faults() {
    const DURATION: Duration = Duration::from_secs(15);
    run(async {
        let mut scenario = Scenario::start("anything").await;
        let random = &mut StdRng::seed_from_u64(scenario.seed);
        let started = Instant::now();
        while started.elapsed() < DURATION {
            let fault = Fault::ALL[random.random_range(0..Fault::ALL.len())];
            let node = scenario.owner().await.owner.node;
            let leader = scenario.shards.log_leader().await;
            // Some end before anybody notices, others long after another node has taken the shard.
            let duration = Duration::from_millis(random.random_range(50..3500));
            scenario.fault(&format!(
                "{fault:?} for {duration:?} of data-{}, log-{}",
                node.get(),
                leader.get()
            ));
            fault.begin(&mut scenario, node, leader).await;
            if random.random_bool(0.3) {
                tokio::time::sleep(duration.mul_f64(random.random_range(0.0..0.5))).await;
                scenario.fence_for(scenario.another(node)).await;
            }
            tokio::time::sleep(duration).await;
            fault.end(&mut scenario, node, leader).await;
            scenario.say("repaired");
            scenario.wait_for_replies(100).await;
        }
        scenario.check().await;
    });
}

/// Fault in a random run.
#[derive(Debug, Clone, Copy)]
enum Fault {
    PrimaryKilled,
    PrimaryPaused,
    TenantKilled,
    TenantPaused,
    /// Only the node is frozen, and the process of its tenant runs on.
    NodePaused,
    CallsLost,
    AnswersLost,
    PrimaryCutOff,
    LogLeaderKilled,
    LogLeaderCutOff,
    BothKilled,
}

impl Fault {
    const ALL: [Self; 11] = [
        Self::PrimaryKilled,
        Self::PrimaryPaused,
        Self::TenantKilled,
        Self::TenantPaused,
        Self::NodePaused,
        Self::CallsLost,
        Self::AnswersLost,
        Self::PrimaryCutOff,
        Self::LogLeaderKilled,
        Self::LogLeaderCutOff,
        Self::BothKilled,
    ];

    async fn begin(self, scenario: &mut Scenario, primary: NodeId, leader: NodeId) {
        let Shards {
            data,
            log,
            data_links,
            log_links,
            ..
        } = &scenario.shards;
        let node = data.process(primary).unwrap().id();
        match self {
            Self::TenantKilled => children(node, "tenure-tenant").into_iter().for_each(kill),
            Self::TenantPaused => children(node, "tenure-tenant").into_iter().for_each(pause),
            Self::NodePaused => pause(node),
            Self::PrimaryKilled => _ = data.kill(primary).await.unwrap(),
            Self::PrimaryPaused => data.pause(primary).unwrap(),
            Self::CallsLost => data_links.hold_sent(primary).unwrap(),
            Self::AnswersLost => data_links.hold_received(primary).unwrap(),
            Self::PrimaryCutOff => data_links.isolate(primary).unwrap(),
            Self::LogLeaderKilled => _ = log.kill(leader).await.unwrap(),
            Self::LogLeaderCutOff => log_links.isolate(leader).unwrap(),
            Self::BothKilled => _ = tokio::try_join!(data.kill(primary), log.kill(leader)).unwrap(),
        }
    }

    async fn end(self, scenario: &mut Scenario, primary: NodeId, leader: NodeId) {
        let Shards {
            data,
            log,
            data_links,
            log_links,
            ..
        } = &mut scenario.shards;
        match self {
            Self::PrimaryKilled => data.restart(primary).await.unwrap(),
            // The node starts it again.
            Self::TenantKilled => {}
            Self::PrimaryPaused | Self::TenantPaused | Self::NodePaused => data.resume(primary).unwrap(),
            Self::CallsLost | Self::AnswersLost | Self::PrimaryCutOff => data_links.heal(primary).unwrap(),
            Self::LogLeaderKilled => log.restart(leader).await.unwrap(),
            Self::LogLeaderCutOff => log_links.heal(leader).unwrap(),
            Self::BothKilled => {
                log.restart(leader).await.unwrap();
                data.restart(primary).await.unwrap();
            }
        }
    }
}
