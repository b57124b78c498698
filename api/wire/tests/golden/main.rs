//! Tests that messages are encoded as exactly the bytes in `rows.rs` and decoded back from them.
//! Logged calls are stored, and nodes of different versions exchange messages. So a released row never changes, and a new field gets a new
//! row.
//! Messages that are sent rarely and never stored are not covered.

mod changes;
mod plugins;
mod quotas;
mod resharding;
mod rows;
mod sleep;
mod snapshots;
mod upgrades;
mod usage;

use prost::Message;
use prost::bytes::Bytes;
use tenure_wire::log_v1::{Append, Call, Release, call};

use rows::{append, release};

#[test]
fn stored_messages_are_encoded_as_their_golden_bytes() {
    check(&rows::stored());
}

#[test]
fn messages_of_the_log_service_are_encoded_as_their_golden_bytes() {
    check(&rows::log_service());
}

#[test]
fn messages_between_voters_are_encoded_as_their_golden_bytes() {
    check(&rows::raft());
}

#[test]
fn messages_about_plugins_are_encoded_as_their_golden_bytes() {
    check(&plugins::rows());
}

#[test]
fn messages_about_quotas_are_encoded_as_their_golden_bytes() {
    check(&quotas::rows());
}

#[test]
fn messages_about_resharding_are_encoded_as_their_golden_bytes() {
    check(&resharding::rows());
}

#[test]
fn fields_about_sleep_are_encoded_as_their_golden_bytes() {
    check(&sleep::rows());
}

#[test]
fn changes_are_encoded_as_their_golden_bytes() {
    check(&changes::rows());
}

#[test]
fn messages_about_usage_are_encoded_as_their_golden_bytes() {
    check(&usage::rows());
}

#[test]
fn messages_about_snapshots_are_encoded_as_their_golden_bytes() {
    check(&snapshots::rows());
}

#[test]
fn messages_about_upgrades_are_encoded_as_their_golden_bytes() {
    check(&upgrades::rows());
}

#[test]
fn every_stored_message_has_golden_bytes() {
    let rows = rows::stored();
    let calls = include_str!("../../proto/tenure/log/v1/call.proto").lines();
    let snapshots = include_str!("../../proto/tenure/log/v1/group_snapshot.proto").lines();
    let declared: Vec<_> = calls
        .chain(snapshots)
        .filter_map(|line| line.strip_prefix("message ")?.strip_suffix(" {"))
        .collect();

    assert!(declared.contains(&"Call"));
    for message in declared {
        assert!(rows.iter().any(|row| row.message == message), "{message} has no row");
    }
}

#[test]
fn a_field_of_a_later_version_is_skipped() {
    // Field 15 as a varint, 16 as eight bytes, 1000 with a length.
    let later = from_hex("78 05  8101 0102030405060708  c23e 03 010203");
    let known = release().encode_to_vec();

    for bytes in [[known.as_slice(), &later].concat(), [later.as_slice(), &known].concat()] {
        assert_eq!(Release::decode(bytes.as_slice()), Ok(release()));
    }
}

#[test]
fn a_call_of_a_later_version_is_decoded_as_an_empty_call() {
    // Field 8 does not exist in `Call`. The reader must not mistake the empty call for one that was executed.
    let later = from_hex("42 02 0801");

    assert_eq!(Call::decode(later.as_slice()), Ok(Call { call: None }));
}

#[test]
fn a_truncated_message_is_refused() {
    let call = Call {
        call: Some(call::Call::Release(release())),
    };
    let whole = call.encode_to_vec();

    // Zero bytes are a valid message: a `Call` without a call.
    for length in 1..whole.len() {
        assert!(Call::decode(&whole[..length]).is_err(), "its first {length} bytes");
    }
}

#[test]
fn a_decoded_payload_shares_the_buffer_of_its_message() {
    let buffer = Bytes::from(append().encode_to_vec());

    let read = Append::decode(buffer.clone()).unwrap();

    assert!(buffer.as_ptr_range().contains(&read.records[0].payload.as_ptr()));
}

/// Message with its encoding and its golden bytes.
struct Row {
    message: &'static str,
    written: Vec<u8>,
    golden: Vec<u8>,
    /// Whether the golden bytes are decoded to the same message.
    is_read_back: bool,
}

impl Row {
    /// Encodes and decodes `value`. The golden bytes are hexadecimal; spaces in them are ignored.
    fn of<M: Message + Default + PartialEq>(value: M, golden: &str) -> Row {
        let golden = from_hex(golden);
        let path = std::any::type_name::<M>();
        Row {
            message: path.rsplit("::").next().unwrap_or(path),
            written: value.encode_to_vec(),
            is_read_back: M::decode(golden.as_slice()).is_ok_and(|read| read == value),
            golden,
        }
    }
}

fn check(rows: &[Row]) {
    for row in rows {
        assert_eq!(
            hex(&row.written),
            hex(&row.golden),
            "{} is encoded differently",
            row.message
        );
        assert!(row.is_read_back, "{} is decoded differently", row.message);
    }
}

fn from_hex(text: &str) -> Vec<u8> {
    let digits: String = text.split_whitespace().collect();
    let pairs = digits
        .as_bytes()
        .chunks(2)
        .map(|pair| str::from_utf8(pair).expect("ASCII"));
    pairs
        .map(|pair| u8::from_str_radix(pair, 16).expect("hexadecimal digits"))
        .collect()
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
