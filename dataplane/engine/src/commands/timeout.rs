//! Timeouts of commands that wait.

use std::time::Duration;

use crate::number::parse_i64;
use crate::{CommandError, Score};

/// Reads a timeout in seconds, which may have a fraction. `None`, written as 0: the command waits without a limit.
pub(crate) fn parse_timeout(text: &[u8]) -> Result<Option<Duration>, CommandError> {
    let seconds = Score::parse(text).ok_or(CommandError::TimeoutNotAFloat)?.get();
    if seconds < 0.0 {
        return Err(CommandError::TimeoutNegative);
    }
    // Rounded up to milliseconds, as in Redis, so that a tiny timeout isn't taken for 0.
    let timeout = Duration::try_from_secs_f64((seconds * 1000.0).ceil() / 1000.0).ok();
    checked(timeout)
}

/// Reads a timeout in whole milliseconds. Returns `None` for 0, which means no timeout.
pub fn parse_timeout_millis(text: &[u8]) -> Result<Option<Duration>, CommandError> {
    let millis = parse_i64(text).ok_or(CommandError::TimeoutNotAnInteger)?;
    let millis = u64::try_from(millis).map_err(|_| CommandError::TimeoutNegative)?;
    checked(Some(Duration::from_millis(millis)))
}

fn checked(timeout: Option<Duration>) -> Result<Option<Duration>, CommandError> {
    // As many milliseconds as Redis can add to the time of day.
    let timeout = timeout.filter(|timeout| timeout.as_millis() <= i64::MAX as u128 / 2);
    let timeout = timeout.ok_or(CommandError::TimeoutOutOfRange)?;
    Ok(Some(timeout).filter(|timeout| !timeout.is_zero()))
}
