//! Latency against load: requests arrive at random times at a fixed rate, and a pool of connections sends them.
//! A latency counts from the time at which its request was due, not from the time at which a connection was free. So a stall of the server
//! counts for every request that it delays: there is no coordinated omission (Tene 2015, "How NOT to measure latency").

use std::collections::VecDeque;
use std::io::ErrorKind;
use std::num::NonZeroU64;
use std::time::{Duration, Instant};
use std::{fmt, iter};

use anyhow::{Result, bail, ensure};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use rustix::event::{PollFd, PollFlags, poll};
use serde::Serialize;

use crate::channel::{Connection, Endpoint, REPLY_TIMEOUT};
use crate::load::{KEYS, VALUE_BYTES};
use crate::server::{Kind, Server};

const CONNECTIONS: usize = 50;

/// Measured rates, in percent of the server's own peak.
const PERCENTS: [u8; 5] = [10, 30, 50, 70, 90];

/// Kinds of requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Mix {
    Get,
    Set,
    /// 80 % GET and 20 % SET. Latencies are those of GET.
    Mixed,
}

/// Latencies of one server at all rates.
#[derive(Debug, Serialize)]
pub(crate) struct Curve {
    pub(crate) kind: Kind,
    pub(crate) mix: Mix,
    /// Requests per second if each connection sends the next one at once.
    pub(crate) peak: f64,
    pub(crate) points: Vec<Point>,
}

/// Latencies at one rate.
#[derive(Debug, Clone, Copy, Serialize)]
pub(crate) struct Point {
    pub(crate) percent: u8,
    pub(crate) per_second: f64,
    pub(crate) p50_millis: f64,
    pub(crate) p99_millis: f64,
}

impl Mix {
    pub(crate) const ALL: [Self; 3] = [Self::Get, Self::Set, Self::Mixed];

    const fn writes(self) -> f64 {
        match self {
            Self::Get => 0.0,
            Self::Set => 1.0,
            Self::Mixed => 0.2,
        }
    }
}

impl fmt::Display for Mix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Get => "GET",
            Self::Set => "SET",
            Self::Mixed => "GET beside 20 % SET",
        })
    }
}

/// Measures a server that has all keys, at each rate for this time.
pub(crate) fn curve(server: &Server, mix: Mix, figure: Duration) -> Result<Curve> {
    // By default, the kernel may wait 50 µs longer than it is told.
    rustix::thread::set_current_timer_slack(Some(NonZeroU64::MIN))?;
    let mut pool = Pool::new(&server.endpoint, mix)?;
    let (begun, mut sent) = (Instant::now(), 0);
    pool.run(iter::from_fn(|| (begun.elapsed() < figure).then_some(begun)).inspect(|_| sent += 1))?;
    let peak = f64::from(sent) / begun.elapsed().as_secs_f64();
    let mut points = Vec::new();
    for percent in PERCENTS {
        let per_second = peak * f64::from(percent) / 100.0;
        let mut latencies = pool.run(arrivals(per_second, figure))?;
        latencies.sort_unstable();
        let millis = |percentile: usize| {
            let latency = latencies.get(latencies.len() * percentile / 100);
            latency.map_or(f64::NAN, |latency| latency.as_secs_f64() * 1000.0)
        };
        points.push(Point {
            percent,
            per_second,
            p50_millis: millis(50),
            p99_millis: millis(99),
        });
    }
    Ok(Curve {
        kind: server.kind,
        mix,
        peak,
        points,
    })
}

/// Returns the times of a Poisson process, from now on.
fn arrivals(per_second: f64, length: Duration) -> impl Iterator<Item = Instant> {
    let (begun, mut random) = (Instant::now(), StdRng::seed_from_u64(1));
    let next =
        move |last: &Instant| Some(*last + Duration::from_secs_f64(-(1.0 - random.random::<f64>()).ln() / per_second));
    iter::successors(Some(begun), next).take_while(move |due| *due < begun + length)
}

/// Connections with at most one request each.
struct Pool {
    idle: VecDeque<Connection>,
    busy: Vec<Request>,
    mix: Mix,
    random: StdRng,
    /// Value of all keys, as a reply and as an argument.
    value: String,
}

/// Request without a complete reply.
struct Request {
    connection: Connection,
    due: Instant,
    is_write: bool,
    received_bytes: usize,
}

