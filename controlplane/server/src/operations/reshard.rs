//! Online resharding: replaces all shards of a cluster (the parents) by a different number of new ones (the children).
//! Guarantees that the seal is ordered only when the nodes can finish without the control plane, and that nothing is cancelled after that.
//! No parent is retired before all children have snapshots. `log-quorum/model/src/resharding` models these rules.
//!
//! 1. Place the children, at the addresses of the parents if possible. Snapshot the parents: the snapshots of the children are made
//!    the same way, and old ones may be larger.
//! 2. The children load and follow their parents.
//! 3. When all children have caught up, limit what the parents may pass on. When they enforce that, and all nodes have stored the plan, order
//!    the seal. The nodes switch by themselves.
//! 4. When every child has an owner, make the children current. Snapshot them, and the parents a last time.
//! 5. Retire the parents, and their replicas whose addresses no child took. `reconcile/retired` deletes the streams, and later the rows.

mod portions;

use std::cmp::Reverse;
use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use tenure_admin::reason;
use tenure_control_model::{
    Beginning, Change, Cluster, ClusterId, Lineage, Operation, Phase, PlacementRequest, Replica, ReplicaState,
    Resharding, Shard, Stage, Standing, Write, place_at, size, slots_of,
};
use tenure_types::{ClusterSpec, EvictionPolicy, NodeId, StreamId, WallTime};

use self::portions::Limits;
use super::create_cluster::added_shards;
use super::delete_cluster::{removals, restoring_from};
use crate::service::{ApiError, Call, Code, Decision};
use crate::snapshots::{idle, lacking, next_begin, obstacle, responding};
use crate::text::data_node;
use crate::view::View;
use crate::waits::{follows, loaded, not_loaded, not_started, without_generation};
use crate::workflow::{self, Progress, Run, Workflow};

const PREPARE: &str = "save old shards";
const LOAD: &str = "load new shards";
const SWITCH: &str = "switch";
const SAVE: &str = "save new shards";

/// Highest number in the name of a shard. Names have four digits, so that they sort like their slots.
const NUMBER_MAX: u16 = 9999;

/// Returns a new resharding in its first phase. `children`: the settings of the new shards.
pub(super) fn begun(view: &View, cluster: ClusterId, children: ClusterSpec) -> Resharding {
    let from = next_begin(view, cluster, view.now);
    Resharding {
        phase: Phase::Preparing { from },
        other: children,
    }
}

/// Returns the memory limit of a child before the switch, in bytes. Higher if any key can be evicted, because the child then soon shrinks.
pub(super) fn child_bytes_max(spec: &ClusterSpec) -> u64 {
    let evicts = spec.eviction_policy != EvictionPolicy::NoEviction && !spec.eviction_policy.is_volatile();
    spec.memory_bytes + if evicts { spec.memory_bytes / 4 } else { 0 }
}

/// Adds the children and the operation to the change that begins a resharding. `after`: the cluster with the settings of the children.
pub(super) fn plan(
    call: &Call,
    view: &View,
    mut change: Change,
    after: &Cluster,
    streams: &[StreamId],
) -> Result<Decision, ApiError> {
    let (id, spec) = (after.id, after.spec);
    // Another request has changed the number of shards since the streams were allocated.
    if streams.len() != usize::from(spec.shards) {
        return Err(ApiError::conflict());
    }
    // A snapshotter that has just started has not named its store yet. The first step waits for that.
    if idle(view, view.now).is_some() && responding(view, view.now).all(|one| one.store.is_some()) {
        let detail = "new shards need snapshots, but no snapshotter is active: ask the operator to start one";
        return Err(ApiError::new(Code::NoCapacity, detail).because(reason::NO_SNAPSHOTTER));
    }
    let request = PlacementRequest {
        engine_min: view
            .shards_of(id)
            .map(|shard| view.engine_needed(shard))
            .max()
            .unwrap_or(0),
        ..PlacementRequest::of(after)
    };
    let inventory = view.after(&change).inventory();
    let placed = place_at(&inventory, &request, &known_addresses(view, id, spec.shards)).map_err(|no_capacity| {
        if no_capacity.without_port > 0 {
            let detail = format!("the new shards need more ports: {no_capacity}");
            return ApiError::not_placed(&no_capacity, detail);
        }
        let members = u64::from(spec.shards) * (u64::from(spec.replicas) + 1);
        let open = inventory.memory().filter(|memory| view.is_open(memory.node));
        let free = open.map(|memory| memory.bytes.saturating_sub(memory.promised_bytes));
        let detail = format!(
            "the new shards need {} while the old ones still run, and the nodes have {} free: {no_capacity}",
            size(members.saturating_mul(spec.reserved_bytes())),
            size(free.fold(0, u64::saturating_add)),
        );
        ApiError::new(Code::NoCapacity, detail)
    })?;
    let lineage = Lineage {
        stage: Stage::Next,
        depth: view
            .shards_of(id)
            .map(|shard| shard.lineage.depth + 1)
            .max()
            .unwrap_or(0),
        ..Lineage::default()
    };
    let mut pairs = view.shards_of(id).zip(&placed);
    let lost = pairs.find(|(parent, child)| {
        !child
            .iter()
            .any(|new| new.inherits_port && new.node == primary(view, parent))
    });
    if let Some((parent, _)) = lost {
        let message = format!(
            "{} can take no new shard beside {}, so the address of that primary will only redirect. Clients that keep the primaries of their start \
             need a restart after the switch",
            data_node(primary(view, parent)),
            view.path_of(parent)
        );
        change
            .writes
            .push(Write::AddEvent(view.event("address-not-kept", Some(after), message)));
    }
    let children = (first_number(view, id, spec.shards)..)
        .zip(slots_of(spec.shards))
        .zip(streams);
    let children = children.map(|((number, slots), stream)| (number, slots, Beginning::Restored, *stream));
    change.writes.extend(added_shards(view, id, lineage, children, placed));
    if call.is_dry_run() {
        return Decision::of_cluster(view, change, id, None);
    }
    Decision::start(view, change, &operation(view, after))
}

