//! Timing of a group's Raft: the profiles, the resulting openraft configuration, and the pauses of openraft's clock.
//! Settings that are essential for safety are fixed here and cannot be configured.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::{Config, ConfigError, SnapshotPolicy};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

use super::backoff::Backoff;
use crate::group::GroupRaft;

/// Raft timers of the groups. The fast profile needs disks without long stalls; the conservative one survives a stall
/// of half a second without an election. While votes arrive too late, a node extends its timeouts up to 16 times.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Profile {
    /// Heartbeat 50 ms, election timeout 150 to 300 ms. Replacing a lost leader takes about half a second.
    Fast,
    /// Heartbeat 100 ms, election timeout 400 to 800 ms. Replacing a lost leader takes about a second and a half.
    #[default]
    Conservative,
}

impl Profile {
    /// Returns the interval between heartbeats.
    pub const fn heartbeat(self) -> Duration {
        match self {
            Self::Fast => Duration::from_millis(50),
            Self::Conservative => Duration::from_millis(100),
        }
    }

    /// Returns the minimum and maximum election timeout.
    const fn election_millis(self) -> (u64, u64) {
        match self {
            Self::Fast => (150, 300),
            Self::Conservative => (400, 800),
        }
    }

    /// Returns the maximum election timeout.
    pub const fn election_max(self) -> Duration {
        Duration::from_millis(self.election_millis().1)
    }

    /// Returns openraft's configuration.
    pub fn config(self) -> Result<Arc<Config>, ConfigError> {
        let (election_timeout_min, election_timeout_max) = self.election_millis();
        let heartbeat_interval = u64::try_from(self.heartbeat().as_millis()).unwrap_or(u64::MAX);
        let config = Config {
            cluster_name: "tenure".to_owned(),
            heartbeat_interval,
            heartbeat_min_interval: Some(heartbeat_interval / 2),
            election_timeout_min,
            election_timeout_max,
            // Without this a partially partitioned leader can prevent the election of another one (openraft #2080).
            quorum_loss_probe_interval: Some(2 * election_timeout_max),
            enable_pre_vote: Some(true),
            // Enabled only after the other members confirmed that this node was not removed (`members`).
            enable_elect: false,
            // A restarted leader must win a new election: its lease is not restored, and another node may lead by then.
            enable_leader_restore: Some(false),
            // Lets the leader resend entries that a voter has truncated from a damaged journal (`cut_journal`). A voter
            // that has lost its disk has another incarnation and is never refilled.
            allow_log_reversion: Some(true),
            // `purging` decides when to make a snapshot and what to purge, by size and not by the number of entries.
            snapshot_policy: SnapshotPolicy::Never,
            max_in_snapshot_log_to_keep: u64::MAX,
            replication_lag_threshold: u64::MAX / 4,
            // Entries are already batches. The log store limits the bytes that are read at once.
            max_payload_entries: 1024,
            ..Config::default()
        };
        Ok(Arc::new(config.validate()?))
    }
}

/// Time of the last append from the leader, on a follower. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct LeaderContact(Arc<(Notify, Mutex<Option<Instant>>)>);

impl LeaderContact {
    /// Records an accepted append from the leader.
    pub(crate) fn note(&self) {
        *self.0.1.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
        self.0.0.notify_one();
    }

    /// Whether there was an append within this time.
    pub(crate) fn within(&self, time: Duration) -> bool {
        let at = *self.0.1.lock().unwrap_or_else(PoisonError::into_inner);
        at.is_some_and(|at| at.elapsed() < time)
    }

    /// Waits for the next append.
    async fn next(&self) {
        self.0.0.notified().await;
    }
}

/// Sends the heartbeats of a leader, and pauses openraft's clock while no election can be due: on a leader, and on a
/// follower that hears from one. That clock ticks about five times per heartbeat interval, which is most of the work
/// of an idle node. Heartbeats keep their interval whatever the backoff, because that of a follower may be smaller.
pub(crate) async fn run_clock(raft: GroupRaft, heartbeat: Duration, leader_contact: LeaderContact, backoff: Backoff) {
    loop {
        backoff.recover();
        let leads = raft.server_metrics().borrow_watched().state.is_leader();
        let is_paused = if leads {
            // A stopped group reports its error elsewhere.
            let _ = raft.trigger().heartbeat().await;
            sleep(heartbeat).await;
            true
        } else {
            timeout(silence(heartbeat), leader_contact.next()).await.is_ok()
        };
        raft.runtime_config().tick(!is_paused);
    }
}

/// Time without an append after which a follower's clock runs again. Shorter than the minimum election timeout, even
/// together with a heartbeat interval: a leader that was replaced may notice it that much later.
fn silence(heartbeat: Duration) -> Duration {
    heartbeat * 3 / 2
}

#[cfg(test)]
mod tests {
    use tenure_log::ManualClock;

    use super::*;
    use crate::group::Group;
    use crate::group::voters::tests::{first_of, with_a_group_of_one};

    #[test]
    fn the_clock_runs_again_before_an_election_can_be_due() {
        for profile in [Profile::Fast, Profile::Conservative] {
            let config = profile.config().unwrap();
            // openraft's interval between ticks.
            let tick_millis = u128::from(config.heartbeat_interval) * 13 / 64;
            let pause = profile.heartbeat() + silence(profile.heartbeat());
            assert!(
                pause.as_millis() + tick_millis < u128::from(config.election_timeout_min),
                "{profile:?}"
            );
        }
    }

    /// Measures ten ticks: openraft publishes its metrics with each one.
    async fn time_of_ten_ticks(group: &Group, after_each: impl Fn()) -> Duration {
        let (mut metrics, begun) = (group.raft().metrics(), Instant::now());
        for _ in 0..10 {
            metrics.changed().await.unwrap();
            after_each();
        }
        begun.elapsed()
    }

    #[tokio::test]
    async fn the_clock_of_a_leader_is_paused_between_heartbeats() {
        with_a_group_of_one(Arc::new(ManualClock::new()), async |group| {
            // The first ticks may be from before the node became the leader.
            time_of_ten_ticks(group, || ()).await;
            time_of_ten_ticks(group, || ()).await;
            assert!(time_of_ten_ticks(group, || ()).await > 5 * Profile::Fast.heartbeat());
        })
        .await;
    }

    #[tokio::test]
    async fn the_clock_of_a_follower_is_paused_while_it_receives_appends() {
        let node = first_of(3, 1, Arc::new(ManualClock::new())).await;
        let group = &node.groups()[0];
        let leader_contact = group.leader_contact();
        assert!(time_of_ten_ticks(group, || leader_contact.note()).await > 5 * Profile::Fast.heartbeat());
    }
}
