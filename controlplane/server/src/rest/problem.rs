//! Errors of the REST API.
//! Every response with a status of 400 or more has one of the codes below. `ops/docs/api-errors.md` explains each.
//! `trace` writes the body, because it has the request's id.

use std::error::Error;

use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use tenure_admin::{FieldError, Problem};
use tenure_control_model::NodeReport;
use tenure_control_store::{Limit, StoreError};
use tracing::error;

/// Maximum number of invalid fields in a response.
const ERRORS_MAX: usize = 20;

/// Defines the codes: variant, text, status, title.
macro_rules! codes {
    ($($name:ident = $text:literal, $status:ident, $title:literal;)*) => {
        /// Kind of an error. The meaning of its text never changes, because clients depend on it.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub(super) enum Code { $($name),* }

        impl Code {
            /// All codes, ordered by status.
            #[cfg(test)]
            pub(super) const ALL: &[Self] = &[$(Self::$name),*];

            /// Text of the field `code`.
            pub(super) const fn text(self) -> &'static str {
                match self { $(Self::$name => $text),* }
            }

            /// Status of the response.
            pub(super) const fn status(self) -> StatusCode {
                match self { $(Self::$name => StatusCode::$status),* }
            }

            /// Title for people.
            pub(super) const fn title(self) -> &'static str {
                match self { $(Self::$name => $title),* }
            }

            /// Seconds after which the same request may succeed: the header `Retry-After`. `None` if repeating it does not help.
            fn retry_after(self) -> Option<u32> {
                let passes_soon =
                    matches!(self, Self::DatabaseUnavailable | Self::LogUnavailable | Self::CheckUnavailable | Self::Busy);
                passes_soon.then_some(1)
            }
        }
    };
}

codes! {
    Malformed = "malformed", BAD_REQUEST, "the request cannot be parsed";
    Invalid = "invalid", BAD_REQUEST, "a value is invalid";
    Unauthenticated = "unauthenticated", UNAUTHORIZED, "no valid API key";
    Forbidden = "forbidden", FORBIDDEN, "the API key does not permit this";
    NotFound = "not-found", NOT_FOUND, "the resource does not exist";
    MethodNotAllowed = "method-not-allowed", METHOD_NOT_ALLOWED, "the path does not support this method";
    TooSlow = "too-slow", REQUEST_TIMEOUT, "the request arrived too slowly";
    AlreadyExists = "already-exists", CONFLICT, "the name is taken";
    Conflict = "conflict", CONFLICT, "a concurrent change was faster";
    OperationInProgress = "operation-in-progress", CONFLICT, "another operation is in progress";
    InUse = "in-use", CONFLICT, "the resource is in use";
    NotActive = "not-active", CONFLICT, "the cluster is not active";
    NotAReplica = "not-a-replica", CONFLICT, "the node has no live replica";
    AlreadyPrimary = "already-primary", CONFLICT, "the node is already the primary";
    NewerEngine = "newer-engine", CONFLICT, "another replica has an older engine";
    OwnKey = "own-key", CONFLICT, "an API key cannot revoke itself";
    LastOwner = "last-owner", CONFLICT, "the last permanent owner key cannot be revoked";
    TooManyKeys = "too-many-keys", CONFLICT, "the limit of API keys is reached";
    TooManyPlugins = "too-many-plugins", CONFLICT, "the limit of plugins is reached";
    QuotaExceeded = "quota-exceeded", CONFLICT, "a quota of the tenant is reached";
    PreconditionFailed = "precondition-failed", PRECONDITION_FAILED, "the etag does not match";
    TooLarge = "too-large", PAYLOAD_TOO_LARGE, "the body is too large";
    UnsupportedMediaType = "unsupported-media-type", UNSUPPORTED_MEDIA_TYPE, "the type of the body is not supported";
    Unfit = "unfit", UNPROCESSABLE_ENTITY, "the module cannot be a plugin";
    IdempotencyKeyReused = "idempotency-key-reused", UNPROCESSABLE_ENTITY, "the Idempotency-Key is already in use";
    TooManyRequests = "too-many-requests", TOO_MANY_REQUESTS, "too many requests";
    Internal = "internal", INTERNAL_SERVER_ERROR, "internal error";
    DatabaseUnavailable = "database-unavailable", SERVICE_UNAVAILABLE, "the database is unavailable";
    DatabaseBehind = "database-behind", SERVICE_UNAVAILABLE, "the database is an older copy";
    LogUnavailable = "log-unavailable", SERVICE_UNAVAILABLE, "the log does not answer";
    CheckUnavailable = "check-unavailable", SERVICE_UNAVAILABLE, "modules cannot be checked";
    Busy = "busy", SERVICE_UNAVAILABLE, "too many changes at once";
    NoCapacity = "no-capacity", INSUFFICIENT_STORAGE, "not enough capacity";
}