/// Returns the addresses that clients know for each of the first `count` shards: of the primary, of the other members, then of retired
/// replicas, newest first. So the first shards always keep the oldest addresses.
fn known_addresses(view: &View, cluster: ClusterId, count: u16) -> Vec<Vec<(NodeId, u16)>> {
    let mut known = vec![Vec::new(); count.into()];
    // Version 0.1.0 can't share a port between two replicas.
    if view
        .nodes
        .iter()
        .any(|node| node.version == "0.1.0" && node.version != env!("CARGO_PKG_VERSION"))
    {
        return known;
    }
    let retired = view
        .all_shards_of(cluster)
        .filter_map(|shard| Some((shard.lineage.position? as usize, shard)));
    let mut shards = Vec::from_iter(view.shards_of(cluster).enumerate().chain(retired));
    shards.sort_by_key(|(_, shard)| Reverse(shard.lineage.depth));
    for (position, shard) in shards {
        let mut replicas = Vec::from_iter(view.future_members_of(shard.id).chain(view.retired_of(shard.id)));
        replicas.sort_by_key(|replica| replica.node != primary(view, shard));
        if let Some(known) = known.get_mut(position) {
            known.extend(replicas.iter().map(|replica| (replica.node, replica.port)));
        }
    }
    known
}

/// Returns the node that clients know as the primary of a shard.
fn primary(view: &View, shard: &Shard) -> NodeId {
    view.owned(shard).map_or(shard.preferred, |(_, owner)| owner.node)
}

/// Returns the operation that completes the resharding of a cluster, whatever its phase.
pub(crate) fn operation(view: &View, cluster: &Cluster) -> Operation {
    let reshard = Reshard {
        cluster: cluster.id,
        generation: None,
    };
    workflow::new(view, Some(cluster), &reshard)
}

