//! Oracle: the rules that must hold for a log despite all faults. Writers and readers report what they received, and the oracle checks it.
//! Each violation contains the number of its rule in `README.md`, the expectation, and what was found. Never accesses
//! the network or the nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tenure_log::{Chain, Record, TrimRefused};
use tenure_types::{Epoch, Incarnation, Lsn, Owner, StreamId};

/// Observations of one stream. Clones share the same state.
#[derive(Clone)]
pub struct Oracle {
    stream: StreamId,
    observed: Arc<Mutex<Observations>>,
}

#[derive(Default)]
struct Observations {
    acknowledged: BTreeMap<Lsn, Record>,
    read: BTreeMap<Lsn, Record>,
    owners: BTreeMap<Epoch, Owner>,
    leases: BTreeMap<Epoch, Lease>,
    fenced: Vec<FencedOwner>,
    /// Highest position up to which an owner has requested a trim.
    trimming: Option<Lsn>,
    renewals: usize,
    violations: Vec<String>,
    /// Whether one of the violations is the loss of an acknowledged record.
    has_lost: bool,
    /// Hash of all events in order. Must be equal for two runs of the same seed.
    trace: u64,
}

/// Result of checking the stream on one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeCheck {
    /// Acknowledged records that were checked on this node.
    pub looked_for: usize,
    /// Trimmed records that were compared with what a reader had received earlier. Other trimmed records can't be checked.
    pub read_before: usize,
    /// Violations that were found.
    pub violations: Vec<String>,
}

/// Time in which the owner of an epoch may answer clients, in true time.
#[derive(Default)]
struct Lease {
    /// End of the wait-out.
    from: Duration,
    until: Duration,
}

struct FencedOwner {
    epoch: Epoch,
    incarnation: Incarnation,
    bound: Option<Lsn>,
    closed: Vec<(Lsn, Record)>,
}

impl Oracle {
    /// Creates an oracle without observations.
    pub fn of(stream: StreamId) -> Self {
        let observed = Arc::default();
        Self { stream, observed }
    }

    /// Returns the stream id.
    pub fn stream(&self) -> StreamId {
        self.stream
    }

    /// Records that an append was acknowledged.
    pub fn acknowledged(&self, lsn: Lsn, record: Record) {
        let mut observed = self.lock();
        observed.note(&[1, lsn.get(), record.chain.get()]);
        match observed.acknowledged.insert(lsn, record.clone()) {
            Some(other) if other != record => {
                let violation = format!(
                    "1: the acknowledged record at {lsn} is lost: another one was acknowledged at this position"
                );
                observed.violations.push(violation);
                observed.has_lost = true;
            }
            Some(_) | None => {}
        }
    }

    /// Whether an acknowledged record is known to be lost, even before the nodes are checked.
    pub fn has_lost(&self) -> bool {
        self.lock().has_lost
    }

    /// Records a granted fence. The owner waits until `from`.
    pub fn granted(&self, epoch: Epoch, owner: Owner, from: Duration) {
        let mut observed = self.lock();
        observed.leases.entry(epoch).or_default().from = from;
        observed.note(&[2, epoch.get(), owner.incarnation.get()]);
        match observed.owners.insert(epoch, owner) {
            Some(other) if other != owner => {
                let violation = format!("5: epoch {epoch} was granted to {other} and to {owner}");
                observed.violations.push(violation);
            }
            Some(_) | None => {}
        }
    }

    /// Newest epoch granted so far.
    pub fn newest_epoch(&self) -> Epoch {
        let observed = self.lock();
        observed
            .owners
            .last_key_value()
            .map_or(Epoch::NONE, |(epoch, _)| *epoch)
    }

    /// Records a successful renewal of `epoch`. `newest_when_sent` is the newest epoch at the time when it was sent.
    pub fn renewed(&self, epoch: Epoch, newest_when_sent: Epoch) {
        let mut observed = self.lock();
        observed.renewals += 1;
        if newest_when_sent > epoch {
            let violation = format!("8: epoch {epoch} was renewed after epoch {newest_when_sent} was granted");
            observed.violations.push(violation);
        }
    }

