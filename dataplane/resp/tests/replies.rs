//! Tests of the writer and the decoder of replies.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use bytes::{Bytes, BytesMut};
use tenure_resp::{DecodeError, ReplyDecoder, ReplyLimits, ReplyWriter, Value, Version};

fn decoder(version: Version, bytes: usize, elements: usize, depth: u8) -> ReplyDecoder {
    ReplyDecoder::new(version, ReplyLimits { bytes, elements, depth })
}

/// Returns the replies in bytes that arrive in pieces of this size.
fn feed(mut decoder: ReplyDecoder, input: &[u8], size: usize) -> Result<Vec<Value>, DecodeError> {
    let mut replies = Vec::new();
    for piece in input.chunks(size) {
        decoder.input().extend_from_slice(piece);
        while let Some(reply) = decoder.decode()? {
            replies.push(reply);
        }
    }
    Ok(replies)
}

/// Returns the replies within 40 bytes, 5 elements and 2 levels, and checks that each size of pieces gives the same.
fn decode(input: &[u8], version: Version) -> Result<Vec<Value>, DecodeError> {
    let split = |size| feed(decoder(version, 40, 5, 2), input, size);
    assert!(
        (1..=input.len()).all(|size| split(size) == split(1)),
        "{}",
        input.escape_ascii()
    );
    split(1)
}

fn bulk(text: &'static str) -> Value {
    Value::Bulk(Bytes::from_static(text.as_bytes()))
}

/// Checks that a reply is decoded as expected in both versions.
fn check(write: impl Fn(&mut ReplyWriter<'_>), resp2: &Value, resp3: &Value) {
    for (version, expected) in [(Version::Resp2, resp2), (Version::Resp3, resp3)] {
        let mut out = BytesMut::new();
        write(&mut ReplyWriter::new(&mut out, version));
        assert_eq!(
            decode(&out.repeat(2), version),
            Ok(vec![expected.clone(); 2]),
            "{out:?}"
        );
    }
}

fn check_same(write: impl Fn(&mut ReplyWriter<'_>), expected: &Value) {
    check(write, expected, expected);
}

#[test]
fn types_of_both_versions_are_written_alike() {
    check_same(|reply| reply.simple(b"OK"), &Value::Simple("OK".into()));
    check_same(|reply| reply.error(b"ERR \xff"), &Value::Error(b"ERR \xff"[..].into()));
    for number in [0, 1, -1, 10, i64::MAX, i64::MIN] {
        check_same(|reply| reply.integer(number), &Value::Integer(number));
    }
    check_same(|reply| reply.bulk(b"a\r\nb"), &bulk("a\r\nb"));
    check_same(|reply| reply.bulk(b""), &bulk(""));
    check_same(|reply| reply.null(), &Value::Null);
    check_same(|reply| reply.null_array(), &Value::Null);
    check_same(|reply| reply.array(0), &Value::Array(vec![]));
    let nested = |reply: &mut ReplyWriter<'_>| {
        reply.array(2);
        reply.integer(1);
        reply.array(1);
        reply.bulk(b"x");
    };
    let inner = Value::Array(vec![bulk("x")]);
    check_same(nested, &Value::Array(vec![Value::Integer(1), inner]));
}

#[test]
fn types_that_resp2_lacks_are_written_as_redis_does() {
    let pair = |reply: &mut ReplyWriter<'_>| {
        reply.map(1);
        reply.bulk(b"k");
        reply.integer(1);
    };
    let flat = Value::Array(vec![bulk("k"), Value::Integer(1)]);
    check(pair, &flat, &Value::Map(vec![(bulk("k"), Value::Integer(1))]));
    let one = |header: fn(&mut ReplyWriter<'_>, usize)| {
        move |reply: &mut ReplyWriter<'_>| {
            header(reply, 1);
            reply.bulk(b"k");
        }
    };
    let array = Value::Array(vec![bulk("k")]);
    check(
        one(|reply, replies| reply.set(replies)),
        &array,
        &Value::Set(vec![bulk("k")]),
    );
    check(
        one(|reply, replies| reply.push(replies)),
        &array,
        &Value::Push(vec![bulk("k")]),
    );
    check(|reply| reply.boolean(true), &Value::Integer(1), &Value::Boolean(true));
    check(|reply| reply.boolean(false), &Value::Integer(0), &Value::Boolean(false));
    for (number, text) in [(1.5, "1.5"), (1e20, "1e+20"), (-1e-7, "-1e-7"), (f64::INFINITY, "inf")] {
        check(|reply| reply.decimal(text), &bulk(text), &Value::Double(number));
    }
    check(
        |reply| reply.big_number("123"),
        &bulk("123"),
        &Value::BigNumber("123".into()),
    );
    check(
        |reply| reply.verbatim("txt", b"hi"),
        &bulk("hi"),
        &Value::Verbatim("hi".into()),
    );
}

