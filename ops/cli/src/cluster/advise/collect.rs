//! Collects the samples of a cluster's shards from their primaries, with a thread and a connection for each.
//! A sample continues on the next primary after a failover. An error before the first batch of a shard ends the command.

use std::collections::BTreeMap;
use std::io::{IsTerminal, stderr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow};
use signal_hook::consts::SIGINT;
use signal_hook::flag;
use tenure_admin::Cluster;
use tenure_engine::SampleBatch;
use tenure_program::failure::{DEFECT, Exit, Failure, OrHint};
use tenure_resp::Value;
use tenure_simulator::Sample;
use tenure_types::ClusterMode;

use super::conclusion::{count, duration};
use crate::cluster::connection::{Connection, Login};
use crate::output::say;

/// Interval between the requests to a shard. A batch has up to 32,768 accesses.
const INTERVAL: Duration = Duration::from_millis(50);

/// Interval between attempts to reach a shard again, and the time after which they end.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
const OUTAGE_MAX: Duration = Duration::from_secs(60);

/// Number of accesses that the sample of a shard can keep, however many shards there are.
const SHARD_ACCESSES_MIN: usize = 10_000;

/// Exit code after a second Ctrl-C, as shells report a process that SIGINT has ended.
const INTERRUPTED: i32 = 128 + SIGINT;

/// Hint for errors that a failover can cause.
const SERVES: &str = "tenure status shows whether the cluster serves; try again when it does";

/// State that the threads share.
struct Collection<'a> {
    login: &'a Login,
    is_standalone: bool,
    accesses_max: usize,
    /// Set at the end of the time, by Ctrl-C, and by a thread that gives up.
    has_ended: Arc<AtomicBool>,
    /// Number of shards that have sent a batch.
    begun: AtomicUsize,
    reads: AtomicU64,
}

/// Samples all shards. Returns their samples, and the time that they cover.
pub(super) fn collect(
    login: &Login,
    cluster: &Cluster,
    wanted: Duration,
    accesses_max: u32,
) -> Result<(Vec<Sample>, Duration), Failure> {
    let is_standalone = cluster.spec.mode() == ClusterMode::Standalone;
    let slots = match is_standalone {
        true => vec![0],
        false => first_slots(&primaries(login)?),
    };
    let accesses_max = usize::try_from(accesses_max).unwrap_or(usize::MAX) / slots.len().max(1);
    let collection = &Collection {
        login,
        is_standalone,
        accesses_max: accesses_max.max(SHARD_ACCESSES_MIN),
        has_ended: Arc::default(),
        begun: AtomicUsize::new(0),
        reads: AtomicU64::new(0),
    };
    // In this order, only a Ctrl-C after the end of the sample ends the process.
    flag::register_conditional_shutdown(SIGINT, INTERRUPTED, Arc::clone(&collection.has_ended))
        .and_then(|_| flag::register(SIGINT, Arc::clone(&collection.has_ended)))
        .context("could not listen for signals")
        .or_hint(DEFECT)?;
    thread::scope(|scope| {
        let threads = Vec::from_iter(slots.iter().map(|slot| scope.spawn(|| collection.sample(*slot))));
        let elapsed = collection.wait(&cluster.name, slots.len(), wanted);
        let samples = threads.into_iter().map(|thread| {
            let ended = thread.join().map_err(|_| anyhow!("the thread of a shard has panicked"));
            ended.or_hint(DEFECT)?
        });
        Ok((samples.collect::<Result<_, _>>()?, elapsed))
    })
}

