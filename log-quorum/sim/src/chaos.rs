//! Fault injection: breaks machines, disks and the network at random times, and repairs them.
//! Guarantees that everything is repaired at the end. Leaves to the oracle: the rules that must hold.

use std::collections::BTreeMap;
use std::time::Duration;

use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use serde::{Deserialize, Serialize};

use crate::host::Host;
use crate::operator::{Change, VoterChanges};
use crate::plan::World;

/// Interval between two faults.
const INTERVAL_MIN: Duration = Duration::from_millis(100);
const INTERVAL_MAX: Duration = Duration::from_millis(1_500);
/// Duration of a fault.
const DURATION_MIN: Duration = Duration::from_millis(50);
const DURATION_MAX: Duration = Duration::from_millis(3_000);

/// Number of times that a flapping link goes down, and the limits for each period down and up. They include periods
/// shorter and longer than an election.
const FLAPS: usize = 6;
const FLAP_MIN: Duration = Duration::from_millis(20);
const FLAP_MAX: Duration = Duration::from_millis(400);

/// Maximum number of disk changes before a process dies in [`Fault::DieWriting`]: about as many as for a few segments.
const CHANGES_MAX: u64 = 600;

const CUT_OFF_EXTRA: Duration = Duration::from_secs(2);

/// Earliest time for the loss of a disk. Before that, the quorum may not exist yet, and a lagging voter might lack the streams themselves.
const DISK_LOSS_FROM: Duration = Duration::from_secs(1);

/// Time for which one voter lags before another one loses its disk. If the lagging voter was the leader, this is enough
/// for an election and further writes.
const LAG: Duration = Duration::from_millis(1_500);

/// Time without writes before a voter loses the last entry that it acknowledged. Longer than a write takes.
const QUIET_PERIOD: Duration = Duration::from_millis(50);

/// Absence of the leader, which has the only other copy of the lost data. Enough time for the other two voters to elect
/// a leader and accept writes.
const LEADER_ABSENCE: Duration = Duration::from_secs(3);

/// Maximum number of successful reads before one fails: about as many as a recovery needs.
const READS_MAX: u64 = 50;

/// Number of initial voters. Other nodes join or replace them later.
const VOTERS: usize = 3;

/// Injects faults and repairs them.
pub struct Chaos {
    rng: SmallRng,
    kinds: Vec<Fault>,
    /// Factor for the time between two faults.
    slowness: u32,
    next: Duration,
    active: Vec<ActiveFault>,
    /// Number of injected faults by kind.
    pub counts: BTreeMap<Fault, u64>,
    voter_changes: VoterChanges,
}

/// Kind of fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Fault {
    /// Kills a process. Its writes stay in the page cache.
    Kill,
    /// Cuts the power of a machine.
    PowerCut,
    /// Cuts the power of all machines at the same time.
    QuorumPowerCut,
    /// Cuts the link between two machines. Both can still reach the third one.
    Partition,
    /// Cuts the link between two machines repeatedly.
    Flap,
    /// Drops all messages from one machine to another, but not in the other direction.
    OneWay,
    /// Cuts all links of a machine, also those to clients.
    Isolate,
    /// Cuts the links of a machine to all other nodes, but not to clients. An old leader could still answer them.
    CutOff,
    /// Freezes a machine as seen from outside: its disk writes nothing, and messages from and to it are delivered late
    /// and all at once. Its timers keep running, unlike those of a stopped process.
    Stall,
    /// Makes one of the next reads of a disk fail.
    FailRead,
    /// Makes one of the next changes of a disk fail: a write, a sync or a rename.
    FailWrite,
    /// Makes the next sync of a disk fail.
    FailSync,
    /// Ends a process after a random number of disk changes, in whatever operation that is.
    DieWriting,
    /// Fills a disk.
    FillDisk,
    /// Destroys the disk of a voter at the worst moment, once per run: only this voter and the leader have the last
    /// acknowledged records, and the leader is absent when the third voter returns. If the voter voted again with its
    /// new disk, it would elect the third one, and the records would be lost.
    LoseDisk,
    /// Variant of [`Fault::LoseDisk`] in which only one bit of the journal is damaged. If no bit can be found whose damage is
    /// detectable, the whole disk is lost, which counts as [`Fault::LoseDisk`].
    FlipBit,
    /// Variant of [`Fault::FlipBit`] in which the bit is in the last entry that the voter acknowledged. Recovery can't
    /// distinguish this from a torn write, so the voter must not vote before it has the entry again.
    DamageEnd,
    /// Adds two voters and then removes two of the five, once per run.
    ChangeVoters,
}

/// Fault that is not repaired yet.
struct ActiveFault {
    until: Duration,
    action: Action,
}

