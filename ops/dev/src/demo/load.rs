//! Clients of the demo. Writers set numbered keys at a fixed rate, and a reader looks for all acknowledged keys, again and again.
//! No number is sent twice, so a retry never repairs a loss. A write without the reply `OK` is not counted, whether it took effect or not.

use std::cell::RefCell;
use std::convert::Infallible;
use std::io;
use std::time::Duration;

use futures::future::select_all;
use tenure_probe::{Connection, Moment};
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
    /// Result of the last complete count.
    pub(super) count: Count,
    /// Time at which that count began.
    pub(super) counted_at: Option<Moment>,
    sent: u64,
    /// Numbers of the acknowledged keys, and the times of their replies, both in the order of the replies.
    numbers: Vec<u64>,
    times: Vec<Moment>,
    /// Time at which the newest acknowledged write was sent.
    newest_sent: Option<Moment>,
}

/// Writes that were acknowledged before a count began, and how many of them it found.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Count {
    pub(super) acknowledged: usize,
    pub(super) found: usize,
}

impl Tally {
    /// Returns the times of all acknowledgements, in ascending order.
    pub(super) fn times(&self) -> &[Moment] {
        &self.times
    }

    /// Whether a write that was sent after this moment has been acknowledged.
    pub(super) fn has_written_since(&self, moment: Moment) -> bool {
        self.newest_sent > Some(moment)
    }

    pub(super) fn acknowledge(&mut self, number: u64, sent: Moment, now: Moment) {
        self.numbers.push(number);
        self.times.push(now);
        self.newest_sent = self.newest_sent.max(Some(sent));
    }
}

impl Count {
    pub(super) fn lost(self) -> usize {
        self.acknowledged.saturating_sub(self.found)
    }
}

/// Runs all clients of one database.
pub(super) async fn run(route: &impl Route, tally: &RefCell<Tally>) -> Infallible {
    let writers =
        (0..WRITERS).map(|_| Box::pin(reconnecting(route, async |connection| write(connection, tally).await)));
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

async fn write(mut connection: Connection, tally: &RefCell<Tally>) -> io::Result<Infallible> {
    let mut pace = interval(Duration::from_secs(1) * WRITERS / WRITES_PER_SECOND);
    pace.set_missed_tick_behavior(MissedTickBehavior::Skip);
    loop {
        pace.tick().await;
        tally.borrow_mut().sent += 1;
        let (number, sent) = (tally.borrow().sent, Moment::now());
        if connection.ask(&["SET", &key(number), "x"]).await? != Value::Simple("OK".into()) {
            return Err(io::Error::other("the write was refused"));
        }
        tally.borrow_mut().acknowledge(number, sent, Moment::now());
    }
}

async fn count(mut connection: Connection, tally: &RefCell<Tally>) -> io::Result<Infallible> {
    loop {
        let (began, numbers, mut found) = (Moment::now(), tally.borrow().numbers.clone(), 0);
        for batch in numbers.chunks(BATCH) {
            let request = Vec::from_iter(["EXISTS".to_owned()].into_iter().chain(batch.iter().copied().map(key)));
            let Value::Integer(existing) = connection.ask(&request).await? else {
                return Err(io::Error::other("the read was refused"));
            };
            found += usize::try_from(existing).map_err(io::Error::other)?;
        }
        let acknowledged = numbers.len();
        tally.borrow_mut().count = Count { acknowledged, found };
        tally.borrow_mut().counted_at = Some(began);
        sleep(COUNT_INTERVAL).await;
    }
}

fn key(number: u64) -> String {
    format!("key:{number}")
}