impl Collection<'_> {
    fn has_ended(&self) -> bool {
        self.has_ended.load(Ordering::Relaxed)
    }

    /// Shows the progress until the sample ends. Returns its duration.
    fn wait(&self, cluster: &str, shards: usize, wanted: Duration) -> Duration {
        while !self.has_ended() && self.begun.load(Ordering::Relaxed) < shards {
            thread::sleep(INTERVAL);
        }
        if !self.has_ended() {
            say(&format!(
                "sampling {cluster} for {}; Ctrl-C ends it earlier",
                duration(wanted)
            ));
        }
        let (start, is_terminal) = (Instant::now(), stderr().is_terminal());
        while !self.has_ended() && start.elapsed() < wanted {
            if is_terminal {
                let reads = count(self.reads.load(Ordering::Relaxed));
                eprint!("\r{}: {reads} reads\x1b[K", duration(start.elapsed()));
            }
            thread::sleep(2 * INTERVAL);
        }
        if is_terminal {
            eprint!("\r\x1b[K");
        }
        self.has_ended.store(true, Ordering::Relaxed);
        start.elapsed().min(wanted)
    }

    /// Samples the shard with this slot until the end.
    fn sample(&self, slot: i64) -> Result<Sample, Failure> {
        let mut sample = Sample::new(self.accesses_max);
        let (mut connection, mut answered_at) = (None, None);
        loop {
            // The last batch has the accesses up to the end.
            let is_last = self.has_ended();
            let pause = match (
                self.next_batch(&mut connection, slot, &sample, answered_at.is_none()),
                answered_at,
            ) {
                (Ok(batch), _) => {
                    let is_first = answered_at.replace(Instant::now()).is_none();
                    self.begun.fetch_add(is_first.into(), Ordering::Relaxed);
                    self.reads.fetch_add(batch.reads, Ordering::Relaxed);
                    let pause = if batch.is_scanning { INTERVAL / 10 } else { INTERVAL };
                    sample.add(batch);
                    pause
                }
                (Err(failure), None) => {
                    self.has_ended.store(true, Ordering::Relaxed);
                    return Err(failure);
                }
                (Err(failure), Some(at)) if at.elapsed() > OUTAGE_MAX => {
                    self.has_ended.store(true, Ordering::Relaxed);
                    say(&format!("the sample ends early: {}", failure.message()));
                    return Ok(sample);
                }
                (Err(_), Some(_)) => RETRY_INTERVAL,
            };
            if is_last {
                return Ok(sample);
            }
            thread::sleep(pause);
        }
    }

    /// Requests a batch. Connects if there is no connection, and drops the connection after an error.
    fn next_batch(
        &self,
        connection: &mut Option<Connection>,
        slot: i64,
        sample: &Sample,
        is_first: bool,
    ) -> Result<SampleBatch, Failure> {
        let mut open = connection.take().map_or_else(|| self.connect(slot), Ok)?;
        let rate = sample.rate().weight().to_string();
        let request = ["MEMORY", "SAMPLE", &rate, "STORED"];
        let Value::Bulk(bytes) = ask(&mut open, &request[..3 + usize::from(is_first)])? else {
            return Err(Failure::new(anyhow!("the reply to MEMORY SAMPLE is no string"), DEFECT));
        };
        *connection = Some(open);
        let batch = SampleBatch::decode(&bytes).context("the cluster sends samples in another format");
        batch.or_hint("use the version of tenure that the platform runs")
    }

    fn connect(&self, slot: i64) -> Result<Connection, Failure> {
        if self.is_standalone {
            return self.login.connect(&self.login.address, 0);
        }
        let primary = primaries(self.login)?.remove(&slot).context("a shard has no primary");
        self.login.connect(&primary.or_hint(SERVES)?, 0)
    }
}

/// Returns the address of the primary for each range of slots, by its first slot.
fn primaries(login: &Login) -> Result<BTreeMap<i64, String>, Failure> {
    let primary = |range: &Value| {
        if let Value::Array(range) = range
            && let [Value::Integer(first), _, Value::Array(primary), ..] = range.as_slice()
            && let [Value::Bulk(host), Value::Integer(port), ..] = primary.as_slice()
        {
            return Some((*first, format!("{}:{port}", String::from_utf8_lossy(host))));
        }
        None
    };
    let Value::Array(ranges) = ask(&mut login.connect(&login.address, 0)?, &["CLUSTER", "SLOTS"])? else {
        return Err(Failure::new(anyhow!("the reply to CLUSTER SLOTS is no list"), DEFECT));
    };
    let primaries: Option<_> = ranges.iter().map(primary).collect();
    primaries.context("a shard has no primary").or_hint(SERVES)
}

/// Returns one slot of each shard. Each replica has an address of its own.
fn first_slots(primaries: &BTreeMap<i64, String>) -> Vec<i64> {
    let by_address = BTreeMap::from_iter(primaries.iter().rev().map(|(slot, address)| (address, *slot)));
    by_address.into_values().collect()
}

/// Sends a request, and returns its reply unless that is an error.
fn ask(connection: &mut Connection, request: &[&str]) -> Result<Value, Failure> {
    let reply = connection
        .ask(request)
        .context("the connection was lost")
        .or_hint(SERVES)?;
    let Value::Error(message) = reply else { return Ok(reply) };
    let message = String::from_utf8_lossy(&message);
    let error = anyhow!("{message}");
    Err(match message.split(' ').next() {
        Some("NOPERM") => {
            Failure::new(error, "choose a --user that has +@admin and +cluster|slots").with_exit(Exit::Auth)
        }
        Some("SAMPLING") => Failure::new(error, "wait for the other tenure cluster advise, or end it"),
        _ => Failure::new(error, SERVES),
    })
}
