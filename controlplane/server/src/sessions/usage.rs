//! Totals of usage that data nodes report. They are stored whether or not their stream still has a shard.

use std::num::NonZeroU64;

use tenure_control_model::{Change, Hour, StreamUsage, Usage, Write};
use tenure_types::StreamId;
use tenure_wire::control_v1::UsageTotal;
use tonic::Status;

/// Maximum number of totals in a report.
const TOTALS_MAX: usize = 200;

/// Maximum of an amount: more than a thread can do in an hour, and so little that no sum overflows.
const AMOUNT_MAX: u64 = 1 << 46;

/// Returns the change that stores these totals.
pub(super) fn change(totals: &[UsageTotal]) -> Result<Change, Status> {
    if totals.len() > TOTALS_MAX {
        return Err(Status::invalid_argument(format!(
            "a report has at most {TOTALS_MAX} totals"
        )));
    }
    let write = |total: &UsageTotal| {
        let row = StreamUsage {
            stream: StreamId::from_bits(total.stream),
            hour: Hour::new(total.hour),
            usage: Usage {
                memory_byte_hours: total.memory_byte_hours.min(AMOUNT_MAX),
                processor_micros: total.processor_micros.min(AMOUNT_MAX),
                requests: total.requests.min(AMOUNT_MAX),
                input_bytes: total.input_bytes.min(AMOUNT_MAX),
                output_bytes: total.output_bytes.min(AMOUNT_MAX),
                log_bytes: total.log_bytes.min(AMOUNT_MAX),
                ..Usage::default()
            },
        };
        Some(Write::PutUsage(NonZeroU64::new(total.process)?, row))
    };
    let writes = totals.iter().map(write).collect::<Option<_>>();
    let writes = writes.ok_or_else(|| Status::invalid_argument("a total names no process"))?;
    Ok(Change { writes })
}
