//! Distribution of the leaders of log groups over the nodes: first into the zone of most of a group's primaries, then
//! so that each node leads about equally many groups.
//! Groups move one at a time, only while the leaders have been stable for a while, and only to a voter that responds
//! and has the whole log. Each move brings a leader closer to its primaries, or evens out the shares without moving it
//! away from them, so no later move undoes it. A node that lost a group soon after it was handed over gets none for
//! minutes: its disk may be full, or its network broken. Nothing moves with one group and no zones. Nodes only hand
//! over groups that they lead. If two nodes choose the same target at the same time, the target hands one back.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use openraft::Instant as _;
use openraft::async_runtime::watch::WatchReceiver as _;
use tenure_types::NodeId;
use tokio::time::Instant;

use crate::group::Group;
use crate::hand_over::hand_over_to;
use crate::raft::timing::Profile;
use crate::raft::types::LogId;
use crate::zones::Announcements;

/// Interval between checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Number of successive checks with the same leaders before one moves. After an election nodes may still restart.
const QUIET_CHECKS: u32 = 3;

/// Number of successive checks with the same preferred voters before a leader moves to them: a minute. Shards that
/// failed over may move back.
const STABLE_CHECKS: u32 = 30;

/// Time in which a follower receives the entries that were applied at its start. Later entries may always be in flight
/// to a busy follower.
const SETTLE_TIME: Duration = Duration::from_millis(50);

/// Number of heartbeats without a response after which a voter may be down.
const HEARTBEATS_MISSED_MAX: u32 = 4;

/// Minimum time that a new leader must keep a group. If it loses the group earlier, the node is avoided.
const KEEP_TIME_MIN: Duration = Duration::from_secs(60);

/// Time for which a node that lost a group gets no other one, multiplied by the number of such losses.
const AVOID_TIME: Duration = Duration::from_secs(300);

/// Checks the leaders at an interval, forever.
pub(crate) async fn spread_leaders(groups: Arc<Vec<Group>>, profile: Profile, announcements: Announcements) {
    let contact_max_age = profile.heartbeat() * HEARTBEATS_MISSED_MAX;
    let (mut expected, mut quiet_checks, mut history) = (Vec::new(), 0, HandoverHistory::default());
    let mut preferred: Vec<_> = groups.iter().map(|_| PreferredVoters::default()).collect();
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let leaders: Vec<_> = groups.iter().map(leader_of).collect();
        history.check(&leaders, Instant::now());
        for (preferred, group) in preferred.iter_mut().zip(groups.iter()) {
            preferred.check(group.preferred_voters(&announcements));
        }
        quiet_checks = if leaders == expected { quiet_checks + 1 } else { 0 };
        expected = leaders;
        if quiet_checks < QUIET_CHECKS {
            continue;
        }
        let applied: Vec<_> = groups.iter().map(applied_in).collect();
        tokio::time::sleep(SETTLE_TIME).await;
        let ends = groups.iter().zip(applied);
        let followers: Vec<_> = ends
            .map(|(group, end)| able_followers(group, end, contact_max_age))
            .collect();
        let here = groups
            .first()
            .map_or(0, |group| group.raft().server_metrics().borrow_watched().id);
        let may_have = |node| history.allows(node, Instant::now());
        if let Some((index, to)) = next_move(here, &expected, &followers, &preferred, may_have)
            && let (Some(group), Some(leader)) = (groups.get(index), expected.get_mut(index))
        {
            tracing::info!(group = %group.id(), to, "handing over a group to a node that leads fewer or is in the zone of its primaries");
            hand_over_to(group, |node| node == to).await;
            history.record(index, to, Instant::now());
            // The change of leader that this causes does not count as instability.
            *leader = Some(to);
        }
    }
}

fn leader_of(group: &Group) -> Option<u64> {
    group.raft().server_metrics().borrow_watched().current_leader
}

fn applied_in(group: &Group) -> Option<LogId> {
    group.raft().metrics().borrow_watched().last_applied
}

