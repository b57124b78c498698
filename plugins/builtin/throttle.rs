//! Rate limits with the arguments and replies of redis-cell: CL.THROTTLE.
//!
//! Uses the generic cell rate algorithm (ITU-T I.371). The key holds the theoretical arrival time: the time at which the limit is fully
//! available again, in nanoseconds since 1970. Each allowed action moves it one interval ahead, to at most one burst ahead of the clock.

use tenure_sdk::{Key, Result, command, now_millis};

const NANOS_PER_MILLI: u64 = 1_000_000;
const NANOS_PER_SECOND: i128 = 1_000_000_000;

/// Takes from a limit of count actions in a period of seconds. Returns limited, limit, remaining, retry after and reset after.
#[command(name = "CL.THROTTLE", write, fast, complexity = "O(1)")]
fn throttle(key: Key<'_>, max_burst: i64, count: i64, period: i64, quantity: Option<i64>) -> Result<[i64; 5]> {
    if max_burst < -1 || count <= 0 || period <= 0 {
        return Err("count and period must be positive, and max_burst at least -1".into());
    }
    // Each factor has 64 bits, so nothing overflows 128.
    let interval = i128::from(narrow(i128::from(period) * NANOS_PER_SECOND / i128::from(count))?.max(1));
    let limit = i128::from(max_burst) + 1;
    let (tolerance, cost) = (interval * limit, interval * i128::from(quantity.unwrap_or(1)));

    let now = i128::from(now_millis() * NANOS_PER_MILLI);
    let mut debt = (i128::from(key.get::<i64>()?.unwrap_or(0)) - now).max(0);
    let wait = debt + cost - tolerance;
    if wait <= 0 && cost != 0 {
        // A negative quantity gives actions back.
        debt = (debt + cost).max(0);
        let arrival = narrow(now + debt)?.unsigned_abs();
        key.set_until(arrival, arrival.div_ceil(NANOS_PER_MILLI))?;
    }

    let seconds = |nanos: i128| narrow((nanos + NANOS_PER_SECOND - 1) / NANOS_PER_SECOND);
    // A quantity above the limit is never allowed, so waiting doesn't help.
    let can_retry = wait > 0 && cost <= tolerance;
    let retry_after = if can_retry { seconds(wait)? } else { -1 };
    let (is_limited, remaining) = (i64::from(wait > 0), narrow((tolerance - debt).max(0) / interval)?);
    Ok([is_limited, narrow(limit)?, remaining, retry_after, seconds(debt)?])
}

fn narrow(number: i128) -> Result<i64> {
    let error = "the limit is out of range: use a smaller burst or a shorter period";
    Ok(number.try_into().map_err(|_| error)?)
}
