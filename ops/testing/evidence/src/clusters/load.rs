//! Load on some of many clusters: one client each, which increments a counter and connects again after any error.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use tenure_probe::{Connection, Dial};
use tenure_resp::Value;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::platform::{TIMEOUT, until};

/// Key of the counter, which is 1 after the creation.
pub(super) const KEY: &str = "counter";

/// Pause after each write, and after an error. Leaves a machine with two cores time for the platform.
const PAUSE: Duration = Duration::from_millis(10);

/// Timeout of a connection attempt and of a write.
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);

/// Running clients.
pub(super) struct Load {
    clients: JoinSet<()>,
    /// Time that each acknowledged write took, including failed attempts.
    waits: Rc<RefCell<Vec<Duration>>>,
    counters: Vec<Rc<Counter>>,
}

/// Counter of one cluster, as its client knows it.
#[derive(Default)]
struct Counter {
    acknowledged: Cell<i64>,
    /// Whether it was ever not above the last acknowledged value.
    went_back: Cell<bool>,
}

impl Load {
    /// Wakes the clusters one by one, and starts their clients. Also returns the time from each connection attempt to the first reply.
    pub(super) async fn start(dials: Vec<Dial>) -> Result<(Self, Vec<Duration>)> {
        let mut load = Self {
            clients: JoinSet::new(),
            waits: Rc::default(),
            counters: Vec::new(),
        };
        let mut wakes = Vec::new();
        for dial in dials {
            let began = Instant::now();
            let mut connection = dial.connect(TIMEOUT).await?;
            let reply = connection.ask(&["GET", KEY]).await?;
            wakes.push(began.elapsed());
            ensure!(
                !matches!(reply, Value::Error(_)),
                "a sleeping cluster answered {reply:?}"
            );
            let counter = Rc::<Counter>::default();
            counter.acknowledged.set(1);
            load.counters.push(Rc::clone(&counter));
            (load.clients).spawn_local(increment(dial, connection, counter, Rc::clone(&load.waits)));
        }
        Ok((load, wakes))
    }

    /// Returns the waits since the last call.
    pub(super) fn take_waits(&self) -> Vec<Duration> {
        self.waits.take()
    }

    /// Waits until each cluster has acknowledged a write that was sent after this call.
    pub(super) async fn until_all_write(&self) -> Result<()> {
        let before = Vec::from_iter(self.counters.iter().map(|counter| counter.acknowledged.get()));
        let has_written = |(counter, before): (&Rc<Counter>, &i64)| counter.acknowledged.get() > before + 2;
        let all = async || self.counters.iter().zip(&before).all(has_written).then_some(());
        until("all busy clusters acknowledge writes", all).await
    }

    /// Stops the clients. Returns the number of clusters that have lost a write.
    pub(super) async fn stop(self) -> Result<usize> {
        self.until_all_write().await?;
        Ok(self.counters.iter().filter(|counter| counter.went_back.get()).count())
    }
}

async fn increment(dial: Dial, connection: Connection, counter: Rc<Counter>, waits: Rc<RefCell<Vec<Duration>>>) {
    let mut connection = Some(connection);
    loop {
        let began = Instant::now();
        let value = loop {
            let writing = async {
                let mut open = match connection.take() {
                    Some(open) => open,
                    None => dial.connect(REPLY_TIMEOUT).await.ok()?,
                };
                Some((open.ask(&["INCR", KEY]).await.ok()?, open))
            };
            if let Ok(Some((Value::Integer(value), open))) = timeout(REPLY_TIMEOUT, writing).await {
                connection = Some(open);
                break value;
            }
            sleep(PAUSE).await;
        };
        waits.borrow_mut().push(began.elapsed());
        let before = counter.acknowledged.replace(value);
        counter.went_back.update(|went_back| went_back || value <= before);
        sleep(PAUSE).await;
    }
}
