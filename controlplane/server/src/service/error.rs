//! Errors of requests.
//! Every response with a status of 400 or more has one of the codes below. `ops/docs/reference/api-errors.md` explains each.

use tenure_admin::{FieldError, Problem, reason};
use tenure_control_model::{Ahead, Cluster, NoCapacity, Operation};
use tenure_control_store::{Limit, StoreError};
use tenure_types::{Quota, QuotaUse};
use tracing::error;

use crate::view::View;

/// Maximum number of invalid fields in a response.
const ERRORS_MAX: usize = 20;

/// Maximum length of the detail of an error, and of each name and rule of a field, in bytes.
const DETAIL_BYTES_MAX: usize = 16 << 10;
const FIELD_BYTES_MAX: usize = 1024;

/// Defines the codes: variant, text, status, title.
macro_rules! codes {
    ($($name:ident = $text:literal, $status:literal, $title:literal;)*) => {
        /// Kind of an error. The meaning of its text never changes, because clients depend on it.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub(crate) enum Code { $($name),* }

        impl Code {
            /// All codes, ordered by status.
            #[cfg(test)]
            pub(crate) const ALL: &[Self] = &[$(Self::$name),*];

            /// Text of the field `code`.
            pub(crate) const fn text(self) -> &'static str {
                match self { $(Self::$name => $text),* }
            }

            /// Status of the response.
            pub(crate) const fn status(self) -> u16 {
                match self { $(Self::$name => $status),* }
            }

            /// Title for people.
            pub(crate) const fn title(self) -> &'static str {
                match self { $(Self::$name => $title),* }
            }

            /// Seconds after which the same request may succeed: the header `Retry-After`. `None` if repeating it does not help.
            fn retry_after(self) -> Option<u32> {
                let passes_soon =
                    matches!(self, Self::DatabaseUnavailable | Self::LogUnavailable | Self::StoreUnavailable | Self::CheckUnavailable | Self::Busy);
                passes_soon.then_some(1)
            }
        }
    };
}

codes! {
    Malformed = "malformed", 400, "the request cannot be parsed";
    Invalid = "invalid", 400, "a value is invalid";
    Unauthenticated = "unauthenticated", 401, "no valid API key";
    Forbidden = "forbidden", 403, "the API key does not permit this";
    NotFound = "not-found", 404, "the resource does not exist";
    MethodNotAllowed = "method-not-allowed", 405, "the path does not support this method";
    TooSlow = "too-slow", 408, "the request arrived too slowly";
    AlreadyExists = "already-exists", 409, "the name is taken";
    Conflict = "conflict", 409, "a concurrent change was faster";
    OperationInProgress = "operation-in-progress", 409, "another operation is in progress";
    NotCancellable = "not-cancellable", 409, "the operation cannot be cancelled";
    InUse = "in-use", 409, "the resource is in use";
    NotActive = "not-active", 409, "the cluster is not active";
    DeletionProtected = "deletion-protected", 409, "the cluster is protected against deletion";
    MemoryInUse = "memory-in-use", 409, "the keys need more memory";
    NeedsClusterMode = "needs-cluster-mode", 409, "only a cluster in cluster mode can be resharded";
    SlotsCrossed = "slots-crossed", 409, "the application does not fit cluster mode";
    RotationInProgress = "rotation-in-progress", 409, "the cluster has two passwords already";
    NotPrepared = "not-prepared", 409, "there is no next authority";
    NotInstalled = "not-installed", 409, "the machines do not have the same version installed";
    Unhealthy = "unhealthy", 409, "the platform has a problem";
    NotAReplica = "not-a-replica", 409, "the node has no live replica";
    AlreadyPrimary = "already-primary", 409, "the node is already the primary";
    NewerEngine = "newer-engine", 409, "another replica has an older engine";
    LastForwarder = "last-forwarder", 409, "the clients of the node could not connect to another one";
    OwnKey = "own-key", 409, "an API key cannot revoke itself";
    LastOwner = "last-owner", 409, "the last permanent owner key cannot be revoked";
    TooManyKeys = "too-many-keys", 409, "the limit of API keys or join tokens is reached";
    TooManyPlugins = "too-many-plugins", 409, "the limit of plugins is reached";
    TooManyUsers = "too-many-users", 409, "the limit of users is reached";
    QuotaExceeded = "quota-exceeded", 409, "a quota of the tenant is reached";
    PreconditionFailed = "precondition-failed", 412, "the etag does not match";
    TooLarge = "too-large", 413, "the body is too large";
    UnsupportedMediaType = "unsupported-media-type", 415, "the type of the body is not supported";
    Unfit = "unfit", 422, "the module cannot be a plugin";
    LoginRefused = "login-refused", 422, "the cluster has refused the login";
    NoReply = "no-reply", 422, "the commands have no reply within the limits";
    IdempotencyKeyReused = "idempotency-key-reused", 422, "the Idempotency-Key is already in use";
    TooManyRequests = "too-many-requests", 429, "too many requests";
    Internal = "internal", 500, "internal error";
    DatabaseUnavailable = "database-unavailable", 503, "the database is unavailable";
    DatabaseBehind = "database-behind", 503, "the database is an older copy";
    LogUnavailable = "log-unavailable", 503, "the log does not answer";
    StoreUnavailable = "store-unavailable", 503, "the object store does not answer";
    CheckUnavailable = "check-unavailable", 503, "modules cannot be checked";
    NotApplied = "not-applied", 503, "a data node has not applied the change yet";
    ClusterUnreachable = "cluster-unreachable", 503, "the cluster does not answer the control plane";
    Busy = "busy", 503, "too many changes at once";
    NoCapacity = "no-capacity", 507, "not enough capacity";
    NoRoomToMove = "no-room-to-move", 507, "no other node has room for a replica";
}

