//! First bytes of a connection: as a ClientHello, and as a header of the PROXY protocol.
//! Checks that no byte is lost, that a server name doesn't depend on how the bytes are split, and that a header has only one form.

use std::sync::Arc;

use bytes::BufMut;
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, ClientConnection, RootCertStore};
use tenure_preface::{Balanced, Forwarded, ForwarderId, Header, Hello, HelloParser};
use tenure_types::{NodeId, StreamId};

use crate::{Target, pieces};

pub(crate) const TARGET: Target = Target {
    name: "preface",
    run,
    seeds,
    words: "\x16\x03\x01 \x16\x03\x03 \x14\x03\x03\0\x01\x01 \x15\x03\x03\0\x02 127.0.0.1 ::1 xn-- PROXY TCP4 TCP6 UNKNOWN \r\n",
};

fn run(input: &[u8]) -> bool {
    if let whole @ Balanced::Header { bytes, .. } = Balanced::parse(input) {
        assert_eq!(Balanced::parse(&input[..bytes]), whole);
    }
    if let Some(header) = input.first_chunk()
        && let Some(parsed) = Header::parse(header)
    {
        assert_eq!(parsed.encode(), *header);
        return true;
    }
    // Not the other way round: bytes behind a ClientHello may be an error if they arrive with it.
    let (whole, split) = (hello([input]), hello(pieces(input)));
    let Some(whole) = whole else { return false };
    assert_eq!(split.map(|hello| hello.server_name), Some(whole.server_name.clone()));
    let name = whole.server_name.unwrap_or_default();
    assert!(
        name.bytes()
            .all(|byte| byte.is_ascii_graphic() && !byte.is_ascii_uppercase())
    );
    whole.is_tls
}

/// Returns the first bytes of a client that sends these pieces, unless they are invalid or incomplete.
fn hello<'i>(pieces: impl IntoIterator<Item = &'i [u8]>) -> Option<Hello> {
    let (mut parser, mut sent) = (HelloParser::default(), Vec::new());
    for piece in pieces {
        let piece = &piece[..piece.len().min(parser.buffer().remaining_mut())];
        parser.buffer().put_slice(piece);
        sent.extend_from_slice(piece);
        if let Some(hello) = parser.parse().ok()? {
            assert_eq!(hello.bytes, sent);
            return Some(hello);
        }
    }
    None
}

fn seeds() -> Vec<Vec<u8>> {
    let forwarded = Forwarded::new(
        "192.0.2.7:50000".parse().unwrap(),
        "[2001:db8::1]:6379".parse().unwrap(),
    );
    let header = |forwarded| Header {
        node: NodeId::new(1),
        proof: [0; 32],
        forwarded,
        stream: StreamId::from_bits(1),
        forwarder: ForwarderId(1),
    };
    let mut seeds = vec![header(Some(forwarded)).encode(), header(None).encode()];
    for version in [&TLS12, &TLS13] {
        let builder = ClientConfig::builder_with_provider(Arc::new(tenure_identity::crypto_provider()));
        let builder = builder.with_protocol_versions(&[version]).unwrap();
        let mut config = builder
            .with_root_certificates(RootCertStore::empty())
            .with_no_client_auth();
        config.alpn_protocols = vec![b"h2".to_vec()];
        let name = "cache.tenant.example".try_into().unwrap();
        let (mut client, mut hello) = (ClientConnection::new(Arc::new(config), name).unwrap(), Vec::new());
        client.write_tls(&mut hello).unwrap();
        // The same message in records of 100 bytes.
        let record = |part: &[u8]| [&hello[..3], &[0, u8::try_from(part.len()).unwrap()], part].concat();
        seeds.push(hello[5..].chunks(100).flat_map(record).collect());
        seeds.push(hello);
    }
    seeds
}
