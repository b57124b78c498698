//! Protobuf messages between nodes. The messages of `call.proto` are also stored: a log entry contains each logged call ([`log_v1::Call`])
//! as its leader encoded it, and voters replicate these bytes unchanged.
//! Guarantees from the first release on that every later version reads what an earlier one wrote:
//! - A field never changes its number, type or meaning. A removed field leaves its number `reserved`. An absent new field means what held
//!   before the field existed.
//! - Decoding skips unknown fields, and encoding the message again drops them. A leader that is older than its caller would store a call
//!   without them, so log nodes are upgraded before their callers, and stored bytes are never encoded again.
//! - A change that older log nodes must not skip gets a new entry format, which is written only when all log nodes can read it.
//!
//! The tests in `tests/golden` compare the encoded bytes.
//! The packages that use the messages validate them and convert them to their own types. They also generate the gRPC services, because
//! these need tonic and therefore tokio, which this pure package must not depend on.

pub mod control_v1;
pub mod log_v1;

/// Length of a data node's lease on its users: see `Report.sent_at` and [`control_v1::Bulletin`]. Both sides rely on it, so it is part of the protocol.
pub const USERS_LEASE: std::time::Duration = std::time::Duration::from_secs(2);