impl Pool {
    fn new(endpoint: &Endpoint, mix: Mix) -> Result<Self> {
        let connect = |_| {
            let connection = endpoint.connect()?;
            connection.socket.set_nonblocking(true)?;
            Ok(connection)
        };
        Ok(Self {
            idle: (0..CONNECTIONS).map(connect).collect::<Result<_>>()?,
            busy: Vec::new(),
            mix,
            random: StdRng::seed_from_u64(2),
            value: format!("${VALUE_BYTES}\r\n{}\r\n", "x".repeat(VALUE_BYTES)),
        })
    }

    /// Sends a request at each of these times, or as soon as a connection is free. Returns the latencies.
    fn run(&mut self, arrivals: impl Iterator<Item = Instant>) -> Result<Vec<Duration>> {
        let (mut arrivals, mut latencies) = (arrivals.peekable(), Vec::new());
        loop {
            while let Some(due) = arrivals.next_if(|due| !self.idle.is_empty() && *due <= Instant::now()) {
                self.send(due)?;
            }
            let next = arrivals.peek().filter(|_| !self.idle.is_empty());
            if next.is_none() && self.busy.is_empty() {
                return Ok(latencies);
            }
            let timeout = next.map_or(REPLY_TIMEOUT, |due| due.saturating_duration_since(Instant::now()));
            let sockets = self.busy.iter().map(|request| &request.connection.socket);
            let mut sockets: Vec<_> = sockets.map(|socket| PollFd::new(socket, PollFlags::IN)).collect();
            let count = poll(&mut sockets, Some(&timeout.try_into()?))?;
            ensure!(count > 0 || next.is_some(), "the server did not reply");
            let readable = (0..sockets.len()).filter(|index| !sockets[*index].revents().is_empty());
            for index in readable.rev().collect::<Vec<_>>() {
                latencies.extend(self.receive(index)?);
            }
        }
    }

    fn send(&mut self, due: Instant) -> Result<()> {
        let Some(mut connection) = self.idle.pop_front() else {
            bail!("no connection is free");
        };
        let (is_write, key) = (
            self.random.random_bool(self.mix.writes()),
            self.random.random_range(0..KEYS),
        );
        let request = match is_write {
            true => format!("*3\r\n$3\r\nSET\r\n$16\r\nkey:{key:012}\r\n{}", self.value),
            false => format!("*2\r\n$3\r\nGET\r\n$16\r\nkey:{key:012}\r\n"),
        };
        // The buffer of the socket has space for one request.
        connection.stream.write_all(request.as_bytes())?;
        connection.stream.flush()?;
        self.busy.push(Request {
            connection,
            due,
            is_write,
            received_bytes: 0,
        });
        Ok(())
    }

    /// Reads from a busy connection. Returns the latency if the reply is complete and of the kind that counts.
    fn receive(&mut self, index: usize) -> Result<Option<Duration>> {
        let (request, mut buffer) = (&mut self.busy[index], [0; 2 * VALUE_BYTES]);
        let received = match request.connection.stream.read(&mut buffer) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(None),
            read => &buffer[..read?],
        };
        let expected = if request.is_write { "+OK\r\n" } else { &self.value }.as_bytes();
        ensure!(
            !received.is_empty() && expected[request.received_bytes..].starts_with(received),
            "the server replied {:?}",
            String::from_utf8_lossy(received)
        );
        request.received_bytes += received.len();
        if request.received_bytes < expected.len() {
            return Ok(None);
        }
        let request = self.busy.swap_remove(index);
        self.idle.push_back(request.connection);
        Ok((request.is_write == (self.mix == Mix::Set)).then(|| request.due.elapsed()))
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::TcpListener;
    use std::thread;

    use super::*;

    #[test]
    fn the_time_in_which_a_request_waits_for_a_connection_counts() -> Result<()> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let endpoint = Endpoint {
            address: listener.local_addr()?,
            password: None,
            authority: None,
        };
        thread::spawn(move || {
            for mut socket in listener.incoming().flatten().take(CONNECTIONS) {
                thread::spawn(move || {
                    let mut reply = "+PONG\r\n";
                    while matches!(socket.read(&mut [0; 1024]), Ok(1..)) && socket.write_all(reply.as_bytes()).is_ok() {
                        reply = "+OK\r\n";
                    }
                });
            }
        });
        let (mut pool, due) = (Pool::new(&endpoint, Mix::Set)?, Instant::now());
        let latencies = pool.run(iter::repeat_n(due, 10 * CONNECTIONS))?;
        assert_eq!(latencies.len(), 10 * CONNECTIONS);
        assert!(latencies.is_sorted(), "all were due at the same time");
        Ok(())
    }
}
