//! Status of a replica: decides whether a request runs, waits, is redirected or is refused, and what the replica reports.
//! Guarantees that only an owner with a valid lease writes, and that a replica serves reads only to clients that asked for a replica. A
//! request waits only while an owner is expected. Leaves to the data node the addresses in redirects, and the waits that don't depend on
//! the phase: for quotas, memory, scripts and pauses.

use tenure_engine::command::Flags;
use tenure_types::BootTime;

use super::{Life, Obstacle, Phase, Why};
use crate::{Blocked, STALENESS_MAX, Standing, Validity};

/// Status of a replica at one moment.
#[derive(Debug, Clone, Copy)]
pub struct Status {
    phase: Phase,
    standing: Standing,
    facts: Facts,
    /// Whether the deadline of waiting requests is still ahead.
    is_changing: bool,
    awaits_owner: bool,
    /// Reason why a primary refuses writes.
    pub blocked: Option<Blocked>,
}

/// Context for the decisions of a replica that is not the primary.
#[derive(Debug, Clone, Copy, Default)]
pub struct Facts {
    /// Whether clients see a Redis server without cluster support.
    pub is_standalone: bool,
    /// Whether a resharding or a handover is in progress.
    pub is_planned: bool,
    /// Whether the slot map names this replica as the primary.
    pub is_named_primary: bool,
    /// Whether the newest known epoch belongs to another node.
    pub knows_other_owner: bool,
    /// Whether the replica follows an owner whose lease has expired. The control plane may then fence for this replica at any moment.
    pub is_owner_silent: bool,
    /// Whether the last call to the log has failed.
    pub awaits_log: bool,
    /// Whether the replica follows, and lags by [`STALENESS_MAX`] or more.
    pub is_stale: bool,
    /// Whether it is the target of a move, and lacks writes that the old replica has acknowledged to WAIT.
    pub is_arriving: bool,
    /// Whether a request is waking the replica.
    pub is_requested: bool,
    /// Whether it has recently probed the primaries in its slot map.
    pub has_probed: bool,
    /// Whether the replica is sealed, and its address maps to no shard. It then answers like an empty node, so that a client which queries
    /// all primaries of an old slot map counts no key twice.
    pub is_spare: bool,
    /// Whether it is retired, but its shard still exists on other nodes.
    pub has_left_shard: bool,
}

/// Description of a request and its client.
#[derive(Debug, Clone, Copy)]
pub struct Request {
    /// Kind of the command.
    pub kind: Kind,
    /// Flags of the command.
    pub flags: Flags,
    /// Shard of its keys.
    pub keys: Keys,
    /// Role that the client expects of this node.
    pub choice: Choice,
    /// Whether the request may wait: the client is logged in, and the command is not part of a script or of EXEC.
    pub can_wait: bool,
    /// Whether the client connected through a URL.
    pub is_forwarded: bool,
    /// Whether the client connected through the reader URL.
    pub is_reader: bool,
    /// Whether the client has sent READONLY.
    pub is_readonly: bool,
    /// Whether the client has a subscription.
    pub is_subscriber: bool,
}

/// Kind of a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Command of the engine or of a plugin.
    Data,
    /// Command of the session that can name keys, such as WATCH or EVAL.
    Keyed,
    /// Command of the session that describes the cluster.
    Map,
    /// Any other command of the session.
    Session,
}

/// Shard of the keys of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Keys {
    /// The request has no keys.
    None,
    /// The keys belong to this shard.
    Here,
    /// The keys belong to another shard.
    Elsewhere,
}

/// Role that a client expects of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Choice {
    /// The client may assume that this node is the primary.
    Primary,
    /// A cluster client has connected to a replica. It sends commands such as SCAN there on purpose, and follows redirects.
    Any,
    /// The client has connected to a replica of a standalone cluster, and wants no redirects.
    Replica,
}

/// Decision about a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Admit {
    /// Run it.
    Run,
    /// Reply OK without running it: it is a write to a spare address, which has no keys or libraries.
    Skip,
    /// Hold it while [`Status::awaits_owner`] is true.
    AwaitOwner,
    /// Hold it until the primaries are probed. There is no failover during sleep, so the slot map may name a dead node.
    AwaitProbe,
    /// Redirect to the primary of the request's slot. Without a slot, to the primary of the shard that this address maps to.
    Redirect,
    /// Answer with this error.
    Refuse(Unavailable),
    /// Close the connection without a reply. The client can't follow redirects, but reaches the primary when it reconnects.
    Close,
}