/// Error that the caller receives.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ApiError {
    /// Kind of the error.
    pub(super) code: Code,
    /// Cause of the error in this request, and what to do about it.
    pub(super) detail: String,
    /// Invalid fields.
    pub(super) errors: Vec<FieldError>,
    /// Seconds after which the same request may succeed.
    pub(super) retry_after: Option<u32>,
    /// Id of the running operation that prevents the request.
    pub(super) operation: Option<String>,
}

impl ApiError {
    /// Returns an error of this kind.
    pub(super) fn new(code: Code, detail: impl Into<String>) -> Self {
        Self {
            code,
            detail: detail.into(),
            errors: Vec::new(),
            retry_after: code.retry_after(),
            operation: None,
        }
    }

    /// Returns the error for a resource that does not exist or that the caller may not see. Both look the same.
    pub(super) fn not_found(what: &str, name: &str) -> Self {
        Self::new(Code::NotFound, format!("there is no {what} {name:?}"))
    }

    /// Returns the error for invalid values. At most 20 are listed, and the others counted.
    pub(super) fn invalid(mut errors: Vec<FieldError>) -> Self {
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
    pub(super) fn invalid_field(field: impl Into<String>, rule: impl Into<String>) -> Self {
        Self::invalid(vec![FieldError {
            field: field.into(),
            rule: rule.into(),
        }])
    }

    /// Returns an internal error. The server's log has the cause under the request's id.
    pub(super) fn internal() -> Self {
        let detail = "internal error: the server's log has the cause under the id in `instance`";
        Self::new(Code::Internal, detail)
    }

    /// Returns the error for a change that lost against concurrent ones repeatedly.
    pub(super) fn conflict() -> Self {
        let detail = "concurrent changes were faster several times: send the request again";
        Self::new(Code::Conflict, detail)
    }

    /// Returns the error for a database that does not answer.
    pub(super) fn database_unavailable() -> Self {
        let detail = "the database is unavailable, and it is unknown whether the change was made: send the request \
                      again, with the same Idempotency-Key if it had one";
        Self::new(Code::DatabaseUnavailable, detail)
    }

    /// Returns the error for a database that is an older copy: a node has a newer generation.
    pub(super) fn database_behind(ahead: &NodeReport, known: u64) -> Self {
        let detail = format!(
            "data-{} has generation {} of its desired state, but the database is at {known}: it is an older copy, \
             whose changes nodes refuse; the operator has to restore the newest database, or to accept this one",
            ahead.node.get(),
            ahead.generation
        );
        Self::new(Code::DatabaseBehind, detail)
    }

    /// Returns the body of the response.
    pub(super) fn into_problem(self, instance: String) -> Problem {
        Problem {
            kind: format!("urn:tenure:problem:{}", self.code.text()),
            title: self.code.title().to_owned(),
            status: self.code.status().as_u16(),
            detail: self.detail,
            instance,
            code: self.code.text().to_owned(),
            errors: self.errors,
            retry_after: self.retry_after,
            operation: self.operation,
        }
    }

    /// Sets the headers that belong to the error.
    pub(super) fn write_headers(&self, headers: &mut HeaderMap) {
        if let Some(seconds) = self.retry_after {
            headers.insert(header::RETRY_AFTER, HeaderValue::from(seconds));
        }
        if self.code == Code::Unauthenticated {
            let scheme = HeaderValue::from_static("Bearer realm=\"tenure\"");
            headers.insert(header::WWW_AUTHENTICATE, scheme);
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
                error!(error = %chain(source.as_ref()), "the database is unavailable");
                Self::database_unavailable()
            }
        }
    }
}

/// Returns the error for a reached limit.
pub(super) fn limit_reached(limit: Limit) -> ApiError {
    let detail = match limit {
        Limit::PluginsOfTenant | Limit::PluginBytesOfTenant => {
            format!("a tenant may have at most {limit}: delete versions that no cluster runs")
        }
        Limit::PluginsOfCluster => format!("a cluster may run at most {limit}: detach one first"),
    };
    ApiError::new(Code::TooManyPlugins, detail)
}

impl IntoResponse for ApiError {
    /// Returns a response without a body, which `trace` adds.
    fn into_response(self) -> Response {
        let mut response = self.code.status().into_response();
        response.extensions_mut().insert(self);
        response
    }
}

/// Returns an error with all its causes in one line.
fn chain(error: &dyn Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        text = format!("{text}: {error}");
        cause = error.source();
    }
    text
}
