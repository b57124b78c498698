//! Golden rows for the messages about usage.

use tenure_wire::control_v1::*;

use super::Row;

pub(super) fn rows() -> Vec<Row> {
    let totals = vec![UsageTotal {
        process: 1,
        stream: 2,
        hour: 3,
        processor_micros: 4,
        requests: 5,
        input_bytes: 6,
        output_bytes: 7,
        log_bytes: 8,
        memory_byte_hours: 0,
    }];
    let replicas = vec![ReplicaTraffic {
        stream: 1,
        requests_per_second: 1.0,
        errors_per_second: 2.0,
        hits_per_second: 4.0,
        misses_per_second: 8.0,
        reads: Some(Latency {
            p50_micros: 5,
            p99_micros: 6,
        }),
        writes: Some(Latency::default()),
    }];
    vec![
        Row::of(
            UsageReport { node: 9, totals },
            "08 09  12 1e  09 0100000000000000  11 0200000000000000  18 03  20 04  28 05  30 06  38 07  40 08",
        ),
        Row::of(UsageStored {}, ""),
        Row::of(
            Traffic { node: 9, replicas },
            "08 09  12 25  09 0100000000000000  15 0000803f  1d 00000040  25 00008040  2d 00000041  32 04 08 05 10 06  3a 00",
        ),
    ]
}
