//! Tests of the naming rules for metrics and of the measured syncs.

use bytes::Bytes;
use tenure_log::ManualClock;
use tenure_log_storage::fault::SimDisk;
use tenure_log_storage::{Done, WalOptions};

use super::*;

#[test]
fn metrics_follow_the_naming_rules_and_help_texts_are_sentences() {
    let of_groups = GROUP_FAMILIES
        .iter()
        .map(|family| (family.name, family.help, family.kind));
    let of_journal = JOURNAL_FAMILIES
        .iter()
        .map(|(name, help, _)| (*name, *help, MetricType::GAUGE));
    let of_tenants = TENANT_FAMILIES
        .iter()
        .map(|(name, help, _)| (*name, *help, MetricType::COUNTER));
    let gauges =
        [DAMAGED_FAMILY, RETAINED_FAMILY, RETAINED_LIMIT_FAMILY].map(|(name, help)| (name, help, MetricType::GAUGE));
    let histograms = [FSYNC_FAMILY, BATCH_FAMILY, WAIT_FAMILY].map(|(name, help)| (name, help, MetricType::HISTOGRAM));
    let others = gauges.into_iter().chain(histograms);
    for (name, help, kind) in of_groups.chain(of_journal).chain(of_tenants).chain(others) {
        assert!(
            name.starts_with("tenure_log_") || name.starts_with("tenure_raft_"),
            "{name}"
        );
        assert_eq!(name.ends_with("_total"), kind == MetricType::COUNTER, "{name}");
        assert!(
            help.ends_with('.') && help.starts_with(char::is_uppercase),
            "{name}: {help}"
        );
        let small = |letter: char| letter.is_ascii_lowercase() || letter == '_';
        assert!(name.chars().all(small), "{name}");
    }
}

fn counted_disk() -> (CountedDisk, Arc<Syncs>) {
    let syncs = Arc::new(Syncs::register(&Registry::new(), Arc::new(ManualClock::new())).unwrap());
    let disk = CountedDisk {
        disk: Arc::new(SimDisk::new()),
        syncs: Arc::clone(&syncs),
    };
    (disk, syncs)
}

#[test]
fn syncs_of_batches_are_measured_and_syncs_of_new_files_are_not() {
    let (disk, syncs) = counted_disk();
    let file = disk.create("a").unwrap();
    file.write_at(0, &[0; 8192]).unwrap();
    file.sync_all().unwrap();
    assert_eq!(syncs.seconds.get_sample_count(), 0);
    file.write_at(0, &[1; 4096]).unwrap();
    file.sync().unwrap();
    file.write_at(4096, &[1; 100]).unwrap();
    file.sync().unwrap();
    assert_eq!(syncs.seconds.get_sample_count(), 2);
    assert!((syncs.batch_bytes.get_sample_sum() - 4196.0).abs() < 1e-9);
}

#[test]
fn the_shortest_sync_is_measured_only_for_small_batches() {
    let clock = Arc::new(ManualClock::new());
    let syncs = Syncs::register(&Registry::new(), Arc::clone(&clock) as Arc<dyn Clock>).unwrap();
    for (bytes, micros) in [(1 << 20, 100), (SMALL_SYNC_BYTES, 300), (1 << 20, 200)] {
        let begun = clock.boot();
        clock.advance(Duration::from_micros(micros));
        syncs.synced(begun, bytes);
    }
    assert_eq!(syncs.small_syncs.nanos(), 300_000);
}

#[test]
fn syncs_of_new_journal_files_are_not_measured() {
    let (disk, syncs) = counted_disk();
    // Large enough that creating a segment syncs it several times.
    let options = WalOptions {
        segment_bytes: 4 << 20,
        ..WalOptions::default()
    };
    let (wal, mut writer) = Wal::open(Arc::new(disk), 1, options).unwrap();
    assert_eq!(syncs.seconds.get_sample_count(), 0);
    let entries = vec![(0, Bytes::from_static(b"entry"))];
    wal.append(GroupId::new(0), entries, Done::Nothing);
    writer.write_queued().unwrap();
    assert_eq!(syncs.seconds.get_sample_count(), 1);
}

#[test]
fn waiting_times_are_shown_for_all_calls_and_for_each_tenant() {
    let mut waited = CallStats::default();
    waited.calls[1] = 3;
    waited.calls[11] = 1;
    let counted = TenantStats {
        calls: 4,
        proposed_after: Duration::from_millis(2500),
        settled_after: Duration::from_millis(7500),
    };
    waited.total_wait = counted.proposed_after;
    waited.tenants.insert(tenure_types::TenantId::new(7), counted);
    let families = show_call_stats(&[(GroupId::new(2), waited)]);
    let text = prometheus::TextEncoder::new().encode_to_string(&families).unwrap();
    for line in [
        r#"tenure_log_propose_wait_seconds_bucket{group="2",le="0.0001"} 0"#,
        r#"tenure_log_propose_wait_seconds_bucket{group="2",le="0.00025"} 3"#,
        r#"tenure_log_propose_wait_seconds_bucket{group="2",le="+Inf"} 4"#,
        r#"tenure_log_propose_wait_seconds_sum{group="2"} 2.5"#,
        r#"tenure_log_tenant_calls_total{group="2",tenant_id="7"} 4"#,
        r#"tenure_log_tenant_propose_wait_seconds_total{group="2",tenant_id="7"} 2.5"#,
        r#"tenure_log_tenant_commit_seconds_total{group="2",tenant_id="7"} 7.5"#,
    ] {
        assert!(text.lines().any(|shown| shown == line), "{line} is not in\n{text}");
    }
}

#[test]
fn retained_bytes_of_a_tenant_are_shown_for_each_log_group() {
    let retained = BTreeMap::from([(TenantId::new(7), 5)]);
    let families = [show_retained(&[(GroupId::new(2), retained)])];
    let text = prometheus::TextEncoder::new().encode_to_string(&families).unwrap();
    let shown = r#"tenure_log_tenant_retained_bytes{group="2",tenant_id="7"} 5"#;
    assert!(text.lines().any(|line| line == shown), "{text}");
}
