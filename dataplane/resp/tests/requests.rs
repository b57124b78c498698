//! Tests of the request parser. The expected errors are replies of Redis or Valkey to the same bytes.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use proptest::prelude::*;
use tenure_resp::{Excess, Parsed, RequestError, RequestParser, encode_request};

type Words = Vec<Vec<u8>>;

const REQUEST_BYTES_MAX: usize = 8 << 20;

/// Parses all requests in `bytes`, which arrive in pieces that end at the offsets `ends`.
fn parse_in_pieces(bytes: &[u8], ends: &[usize]) -> (Vec<Words>, Option<RequestError>) {
    parse_within(REQUEST_BYTES_MAX, bytes, ends)
}

/// Does the same with this limit. A request that is too large has no words.
fn parse_within(request_bytes_max: usize, bytes: &[u8], ends: &[usize]) -> (Vec<Words>, Option<RequestError>) {
    let mut parser = RequestParser::new(request_bytes_max);
    let mut requests = Vec::new();
    let mut start = 0;
    for end in ends.iter().copied().chain([bytes.len()]) {
        loop {
            let buffer = &bytes[start..end];
            match parser.parse(buffer) {
                Ok(Parsed::Request { consumed }) => {
                    let source = parser.source(buffer);
                    let words = parser.parts().iter().map(|part| source[part.clone()].to_vec());
                    requests.push(words.collect());
                    start += consumed;
                }
                Ok(Parsed::TooLarge { consumed, .. }) => {
                    requests.push(Vec::new());
                    start += consumed;
                }
                Ok(Parsed::Empty { consumed }) => start += consumed,
                Ok(Parsed::Incomplete { missing }) => {
                    assert!(missing > 0);
                    break;
                }
                Err(error) => return (requests, Some(error)),
            }
        }
    }
    (requests, None)
}

fn words(line: &str) -> Words {
    line.split(' ').map(|word| word.as_bytes().to_vec()).collect()
}

#[test]
fn requests_of_both_forms_are_read() {
    let cases: [(&[u8], &[&str]); 7] = [
        (b"*2\r\n$3\r\nGET\r\n$1\r\nk\r\n", &["GET k"]),
        (b"*1\r\n$4\r\nPING\r\nPING\r\n", &["PING", "PING"]),
        (b"PING\n", &["PING"]),
        (b"\r\n\r\nPING\r\n", &["PING"]),
        (b"*0\r\n*-1\r\nPING\r\n", &["PING"]),
        (b"  SET  k\tv \r\n", &["SET k v"]),
        (b"*2\r\n$3\r\nGET\r\n$0\r\n\r\n", &["GET "]),
    ];
    for (bytes, expected) in cases {
        let expected: Vec<Words> = expected.iter().map(|line| words(line)).collect();
        assert_eq!(
            parse_in_pieces(bytes, &[]),
            (expected, None),
            "{}",
            bytes.escape_ascii()
        );
    }
}

#[test]
fn the_error_for_a_long_length_does_not_depend_on_how_it_is_split() {
    for (before, kind, is_logged_in, line_bytes, expected) in [
        ("", '*', false, 4 << 10, RequestError::InvalidMultibulkLength),
        ("", '*', false, (4 << 10) + 1, RequestError::MultibulkCountTooLong),
        ("", '*', true, (64 << 10) + 1, RequestError::MultibulkCountTooLong),
        ("*1\r\n", '$', true, 64 << 10, RequestError::InvalidBulkLength),
        ("*1\r\n", '$', true, (64 << 10) + 1, RequestError::BulkCountTooLong),
    ] {
        let bytes = format!("{before}{kind}{}\r\n", "1".repeat(line_bytes - 1)).into_bytes();
        for first in [bytes.len() - 2, bytes.len()] {
            let mut parser = RequestParser::new(REQUEST_BYTES_MAX);
            parser.set_authenticated(is_logged_in);
            let parsed = parser.parse(&bytes[..first]).and_then(|_| parser.parse(&bytes));
            assert_eq!(
                parsed,
                Err(expected),
                "{kind} with {line_bytes} bytes, {first} at first"
            );
        }
    }
}

#[test]
fn quotes_and_escapes_are_those_of_redis() {
    let cases: [(&[u8], &[u8]); 6] = [
        (b"ECHO \"a b\"\r\n", b"a b"),
        (b"ECHO 'a b'\r\n", b"a b"),
        (b"ECHO \"\\x41\\n\\\"\\t\"\r\n", b"A\n\"\t"),
        (b"ECHO 'it\\'s'\r\n", b"it's"),
        (b"ECHO \"\"\r\n", b""),
        (b"ECHO ab\"cd\"\r\n", b"abcd"),
    ];
    for (bytes, expected) in cases {
        let (requests, error) = parse_in_pieces(bytes, &[]);
        assert_eq!(error, None);
        assert_eq!(requests[0][1], expected, "{}", bytes.escape_ascii());
    }
}

