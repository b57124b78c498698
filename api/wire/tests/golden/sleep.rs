//! Golden rows for the fields about sleep.

use tenure_wire::control_v1::*;

use super::Row;

pub(super) fn rows() -> Vec<Row> {
    let route = Route {
        sleeps: true,
        ..Route::default()
    };
    let report = ReplicaReport {
        standing: Standing::Asleep.into(),
        ..ReplicaReport::default()
    };
    let order = StreamOrder {
        asleep_in_epoch: Some(3),
        ..StreamOrder::default()
    };
    let usage = UsageTotal {
        memory_byte_hours: 5,
        ..UsageTotal::default()
    };
    vec![
        Row::of(route, "38 01"),
        Row::of(report, "10 07"),
        Row::of(order, "70 03"),
        Row::of(usage, "48 05"),
    ]
}