enum Action {
    Restart(usize),
    Relink {
        from: String,
        to: String,
    },
    /// Cuts the link between two machines again.
    Cut {
        one: usize,
        two: usize,
        until: Duration,
    },
    Resume {
        stalled: usize,
        others: Vec<String>,
    },
    FreeSpace(usize),
    /// Cuts the links of all clients until `until`, so that everything written before is acknowledged.
    Quiet {
        callers: Vec<String>,
        until: Duration,
    },
    /// Destroys or damages the disk now.
    LoseDisk {
        lost: usize,
        stopped: usize,
        fault: Fault,
    },
}

impl Chaos {
    /// Creates an injector for the faults of a world.
    pub(crate) fn new(rng: SmallRng, world: World, voter_changes: VoterChanges) -> Self {
        Self {
            rng,
            kinds: world.faults(),
            slowness: world.slowness(),
            next: Duration::from_millis(500) * world.slowness(),
            active: Vec::new(),
            counts: BTreeMap::new(),
            voter_changes,
        }
    }

    /// Injects and repairs whatever is due.
    pub fn step(&mut self, sim: &mut turmoil::Sim<'_>, hosts: &[Host], callers: &[String]) {
        let now = sim.elapsed();
        self.restart_failed(sim, hosts, now);
        self.repair(sim, hosts, |active| active.until <= now);
        if now >= self.next {
            self.next = now + self.rng.random_range(INTERVAL_MIN..INTERVAL_MAX) * self.slowness;
            let kind = self.kinds.choose(&mut self.rng).copied();
            if let Some(kind) = kind {
                self.inject(kind, sim, hosts, callers, now);
            }
        }
    }

    /// Repairs everything. Must be called repeatedly until the run ends, because a process whose disk failed just
    /// before may end a little later.
    pub fn end(&mut self, sim: &mut turmoil::Sim<'_>, hosts: &[Host]) {
        // Disks first: otherwise a restarted process would fail again immediately.
        for host in hosts {
            host.disk().fail_syncs(0);
            host.disk().fail_read_after(u64::MAX);
            host.disk().fail_change_after(u64::MAX);
            host.disk().die_after(u64::MAX);
        }
        self.repair_all(sim, hosts);
        for (index, host) in hosts.iter().enumerate() {
            if host.has_failed() || !sim.is_host_running(host.name.as_str()) {
                self.restart(sim, hosts, index);
            }
        }
    }

    fn inject(&mut self, kind: Fault, sim: &mut turmoil::Sim<'_>, hosts: &[Host], callers: &[String], now: Duration) {
        let victim = self.rng.random_range(0..hosts.len());
        let other = (victim + self.rng.random_range(1..hosts.len())) % hosts.len();
        let until = now + self.rng.random_range(DURATION_MIN..DURATION_MAX);
        let is_up = sim.is_host_running(hosts[victim].name.as_str());
        if !is_up && matches!(kind, Fault::Kill | Fault::PowerCut) {
            return;
        }
        let is_loss = matches!(kind, Fault::LoseDisk | Fault::FlipBit | Fault::DamageEnd);
        if now < DISK_LOSS_FROM && is_loss {
            return;
        }
        tracing::info!(?kind, victim = hosts[victim].name, at = ?now, "fault injected");
        // Loss of data is counted when it happens.
        if !is_loss {
            self.count(kind);
        }
        match kind {
            Fault::Kill => self.stop(sim, hosts, victim, until, false),
            Fault::PowerCut => self.stop(sim, hosts, victim, until, true),
            Fault::QuorumPowerCut => {
                (0..hosts.len()).for_each(|index| self.stop(sim, hosts, index, until, true));
            }
            Fault::Partition => self.partition(sim, hosts, &hosts[victim].name, &hosts[other].name, until),
            Fault::Flap => {
                let (one, two, mut at) = (victim, other, now);
                for _ in 0..FLAPS {
                    let until = at + self.rng.random_range(FLAP_MIN..FLAP_MAX);
                    let action = Action::Cut { one, two, until };
                    self.active.push(ActiveFault { until: at, action });
                    at = until + self.rng.random_range(FLAP_MIN..FLAP_MAX);
                }
            }
            Fault::OneWay => self.cut(sim, hosts, &hosts[victim].name, &hosts[other].name, until),
            Fault::Isolate => {
                for other in all_but(&hosts[victim], hosts, callers) {
                    self.partition(sim, hosts, other, &hosts[victim].name, until);
                }
            }
            Fault::CutOff => {
                // Long enough for the others to elect a leader, and for clients to find it.
                for other in all_but(&hosts[victim], hosts, &[]) {
                    self.partition(sim, hosts, other, &hosts[victim].name, until + CUT_OFF_EXTRA);
                }
            }
            Fault::Stall => {
                let others: Vec<_> = all_but(&hosts[victim], hosts, callers).cloned().collect();
                let action = Action::Resume {
                    stalled: victim,
                    others: others.clone(),
                };
                self.active.push(ActiveFault { until, action });
                self.relink_all(sim, hosts, victim, &others);
            }
            Fault::FailRead => {
                // A running node reads little, so the very next read often has to fail. During recovery any read may fail.
                let is_next = self.rng.random();
                let reads = if is_next {
                    0
                } else {
                    self.rng.random_range(0..READS_MAX)
                };
                hosts[victim].disk().fail_read_after(reads);
            }
            Fault::FailWrite => {
                let changes = self.rng.random_range(0..CHANGES_MAX);
                hosts[victim].disk().fail_change_after(changes);
            }
            Fault::FailSync => {
                hosts[victim].disk().fail_syncs(1);
            }
            Fault::DieWriting => {
                // Usually during a write to the journal, sometimes while a group snapshot is written, renamed or installed.
                let changes = self.rng.random_range(1..CHANGES_MAX);
                hosts[victim].disk().die_after(changes);
            }
            Fault::FillDisk => {
                hosts[victim].disk().capacity_bytes(Some(0));
                let action = Action::FreeSpace(victim);
                self.active.push(ActiveFault { until, action });
            }
            Fault::LoseDisk | Fault::FlipBit | Fault::DamageEnd => {
                // Only once, because there is only one replacement node.
                self.kinds.retain(|other| *other != kind);
                self.prepare_loss(sim, hosts, victim % VOTERS, kind, now);
                if kind == Fault::DamageEnd {
                    let (callers, until) = (callers.to_vec(), now + LAG);
                    let action = Action::Quiet { callers, until };
                    let until = until - QUIET_PERIOD;
                    self.active.push(ActiveFault { until, action });
                }
            }
            Fault::ChangeVoters => {
                // Only once, because a node can join only once.
                self.kinds.retain(|other| *other != kind);
                let join = Change {
                    add: hosts[VOTERS..].iter().map(|host| host.node).collect(),
                    remove: Vec::new(),
                };
                let go = Change {
                    add: Vec::new(),
                    remove: vec![hosts[victim].node, hosts[other].node],
                };
                self.voter_changes.set(vec![join, go]);
            }
        }
    }

