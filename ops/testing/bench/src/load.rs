//! A load: `redis-benchmark` against one server.
//! The measurement covers the time from the first request to the last reply. Error replies of the server make it fail;
//! they don't count as fast replies.

use std::fmt;
use std::io::{self, BufReader, Read};
use std::process::{Command, Output, Stdio};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use serde::Serialize;

use crate::channel::Endpoint;
use crate::server::ask;

/// Number of keys that the loads use.
pub(crate) const KEYS: u32 = 100_000;

/// Size of each value in bytes.
pub(crate) const VALUE_BYTES: usize = 100;

/// Minimum number of requests per connection and pipeline slot, so that all of them are used.
const REQUESTS_EACH_MIN: u64 = 20;

/// Number of connections that wait for the elements of [`Verb::HandOver`].
const WORKERS: u16 = 100;

/// Size of the values of [`Verb::SetLarge`] in bytes, and the number of its keys.
const LARGE_BYTES: usize = 16 << 10;
const LARGE_KEYS: u32 = 1000;

/// Number of elements that [`Verb::Lrange`] reads.
const RANGE: usize = 100;

/// Key of the collection that a load uses. It exists only during the load.
const COLLECTION: &str = "collection";

/// Request of a load.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Verb {
    Get,
    Set,
    SetLarge,
    Lrange,
    Hset,
    Lpush,
    /// Script of one line that calls GET.
    EvalGet,
    /// Script of one line that calls SET.
    EvalSet,
    /// LPUSH to a list on which workers wait with BRPOP.
    HandOver,
    /// PUBLISH to a channel with one subscriber.
    Publish,
    /// Script with a loop over one kind of work.
    Loop(Work),
}

/// Work of a script.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Work {
    Calls,
    Json,
    Bits,
    Arithmetic,
}

impl Work {
    pub(crate) const ALL: [Self; 4] = [Self::Calls, Self::Json, Self::Bits, Self::Arithmetic];

    const fn name_and_script(self) -> (&'static str, &'static str) {
        match self {
            Self::Calls => ("redis.call", "for i = 1, 200 do redis.call('get', KEYS[1]) end"),
            Self::Json => (
                "cjson",
                "local job = {id = 'job-12345', attempts = 3, delay = 1.5, tags = {'a', 'b', 'c'}, data = {user = 42, text = 'hello, world'}} \
                 for i = 1, 50 do job = cjson.decode(cjson.encode(job)) end return job.attempts",
            ),
            Self::Bits => (
                "bit",
                "local x = 1 for i = 1, 1000 do x = bit.bxor(bit.lshift(x, 1), bit.band(i, 255)) end return x",
            ),
            Self::Arithmetic => (
                "arithmetic",
                "local x = 0 for i = 1, 10000 do x = (x + i * 3) % 1000003 end return x",
            ),
        }
    }
}

impl Verb {
    pub(crate) fn writes(self) -> bool {
        !matches!(
            self,
            Self::Get | Self::Lrange | Self::EvalGet | Self::Publish | Self::Loop(_)
        )
    }

    /// Returns the request for redis-benchmark.
    fn request(self, value: &str) -> Vec<&str> {
        const KEY: &str = "key:__rand_int__";
        match self {
            Self::Get => vec!["GET", KEY],
            Self::Set => vec!["SET", KEY, value],
            Self::SetLarge => vec!["SET", "large:__rand_int__", value],
            Self::Lrange => vec!["LRANGE", COLLECTION, "0", "-1"],
            Self::Hset => vec!["HSET", COLLECTION, "field:__rand_int__", value],
            Self::Lpush | Self::HandOver => vec!["LPUSH", COLLECTION, value],
            Self::EvalGet => vec!["EVAL", "return redis.call('get', KEYS[1])", "1", KEY],
            Self::EvalSet => vec!["EVAL", "return redis.call('set', KEYS[1], ARGV[1])", "1", KEY, value],
            Self::Publish => vec!["PUBLISH", "news", value],
            Self::Loop(work) => vec!["EVAL", work.name_and_script().1, "1", KEY],
        }
    }
}

