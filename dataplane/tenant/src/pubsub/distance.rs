//! Distance to the other replicas, as the handshakes of TCP show it.
//! The kernel answers those for a frozen process, too. So a timeout can grow for a replica that is far away, and stay short for one
//! that hangs.

use std::cell::Cell;
use std::pin::pin;
use std::time::Duration;

use tokio::time::error::Elapsed;
use tokio::time::timeout;

/// Number of round trips until the first answer on a new link: TCP, TLS, and the request.
const ROUND_TRIPS: u32 = 3;

/// Longest round trip that counts.
const ROUND_TRIP_MAX: Duration = Duration::from_secs(1);

/// Longest recent round trip to another replica.
#[derive(Debug, Default)]
pub(crate) struct Distance(Cell<Duration>);

impl Distance {
    /// Notes the duration of a handshake.
    pub(crate) fn note(&self, took: Duration) {
        self.0.update(|longest| took.min(ROUND_TRIP_MAX).max(longest / 2));
    }

    /// Waits for a first answer on new links: for this time, and for the time that it spends in the network.
    pub(crate) async fn timeout<T>(&self, within: Duration, answer: impl Future<Output = T>) -> Result<T, Elapsed> {
        let mut answer = pin!(answer);
        if let Ok(answer) = timeout(within, &mut answer).await {
            return Ok(answer);
        }
        timeout(self.0.get() * ROUND_TRIPS, answer).await
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_distant_replica_gets_more_time_than_one_that_hangs() {
        for (round_trip_millis, is_in_time) in [(1, false), (400, true)] {
            let distance = Distance::default();
            let answer = async {
                distance.note(Duration::from_millis(round_trip_millis));
                sleep(Duration::from_millis(1300)).await;
            };
            assert_eq!(
                distance.timeout(Duration::from_secs(1), answer).await.is_ok(),
                is_in_time
            );
        }
    }
}
