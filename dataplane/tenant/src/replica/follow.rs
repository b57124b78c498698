//! Reads the stream into the image: to catch up before an epoch is served, and to follow the owner.
//! Guarantees that each record is applied once and in order, only if it follows the record before it, and that a sliced turn becomes
//! visible as a whole. Reading can be interrupted at any point, and resumes at the position of the image. Records of a newer engine
//! version are never applied. A replica never shows older data than before. After the log has permanently lost records, nothing is
//! shown until the image was compared with the remaining log. Yields between batches, so that a long log doesn't block other
//! replicas of the worker. Leaves to `loss` how losses are detected and what happens to the image.

use std::convert::Infallible;
use std::time::Duration;

use tenure_engine::EffectError;
use tenure_log::{Description, Record, TailBatch, TailError};
use tenure_ownership::LogPosition;
use tenure_ownership::life::{Event, Phase, Why};
use tenure_types::Lsn;
use tokio::time::Instant;
use tracing::{debug, error, warn};

use super::Replica;
use super::halted::{Broken, Halted};
use super::initial_data::{DESCRIBE_RETRY_AFTER, describe, load_initial_data};
use super::invalidate::send_invalidations;
use super::loss::{discard_lost, note_losses};
use super::succession::claim_address;
use crate::batches::Batches;

/// Pause before reading resumes after an interruption.
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// Applies the records of other owners, and never returns. Makes the image visible once it holds everything that was in the stream
/// at the beginning. Replaces an image that needs trimmed records or holds lost ones.
pub(super) async fn follow(replica: &Replica) -> Result<Infallible, Broken> {
    loop {
        let losses = replica.signals.reported_losses();
        if losses > replica.losses() {
            replica.advance(Event::Doubted);
        }
        let began = Instant::now();
        let halted = tokio::select! {
            followed = follow_on(replica) => match followed { Err(halted) => halted },
            () = replica.signals.further_loss(losses) => continue,
        };
        match halted {
            Halted::Trimmed { .. } => {
                warn!(?replica, %halted, "the log has trimmed records that the shard needs, reloading its data");
                replica.discard_image();
                // The log node that answers `describe` may lag behind the one that reported the trim.
                tokio::time::sleep(DESCRIBE_RETRY_AFTER).await;
            }
            Halted::Unfit(unfit) => replica.wait_for_memory(unfit, began.elapsed()).await,
            Halted::Sealed => replica.redirect_clients(),
            Halted::Newer { .. } => {
                error!(?replica, %halted, "the shard stops before a record of a newer engine version");
                replica.reporting.note_trouble(Some(halted.to_string()));
                replica.advance(Event::Stopped(Why::Outdated));
                return std::future::pending().await;
            }
            Halted::Broken(mismatch @ (Broken::Mismatch { .. } | Broken::OtherHistory { .. })) => {
                replica.advance(Event::Doubted);
                let log = describe(replica, replica.stream()).await;
                if log.losses() == 0 {
                    return Err(mismatch);
                }
                discard_lost(replica, &log);
                // The log node that served the lost records may keep running for a moment.
                tokio::time::sleep(DESCRIBE_RETRY_AFTER).await;
            }
            Halted::Broken(broken) => return Err(broken),
        }
    }
}

async fn follow_on(replica: &Replica) -> Result<Infallible, Halted> {
    if let Phase::Sealed | Phase::Stopped(_) = replica.phase() {
        return std::future::pending().await;
    }
    if !replica.phase().has_data() {
        load_initial_data(replica).await?;
    }
    claim_address(replica).await;
    if !replica.phase().is_resting() {
        replica.scripts.resume(&replica.state.borrow().image.metadata().scripts);
    }
    replica.check_unsealed()?;
    if replica.phase().is_catching_up() {
        let asked_at = replica.clock().boot();
        let now = describe_up_to_date(replica).await;
        catch_up(
            replica,
            LogPosition {
                tail: now.tail,
                chain: now.chain,
            },
        )
        .await?;
        note_losses(replica, &now);
        replica.note_tail(asked_at, now.tail);
        replica.fit.unfit.set(None);
        replica.advance(Event::CaughtUp);
    }
    read_while(replica, |_| true).await?;
    // Reading ends only with an error.
    std::future::pending().await
}

/// Applies all records up to `end`, and checks that the history matches there. Fails at a seal, so a sealed image is never served.
pub(super) async fn catch_up(replica: &Replica, end: LogPosition) -> Result<(), Halted> {
    let is_behind = |position: LogPosition| position.tail < end.tail;
    if is_behind(replica.position()) {
        read_while(replica, is_behind).await?;
    }
    replica.check_unsealed()?;
    let position = replica.position();
    if position == end {
        Ok(())
    } else {
        Err(Broken::OtherHistory { at: position.tail }.into())
    }
}

/// Like [`describe`], but waits until the description covers everything that this replica ever held, because clients have seen it.
/// Doesn't wait for lost records.
async fn describe_up_to_date(replica: &Replica) -> Description {
    loop {
        let now = describe(replica, replica.stream()).await;
        if now.tail >= replica.state.borrow().highest_held() || now.losses() > 0 {
            return now;
        }
        tokio::time::sleep(DESCRIBE_RETRY_AFTER).await;
    }
}

