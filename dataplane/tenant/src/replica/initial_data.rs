//! Initial data of an image: the newest snapshot, an empty image if the log has all records, or the data of its parents.
//! Guarantees that a snapshot is used only if the log continues it, with the same history and without a gap. A shard that must start
//! with a snapshot does so even if the log has all records. Without usable initial data the replica retries forever, and reports the
//! reason. An owner never waits here: if it lacks data, it gives up its epoch (see `own`).
//! Leaves reading the snapshots to [`Snapshots`](crate::snapshots::Snapshots), on other threads.

use std::cmp::Ordering;
use std::time::Duration;

use futures::StreamExt;
use tenure_engine::Slots;
use tenure_engine::rdb::Subset;
use tenure_log::{Description, EngineVersion, TailError};
use tenure_ownership::LogPosition;
use tenure_ownership::life::{Event, Obstacle};
use tenure_types::{Lsn, StreamId, TenantId};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use super::Replica;
use super::fit::Unfit;
use super::halted::{Broken, Halted};
use super::inherit::{Heritage, inherit, room_bytes};
use super::loss::note_losses;
use super::state::image_options;
use crate::background::drop_in_background;
use crate::batches::Batches;
use crate::error_chain;
use crate::snapshots::{Reading, Snapshot, SnapshotsError, TooLarge};

/// Pause before the snapshot store is asked again. Doubles after each attempt without success, up to the maximum.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// Timeout for the snapshot store if the log has all records, so that no snapshot is needed.
const OPTIONAL_SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(10);

/// Pause before the status of the stream is requested again. The client of the log already retries until its own deadline, so this
/// is for longer outages, and for streams that don't exist yet.
pub(super) const DESCRIBE_RETRY_AFTER: Duration = Duration::from_millis(100);

/// Shard whose data is loaded: that of the replica, or a parent.
pub(super) struct Source {
    pub(super) name: String,
    pub(super) stream: StreamId,
    pub(super) begins_with_snapshot: bool,
    /// Slots whose keys are needed.
    pub(super) slots: Slots,
}

impl Source {
    fn own(replica: &Replica, slots: Slots) -> Self {
        Self {
            name: replica.config.shard_name.clone(),
            stream: replica.stream(),
            begins_with_snapshot: replica.config.begins_with_snapshot,
            slots,
        }
    }

    /// Whether the log alone doesn't have the data.
    fn needs_snapshot(&self, log: &Description) -> bool {
        log.trim.is_some() || self.begins_with_snapshot
    }
}

/// Reason why no snapshot can be used.
#[derive(Debug, thiserror::Error)]
pub(super) enum NoSnapshot {
    /// The node was started without a snapshot store.
    #[error("this node has no snapshot store")]
    NoStore,
    /// The store may have a snapshot.
    #[error("waiting for the snapshot store, which returns no intact snapshot")]
    NoAnswer(#[source] SnapshotsError),
    /// The keys need more memory than the replica can get.
    #[error(transparent)]
    Unfit(Unfit),
    /// The store has no snapshot of the stream.
    #[error("waiting for a snapshot, because there is none")]
    Missing,
    /// The log has trimmed records that the newest snapshot lacks.
    #[error(
        "waiting for a newer snapshot: the newest holds {} records, and the log has trimmed {trim}",
        Lsn::count(*.held)
    )]
    TooOld {
        /// Last position in the snapshot.
        held: Option<Lsn>,
        /// Last trimmed position.
        trim: Lsn,
    },
    /// A newer engine version has written the snapshot.
    #[error(
        "waiting for an upgrade of the node: the newest snapshot has engine version {}, and this node supports {}",
        written.get(), known.get()
    )]
    NewerEngine {
        /// Engine version of the snapshot.
        written: EngineVersion,
        /// Newest engine version that this node supports.
        known: EngineVersion,
    },
    /// The snapshot belongs to another platform. Stream ids are unique only within a platform.
    #[error(
        "waiting for another snapshot: the newest belongs to shard {shard} of cluster {cluster:?} of {tenant}, so the \
         store belongs to another platform"
    )]
    Foreign {
        /// Tenant of the snapshot.
        tenant: TenantId,
        /// Cluster of the snapshot.
        cluster: String,
        /// Shard of the snapshot.
        shard: String,
    },
    /// The log was trimmed while the snapshot was read, so there is a newer one.
    #[error("reading a newer snapshot: the log was trimmed while the newest one was read")]
    Overtaken,
    /// The snapshot belongs to another stream, or to another history of this one.
    #[error(
        "waiting for another snapshot: the newest, with {} records, doesn't match the history of the log",
        Lsn::count(*.held)
    )]
    OtherHistory {
        /// Last position in the snapshot.
        held: Option<Lsn>,
    },
}

