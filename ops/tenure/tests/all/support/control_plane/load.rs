//! Clients that write to a cluster with one shard without a pause. No request is sent twice. Each client appends
//! to its own strings, and writes and reads registers that all clients share. Both are checked at the end.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use redis::aio::MultiplexedConnection;
use redis::{Cmd, RedisError, Value, cmd};
use tenure_histories::{Judge, Outcome, Recorder, Register, RegisterAnswer, RegisterInput};
use tenure_probe::{Ledger, Mode, Moment, Pause};
use tokio::task::JoinHandle;

use super::cluster::Cluster;
use crate::support::wait::{until, until_true};

const CLIENTS: u32 = 3;
/// Timeout of a new connection. Short, so that a client soon gives up on a frozen node.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout of a request.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// Pause between two operations of a client. It is short, so that operations overlap.
const CLIENT_PAUSE: Duration = Duration::from_millis(2);
/// Delay before the next request after an error.
const RETRY_DELAY: Duration = Duration::from_millis(20);
/// Timeout of the search for a linearization of one register.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(20);

/// Running clients.
pub(crate) struct Load {
    shared: Arc<Shared>,
    clients: Vec<JoinHandle<()>>,
}

struct Shared {
    cluster: Cluster,
    registers: Recorder<Register>,
    stop: AtomicBool,
    is_idle: tokio::sync::watch::Sender<bool>,
    ledger: Ledger,
    /// Time of the last reset, and the numbers of errors since then.
    statistics: Mutex<(Moment, BTreeMap<String, u64>)>,
}

impl Load {
    /// Starts the clients, and waits for their first writes.
    pub(crate) async fn start(cluster: &Cluster) -> Self {
        let shared = Arc::new(Shared {
            cluster: cluster.clone(),
            registers: Recorder::starting_at(Instant::now()),
            stop: AtomicBool::default(),
            is_idle: tokio::sync::watch::Sender::new(false),
            ledger: Ledger::default(),
            statistics: Mutex::new((Moment::now(), BTreeMap::new())),
        });
        let work = |number| tokio::spawn(work(Client::new(Arc::clone(&shared)), number));
        let load = Self {
            clients: (0..CLIENTS).map(work).collect(),
            shared,
        };
        load.wait_for_writes(100).await;
        load
    }

    /// Sets whether the clients send nothing. They stay connected.
    pub(crate) fn set_idle(&self, is_idle: bool) {
        self.shared.is_idle.send_replace(is_idle);
    }

    /// Starts new statistics.
    pub(crate) fn reset_statistics(&self) {
        *self.shared.statistics.lock().unwrap() = (Moment::now(), BTreeMap::new());
    }

    /// Waits for a write that was sent and acknowledged after the reset. Returns the time from the reset to its acknowledgement.
    pub(crate) async fn wait_for_first_write(&self) -> Duration {
        let (ledger, reset) = (&self.shared.ledger, self.shared.statistics.lock().unwrap().0);
        let first = async || ledger.times_if_sent_since(reset).into_iter().min();
        until("a write is acknowledged", first).await.since(reset)
    }

    /// Returns the longest time since the reset without an acknowledged write.
    pub(crate) fn longest_pause(&self) -> Duration {
        let reset = self.shared.statistics.lock().unwrap().0;
        let times = [self.shared.ledger.times(), vec![reset]].concat();
        Pause::longest(times, reset).map_or(Duration::ZERO, Pause::length)
    }

    /// Returns the errors of requests since the reset, with their numbers. Connections that were closed are included,
    /// but no redirections and timeouts: this machine may be busy.
    pub(crate) fn refusals(&self) -> BTreeMap<String, u64> {
        self.shared.statistics.lock().unwrap().1.clone()
    }

    /// Waits until this many more writes are acknowledged.
    pub(crate) async fn wait_for_writes(&self, more: usize) {
        let enough = self.shared.ledger.acknowledged() + more;
        until_true("writes continue", async || self.shared.ledger.acknowledged() >= enough).await;
    }

    /// Stops the clients, and checks the data of the cluster against the outcomes of their requests.
    pub(crate) async fn check(self, name: &str) {
        self.shared.stop.store(true, Ordering::Relaxed);
        futures::future::try_join_all(self.clients).await.unwrap();
        let mut client = Client::new(Arc::clone(&self.shared));
        let read = async move |key: &str| {
            let found = until("a string is read", async || {
                match client.ask(cmd("GET").arg(key)).await {
                    Outcome::Ok(value) => Some(value),
                    Outcome::Refused | Outcome::Unknown => None,
                }
            });
            Ok(redis::from_redis_value(found.await)?)
        };
        assert_eq!(self.shared.ledger.check(read).await.unwrap(), [], "{name}");
        println!("{} appends were acknowledged", self.shared.ledger.acknowledged());
        let shared = Arc::into_inner(self.shared).expect("no client is at work");
        let judge = Judge {
            within: SEARCH_TIMEOUT,
            folder: Path::new(env!("CARGO_TARGET_TMPDIR")).join("control").join(name),
            seed: 0,
        };
        match judge.check(&shared.registers.finish()) {
            Ok(checked) => println!("{checked:?}"),
            Err(objections) => unreachable!("{name}: {objections}"),
        }
    }
}

