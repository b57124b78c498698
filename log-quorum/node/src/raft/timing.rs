//! Timing of a group's Raft: the profiles, the resulting openraft configuration, and the interval of heartbeats.
//! Settings that are essential for safety are fixed here and cannot be configured.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::{Config, ConfigError, SnapshotPolicy};
use tokio::time::{Instant, sleep, timeout};

use super::backoff::Backoff;
use crate::group::GroupRaft;

/// Interval at which the backoff of a follower is checked.
const RECOVER_INTERVAL: Duration = Duration::from_secs(1);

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
            // See `send_heartbeats`.
            enable_tick: false,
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
pub(crate) struct LeaderContact(Arc<Mutex<Option<Instant>>>);

impl LeaderContact {
    /// Records an accepted append from the leader.
    pub(crate) fn note(&self) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
    }

    /// Whether there was an append within this time.
    pub(crate) fn within(&self, time: Duration) -> bool {
        let at = *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        at.is_some_and(|at| at.elapsed() < time)
    }
}

/// Sends heartbeats while this node leads, and lets the backoff recover. Ends with the group. openraft's own timer would grow with the
/// backoff, but that of a follower may be smaller.
pub(crate) async fn send_heartbeats(raft: GroupRaft, backoff: Backoff) {
    let (heartbeat, mut metrics) = (
        Duration::from_millis(raft.config().heartbeat_interval),
        raft.server_metrics(),
    );
    loop {
        backoff.recover();
        if metrics.borrow_watched().state.is_leader() {
            // A stopped group reports its error elsewhere.
            let _ = raft.trigger().heartbeat().await;
            sleep(heartbeat).await;
        } else if let Ok(Err(_)) = timeout(RECOVER_INTERVAL, metrics.changed()).await {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use tenure_log::ManualClock;

    use super::*;
    use crate::group::Group;
    use crate::group::voters::tests::{first_of, with_a_group_of_one};

    /// Whether openraft runs fewer than ten times in five heartbeat intervals. It publishes its metrics each time.
    async fn is_quiet(group: &Group) -> bool {
        let mut metrics = group.raft().metrics();
        let ten_runs = async {
            for _ in 0..10 {
                metrics.changed().await.unwrap();
            }
        };
        timeout(5 * Profile::Fast.heartbeat(), ten_runs).await.is_err()
    }

    #[tokio::test]
    async fn an_idle_leader_runs_only_for_its_heartbeats() {
        with_a_group_of_one(Arc::new(ManualClock::new()), async |group| {
            // The first runs may be those of the election.
            is_quiet(group).await;
            assert!(is_quiet(group).await);
        })
        .await;
    }

    #[tokio::test]
    async fn an_idle_follower_does_not_poll_its_timers() {
        let node = first_of(3, 1, Arc::new(ManualClock::new())).await;
        assert!(is_quiet(&node.groups()[0]).await);
    }
}
