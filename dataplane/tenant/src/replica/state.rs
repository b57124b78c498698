//! State of a replica: its image, the position of that in the stream, the pipeline of an owner, and the clients that wait for tickets.
//! Guarantees that clients are woken in the order in which they began to wait for the log. Never calls the log.

use std::collections::BTreeMap;
use std::rc::Rc;

use tenure_engine::{Image, ImageOptions, Mode, Random};
use tenure_log::EngineVersion;
use tenure_ownership::{Blocked, LogPosition, Pipeline, Ticket, Validity};
use tenure_types::{BootTime, Incarnation, Lsn, StreamId, WallTime};

use super::freshness::Freshness;
use super::loading::Progress;
use super::turn::PausedScript;
use crate::background::drop_in_background;
use crate::budget::{Budget, Share};
use crate::client::Client;
use crate::clocks::{Clocks, Reading};
use crate::frontend::Offset;
use crate::layout::{ClusterLayout, limit};
use crate::plugin::Evictor;

/// Record time of an image without records.
const BEFORE_ALL_RECORDS: WallTime = WallTime::from_unix_millis(0);

/// First engine version.
const FIRST_ENGINE: EngineVersion = EngineVersion::new(1);

/// Image and pipeline of a replica. A turn borrows it from its start to its end.
pub(super) struct State {
    pub(super) image: Image,
    /// Script that continues in a later turn.
    pub(super) script: Option<PausedScript>,
    /// Memory of the changes of the running transaction or script, as a part of that of the tenant's connections.
    pub(super) undoable_bytes: Share,
    /// Attached eviction policy.
    pub(super) evictor: Option<Evictor>,
    /// Position up to which the image holds the stream, even if that is within a sliced turn. For an owner: the position at the start
    /// of its epoch.
    pub(super) position: LogPosition,
    pub(super) freshness: Freshness,
    /// Progress of loading. `None` if the image is visible, or if there is nothing to load yet.
    pub(super) loading: Option<Progress>,
    /// Highest position that any earlier image held. Reset when the log has permanently lost records.
    pub(super) highest_position: Option<Lsn>,
    /// Number of record losses of the log at the time when the image was started or last compared with the log.
    pub(super) losses: u64,
    /// Time of the newest record that was applied to the image or created from it. A fencing token can raise it for the next record.
    pub(super) written_at: WallTime,
    /// Newest engine version that may have written to the stream, up to the highest position that an image here ever held. Older
    /// engines can't follow.
    pub(super) written_by: EngineVersion,
    /// Incarnation of the image.
    pub(super) incarnation: Incarnation,
    pub(super) random: Random,
    /// Pipeline of the epoch that the replica owns.
    pub(super) pipeline: Option<Box<Pipeline>>,
    /// Ticket before the first one of the current role.
    pub(super) role_start: Ticket,
    /// Newest released ticket of the last epoch that this replica owned and that has ended.
    pub(super) released_before: Ticket,
    pub(super) waiting: BTreeMap<Ticket, Vec<Rc<Client>>>,
}

impl State {
    /// Creates the state of a replica that has read nothing yet.
    pub(super) fn new(stream: StreamId, cluster: &ClusterLayout, budget: &Budget, seed: u64) -> Self {
        let mut random = Random::new(seed);
        Self {
            image: empty_image(cluster),
            script: None,
            undoable_bytes: budget.memory_bytes.take_anyway(0),
            evictor: None,
            position: LogPosition::start_of(stream),
            freshness: Freshness::default(),
            loading: None,
            highest_position: None,
            losses: 0,
            written_at: BEFORE_ALL_RECORDS,
            written_by: FIRST_ENGINE,
            incarnation: random_incarnation(&mut random),
            random,
            pipeline: None,
            role_start: Ticket::default(),
            released_before: Ticket::default(),
            waiting: BTreeMap::new(),
        }
    }

    /// Returns to the start of the stream with a new incarnation. The caller has replaced the image by an empty one.
    pub(super) fn rewind(&mut self, stream: StreamId) {
        self.highest_position = self.highest_position.max(self.committed_position());
        self.loading = None;
        self.position = LogPosition::start_of(stream);
        self.written_at = BEFORE_ALL_RECORDS;
        self.change_incarnation();
    }

