//! Requests in RESP, before and after a login, and replies.
//! Checks that the result doesn't depend on how the bytes are split, and that each request is the same after it is encoded again.

use bytes::BytesMut;
use tenure_resp::{Parsed, ReplyDecoder, ReplyLimits, RequestError, RequestParser, Version, encode_request};

use crate::{Target, pieces};

pub(crate) const TARGET: Target = Target {
    name: "resp",
    run,
    seeds,
    words: "\r\n *1\r\n *-1\r\n $0\r\n $-1\r\n %1\r\n =5\r\ntxt: \\x00 \\\" \\' 16384 1048576 9223372036854775807 POST Host:",
};

const BYTES_MAX: usize = 1 << 20;

/// Words of a request. One that is too large has none.
type Request = Vec<Vec<u8>>;

fn run(input: &[u8]) -> bool {
    for (is_logged_in, bytes_max) in [(false, BYTES_MAX), (true, BYTES_MAX), (true, 3)] {
        assert_eq!(
            parse([input], is_logged_in, bytes_max),
            parse(pieces(input), is_logged_in, bytes_max)
        );
    }
    for version in [Version::Resp2, Version::Resp3] {
        assert_eq!(decode([input], version), decode(pieces(input), version));
    }

    let (mut requests, error) = parse([input], true, BYTES_MAX);
    requests.retain(|request| !request.is_empty());
    let mut encoded = BytesMut::new();
    for request in &requests {
        encode_request(&request.iter().map(Vec::as_slice).collect::<Vec<_>>(), &mut encoded);
    }
    assert_eq!(parse([&*encoded], true, BYTES_MAX).0, requests);
    error.is_none() && !requests.is_empty()
}

/// Returns the requests in bytes that arrive in these pieces, up to the first error.
fn parse<'i>(
    pieces: impl IntoIterator<Item = &'i [u8]>,
    is_logged_in: bool,
    bytes_max: usize,
) -> (Vec<Request>, Option<RequestError>) {
    let mut parser = RequestParser::new(bytes_max);
    parser.set_authenticated(is_logged_in);
    let (mut requests, mut arrived, mut start, mut promised) = (Vec::new(), Vec::new(), 0, 0);
    for piece in pieces {
        arrived.extend_from_slice(piece);
        loop {
            let buffer = &arrived[start..];
            match parser.parse(buffer) {
                Ok(Parsed::Request { consumed }) => {
                    let source = parser.source(buffer);
                    requests.push(
                        parser
                            .parts()
                            .iter()
                            .map(|part| source[part.clone()].to_vec())
                            .collect(),
                    );
                    start += consumed;
                    assert!(start >= promised, "fewer bytes were missing than the parser has said");
                }
                Ok(Parsed::TooLarge { consumed, .. }) => {
                    requests.push(Vec::new());
                    start += consumed;
                }
                Ok(Parsed::Empty { consumed }) => start += consumed,
                Ok(Parsed::Incomplete { missing }) => {
                    assert!(missing > 0);
                    promised = arrived.len() + missing;
                    break;
                }
                Err(error) => return (requests, Some(error)),
            }
        }
        assert!(parser.memory_bytes() <= 64 + 32 * arrived.len());
    }
    (requests, None)
}

/// Returns the first reply in bytes that arrive in these pieces. As text, because NaN differs from itself.
fn decode<'i>(pieces: impl IntoIterator<Item = &'i [u8]>, version: Version) -> String {
    let (bytes, elements, depth) = (1 << 10, 100, 8);
    let mut decoder = ReplyDecoder::new(version, ReplyLimits { bytes, elements, depth });
    let reply = pieces.into_iter().find_map(|piece| {
        decoder.input().extend_from_slice(piece);
        decoder.decode().transpose()
    });
    format!("{reply:?}")
}

fn seeds() -> Vec<Vec<u8>> {
    // Longer than a line may be before a login.
    let long = format!("*1\r\n$4200\r\n{}\r\n", "1".repeat(4200));
    let seeds = [
        "*2\r\n$3\r\nGET\r\n$1\r\nk\r\n*0\r\n*-1\r\nPING\r\n",
        "SET 'it\\'s' \"\\x41\\n b\"\r\n\r\nPING\n",
        &long,
    ];
    seeds.map(Vec::from).into()
}
