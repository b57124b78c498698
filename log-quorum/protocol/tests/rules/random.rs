//! Random runs. Several owners write, fence, release and reload. The network duplicates, reorders, drops, regroups and damages their
//! calls. Two replicas and a simple reference apply them; one of the replicas is sometimes restored from a snapshot.
//! After a failure proptest prints the minimal steps and stores the seed in `tests/proptest-regressions`, which is
//! tried first from then on.

use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::prelude::*;
use proptest::sample::Index;
use tenure_log_protocol::*;
use tenure_types::{Epoch, Incarnation, Lsn};

use crate::reference::Reference;
use crate::writer::*;

/// Maximum number of calls in flight. The oldest ones beyond it are lost. With a higher limit, most calls would arrive
/// from owners that were replaced long ago.
const NETWORK_CALLS_MAX: usize = 12;

/// Step of a random run. An [`Index`] selects one of the elements that exist at that time.
#[derive(Debug, Clone)]
enum Step {
    /// A node closes some records in the epoch that it believes to hold.
    Write { node: NodeChoice, records: u8 },
    /// A node sends a range of its records as one append.
    Send {
        node: NodeChoice,
        first: Index,
        records: Index,
    },
    /// A node fences the stream. It expects either the current epoch or the one that it believes to hold.
    Nominate {
        node: Index,
        knows_epoch: bool,
        lease: u32,
        self_nominated: bool,
    },
    /// A node releases the epoch that it believes to hold.
    Release { node: NodeChoice },
    /// A node reloads its image, but still believes to hold its epoch.
    Reload { node: Index },
    /// The stream is trimmed.
    Trim {
        upto: Index,
        second_newest: Index,
        newest: Index,
    },
    /// A message arrives. It may stay in the network and arrive again, and its answer may be lost.
    Deliver {
        message: Index,
        again: bool,
        answered: bool,
    },
    /// A message is lost.
    Drop { message: Index },
    /// A record of an append in the network is damaged.
    Damage { message: Index, record: Index },
    /// The second replica is lost and replaced by one restored from a snapshot of the first.
    Restore,
}

/// Selection of a node.
#[derive(Debug, Clone)]
enum NodeChoice {
    /// The current owner, if it knows that it is.
    Owner,
    /// Random node.
    Any(Index),
}

fn step() -> impl Strategy<Value = Step> {
    let index = any::<Index>;
    prop_oneof![
        8 => (node_choice(), 1..4u8).prop_map(|(node, records)| Step::Write { node, records }),
        16 => (node_choice(), index(), index()).prop_map(|(node, first, records)| Step::Send { node, first, records }),
        5 => (index(), prop::bool::weighted(0.8), 1..10_500u32, any::<bool>())
            .prop_map(|(node, knows_epoch, lease, self_nominated)| {
                Step::Nominate { node, knows_epoch, lease, self_nominated }
            }),
        1 => node_choice().prop_map(|node| Step::Release { node }),
        1 => index().prop_map(|node| Step::Reload { node }),
        2 => (index(), index(), index())
            .prop_map(|(upto, second_newest, newest)| Step::Trim { upto, second_newest, newest }),
        32 => (index(), prop::bool::weighted(0.3), prop::bool::weighted(0.9))
            .prop_map(|(message, again, answered)| Step::Deliver { message, again, answered }),
        2 => index().prop_map(|message| Step::Drop { message }),
        2 => (index(), index()).prop_map(|(message, record)| Step::Damage { message, record }),
        1 => Just(Step::Restore),
    ]
}

/// Selects the owner in most cases. Otherwise nearly all calls would be fenced.
fn node_choice() -> impl Strategy<Value = NodeChoice> {
    prop_oneof![4 => Just(NodeChoice::Owner), 1 => any::<Index>().prop_map(NodeChoice::Any)]
}

/// Nodes, network and replicas of one run.
struct Run {
    nodes: Vec<Writer>,
    incarnations: u64,
    network: Vec<Call>,
    /// Closed records by epoch and incarnation.
    closed: BTreeMap<(Epoch, Incarnation), BTreeMap<Lsn, Chain>>,
    table: StreamTable,
    replica: StreamTable,
    reference: Reference,
    applied: Vec<(Call, Answer)>,
}

