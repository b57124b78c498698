//! Golden rows for the messages about resharding.

use tenure_wire::control_v1::*;

use super::Row;

pub(super) fn rows() -> Vec<Row> {
    let shard = |name: &str| Shard {
        name: name.to_owned(),
        ..Shard::default()
    };
    let cluster = Cluster {
        resharding: Some(Resharding {
            children: vec![shard("b")],
            spec: "{}".to_owned(),
            is_sealing: true,
        }),
        retired: vec![shard("a")],
        lower_memory_bytes: Some(1),
        ..Cluster::default()
    };
    let route = Route {
        any_replica: true,
        reader_port: 2,
        reader_name: "a".to_owned(),
        ..Route::default()
    };
    let report = ReplicaReport {
        standing: Standing::Sealed.into(),
        limit_bytes: 1,
        portions: vec![Portion {
            bytes: 2,
            bytes_max: Some(0),
        }],
        ..ReplicaReport::default()
    };
    let moments = Moments {
        moments: vec![Moment {
            slots: vec![SlotRange { first: 1, last: 2 }],
            ..Moment::default()
        }],
        are_parents: true,
    };
    let left = Shard {
        retired_replicas: vec![Replica::default()],
        position: Some(0),
        portion_bytes_max: vec![1, 2],
        ..Shard::default()
    };
    vec![
        Row::of(left, "42 00  48 00  52 02 0102"),
        Row::of(cluster, "62 0b  0a 03 0a0162  12 02 7b7d  18 01  6a 03 0a0161  78 01"),
        Row::of(route, "30 01  40 02  4a 01 61"),
        Row::of(report, "10 06  78 01  8201 04 0802 1000"),
        Row::of(moments, "0a 06  2a 04 08011002  10 01"),
    ]
}