#[test]
fn invalid_requests_get_the_errors_of_redis() {
    let long = [&b"*"[..], &vec![b'1'; 70_000]].concat();
    let long_bulk = [&b"*1\r\n$"[..], &vec![b'1'; 70_000]].concat();
    let cases: [(&[u8], &str); 17] = [
        (b"*x\r\n", "invalid multibulk length"),
        (b"*99999999999999999999999\r\n", "invalid multibulk length"),
        (b"*3000000000\r\n", "invalid multibulk length"),
        (b"*1\r\n:3\r\n", "expected '$', got ':'"),
        (b"*1\r\n$x\r\n", "invalid bulk length"),
        (b"*1\r\n$-1\r\n", "invalid bulk length"),
        (
            b"*1\r\n$1000000000\r\n",
            "invalid bulk length, above the largest --request-max of 536870912 bytes",
        ),
        (b"*1\r\n$999999999999999999999\r\n", "invalid bulk length"),
        (b"*1\rx$1\r\na\r\n", "invalid CRLF in request"),
        (b"*1\r\n$1\rxa\r\n", "invalid CRLF in request"),
        (b"*1\r\n$1\r\nab\r\n", "invalid CRLF in request"),
        (b"*1\r\n$1\r\na\rx", "invalid CRLF in request"),
        (b"SET \"k v\r\n", "unbalanced quotes in request"),
        (b"SET \"k\"v\r\n", "unbalanced quotes in request"),
        (&long, "too big mbulk count string"),
        (&long_bulk, "too big bulk count string"),
        (&[b'a'; 70_000], "too big inline request"),
    ];
    for (bytes, expected) in cases {
        let (_, error) = parse_in_pieces(bytes, &[]);
        let message = error.unwrap().to_string();
        assert_eq!(
            message,
            format!("ERR Protocol error: {expected}"),
            "{}",
            bytes[..8.min(bytes.len())].escape_ascii()
        );
    }
}

#[test]
fn the_split_of_an_endless_line_does_not_matter() {
    let bytes = [&b"*"[..], &vec![b'1'; 65_000], &vec![b'x'; 60_000], b"\r\n"].concat();
    let whole = parse_in_pieces(&bytes, &[]);
    assert_eq!(whole.1, Some(RequestError::MultibulkCountTooLong));
    assert_eq!(parse_in_pieces(&bytes, &[30_000, 65_010, 100_000]), whole);
    // Each byte is examined once, also when they arrive one by one. Quadratic work would take a minute here.
    let line = [&b"ECHO "[..], &vec![b'a'; 60_000], b"\r\n"].concat();
    let each: Vec<_> = (1..line.len()).collect();
    let (requests, error) = parse_in_pieces(&line, &each);
    assert_eq!((requests.len(), error), (1, None));
}

#[test]
fn http_requests_are_refused() {
    for bytes in [&b"POST / HTTP/1.1\r\n"[..], b"Host: localhost\r\n"] {
        assert_eq!(parse_in_pieces(bytes, &[]).1, Some(RequestError::Http));
    }
}

#[test]
fn lower_limits_apply_before_login() {
    let cases = [
        (&b"*11\r\n"[..], "unauthenticated multibulk length"),
        (b"*1\r\n$16385\r\n", "unauthenticated bulk length"),
    ];
    for (bytes, expected) in cases {
        let mut parser = RequestParser::new(REQUEST_BYTES_MAX);
        parser.set_authenticated(false);
        let message = parser.parse(bytes).unwrap_err().to_string();
        assert_eq!(message, format!("ERR Protocol error: {expected}"));
    }
}

#[test]
fn nothing_of_a_request_that_is_too_large_runs_however_it_is_split() {
    let start = "*4\r\n$3\r\nSET\r\n$14\r\n*1\r\n$4\r\nQUIT\r\n\r\n$0\r\n\r\n";
    let next = vec![Vec::new(), words("0123456789")];
    for (end, expected) in [
        ("$6\r\nQUIT\r\n\r\n*1\r\n$10\r\n0123456789\r\n", (next, None)),
        ("$1\r\nabcQUIT\r\n", (Vec::new(), Some(RequestError::InvalidLineEnd))),
        ("$xyz\r\nQUIT\r\n", (Vec::new(), Some(RequestError::InvalidBulkLength))),
    ] {
        let bytes = [start, end].concat().into_bytes();
        for first in 0..bytes.len() {
            for second in first..bytes.len() {
                assert_eq!(
                    parse_within(10, &bytes, &[first, second]),
                    expected,
                    "cut at {first} and {second}"
                );
            }
        }
    }
}

#[test]
fn too_many_arguments_take_no_memory() {
    let bytes = [&b"*2097153\r\n"[..], &b"$0\r\n\r\n".repeat(2_097_153)].concat();
    let (mut parser, consumed, excess) = (RequestParser::new(REQUEST_BYTES_MAX), bytes.len(), Excess::Arguments);
    assert_eq!(parser.parse(&bytes), Ok(Parsed::TooLarge { consumed, excess }));
    assert_eq!(parser.parts().len(), 1, "the command's name is kept");
    assert!(parser.memory_bytes() < 1000);
}

