//! Golden rows for the messages between snapshotters and the control plane, and for the fields about snapshots in the messages of data
//! nodes.
//! The bytes were checked once against the Python implementation of protobuf.

use tenure_wire::control_v1::*;

use super::Row;

/// Stream 42 of log group 3.
const STREAM: u64 = 3 << 32 | 42;

pub(super) fn rows() -> Vec<Row> {
    vec![
        Row::of(
            snapshot(),
            "08 ac02  10 80d095ffbc31  18 81d095ffbc31  20 05  28 ac02  32 05 612e726462",
        ),
        Row::of(
            StreamSnapshots {
                stream: STREAM,
                snapshots: vec![snapshot()],
                // Present, with the value 0.
                restorable_from_millis: Some(0),
                restorable_to_millis: Some(300),
                failure: Some("it fails".to_owned()),
                removed: true,
                unlisted: true,
                failure_is_final: true,
                stored_bytes: 0,
                truncated: false,
            },
            "09 2a00000003000000  12 1d 08ac021080d095ffbc311881d095ffbc31200528ac023205612e726462 \
             18 00  20 ac02  2a 08 6974206661696c73  30 01  38 01  40 01",
        ),
        Row::of(
            StreamSnapshots {
                stream: STREAM,
                stored_bytes: 300,
                ..StreamSnapshots::default()
            },
            "09 2a00000003000000  48 ac02",
        ),
        Row::of(
            StreamSnapshots {
                truncated: true,
                ..StreamSnapshots::default()
            },
            "50 01",
        ),
        Row::of(
            StreamOrder {
                archive_bytes_max: 300,
                stored_bytes_max: 0,
                ..StreamOrder::default()
            },
            "60 ac02",
        ),
        Row::of(
            ReplicaReport {
                snapshot_due_at_millis: 300,
                requested_bytes: 1,
                ..ReplicaReport::default()
            },
            "60 ac02 70 01",
        ),
        Row::of(
            SnapshotterReport {
                node: 2,
                process: 0x1122_3344_5566_7788,
                version: "0.1.0".to_owned(),
                streams: vec![StreamSnapshots {
                    stream: STREAM,
                    removed: true,
                    ..StreamSnapshots::default()
                }],
                store: "5t0re".to_owned(),
                metrics: "[::]:1".to_owned(),
                memory_bytes: 0,
                generation: 0,
                orders_number: 0,
            },
            "08 02  11 8877665544332211  1a 05 302e312e30  22 0b 092a000000030000003001  2a 05 3574307265  32 06 5b3a3a5d3a31",
        ),
        Row::of(moment(), "1a 12 0a10 092a0000000300000010ac0218012005"),
        Row::of(
            Origin {
                origin: Some(origin::Origin::RdbFile("a.rdb".to_owned())),
            },
            "12 05 612e726462",
        ),
        Row::of(
            StreamOrder {
                stream: STREAM,
                tenant: 11,
                cluster: "shop".to_owned(),
                shard: "0001".to_owned(),
                slots: vec![SlotRange { first: 0, last: 8191 }],
                restore_window_seconds: 86_400,
                begun_from_millis: 300,
                origin: Some(moment()),
                remove: true,
                begins_with_snapshot: true,
                memory_bytes: 300,
                archive_bytes_max: 0,
                stored_bytes_max: 0,
                asleep_in_epoch: None,
            },
            "09 2a00000003000000  10 0b  1a 04 73686f70  22 04 30303031  2a 03 10ff3f  30 80a305  38 ac02 \
             42 14 1a120a10092a0000000300000010ac0218012005  48 01  50 01  58 ac02",
        ),
        Row::of(
            SnapshotterOrders {
                works: true,
                streams: vec![StreamOrder {
                    stream: STREAM,
                    remove: true,
                    ..StreamOrder::default()
                }],
                refusal: Some("no".to_owned()),
                ..SnapshotterOrders::default()
            },
            "08 01  12 0b 092a000000030000004801  1a 02 6e6f",
        ),
        Row::of(
            SnapshotterOrders {
                platform: Some("ours".to_owned()),
                control_process: 5,
                ..SnapshotterOrders::default()
            },
            "22 04 6f757273  29 0500000000000000",
        ),
        Row::of(
            Shard {
                name: "0001".to_owned(),
                stream: STREAM,
                begins_with_snapshot: true,
                ..Shard::default()
            },
            "0a 04 30303031  11 2a00000003000000  38 01",
        ),
        Row::of(
            Cluster {
                tenant_name: "demo".to_owned(),
                ..Cluster::default()
            },
            "4a 04 64656d6f",
        ),
        Row::of(
            Cluster {
                tenant_spec: "{}".to_owned(),
                ..Cluster::default()
            },
            "52 02 7b7d",
        ),
        Row::of(
            ReplicaReport {
                stream: STREAM,
                loading: Some(Loading {
                    loaded_bytes: 5,
                    total_bytes: 300,
                }),
                ..ReplicaReport::default()
            },
            "09 2a00000003000000  52 05 080510ac02",
        ),
    ]
}

fn snapshot() -> Snapshot {
    Snapshot {
        lsn: 300,
        written_at_millis: 1_700_000_000_000,
        begun_at_millis: 1_700_000_000_001,
        keys: 5,
        bytes: 300,
        file: "a.rdb".to_owned(),
    }
}

fn moment() -> Origin {
    let moment = Moment {
        stream: STREAM,
        at_millis: 300,
        begins_with_snapshot: true,
        upto_lsn: 5,
        slots: Vec::new(),
    };
    Origin {
        origin: Some(origin::Origin::Moments(Moments {
            moments: vec![moment],
            are_parents: false,
        })),
    }
}
