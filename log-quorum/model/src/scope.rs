//! Scopes: limits for the exhaustive search.
//! A scope limits the number of epochs, records and leader changes. Within these limits, every order of events is
//! tried, with every loss, delay and repetition of messages, and every permitted drift of the clocks.
//! A scope with everything enabled would never finish, so each one enables what its question requires.

/// Ticks of a clock. In one step of true time a clock advances by one or two ticks, chosen separately for each step. So
/// the rates differ by at most a factor of two: ρ is one third, and (1+ρ)/(1−ρ) is exactly 2. A step is the smallest
/// unit of time: a wait that is too short by less than one step isn't detected. The arithmetic is exact, and the search
/// shows which of its terms are necessary.
pub type Ticks = u8;

/// Maximum ratio of two clock rates, (1+ρ)/(1−ρ).
pub const DRIFT: Ticks = 2;

/// Maximum lease that a fence may request, the constant `L_max` of the quorum.
pub const LEASE_MAX: Ticks = 2;

/// Maximum number of processes in a scope.
pub const PROCESSES_MAX: usize = 3;
/// Maximum number of records in a scope.
pub const RECORDS_MAX: usize = 3;
/// Maximum number of log entries in a scope: three fences, two releases and three records.
pub const LOG_MAX: usize = 8;
/// Maximum number of proposals that the leader has not committed yet.
pub const PENDING_MAX: usize = 2;

/// Limits of one search.
#[derive(Clone, Copy, Debug)]
pub struct Scope {
    /// Short name for tests and for the printed table.
    pub name: &'static str,
    /// Description of what the scope covers.
    pub about: &'static str,
    /// Node of each process. Two processes on one node are two incarnations that run at the same time, for example if
    /// the old process survives the start of its successor.
    pub nodes: &'static [u8],
    /// Lease lengths that a fence may request.
    pub leases: &'static [Ticks],
    /// Maximum number of epochs, including the first one.
    pub epochs: u8,
    /// Maximum number of records, over all processes.
    pub records: u8,
    /// Maximum number of leader changes in the log.
    pub elections: u8,
    /// Whether an owner may release its epoch.
    pub releases: bool,
    /// Whether a replica may nominate itself, with any expected tail.
    pub self_nomination: bool,
    /// Whether the current owner may be fenced in favour of itself.
    pub fence_in_place: bool,
    /// Whether the leader of the log maintains `clear_at` and `old_until`, and answers with `clear_in`.
    pub shortening: bool,
    /// Whether a process may renew before it knows that its fence has committed.
    pub early_renewal: bool,
    /// Whether the node renews for the owner, and the answer waits until the owner takes it over. Either may be frozen meanwhile.
    pub lease_thread: bool,
    /// Whether a node may end the process of an owner, release its epoch, and start another incarnation.
    pub ends_processes: bool,
    /// Whether all combinations of clock rates are tried, instead of only the most harmful ones.
    pub every_rate: bool,
}

const BASE: Scope = Scope {
    name: "",
    about: "",
    nodes: &[0, 1],
    leases: &[1, 2],
    epochs: 2,
    records: 0,
    elections: 0,
    releases: false,
    self_nomination: false,
    fence_in_place: false,
    shortening: false,
    early_renewal: false,
    lease_thread: false,
    ends_processes: false,
    every_rate: false,
};

/// Leases from renewals only, with three contenders and the full wait-out.
pub const LEASES: Scope = Scope {
    name: "leases",
    about: "A, B and C are fenced in any order, with leases of two lengths, while the log changes its leader",
    nodes: &[0, 1, 2],
    epochs: 3,
    elections: 1,
    ..BASE
};

/// Two contenders, with all clock rates.
pub const RATES: Scope = Scope {
    name: "rates",
    about: "like leases, for A and B, with all clock rates instead of only the most harmful ones",
    elections: 1,
    shortening: true,
    early_renewal: true,
    every_rate: true,
    ..BASE
};

