//! Plugins in messages. The node keeps their state, so that it outlasts the sleep of their cluster.

use std::time::Duration;

use tenure_plugin_abi::LogLevel;
use tenure_types::WallTime;

use super::Faults;
use crate::layout::PluginLayout;

/// Id of an attached plugin within its node. Another version, or the same version attached again, has another id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct PluginId(pub u64);

/// Plugin that is attached to a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AttachedPlugin {
    /// Id of the attachment.
    pub id: PluginId,
    /// Name, version and module.
    pub layout: PluginLayout,
    /// Whether the tenant may run plugins, by the newest layout that the node has got.
    pub is_on: bool,
    /// State with which a tenant goes on, unless it still has the plugin.
    pub state: PluginState,
}

/// State of a plugin since it was attached.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PluginState {
    /// Counters.
    pub stats: PluginStats,
    /// Latest faults, and the quarantine.
    pub faults: Faults,
}

/// Counters of a plugin.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PluginStats {
    /// Number of calls, including failed ones.
    pub calls: u64,
    /// Number of calls that the plugin refused.
    pub refusals: u64,
    /// Number of calls that ended with a fault, by [`Fault::reason`](tenure_plugin_abi::Fault::reason).
    pub faults: Vec<(&'static str, u64)>,
    /// Total duration of all calls.
    pub time: Duration,
    /// Memory of all instances, in bytes.
    pub memory_bytes: u64,
}

impl PluginStats {
    /// Reasons of faults, as returned by `Fault::reason`.
    pub(crate) const REASONS: [&str; 10] = [
        "timeout", "trap", "stack", "memory", "misuse", "nonsense", "reply", "too-much", "no-room", "no-share",
    ];
}

impl Default for PluginStats {
    fn default() -> Self {
        Self {
            calls: 0,
            refusals: 0,
            faults: Self::REASONS.map(|reason| (reason, 0)).into(),
            time: Duration::ZERO,
            memory_bytes: 0,
        }
    }
}

/// Line in the log of a plugin.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogLine {
    /// Time of the call.
    pub at: WallTime,
    /// Level of a line that the plugin has printed. `None` for a fault.
    pub level: Option<LogLevel>,
    /// One line of text.
    pub text: String,
}

impl LogLine {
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