/// Loads the initial data. Returns once the image has some.
pub(super) async fn load_initial_data(replica: &Replica) -> Result<(), Halted> {
    let own = Source::own(replica, Slots::all());
    let mut pause = PAUSE_MIN;
    loop {
        let log = describe(replica, own.stream).await;
        note_losses(replica, &log);
        let reason = match load(replica, &own, &log).await {
            Ok(snapshot) => {
                replica.start_with(snapshot);
                return Ok(());
            }
            Err(NoSnapshot::Unfit(unfit)) => return Err(unfit.into()),
            Err(reason) => reason,
        };
        if let Some(heritage) = Heritage::of(replica) {
            // Boxed, so that the task of every other replica stays small.
            match Box::pin(inherit(replica, heritage)).await {
                Ok(()) => return Ok(()),
                Err(reason) => replica.note_waiting(None, &reason),
            }
            sleep(pause).await;
            pause = (pause * 2).min(PAUSE_MAX);
            continue;
        }
        let obstacle = match reason {
            NoSnapshot::NoStore => return Err(Broken::NoSnapshots.into()),
            NoSnapshot::Overtaken | NoSnapshot::Unfit(_) => None,
            // The content of the store is unknown.
            NoSnapshot::NoAnswer(_) => Some(Obstacle::NoSnapshot),
            NoSnapshot::NewerEngine { .. } => Some(Obstacle::NewerSnapshot),
            NoSnapshot::Missing
            | NoSnapshot::TooOld { .. }
            | NoSnapshot::OtherHistory { .. }
            | NoSnapshot::Foreign { .. } => Some(log.trim.map_or(Obstacle::NoSnapshot, |_| Obstacle::Stranded)),
        };
        replica.note_waiting(obstacle, &reason);
        sleep(pause).await;
        pause = (pause * 2).min(PAUSE_MAX);
    }
}

/// Loads the data with which a stream is read. Returns `None` if it is read from its first record. `log` is a description from before the
/// call.
pub(super) async fn load(
    replica: &Replica,
    source: &Source,
    log: &Description,
) -> Result<Option<Snapshot>, NoSnapshot> {
    if source.needs_snapshot(log) {
        return load_newest(replica, source, log).await.map(Some);
    }
    // An empty stream has no snapshot.
    if log.tail.is_some() {
        let late = |late| Err(NoSnapshot::NoAnswer(Box::new(late)));
        let loading = timeout(OPTIONAL_SNAPSHOT_TIMEOUT, load_newest(replica, source, log));
        match loading.await.unwrap_or_else(late) {
            Ok(snapshot) => return Ok(Some(snapshot)),
            Err(NoSnapshot::NoStore | NoSnapshot::Missing) => {}
            // The records lead to the same data.
            Err(unfit @ NoSnapshot::Unfit(_)) => return Err(unfit),
            Err(reason) => {
                let why = error_chain(&reason);
                warn!(?replica, why, "loading all records from the log instead of a snapshot");
            }
        }
    }
    // No snapshot is read.
    let reading = replica.state.borrow_mut().start_loading(log.appended_bytes);
    reading.send_replace(Some(Reading::default()));
    Ok(None)
}

