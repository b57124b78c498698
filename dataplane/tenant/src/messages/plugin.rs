//! Plugins in messages. The node keeps their state, so that it outlasts the sleep of their cluster.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use tenure_plugin_abi::LogLevel;
use tenure_types::WallTime;

use super::Faults;
use crate::layout::PluginLayout;

/// Maximum length of a text that the node keeps, in bytes.
const TEXT_BYTES_MAX: usize = 1024;

/// Id of an attached plugin within its node. Another version, or the same version attached again, has another id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PluginId(pub u64);

/// Plugin that is attached to a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AttachedPlugin {
    /// Id of the attachment.
    pub id: PluginId,
    /// Name, version and module.
    pub layout: PluginLayout,
    /// Whether the tenant may run plugins, by the newest layout that the node has got.
    pub is_on: bool,
    /// Whether it may be an eviction policy. False once it has been compiled on this node, and was none.
    pub may_evict: bool,
    /// State with which a tenant goes on, unless it still has the plugin.
    pub state: PluginState,
}

/// Result of compiling a plugin.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Compiled {
    /// The plugin runs, and has commands.
    Commands,
    /// The plugin runs, and is an eviction policy.
    Policy,
    /// The tenant would exceed its memory. Compiled again when there is enough.
    NoMemory {
        /// Size of the compiled module.
        bytes: usize,
    },
    /// The plugin can't run, for this reason.
    Refused(String),
}

impl Compiled {
    /// Limits the size of a result from a tenant.
    #[must_use]
    pub fn bounded(self) -> Self {
        match self {
            Self::Refused(reason) => Self::Refused(bounded(&reason)),
            Self::Commands | Self::Policy | Self::NoMemory { .. } => self,
        }
    }
}

/// State of a plugin since it was attached.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct PluginState {
    /// Counters.
    pub stats: PluginStats,
    /// Latest faults, and the quarantine.
    pub faults: Faults,
}

/// Counters of a plugin.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct PluginStats {
    /// Number of calls, including failed ones.
    pub calls: u64,
    /// Number of calls that the plugin refused.
    pub refusals: u64,
    /// Number of calls that ended with a fault, for each of [`Self::REASONS`].
    pub faults: [u64; PluginStats::REASONS.len()],
    /// Total duration of all calls.
    pub time: Duration,
    /// Memory of all instances, in bytes.
    pub memory_bytes: u64,
}

impl PluginStats {
    /// Reasons of faults, as returned by `Fault::reason`.
    pub const REASONS: [&str; 10] = [
        "timeout", "trap", "stack", "memory", "misuse", "nonsense", "reply", "too-much", "no-room", "no-share",
    ];
}

/// Line in the log of a plugin.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogLine {
    /// Time of the call.
    pub at: WallTime,
    /// Level of a line that the plugin has printed. `None` for a fault.
    pub level: Option<LogLevel>,
    /// One line of text.
    pub text: String,
}

impl LogLine {
    /// Whether this line is kept if so many others wait. Printed lines leave space for faults.
    pub const fn fits_after(&self, lines: usize) -> bool {
        lines < if self.level.is_some() { 100 } else { 120 }
    }

    /// Limits the size of a line from a tenant.
    #[must_use]
    pub fn bounded(self) -> Self {
        let text = bounded(&self.text);
        Self { text, ..self }
    }

    /// Returns the name of its level: `debug`, `info`, `warn`, `error` or `fault`.
    pub fn level_name(&self) -> &'static str {
        match self.level {
            Some(LogLevel::Debug) => "debug",
            Some(LogLevel::Info) => "info",
            Some(LogLevel::Warn) => "warn",
            Some(LogLevel::Error) => "error",
            None => "fault",
        }
    }
}

/// Returns the start of a text, as one line.
pub(super) fn bounded(text: &str) -> String {
    text[..text.floor_char_boundary(TEXT_BYTES_MAX)].replace(char::is_control, " ")
}