/// Type of load.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(crate) struct Load {
    pub(crate) verb: Verb,
    pub(crate) connections: u16,
    pub(crate) pipeline: u16,
}

/// Results of a load, as clients see them.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub(crate) struct Seen {
    pub(crate) requests: u64,
    pub(crate) per_second: f64,
    /// Latency of a whole pipeline, as redis-benchmark reports it.
    pub(crate) p50_millis: f64,
    pub(crate) p99_millis: f64,
    pub(crate) seconds: f64,
}

impl fmt::Display for Load {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verb = match self.verb {
            Verb::Get => "GET",
            Verb::Set => "SET",
            Verb::SetLarge => "SET of 16 KiB",
            Verb::Lrange => "LRANGE of 100",
            Verb::Hset => "HSET",
            Verb::Lpush => "LPUSH",
            Verb::Loop(work) => return write!(f, "script: {}", work.name_and_script().0),
            Verb::EvalGet => "EVAL of GET",
            Verb::EvalSet => "EVAL of SET",
            Verb::HandOver => "LPUSH to BRPOP",
            Verb::Publish => "PUBLISH",
        };
        write!(f, "{verb}, c{} P{}", self.connections, self.pipeline)
    }
}

impl Load {
    /// Runs the load with this number of requests.
    pub(crate) fn run(&self, endpoint: &Endpoint, requests: u64) -> Result<Seen> {
        let value = "x".repeat(if self.verb == Verb::SetLarge {
            LARGE_BYTES
        } else {
            VALUE_BYTES
        });
        if self.verb == Verb::Lrange {
            ask(endpoint, &[&["RPUSH", COLLECTION][..], &[&*value; RANGE]].concat())?;
        }
        let workers = (self.verb == Verb::HandOver).then(|| {
            let workers = Self {
                connections: WORKERS,
                pipeline: 1,
                ..*self
            };
            workers
                .command(endpoint, requests)
                .args(["BRPOP", COLLECTION, "10"])
                .spawn()
        });
        let subscriber = (self.verb == Verb::Publish)
            .then(|| subscribe(endpoint, requests))
            .transpose()?;
        let begun = Instant::now();
        let output = self
            .command(endpoint, requests)
            .args(self.verb.request(&value))
            .output();
        let took = begun.elapsed();
        let seen = read(endpoint, output);
        if let Some(mut workers) = workers.transpose()? {
            if seen.is_ok() {
                read(endpoint, workers.wait_with_output())?;
            } else {
                workers.kill().and_then(|()| workers.wait())?;
            }
        }
        if let Some(subscriber) = subscriber.filter(|_| seen.is_ok()) {
            let received = subscriber.join().is_ok_and(|received| received.is_ok());
            ensure!(received, "the subscriber at {} has missed messages", endpoint.address);
        }
        ask(endpoint, &["UNLINK", COLLECTION])?;
        Ok(Seen {
            requests,
            seconds: took.as_secs_f64(),
            ..seen?
        })
    }

    fn command(&self, endpoint: &Endpoint, requests: u64) -> Command {
        let mut command = endpoint.command("redis-benchmark");
        command.arg("--csv");
        for (flag, value) in [
            ("-n", requests),
            ("-c", u64::from(self.connections)),
            ("-P", u64::from(self.pipeline)),
            (
                "-r",
                u64::from(if self.verb == Verb::SetLarge { LARGE_KEYS } else { KEYS }),
            ),
        ] {
            command.arg(flag).arg(value.to_string());
        }
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    /// Returns the number of requests that takes about `wanted`, after two short test runs, which also warm up the
    /// server.
    pub(crate) fn requests_for(&self, endpoint: &Endpoint, wanted: Duration) -> Result<u64> {
        let slots = u64::from(self.connections) * u64::from(self.pipeline);
        let few = self.run(endpoint, slots * REQUESTS_EACH_MIN)?;
        let more = scaled(few.per_second, wanted / 4).max(few.requests);
        let seen = self.run(endpoint, more)?;
        Ok(scaled(seen.per_second, wanted).max(slots * REQUESTS_EACH_MIN))
    }
}

/// Sends any request this many times, on 50 connections.
pub(crate) fn run_request(endpoint: &Endpoint, request: &[&str], requests: u64) -> Result<Seen> {
    let load = Load {
        verb: Verb::Set,
        connections: 50,
        pipeline: 1,
    };
    read(endpoint, load.command(endpoint, requests).args(request).output())
}

#[allow(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "a rate of requests is positive and far below 2^52"
)]
fn scaled(per_second: f64, over: Duration) -> u64 {
    (per_second * over.as_secs_f64()) as u64
}