    /// Records that the lease of `epoch` is valid until `until`.
    pub fn extended(&self, epoch: Epoch, until: Duration) {
        let mut observed = self.lock();
        let lease = observed.leases.entry(epoch).or_default();
        lease.until = lease.until.max(until);
    }

    /// Records that the owner of `epoch` has to wait only until `from`.
    pub fn shortened(&self, epoch: Epoch, from: Duration) {
        let mut observed = self.lock();
        let lease = observed.leases.entry(epoch).or_default();
        lease.from = lease.from.min(from);
    }

    /// Records that the process of `epoch` is gone, and answers no client from now on. Returns whether its wait-out was over.
    pub fn killed(&self, epoch: Epoch, now: Duration) -> bool {
        let mut observed = self.lock();
        let lease = observed.leases.entry(epoch).or_default();
        lease.until = lease.until.min(now);
        lease.from <= now
    }

    /// Records that an owner is about to request a trim up to `upto`.
    pub fn trimming(&self, upto: Lsn) {
        let mut observed = self.lock();
        observed.trimming = observed.trimming.max(Some(upto));
    }

    /// Records that a trim was refused, except because the stream is already trimmed further.
    pub fn trim_refused(&self, refused: &TrimRefused) {
        let violation = format!("9: a trim with snapshots of acknowledged records was refused: {refused}");
        self.lock().violations.push(violation);
    }

    /// Number of successful renewals.
    pub fn renewals_count(&self) -> usize {
        self.lock().renewals
    }

    /// Records that an owner was fenced, with the bound that it received.
    pub fn fenced(&self, epoch: Epoch, incarnation: Incarnation, bound: Option<Lsn>, closed: Vec<(Lsn, Record)>) {
        let mut observed = self.lock();
        observed.note(&[3, epoch.get(), Lsn::count(bound)]);
        observed.fenced.push(FencedOwner {
            epoch,
            incarnation,
            bound,
            closed,
        });
    }

    /// Records that a reader received a record.
    pub fn read(&self, lsn: Lsn, record: Record) {
        let mut observed = self.lock();
        match observed.read.insert(lsn, record.clone()) {
            Some(other) if other != record => {
                let violation = format!("7: two readers received different records at {lsn}");
                observed.violations.push(violation);
            }
            Some(_) | None => {}
        }
    }

    /// Number of acknowledged records.
    pub fn acknowledged_count(&self) -> usize {
        self.lock().acknowledged.len()
    }

    /// Number of granted epochs.
    pub fn epochs_count(&self) -> usize {
        self.lock().owners.len()
    }

    /// Hash of all events in order.
    pub fn trace(&self) -> u64 {
        self.lock().trace
    }

    /// Returns the violations that are known without checking the nodes.
    pub fn violations(&self) -> Vec<String> {
        let observed = self.lock();
        let mut violations = observed.violations.clone();
        let mut earlier = Duration::ZERO;
        for (epoch, Lease { from, until }) in &observed.leases {
            if *from < earlier {
                violations.push(format!(
                    "10: the owner of epoch {epoch} waits until {from:?}, an earlier one may answer until {earlier:?}"
                ));
            }
            earlier = earlier.max(*until);
        }
        violations
    }

