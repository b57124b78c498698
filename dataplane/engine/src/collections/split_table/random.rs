//! Random selection of items.
//! Guarantees that every item is equally likely, however skewed the hashes are.

use super::Summary;
use super::node::{Kind, Node};
use crate::Random;

/// Number of random items of a leaf to try before all are scanned.
const TRIES: usize = 8;

impl<T> Node<T> {
    /// Calls `see` with `count` random items for which `accept` returns true. All of them come from one random leaf, and an item may occur
    /// several times. `weight` returns the number of such items in a part of the table.
    pub(super) fn random<'a>(
        &'a self,
        weight: impl Fn(&Summary) -> usize,
        accept: impl Fn(&T) -> bool,
        count: usize,
        random: &mut Random,
        mut see: impl FnMut(&'a T),
    ) {
        let all = self.children().iter().map(|branch| weight(&branch.summary)).sum();
        if all == 0 {
            return;
        }
        let (mut node, mut number) = (self, random.below(all));
        loop {
            let chosen = node.children().iter().find(|branch| {
                let weight = weight(&branch.summary);
                let is_here = number < weight;
                number -= if is_here { 0 } else { weight };
                is_here
            });
            let Some(chosen) = chosen else { return };
            match &chosen.kind {
                Kind::Node(inner) => node = inner,
                Kind::Leaf(leaf) => {
                    let weight = weight(&chosen.summary);
                    for _ in 0..count {
                        random_in(leaf.items(), weight, &accept, random)
                            .into_iter()
                            .for_each(&mut see);
                    }
                    return;
                }
            }
        }
    }
}

fn random_in<'a, T>(leaf: &'a [T], weight: usize, accept: impl Fn(&T) -> bool, random: &mut Random) -> Option<&'a T> {
    let mut try_one = || leaf.get(random.below(leaf.len())).filter(|item| accept(item));
    (0..TRIES)
        .find_map(|_| try_one())
        .or_else(|| leaf.iter().filter(|item| accept(item)).nth(random.below(weight)))
}