/// Error that the caller receives.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ApiError {
    /// Kind of the error.
    pub(crate) code: Code,
    /// Cause of the error in this request, and what to do about it.
    pub(crate) detail: String,
    /// One of [`reason`], if the code alone doesn't say what to do.
    pub(crate) reason: Option<&'static str>,
    /// Invalid fields.
    pub(crate) errors: Vec<FieldError>,
    /// Seconds after which the same request may succeed.
    pub(crate) retry_after: Option<u32>,
    /// Id of the running operation that prevents the request.
    pub(crate) operation: Option<String>,
}

impl ApiError {
    /// Returns an error of this kind.
    pub(crate) fn new(code: Code, detail: impl Into<String>) -> Self {
        Self {
            code,
            detail: detail.into(),
            reason: None,
            errors: Vec::new(),
            retry_after: code.retry_after(),
            operation: None,
        }
    }

    /// Returns the error with one of [`reason`].
    pub(crate) fn because(self, reason: &'static str) -> Self {
        let reason = Some(reason);
        Self { reason, ..self }
    }

    /// Returns the error for replicas that no node has room for.
    pub(crate) fn not_placed(cause: &NoCapacity, detail: String) -> Self {
        let reason = (cause.without_port > 0).then_some(reason::NO_PORT);
        Self {
            reason,
            ..Self::new(Code::NoCapacity, detail)
        }
    }

    /// Returns the error for a resource that does not exist or that the caller may not see. Both look the same.
    pub(crate) fn not_found(what: &str, name: &str) -> Self {
        Self::new(Code::NotFound, format!("there is no {what} {name:?}"))
    }

    /// Returns the error for invalid values. At most 20 are listed, and the others counted.
    pub(crate) fn invalid(mut errors: Vec<FieldError>) -> Self {
        let others = errors.len().saturating_sub(ERRORS_MAX);
        errors.truncate(ERRORS_MAX);
        let mut rules: Vec<String> = errors
            .iter()
            .map(|error| format!("{}: {}", error.field, error.rule))
            .collect();
        if others > 0 {
            rules.push(format!("and {others} more"));
        }
        Self {
            errors,
            ..Self::new(Code::Invalid, rules.join("; "))
        }
    }

    /// Returns the error for one invalid value.
    pub(crate) fn invalid_field(field: impl Into<String>, rule: impl Into<String>) -> Self {
        Self::invalid(vec![FieldError {
            field: field.into(),
            rule: rule.into(),
        }])
    }

    /// Returns the error for a request that needs an active cluster. `consequence` says what is not possible.
    pub(crate) fn not_active(cluster: &Cluster, consequence: &str) -> Self {
        let detail = format!("the cluster {:?} is not active: {consequence}", cluster.name.as_str());
        Self::new(Code::NotActive, detail)
    }

    /// Returns the error that another operation has to finish first.
    pub(crate) fn in_progress(Operation { id, kind, target, .. }: &Operation) -> Self {
        let detail = format!("{kind} of {target} is in progress: wait until {id} has finished");
        Self {
            operation: Some(id.to_string()),
            ..Self::new(Code::OperationInProgress, detail)
        }
    }

