//! Decides whether a call is retried, and after which delay.
//! The number of attempts is limited, and there are several only if the call is safe to repeat. Reads no clock.

use std::time::Duration;

use super::transport::{Response, Unreachable};

const ATTEMPTS_MAX: u32 = 3;
/// The same while the rate is limited: many commands with one key have to take turns.
const LIMITED_ATTEMPTS_MAX: u32 = 20;
/// Delay before the second attempt of a call without a response. The delay before the third is four times as long.
const FIRST_PAUSE: Duration = Duration::from_millis(250);
/// Maximum delay that is accepted from a server. If it asks for more, the call fails and the error names the delay.
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// Returns the delay before the next attempt, or `None` if the call is not retried. `attempts` is the number of attempts so far.
pub(super) fn pause_before_next(
    outcome: &Result<Response, Unreachable>,
    may_be_repeated: bool,
    attempts: u32,
) -> Option<Duration> {
    let is_limited = outcome.as_ref().is_ok_and(|answer| answer.status == 429);
    if !may_be_repeated || attempts >= if is_limited { LIMITED_ATTEMPTS_MAX } else { ATTEMPTS_MAX } {
        return None;
    }
    match outcome {
        Ok(answer) if matches!(answer.status, 429 | 503) => answer.retry_after.filter(|pause| *pause <= PAUSE_MAX),
        Ok(_) => None,
        Err(cause) if cause.is_permanent => None,
        Err(_) => Some(FIRST_PAUSE * 4_u32.pow(attempts - 1)),
    }
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;

    use super::*;

    fn answer(status: u16, retry_after_secs: Option<u64>) -> Result<Response, Unreachable> {
        Ok(Response {
            status,
            retry_after: retry_after_secs.map(Duration::from_secs),
            body: Vec::new(),
        })
    }

    fn unreachable(is_permanent: bool) -> Result<Response, Unreachable> {
        Err(Unreachable {
            error: anyhow!("cut"),
            hint: String::new(),
            is_permanent,
            may_have_arrived: true,
        })
    }

    #[test]
    fn only_repeatable_calls_are_retried_and_not_for_ever() {
        let millis = Duration::from_millis;
        for (outcome, may_be_repeated, attempts, pause) in [
            (answer(200, Some(1)), true, 1, None),
            (answer(503, Some(2)), true, 1, Some(millis(2000))),
            (answer(429, Some(0)), true, 19, Some(millis(0))),
            (answer(429, Some(0)), true, 20, None),
            (answer(503, Some(2)), true, 3, None),
            (answer(503, Some(2)), false, 1, None),
            (answer(503, Some(11)), true, 1, None),
            (answer(503, None), true, 1, None),
            (answer(500, Some(1)), true, 1, None),
            (answer(409, Some(1)), true, 1, None),
            (unreachable(false), true, 1, Some(millis(250))),
            (unreachable(false), true, 2, Some(millis(1000))),
            (unreachable(false), true, 3, None),
            (unreachable(false), false, 1, None),
            (unreachable(true), true, 1, None),
        ] {
            let actual = pause_before_next(&outcome, may_be_repeated, attempts);
            assert_eq!(actual, pause, "{outcome:?} {may_be_repeated} {attempts}");
        }
    }
}