/// Checks that [`load_initial_data`] would succeed now, and without waiting for the store. Reads the whole snapshot, but keeps no key.
pub(super) async fn check_reload(replica: &Replica) -> Result<(), NoSnapshot> {
    // The semaphore is never closed.
    let _permit = replica.services.budget.reload_checks.acquire().await;
    let (own, log) = (
        Source::own(replica, Slots::of([])),
        describe(replica, replica.stream()).await,
    );
    if log.tail.is_none() && !own.needs_snapshot(&log) {
        return Ok(());
    }
    let reading = async {
        let snapshots = replica.services.snapshots.as_ref().ok_or(NoSnapshot::NoStore)?;
        let subset = Subset {
            slots: own.slots.clone(),
            memory_bytes_max: usize::MAX,
        };
        let newest = snapshots.newest(
            own.stream,
            subset,
            image_options(&replica.cluster()),
            watch::Sender::default(),
        );
        let snapshot = newest.await.map_err(NoSnapshot::NoAnswer)?.ok_or(NoSnapshot::Missing)?;
        check(replica, &own, &snapshot, log.trim).await
    };
    match reading.await {
        Err(reason) if own.needs_snapshot(&log) || matches!(reason, NoSnapshot::NoAnswer(_)) => Err(reason),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Loads the newest snapshot, if the log continues it.
async fn load_newest(replica: &Replica, source: &Source, log: &Description) -> Result<Snapshot, NoSnapshot> {
    let snapshots = replica.services.snapshots.as_ref().ok_or(NoSnapshot::NoStore)?;
    // The semaphore is never closed.
    let permit = replica.services.budget.loads.acquire().await;
    info!(?replica, "reading the newest snapshot");
    let asked_at = replica.clock().boot();
    let read = async |memory_bytes_max: usize| {
        let (options, slots) = (image_options(&replica.cluster()), source.slots.clone());
        let reading = replica.state.borrow_mut().start_loading(log.appended_bytes);
        let (progress, subset) = (
            reading.subscribe(),
            Subset {
                slots,
                memory_bytes_max,
            },
        );
        let newest = snapshots.newest(source.stream, subset, options, reading).await;
        newest.map_err(|error| match error.is::<TooLarge>() {
            true => {
                let stored_bytes = progress.borrow().map_or(0, |reading| reading.memory_bytes);
                NoSnapshot::Unfit(replica.unfit(stored_bytes.max(memory_bytes_max as u64)))
            }
            false => NoSnapshot::NoAnswer(error),
        })
    };
    let mut _borrowed = None;
    let newest = if source.stream != replica.stream() {
        read(room_bytes(replica).unwrap_or(usize::MAX)).await
    } else {
        match read(replica.own_bytes()).await {
            Err(NoSnapshot::Unfit(unfit)) => {
                let (memory_bytes_max, share) = replica.borrow_for(unfit).ok_or(NoSnapshot::Unfit(unfit))?;
                _borrowed = Some(share);
                read(memory_bytes_max).await
            }
            newest => newest,
        }
    };
    let snapshot = newest?.ok_or(NoSnapshot::Missing)?;
    drop(permit);
    if let Err(reason) = check(replica, source, &snapshot, log.trim).await {
        drop_in_background(snapshot);
        return Err(reason);
    }
    let (keys, took) = (
        snapshot.image.keyspace().len(),
        replica.clock().boot().elapsed_since(asked_at),
    );
    info!(
        ?replica,
        lsn = Lsn::count(snapshot.lsn),
        keys,
        ?took,
        "loaded a snapshot"
    );
    replica.tallies.snapshots.update(|count| count + 1);
    Ok(snapshot)
}

/// Checks that the snapshot belongs to this shard and has a supported engine version. The history can't prove the former: at
/// position 0 it is the same for all streams with this id.
fn check_origin(replica: &Replica, source: &Source, snapshot: &Snapshot) -> Result<(), NoSnapshot> {
    let Snapshot {
        tenant, cluster, shard, ..
    } = snapshot;
    let own = replica.cluster();
    if (*tenant, cluster, shard) != (own.tenant, &own.name, &source.name) {
        return Err(NoSnapshot::Foreign {
            tenant: *tenant,
            cluster: cluster.clone(),
            shard: shard.clone(),
        });
    }
    let (written, known) = (snapshot.engine_version, replica.config.engine_version);
    if written > known {
        return Err(NoSnapshot::NewerEngine { written, known });
    }
    Ok(())
}

/// Returns the description of the stream, once the stream exists and the log answers.
pub(super) async fn describe(replica: &Replica, stream: StreamId) -> Description {
    loop {
        let answer = replica.services.log.describe(vec![stream]).next().await;
        let outcome = answer.map(|answer| answer.outcome);
        replica.health.awaits_log.set(!matches!(outcome, Some(Ok(_))));
        match outcome {
            Some(Ok(Some(status))) => return status.description,
            Some(Ok(None) | Err(_)) | None => tokio::time::sleep(DESCRIBE_RETRY_AFTER).await,
        }
    }
}

/// Checks that the snapshot belongs to the shard, and that the log continues it.
async fn check(replica: &Replica, source: &Source, snapshot: &Snapshot, trim: Option<Lsn>) -> Result<(), NoSnapshot> {
    check_origin(replica, source, snapshot)?;
    let stream = source.stream;
    let position = LogPosition {
        tail: snapshot.lsn,
        chain: snapshot.chain,
    };
    let held = position.tail;
    if let Some(trim) = trim.filter(|trim| held < Some(*trim)) {
        return Err(NoSnapshot::TooOld { held, trim });
    }
    // Describe the stream again: the log must have at least the records of the snapshot.
    let log = describe(replica, stream).await;
    let is_its_own = match held.cmp(&log.tail) {
        Ordering::Less => is_followed(replica, stream, position).await?,
        Ordering::Equal => position.chain == log.chain,
        Ordering::Greater => false,
    };
    is_its_own.then_some(()).ok_or(NoSnapshot::OtherHistory { held })
}

/// Whether the next record, which must exist, follows this position. The record is read again when it is applied.
async fn is_followed(replica: &Replica, stream: StreamId, position: LogPosition) -> Result<bool, NoSnapshot> {
    let Some(next) = Lsn::after(position.tail) else {
        return Ok(false);
    };
    let mut batches = Batches::of(stream);
    loop {
        match batches.reported(&*replica.services.log, next).await {
            Ok(batch) => {
                let first = batch.numbered().next();
                return Ok(first.is_some_and(|(lsn, record)| lsn == next && record.fits(lsn, position.chain)));
            }
            Err(TailError::Trimmed { .. }) => return Err(NoSnapshot::Overtaken),
            Err(TailError::NoStream | TailError::Interrupted(_)) => sleep(DESCRIBE_RETRY_AFTER).await,
        }
    }
}

impl Replica {
    /// Starts with a snapshot, or else with the image as it is.
    pub(super) fn start_with(&self, snapshot: Option<Snapshot>) {
        if let Some(mut snapshot) = snapshot {
            snapshot.image.discard_by(drop_in_background);
            let mut state = self.state.borrow_mut();
            state.position = LogPosition {
                tail: snapshot.lsn,
                chain: snapshot.chain,
            };
            state.written_at = snapshot.written_at;
            state.written_by = state.written_by.max(snapshot.engine_version);
            state.image = snapshot.image;
        }
        self.reporting.needed_bytes.set(0);
        // The limits may have changed since the snapshot was requested.
        self.apply_limits();
        let _ = self.count_excess();
        self.reporting.note_trouble(None);
        self.advance(Event::Loaded);
    }

    /// Notes that the replica has no data to show because no snapshot can be used.
    pub(super) fn note_waiting(&self, obstacle: Option<Obstacle>, reason: &dyn std::error::Error) {
        let why = error_chain(reason);
        if self.reporting.note_trouble(Some(why.clone())) {
            warn!(replica = ?self, why, "the shard has no initial data, retrying");
        }
        // The progress was that of an unusable snapshot.
        self.state.borrow_mut().loading = None;
        self.advance(Event::Obstructed(obstacle));
    }
}