impl Run {
    fn new() -> Self {
        let base = StreamBase {
            tail: None,
            chain: Chain::start_of(STREAM),
        };
        let node = |n| Writer {
            owner: owner(n),
            epoch: Epoch::NONE,
            base,
            closed: Vec::new(),
        };
        let mut run = Self {
            nodes: (1..=4).map(node).collect(),
            incarnations: 100,
            network: Vec::new(),
            closed: BTreeMap::new(),
            table: table(),
            replica: table(),
            reference: Reference::default(),
            applied: Vec::new(),
        };
        // Epoch 1 goes to a node that never fences again, so it may miss any number of fences.
        run.apply(Call::Fence(fence_for(&run.table, owner(1))), true);
        run
    }

    fn take(&mut self, step: &Step) {
        if self.network.len() > NETWORK_CALLS_MAX {
            self.network.remove(0);
        }
        match step {
            Step::Write { node, records } => self.write(node, *records),
            Step::Send { node, first, records } => self.send(node, first, records),
            Step::Nominate {
                node,
                knows_epoch,
                lease,
                self_nominated,
            } => self.nominate(node, *knows_epoch, *lease, *self_nominated),
            Step::Release { node } => {
                let release = self.nodes[self.node_index(node)].release();
                self.network.push(Call::Release(release));
            }
            Step::Reload { node } => self.reload(node),
            Step::Trim {
                upto,
                second_newest,
                newest,
            } => self.trim(upto, second_newest, newest),
            Step::Deliver {
                message,
                again,
                answered,
            } => self.deliver(message, *again, *answered),
            Step::Drop { message } if !self.network.is_empty() => {
                self.network.swap_remove(message.index(self.network.len()));
            }
            Step::Damage { message, record } if !self.network.is_empty() => self.damage(message, record),
            Step::Drop { .. } | Step::Damage { .. } => {}
            Step::Restore => self.replica = StreamTable::decode(&self.table.encode_whole()).unwrap(),
        }
    }

    fn node_index(&self, choice: &NodeChoice) -> usize {
        let owner = self.table.stream(STREAM).and_then(Stream::ownership);
        let is_owner = |node: &Writer| owner.is_some_and(|own| (own.epoch, own.owner) == (node.epoch, node.owner));
        match choice {
            NodeChoice::Owner => self.nodes.iter().position(is_owner).unwrap_or(0),
            NodeChoice::Any(index) => index.index(self.nodes.len()),
        }
    }

    fn write(&mut self, node: &NodeChoice, records: u8) {
        let index = self.node_index(node);
        let node = &mut self.nodes[index];
        for _ in 0..records {
            let lsn = node.write(&format!("{} {}", node.owner, node.closed.len()));
            let chain = node.closed.last().unwrap().chain;
            self.closed
                .entry((node.epoch, node.owner.incarnation))
                .or_default()
                .insert(lsn, chain);
        }
    }

    fn send(&mut self, node: &NodeChoice, first: &Index, records: &Index) {
        let node = &self.nodes[self.node_index(node)];
        if node.closed.is_empty() {
            return;
        }
        let base = Lsn::count(node.base.tail);
        let skipped = first.index(node.closed.len());
        let sent = 1 + records.index(node.closed.len() - skipped);
        let first = base + 1 + skipped as u64;
        self.network
            .push(Call::Append(node.append(first, first + sent as u64 - 1)));
    }

    fn nominate(&mut self, node: &Index, knows_epoch: bool, millis: u32, self_nominated: bool) {
        let node = node.get(&self.nodes[1..]);
        let expect_epoch = if knows_epoch {
            self.reference.epoch()
        } else {
            node.epoch
        };
        let nomination = match self_nominated {
            true => Nomination::BySelf {
                expect_tail: node.tail(),
            },
            false => Nomination::ByControlPlane,
        };
        let fence = Fence {
            stream: STREAM,
            expect_epoch,
            owner: node.owner,
            lease: lease(millis),
            nomination,
        };
        self.network.push(Call::Fence(fence));
    }

    /// Simulates the loss of an image: a new incarnation closes other records at the same positions, in the epoch of the old one.
    fn reload(&mut self, node: &Index) {
        let index = node.index(self.nodes.len());
        let node = &mut self.nodes[index];
        self.incarnations += 1;
        node.owner.incarnation = new_incarnation(self.incarnations);
        node.closed.clear();
    }

