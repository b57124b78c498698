//! Converts errors of calls to failures of a command: exit code, message and hint.
//! Every problem gets an exit code by its HTTP status, and a hint by its reason, code or status, also if these are unknown. Its text decides nothing.

use anyhow::anyhow;
use tenure_admin::{ClientError, Problem, reason};
use tenure_program::failure::{Exit, Failure};
use tenure_program::printable::printable;

use super::CallError;
use crate::output::{self, Output};

/// Converts an error of a call.
pub(super) fn failure(error: CallError, url: &str, output: Output) -> Failure {
    match error {
        CallError::Unreachable {
            cause,
            may_have_taken_effect,
        } => {
            let failure = Failure::new(cause.error, cause.hint);
            if may_have_taken_effect {
                failure.with_note("the outcome is unknown: check whether the change was made before you try again")
            } else {
                failure
            }
        }
        CallError::Answered(ClientError::Problem(problem)) => of_problem(&problem, output),
        CallError::Answered(error @ ClientError::Foreign { .. }) => Failure::new(
            error,
            format!("check that {url} is a control plane of the same version as this program (tenure --version)"),
        ),
    }
}

fn of_problem(problem: &Problem, output: Output) -> Failure {
    // With field errors, the detail only repeats them.
    let message = match problem.errors.is_empty() {
        true => &problem.detail,
        false => &problem.title,
    };
    let error = anyhow!("{}", printable(message));
    let mut failure = Failure::new(error, printable(&hint(problem))).with_exit(exit(problem.status));
    for field in &problem.errors {
        failure = failure.with_note(printable(&format!("  {}: {}", flag_of(&field.field), field.rule)));
    }
    if !problem.instance.is_empty() {
        failure = failure.with_note(printable(&format!("request: {}", problem.instance)));
    }
    match output {
        Output::Table | Output::Csv => failure,
        Output::Json => match output::json(problem) {
            Ok(document) => failure.with_document(document + "\n"),
            Err(_) => failure,
        },
    }
}

/// Returns the flag that sets a field of a request, such as `--request-max` for `/request_bytes_max`.
pub(crate) fn flag_of(field: &str) -> String {
    let name = match field {
        "/name" | "/purpose" => return "NAME".to_owned(),
        "/version" => return "VERSION".to_owned(),
        "/password" => "password-file",
        "/password_action" => "rotate-password",
        "/enabled" => "enable",
        "/expires_at" => "expires",
        "/authorities_pem" => "authorities",
        "/tags" => "tag",
        "/own_port" => "shared-port",
        "/roles" => "role",
        "/restore" | "/restore/cluster" => "from",
        "/restore/lsns" => "lsn",
        "/restore/plugins" => "no-plugins",
        "final_snapshot" => "no-final-snapshot",
        other => other.rsplit('/').next().unwrap_or(other),
    };
    // The values of flags have their own units.
    format!(
        "--{}",
        name.replace("_bytes", "").replace("_seconds", "").replace('_', "-")
    )
}

/// Returns the exit code for an HTTP status. Scripts rely on it.
fn exit(status: u16) -> Exit {
    match status {
        400 => Exit::Usage,
        404 => Exit::NotFound,
        401 | 403 => Exit::Auth,
        409 | 412 | 422 | 507 => Exit::Conflict,
        _ => Exit::Failed,
    }
}

/// Returns the most useful next step.
fn hint(problem: &Problem) -> String {
    if let Some(operation) = &problem.operation {
        return format!("wait for the operation in progress: tenure operation wait {operation}");
    }
    if let Some(secs) = problem.retry_after {
        return format!("try again after {secs} s");
    }
    let by_reason = problem.reason.as_deref().and_then(hint_of_reason);
    by_reason.unwrap_or_else(|| hint_of_code(problem)).to_owned()
}