/// Subscribes to the channel of [`Verb::Publish`]. Returns a thread that fails unless it gets this many messages. redis-cli would
/// take more time to print them than the server takes to send them.
fn subscribe(endpoint: &Endpoint, messages: u64) -> Result<JoinHandle<io::Result<()>>> {
    let mut connection = endpoint.connect()?;
    connection.expect(b"SUBSCRIBE news\r\n", b"*3\r\n$9\r\nsubscribe\r\n$4\r\nnews\r\n:1\r\n")?;
    let mut socket = BufReader::with_capacity(64 << 10, connection.stream);
    let head = format!("*3\r\n$7\r\nmessage\r\n$4\r\nnews\r\n${VALUE_BYTES}\r\n");
    let mut message = vec![0; head.len() + VALUE_BYTES + 2];
    Ok(thread::spawn(move || {
        (0..messages).try_for_each(|_| socket.read_exact(&mut message))
    }))
}

/// Returns the results of redis-benchmark. Fails if the server has answered with an error.
fn read(endpoint: &Endpoint, output: io::Result<Output>) -> Result<Seen> {
    let output = output.context("could not start redis-benchmark\nhint: apt install redis-tools")?;
    let printed = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    // redis-benchmark continues after errors and counts them as replies.
    ensure!(
        output.status.success() && !printed.contains("Error from server"),
        "redis-benchmark against {} failed: {printed}",
        endpoint.address
    );
    parse(&printed).with_context(|| format!("redis-benchmark printed: {printed}"))
}

/// Parses the output of `redis-benchmark --csv`, which has two lines.
fn parse(text: &str) -> Result<Seen> {
    let mut lines = text.lines().filter(|line| line.starts_with('"'));
    let (Some(names), Some(values)) = (lines.next(), lines.next()) else {
        bail!("the output does not have the two lines of --csv");
    };
    let cells = |line: &str| -> Vec<String> {
        line.split("\",\"")
            .map(|cell| cell.trim_matches('"').to_owned())
            .collect()
    };
    let (names, values) = (cells(names), cells(values));
    let figure = |name: &str| -> Result<f64> {
        let at = names.iter().position(|found| found == name);
        let value = at
            .and_then(|at| values.get(at))
            .with_context(|| format!("the output has no column {name}"))?;
        value
            .parse()
            .with_context(|| format!("{name} is {value}, which is not a number"))
    };
    Ok(Seen {
        requests: 0,
        per_second: figure("rps")?,
        p50_millis: figure("p50_latency_ms")?,
        p99_millis: figure("p99_latency_ms")?,
        seconds: 0.0,
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    const CSV: &str = "WARNING: Could not fetch server CONFIG\n\
        \"test\",\"rps\",\"avg_latency_ms\",\"min_latency_ms\",\"p50_latency_ms\",\"p95_latency_ms\",\"p99_latency_ms\",\"max_latency_ms\"\n\
        \"SET\",\"65359.48\",\"0.396\",\"0.104\",\"0.391\",\"0.511\",\"0.711\",\"2.143\"\n";

    #[test]
    fn columns_are_found_by_their_names() {
        let seen = parse(CSV).unwrap();
        assert_eq!(
            (seen.per_second, seen.p50_millis, seen.p99_millis),
            (65359.48, 0.391, 0.711)
        );
    }

    #[test]
    fn invalid_output_is_an_error() {
        for text in ["", "\"test\",\"rps\"\n", "\"test\",\"rps\"\n\"SET\",\"fast\"\n"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