/// Returns the number of the first child. Numbering continues after the current shards, because clients derive node IDs from it.
fn first_number(view: &View, cluster: ClusterId, count: u16) -> u16 {
    let numbers = |shards: &mut dyn Iterator<Item = &Shard>| {
        BTreeSet::from_iter(shards.filter_map(|shard| shard.name.parse().ok()))
    };
    let (current, taken): (BTreeSet<u16>, _) = (
        numbers(&mut view.shards_of(cluster)),
        numbers(&mut view.all_shards_of(cluster)),
    );
    let next = current.last().map_or(1, |last| last + 1);
    let is_free = |first: &u16| first + count - 1 <= NUMBER_MAX && taken.range(*first..first + count).next().is_none();
    (next..=NUMBER_MAX).chain(1..next).find(is_free).unwrap_or(1)
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Reshard {
    cluster: ClusterId,
    /// Generation of the desired states when the children became ready. `None` while they are not ready.
    generation: Option<u64>,
}

impl Workflow for Reshard {
    const KIND: &'static str = "reshard";
    const STEPS: &'static [&'static str] = &[PREPARE, LOAD, SWITCH, SAVE];

    fn advance(&self, run: &mut Run<'_>) -> Progress {
        let Some((cluster, resharding)) = run.cluster().and_then(|cluster| Some((cluster, cluster.resharding?))) else {
            return Progress::failed(
                "superseded",
                "the resharding ended after the backup of the control plane",
            );
        };
        match resharding.phase {
            Phase::Preparing { from } => prepare(run, cluster, resharding, from),
            Phase::Loading => self.load(run, cluster, resharding),
            Phase::Sealing => switch(run, cluster, resharding),
            Phase::Saving { from } => save(run, cluster, resharding, from),
        }
    }

    /// Discards the children. The cluster keeps its shards and settings.
    fn cancel(&self, view: &View) -> Result<Change, &'static str> {
        let Some(cluster) = view.cluster(self.cluster) else {
            return Ok(Change::default());
        };
        if cluster
            .resharding
            .is_some_and(|resharding| resharding.phase.has_sealed())
            || has_seal(view, cluster)
        {
            return Err("the switch has begun: wait until it is complete, and then change the shards again");
        }
        let writes = discard(view, cluster);
        Ok(Change { writes })
    }
}

impl Reshard {
    fn load(&self, run: &mut Run<'_>, cluster: &Cluster, resharding: Resharding) -> Progress {
        let view = run.view;
        if !has_seal(view, cluster) {
            let (waiting, spec) = (not_ready(view, cluster), &resharding.other);
            // Limits that are set already stay while a child is behind for a moment.
            let has_limits = view
                .shards_of(cluster.id)
                .any(|parent| !parent.portion_bytes_max.is_empty());
            let (mut too_large, mut unlimited) = (overflow(view, cluster, spec), None);
            match (waiting.is_none() || has_limits).then(|| Limits::of(view, cluster, spec)) {
                Some(Limits::Exceeded(child, bytes)) => too_large = Some((child, bytes)),
                Some(Limits::Due(writes)) if too_large.is_none() => {
                    writes.into_iter().for_each(|write| run.write(write));
                    unlimited = Some("the old shards get the limits of the new ones".to_owned());
                }
                Some(Limits::Awaited(waiting)) => unlimited = Some(waiting),
                Some(Limits::Due(_) | Limits::Enforced) | None => {}
            }
            if let Some((child, bytes)) = too_large {
                discard(view, cluster).into_iter().for_each(|write| run.write(write));
                let detail = format!(
                    "the new shard {} would use at least {}, but has {}, so the cluster keeps its shards: ask for more memory. Keys with the same \
                     hash tag are always in one shard",
                    child.name,
                    size(bytes),
                    size(spec.memory_bytes)
                );
                return Progress::failed("memory-in-use", detail);
            }
            let generation = self.generation.or(Some(view.generation)).filter(|_| waiting.is_none());
            run.remember(&Self { generation, ..*self });
            // Every node needs the plan, and the certificate that names the children's hosts.
            let behind = generation.and_then(|generation| without_generation(view, generation));
            let behind = behind.map(|node| format!("{} does not know the new shards yet", data_node(node)));
            if let Some(waiting) = waiting.or(behind).or(unlimited) {
                return Progress::At(LOAD, waiting);
            }
            // A parent may have failed over meanwhile, and a node may have been drained.
            let mut primaries = view.shards_of(cluster.id).map(|parent| primary(view, parent));
            for child in view.shards_in(cluster.id, Stage::Next) {
                let known = primaries.next();
                let open = view.members_of(child.id).filter(|replica| view.is_open(replica.node));
                let best = open.max_by_key(|replica| {
                    (
                        replica.inherits_port && Some(replica.node) == known,
                        replica.node == child.preferred,
                    )
                });
                if let Some(best) = best.filter(|best| best.node != child.preferred) {
                    run.write(Write::shard(Shard {
                        preferred: best.node,
                        ..child.clone()
                    }));
                }
            }
        }
        run.write(in_phase(cluster.clone(), Phase::Sealing, resharding.other));
        Progress::At(SWITCH, "the old shards are being sealed".to_owned())
    }
}

/// Waits until each parent has a snapshot that began at `from` or later.
fn prepare(run: &mut Run<'_>, cluster: &Cluster, resharding: Resharding, from: WallTime) -> Progress {
    let mut lacking = lacking(run.view, cluster.id, from);
    if let Some(parent) = lacking.next() {
        let waiting = || format!("snapshots left to make: {}", lacking.count() + 1);
        return Progress::At(
            PREPARE,
            obstacle(run.view, parent, run.view.now).unwrap_or_else(waiting),
        );
    }
    run.write(in_phase(cluster.clone(), Phase::Loading, resharding.other));
    Progress::At(LOAD, "starting".to_owned())
}

