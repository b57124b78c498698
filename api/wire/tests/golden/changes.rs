//! Golden rows for messages with changes in place of complete states, and for shared ports.

use tenure_wire::control_v1::*;

use super::Row;

pub(super) fn rows() -> Vec<Row> {
    let name = ClusterName {
        tenant: 2,
        name: "a".to_owned(),
    };
    let change = DesiredChange {
        after: 3,
        desired: Some(Desired::default()),
        removed_clusters: vec![name.clone()],
        removed_routes: vec![4],
    };
    let down = Down {
        message: Some(down::Message::Change(DesiredChange::default())),
    };
    let stored = StoredChanges {
        changes: vec![DesiredChange::default()],
    };
    let hello = Hello {
        generation: Some(0),
        ..Hello::default()
    };
    let report = Report {
        is_partial: true,
        removed: vec![4],
        ..Report::default()
    };
    let replica = Replica {
        shares_port: true,
        ..Replica::default()
    };
    let of_snapshotter = SnapshotterReport {
        orders_number: 5,
        ..SnapshotterReport::default()
    };
    let orders = SnapshotterOrders {
        number: 5,
        is_partial: true,
        withdrawn: vec![4],
        ..SnapshotterOrders::default()
    };
    vec![
        Row::of(name, "08 02  12 01 61"),
        Row::of(
            change,
            "08 03  12 00  1a 05 08 02 12 01 61  22 08 04 00 00 00 00 00 00 00",
        ),
        Row::of(down, "2a 00"),
        Row::of(stored, "7a 00"),
        Row::of(hello, "58 00"),
        Row::of(report, "40 01  4a 08 04 00 00 00 00 00 00 00"),
        Row::of(replica, "18 01"),
        Row::of(of_snapshotter, "49 05 00 00 00 00 00 00 00"),
        Row::of(
            orders,
            "39 05 00 00 00 00 00 00 00  40 01  4a 08 04 00 00 00 00 00 00 00",
        ),
    ]
}