#[test]
fn the_split_of_a_request_does_not_matter() {
    let bytes = b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$10\r\n0123\r\n6789\r\nPING \"a b\"\r\n*1\r\n$4\r\nQUIT\r\n";
    let whole = parse_in_pieces(bytes, &[]);
    assert_eq!(whole.0.len(), 3);
    for first in 0..bytes.len() {
        for second in first..bytes.len() {
            assert_eq!(
                parse_in_pieces(bytes, &[first, second]),
                whole,
                "cut at {first} and {second}"
            );
        }
    }
    let each: Vec<_> = (1..bytes.len()).collect();
    assert_eq!(parse_in_pieces(bytes, &each), whole);
}

proptest! {
    #[test]
    fn an_encoded_request_is_parsed_to_its_arguments(args in proptest::collection::vec(proptest::collection::vec(any::<u8>(), 0..40), 1..8), cut in any::<prop::sample::Index>()) {
        let mut bytes = bytes::BytesMut::new();
        encode_request(&args.iter().map(Vec::as_slice).collect::<Vec<_>>(), &mut bytes);
        let cut = cut.index(bytes.len());
        prop_assert_eq!(parse_in_pieces(&bytes, &[cut]), (vec![args], None));
    }

    #[test]
    fn the_split_of_arbitrary_bytes_does_not_matter(bytes in proptest::collection::vec(prop_oneof![any::<u8>(), Just(b'*'), Just(b'$'), Just(b'\r'), Just(b'\n'), Just(b'1'), Just(b'"')], 0..64), cut in any::<prop::sample::Index>()) {
        let whole = parse_in_pieces(&bytes, &[]);
        if !bytes.is_empty() {
            let pieces = parse_in_pieces(&bytes, &[cut.index(bytes.len())]);
            prop_assert_eq!(pieces, whole);
        }
    }
}

/// Redis 7.0.15 refuses the same numbers. With leading zeros, every length could take 64 KiB, and a request 64 GiB.
#[test]
fn numbers_must_be_in_canonical_form() {
    for bytes in [
        &b"*01\r\n"[..],
        b"*-0\r\n",
        b"*00\r\n",
        b"*+1\r\n",
        b"*\r\n",
        b"*-\r\n",
        b"*1 \r\n",
    ] {
        let (_, error) = parse_in_pieces(bytes, &[]);
        let shown = bytes.escape_ascii();
        assert_eq!(error, Some(RequestError::InvalidMultibulkLength), "{shown}");
    }
    for bytes in [&b"*1\r\n$01\r\na\r\n"[..], b"*1\r\n$-0\r\n\r\n", b"*1\r\n$\r\n"] {
        let (_, error) = parse_in_pieces(bytes, &[]);
        let shown = bytes.escape_ascii();
        assert_eq!(error, Some(RequestError::InvalidBulkLength), "{shown}");
    }
}

/// A web page can make its reader's browser send such bytes, and choose some of them.
#[test]
fn a_tls_handshake_runs_no_command() {
    let (requests, error) = parse_in_pieces(b"\x16\x03\x01\x00\r\nFLUSHALL\r\n", &[]);
    assert_eq!((requests, error), (Vec::new(), Some(RequestError::Tls)));
}

#[test]
fn memory_of_a_large_request_is_freed() {
    let large = b"$0\r\n\r\n".repeat(100_000);
    let large = [&b"*100000\r\n"[..], &large].concat();
    let long = [&b"ECHO "[..], &b"x ".repeat(20_000), b"\r\n"].concat();
    for request in [large, long] {
        let mut parser = RequestParser::new(REQUEST_BYTES_MAX);
        assert!(matches!(parser.parse(&request), Ok(Parsed::Request { .. })));
        assert!(parser.memory_bytes() > 100_000);
        // The next request is incomplete, and the connection may stay like that forever.
        assert!(matches!(parser.parse(b"*1\r\n$"), Ok(Parsed::Incomplete { .. })));
        assert!(parser.memory_bytes() < 4_096, "{}", parser.memory_bytes());
    }
}

#[test]
fn keys_are_peeked_up_to_the_first_request_that_is_incomplete_or_unusual() {
    let two = "*2\r\n$3\r\nGET\r\n$1\r\na\r\n*3\r\n$3\r\nSET\r\n$1\r\nb\r\n$1\r\nv\r\n";
    let huge = "*2\r\n$9223372036854775807\r\n";
    for rest in [
        "",
        "GET c\r\n",
        "*1\r\n$4\r\nPING\r\n",
        "*2\r\n$3\r\nGET\r\n$1\r\nc",
        "*2\r\n$-1\r\n",
        huge,
    ] {
        let input = format!("{two}{rest}");
        let mut unseen = input.as_bytes();
        let keys: Vec<_> = std::iter::from_fn(|| tenure_resp::peek_key(&mut unseen)).collect();
        assert_eq!((keys, unseen), (vec![&b"a"[..], b"b"], rest.as_bytes()));
    }
}