/// Whether a parent is known to be sealed. Only after a recovery can that be true without a seal order in the database.
fn has_seal(view: &View, cluster: &Cluster) -> bool {
    let is_sealed = |parent: &Shard| {
        let mut seen = view
            .members_of(parent.id)
            .filter_map(|replica| view.last_seen(parent, replica.node));
        seen.any(|seen| seen.standing == Standing::Sealed)
    };
    let mut children = view.shards_in(cluster.id, Stage::Next);
    view.shards_of(cluster.id).any(is_sealed) || children.any(|child| view.owned(child).is_some())
}

/// Returns a child whose keys exceed its memory, with their size.
fn overflow<'v>(view: &'v View, cluster: &Cluster, spec: &ClusterSpec) -> Option<(&'v Shard, u64)> {
    view.shards_in(cluster.id, Stage::Next).find_map(|child| {
        let seen = view
            .members_of(child.id)
            .filter_map(|replica| view.seen(child, replica.node));
        let used = seen.map(|seen| seen.memory_bytes).max()?;
        (used > child_bytes_max(spec)).then_some((child, used))
    })
}

/// Returns why the switch can't begin, as a message.
fn not_ready(view: &View, cluster: &Cluster) -> Option<String> {
    let members = |stage| {
        let shards = view.shards_in(cluster.id, stage);
        shards.flat_map(|shard| view.members_of(shard.id).map(move |replica| (shard, replica)))
    };
    let (all, ready) = (
        members(Stage::Next).count(),
        members(Stage::Next)
            .filter(|(child, replica)| follows(view, child, replica.node))
            .count(),
    );
    if let Some((child, replica)) = members(Stage::Next).find(|(child, replica)| !follows(view, child, replica.node)) {
        let (node, name) = (data_node(replica.node), &child.name);
        let loading = || match view.last_refusal(cluster, child, replica.node) {
            Some(reason) => format!("{node}, shard {name}: {reason}"),
            None => format!("{node} is loading shard {name}{}", loaded(view, child, [replica.node])),
        };
        let waiting = not_started(view, cluster, replica).unwrap_or_else(loading);
        return Some(format!("{ready} of {all} replicas have caught up; {waiting}"));
    }
    if let Some(waiting) = members(Stage::Next).find_map(|(_, replica)| not_loaded(view, cluster, replica)) {
        return Some(waiting);
    }
    // Any replica of a parent may have to seal it without the control plane.
    if let Some(waiting) = members(Stage::Current).find_map(|(_, replica)| not_started(view, cluster, replica)) {
        return Some(waiting);
    }
    if let Some(parent) = view.shards_of(cluster.id).find(|parent| !view.is_served(parent)) {
        return Some(format!("shard {} has no primary", parent.name));
    }
    let engines = BTreeSet::from_iter(
        members(Stage::Current)
            .chain(members(Stage::Next))
            .map(|(_, replica)| view.engine_of(replica.node)),
    );
    if engines.len() > 1 {
        return Some("the nodes have different versions: waiting for the end of the upgrade".to_owned());
    }
    idle(view, view.now).map(|_| "no snapshotter is active".to_owned())
}

/// Returns the writes that abort a resharding before its switch.
fn discard(view: &View, cluster: &Cluster) -> Vec<Write> {
    let mut writes = vec![Write::cluster(Cluster {
        resharding: None,
        ..cluster.clone()
    })];
    for parent in (view.shards_of(cluster.id)).filter(|parent| !parent.portion_bytes_max.is_empty()) {
        writes.push(Write::shard(Shard {
            portion_bytes_max: Vec::new(),
            ..parent.clone()
        }));
    }
    for child in view.shards_in(cluster.id, Stage::Next) {
        writes.push(Write::shard(child.in_stage(Stage::Retired { at: view.now })));
        writes.extend(view.members_of(child.id).map(|replica| replica.removed(view.now)));
    }
    writes
}

