//! Initial load of a child in a resharding: replays the snapshots and records of its parents up to their seals, filtered by slot.
//! Guarantees that the child takes no epoch until it has applied a seal with its own plan ID from every parent. Its clock starts at the
//! latest seal, so fencing tokens keep growing. Leaves retries to `initial_data`.

use std::cell::Cell;
use std::time::Duration;

use futures::StreamExt;
use futures::future::try_join_all;
use tenure_engine::{InheritError, Parent};
use tenure_log::{EngineVersion, Record, TailError};
use tenure_ownership::LogPosition;
use tenure_ownership::life::Event;
use tenure_types::Lsn;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout_at};
use tracing::info;

use super::Replica;
use super::initial_data::{DESCRIBE_RETRY_AFTER, NoSnapshot, Source, describe, load};
use super::state::empty_image;
use crate::background::drop_in_background;
use crate::batches::Batches;
use crate::layout::ShardLayout;
use crate::snapshots::TooLarge;

/// Interval between measurements of the lag behind a parent.
const MEASURE_INTERVAL: Duration = Duration::from_millis(500);

/// Maximum catch-up time of a child that counts as close to a parent. Clients wait about this long after the seal.
const CLOSE_WITHIN: Duration = Duration::from_millis(150);

/// Number of batches within which a child counts as close, however long they take. With a slow log it can't do better: each
/// batch takes a round trip, and the first may end before the tail.
const CLOSE_BATCHES: u32 = 2;

/// Interval between checks whether the streams of the parents still exist.
const DELETION_INTERVAL: Duration = Duration::from_secs(1);

/// Plan ID and parents of a child, in slot order, with the slots that it inherits from each.
pub(super) struct Heritage {
    plan: u64,
    parents: Vec<Source>,
}