    /// Makes one voter lag until `lost` loses its disk or a part of it. Only `lost` and the leader have the records
    /// acknowledged in between.
    fn prepare_loss(&mut self, sim: &mut turmoil::Sim<'_>, hosts: &[Host], lost: usize, fault: Fault, now: Duration) {
        // No other fault may happen until the leader is back: with one more voter missing, no record could be
        // acknowledged and no leader elected.
        self.repair_all(sim, hosts);
        let until = now + LAG;
        self.next = until + LEADER_ABSENCE;
        let lagging = (lost + self.rng.random_range(1..VOTERS)) % VOTERS;
        // A leader that was cut off may return as the leader.
        let is_cut_off = self.rng.random();
        if is_cut_off {
            for other in all_but(&hosts[lagging], hosts, &[]) {
                self.partition(sim, hosts, other, &hosts[lagging].name, until);
            }
        } else {
            self.stop(sim, hosts, lagging, until, false);
        }
        let stopped = VOTERS - lost - lagging;
        let action = Action::LoseDisk { lost, stopped, fault };
        self.active.push(ActiveFault { until, action });
    }

    fn stop(&mut self, sim: &mut turmoil::Sim<'_>, hosts: &[Host], victim: usize, until: Duration, power: bool) {
        let host = &hosts[victim];
        if !sim.is_host_running(host.name.as_str()) {
            return;
        }
        if power {
            host.cut_power(sim, &mut self.rng);
        } else {
            host.kill(sim);
        }
        let action = Action::Restart(victim);
        self.active.push(ActiveFault { until, action });
    }

    fn partition(&mut self, sim: &turmoil::Sim<'_>, hosts: &[Host], one: &str, two: &str, until: Duration) {
        self.cut(sim, hosts, one, two, until);
        self.cut(sim, hosts, two, one, until);
    }

    fn cut(&mut self, sim: &turmoil::Sim<'_>, hosts: &[Host], from: &str, to: &str, until: Duration) {
        let action = Action::Relink {
            from: from.to_owned(),
            to: to.to_owned(),
        };
        self.active.push(ActiveFault { until, action });
        self.relink(sim, hosts, from, to);
    }

    /// Applies the active faults to a machine, which is frozen or not, and to its links to `others`.
    fn relink_all(&self, sim: &turmoil::Sim<'_>, hosts: &[Host], machine: usize, others: &[String]) {
        let name = &hosts[machine].name;
        hosts[machine].stall(self.is_stalled(hosts, name));
        for other in others {
            self.relink(sim, hosts, name, other);
        }
    }