    /// Returns the error for a URL that can't get a port.
    pub(crate) fn no_free_port(view: &View) -> Self {
        let [_, resting, _] = view.options.clients.count_ports(view);
        let free = match resting {
            0 => String::new(),
            _ => format!(", or to free some of the {resting} that other tenants have left, with `tenure port free`"),
        };
        let detail = format!(
            "every port for clients is taken: delete a cluster, or ask the operator to add ports to [clients] ports in the \
             configuration of the control plane{free}"
        );
        Self::new(Code::NoCapacity, detail).because(reason::NO_PORT)
    }

    /// Returns an internal error. The server's log has the cause under the request's id.
    pub(crate) fn internal() -> Self {
        let detail = "internal error: the server's log has the cause under the id in `instance`";
        Self::new(Code::Internal, detail)
    }

    /// Returns the error for a change that lost against concurrent ones repeatedly.
    pub(crate) fn conflict() -> Self {
        let detail = "concurrent changes were faster several times: send the request again";
        Self::new(Code::Conflict, detail)
    }

    /// Returns the error for a database that does not answer.
    pub(crate) fn database_unavailable() -> Self {
        let detail = "the database is unavailable, and it is unknown whether a change was made: send the request \
                      again, with the same Idempotency-Key if it had one";
        Self::new(Code::DatabaseUnavailable, detail)
    }

    /// Returns the error for a database that is an older copy: a node has a newer generation.
    pub(crate) fn database_behind(ahead: Ahead, known: u64) -> Self {
        let detail = format!(
            "{ahead}, but the database is at {known}: it is an older copy, so nothing is changed; the operator has to restore the \
             newest database, or to recover this one"
        );
        Self::new(Code::DatabaseBehind, detail)
    }

    /// Returns the body of the response. Its texts are shortened: they may quote a tenant, and unread errors count for nobody.
    pub(crate) fn into_problem(mut self, instance: String) -> Problem {
        shorten(&mut self.detail, DETAIL_BYTES_MAX);
        for FieldError { field, rule } in &mut self.errors {
            shorten(field, FIELD_BYTES_MAX);
            shorten(rule, FIELD_BYTES_MAX);
        }
        Problem {
            kind: format!("urn:tenure:problem:{}", self.code.text()),
            title: self.code.title().to_owned(),
            status: self.code.status(),
            detail: self.detail,
            instance,
            code: self.code.text().to_owned(),
            reason: self.reason.map(str::to_owned),
            errors: self.errors,
            retry_after: self.retry_after,
            operation: self.operation,
        }
    }
}

impl From<StoreError> for ApiError {
    /// Converts an error that the handler does not expect. The cause is logged here, and the caller receives less detail.
    fn from(error: StoreError) -> Self {
        match &error {
            StoreError::Conflict { .. } => Self::conflict(),
            StoreError::InUse { row } => Self::new(Code::InUse, format!("{row} is still in use")),
            StoreError::Full { limit, .. } => limit_reached(*limit),
            StoreError::Unavailable { source } => {
                error!(
                    error = crate::error_chain(source.as_ref()),
                    "the database is unavailable"
                );
                Self::database_unavailable()
            }
        }
    }
}

/// Returns the error for a reached limit.
pub(crate) fn limit_reached(limit: Limit) -> ApiError {
    let detail = match limit {
        Limit::PluginsOfTenant { used, max } => {
            let quota = Quota::Plugins;
            let advice =
                "delete versions that no cluster runs, or ask the operator for `tenure tenant update --plugins-max`";
            return ApiError::new(
                Code::QuotaExceeded,
                format!("{}: {advice}", QuotaUse { quota, max, used }),
            );
        }
        Limit::PluginBytesOfTenant => {
            format!("a tenant may have at most {limit}: delete versions that no cluster runs")
        }
        Limit::PluginsOfCluster => format!("a cluster may run at most {limit}: detach one first"),
    };
    ApiError::new(Code::TooManyPlugins, detail)
}

fn shorten(text: &mut String, bytes_max: usize) {
    // Each of these takes six bytes in JSON.
    text.retain(|character| !character.is_control() || character == '\n');
    if text.len() > bytes_max {
        text.truncate(text.floor_char_boundary(bytes_max));
        text.push('…');
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_is_short_whatever_it_quotes() {
        let long = "€\u{1}".repeat(1 << 20);
        let problem = ApiError::invalid_field(&long, &long).into_problem(String::new());
        assert!(serde_json::to_string(&problem).unwrap().len() < 20 << 10);
    }
}