/// Reason why a child has to restart its load.
#[derive(Debug, thiserror::Error)]
pub(super) enum Interrupted {
    #[error("the old shard {shard} can't be loaded")]
    NoSnapshot { shard: String, source: NoSnapshot },
    #[error("waiting for a newer snapshot of the old shard {shard}, after its record {at}")]
    Record {
        shard: String,
        at: Lsn,
        source: InheritError,
    },
    #[error("the old shard {shard} has engine version {version}: upgrade this node")]
    Newer { shard: String, version: EngineVersion },
    #[error("loading the old shard {shard} again, because the log doesn't continue what was read")]
    Discontinued { shard: String },
    #[error("the old shard {shard} was sealed for another resharding")]
    OtherPlan { shard: String },
    #[error(transparent)]
    TooLarge(#[from] TooLarge),
    #[error("the old shards are deleted, loading the snapshot of the new one")]
    Deleted,
    #[error("a loading thread ended unexpectedly")]
    Ended(#[from] tokio::task::JoinError),
}

/// Parent that a child follows.
struct Followed<'h> {
    source: &'h Source,
    parent: Parent,
    position: LogPosition,
    /// Pending read of the next records.
    batches: Batches,
    is_close: bool,
}

impl Heritage {
    /// Returns the heritage of a replica, or `None` unless it is a child in a resharding.
    pub(super) fn of(replica: &Replica) -> Option<Self> {
        let layout = replica.topology.layout();
        let resharding = layout.resharding.as_ref()?;
        let mut children = resharding.children.iter();
        let own = children.find(|child| child.stream == replica.stream())?.slot_set();
        let source = |shard: &ShardLayout| Source {
            name: shard.name.clone(),
            stream: shard.stream,
            begins_with_snapshot: shard.begins_with_snapshot,
            slots: shard.slot_set().and(&own),
        };
        let parents = layout.shards.iter().map(source);
        Some(Self {
            plan: resharding.plan(),
            parents: parents.filter(|parent| !parent.slots.is_empty()).collect(),
        })
    }
}

/// Loads the initial data of a child. Leaves the image empty on an error.
pub(super) async fn inherit(replica: &Replica, heritage: Heritage) -> Result<(), Interrupted> {
    // An earlier attempt may have been cancelled half-way.
    replica.discard_image();
    replica.advance(Event::FarFromParents);
    let inherited = tokio::select! {
        inherited = read_to_seals(replica, &heritage) => inherited,
        () = deleted(replica, &heritage) => Err(Interrupted::Deleted),
    };
    if let Err(reason) = &inherited {
        replica.discard_image();
        if let Interrupted::TooLarge(_) = reason {
            // The control plane aborts the resharding when it sees this.
            let ceiling = replica.state.borrow().image.ceiling_bytes().unwrap_or(0);
            replica.reporting.needed_bytes.set(ceiling.saturating_add(1));
        }
        return inherited;
    }
    info!(?replica, "inherited the data of the old shards");
    replica.start_with(None);
    replica.note_inherited();
    Ok(())
}

/// Returns the free memory of a child, in bytes. `None` once the seal is ordered: the child must then finish, and its parents have kept its
/// [portions](super::portions) small enough.
pub(super) fn room_bytes(replica: &Replica) -> Option<usize> {
    let layout = replica.topology.layout();
    layout.resharding.as_ref().filter(|resharding| !resharding.is_sealing)?;
    Some(replica.state.borrow().image.room_bytes())
}

async fn read_to_seals(replica: &Replica, heritage: &Heritage) -> Result<(), Interrupted> {
    let mut parents = Vec::new();
    for source in &heritage.parents {
        parents.push(Followed::load(replica, source).await?);
        if room_bytes(replica) == Some(0) {
            return Err(TooLarge.into());
        }
    }
    replica.apply_limits();
    let behind = Cell::new(parents.len());
    let following = parents.iter_mut().map(|parent| parent.follow(replica, &behind));
    try_join_all(following).await?;
    for Followed { source, parent, .. } in parents {
        if parent.seal() != Some(heritage.plan) {
            let shard = source.name.clone();
            return Err(Interrupted::OtherPlan { shard });
        }
        replica.state.borrow_mut().image.join(parent);
    }
    Ok(())
}

/// Resolves when the stream of a parent is deleted. The child has its own snapshot by then.
async fn deleted(replica: &Replica, heritage: &Heritage) {
    loop {
        sleep(DELETION_INTERVAL).await;
        let streams = heritage.parents.iter().map(|parent| parent.stream).collect();
        let answers = replica.services.log.describe(streams);
        if answers.any(async |answer| matches!(answer.outcome, Ok(None))).await {
            return;
        }
    }
}

impl<'h> Followed<'h> {
    /// Adds the keys of a parent's newest snapshot to the image.
    async fn load(replica: &Replica, source: &'h Source) -> Result<Self, Interrupted> {
        let log = describe(replica, source.stream).await;
        let loaded = load(replica, source, &log).await;
        if matches!(loaded, Err(NoSnapshot::Unfit(_))) {
            return Err(TooLarge.into());
        }
        let snapshot = loaded.map_err(|reason| Interrupted::NoSnapshot {
            shard: source.name.clone(),
            source: reason,
        })?;
        let (data, position) = match snapshot {
            Some(snapshot) => {
                let mut state = replica.state.borrow_mut();
                state.written_at = state.written_at.max(snapshot.written_at);
                state.written_by = state.written_by.max(snapshot.engine_version);
                let (tail, chain) = (snapshot.lsn, snapshot.chain);
                (snapshot.image, LogPosition { tail, chain })
            }
            None => (empty_image(&replica.cluster()), LogPosition::start_of(source.stream)),
        };
        // Runs on another thread, because this one may be serving the parents.
        let (mut image, slots) = (replica.take_image(), source.slots.clone());
        let (parent, mut image) = spawn_blocking(move || (image.inherit(data, slots), image)).await?;
        image.discard_by(drop_in_background);
        replica.state.borrow_mut().image = image;
        Ok(Self {
            source,
            parent,
            position,
            batches: Batches::of(source.stream),
            is_close: false,
        })
    }