#[test]
fn line_breaks_in_text_are_replaced() {
    check_same(|reply| reply.error(b"ERR a\r\n+OK"), &Value::Error("ERR a  +OK".into()));
    check_same(|reply| reply.simple(b"a\nb"), &Value::Simple("a b".into()));
}

#[test]
fn a_reply_is_decoded_only_if_it_is_complete_valid_and_within_the_limits() {
    use DecodeError::{Bytes, Depth, Elements, Malformed};
    let (resp2, resp3) = (Err(Malformed(Version::Resp2)), Err(Malformed(Version::Resp3)));
    for (input, expected) in [
        ("$3\r\nabc\r", [Ok(0); 2]),
        (&format!("+{:37}\r\n$33\r\n{:33}\r\n", 0, 0), [Ok(2); 2]),
        (&format!("+{:38}\r\n", 0), [Err(Bytes(40)); 2]),
        ("$34\r\n", [Err(Bytes(40)); 2]),
        ("$18446744073709551615\r\n", [Err(Bytes(40)); 2]),
        ("*2\r\n*2\r\n:1\r\n:2\r\n:3\r\n", [Ok(1); 2]),
        ("*2\r\n*3\r\n", [Err(Elements(5)); 2]),
        ("*1\r\n%9223372036854775808\r\n", [resp2, Err(Elements(5))]),
        ("*1\r\n*1\r\n*0\r\n", [Err(Depth(2)); 2]),
        ("*-1\r\n", [Ok(1), resp3]),
        (",nan\r\n:x\r\n", [resp2, resp3]),
        ("$1\r\nabc", [resp2, resp3]),
        ("!1\r\nabc", [resp2, resp3]),
        ("=1\r\na\r\n", [resp2, resp3]),
        ("|", [resp2, resp3]),
    ] {
        let count = |version| decode(input.as_bytes(), version).map(|replies| replies.len());
        assert_eq!([Version::Resp2, Version::Resp3].map(count), expected, "{input:?}");
    }
}

#[test]
fn limits_in_total_count_earlier_replies() {
    let two = |bytes, elements| {
        feed(
            decoder(Version::Resp2, bytes, elements, 0).in_total(),
            b":1\r\n:2\r\n+",
            8,
        )
    };
    assert_eq!(two(9, 3), Err(DecodeError::Bytes(9)));
    assert_eq!(two(10, 1), Err(DecodeError::Elements(1)));
    assert_eq!(two(10, 2).unwrap().len(), 2);
}

/// Quadratic work would take hours.
#[test]
fn no_byte_is_examined_again_after_each_read() {
    let input = format!("*200001\r\n{}+{}\r\n", ":1\r\n".repeat(200_000), "x".repeat(1 << 20));
    let replies = feed(decoder(Version::Resp2, 2 << 20, 1 << 20, 1), input.as_bytes(), 1);
    assert_eq!(replies.unwrap().len(), 1);
}

#[test]
fn the_buffer_of_a_large_reply_is_not_retained() {
    let mut decoder = decoder(Version::Resp2, 1 << 20, 1, 0);
    decoder
        .input()
        .extend(format!("+{}\r\n+", "x".repeat(64 << 10)).bytes());
    assert!(matches!(decoder.decode(), Ok(Some(Value::Simple(text))) if text.is_unique()));
}