/// Commit pipeline: records in flight, resends, verdicts, and expired leases that are renewed.
pub const WRITES: Scope = Scope {
    name: "writes",
    about: "records in flight are reordered, lost, resent and fenced while the log changes its leader",
    records: 2,
    elections: 1,
    ..BASE
};

/// Three epochs with writes: answers to a sender that was fenced more than once.
pub const SUCCESSION: Scope = Scope {
    name: "succession",
    about: "A and B write across two fences, and the loser of one may win the next",
    epochs: 3,
    records: 2,
    leases: &[1],
    fence_in_place: true,
    ..BASE
};

/// Repeated ownership: the owner is fenced in favour of itself, or returns after another owner.
pub const REELECTION: Scope = Scope {
    name: "re-election",
    about: "the owner is fenced in favour of itself, or of another and then of itself again",
    epochs: 3,
    records: 1,
    shortening: true,
    fence_in_place: true,
    ..BASE
};

/// Replicas that nominate themselves.
pub const SELF_NOMINATION: Scope = Scope {
    name: "self-nomination",
    about: "lagging replicas nominate themselves and compete with each other and the control plane",
    records: 2,
    self_nomination: true,
    leases: &[1],
    ..BASE
};

/// Two simultaneous incarnations of one node.
pub const INCARNATIONS: Scope = Scope {
    name: "incarnations",
    about: "a process and its successor run on the same node at the same time",
    nodes: &[0, 0],
    epochs: 3,
    records: 1,
    early_renewal: true,
    ..BASE
};

/// Planned handover.
pub const HANDOVER: Scope = Scope {
    name: "hand-over",
    about: "owners release their epochs at any permitted time, with any outcome of the request",
    nodes: &[0, 1, 2],
    epochs: 3,
    records: 1,
    releases: true,
    ..BASE
};

/// Shortened wait-out across three owners.
pub const SHORTENING: Scope = Scope {
    name: "shortening",
    about: "clear_in shortens the wait of B and C, even if B never sent a request",
    nodes: &[0, 1, 2],
    epochs: 3,
    shortening: true,
    early_renewal: true,
    ..BASE
};

/// Shortened wait-out while the leadership of the log moves to a follower and back.
pub const LEADERS: Scope = Scope {
    name: "leaders",
    about: "clear_in shortens the wait while the leadership moves to a follower and back",
    elections: 2,
    shortening: true,
    early_renewal: true,
    ..BASE
};

/// Shortened wait-out with leases from records.
pub const SHORTENED_WRITES: Scope = Scope {
    name: "shortened writes",
    about: "clear_in shortens the wait if leases also come from records",
    records: 1,
    elections: 1,
    shortening: true,
    ..BASE
};

/// Planned handover with a shortened wait-out, while the log changes its leader.
pub const SHORTENED_HANDOVER: Scope = Scope {
    name: "shortened hand-over",
    about: "owners release while clear_in shortens other waits and the log changes its leader",
    epochs: 3,
    elections: 1,
    releases: true,
    shortening: true,
    ..BASE
};

/// Renewals by a separate thread.
pub const LEASE_THREAD: Scope = Scope {
    name: "lease thread",
    about: "a separate thread renews for A and B, and its answers wait while the owner is busy",
    epochs: 3,
    elections: 1,
    shortening: true,
    fence_in_place: true,
    lease_thread: true,
    ..BASE
};

/// Owners in processes that their nodes renew for, and end.
pub const TENANT_PROCESSES: Scope = Scope {
    name: "tenant processes",
    about: "nodes renew for A and B, end them with records in flight, release their epochs, and start them again",
    epochs: 3,
    records: 1,
    lease_thread: true,
    ends_processes: true,
    ..BASE
};

/// Scopes in the order in which they are searched.
pub const ALL: [Scope; 14] = [
    LEASES,
    RATES,
    WRITES,
    SUCCESSION,
    REELECTION,
    SELF_NOMINATION,
    INCARNATIONS,
    HANDOVER,
    SHORTENING,
    LEADERS,
    SHORTENED_WRITES,
    SHORTENED_HANDOVER,
    LEASE_THREAD,
    TENANT_PROCESSES,
];