/// Returns the other voters that could take over the group now: they respond and have all entries up to `end`. Empty if
/// this node is not the leader, or is sending a group snapshot, which a new leader would start again.
fn able_followers(group: &Group, end: Option<LogId>, contact_max_age: Duration) -> Vec<u64> {
    let metrics = group.raft().metrics().borrow_watched().clone();
    let (Some(last_contact), Some(replication)) = (&metrics.heartbeat, &metrics.replication) else {
        return Vec::new();
    };
    let answers = |node: &u64| {
        let last_contact = last_contact.get(node).and_then(Option::as_ref);
        last_contact.is_some_and(|last_contact| last_contact.elapsed() < contact_max_age)
    };
    let has_all = |node: &u64| replication.get(node).is_some_and(|matching| *matching >= end);
    let voters = metrics.membership_config.voter_ids().filter(|node| *node != metrics.id);
    let is_healthy = |node: &u64| group.health().problem_of(NodeId::new(*node)).is_none();
    let able = voters.filter(|node| answers(node) && has_all(node) && is_healthy(node) && !group.is_sending_snapshot());
    able.collect()
}

/// Returns the index of a group to hand over, and its new leader. Prefers a group whose primaries are in another zone;
/// otherwise moves one if this node leads at least two more groups than the target. `followers` are the able followers
/// of each group. A node that is behind in one group gets none, because an idle group shows nothing about its disk.
fn next_move(
    here: u64,
    leaders: &[Option<u64>],
    followers: &[Vec<u64>],
    preferred: &[PreferredVoters],
    may_have: impl Fn(u64) -> bool,
) -> Option<(usize, u64)> {
    let led_by = |node: u64| leaders.iter().filter(|leader| **leader == Some(node)).count();
    if leaders.contains(&None) {
        return None;
    }
    let own = || {
        let groups = leaders.iter().zip(followers).zip(preferred).enumerate();
        groups.filter(|(_, ((leader, _), _))| **leader == Some(here))
    };
    let (_, ((_, candidates), _)) = own().next()?;
    let is_able = |node: &u64| may_have(*node) && own().all(|(_, ((_, followers), _))| followers.contains(node));
    let able = candidates.iter().copied().filter(is_able);
    let able: Vec<_> = able.map(|node| (led_by(node), node)).collect();
    let (led_here, mut moves) = (led_by(here), Vec::new());
    for (index, (_, preferred)) in own().filter(|(_, (_, preferred))| preferred.is_stable()) {
        for (led_there, to) in able.iter().copied() {
            let gain = preferred.has(to).cmp(&preferred.has(here));
            if gain.is_gt() || gain.is_eq() && led_here >= led_there + 2 {
                moves.push((gain.reverse(), index, led_there, to));
            }
        }
    }
    // Prefers moves towards the primaries, then the target that leads the fewest groups.
    let (_, index, _, to) = moves.into_iter().min()?;
    Some((index, to))
}

/// Voters in the zone of most primaries of one group.
#[derive(Debug, Default)]
struct PreferredVoters {
    /// `None` if every voter is equally suitable.
    voters: Option<Vec<u64>>,
    /// Number of checks that must still find the same voters before the leader moves.
    checks_left: u32,
}

impl PreferredVoters {
    fn check(&mut self, voters: Option<Vec<u64>>) {
        if self.voters == voters {
            self.checks_left = self.checks_left.saturating_sub(1);
        } else {
            (self.voters, self.checks_left) = (voters, STABLE_CHECKS);
        }
    }

    fn is_stable(&self) -> bool {
        self.checks_left == 0
    }

    fn has(&self, node: u64) -> bool {
        self.voters.as_ref().is_none_or(|voters| voters.contains(&node))
    }
}

/// History of groups that this node has handed over.
#[derive(Debug, Default)]
struct HandoverHistory {
    /// Recent handovers by group: new leader and time.
    handovers: BTreeMap<usize, (u64, Instant)>,
    /// Nodes that lost a group soon after they got it: number of times, and time of the last.
    losses: BTreeMap<u64, (u32, Instant)>,
}

impl HandoverHistory {
    fn record(&mut self, group: usize, to: u64, now: Instant) {
        self.handovers.insert(group, (to, now));
    }