/// Makes the children the current shards, once each has an owner.
fn switch(run: &mut Run<'_>, cluster: &Cluster, resharding: Resharding) -> Progress {
    let view = run.view;
    let children = view.shards_in(cluster.id, Stage::Next);
    if let Some(child) = children.clone().find(|child| view.owned(child).is_none()) {
        return Progress::At(SWITCH, format!("the new shard {} has no primary yet", child.name));
    }
    let parents = view.shards_of(cluster.id).map(|parent| parent.in_stage(Stage::Sealed));
    let shards = parents.chain(children.map(|child| child.in_stage(Stage::Current)));
    shards.for_each(|shard| run.write(Write::shard(shard)));
    let (old, spec) = (cluster.spec, resharding.other);
    let from = next_begin(view, cluster.id, view.now);
    run.write(in_phase(
        Cluster {
            spec,
            ..cluster.clone()
        },
        Phase::Saving { from },
        old,
    ));
    let message = format!(
        "cluster {} has switched from {} to {} shards",
        cluster.name, old.shards, spec.shards
    );
    run.event("cluster-resharded", message);
    Progress::At(SAVE, "starting".to_owned())
}

/// Retires the parents, once nothing needs their streams. `from`: the earliest start time of their final snapshots.
fn save(run: &mut Run<'_>, cluster: &Cluster, resharding: Resharding, from: WallTime) -> Progress {
    let view = run.view;
    let (parents, children) = (view.shards_in(cluster.id, Stage::Sealed), view.shards_of(cluster.id));
    let window_seconds = resharding.other.restore_window_seconds;
    let begun_at = |shard: &Shard| Some(view.saved_of(shard.stream)?.newest?.begun_at);
    let unsaved = children.clone().filter(|child| begun_at(child).is_none());
    let mut unsaved = unsaved.chain(
        parents
            .clone()
            .filter(|parent| window_seconds > 0 && begun_at(parent) < Some(from)),
    );
    if let Some(shard) = unsaved.next() {
        let waiting = || format!("the new shards serve; snapshots left to make: {}", unsaved.count() + 1);
        return Progress::At(SAVE, obstacle(view, shard, view.now).unwrap_or_else(waiting));
    }
    if let Some(fork) = restoring_from(view, cluster) {
        return Progress::At(
            SAVE,
            format!("the cluster {} is being restored from the old shards", fork.name),
        );
    }
    if let Some(child) = children.clone().find(|child| !view.is_served(child)) {
        return Progress::At(SAVE, format!("shard {} has no primary", child.name));
    }
    let window_seconds = window_seconds.min(cluster.spec.restore_window_seconds);
    for removal in removals(view, cluster, parents.clone(), window_seconds, window_seconds > 0) {
        run.write(Write::AddRemoval(removal));
    }
    for (position, parent) in (0..).zip(parents) {
        let mut retired = parent.in_stage(Stage::Retired { at: view.now });
        retired.lineage.position = Some(position);
        run.write(Write::shard(retired));
    }
    pass_ports_on(run, cluster);
    for child in children {
        // The first snapshot of a child has the time of the last seal.
        let saved = view.saved_of(child.stream).filter(|saved| !saved.is_truncated);
        let began_at = saved.and_then(|saved| Some(saved.restorable?.from));
        let lineage = Lineage {
            began_at,
            ..child.lineage
        };
        run.write(Write::shard(Shard {
            lineage,
            ..child.clone()
        }));
    }
    run.write(Write::cluster(Cluster {
        resharding: None,
        ..cluster.clone()
    }));
    run.event("cluster-updated", format!("cluster {} was changed", cluster.name));
    Progress::Done("the old shards are retired".to_owned())
}

/// Makes the children the sole owners of their inherited ports, and retires the other replicas of the parents.
fn pass_ports_on(run: &mut Run<'_>, cluster: &Cluster) {
    let view = run.view;
    let heirs = || view.answering_for(cluster.id).filter(|replica| replica.inherits_port);
    let inherited = BTreeSet::from_iter(heirs().map(|heir| (heir.node, heir.port)));
    for shard in view.all_shards_of(cluster.id) {
        for old in view.all_replicas_of(shard.id).filter(|replica| !replica.inherits_port) {
            if inherited.contains(&(old.node, old.port)) {
                run.write(old.deleted());
            } else if shard.has_ended() && old.state == ReplicaState::Wanted {
                run.write(view.dismissal(old, view.now));
            }
        }
    }
    heirs().for_each(|heir| {
        run.write(Write::replica(Replica {
            inherits_port: false,
            ..heir.clone()
        }))
    });
}

fn in_phase(cluster: Cluster, phase: Phase, other: ClusterSpec) -> Write {
    Write::cluster(Cluster {
        resharding: Some(Resharding { phase, other }),
        ..cluster
    })
}