    fn trim(&mut self, upto: &Index, second_newest: &Index, newest: &Index) {
        let accepted = &self.reference.accepted;
        if accepted.is_empty() {
            return;
        }
        let point = |index: &Index| {
            let index = index.index(accepted.len());
            StreamPoint {
                lsn: at(index as u64 + 1),
                chain: accepted[index].chain,
            }
        };
        let (newest, second_newest, upto) = (point(newest), point(second_newest), point(upto).lsn);
        self.network.push(Call::Trim(Trim {
            stream: STREAM,
            upto,
            newest,
            second_newest,
            archived: None,
        }));
    }

    fn damage(&mut self, message: &Index, record: &Index) {
        let index = message.index(self.network.len());
        if let Call::Append(append) = &mut self.network[index] {
            let index = record.index(append.records.len());
            append.records[index].payload = Bytes::from_static(b"damaged");
        }
    }

    fn deliver(&mut self, message: &Index, again: bool, answered: bool) {
        if self.network.is_empty() {
            return;
        }
        let index = message.index(self.network.len());
        let call = if again {
            self.network[index].clone()
        } else {
            self.network.swap_remove(index)
        };
        self.apply(call, answered);
    }

    fn apply(&mut self, call: Call, answered: bool) {
        let answer = self.table.apply(&call);
        assert_eq!(
            answer,
            self.replica.apply(&call),
            "replicas give the same answer: {call:?}"
        );
        assert_eq!(
            answer,
            self.reference.apply(&call),
            "same answer as the reference: {call:?}"
        );
        self.check(&call, &answer);
        if answered {
            self.receive_answer(&call, &answer);
        }
        self.applied.push((call, answer));
    }

    /// Checks the guarantees of an answer against all accepted records.
    fn check(&self, call: &Call, answer: &Answer) {
        match (call, answer) {
            (Call::Append(append), Answer::Append(Ok(AppendVerdict::Ok { lsn }))) => {
                assert_eq!(append.numbered().last().map(|(lsn, _)| lsn), Some(*lsn));
                assert!(
                    append
                        .numbered()
                        .all(|(lsn, record)| self.accepted_at(lsn) == Some(record))
                );
            }
            (Call::Append(append), Answer::Append(Ok(AppendVerdict::Fenced(fenced)))) => {
                self.check_bound((append.epoch, append.incarnation), fenced);
            }
            (Call::Release(release), Answer::Release(Err(NotHeld::Fenced(fenced)))) => {
                self.check_bound((release.epoch, release.incarnation), fenced);
            }
            _ => {}
        }
    }

    /// Checks the bound of a fenced sender: all of its records up to the bound are in the stream as it closed them, and
    /// none after it, unless the epoch is forgotten.
    fn check_bound(&self, sender: (Epoch, Incarnation), fenced: &Fenced) {
        let closed = self.closed.get(&sender).into_iter().flatten();
        for (lsn, chain) in closed.take_while(|(lsn, _)| Some(**lsn) <= fenced.fence_lsn) {
            assert_eq!(
                self.accepted_at(*lsn).map(|record| record.chain),
                Some(*chain),
                "at {lsn}, {fenced:?}"
            );
        }
        let forgotten = fenced.epoch.get() - sender.0.get() >= OWNERSHIPS_MAX as u64;
        let own = |record: &&Record| (record.epoch, record.incarnation) == sender;
        let past = self
            .reference
            .accepted
            .iter()
            .skip(usize::try_from(Lsn::count(fenced.fence_lsn)).unwrap());
        assert!(
            forgotten || past.filter(own).count() == 0,
            "{sender:?} has records past {fenced:?}"
        );
    }

    fn accepted_at(&self, lsn: Lsn) -> Option<&Record> {
        self.reference.accepted.get(usize::try_from(lsn.get()).unwrap() - 1)
    }

    /// Gives a granted epoch to its contender, unless that has a new incarnation or a newer epoch by now.
    fn receive_answer(&mut self, call: &Call, answer: &Answer) {
        if let (Call::Fence(fence), Answer::Fence(Ok(granted))) = (call, answer) {
            let is_contender = |node: &&mut Writer| node.owner == fence.owner && node.epoch < granted.epoch;
            if let Some(node) = self.nodes.iter_mut().find(is_contender) {
                *node = Writer::granted(node.owner, granted);
            }
        }
    }

