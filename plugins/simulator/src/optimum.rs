//! Belady's optimum: evicts the object whose next request is furthest away (Belady 1966, "A study of replacement
//! algorithms for a virtual-storage computer"). If all objects have the same size, no policy without knowledge of the
//! future has fewer misses.

use std::collections::BinaryHeap;

use crate::Trace;

/// Position of the next request of an object that is not requested again.
const NEVER: usize = usize::MAX;

/// Counts the misses of the optimum in a cache of this size.
pub fn optimum_misses(trace: &Trace, capacity_bytes: u64) -> u64 {
    // For each request, the position of the next request of the same object.
    let mut next = vec![NEVER; trace.requests.len()];
    let mut later = vec![NEVER; trace.sizes.len()];
    for (position, request) in trace.requests.iter().enumerate().rev() {
        next[position] = std::mem::replace(&mut later[index(request.object)], position);
    }
    // Objects in the cache, ordered by their next request. Entries whose request has passed are outdated and skipped.
    let mut furthest: BinaryHeap<(usize, u32)> = BinaryHeap::new();
    let mut cached: Vec<Option<(usize, u32)>> = vec![None; trace.sizes.len()];
    let (mut used_bytes, mut misses) = (0, 0);
    for (request, next) in trace.requests.iter().zip(next) {
        let object = &mut cached[index(request.object)];
        let bytes = object.map_or(request.bytes, |(_, bytes)| bytes);
        if object.is_none() {
            misses += 1;
            if u64::from(bytes) > capacity_bytes {
                continue;
            }
            used_bytes += u64::from(bytes);
        }
        *object = Some((next, bytes));
        furthest.push((next, request.object));
        while used_bytes > capacity_bytes {
            let Some((position, object)) = furthest.pop() else {
                break;
            };
            let object = &mut cached[index(object)];
            if let Some((next, bytes)) = *object
                && next == position
            {
                used_bytes -= u64::from(bytes);
                *object = None;
            }
        }
    }
    misses
}

fn index(object: u32) -> usize {
    usize::try_from(object).unwrap_or(usize::MAX)
}
