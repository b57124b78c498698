//! Writes with the times at which they were sent and acknowledged, to check a cluster that was restored to a point in time.
//! Restores go by the wall clock, so all times in this ledger are its readings.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures::stream::{self, StreamExt};
use redis::cluster_async::ClusterConnection;
use redis::{AsyncCommands, Cmd};
use tenure_probe::{Finding, Ledger, Mode, Moment};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// Number of writes in flight at a time.
pub(crate) const IN_FLIGHT: usize = 8;
/// Resolution of the times of records, and of the API.
const RESOLUTION: Duration = Duration::from_millis(1);

/// Writes, each to a different key.
pub(crate) struct History(Ledger);

impl History {
    /// Writes this many keys, several at a time.
    pub(crate) async fn write(client: &ClusterConnection, keys: usize) -> Self {
        let ledger = Ledger::default();
        let writer = ledger.writer("moment", Mode::Set);
        let write = async |_| {
            let (write, mut client) = (writer.begin(reading(SystemTime::now())), client.clone());
            Cmd::new().arg(&write.request).exec_async(&mut client).await.unwrap();
            write.acknowledge(reading(SystemTime::now()));
        };
        stream::iter(0..keys).for_each_concurrent(IN_FLIGHT, write).await;
        Self(ledger)
    }

    /// Returns the time at which half of the writes had been acknowledged, in whole milliseconds, which the API needs.
    pub(crate) fn middle(&self) -> SystemTime {
        let middle = self.0.times()[self.0.acknowledged() / 2].since(reading(UNIX_EPOCH));
        UNIX_EPOCH + Duration::from_millis(middle.as_millis().try_into().unwrap())
    }

    /// Returns the numbers of writes that were acknowledged before a point in time, and that were sent after it.
    pub(crate) fn around(&self, moment: SystemTime) -> (usize, usize) {
        let before = self.0.times().partition_point(|time| *time <= reading(moment));
        (before, self.0.times_if_sent_since(reading(moment + RESOLUTION)).len())
    }

    /// Checks that a cluster has at least one of the keys, and not more than this many.
    pub(crate) async fn has_at_most(&self, client: &ClusterConnection, keys: usize) {
        // Before the first write, each key that exists is a finding.
        let found = self.findings(client, UNIX_EPOCH).await.len();
        assert!((1..=keys).contains(&found), "{found} keys");
    }

    /// Checks that a cluster has all writes that were acknowledged before the point in time, and none that was sent after it.
    pub(crate) async fn check(&self, client: &ClusterConnection, moment: SystemTime) {
        assert_eq!(self.findings(client, moment).await, []);
    }

    async fn findings(&self, client: &ClusterConnection, moment: SystemTime) -> Vec<Finding> {
        let (time, mut client) = (reading(moment)..reading(moment + RESOLUTION), client.clone());
        let findings = self.0.check_at(time, async |key| Ok(client.get(key).await?)).await;
        findings.unwrap()
    }
}

/// Formats a time for the command line.
pub(crate) fn text_of(moment: SystemTime) -> String {
    OffsetDateTime::from(moment).format(&Rfc3339).unwrap()
}

fn reading(time: SystemTime) -> Moment {
    Moment::from_nanos(time.duration_since(UNIX_EPOCH).unwrap().as_nanos().try_into().unwrap())
}
