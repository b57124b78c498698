//! S16: the built-in plugin `throttle` against the same algorithm in Lua, on Tenure and on another server.
//! Compares the time per call that each server reports in `INFO commandstats`, which leaves out the network and the log.

use anyhow::{Context, Result, ensure};
use serde::Serialize;

use crate::load::run_request;
use crate::server::{Kind, Server};

/// The algorithm of `plugins/builtin/throttle.rs`. In microseconds, because a number of Lua has 53 bits.
const SCRIPT: &str = "
local limit, interval = ARGV[1] + 1, ARGV[3] * 1e6 / ARGV[2]
local tolerance, cost = interval * limit, interval * (ARGV[4] or 1)
local time = redis.call('TIME')
local now = time[1] * 1e6 + time[2]
local debt = math.max((redis.call('GET', KEYS[1]) or 0) - now, 0)
local wait = debt + cost - tolerance
if wait <= 0 and cost ~= 0 then
  debt = math.max(debt + cost, 0)
  redis.call('SET', KEYS[1], string.format('%d', now + debt), 'PXAT', string.format('%d', math.ceil((now + debt) / 1e3)))
end
local retry_after = wait > 0 and cost <= tolerance and math.ceil(wait / 1e6) or -1
return {wait > 0 and 1 or 0, limit, math.floor(math.max(tolerance - debt, 0) / interval), retry_after, math.ceil(debt / 1e6)}";

/// Burst, count and period. Each key gets a few calls, so all are allowed and write.
const LIMIT: [&str; 3] = ["1000", "30", "60"];

/// Time per call in one round.
#[derive(Debug, Serialize)]
pub(crate) struct Throttled {
    pub(crate) kind: Kind,
    pub(crate) is_plugin: bool,
    pub(crate) micros: f64,
}

/// Measures the plugin, the script on Tenure and the script on the other server in each round. Tenure must have the plugin.
pub(crate) fn compare(tenure: &Server, other: &Server, rounds: u32, calls: u64) -> Result<Vec<Throttled>> {
    let (mut cases, mut results) = ([(tenure, true), (tenure, false), (other, false)], Vec::new());
    for _ in 0..rounds {
        for (server, is_plugin) in cases {
            let micros = measure(server, is_plugin, calls).with_context(|| format!("throttling on {}", server.kind))?;
            let kind = server.kind;
            results.push(Throttled {
                kind,
                is_plugin,
                micros,
            });
        }
        cases.reverse();
    }
    Ok(results)
}

fn measure(server: &Server, is_plugin: bool, calls: u64) -> Result<f64> {
    let sha = server.ask(&["SCRIPT", "LOAD", SCRIPT])?;
    let command: &[&str] = if is_plugin {
        &["cl.throttle"]
    } else {
        &["evalsha", &sha, "1"]
    };
    server.ask(&["FLUSHALL"])?;
    let first = server.ask(&[command, &["first"], &LIMIT].concat())?;
    ensure!(first == "0\n1001\n1000\n-1\n2", "the first reply is {first:?}");
    let before = statistics(server, command[0])?;
    run_request(
        &server.endpoint,
        &[command, &["key:__rand_int__"], &LIMIT].concat(),
        calls,
    )?;
    let after = statistics(server, command[0])?;
    Ok((after.1 - before.1) / (after.0 - before.0))
}

/// Returns the number of calls of a command, and their microseconds.
fn statistics(server: &Server, command: &str) -> Result<(f64, f64)> {
    let (text, start) = (
        server.ask(&["INFO", "commandstats"])?,
        format!("cmdstat_{command}:calls="),
    );
    let line = text.lines().find_map(|line| line.strip_prefix(&start));
    let numbers = line.and_then(|line| {
        let (calls, rest) = line.split_once(",usec=")?;
        Some((calls.parse().ok()?, rest.split_once(',')?.0.parse().ok()?))
    });
    numbers.with_context(|| format!("INFO commandstats lacks {command}"))
}