impl Shared {
    fn refused(&self, with: &str) {
        *self.statistics.lock().unwrap().1.entry(with.to_owned()).or_default() += 1;
    }
}

async fn work(mut client: Client, number: u32) {
    let shared = Arc::clone(&client.shared);
    let writer = shared.ledger.writer(&format!("list {number}"), Mode::Append);
    for next in 0.. {
        if shared.stop.load(Ordering::Relaxed) {
            break;
        }
        drop(shared.is_idle.subscribe().wait_for(|is_idle| !is_idle).await);
        let write = writer.begin(Moment::now());
        match client.ask(Cmd::new().arg(&write.request)).await {
            Outcome::Ok(_) => write.acknowledge(Moment::now()),
            Outcome::Refused => write.refuse(),
            Outcome::Unknown => {}
        }
        let input = match next % 2 {
            0 => RegisterInput::Write(shared.registers.fresh_value()),
            _ => RegisterInput::Read,
        };
        use_register(&mut client, number, input).await;
        tokio::time::sleep(CLIENT_PAUSE).await;
    }
}

async fn use_register(client: &mut Client, number: u32, input: RegisterInput) {
    let shared = Arc::clone(&client.shared);
    let key = shared.registers.current();
    let request = match input {
        RegisterInput::Write(value) => cmd("SET").arg(key.to_string()).arg(value).take(),
        RegisterInput::Read | RegisterInput::Swap { .. } => cmd("GET").arg(key.to_string()).take(),
    };
    // A request that was refused before it was sent need not be recorded, but it does no harm.
    let call = shared.registers.call(number, key, input);
    call.end(match client.ask(&request).await {
        Outcome::Ok(Value::Okay) => Outcome::Ok(RegisterAnswer::Written),
        Outcome::Ok(value) => Outcome::Ok(RegisterAnswer::Value(redis::from_redis_value(value).unwrap())),
        Outcome::Refused => Outcome::Refused,
        Outcome::Unknown => Outcome::Unknown,
    });
}

/// Client with one connection at a time. It follows redirections, and goes to the next node if one does not respond.
struct Client {
    shared: Arc<Shared>,
    addresses: Vec<SocketAddr>,
    at: usize,
    connection: Option<MultiplexedConnection>,
}

impl Client {
    fn new(shared: Arc<Shared>) -> Self {
        Self {
            addresses: shared.cluster.addresses.clone(),
            shared,
            at: 0,
            connection: None,
        }
    }

    /// Sends a request at most once.
    async fn ask(&mut self, request: &Cmd) -> Outcome<Value> {
        let connection = match self.connection.take() {
            Some(connection) => Ok(Ok(connection)),
            None => {
                let connecting = async {
                    let mut connection = self.shared.cluster.connection_to(self.addresses[self.at]).await?;
                    // Otherwise the replica of a standalone cluster would answer reads.
                    let asked = redis::cmd("CLIENT")
                        .arg(&["CAPA", "redirect"])
                        .exec_async(&mut connection)
                        .await;
                    asked.map(|()| connection)
                };
                tokio::time::timeout(CONNECT_TIMEOUT, connecting).await
            }
        };
        let Ok(Ok(mut connection)) = connection else {
            self.try_next_node().await;
            return Outcome::Refused;
        };
        let answer = tokio::time::timeout(RESPONSE_TIMEOUT, request.query_async(&mut connection)).await;
        match answer {
            Ok(Ok(value)) => {
                self.connection = Some(connection);
                Outcome::Ok(value)
            }
            Ok(Err(error)) if error.is_io_error() => {
                self.shared.refused("cut off");
                self.try_next_node().await;
                Outcome::Unknown
            }
            Ok(Err(refusal)) => {
                self.handle_error(&refusal).await;
                Outcome::Refused
            }
            Err(_) => {
                self.try_next_node().await;
                Outcome::Unknown
            }
        }
    }

    async fn handle_error(&mut self, refusal: &RedisError) {
        match refusal.code() {
            Some("MOVED" | "REDIRECT") => {
                let address = refusal
                    .detail()
                    .and_then(|detail| detail.rsplit(' ').next()?.parse().ok());
                self.choose(address.expect("a redirection names an address"));
            }
            Some(code @ ("CLUSTERDOWN" | "LOADING" | "READONLY" | "TRYAGAIN")) => self.shared.refused(code),
            _ => unreachable!("refused with {refusal}"),
        }
        self.retry_at(self.at).await;
    }

    fn choose(&mut self, address: SocketAddr) {
        let known = self.addresses.iter().position(|known| *known == address);
        self.at = known.unwrap_or_else(|| {
            self.addresses.push(address);
            self.addresses.len() - 1
        });
    }

    async fn try_next_node(&mut self) {
        self.retry_at((self.at + 1) % self.addresses.len()).await;
    }

    async fn retry_at(&mut self, at: usize) {
        self.at = at;
        tokio::time::sleep(RETRY_DELAY).await;
    }
}
