//! Properties that must hold in every state, and states that must be reachable.

use stateright::Property;

use super::state::{Image, Shard, State, Stream, each};
use super::{Protocol, Scope};

/// Counts fenced owners that still have a lease, and children of cancelled plans.
pub const EXCLUSIVE: &str = "at most one process may serve a slot";
/// No read is stale, and no write is lost.
pub const CURRENT: &str = "a process that may serve a slot has all its committed writes";
/// Fencing tokens are derived from these times.
pub const MONOTONIC: &str = "the times of the writes of a slot never go back";
/// The data survives the death of all processes.
pub const LOADABLE: &str = "every slot can be loaded with all its committed writes";
/// Checked in each state by a run without the control plane and without further faults.
pub const COMPLETES: &str = "after any seal, all children can come to serve without the control plane";

/// A resharding ends.
pub const SERVED: &str = "all children serve, and one has committed a write";
/// The children become independent.
pub const RETIRED: &str = "all children serve, and all parents are deleted";
/// A failover interrupts a resharding.
pub const INTERRUPTED: &str = "all children serve after a fence has rejected a seal";
/// The second owner of a child loads from the parents.
pub const RELOADED: &str = "a child fails over before it has a snapshot";
/// A second plan succeeds.
pub const REPLANNED: &str = "all children serve, and a child of a cancelled plan has applied their seal";

/// Properties that must hold in every state.
pub fn always() -> Vec<Property<Protocol>> {
    vec![
        Property::always(EXCLUSIVE, |protocol, state| {
            let served = servers(protocol, state).try_fold(0, |served, (shard, _)| {
                (served & shard.slots == 0).then_some(served | shard.slots)
            });
            served.is_some()
        }),
        Property::always(CURRENT, |protocol, state| {
            servers(protocol, state).all(|(shard, image)| is_current(state, shard, image))
        }),
        Property::always(MONOTONIC, |_, state: &State| !state.time_went_back),
        Property::always(LOADABLE, |protocol: &Protocol, state: &State| {
            let loads = |shard: &Shard| {
                protocol
                    .load(state, shard)
                    .is_some_and(|image| is_current(state, shard, image))
            };
            // A child that still waits for a seal depends on all its parents.
            let parents_load = |child| state.parents_of(child).all(|(_, parent)| loads(parent));
            state
                .responsible()
                .all(|shard| loads(shard) || shard.stream == Stream::Created && parents_load(shard))
        }),
        Property::always(COMPLETES, |protocol, state: &State| {
            state.decided.is_none() || children_serve(protocol, &settled(protocol, state.clone()))
        }),
    ]
}

/// States that must be reachable in `scope`.
pub fn sometimes(scope: &Scope) -> Vec<Property<Protocol>> {
    let mut wanted = vec![Property::sometimes(SERVED, |protocol, state| {
        children_serve(protocol, state) && state.responsible().any(|child| !child.records.is_empty())
    })];
    if scope.snapshots {
        wanted.push(Property::sometimes(RETIRED, |protocol, state| {
            let is_gone = |shard: &Shard| shard.plan.is_some() || shard.stream == Stream::Deleted;
            children_serve(protocol, state) && state.shards.iter().all(is_gone)
        }));
    }
    if scope.faults > 0 {
        wanted.push(Property::sometimes(INTERRUPTED, |protocol, state| {
            children_serve(protocol, state) && state.seal_was_fenced
        }));
        wanted.push(Property::sometimes(RELOADED, |_, state: &State| {
            state
                .responsible()
                .any(|shard| shard.deposed.is_some() && shard.snapshot.is_none())
        }));
    }
    if scope.plans > 1 {
        wanted.push(Property::sometimes(REPLANNED, |protocol, state: &State| {
            let is_stray = |shard: &Shard| shard.plan != state.decided && shard.followed[0].seal.is_some();
            children_serve(protocol, state) && state.shards.iter().any(is_stray)
        }));
    }
    wanted
}

/// Returns the image of each process that may serve, with its shard.
fn servers<'a>(protocol: &'a Protocol, state: &'a State) -> impl Iterator<Item = (&'a Shard, Image)> {
    state.shards.iter().flat_map(|shard| {
        let images = protocol.serving(shard).into_iter().chain(shard.deposed);
        images.map(move |image| (shard, image))
    })
}

fn is_current(state: &State, shard: &Shard, image: Image) -> bool {
    each(shard.slots)
        .map(usize::from)
        .all(|slot| image.writes[slot] == state.committed[slot])
}

fn children_serve(protocol: &Protocol, state: &State) -> bool {
    state.decided.is_some() && state.responsible().all(|child| protocol.serving(child).is_some())
}

/// Takes the steps that advance the resharding until none is left. One pass is enough: a shard waits only for earlier ones.
fn settled(protocol: &Protocol, mut state: State) -> State {
    let mut moves = Vec::new();
    for number in 0..state.shards.len() {
        loop {
            moves.clear();
            protocol.offer_progress(&state, number, &mut moves);
            let Some(&step) = moves.first() else { break };
            protocol.take(&mut state, step);
        }
    }
    state
}
