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
    }];
    vec![
        Row::of(
            UsageReport { node: 9, totals },
            "08 09  12 1e  09 0100000000000000  11 0200000000000000  18 03  20 04  28 05  30 06  38 07  40 08",
        ),
        Row::of(UsageStored {}, ""),
    ]
}
