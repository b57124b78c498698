//! Golden rows for the messages about quotas and failed checks.

use tenure_wire::control_v1::*;

use super::Row;

pub(super) fn rows() -> Vec<Row> {
    let loads = vec![TenantLoad {
        tenant: 7,
        connections: 1,
        requests_per_second: 2,
        log_bytes_per_second: 3,
    }];
    let message = Some(down::Message::Loads(Loads { loads: loads.clone() }));
    let order = StreamOrder {
        stored_bytes_max: 300,
        ..StreamOrder::default()
    };
    vec![
        Row::of(
            Report {
                loads,
                ..Report::default()
            },
            "3a 08  08 07  10 01  18 02  20 03",
        ),
        Row::of(Down { message }, "22 0a  0a 08  08 07  10 01  18 02  20 03"),
        Row::of(
            Bulletin {
                generation: 9,
                clusters: vec![ClusterUsers {
                    name: "a".to_owned(),
                    tenant: 7,
                    seed: 1,
                    users: "u".to_owned(),
                    client_certificates: "c".to_owned(),
                    revision: 3,
                }],
            },
            "08 09  12 16  0a 01 61  10 07  19 0100000000000000  22 01 75  2a 01 63  30 03",
        ),
        Row::of(
            Report {
                sent_at: 5,
                ..Report::default()
            },
            "59 0500000000000000",
        ),
        Row::of(
            Desired {
                is_fixed: true,
                ..Desired::default()
            },
            "20 01",
        ),
        Row::of(
            Desired {
                awaited: vec![Awaited { stream: 1, bytes: 2 }],
                ..Desired::default()
            },
            "2a 0b 09 0100000000000000 10 02",
        ),
        Row::of(
            Down {
                message: Some(down::Message::UsersLease(5)),
            },
            "31 0500000000000000",
        ),
        Row::of(
            Cluster {
                users_generation: 9,
                ..Cluster::default()
            },
            "70 09",
        ),
        Row::of(
            Report {
                failed_checks: vec![FailedCheck {
                    check: "log".to_owned(),
                    target: 1,
                    reason: "x".to_owned(),
                }],
                ..Report::default()
            },
            "52 11  0a 03 6c6f67  11 0100000000000000  1a 01 78",
        ),
        Row::of(order, "68 ac02"),
    ]
}
