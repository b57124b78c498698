//! Redis commands through the control plane: `/v1/tenants/{tenant}/clusters/{cluster}/commands`

use std::fmt;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Request body of `POST …/clusters/{cluster}/commands`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RunCommands {
    /// User of the cluster, whose permissions apply. Default `default`.
    #[schema(min_length = 1, max_length = 256)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// Password of the user. It is neither stored nor logged.
    pub password: String,
    /// Shard whose primary gets the commands, such as `0002`. Default: the first. Keys of other shards get the error `MOVED`.
    #[schema(format = "shard", pattern = "^[0-9]{4}$")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shard: Option<String>,
    /// Number of the database. Default 0.
    #[schema(minimum = 0, maximum = 15)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub database: Option<u8>,
    /// Commands, each as a list of its words. They are sent as a pipeline, on a connection of their own.
    #[schema(min_items = 1, max_items = 500)]
    pub commands: Vec<Vec<Word>>,
}

impl fmt::Debug for RunCommands {
    /// Omits the password and the data.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RunCommands").finish_non_exhaustive()
    }
}

/// A word of a command: text, or any bytes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(untagged)]
pub enum Word {
    /// Text, which is sent as UTF-8.
    Text(String),
    /// Any bytes.
    Bytes {
        /// The bytes, in Base64 with padding.
        base64: String,
    },
}

/// Response of `POST …/clusters/{cluster}/commands`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Replies {
    /// Reply to each command, in RESP2: a string, a number, `null`, a list, `{"status": "OK"}`, `{"error": "ERR …"}`, or `{"base64": "…"}`
    /// for a string that is not UTF-8.
    pub replies: Vec<serde_json::Value>,
}
