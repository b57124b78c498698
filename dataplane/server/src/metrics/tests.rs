//! Rules for the names and helps of metrics.

use prometheus::proto::MetricType;

use super::*;

fn names() -> Vec<(&'static str, &'static str, MetricType)> {
    let of_shards = SHARD_FAMILIES
        .iter()
        .map(|family| (family.name, family.help, family.kind));
    let of_control = CONTROL_FAMILIES
        .iter()
        .map(|(name, help, _)| (*name, *help, MetricType::GAUGE));
    let of_gateway = gateway::FAMILIES
        .iter()
        .map(|family| (family.name, family.help, family.kind));
    let of_lobby = lobby::FAMILIES
        .iter()
        .map(|family| (family.name, family.help, family.kind));
    of_shards.chain(of_control).chain(of_gateway).chain(of_lobby).collect()
}

#[test]
fn names_have_a_prefix_and_a_suffix_by_type_and_helps_are_sentences() {
    for (name, help, kind) in names() {
        assert!(name.starts_with("redis_") || name.starts_with("tenure_"), "{name}");
        assert_eq!(name.ends_with("_total"), kind == MetricType::COUNTER, "{name}");
        assert!(
            help.ends_with('.') && help.starts_with(char::is_uppercase),
            "{name}: {help}"
        );
        let small = |letter: char| letter.is_ascii_lowercase() || letter == '_';
        assert!(name.chars().all(small), "{name}");
        let unit = ["millis", "micros", "kib", "mib"]
            .into_iter()
            .find(|unit| name.contains(unit));
        assert_eq!(unit, None, "{name}");
    }
}