fn hint_of_reason(reason: &str) -> Option<&'static str> {
    Some(match reason {
        reason::DEFAULT_USER => "tenure user update CLUSTER default --disable refuses its logins",
        reason::NO_SHARD => "tenure cluster show NAME lists the shards",
        reason::NO_DATA_NODE => "tenure node list shows the data nodes",
        reason::NO_CERTIFICATE => "tenure certificate list shows the nodes",
        reason::BEING_DELETED => "tenure operation list shows the deletion",
        reason::QUOTA_BELOW_USE => "shorten restore windows first, with tenure cluster update",
        reason::HOST_OF_URLS => "set [clients] host to a name for all data nodes, or drain with --keep-clients",
        reason::LAST_REPLICA => "start, undrain or add a data node",
        reason::NO_PORT => "operate/many-clusters.md in the book says which clusters need ports",
        reason::NO_SNAPSHOTTER => "operate/sizing.md in the book tells the operator what snapshotters need",
        reason::ASLEEP => "wake it, for example with GET of one of its keys, then try again",
        _ => return None,
    })
}

fn hint_of_code(problem: &Problem) -> &'static str {
    match (problem.code.as_str(), problem.status) {
        ("already-exists", _) => "the list command shows the names in use",
        ("quota-exceeded", _) => "tenure tenant show NAME lists all quotas with their use",
        ("in-use", _) => {
            "remove what uses it first: tenure cluster list shows clusters, tenure plugin list which plugins they run"
        }
        ("unfit", _) => "fix the module: use/plugins.md in the book describes what a plugin needs",
        ("too-many-plugins", _) => "tenure plugin list shows unused versions, tenure plugin delete removes them",
        ("database-behind", _) => {
            "tenure event list --all-tenants says more to operators, and operate/recovery.md in the book what to do"
        }
        (_, 413) => "strip debug sections from the module: the limit is 4 MiB",
        ("not-active", _) => "tenure cluster show NAME has its state, and tenure operation list what happened to it",
        ("deletion-protected", _) => "tenure cluster update NAME --deletion-protection off",
        ("memory-in-use", _) => {
            "request more --memory or --memory-max, or add --eviction-policy allkeys-lru to evict the rest"
        }
        ("needs-cluster-mode", _) => "change --mode and --shards in two steps: see use/resharding.md in the book",
        ("slots-crossed", _) => "add --force if the application no longer does that",
        ("rotation-in-progress", _) => {
            "--finish keeps the new password, --abort the old one; tenure user has --finish-rotation and --abort-rotation"
        }
        ("not-prepared", _) => "tenure ca prepare clients, or tenure ca prepare api, prints what has to be trusted",
        ("not-installed", _) => "install the same package on all machines; tenure machine list shows what they have",
        ("unhealthy", _) => "tenure doctor says what to do; or add --ignore REASON, or --ignore TENANT",
        ("own-key", _) => "revoke it with another key that has at least the same role",
        ("not-a-replica", _) => "tenure cluster show NAME lists the replicas of each shard",
        ("newer-engine", _) => "operate/upgrade.md in the book describes the order of upgrades",
        ("already-primary", _) => "nothing to do: tenure cluster show NAME lists the primary of each shard",
        ("last-forwarder", _) => "undrain another node, or drain with --keep-clients",
        ("no-room-to-move", _) => {
            "add or undrain a data node, or lower --replicas of that cluster; a drain can also --keep-replicas"
        }
        (_, 400) => "correct it; --help of this command describes each flag",
        (_, 401) => "check that the token is complete and its key not expired or revoked: TENURE_TOKEN, --token-file",
        (_, 403) => "use another API key; tenure whoami shows the one in use, and its role",
        (_, 404) => "the list command shows what exists; --tenant selects the tenant",
        (_, 412) => "it was changed in the meantime: check its current state, then try again",
        (_, 409 | 422) => "check its state with the show command, then try again",
        (_, 429 | 503) => "try again in a moment",
        (_, 507) => "add data nodes or request less; tenure node list shows the reserved memory",
        _ => "search the control plane's log for the id of the request",
    }
}

#[cfg(test)]
mod tests {
    use tenure_admin::FieldError;

    use super::super::transport::Unreachable;
    use super::*;

