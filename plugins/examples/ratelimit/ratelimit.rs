//! A rate limit with fixed time windows. The key holds the number of requests, and expires with the window.

use std::num::NonZeroU32;

use tenure_sdk::{Key, Result, call, command, now_millis};

/// Whether a request is allowed, the number of remaining requests, and the milliseconds until the window ends.
type Decision = (u32, u32, u64);

/// Counts a request. Replies with 1 if it is allowed, the remaining requests, and the milliseconds until the window ends.
#[command(write, fast, complexity = "O(1)")]
fn take(key: Key, limit: u32, window_millis: NonZeroU32) -> Result<Decision> {
    let (taken, left_millis) = window(key, window_millis)?;
    if taken >= limit {
        return Ok((0, 0, left_millis));
    }
    key.set_until(taken + 1, now_millis() + left_millis)?;
    Ok((1, limit - taken - 1, left_millis))
}

/// Replies like RATELIMIT.TAKE, but counts no request.
#[command(fast, complexity = "O(1)")]
fn peek(key: Key, limit: u32, window_millis: NonZeroU32) -> Result<Decision> {
    let (taken, left_millis) = window(key, window_millis)?;
    Ok(((taken < limit).into(), limit.saturating_sub(taken), left_millis))
}

/// Returns the requests in the current window, and the milliseconds until it ends.
fn window(key: Key, window_millis: NonZeroU32) -> Result<(u32, u64)> {
    match call::<i64>(("PTTL", key))? {
        left_millis @ 1.. => Ok((key.get()?.unwrap_or(0), left_millis.unsigned_abs())),
        _ => Ok((0, window_millis.get().into())),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tenure_sdk::testing::Shard;

    #[test]
    fn each_window_allows_as_many_requests_as_the_limit() {
        let shard = Shard::new();
        assert_eq!(shard.run("RATELIMIT.TAKE k 2 60000"), [1, 1, 60_000]);
        shard.advance(Duration::from_secs(20));
        assert_eq!(shard.run("RATELIMIT.PEEK k 2 60000"), [1, 1, 40_000]);
        assert_eq!(shard.run("RATELIMIT.TAKE k 2 60000"), [1, 0, 40_000]);
        assert_eq!(shard.run("RATELIMIT.TAKE k 2 60000"), [0, 0, 40_000]);
        shard.advance(Duration::from_secs(86_400));
        assert_eq!(shard.run("RATELIMIT.TAKE k 2 60000"), [1, 1, 60_000]);
    }
}
