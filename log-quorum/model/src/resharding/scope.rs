//! Scopes: limits for the exhaustive search. In each scope two nodes with different clocks can own any shard.

/// Number of nodes in every scope.
pub const NODES: usize = 2;
/// Maximum number of slots.
pub const SLOTS: usize = 3;
/// Maximum number of parents.
pub const PARENTS_MAX: usize = 2;
/// Maximum number of shards: the parents, and the children of all plans.
pub const SHARDS_MAX: usize = 4;
/// Maximum number of records in a stream.
pub const RECORDS_MAX: usize = 4;

/// Limits of one search.
#[derive(Clone, Copy, Debug)]
pub struct Scope {
    /// Short name for tests and for the printed table.
    pub name: &'static str,
    /// Description of what the scope covers.
    pub about: &'static str,
    /// Slots of each parent, in order.
    pub parents: &'static [u8],
    /// Slots of each child. All plans have the same, so that cancelled children compete with later ones.
    pub children: &'static [u8],
    /// Maximum number of plans. All but the last can be cancelled.
    pub plans: u8,
    /// Maximum number of writes.
    pub writes: u8,
    /// Maximum number of restarts and of fences against a live owner, together.
    pub faults: u8,
    /// Whether snapshots are taken, streams trimmed and parents deleted.
    pub snapshots: bool,
}

/// One parent, two children.
pub const SPLIT: Scope = Scope {
    name: "split",
    about: "1 to 2 shards, with a failover or restart, snapshots, trims and deletion",
    parents: &[0b11],
    children: &[0b01, 0b10],
    plans: 1,
    writes: 2,
    faults: 1,
    snapshots: true,
};

/// Two parents, one child.
pub const MERGE: Scope = Scope {
    name: "merge",
    about: "like split, 2 to 1 shards, with one write",
    parents: &[0b01, 0b10],
    children: &[0b11],
    writes: 1,
    ..SPLIT
};

/// Two parents, two children. One child has both parents.
pub const CROSSING: Scope = Scope {
    name: "crossing",
    about: "2 to 2 shards with crossing ranges and a failover or restart, without snapshots",
    parents: &[0b001, 0b110],
    children: &[0b011, 0b100],
    snapshots: false,
    ..SPLIT
};

/// Two parents that share no child, as when the number of shards is doubled.
pub const ALIGNED: Scope = Scope {
    name: "aligned",
    about: "2 to 2 shards with a common boundary, without faults",
    children: &[0b01, 0b10],
    faults: 0,
    ..MERGE
};

/// A cancelled plan, and a second one.
pub const REPLAN: Scope = Scope {
    name: "replan",
    about: "like merge, after a cancelled plan whose child keeps running, without snapshots",
    plans: 2,
    snapshots: false,
    ..MERGE
};

/// [`MERGE`] with more faults and writes.
pub const LONG_MERGE: Scope = Scope {
    name: "merge, long",
    about: "like merge, with two faults and two writes",
    writes: 2,
    faults: 2,
    ..MERGE
};

/// [`CROSSING`] with snapshots.
pub const LONG_CROSSING: Scope = Scope {
    name: "crossing, long",
    about: "like crossing, with one write, snapshots, trims and deletion",
    writes: 1,
    snapshots: true,
    ..CROSSING
};

/// [`REPLAN`] with snapshots.
pub const LONG_REPLAN: Scope = Scope {
    name: "replan, long",
    about: "like replan, with snapshots, trims and deletion",
    snapshots: true,
    ..REPLAN
};

/// Scopes that are small enough for the ordinary tests.
pub const QUICK: [Scope; 5] = [SPLIT, MERGE, CROSSING, ALIGNED, REPLAN];
/// Scopes in the order in which they are searched.
pub const ALL: [Scope; 8] = [
    SPLIT,
    MERGE,
    CROSSING,
    ALIGNED,
    REPLAN,
    LONG_MERGE,
    LONG_CROSSING,
    LONG_REPLAN,
];
