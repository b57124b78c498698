//! Clients of the demo. Writers set numbered keys at a fixed rate, and a reader looks for all acknowledged keys, again and again.
//! No number is sent twice, so a retry never repairs a loss. A write without the reply `OK` is not counted, whether it took effect or not.

use std::cell::Cell;
use std::convert::Infallible;
use std::io;
use std::time::Duration;

use futures::future::select_all;
use tenure_probe::{Connection, Ledger, Mode, Moment, Writer};
use tenure_resp::Value;
use tokio::time::{MissedTickBehavior, interval, sleep};

use super::Route;

pub(super) const WRITERS: u32 = 20;
/// Writes of all writers together. Low enough that both databases keep up on two cores.
pub(super) const WRITES_PER_SECOND: u32 = 2000;
/// Number of keys in one `EXISTS`.
const BATCH: usize = 1000;
/// Pause between two counts.
const COUNT_INTERVAL: Duration = Duration::from_millis(250);
const RECONNECT_INTERVAL: Duration = Duration::from_millis(20);

/// Writes to one database.
#[derive(Default)]
pub(super) struct Tally {
    pub(super) ledger: Ledger,
    /// Result of the last complete count.
    pub(super) count: Cell<Count>,
    /// Time at which that count began.
    pub(super) counted_at: Cell<Option<Moment>>,
}

/// Writes that were acknowledged before a count began, and how many of them it found.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Count {
    pub(super) acknowledged: usize,
    pub(super) found: usize,
}

impl Count {
    pub(super) fn lost(self) -> usize {
        self.acknowledged.saturating_sub(self.found)
    }
}

/// Runs all clients of one database.
pub(super) async fn run(route: &impl Route, tally: &Tally) -> Infallible {
    let writer = tally.ledger.writer("key", Mode::Set);
    let writers =
        (0..WRITERS).map(|_| Box::pin(reconnecting(route, async |connection| write(connection, &writer).await)));
    tokio::select! {
        (never, ..) = select_all(writers) => never,
        never = reconnecting(route, async |connection| count(connection, tally).await) => never,
    }
}

async fn reconnecting(route: &impl Route, work: impl AsyncFn(Connection) -> io::Result<Infallible>) -> Infallible {
    loop {
        // Errors are expected, and show as a pause.
        if let Ok(connection) = route.connect().await {
            let Err(_) = work(connection).await;
        }
        sleep(RECONNECT_INTERVAL).await;
    }
}

async fn write(mut connection: Connection, writer: &Writer) -> io::Result<Infallible> {
    let mut pace = interval(Duration::from_secs(1) * WRITERS / WRITES_PER_SECOND);
    pace.set_missed_tick_behavior(MissedTickBehavior::Skip);
    loop {
        pace.tick().await;
        let write = writer.begin(Moment::now());
        if connection.ask(&write.request).await? != Value::Simple("OK".into()) {
            return Err(io::Error::other("the write was refused"));
        }
        write.acknowledge(Moment::now());
    }
}

/// Counts the keys in batches. [`Ledger::check`] reads them one by one, which is too slow for a figure that is shown live.
async fn count(mut connection: Connection, tally: &Tally) -> io::Result<Infallible> {
    loop {
        let (began, acknowledged, mut found) = (Moment::now(), tally.ledger.acknowledged(), 0);
        for first in (0..acknowledged).step_by(BATCH) {
            let mut request = tally.ledger.keys(first..acknowledged.min(first + BATCH));
            request.insert(0, "EXISTS".to_owned());
            let Value::Integer(existing) = connection.ask(&request).await? else {
                return Err(io::Error::other("the read was refused"));
            };
            found += usize::try_from(existing).map_err(io::Error::other)?;
        }
        tally.count.set(Count { acknowledged, found });
        tally.counted_at.set(Some(began));
        sleep(COUNT_INTERVAL).await;
    }
}
