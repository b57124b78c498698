//! Golden rows for the messages about upgrades between data nodes and the control plane.
//! The bytes were checked once against the Python implementation of protobuf.

use tenure_wire::control_v1::*;

use super::Row;

pub(super) fn rows() -> Vec<Row> {
    let engine = |(node, engine_version)| NodeEngine {
        node,
        engine_version,
        is_silent: false,
    };
    let engines = Engines {
        nodes: [(2, 1), (3, 300)].map(engine).into(),
        none_is_ready: false,
    };
    vec![
        Row::of(
            Hello {
                node: 2,
                engine_version: 300,
                metrics: "[::]:1".to_owned(),
                ..Hello::default()
            },
            "08 02  40 ac02  4a 06 5b3a3a5d3a31",
        ),
        Row::of(
            ReplicaReport {
                stream: 3 << 32 | 42,
                standing: Standing::Loading.into(),
                incarnation: 0x1122_3344_5566_7788,
                outdated: true,
                ..ReplicaReport::default()
            },
            "09 2a00000003000000  10 01  19 8877665544332211  48 01",
        ),
        Row::of(
            Down {
                message: Some(down::Message::Engines(engines)),
            },
            "12 0d 0a04080210010a05080310ac02",
        ),
        Row::of(
            NodeEngine {
                is_silent: true,
                ..NodeEngine::default()
            },
            "18 01",
        ),
        Row::of(
            Engines {
                none_is_ready: true,
                ..Engines::default()
            },
            "10 01",
        ),
    ]
}