    /// Checks the invariants of the stream.
    fn check_stream(&self) {
        assert_eq!(self.table, self.replica, "replicas are equal");
        let accepted = &self.reference.accepted;
        let described = self.table.describe(STREAM).unwrap();
        assert_eq!(Lsn::count(described.tail), accepted.len() as u64);
        assert_eq!(described.chain, self.reference.chain());
        let mut previous = Chain::start_of(STREAM);
        for (lsn, record) in Lsn::all_after(None).zip(accepted) {
            assert!(record.fits(lsn, previous), "the whole chain is valid");
            previous = record.chain;
        }
        assert!(
            accepted.is_sorted_by_key(|record| record.epoch),
            "no record follows one of a newer epoch"
        );
    }

    /// Checks that a new node that applies the whole log gives the same answers and reaches the same state.
    fn check_replay(&self) {
        let mut replayed = table();
        for (call, answer) in &self.applied {
            assert_eq!(replayed.apply(call), *answer);
        }
        assert_eq!(replayed, self.table);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 256, ..ProptestConfig::default() })]

    #[test]
    fn random_runs_keep_all_guarantees(steps in prop::collection::vec(step(), 1..400)) {
        let mut run = Run::new();
        for step in &steps {
            run.take(step);
        }
        run.check_stream();
        run.check_replay();
    }
}

/// Checks that the random runs cover all kinds of answers, forgotten owners, and regrouped resends.
#[test]
fn random_runs_reach_every_answer() {
    use proptest::strategy::ValueTree;
    use proptest::test_runner::{RngAlgorithm, TestRng, TestRunner};

    let rng = TestRng::deterministic_rng(RngAlgorithm::ChaCha);
    let mut runner = TestRunner::new_with_rng(ProptestConfig::default(), rng);
    let mut seen = BTreeMap::<&str, usize>::new();
    for _ in 0..64 {
        let steps = prop::collection::vec(step(), 400)
            .new_tree(&mut runner)
            .unwrap()
            .current();
        let mut run = Run::new();
        steps.iter().for_each(|step| run.take(step));
        for (call, answer) in &run.applied {
            *seen.entry(name(call, answer)).or_default() += 1;
        }
    }
    // "ahead" is missing: in log order no owner sends anything before its fence. append.rs covers that case.
    let expected = [
        "append fenced",
        "append fenced, forgotten",
        "append ok",
        "diverged",
        "fence repeated",
        "gap",
        "granted",
        "lease too long",
        "lost",
        "release fenced",
        "released",
        "tail moved",
        "trim refused",
        "trimmed",
    ];
    assert_eq!(seen.keys().copied().collect::<Vec<_>>(), expected, "{seen:?}");
}

fn name(call: &Call, answer: &Answer) -> &'static str {
    match answer {
        Answer::Append(Ok(AppendVerdict::Ok { .. })) => "append ok",
        Answer::Append(Ok(AppendVerdict::Fenced(fenced))) if is_forgotten(call, fenced) => "append fenced, forgotten",
        Answer::Append(Ok(AppendVerdict::Fenced(_))) => "append fenced",
        Answer::Append(Err(Unsettled::Gap { .. })) => "gap",
        Answer::Append(Err(Unsettled::Diverged { .. })) => "diverged",
        Answer::Append(Err(unsettled)) => panic!("not expected in these runs: {unsettled}"),
        Answer::Fence(Ok(granted)) if granted.tail != granted.fence_lsn => "fence repeated",
        Answer::Fence(Ok(_)) => "granted",
        Answer::Fence(Err(FenceRefused::Lost { .. })) => "lost",
        Answer::Fence(Err(FenceRefused::TailMoved { .. })) => "tail moved",
        Answer::Fence(Err(FenceRefused::LeaseTooLong { .. })) => "lease too long",
        Answer::Fence(Err(refused)) => panic!("not expected in these runs: {refused}"),
        Answer::Release(Ok(_)) => "released",
        Answer::Release(Err(_)) => "release fenced",
        Answer::Trim(Ok(_)) => "trimmed",
        Answer::Trim(Err(_)) => "trim refused",
        Answer::Create(_) | Answer::Delete => "not sent",
    }
}

fn is_forgotten(call: &Call, fenced: &Fenced) -> bool {
    matches!(call, Call::Append(append) if append.epoch.get() + OWNERSHIPS_MAX as u64 <= fenced.epoch.get())
}
