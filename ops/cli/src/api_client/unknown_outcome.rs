//! Decides whether a change may have taken effect although no response confirms it.
//! If in doubt, the answer is yes. Reads no clock.

use tenure_admin::Problem;

use super::transport::{Response, Unreachable};

/// Problem codes that the control plane returns before it changes anything.
const NOTHING_CHANGED: [&str; 2] = ["log-unavailable", "database-behind"];

/// Returns whether a change may have taken effect after one more attempt. `before` is the result for the earlier
/// attempts, which had the same `Idempotency-Key`.
pub(super) fn may_have_taken_effect(before: bool, outcome: &Result<Response, Unreachable>) -> bool {
    match outcome {
        Err(cause) => before || cause.may_have_arrived,
        Ok(answer) => match answer.status {
            // This attempt was refused, but an earlier one may have taken effect: it can be the cause of the refusal,
            // and an overloaded server does not look up the key.
            409 | 429 | 507 => before,
            // The request is invalid, and so were the earlier attempts with the same content.
            400..=499 => false,
            503 if changed_nothing(&answer.body) => before,
            // A server error may have occurred after the change. A success normally confirms the change, but its body may be unreadable.
            _ => true,
        },
    }
}

fn changed_nothing(body: &[u8]) -> bool {
    serde_json::from_slice(body).is_ok_and(|problem: Problem| NOTHING_CHANGED.contains(&problem.code.as_str()))
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;

    use super::*;

    fn answer(status: u16) -> Result<Response, Unreachable> {
        Ok(Response {
            status,
            retry_after: None,
            body: Vec::new(),
        })
    }

    fn without_log() -> Result<Response, Unreachable> {
        let body = br#"{"type":"","title":"","status":503,"detail":"","instance":"","code":"log-unavailable"}"#;
        answer(503).map(|answer| Response {
            body: body.to_vec(),
            ..answer
        })
    }

    fn lost(may_have_arrived: bool) -> Result<Response, Unreachable> {
        Err(Unreachable {
            error: anyhow!("cut"),
            hint: String::new(),
            is_permanent: false,
            may_have_arrived,
        })
    }

    #[test]
    fn a_refused_change_has_no_effect_and_an_unanswered_one_may_have() {
        for (outcome, at_first, after_a_loss) in [
            (lost(true), true, true),
            (lost(false), false, true),
            (answer(202), true, true),
            (answer(302), true, true),
            (answer(400), false, false),
            (answer(401), false, false),
            (answer(404), false, false),
            (answer(409), false, true),
            (answer(429), false, true),
            (answer(500), true, true),
            (answer(502), true, true),
            (answer(503), true, true),
            (without_log(), false, true),
            (answer(507), false, true),
        ] {
            assert_eq!(may_have_taken_effect(false, &outcome), at_first, "{outcome:?}");
            assert_eq!(
                may_have_taken_effect(true, &outcome),
                after_a_loss,
                "{outcome:?} after a loss"
            );
        }
    }
}