    /// Replays the parent up to its seal. `behind`: the number of parents that the child lags behind.
    async fn follow(&mut self, replica: &Replica, behind: &Cell<usize>) -> Result<(), Interrupted> {
        while self.parent.seal().is_none() {
            let (tail, began) = (describe(replica, self.source.stream).await.tail, Instant::now());
            if tail < self.position.tail {
                return Err(self.discontinued());
            }
            let (mut batches, mut is_close) = (0, true);
            while self.parent.seal().is_none() && self.position.tail < tail {
                let deadline = Instant::now() + self.batches.late_after();
                let has_read = self.read(replica, deadline).await?;
                if !has_read && Instant::now() >= deadline {
                    self.batches.note_late();
                }
                batches += 1;
                is_close &= began.elapsed() <= CLOSE_WITHIN || has_read && batches <= CLOSE_BATCHES;
                if !is_close {
                    self.set_close(false, replica, behind);
                }
            }
            self.set_close(is_close, replica, behind);
            let until = Instant::now() + MEASURE_INTERVAL;
            while self.is_close && self.parent.seal().is_none() && Instant::now() < until {
                self.read(replica, until).await?;
            }
        }
        // The parent now redirects its clients here.
        replica.advance(Event::ChangeExpected);
        replica.note_switch();
        self.set_close(true, replica, behind);
        Ok(())
    }

    fn set_close(&mut self, is_close: bool, replica: &Replica, behind: &Cell<usize>) {
        let was_close = std::mem::replace(&mut self.is_close, is_close);
        behind.update(|count| count + usize::from(was_close) - usize::from(is_close));
        replica.note_lag(behind.get() == 0);
    }

    /// Applies the next batch of records. Returns whether one arrived before the deadline.
    async fn read(&mut self, replica: &Replica, deadline: Instant) -> Result<bool, Interrupted> {
        let from = Lsn::after(self.position.tail).ok_or_else(|| self.discontinued())?;
        let batch = match timeout_at(deadline, self.batches.next(&*replica.services.log, from)).await {
            Ok(Ok(batch)) => batch,
            Ok(Err(TailError::Trimmed { .. })) => return Err(self.discontinued()),
            Ok(Err(TailError::NoStream | TailError::Interrupted(_))) => {
                sleep(DESCRIBE_RETRY_AFTER).await;
                return Ok(false);
            }
            Err(_) => return Ok(false),
        };
        for (lsn, record) in batch.numbered() {
            replica.give_way().await;
            self.replay(replica, lsn, record)?;
            if room_bytes(replica) == Some(0) && self.parent.seal().is_none() {
                return Err(TooLarge.into());
            }
        }
        replica.reporting.news.note_activity();
        tokio::task::yield_now().await;
        Ok(true)
    }

    fn replay(&mut self, replica: &Replica, at: Lsn, record: &Record) -> Result<(), Interrupted> {
        let (shard, version) = (|| self.source.name.clone(), record.engine_version);
        if Lsn::after(self.position.tail) != Some(at) || !record.fits(at, self.position.chain) {
            return Err(self.discontinued());
        }
        if version > replica.config.engine_version {
            return Err(Interrupted::Newer {
                shard: shard(),
                version,
            });
        }
        let state = &mut *replica.state.borrow_mut();
        let replayed =
            (state.image).replay_inherited(&mut self.parent, record.epoch, record.written_at, &record.payload);
        if let Err(source) = replayed {
            replica.statistics.note_snapshot_due(replica.clock().wall());
            return Err(Interrupted::Record {
                shard: shard(),
                at,
                source,
            });
        }
        state.written_at = state.written_at.max(record.written_at);
        state.written_by = state.written_by.max(version);
        if let Some(progress) = &mut state.loading {
            progress.replayed(record);
        }
        self.position = LogPosition {
            tail: Some(at),
            chain: record.chain,
        };
        Ok(())
    }

    fn discontinued(&self) -> Interrupted {
        let shard = self.source.name.clone();
        Interrupted::Discontinued { shard }
    }
}

impl Replica {
    /// Records whether the child is close to all of its parents. If so, they may redirect clients here at any moment.
    fn note_lag(&self, is_close: bool) {
        if !is_close {
            return self.advance(Event::FarFromParents);
        }
        self.reporting.note_trouble(None);
        self.state.borrow_mut().loading = None;
        self.advance(Event::CloseToParents);
        // Don't extend the deadline of waiting requests: they must time out if no seal comes.
        if !self.owner_change.has_waiting() {
            self.advance(Event::ChangeExpected);
        }
    }
}
