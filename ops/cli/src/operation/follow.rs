//! `--wait`: waits for the end of an operation.
//! Each change of a step is one line on stderr.
//! A failed operation is an error. After the timeout, the command fails with another exit code, and the operation
//! continues. The wait does not end if the control plane is unreachable, overloaded or reports an internal error.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::anyhow;
use clap::Args;
use tenure_admin::{Operation, OperationState, Step, calls};
use tenure_program::failure::{Exit, Failure};
use tenure_program::printable::printable;

use crate::api_client::{ApiClient, CallError};
use crate::output::{say, word};
use crate::times;

/// Maximum time that the server may wait before it responds. Short, so that steps are printed soon even if the server
/// responds only when the operation has ended.
const LONG_POLL_MAX: Duration = Duration::from_secs(2);
/// Minimum interval between two requests.
const REQUEST_INTERVAL: Duration = Duration::from_millis(200);

/// Flags of commands that start an operation.
#[derive(Args)]
pub struct Waiting {
    /// Wait until the operation has ended, and print its steps to stderr. The exit code is 1 if it fails, and 6 after the timeout.
    #[arg(long)]
    pub(crate) wait: bool,
    #[command(flatten)]
    pub(crate) timeout: Timeout,
}

#[derive(Args, Clone, Copy)]
pub(crate) struct Timeout {
    /// Maximum time to wait, such as 90s, 5m or 1h. The operation continues after it.
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = times::duration)]
    pub(crate) timeout: Duration,
}

/// Waits until the operation has ended, and returns its final state. Returns an error after the timeout, or if the
/// operation is not found. A failed operation is not an error here: see [`outcome`].
pub(crate) fn wait_for_end(client: &ApiClient, first: Operation, timeout: Duration) -> Result<Operation, Failure> {
    let ask = |wait: Duration| client.try_send(calls::get_operation(&first.id, Some(wait)), wait);
    let wait = Wait {
        timeout,
        pause: REQUEST_INTERVAL,
    };
    wait.until_ended(first.clone(), ask, &mut |line| say(line), |error| client.failure(error))
}

/// Returns an error if the operation has failed.
pub(crate) fn outcome(operation: &Operation) -> Result<(), Failure> {
    if operation.state != OperationState::Failed {
        return Ok(());
    }
    let (code, detail) = match &operation.error {
        Some(error) => (error.code.as_str(), error.detail.as_str()),
        None => ("unknown", "the control plane gave no reason"),
    };
    let message = format!("{} of {} failed: {detail} ({code})", operation.kind, operation.target);
    let hint = format!(
        "tenure operation show {} lists its steps; tenure event list shows what happened",
        operation.id
    );
    Err(Failure::new(anyhow!(printable(&message)), printable(&hint)))
}

struct Wait {
    timeout: Duration,
    pause: Duration,
}

impl Wait {
    fn until_ended(
        &self,
        first: Operation,
        ask: impl Fn(Duration) -> Result<Operation, CallError>,
        print: &mut dyn FnMut(&str),
        failure: impl Fn(CallError) -> Failure,
    ) -> Result<Operation, Failure> {
        let end = Instant::now() + self.timeout;
        for line in changes(&[], &first) {
            print(&line);
        }
        let mut known = first;
        let mut is_unavailable = false;
        while !has_ended(&known) {
            let now = Instant::now();
            if now >= end {
                return Err(timed_out(&known, self.timeout));
            }
            let mut pause = self.pause;
            match ask(LONG_POLL_MAX.min(end - now)) {
                Ok(next) => {
                    for line in changes(&known.steps, &next) {
                        print(&line);
                    }
                    (known, is_unavailable) = (next, false);
                }
                Err(error) if error.is_transient() => {
                    if !is_unavailable {
                        print(retry_message(&error));
                    }
                    is_unavailable = true;
                    pause = pause.max(error.retry_after().unwrap_or_default());
                }
                Err(error) => return Err(failure(error)),
            }
            // Limits the request rate if the server responds at once.
            if !has_ended(&known) && now.elapsed() < pause {
                thread::sleep(pause.min(end.saturating_duration_since(Instant::now())));
            }
        }
        Ok(known)
    }
}

fn retry_message(error: &CallError) -> &'static str {
    match error {
        CallError::Unreachable { .. } => "the control plane does not respond; retrying",
        CallError::Answered(_) => "the control plane is temporarily unavailable; retrying",
    }
}

