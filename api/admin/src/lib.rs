//! REST API of the control plane: paths, request and response bodies, errors, and a client without network code.
//! The server and its clients are compiled from the same types. Within `/v1`, only optional fields and new paths are added. Clients ignore
//! unknown fields; the server rejects them.
//!
//! | topic | convention |
//! |---|---|
//! | ids | text with a prefix, such as `clu_…`, that sorts by age. Paths contain names, which are unique within their tenant |
//! | times | RFC 3339 in UTC with milliseconds |
//! | sizes | bytes |
//! | lists | `{"items": […], "next_page_token": "…"}`, with `page_size` and `page_token` in the query |
//! | changes | status 201 or 202, with the resource in its new state and the operation that carries out the change |
//! | errors | `application/problem+json` (RFC 9457), see [`Problem`] |

mod client;
mod cluster;
mod commands;
mod discovery;
mod identity;
mod key;
mod log;
mod metrics;
mod node;
mod operation;
mod page;
mod plugin;
mod port;
mod problem;
mod process;
mod record;
mod snapshot;
mod status;
mod tenant;
mod usage;
mod user;

pub use client::{Call, ClientError, IDEMPOTENCY_KEY, Method, Nothing, calls, percent_encoded};
pub use cluster::{
    ChangePassword, Cluster, ClusterChange, ClusterState, Condition, ConditionStatus, ConditionType, CreateCluster,
    DeletedCluster, Failover, Loading, PasswordAction, Replica, ReplicaRole, Resharding, ReshardingPhase, Shard,
};
pub use commands::{Replies, RunCommands, Word};
pub use discovery::ScrapeTarget;
pub use identity::{
    Admission, Authorities, Authority, AuthorityState, CreateJoinToken, JoinToken, NewJoinToken, NodeCertificate,
    NodeRole, PrepareAuthority, Purpose, RotateAuthority,
};
pub use key::{ApiKey, CreateApiKey, NewApiKey, Role, SignInLink, WhoAmI};
pub use log::{Lease, LogGroup, LogGroups};
pub use metrics::{ClusterMetrics, Latency, MetricsHistory, MetricsPoint};
pub use node::{DrainNode, Move, MoveKind, Moves, Node, NodePolicy, NodeReplica, Rebalance};
pub use operation::{Operation, OperationError, OperationState, Step, StepState};
pub use page::List;
pub use plugin::{
    AttachPlugin, ClusterPlugin, Plugin, PluginLogLine, PluginModule, PluginProblem, PluginProblemKind, PluginState,
};
pub use port::{FreePorts, FreedPorts, RestingPort};
pub use problem::{FieldError, Problem, reason};
pub use process::{Process, ProcessState, Restarts, Upgrade};
pub use record::{AuditEntry, Event};
pub use snapshot::{Restorable, Restore, Snapshot};
pub use status::{Component, Finding, HealthState, Status};
pub use tenant::{CreateTenant, Tenant, TenantQuota, UpdateTenant};
pub use tenure_types::{ClientCertificates, ClusterSettings, ClusterSpec, TenantSpec};
pub use usage::{Usage, UsageOptions};
pub use user::{CreateUser, UpdateUser, User};

/// Media type of a plugin's module.
pub const WASM: &str = "application/wasm";

/// Media type of errors.
pub const PROBLEM_JSON: &str = "application/problem+json";
