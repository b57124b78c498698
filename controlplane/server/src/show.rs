//! Pure functions that convert the desired and the reported state to response bodies.

mod cluster;
mod conditions;
mod identity;
mod key;
mod lease;
mod node;
mod operation;
mod plugin;
mod record;
mod shard;
mod snapshot;
mod tenant;

pub(crate) use cluster::{cluster, deleted_cluster, trusted_by_clients, user};
pub(crate) use conditions::conditions;
pub(crate) use identity::{authorities, join_token, node_certificate, node_role};
pub(crate) use key::{api_key, role};
pub(crate) use lease::{lease, log_groups};
pub(crate) use node::node;
pub(crate) use operation::operation;
pub(crate) use plugin::{hex, plugin, plugin_log_line};
pub(crate) use record::{NO_KEY, audit_entry, event};
pub(crate) use shard::shards;
pub(crate) use snapshot::snapshot;
pub(crate) use tenant::tenant;