    /// Draws a new incarnation, so that the log never grants this replica one of its earlier epochs again.
    pub(super) fn change_incarnation(&mut self) {
        self.incarnation = random_incarnation(&mut self.random);
    }

    /// Returns the state of an owner's lease.
    pub(super) fn lease(&self, now: BootTime) -> Option<Validity> {
        Some(self.pipeline.as_deref()?.validity(now))
    }

    /// Returns the highest position that any image here ever held.
    pub(super) fn highest_held(&self) -> Option<Lsn> {
        self.highest_position.max(self.position.tail)
    }

    /// Returns the last position that is known to be committed and that the image holds.
    pub(super) fn committed_position(&self) -> Option<Lsn> {
        match self.pipeline.as_deref() {
            Some(pipeline) if pipeline.has_loaded() => pipeline.committed(),
            Some(_) | None => self.position.tail,
        }
    }

    /// Returns that position in a form that other replicas can compare.
    pub(super) fn offset(&self) -> Offset {
        Offset {
            losses: self.losses,
            records: Lsn::count(self.committed_position()),
        }
    }

    /// Reads the clocks. Must be called before the lease is checked.
    pub(super) fn read_clocks(&mut self, clocks: &Clocks) -> Reading {
        let reading = clocks.read();
        if let Some(pipeline) = self.pipeline.as_deref_mut() {
            pipeline.note_clocks(reading.boot, reading.jumped_at);
        }
        reading
    }

    /// Returns how a command handles expired keys. `writes`: whether the command may write.
    pub(super) fn mode(&self, writes: bool) -> Mode {
        let open_bytes = self.image.effects_bytes();
        let pipeline = self.pipeline.as_deref();
        pipeline.map_or(Mode::Replica, |pipeline| pipeline.mode(open_bytes, writes))
    }

    /// Returns the reason why an owner refuses a write now.
    pub(super) fn refuses_writes(&self) -> Option<Blocked> {
        self.pipeline.as_deref()?.refuses_writes(self.image.effects_bytes())
    }

    pub(super) fn released(&self) -> Ticket {
        self.pipeline
            .as_deref()
            .map_or(self.role_start, |pipeline| pipeline.released())
    }

    /// Wakes a client once a ticket is released.
    pub(super) fn wake_when_released(&mut self, ticket: Ticket, client: &Rc<Client>) {
        if ticket.is_released(self.released()) {
            client.wake();
        } else {
            self.waiting.entry(ticket).or_default().push(Rc::clone(client));
        }
    }

    /// Wakes the clients whose replies may leave, or whose requests waited for that.
    pub(super) fn wake_released(&mut self) {
        let released = self.released();
        let mut clients = Vec::new();
        while let Some(first) = self
            .waiting
            .first_entry()
            .filter(|first| first.key().is_released(released))
        {
            clients.append(&mut first.remove());
        }
        wake_longest_waiting_first(&mut clients);
    }
}

/// Wakes the client that has waited longest first. Clients run in this order, and one large write may use up all new credit. In any
/// other order a busy client could always be first, and the writes of others would wait until they time out.
pub(super) fn wake_longest_waiting_first(clients: &mut [Rc<Client>]) {
    clients.sort_by_key(|client| client.held_since.get());
    clients.iter().for_each(|client| client.wake());
}

fn random_incarnation(random: &mut Random) -> Incarnation {
    loop {
        if let Some(incarnation) = Incarnation::new(random.next()) {
            return incarnation;
        }
    }
}

pub(super) fn empty_image(cluster: &ClusterLayout) -> Image {
    let mut image = Image::new(image_options(cluster));
    image.discard_by(drop_in_background);
    image
}

pub(super) fn image_options(cluster: &ClusterLayout) -> ImageOptions {
    ImageOptions {
        seed: cluster.seed,
        memory_bytes_max: Some(limit(cluster.spec.memory_bytes)),
        policy: cluster.spec.eviction_policy,
        request_bytes_max: limit(cluster.spec.request_bytes_max),
    }
}
