//! SET with three synced copies: compares Tenure, which always has three, with a Valkey primary with two replicas and
//! WAITAOF.
//! A write counts when the server has confirmed that all three copies are synced. redis-benchmark cannot alternate
//! between two commands, so this load is generated here, with one thread per connection. That is fast enough for the
//! measured server.

use std::io::Write;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use serde::Serialize;

use crate::channel::Connection;
use crate::compare::measure;
use crate::load::{KEYS, Load, VALUE_BYTES, Verb};
use crate::server::Server;
use crate::target::THREE_COPIES;

const CONNECTIONS: u16 = 50;
/// Successful replies to `SET` and to `WAITAOF 1 2 0`.
const STORED: &[u8] = b"+OK\r\n";
const ON_THREE_DISKS: &[u8] = b"*2\r\n:1\r\n:2\r\n";

/// Results of one round.
#[derive(Debug, Serialize)]
pub(crate) struct ThreeCopies {
    pub(crate) pipeline: u16,
    pub(crate) round: u32,
    pub(crate) tenure_per_second: f64,
    pub(crate) valkey_per_second: f64,
    pub(crate) target: f64,
}

/// Measures both servers in alternation.
pub(crate) fn compare(tenure: &Server, valkey: &Server, rounds: u32, figure: Duration) -> Result<Vec<ThreeCopies>> {
    let mut compared = Vec::new();
    for (pipeline, target) in THREE_COPIES {
        let load = Load {
            verb: Verb::Set,
            connections: CONNECTIONS,
            pipeline,
        };
        let requests = load.requests_for(&tenure.endpoint, figure)?;
        for round in 0..rounds {
            compared.push(ThreeCopies {
                pipeline,
                round,
                tenure_per_second: measure(tenure, load, round, requests)?.seen.per_second,
                valkey_per_second: set_and_wait(valkey, pipeline, figure)?,
                target,
            });
        }
    }
    Ok(compared)
}

/// Measures the number of SETs per second, each followed by a WAITAOF. Sends `pipeline` of these pairs at a time, for
/// about the duration `figure`.
fn set_and_wait(valkey: &Server, pipeline: u16, figure: Duration) -> Result<f64> {
    let (begun, mut connections) = (Instant::now(), Vec::new());
    for number in 0..CONNECTIONS {
        let connection = valkey.endpoint.connect()?;
        connections.push(thread::spawn(move || {
            client(connection, number, pipeline, begun, figure)
        }));
    }
    let mut stored = 0;
    for connection in connections {
        stored += connection
            .join()
            .map_err(|_| anyhow!("a thread of the load panicked"))??;
    }
    Ok(f64::from(stored) / begun.elapsed().as_secs_f64())
}

fn client(mut connection: Connection, number: u16, pipeline: u16, begun: Instant, figure: Duration) -> Result<u32> {
    let expected = [STORED, ON_THREE_DISKS].concat().repeat(usize::from(pipeline));
    let (mut stored, mut key) = (0, u32::from(number));
    while begun.elapsed() < figure {
        let mut request = Vec::new();
        for _ in 0..pipeline {
            // Any order that visits all keys is fine. The step is prime, so this one does.
            key = (key + 7919) % KEYS;
            let value = "x".repeat(VALUE_BYTES);
            write!(
                request,
                "*3\r\n$3\r\nSET\r\n$16\r\nkey:{key:012}\r\n${VALUE_BYTES}\r\n{value}\r\n"
            )?;
            request.extend_from_slice(b"*4\r\n$7\r\nWAITAOF\r\n$1\r\n1\r\n$1\r\n2\r\n$1\r\n0\r\n");
        }
        connection.expect(&request, &expected)?;
        stored += u32::from(pipeline);
    }
    Ok(stored)
}