/// Reason why a replica refuses a request. The text is the error for the client, and names the part that is at fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the texts describe the variants")]
pub enum Unavailable {
    #[error("LOADING Tenure is loading the dataset from the log")]
    Loading,
    #[error("LOADING The shard cannot load its data, because its log doesn't answer")]
    AwaitsLog,
    #[error("LOADING The shard cannot load its data, because the object store doesn't return its snapshot")]
    AwaitsSnapshot,
    #[error(
        "CLUSTERDOWN The shard cannot load its data, because the object store lacks its snapshot. Nothing was executed: try again later"
    )]
    Stranded,
    #[error(
        "CLUSTERDOWN The cluster is asleep, and its node has no free memory to wake it. Nothing was executed: try again later"
    )]
    NoRoom,
    #[error(
        "CLUSTERDOWN The shard cannot load its data, which needs more memory than its limit. Nothing was executed: raise the limit"
    )]
    TooLarge,
    #[error("CLUSTERDOWN The shard has no primary that can be reached. Nothing was executed: try again later")]
    NoPrimary,
    #[error("CLUSTERDOWN Hash slot not served")]
    SlotNotServed,
    #[error("CLUSTERDOWN The shard cannot reach its log, nothing was executed")]
    Lapsed,
    #[error("CLUSTERDOWN A newer version of Tenure writes the shard's data; upgrade this node")]
    Outdated,
    #[error(
        "CLUSTERDOWN The shard was replaced or deleted, and this node doesn't know its successor yet. Nothing was executed: use another node, or try again later"
    )]
    Deleted,
    #[error("CLUSTERDOWN The shard can't run with the settings of this node; an operator has to intervene")]
    Misconfigured,
    #[error("CLUSTERDOWN The shard stopped because its data doesn't match its log; an operator has to intervene")]
    Damaged,
    #[error("READONLY You can't write against a read only replica.")]
    ReadOnly,
    #[error("MASTERDOWN This replica can't reach its log, or is more than {} s behind it. Read from the primary", STALENESS_MAX.as_secs())]
    Stale,
    #[error("TRYAGAIN The log grants this shard no credit to write, nothing was executed")]
    NoCredit,
    #[error("TRYAGAIN The disks of the log are full, nothing was executed. An operator has to free some space")]
    DisksFull,
    #[error("TRYAGAIN The log has not committed the last writes of this shard yet, nothing was executed")]
    NoVerdict,
}

impl Life {
    /// Returns the status. `lease`: the state of the lease, if any. `facts` is lazy, so that the turns of a primary don't pay for it.
    #[inline]
    pub fn status(self, lease: Option<Validity>, now: BootTime, facts: impl FnOnce() -> Facts) -> Status {
        let (phase, standing) = (self.phase, self.phase.standing(lease));
        let facts = (standing != Standing::Primary).then(facts).unwrap_or_default();
        let is_changing = self.waits_until(now).is_some();
        let is_unowned = match standing {
            Standing::Loading | Standing::Replica => true,
            Standing::Lapsed => lease == Some(Validity::Unconfirmed),
            Standing::Primary | Standing::Asleep | Standing::Outdated | Standing::Broken | Standing::Sealed => false,
        };
        // Other nodes may learn of a new epoch before its owner does. The clients that they redirect here must not be redirected back.
        let is_next = || phase.is_taking_over() || phase.is_resting() || phase.is_close() || facts.is_owner_silent;
        let awaits_owner = match phase.is_asleep() {
            // The first request starts the timeout.
            true => is_changing || !facts.is_requested,
            false => is_unowned && is_changing && (!facts.knows_other_owner || is_next()),
        };
        Status {
            phase,
            standing,
            facts,
            is_changing,
            awaits_owner,
            blocked: None,
        }
    }
}

