//! Comparison of the code with the model of snapshots: random runs are repeated on the real state machine, and both
//! must give the same verdict on every trim. This covers the trims of the run, and at its end all possible ones.
#![allow(clippy::panic, reason = "helpers of a test fail by panicking")]

use bytes::Bytes;
use proptest::prelude::*;
use stateright::Model;
use tenure_log_model::snapshots::state::{Stage, State};
use tenure_log_model::snapshots::trim::{Point, Refused, Trim};
use tenure_log_model::snapshots::{Move, Protocol, Scope, scope};
use tenure_log_protocol::{
    self as real, Append, AppendVerdict, Chain, Create, Draft, EngineVersion, Fence, StreamPoint, StreamTable,
    TrimRefused,
};
use tenure_types::{Epoch, GroupId, Incarnation, LeaseLength, Lsn, NodeId, Owner, StreamId, TenantId, WallTime};

const STREAM: StreamId = StreamId::new(GroupId::new(0), 1);

/// Real state machine next to a run of the model.
struct Mirror {
    protocol: Protocol,
    table: StreamTable,
    /// Chains of the stream at each position, from 0.
    chains: Vec<Chain>,
}

impl Mirror {
    /// Creates a stream with an owner and no records.
    fn start(protocol: Protocol) -> Mirror {
        let lease = LeaseLength::from_millis(1000).expect("it is not empty");
        let mut table = StreamTable::new(lease);
        let create = Create {
            stream: STREAM,
            tenant: TenantId::new(1),
            restore_window: protocol.scope.restore_window,
        };
        table.create(&create).expect("the table is empty");
        let fence = Fence::by_control_plane(STREAM, Epoch::new(0), Owner::new(NodeId::new(1), incarnation()), lease);
        table.fence(&fence).expect("there is no other owner");
        Mirror {
            protocol,
            table,
            chains: vec![Chain::start_of(STREAM)],
        }
    }

    /// Repeats a step that started in `before`.
    fn follow(&mut self, step: Move, before: &State) {
        match step {
            Move::Append => self.append(),
            Move::Trim(snapshotter, upto) => {
                let Stage::Listed(plan) = before.snapshotters[snapshotter] else {
                    panic!("{snapshotter} has not listed the store")
                };
                self.trim(before, &plan.trim(upto));
            }
            Move::Serve(_)
            | Move::WindowMoves
            | Move::Archive { .. }
            | Move::Corrupt(_)
            | Move::Crash(_)
            | Move::MakeData(_)
            | Move::Load(..)
            | Move::Foreign(..)
            | Move::Announce(_)
            | Move::Store { .. }
            | Move::PutManifest(_)
            | Move::List { .. }
            | Move::Remove(_) => {}
        }
    }

    fn append(&mut self) {
        let previous = *self.chains.last().expect("not empty");
        let prev_lsn = Lsn::new(self.chains.len() as u64 - 1);
        let draft = Draft {
            epoch: Epoch::new(1),
            incarnation: incarnation(),
            written_at: WallTime::from_unix_millis(0),
            engine_version: EngineVersion::new(1),
            payload: Bytes::new(),
        };
        let record = draft.close(Lsn::after(prev_lsn).expect("the stream is short"), previous);
        self.chains.push(record.chain);
        let append = Append {
            stream: STREAM,
            epoch: record.epoch,
            incarnation: record.incarnation,
            under_lease: true,
            prev_lsn,
            records: vec![record],
        };
        let verdict = self.table.append(&append);
        assert!(matches!(verdict, Ok(AppendVerdict::Ok { .. })), "{verdict:?}");
    }

    /// Applies a trim to the real table. The real table remembers more chains than the model, which accepts any chain for trimmed records.
    fn trim(&mut self, state: &State, trim: &Trim) {
        let real = real::Trim {
            stream: STREAM,
            upto: position(trim.upto),
            newest: self.point(trim.newest),
            second_newest: self.point(trim.second_newest),
            archived: trim
                .archived
                .filter(|lsn| *lsn > 0)
                .map(|lsn| self.point(Point { lsn, foreign: false })),
        };
        let verdict = self.table.trim(&real).map_err(refused);
        let believed = |point: Point| point.foreign && point.lsn <= state.trim;
        if believed(trim.newest) || believed(trim.second_newest) {
            assert!(verdict.is_err(), "{trim:?} in {state:#?}");
            return;
        }
        let expected = self.protocol.verdict(state, trim);
        let trimmed = verdict.map(|trimmed| assert_eq!(trimmed.trim, position(trim.upto)));
        assert_eq!(trimmed, expected, "{trim:?} in {state:#?}");
    }

    /// Checks that all trims that are possible now get the verdict of the model.
    fn probe(&self, state: &State) {
        let positions = 1..=state.tail + 1;
        let points = || {
            positions
                .clone()
                .flat_map(|lsn| [false, true].map(|foreign| Point { lsn, foreign }))
        };
        for newest in points() {
            for second_newest in points() {
                for upto in positions.clone() {
                    for archived in 0..=state.tail {
                        let trim = Trim {
                            upto,
                            newest,
                            second_newest,
                            archived: Some(archived),
                        };
                        self.copy().trim(state, &trim);
                    }
                }
            }
        }
    }

    fn copy(&self) -> Mirror {
        Mirror {
            table: self.table.clone(),
            chains: self.chains.clone(),
            ..*self
        }
    }

    fn point(&self, point: Point) -> StreamPoint {
        let held = self.chains.get(usize::from(point.lsn)).copied();
        let chain = held.unwrap_or(Chain::start_of(STREAM));
        StreamPoint {
            lsn: position(point.lsn),
            chain: Chain::from_stored(chain.get() ^ u64::from(point.foreign)),
        }
    }
}

fn refused(real: TrimRefused) -> Refused {
    match real {
        TrimRefused::Backwards { .. } => Refused::Backwards,
        TrimRefused::NotCovered { .. } => Refused::NotCovered,
        TrimRefused::SnapshotsNotOrdered { .. } => Refused::NotOrdered,
        TrimRefused::PastTail { .. } => Refused::PastTail,
        TrimRefused::NotArchived { .. } => Refused::NotArchived,
        TrimRefused::Diverged { .. } => Refused::Diverged,
        TrimRefused::NoStream => panic!("the stream is never deleted"),
    }
}

fn position(lsn: u8) -> Lsn {
    Lsn::new(u64::from(lsn)).expect("positions begin at 1")
}

fn incarnation() -> Incarnation {
    Incarnation::new(1).expect("it is not zero")
}

/// Runs the model. Each choice selects one of the possible steps.
fn walk(scope: Scope, choices: &[u16]) {
    let protocol = Protocol::whole(scope);
    let mut state = protocol.init_states().swap_remove(0);
    let mut mirror = Mirror::start(protocol);
    for choice in choices {
        let mut offered = Vec::new();
        protocol.actions(&state, &mut offered);
        let Some(&step) = offered.get(usize::from(*choice) % offered.len().max(1)) else {
            break;
        };
        if let Some(next) = protocol.next_state(&state, step) {
            mirror.follow(step, &state);
            state = next;
        }
    }
    mirror.probe(&state);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 1_000, ..ProptestConfig::default() })]

    #[test]
    fn the_state_machine_gives_the_same_verdicts_on_trims_as_the_model(
        scope in proptest::sample::select(scope::ALL.to_vec()),
        choices in proptest::collection::vec(any::<u16>(), 1..120),
    ) {
        walk(scope, &choices);
    }
}
