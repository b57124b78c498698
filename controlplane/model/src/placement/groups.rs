//! Assignment of new streams to log groups. A stream never moves to another group, so this decision is final.
//! Guarantees that each new stream goes to a group with the fewest streams. Clusters that are created at the same time see the same numbers
//! of streams, so every cluster begins with a different group among equals. The future write load of a shard is unknown and not considered.

use std::collections::BTreeMap;

use tenure_types::GroupId;

use crate::Shard;

/// Returns a group for each of `count` new shards, given the existing shards. `number` selects the first group among equals. Empty if there
/// are no groups.
pub fn spread<'a>(
    groups: &[GroupId],
    shards: impl IntoIterator<Item = &'a Shard>,
    count: u16,
    number: u32,
) -> Vec<GroupId> {
    let mut streams: BTreeMap<GroupId, usize> = groups.iter().map(|group| (*group, 0)).collect();
    for shard in shards {
        if let Some(streams) = streams.get_mut(&shard.stream.group()) {
            *streams += 1;
        }
    }
    // `min_by_key` returns the first of equal groups, so the rotation decides among them.
    let mut rotation: Vec<_> = streams.into_iter().collect();
    let begin = usize::try_from(number).unwrap_or(0).checked_rem(rotation.len());
    rotation.rotate_left(begin.unwrap_or(0));
    let next = || {
        let (group, streams) = rotation.iter_mut().min_by_key(|(_, streams)| *streams)?;
        *streams += 1;
        Some(*group)
    };
    std::iter::from_fn(next).take(count.into()).collect()
}

#[cfg(test)]
mod tests {
    use tenure_types::{NodeId, StreamId};

    use super::*;
    use crate::{Beginning, ClusterId, Revision, ShardId};

    fn shard(group: u32, number: u32) -> Shard {
        Shard {
            id: ShardId::new(u128::from(number)),
            cluster: ClusterId::new(1),
            name: "0001".to_owned(),
            slots: Vec::new(),
            stream: StreamId::new(GroupId::new(group), number),
            preferred: NodeId::new(1),
            give_up: None,
            owned: None,
            beginning: Beginning::Empty,
            revision: Revision::FIRST,
            lineage: crate::Lineage::default(),
            portion_bytes_max: Vec::new(),
        }
    }

    fn spread_over(groups: u32, shards: &[Shard], count: u16, number: u32) -> Vec<u32> {
        let groups: Vec<_> = (0..groups).map(GroupId::new).collect();
        spread(&groups, shards, count, number)
            .into_iter()
            .map(GroupId::get)
            .collect()
    }

    #[test]
    fn new_shards_go_where_fewest_streams_are() {
        assert_eq!(spread_over(3, &[], 5, 0), [0, 1, 2, 0, 1]);
        let shards = [shard(0, 1), shard(0, 2), shard(2, 3)];
        assert_eq!(spread_over(3, &shards, 4, 0), [1, 1, 2, 0]);
    }

    #[test]
    fn a_quorum_of_one_group_has_all_of_them_and_one_without_any_has_none() {
        assert_eq!(spread_over(1, &[shard(0, 1)], 2, 7), [0, 0]);
        assert!(spread_over(0, &[shard(0, 1)], 2, 7).is_empty());
    }

    #[test]
    fn clusters_that_are_made_at_the_same_moment_go_to_different_groups() {
        let firsts: Vec<_> = (10..14).map(|number| spread_over(4, &[], 1, number)[0]).collect();
        assert_eq!(firsts, [2, 3, 0, 1]);
    }
}