impl Status {
    /// Decides about a request.
    #[inline]
    pub fn admit(&self, request: &Request) -> Admit {
        if self.standing == Standing::Primary {
            return self.admit_at_primary(request);
        }
        let early = self.hold(request).or_else(|| self.route(request));
        early.unwrap_or_else(|| match request.kind {
            Kind::Data => self.admit_data(request),
            Kind::Keyed | Kind::Map | Kind::Session => self.admit_session(request),
        })
    }

    /// Returns the state that determines which commands run.
    #[inline]
    pub fn standing(&self) -> Standing {
        self.standing
    }

    /// Returns the standing for the control plane and for metrics.
    pub fn reported(&self) -> Standing {
        if self.phase.is_close() {
            Standing::Replica
        } else if self.facts.has_left_shard {
            // If this node got a replica of the shard again, the control plane would read `Sealed` as a sealed stream.
            Standing::Loading
        } else {
            self.standing
        }
    }

    /// Whether the replica is reported as waking: nothing prevents loading, and requests have not timed out.
    pub fn is_waking(&self) -> bool {
        let is_unobstructed = matches!(self.phase, Phase::Waking(..)) && self.phase.obstacle().is_none();
        is_unobstructed && self.is_changing && self.standing != Standing::Primary
    }

    /// Returns the standing for readiness checks of clients. Hides brief loading, because clients send no commands to a loading node.
    pub fn shown(&self) -> Standing {
        if self.phase.is_close() {
            Standing::Replica
        } else if self.phase.is_resting() && matches!(self.standing, Standing::Loading | Standing::Lapsed) {
            Standing::Asleep
        } else {
            self.standing
        }
    }

    /// Whether clients may read keys here.
    #[inline]
    pub fn shows_data(&self) -> bool {
        self.standing == Standing::Primary || self.standing == Standing::Replica && !self.facts.is_stale
    }

    /// Whether no owner can answer now, but one is expected soon.
    pub fn awaits_owner(&self) -> bool {
        self.awaits_owner
    }

    /// Returns [`Facts::is_spare`].
    pub fn is_spare(&self) -> bool {
        self.facts.is_spare
    }

    /// Whether the replica owns the shard, and answers the clients of the URL now or after a short wait.
    pub fn serves_soon(&self) -> bool {
        self.phase.owns() && (self.awaits_owner || !self.sends_forwarded_away())
    }

    /// Whether a replica that is not the primary can redirect clients. Not if its stream was deleted, because its slot map is outdated.
    pub fn redirects(&self) -> bool {
        !self.facts.is_standalone && self.phase != Phase::Stopped(Why::Deleted)
    }

    /// Whether this replica lets a starting node become ready: it is the primary, or follows one. A failed replica delays readiness only
    /// while another node serves the shard, because that node must not be stopped next. So a shard that is broken everywhere blocks no
    /// node. `is_served_elsewhere`: `None` until the log has answered.
    pub fn is_settled(&self, is_served_elsewhere: Option<bool>) -> bool {
        match self.standing {
            Standing::Primary | Standing::Sealed => true,
            Standing::Replica => is_served_elsewhere == Some(true),
            Standing::Broken if self.phase == Phase::Stopped(Why::Deleted) => true,
            Standing::Outdated | Standing::Broken => is_served_elsewhere == Some(false),
            Standing::Asleep => self.phase.is_resting(),
            Standing::Loading | Standing::Lapsed => self.phase.is_close() || self.phase.lacks_room(),
        }
    }

    /// Returns the error for a client of a URL that no replica has accepted.
    pub fn not_served(&self) -> Unavailable {
        match self.standing {
            Standing::Replica if self.facts.is_stale => Unavailable::Lapsed,
            Standing::Primary | Standing::Replica | Standing::Sealed => Unavailable::NoPrimary,
            Standing::Loading | Standing::Asleep | Standing::Lapsed | Standing::Outdated | Standing::Broken => {
                self.unavailable()
            }
        }
    }