    /// Checks the stream as it is on one node at the end. `records` are those after `trim`.
    pub fn check_node(&self, node: &str, trim: Option<Lsn>, records: &[Record]) -> NodeCheck {
        let observed = self.lock();
        let mut violations = Vec::new();
        let mut report = |violation: String| violations.push(format!("{}, {node}: {violation}", self.stream));
        if trim > observed.trimming {
            report(format!(
                "9: {} records are trimmed, which was never requested",
                Lsn::count(trim)
            ));
        }
        // The trimmed part as readers received it, followed by the stored records.
        let trimmed = observed.read.iter().filter(|(lsn, _)| Some(**lsn) <= trim);
        let mut at: BTreeMap<Lsn, &Record> = trimmed.map(|(lsn, record)| (*lsn, record)).collect();
        at.extend(Lsn::all_after(trim).zip(records));
        let is_unread = |lsn: &Lsn| Some(*lsn) <= trim && !at.contains_key(lsn);
        let looked_for = observed.acknowledged.keys().filter(|lsn| Some(**lsn) > trim).count();
        let compared = observed.acknowledged.keys().filter(|lsn| !is_unread(lsn)).count();
        observed.check_acknowledged(&at, is_unread, &mut report);
        check_order(self.stream, &at, &mut report);
        observed.check_owners(&at, &mut report);
        observed.check_fenced(&at, is_unread, &mut report);
        for (lsn, record) in &observed.read {
            if at.get(lsn) != Some(&record) {
                report(format!("7: a reader received another record at {lsn}"));
            }
        }
        NodeCheck {
            looked_for,
            read_before: compared - looked_for,
            violations,
        }
    }

    fn lock(&self) -> MutexGuard<'_, Observations> {
        self.observed.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Observations {
    /// Updates the trace with FNV-1a. It only has to differ between different runs.
    fn note(&mut self, words: &[u64]) {
        for byte in words.iter().flat_map(|word| word.to_le_bytes()) {
            self.trace = (self.trace ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
        }
    }

    fn check_acknowledged(
        &self,
        at: &BTreeMap<Lsn, &Record>,
        is_unread: impl Fn(&Lsn) -> bool,
        report: &mut impl FnMut(String),
    ) {
        for (lsn, record) in self.acknowledged.iter().filter(|(lsn, _)| !is_unread(lsn)) {
            match at.get(lsn) {
                Some(found) if *found == record => {}
                Some(_) => report(format!(
                    "1: the acknowledged record at {lsn} was replaced by another one"
                )),
                None => report(format!("1: the acknowledged record at {lsn} is lost")),
            }
        }
    }

    fn check_owners(&self, at: &BTreeMap<Lsn, &Record>, report: &mut impl FnMut(String)) {
        for (lsn, record) in at {
            let owner = self.owners.get(&record.epoch);
            // An owner that never received its grant never wrote.
            if owner.is_none_or(|owner| owner.incarnation != record.incarnation) {
                report(format!(
                    "5: the record at {lsn} does not belong to the owner of epoch {}",
                    record.epoch
                ));
            }
        }
    }

    fn check_fenced(
        &self,
        at: &BTreeMap<Lsn, &Record>,
        is_unread: impl Fn(&Lsn) -> bool,
        report: &mut impl FnMut(String),
    ) {
        for fenced in &self.fenced {
            let FencedOwner { epoch, incarnation, .. } = fenced;
            // `None`: the epoch is no longer remembered, or the sender never owned it. Then nothing can be checked.
            let Some(bound) = fenced.bound else { continue };
            for (lsn, record) in fenced.closed.iter().filter(|(lsn, _)| !is_unread(lsn)) {
                let is_in = at.get(lsn) == Some(&record);
                if is_in != (*lsn <= bound) {
                    report(format!(
                        "6: {incarnation} was fenced out of epoch {epoch} at {bound}, but its record at {lsn} is in: {is_in}"
                    ));
                }
            }
        }
    }
}

fn check_order(stream: StreamId, at: &BTreeMap<Lsn, &Record>, report: &mut impl FnMut(String)) {
    let mut before = None;
    let mut chain = Chain::start_of(stream);
    let mut epoch = Epoch::NONE;
    let mut payloads = BTreeSet::new();
    for (lsn, record) in at {
        let (lsn, follows) = (*lsn, Lsn::after(before) == Some(*lsn));
        if follows && !record.fits(lsn, chain) {
            report(format!("3: the chain is broken at {lsn}"));
        }
        before = Some(lsn);
        if record.epoch < epoch {
            report(format!("4: epoch {} follows {epoch} at {lsn}", record.epoch));
        }
        // Writers give each record a unique payload.
        if !payloads.insert(&record.payload) {
            report(format!("2: the record at {lsn} is in the stream twice"));
        }
        (chain, epoch) = (record.chain, record.epoch);
    }
}