    fn problem(status: u16, code: &str) -> Problem {
        Problem {
            kind: format!("urn:tenure:problem:{code}"),
            title: "Title".to_owned(),
            status,
            detail: "it is so".to_owned(),
            instance: "7f".to_owned(),
            code: code.to_owned(),
            reason: None,
            errors: Vec::new(),
            retry_after: None,
            operation: None,
        }
    }

    #[test]
    fn the_exit_code_follows_the_http_status() {
        for (status, code) in [
            (400, Exit::Usage),
            (401, Exit::Auth),
            (403, Exit::Auth),
            (404, Exit::NotFound),
            (405, Exit::Failed),
            (409, Exit::Conflict),
            (412, Exit::Conflict),
            (422, Exit::Conflict),
            (429, Exit::Failed),
            (500, Exit::Failed),
            (503, Exit::Failed),
            (507, Exit::Conflict),
        ] {
            let failure = of_problem(&problem(status, "a-code"), Output::Table);
            assert_eq!(failure.exit(), code, "{status}");
        }
    }

    #[test]
    fn a_failure_lists_fields_request_id_and_hint() {
        let mut wrong = problem(400, "invalid-request");
        wrong.errors = vec![
            FieldError {
                field: "/name".to_owned(),
                rule: "1 to 63 letters\x1b[2J".to_owned(),
            },
            FieldError {
                field: "/shards".to_owned(),
                rule: "1 to 500".to_owned(),
            },
        ];
        assert_eq!(
            of_problem(&wrong, Output::Table).to_string(),
            "\
error: Title
  NAME: 1 to 63 letters [2J
  --shards: 1 to 500
request: 7f
hint: correct it; --help of this command describes each flag
"
        );
    }

    #[test]
    fn control_characters_in_a_response_add_no_line() {
        let mut busy = problem(409, "operation-in-progress");
        busy.operation = Some("op_1\nerror: \x1b[2J".to_owned());
        assert_eq!(
            of_problem(&busy, Output::Table).to_string(),
            "error: it is so\nrequest: 7f\n\
             hint: wait for the operation in progress: tenure operation wait op_1 error:  [2J\n"
        );
    }

    #[test]
    fn the_hint_follows_the_reason_and_never_the_text() {
        let mut full = problem(507, "no-capacity");
        full.detail = "shard 1 of 1 needs 2 nodes with 1 TiB of free memory and a free port".to_owned();
        for (reason, expected) in [
            (None, "reserved memory"),
            (Some("of-a-later-version"), "reserved memory"),
            (Some(reason::NO_PORT), "need ports"),
        ] {
            full.reason = reason.map(str::to_owned);
            assert!(hint(&full).ends_with(expected), "{reason:?}");
        }
    }

    #[test]
    fn json_output_is_the_problem_on_one_line() {
        let failure = of_problem(&problem(404, "not-found"), Output::Json);
        assert_eq!(failure.exit(), Exit::NotFound);
        assert_eq!(
            failure.to_string(),
            "{\"type\":\"urn:tenure:problem:not-found\",\"title\":\"Title\",\"status\":404,\"detail\":\"it is so\",\
             \"instance\":\"7f\",\"code\":\"not-found\"}\n"
        );
    }

    #[test]
    fn the_hint_names_the_operation_in_progress_or_the_delay() {
        let mut busy = problem(409, "operation-in-progress");
        busy.operation = Some("op_1".to_owned());
        assert_eq!(
            hint(&busy),
            "wait for the operation in progress: tenure operation wait op_1"
        );
        let mut limited = problem(429, "rate-limited");
        limited.retry_after = Some(3);
        assert_eq!(hint(&limited), "try again after 3 s");
    }

    #[test]
    fn an_unknown_outcome_is_reported() {
        for may_have_taken_effect in [true, false] {
            let cause = Unreachable {
                error: anyhow!("cut"),
                hint: "look".to_owned(),
                is_permanent: false,
                may_have_arrived: true,
            };
            let error = CallError::Unreachable {
                cause,
                may_have_taken_effect,
            };
            let message = failure(error, "https://a", Output::Table).to_string();
            assert_eq!(
                message.contains("the outcome is unknown"),
                may_have_taken_effect,
                "{message}"
            );
        }
    }
}
