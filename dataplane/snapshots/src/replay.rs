//! Replay of records by the parser of a job, concurrently with reading them.
//! Guarantees that only one batch is in flight, and that a shard that exceeds the memory limit ends the replay. The data always corresponds
//! to the end of a turn: a turn with several records is applied when its last record arrives. Positions and times are taken from the
//! records, never from the parser.

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use tenure_engine::slices::PAYLOAD_VERSION;
use tenure_log::{Chain, EngineVersion, Record};
use tenure_types::{BootTime, Clock, WallTime};

use crate::archive::{put_record, stored_bytes};
use crate::parser::{Answer, Parser, ParserError, Reason, Request, Summary};

/// Newest supported engine version, which is that of the data nodes.
pub(crate) const ENGINE_VERSION: EngineVersion = EngineVersion::new(PAYLOAD_VERSION);

/// Time after which a parser answers although records of its batch are left, so that slow records don't look like a hang.
const ANSWER_INTERVAL: Duration = Duration::from_secs(1);

/// Description of the data in a parser, at some position of its stream.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Data {
    /// Time when the newest applied record was written.
    pub(crate) written_at: WallTime,
    /// Newest engine version that wrote any applied record.
    pub(crate) engine_version: EngineVersion,
}

impl Data {
    /// Data of a stream that began empty, before its first record. A new parser has it.
    pub(crate) const EMPTY: Self = Self {
        written_at: WallTime::from_unix_millis(0),
        engine_version: EngineVersion::new(0),
    };
}

/// Error when replaying records.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReplayError {
    /// The records were written by a newer engine, because data nodes were upgraded before the snapshotter.
    #[error(
        "the stream has records of engine version {found}, but this snapshotter supports only up to {ENGINE_VERSION}: upgrade it"
    )]
    Newer {
        /// Engine version of the records.
        found: EngineVersion,
    },
    /// A record contains invalid effects.
    #[error("a record cannot be replayed")]
    Unreadable(#[from] Reason),
    /// The shard needs more memory than its job has reserved. A failure only if that is all the memory of the snapshotter.
    #[error(
        "the shard needs more than the {memory_bytes_max} bytes that the snapshotter may use: raise its memory_bytes"
    )]
    TooLarge {
        /// Memory that the job has reserved.
        memory_bytes_max: u64,
    },
    /// The parser failed.
    #[error(transparent)]
    Parser(#[from] ParserError),
}

/// Replay in progress.
pub(crate) struct Replaying<'a> {
    parser: &'a mut Parser,
    data: Data,
    deadline: Option<Deadline>,
    /// Records that the parser has not applied yet.
    in_flight: Vec<Record>,
    /// Number of applied records, and the bytes charged for them.
    records: u64,
    charged_bytes: u64,
    /// The applied records, if the last of them ends a turn.
    cut: Option<Cut>,
}

/// Time after which a replay begins no further turn. The first turn is replayed in any case.
pub(crate) struct Deadline {
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) at: BootTime,
}

/// End of a replay.
pub(crate) enum End {
    /// All records were applied.
    Complete(Summary),
    /// The deadline has passed, and records are left.
    Cut(Cut),
}

/// Records that were replayed before the deadline. The last of them ends a turn.
#[derive(Clone, Copy)]
pub(crate) struct Cut {
    pub(crate) records: u64,
    pub(crate) charged_bytes: u64,
    /// Chain of the last record.
    pub(crate) chain: Chain,
}

impl<'a> Replaying<'a> {
    /// Begins a replay on the current data of the parser.
    pub(crate) fn begin(parser: &'a mut Parser, data: Data, deadline: Option<Deadline>) -> Self {
        Self {
            parser,
            data,
            deadline,
            in_flight: Vec::new(),
            records: 0,
            charged_bytes: 0,
            cut: None,
        }
    }

    /// Adds the next records, in order. Returns false if the replay is cut. Then no more may be added.
    pub(crate) async fn add(&mut self, records: Vec<Record>) -> Result<bool, ReplayError> {
        if !self.catch_up().await? {
            return Ok(false);
        }
        self.in_flight = records;
        self.send().await
    }

    /// Returns the data with all turns that were replayed completely. `is_cut` is whether [`add`](Self::add) has returned false.
    pub(crate) async fn finish(mut self, is_cut: bool) -> Result<(Data, End), ReplayError> {
        let is_cut = is_cut || !self.catch_up().await?;
        let end = match self.cut.filter(|_| is_cut) {
            Some(cut) => End::Cut(cut),
            None => End::Complete(self.parser.end_replay().await?),
        };
        Ok((self.data, end))
    }

    /// Sends the records that are left, if there are any. Returns false if the replay is cut instead.
    async fn send(&mut self) -> Result<bool, ReplayError> {
        let left = self
            .deadline
            .as_ref()
            .map(|late| late.at.elapsed_since(late.clock.boot()));
        let time = left.unwrap_or(ANSWER_INTERVAL).min(ANSWER_INTERVAL);
        if self.in_flight.is_empty() || (self.cut.is_some() && time.is_zero()) {
            return Ok(self.in_flight.is_empty());
        }
        let mut body = BytesMut::with_capacity(self.in_flight.iter().map(stored_bytes).sum());
        for record in &self.in_flight {
            let found = record.engine_version;
            if found > ENGINE_VERSION {
                return Err(ReplayError::Newer { found });
            }
            put_record(&mut body, record);
        }
        let memory_bytes_max = self.parser.reserved_bytes;
        let request = Request::Replay { time, memory_bytes_max };
        self.parser.peer()?.send(&request, &body).await?;
        Ok(true)
    }

    /// Waits until the records in flight are applied. Returns false if the replay is cut before.
    async fn catch_up(&mut self) -> Result<bool, ReplayError> {
        while !self.in_flight.is_empty() {
            let memory_bytes_max = self.parser.reserved_bytes;
            let applied = match self.parser.peer()?.receive(self.in_flight.len()).await? {
                (Answer::Done, applied) if !applied.is_empty() => applied,
                (Answer::TooLarge, _) => return Err(ReplayError::TooLarge { memory_bytes_max }),
                (Answer::Unreadable(reason), _) => return Err(reason.into()),
                _ => return Err(ParserError::Invalid.into()),
            };
            for (record, ends_turn) in self.in_flight.drain(..applied.len()).zip(applied) {
                self.records += 1;
                self.charged_bytes += record.charged_bytes();
                let ends_turn = ends_turn != 0;
                self.cut = ends_turn.then_some(Cut {
                    records: self.records,
                    charged_bytes: self.charged_bytes,
                    chain: record.chain,
                });
                if ends_turn {
                    self.data.written_at = self.data.written_at.max(record.written_at);
                    self.data.engine_version = self.data.engine_version.max(record.engine_version);
                }
            }
            if !self.send().await? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