    /// Sets a link to the combined state of all active faults, because turmoil remembers only the last call. Messages
    /// of a frozen machine are held back, those on a cut link are lost.
    fn relink(&self, sim: &turmoil::Sim<'_>, hosts: &[Host], one: &str, two: &str) {
        if [one, two].iter().any(|end| self.is_stalled(hosts, end)) {
            sim.hold(one, two);
        } else {
            sim.release(one, two);
        }
        for (from, to) in [(one, two), (two, one)] {
            if self.is_cut(from, to) {
                sim.partition_oneway(from, to);
            }
        }
    }

    fn is_stalled(&self, hosts: &[Host], machine: &str) -> bool {
        let is_this = |index: &usize| hosts[*index].name == machine;
        let stalls =
            |active: &ActiveFault| matches!(&active.action, Action::Resume { stalled, .. } if is_this(stalled));
        self.active.iter().any(stalls)
    }

    fn is_cut(&self, one: &str, two: &str) -> bool {
        let cuts =
            |active: &ActiveFault| matches!(&active.action, Action::Relink { from, to } if from == one && to == two);
        self.active.iter().any(cuts)
    }

    fn count(&mut self, fault: Fault) {
        *self.counts.entry(fault).or_default() += 1;
    }

    fn repair_all(&mut self, sim: &mut turmoil::Sim<'_>, hosts: &[Host]) {
        // Some actions start another fault, which has to be repaired as well.
        while !self.active.is_empty() {
            self.repair(sim, hosts, |_| true);
        }
    }

    fn repair(&mut self, sim: &mut turmoil::Sim<'_>, hosts: &[Host], due: impl Fn(&ActiveFault) -> bool) {
        let (due, active) = std::mem::take(&mut self.active).into_iter().partition(due);
        self.active = active;
        let due: Vec<ActiveFault> = due;
        for active in due {
            match active.action {
                Action::Restart(index) => self.restart(sim, hosts, index),
                Action::Relink { from, to } => self.relink(sim, hosts, &from, &to),
                Action::Cut { one, two, until } => {
                    self.partition(sim, hosts, &hosts[one].name, &hosts[two].name, until)
                }
                Action::Resume { stalled, others } => self.relink_all(sim, hosts, stalled, &others),
                Action::FreeSpace(index) => hosts[index].disk().capacity_bytes(None),
                Action::Quiet { callers, until } => {
                    for (caller, host) in callers
                        .iter()
                        .flat_map(|caller| hosts.iter().map(move |host| (caller, host)))
                    {
                        self.cut(sim, hosts, caller, &host.name, until);
                    }
                }
                Action::LoseDisk { lost, stopped, fault } => {
                    tracing::info!(lost = hosts[lost].name, stopped = hosts[stopped].name, "a disk is lost");
                    let until = sim.elapsed() + LEADER_ABSENCE;
                    self.stop(sim, hosts, stopped, until, false);
                    if fault == Fault::DamageEnd {
                        if hosts[lost].damage_end(sim) {
                            self.count(fault);
                        }
                    } else {
                        if fault == Fault::FlipBit && hosts[lost].flip_bit(sim, &mut self.rng) {
                            self.count(fault);
                        } else {
                            hosts[lost].lose_disk(sim);
                            self.count(Fault::LoseDisk);
                        }
                        self.voter_changes.set(vec![Change {
                            add: vec![hosts[VOTERS].node],
                            remove: vec![hosts[lost].node],
                        }]);
                    }
                    self.restart(sim, hosts, lost);
                }
            }
        }
    }

    /// Restarts processes that ended because their disk failed, after a random delay.
    fn restart_failed(&mut self, sim: &mut turmoil::Sim<'_>, hosts: &[Host], now: Duration) {
        for (index, host) in hosts.iter().enumerate() {
            if host.has_failed() && sim.is_host_running(host.name.as_str()) {
                let until = now + self.rng.random_range(DURATION_MIN..DURATION_MAX);
                // Without a power loss, the next process finds writes in the page cache that may not be on the disk.
                let power = self.rng.random();
                self.stop(sim, hosts, index, until, power);
            }
        }
    }

    fn restart(&self, sim: &mut turmoil::Sim<'_>, hosts: &[Host], index: usize) {
        tracing::info!(host = hosts[index].name, at = ?sim.elapsed(), "restart");
        hosts[index].restart(sim);
    }
}

/// Names of all machines except `one`.
fn all_but<'a>(one: &'a Host, hosts: &'a [Host], callers: &'a [String]) -> impl Iterator<Item = &'a String> {
    let all = hosts.iter().map(|host| &host.name).chain(callers);
    all.filter(|other| **other != one.name)
}