fn has_ended(operation: &Operation) -> bool {
    match operation.state {
        OperationState::Pending | OperationState::Running => false,
        OperationState::Succeeded | OperationState::Failed => true,
    }
}

fn timed_out(operation: &Operation, timeout: Duration) -> Failure {
    let target = &operation.target;
    let message = format!(
        "{} of {target} has not ended after {}",
        operation.kind,
        humantime::format_duration(timeout)
    );
    let hint = format!("it continues; wait again with: tenure operation wait {}", operation.id);
    Failure::new(anyhow!(printable(&message)), printable(&hint)).with_exit(Exit::TimedOut)
}

/// Returns a line for each step that has changed. Steps that are still pending at first are left out.
fn changes(known: &[Step], now: &Operation) -> Vec<String> {
    let mut lines = Vec::new();
    for (at, step) in now.steps.iter().enumerate() {
        let is_news = match known.get(at) {
            Some(before) => before != step,
            None => step.state != tenure_admin::StepState::Pending,
        };
        if is_news {
            let state = word(&step.state).to_lowercase();
            let detail = if step.detail.is_empty() {
                String::new()
            } else {
                format!(" ({})", step.detail)
            };
            lines.push(format!("{}: {}: {state}{detail}", now.target, step.name));
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use tenure_admin::{ClientError, OperationError, StepState};

    use super::*;

    fn operation(state: OperationState, steps: &[(&str, StepState, &str)]) -> Operation {
        let step = |(name, state, detail): &(&str, StepState, &str)| Step {
            name: (*name).to_owned(),
            state: *state,
            detail: (*detail).to_owned(),
        };
        Operation {
            id: "op_1".to_owned(),
            kind: "create-cluster".to_owned(),
            state,
            tenant: Some("demo".to_owned()),
            cluster: None,
            target: "demo/shop".to_owned(),
            steps: steps.iter().map(step).collect(),
            progress_percent: 0,
            error: None,
            created_at: String::new(),
            finished_at: None,
        }
    }

    fn other_response(status: u16) -> CallError {
        CallError::Answered(ClientError::Foreign {
            status,
            shown: String::new(),
        })
    }

    fn problem(status: u16) -> CallError {
        CallError::Answered(ClientError::Problem(Box::new(tenure_admin::Problem {
            kind: String::new(),
            title: String::new(),
            status,
            detail: String::new(),
            instance: String::new(),
            code: "a-code".to_owned(),
            reason: None,
            errors: Vec::new(),
            retry_after: Some(0),
            operation: None,
        })))
    }

    /// Waits while a server returns the given responses, and returns the result and the printed lines.
    fn waited(
        first: Operation,
        answers: Vec<Result<Operation, CallError>>,
        timeout: Duration,
    ) -> (Result<Operation, Failure>, Vec<String>) {
        let answers = RefCell::new(answers.into_iter());
        let mut lines = Vec::new();
        let wait = Wait {
            timeout,
            pause: Duration::ZERO,
        };
        let ask = |_| answers.borrow_mut().next().unwrap_or_else(|| Err(other_response(404)));
        let print = &mut |line: &str| lines.push(line.to_owned());
        let end = wait.until_ended(first, ask, print, |_| Failure::new(anyhow!("not found"), "look"));
        (end, lines)
    }

    const LONG: Duration = Duration::from_secs(3600);

    #[test]
    fn each_change_of_a_step_is_one_line() {
        use OperationState::{Running, Succeeded};
        use StepState::{Done, Pending, Running as StepRunning};
        let first = operation(Running, &[("place shards", Done, ""), ("start replicas", Pending, "")]);
        let answers = vec![
            Ok(operation(
                Running,
                &[("place shards", Done, ""), ("start replicas", StepRunning, "1 of 2")],
            )),
            Ok(operation(
                Running,
                &[("place shards", Done, ""), ("start replicas", StepRunning, "1 of 2")],
            )),
            Ok(operation(
                Succeeded,
                &[("place shards", Done, ""), ("start replicas", Done, "")],
            )),
        ];
        let (end, lines) = waited(first, answers, LONG);
        assert_eq!(end.unwrap().state, Succeeded);
        assert_eq!(
            lines,
            [
                "demo/shop: place shards: done",
                "demo/shop: start replicas: running (1 of 2)",
                "demo/shop: start replicas: done"
            ]
        );
    }

    #[test]
    fn a_failed_operation_is_exit_code_1_with_its_error_and_a_hint() {
        let mut failed = operation(OperationState::Failed, &[]);
        failed.error = Some(OperationError {
            code: "no-capacity".to_owned(),
            detail: "no node has 1 GiB left".to_owned(),
        });
        let (end, _) = waited(operation(OperationState::Running, &[]), vec![Ok(failed)], LONG);
        let failure = outcome(&end.unwrap()).unwrap_err();
        assert_eq!(failure.exit(), Exit::Failed);
        assert_eq!(
            failure.to_string(),
            "error: create-cluster of demo/shop failed: no node has 1 GiB left (no-capacity)\n\
             hint: tenure operation show op_1 lists its steps; tenure event list shows what happened\n"
        );
        assert!(outcome(&operation(OperationState::Succeeded, &[])).is_ok());
    }

    #[test]
    fn a_timeout_is_exit_code_6_and_says_how_to_wait_again() {
        let (end, _) = waited(operation(OperationState::Running, &[]), vec![], Duration::ZERO);
        let failure = end.unwrap_err();
        assert_eq!(failure.exit(), Exit::TimedOut);
        assert_eq!(
            failure.to_string(),
            "\
error: create-cluster of demo/shop has not ended after 0s
hint: it continues; wait again with: tenure operation wait op_1
"
        );
        // An operation that has ended is a success, even with a timeout of 0.
        let (end, _) = waited(operation(OperationState::Succeeded, &[]), vec![], Duration::ZERO);
        assert!(end.is_ok());
    }

    #[test]
    fn the_wait_survives_an_unreachable_control_plane_but_not_a_refusal() {
        let away = || Err(CallError::unreachable_in_tests());
        let done = operation(OperationState::Succeeded, &[]);
        let (end, lines) = waited(
            operation(OperationState::Running, &[]),
            vec![away(), away(), Ok(done)],
            LONG,
        );
        assert!(end.is_ok());
        assert_eq!(lines, ["the control plane does not respond; retrying"]);
        for refusal in [
            other_response(404),
            problem(404),
            problem(401),
            problem(409),
            other_response(302),
        ] {
            let shown = format!("{refusal:?}");
            let (end, _) = waited(operation(OperationState::Running, &[]), vec![Err(refusal)], LONG);
            let message = end.unwrap_err().to_string();
            assert!(message.starts_with("error: not found\n"), "{shown}: {message}");
        }
    }

    #[test]
    fn the_wait_survives_overload_and_internal_errors() {
        for status in [429, 500, 502, 503, 504] {
            for error in [problem, other_response] {
                let done = operation(OperationState::Succeeded, &[]);
                let answers = vec![Err(error(status)), Err(error(status)), Ok(done)];
                let (end, lines) = waited(operation(OperationState::Running, &[]), answers, LONG);
                assert!(end.is_ok(), "{status}");
                assert_eq!(lines, ["the control plane is temporarily unavailable; retrying"]);
            }
        }
    }

    #[test]
    fn retry_after_delays_the_next_request_but_not_the_timeout() {
        let mut busy = problem(503);
        if let CallError::Answered(ClientError::Problem(problem)) = &mut busy {
            problem.retry_after = Some(3600);
        }
        let timeout = Duration::from_millis(20);
        // A second request would get a final error.
        let (end, _) = waited(operation(OperationState::Running, &[]), vec![Err(busy)], timeout);
        assert_eq!(end.unwrap_err().exit(), Exit::TimedOut);
    }

    #[test]
    fn control_characters_in_an_operation_add_no_line() {
        let mut strange = operation(OperationState::Failed, &[]);
        (strange.id, strange.target) = ("op_1\nb".to_owned(), "demo/\x1b[2J\nhint: a".to_owned());
        strange.error = Some(OperationError {
            code: "c\nd".to_owned(),
            detail: "e\nf".to_owned(),
        });
        assert_eq!(
            outcome(&strange).unwrap_err().to_string(),
            "error: create-cluster of demo/ [2J hint: a failed: e f (c d)\n\
             hint: tenure operation show op_1 b lists its steps; tenure event list shows what happened\n"
        );
        assert_eq!(
            timed_out(&strange, Duration::from_secs(1)).to_string(),
            "\
error: create-cluster of demo/ [2J hint: a has not ended after 1s
hint: it continues; wait again with: tenure operation wait op_1 b
"
        );
    }
}