    #[inline]
    fn admit_at_primary(&self, request: &Request) -> Admit {
        let writes = request.kind == Kind::Data && request.flags.has(Flags::WRITE);
        match self.blocked {
            _ if request.keys == Keys::Elsewhere => Admit::Redirect,
            _ if writes && request.is_reader => Admit::Refuse(Unavailable::ReadOnly),
            Some(Blocked::NoCredit) if writes => Admit::Refuse(Unavailable::NoCredit),
            Some(Blocked::DisksFull) if writes => Admit::Refuse(Unavailable::DisksFull),
            Some(Blocked::NoVerdict) if writes => Admit::Refuse(Unavailable::NoVerdict),
            Some(_) | None => Admit::Run,
        }
    }

    /// Decides whether a request waits, or its client has to reconnect.
    fn hold(&self, request: &Request) -> Option<Admit> {
        let Facts {
            is_standalone,
            is_planned,
            has_probed,
            ..
        } = self.facts;
        // Cluster clients stay connected during a planned change, so commands such as PING wait instead of failing.
        let is_refused_briefly =
            || is_planned && !is_standalone && request.kind != Kind::Data && self.admit_session(request) != Admit::Run;
        let is_map_old = self.phase.is_asleep() && self.phase.is_resting() && !is_standalone && !has_probed;
        if !request.can_wait {
            None
        } else if self.awaits_owner && (self.needs_owner(request) || is_refused_briefly()) {
            Some(Admit::AwaitOwner)
        } else if request.kind == Kind::Map && is_map_old {
            Some(Admit::AwaitProbe)
        } else {
            (request.is_forwarded && self.sends_forwarded_away() && self.needs_owner(request)).then_some(Admit::Close)
        }
    }

    /// Whether only the owner can answer: the command accesses the shard's data, and isn't a read that a replica may serve.
    fn needs_owner(&self, request: &Request) -> bool {
        let is_about_data = match request.kind {
            Kind::Data => true,
            // Shard channels have slots, but any replica of the shard serves them.
            _ if request.flags.has(Flags::PUBSUB) => false,
            _ if self.shown() == Standing::Asleep => request.uses_data(),
            Kind::Keyed => true,
            Kind::Map | Kind::Session => request.flags.has(Flags::NEEDS_OWNER),
        };
        let is_allowed = request.choice == Choice::Replica || request.is_readonly && request.flags.has(Flags::READONLY);
        is_about_data && request.keys != Keys::Elsewhere && !(self.standing == Standing::Replica && is_allowed)
    }

    /// Whether the clients of the URL have to reconnect to reach the primary.
    fn sends_forwarded_away(&self) -> bool {
        let is_left = match self.standing {
            Standing::Primary | Standing::Asleep => false,
            Standing::Replica | Standing::Lapsed | Standing::Outdated | Standing::Sealed => true,
            // Without another owner they stay, and get an error with the reason.
            Standing::Loading | Standing::Broken => self.facts.knows_other_owner,
        };
        is_left && self.facts.is_standalone && !self.phase.is_resting()
    }

    /// Decides whether a request belongs to another node.
    fn route(&self, request: &Request) -> Option<Admit> {
        let has = |flags| request.flags.has(flags);
        let (follows, is_named) = (self.standing == Standing::Replica, self.facts.is_named_primary);
        let is_sealed = self.standing == Standing::Sealed;
        // Commands such as SCAN read keys without naming one.
        let reads_any_key = follows && has(Flags::READONLY) && request.choice == Choice::Primary;
        match request.keys {
            _ if request.choice == Choice::Replica && !is_sealed => None,
            Keys::None if !reads_any_key => None,
            Keys::Elsewhere => Some(Admit::Redirect),
            // The slot map doesn't have the children yet.
            _ if is_sealed => Some(Admit::Refuse(Unavailable::SlotNotServed)),
            _ if has(Flags::PUBSUB) || is_named && !follows || request.is_readonly && has(Flags::READONLY) => None,
            // A redirect would point back to this node.
            _ if is_named => Some(Admit::Refuse(Unavailable::SlotNotServed)),
            // A script is redirected when it tries to write.
            _ if follows && request.is_readonly && has(Flags::RUNS_SCRIPT) => None,
            Keys::None | Keys::Here => Some(Admit::Redirect),
        }
    }