/// Reads and applies records until `more` returns false. Checks it after each record.
async fn read_while(replica: &Replica, more: impl Fn(LogPosition) -> bool) -> Result<(), Halted> {
    let mut pause = PAUSE_MIN;
    let mut batches = Batches::of(replica.stream());
    loop {
        let Some(from) = Lsn::after(replica.position().tail) else {
            return Err(Broken::NoPositionsLeft.into());
        };
        let late = replica.lags_behind_leader(batches.late_after());
        let batch = tokio::select! {
            biased;
            batch = batches.next(&*replica.services.log, from) => batch,
            () = late => {
                warn!(?replica, ?from, "a log node is late with records that its leader reports, asking another one, too");
                batches.note_late();
                continue;
            }
        };
        match batch {
            Ok(batch) => {
                replica.apply(&batch, &more).await?;
                pause = PAUSE_MIN;
                if !more(replica.position()) {
                    return Ok(());
                }
                tokio::task::yield_now().await;
            }
            Err(TailError::Trimmed { trim }) => return Err(Halted::Trimmed { trim }),
            Err(error @ (TailError::NoStream | TailError::Interrupted(_))) => {
                debug!(?replica, %error, "reading the log was interrupted");
                tokio::time::sleep(pause).await;
                pause = (pause * 2).min(PAUSE_MAX);
            }
        }
    }
}

impl Replica {
    /// Returns the position of the image in the stream. For an owner: the position at the start of its epoch.
    pub(super) fn position(&self) -> LogPosition {
        self.state.borrow().position
    }

    /// Returns the number of losses of the log when the image was started or last compared with the log.
    pub(super) fn losses(&self) -> u64 {
        self.state.borrow().losses
    }

    /// Resolves when the image has lacked records that the leader reported for this long.
    async fn lags_behind_leader(&self, silence: Duration) {
        let mut observed = self.signals.observed.subscribe();
        let mut since: Option<Instant> = None;
        loop {
            // Don't hold the borrow across an await: it locks the channel.
            let status = *observed.borrow_and_update();
            let lacks = status.is_some_and(|status| self.position().tail < status.description.tail);
            since = lacks.then(|| since.unwrap_or_else(Instant::now));
            let until = since.map(|since| since + silence);
            tokio::select! {
                changed = observed.changed() => if changed.is_err() {
                    return std::future::pending().await;
                },
                // An unchanged status isn't reported again.
                () = tokio::time::sleep_until(until.unwrap_or_else(Instant::now)), if until.is_some() => {
                    if self.position().tail < status.and_then(|status| status.description.tail) {
                        return;
                    }
                }
            }
        }
    }

    async fn apply(&self, batch: &TailBatch, more: &impl Fn(LogPosition) -> bool) -> Result<(), Halted> {
        for (lsn, record) in batch.numbered() {
            self.give_way().await;
            let LogPosition { tail, chain } = self.position();
            // An owner reads up to its fence, not further.
            if !more(LogPosition { tail, chain }) {
                break;
            }
            if Lsn::after(tail) != Some(lsn) || !record.fits(lsn, chain) {
                return Err(Broken::Mismatch { at: lsn }.into());
            }
            if record.engine_version > self.config.engine_version {
                return Err(Halted::Newer {
                    at: lsn,
                    version: record.engine_version,
                    known: self.config.engine_version,
                });
            }
            self.replay(lsn, record)
                .map_err(|source| Broken::Unreadable { at: lsn, source })?;
            self.check_unsealed()?;
            if self.state.borrow().loading.is_some() {
                self.count_excess()?;
            }
        }
        Ok(())
    }

    fn check_unsealed(&self) -> Result<(), Halted> {
        let seal = self.state.borrow().image.metadata().seal;
        seal.map_or(Ok(()), |_| Err(Halted::Sealed))
    }

    fn replay(&self, lsn: Lsn, record: &Record) -> Result<(), EffectError> {
        let mut state = self.state.borrow_mut();
        if self.frontend.tracking.is_used() {
            state.image.record_changed_keys();
        }
        let is_whole = state
            .image
            .replay_record(record.epoch, record.written_at, &record.payload)?;
        if let Some(changed) = state.image.take_changed_keys() {
            self.frontend.tracking.note_changes(&changed, None);
            send_invalidations(&self.frontend, &state);
        }
        state.written_by = state.written_by.max(record.engine_version);
        state.position = LogPosition {
            tail: Some(lsn),
            chain: record.chain,
        };
        state.freshness.note_applied(Some(lsn));
        if let Some(progress) = &mut state.loading {
            progress.replayed(record);
        }
        // Record times never decrease, so later records must not be older.
        state.written_at = state.written_at.max(record.written_at);
        self.frontend.note_applied(state.offset());
        if !is_whole {
            return Ok(());
        }
        self.frontend.note_replayed(state.image.written());
        self.reporting.news.note_activity();
        Ok(())
    }
}
