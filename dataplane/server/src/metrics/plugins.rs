//! Metrics of plugins: names, units and labels, in one place.
//! A plugin has series as long as it is attached on this node, for each cluster that has it. Counters restart at 0 when
//! another version is attached.

use prometheus::Registry;
use tenure_tenant::messages::PluginStats;

use super::families::{Families, Family, Label, counter, gauge};
use crate::plugins::PluginReport;

/// Labels of every series of a plugin.
const LABELS: &[Label<PluginReport>] = &[
    ("tenant", |plugin| plugin.tenant_name.clone()),
    ("cluster", |plugin| plugin.cluster.name.clone()),
    ("plugin", |plugin| plugin.name.clone()),
    ("version", |plugin| plugin.version.clone()),
];

/// Metrics of each plugin. `ops/docs/reference/metrics.md` describes them.
const FAMILIES: &[Family<PluginReport>] = &[
    counter(
        "tenure_plugin_calls_total",
        "Calls of the plugin's commands, including failed ones.",
        |plugin, to| to.add(plugin.stats.calls as f64),
    ),
    counter(
        "tenure_plugin_refusals_total",
        "Calls that the plugin answered with an error.",
        |plugin, to| to.add(plugin.stats.refusals as f64),
    ),
    counter(
        "tenure_plugin_faults_total",
        "Calls that ended with a fault of the plugin, by reason.",
        |plugin, to| {
            for (reason, count) in PluginStats::REASONS.iter().zip(&plugin.stats.faults) {
                to.add_with(&[("reason", reason)], *count as f64);
            }
        },
    ),
    counter(
        "tenure_plugin_call_seconds_total",
        "Total duration of the plugin's calls.",
        |plugin, to| to.add(plugin.stats.time.as_secs_f64()),
    ),
    gauge(
        "tenure_plugin_memory_bytes",
        "Memory of all instances of the plugin.",
        |plugin, to| to.add(plugin.stats.memory_bytes as f64),
    ),
    gauge(
        "tenure_plugin_quarantined",
        "Whether the plugin's commands fail without running, because it had too many faults.",
        |plugin, to| to.add(f64::from(u8::from(plugin.quarantined.is_some()))),
    ),
];

/// Registers the metrics of the reported plugins.
pub(crate) fn register_plugins<R>(registry: &Registry, report: R) -> Result<(), prometheus::Error>
where
    R: Fn() -> Vec<PluginReport> + Send + Sync + 'static,
{
    let plugins = Families {
        labels: LABELS,
        names: FAMILIES,
    };
    plugins.register(registry, move |plugins| plugins.show(&report()))
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use prometheus::proto::MetricType;

    use super::*;

    /// `ops/tenure/tests/all/metrics.rs` checks the other names of that page. It can't check these, because its nodes
    /// have no plugins.
    #[test]
    fn the_documentation_has_every_metric_of_plugins() {
        let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../ops/docs/reference/metrics.md");
        let page = fs::read_to_string(page).unwrap();
        for family in FAMILIES {
            let is_counter = family.kind == MetricType::COUNTER;
            let kind = if is_counter { "counter" } else { "gauge" };
            let row = format!("\n| `{}` | {kind} |", family.name);
            assert!(page.contains(&row), "ops/docs/reference/metrics.md has no row {row:?}");
        }
    }
}