    fn admit_data(&self, request: &Request) -> Admit {
        let writes = request.flags.has(Flags::WRITE);
        match self.standing {
            Standing::Sealed if !self.facts.is_spare => Admit::Redirect,
            Standing::Sealed if writes => Admit::Skip,
            Standing::Sealed => Admit::Run,
            standing if writes && (request.is_reader || standing == Standing::Replica) => {
                Admit::Refuse(Unavailable::ReadOnly)
            }
            Standing::Replica if !self.facts.is_stale && !self.facts.is_arriving => Admit::Run,
            Standing::Primary => self.admit_at_primary(request),
            Standing::Replica
            | Standing::Loading
            | Standing::Asleep
            | Standing::Lapsed
            | Standing::Outdated
            | Standing::Broken => Admit::Refuse(self.unavailable()),
        }
    }

    fn admit_session(&self, request: &Request) -> Admit {
        let has = |flags| request.flags.has(flags);
        // Allows PING from subscribers and pools. Even without data, the replica delivers messages and redirects or holds requests.
        let answers_ping = request.is_subscriber || self.phase.is_close() || self.standing == Standing::Sealed;
        let is_allowed = match self.standing {
            _ if has(Flags::ALLOW_SUBSCRIBED) && answers_ping => true,
            _ if self.shown() == Standing::Asleep && !request.uses_data() => true,
            Standing::Primary => true,
            Standing::Loading | Standing::Asleep => has(Flags::LOADING),
            Standing::Replica => has(Flags::STALE) || !self.facts.is_stale,
            Standing::Lapsed | Standing::Outdated | Standing::Broken => has(Flags::STALE),
            Standing::Sealed => {
                let has_no_effect = has(Flags::NEEDS_OWNER) && (!has(Flags::WRITE) || self.facts.is_spare);
                has_no_effect || has(Flags::STALE) || has(Flags::ALLOW_BUSY)
            }
        };
        match is_allowed {
            true => Admit::Run,
            false if self.standing == Standing::Sealed => Admit::Redirect,
            false => Admit::Refuse(self.unavailable()),
        }
    }

    /// Returns the reason why the replica serves no data.
    fn unavailable(&self) -> Unavailable {
        match (self.phase, self.phase.obstacle()) {
            (Phase::Stopped(Why::Outdated), _) | (_, Some(Obstacle::NewerSnapshot)) => Unavailable::Outdated,
            (Phase::Stopped(Why::Deleted), _) => Unavailable::Deleted,
            (Phase::Stopped(Why::Misconfigured), _) => Unavailable::Misconfigured,
            (Phase::Stopped(Why::Damaged), _) => Unavailable::Damaged,
            (_, Some(Obstacle::Stranded)) => Unavailable::Stranded,
            (_, Some(Obstacle::NoRoom)) => Unavailable::NoRoom,
            (_, Some(Obstacle::TooLarge)) => Unavailable::TooLarge,
            _ if self.standing == Standing::Lapsed => Unavailable::Lapsed,
            _ if self.facts.is_stale => Unavailable::Stale,
            _ if self.facts.awaits_log => Unavailable::AwaitsLog,
            (_, Some(Obstacle::NoSnapshot)) => Unavailable::AwaitsSnapshot,
            (_, None) => Unavailable::Loading,
        }
    }
}

impl Request {
    /// Returns a request that is already routed and can't wait, such as a command in a transaction.
    #[inline]
    pub const fn routed(kind: Kind, flags: Flags) -> Self {
        Self {
            kind,
            flags,
            keys: Keys::None,
            choice: Choice::Any,
            can_wait: false,
            is_forwarded: false,
            is_reader: false,
            is_readonly: false,
            is_subscriber: false,
        }
    }

    /// Whether the command counts as activity, and wakes the cluster. PING and commands that Redis allows while loading or stale do not.
    #[inline]
    pub fn uses_data(&self) -> bool {
        let has_any = |flags: &[Flags]| flags.iter().any(|flag| self.flags.has(*flag));
        match self.kind {
            Kind::Data => true,
            _ if has_any(&[Flags::PUBSUB]) => false,
            Kind::Keyed => true,
            Kind::Map | Kind::Session => {
                has_any(&[Flags::NEEDS_OWNER, Flags::RUNS_SCRIPT])
                    || !has_any(&[Flags::LOADING, Flags::STALE, Flags::ALLOW_SUBSCRIBED])
            }
        }
    }
}