    /// Compares the current leaders with recent handovers, and records nodes that lost their group.
    fn check(&mut self, leaders: &[Option<u64>], now: Instant) {
        self.handovers.retain(|group, (to, at)| {
            // After that time the group may have moved for another reason since the last check.
            let is_new = now.duration_since(*at) < KEEP_TIME_MIN;
            let keeps = leaders.get(*group).is_some_and(|leader| *leader == Some(*to));
            if is_new && !keeps {
                let (times, last) = self.losses.entry(*to).or_insert((0, now));
                (*times, *last) = (times.saturating_add(1), now);
            }
            is_new && keeps
        });
    }

    /// Whether a node may be given a group.
    fn allows(&self, node: u64, now: Instant) -> bool {
        let is_over = |(times, last): &(u32, Instant)| now.duration_since(*last) >= AVOID_TIME * *times;
        self.losses.get(&node).is_none_or(is_over)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Move of node `here` with these leaders. All other nodes of three are able followers, and there are no zones.
    fn moved(here: u64, leaders: &[u64]) -> Option<(usize, u64)> {
        moved_with_preferences(here, leaders, &vec![None; leaders.len()])
    }

    /// Same, with preferred voters for each group that have not changed for long.
    fn moved_with_preferences(here: u64, leaders: &[u64], preferred: &[Option<&[u64]>]) -> Option<(usize, u64)> {
        let preferred = preferred.iter().map(|voters| PreferredVoters {
            voters: voters.map(<[u64]>::to_vec),
            checks_left: 0,
        });
        let followers = leaders
            .iter()
            .map(|leader| (1..=3).filter(|node| node != leader).collect());
        let leaders: Vec<_> = leaders.iter().map(|leader| Some(*leader)).collect();
        let (followers, preferred): (Vec<_>, Vec<_>) = (followers.collect(), preferred.collect());
        next_move(here, &leaders, &followers, &preferred, |_| true)
    }

    #[test]
    fn a_group_moves_to_the_node_that_leads_fewest_if_that_evens_out_the_shares() {
        assert_eq!(moved(1, &[1]), None);
        assert_eq!(moved(1, &[1, 1]), Some((0, 2)));
        assert_eq!(moved(1, &[1, 2]), None);
        assert_eq!(moved(1, &[1, 2, 1, 3, 2]), None);
        assert_eq!(moved(2, &[1, 2, 2, 2]), Some((1, 3)));
        assert_eq!(
            moved(1, &[1, 2, 2, 2]),
            None,
            "a node only hands over groups that it leads"
        );
    }

    #[test]
    fn moves_end_with_even_shares_from_any_start() {
        for groups in 1..=9 {
            let mut leaders = vec![1; groups];
            let mut moves = 0;
            while let Some((index, to)) = (1..=3).find_map(|here| moved(here, &leaders)) {
                leaders[index] = to;
                moves += 1;
                assert!(moves < groups, "{leaders:?}");
            }
            let led = |node| leaders.iter().filter(|leader| **leader == node).count();
            let shares = [led(1), led(2), led(3)];
            assert!(
                shares.iter().max().unwrap() - shares.iter().min().unwrap() <= 1,
                "{shares:?}"
            );
        }
    }

    #[test]
    fn zones_of_primaries_take_precedence_over_even_shares() {
        let moved = |leaders: &[u64], preferred: &[Option<&[u64]>]| moved_with_preferences(1, leaders, preferred);
        assert_eq!(moved(&[1], &[Some(&[2])]), Some((0, 2)));
        assert_eq!(moved(&[1, 2, 2], &[Some(&[2]), None, None]), Some((0, 2)));
        assert_eq!(moved(&[1, 2], &[Some(&[2, 3]), None]), Some((0, 3)));
        assert_eq!(moved(&[1, 1, 1], &[None, None, Some(&[3])]), Some((2, 3)));
        assert_eq!(moved(&[1, 1], &[Some(&[1]), None]), Some((1, 2)));
        assert_eq!(moved(&[1, 1], &[Some(&[1]), Some(&[1, 3])]), Some((1, 3)));
        assert_eq!(
            moved(&[1, 1], &[Some(&[1]), Some(&[1])]),
            None,
            "the others are in another zone"
        );
        assert_eq!(moved(&[1, 1], &[Some(&[4]), Some(&[4])]), Some((0, 2)), "4 cannot lead");
    }

    #[test]
    fn moves_end_with_every_leader_in_the_zone_of_its_primaries() {
        let choices: [Option<&[u64]>; 5] = [None, Some(&[1]), Some(&[2]), Some(&[1, 2]), Some(&[1, 3])];
        for number in 0..choices.len().pow(4) {
            let preferred: Vec<_> = (0..4)
                .map(|group| choices[number / choices.len().pow(group) % choices.len()])
                .collect();
            let (mut leaders, mut moves) = (vec![1; preferred.len()], 0);
            while let Some((index, to)) = (1..=3).find_map(|here| moved_with_preferences(here, &leaders, &preferred)) {
                leaders[index] = to;
                moves += 1;
                // Evening out the shares reduces the sum of their squares. Moving towards the primaries may increase
                // it, but happens once per group.
                assert!(moves <= 2 * preferred.len().pow(2), "{preferred:?} {leaders:?}");
            }
            let is_preferred = |(leader, preferred): (&u64, &Option<&[u64]>)| {
                preferred.is_none_or(|preferred| preferred.contains(leader))
            };
            assert!(
                leaders.iter().zip(&preferred).all(is_preferred),
                "{preferred:?} {leaders:?}"
            );
        }
    }

    #[test]
    fn a_leader_moves_only_after_its_primaries_have_been_elsewhere_for_long() {
        let mut preferred = PreferredVoters::default();
        preferred.check(None);
        assert!(preferred.is_stable(), "without zones there is nothing to wait for");
        for voters in [Some(vec![2]), Some(vec![3]), None] {
            preferred.check(voters.clone());
            for _ in 0..STABLE_CHECKS {
                assert!(!preferred.is_stable());
                assert_eq!(
                    next_move(1, &[Some(1)], &[vec![2, 3]], std::slice::from_ref(&preferred), |_| true),
                    None
                );
                preferred.check(voters.clone());
            }
            assert!(preferred.is_stable());
        }
    }

    #[test]
    fn nothing_moves_while_a_group_has_no_leader_or_to_a_node_that_is_behind_in_any_group() {
        let own = [Some(1), Some(1)];
        let preferred = [
            PreferredVoters::default(),
            PreferredVoters::default(),
            PreferredVoters::default(),
        ];
        let to = |followers: [Vec<u64>; 2]| next_move(1, &own, &followers, &preferred, |_| true);
        assert_eq!(to([vec![2, 3], vec![2, 3]]), Some((0, 2)));
        assert_eq!(to([vec![2, 3], vec![3]]), Some((0, 3)));
        assert_eq!(to([vec![2], vec![3]]), None);
        let both = [vec![2, 3], vec![2, 3], Vec::new()];
        assert_eq!(
            next_move(1, &[Some(1), Some(1), None], &both, &preferred, |_| true),
            None
        );
        assert_eq!(next_move(1, &own, &both, &preferred, |node| node == 3), Some((0, 3)));
    }

    #[test]
    fn a_node_that_loses_a_group_gets_none_for_a_while_and_longer_the_second_time() {
        let start = Instant::now();
        let mut history = HandoverHistory::default();
        history.record(0, 2, start);
        history.check(&[Some(2)], start);
        assert!(history.allows(2, start), "it still leads the group");
        history.check(&[Some(1)], start);
        assert!(!history.allows(2, start) && history.allows(3, start));
        let later = start + AVOID_TIME;
        assert!(history.allows(2, later));
        history.record(0, 2, later);
        history.check(&[None], later);
        assert!(!history.allows(2, later + AVOID_TIME) && history.allows(2, later + AVOID_TIME * 2));
        let much_later = later + AVOID_TIME * 2;
        history.record(0, 2, much_later);
        history.check(&[Some(1)], much_later + KEEP_TIME_MIN);
        assert!(history.allows(2, much_later), "it kept the group long enough");
    }
}
