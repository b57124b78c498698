//! Shared vocabulary types: ids, addresses, log positions, epochs, lease lengths, timestamps, and settings of clusters and tenants.
//! Guarantees that numbers of different kinds cannot be mixed up; the rules for each number are methods of its type.
//! Never reads a clock or a random source. Callers pass a [`Clock`].

mod address;
mod check;
mod cluster_mode;
mod cluster_spec;
mod epoch;
mod eviction_policy;
mod eviction_round;
mod ids;
mod lease;
mod lsn;
mod node_name;
mod owner;
mod portion;
mod process_report;
mod quota;
mod stream_id;
mod tenant_spec;
mod time;
mod timeline;
mod user;

pub use address::{Address, Host, ParseAddressError};
pub use check::{Check, FailedCheck};
pub use cluster_mode::{ClusterMode, ParseClusterModeError};
pub use cluster_spec::{ClusterSettings, ClusterSpec, ClusterSpecError};
pub use epoch::Epoch;
pub use eviction_policy::{EvictionPolicy, ParseEvictionPolicyError};
pub use eviction_round::{EVICTION_QUEUES, EvictionRound, JudgedKey, PolicyKind, Verdict};
pub use ids::{GroupId, NodeId, ParseIdError, TenantId};
pub use lease::{CLOCK_RATE_ERROR_PER_MILLE, LeaseLength};
pub use lsn::Lsn;
pub use node_name::{NodeName, NodeRole, ParseNodeNameError};
pub use owner::{Incarnation, Owner};
pub use portion::Portion;
pub use process_report::{ProcessReport, Protection, Sandbox, StoreSeen};
pub use quota::{Quota, QuotaUse, TenantLoad, fair_share, size};
pub use stream_id::{ParseStreamIdError, StreamId};
pub use tenant_spec::TenantSpec;
pub use time::{BootTime, Clock, WallTime};
pub use timeline::Timeline;
pub use user::{
    Allowed, ClientCertificates, KeyPattern, PasswordHash, RuleError, RuleProblem, Selector, User, Vocabulary,
    access_digest,
};
