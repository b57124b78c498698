//! First bytes on a connection from a load balancer: a header in version 1 or 2 of the PROXY protocol, which names the client.
//! Leaves to the caller whom to believe.

use std::net::SocketAddr;

use ppp::{v1, v2};

/// Start of a connection from a load balancer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Balanced {
    /// The bytes may become a header.
    Incomplete,
    /// The bytes are not meant as a header.
    Absent,
    /// The bytes begin like a header, but are none, or a longer one than [`Balanced::BYTES_MAX`].
    Invalid,
    /// The connection begins with a header.
    Header {
        /// Its length.
        bytes: usize,
        /// Address of the client. `None` for a connection of the load balancer itself, such as a health check.
        client: Option<SocketAddr>,
    },
}

impl Balanced {
    /// Maximum length of a header. Those of cloud providers have some hundred bytes.
    pub const BYTES_MAX: usize = 2048;

    /// Parses the bytes that have arrived.
    pub fn parse(first: &[u8]) -> Self {
        let begins = |start: &[u8]| first.iter().zip(start).all(|(one, other)| one == other);
        let parsed = if begins(v2::PROTOCOL_PREFIX) {
            Self::binary(first)
        } else if begins(b"PROXY ") {
            Self::text(first)
        } else {
            Some(Self::Absent)
        };
        match parsed {
            Some(Self::Incomplete) if first.len() >= Self::BYTES_MAX => Self::Invalid,
            parsed => parsed.unwrap_or(Self::Invalid),
        }
    }

    fn binary(first: &[u8]) -> Option<Self> {
        let header = match v2::Header::try_from(first) {
            Err(v2::ParseError::Incomplete(..) | v2::ParseError::Partial(..)) => return Some(Self::Incomplete),
            parsed => parsed.ok()?,
        };
        let client = match header.addresses {
            v2::Addresses::IPv4(both) => Some((both.source_address, both.source_port).into()),
            v2::Addresses::IPv6(both) => Some((both.source_address, both.source_port).into()),
            v2::Addresses::Unix(_) | v2::Addresses::Unspecified => None,
        };
        let (bytes, client) = (header.len(), client.filter(|_| header.command == v2::Command::Proxy));
        Some(Self::Header { bytes, client })
    }

    fn text(first: &[u8]) -> Option<Self> {
        let Some(end) = first.iter().position(|byte| *byte == b'\n') else {
            return Some(Self::Incomplete);
        };
        // The library cuts the text at byte positions.
        let line = Some(&first[..=end]).filter(|line| line.is_ascii() && line.ends_with(b"\r\n"))?;
        let client = match v1::Header::try_from(line).ok()?.addresses {
            v1::Addresses::Tcp4(both) => Some((both.source_address, both.source_port).into()),
            v1::Addresses::Tcp6(both) => Some((both.source_address, both.source_port).into()),
            v1::Addresses::Unknown => None,
        };
        Some(Self::Header { bytes: end + 1, client })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BINARY: &[u8] = b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x10\xc0\0\x02\x07\x0a\0\0\x01\xc3\x50\x4e\x20\x04\0\x01x";

    #[test]
    fn a_header_of_either_version_names_the_client_once_it_is_complete() {
        for (header, client) in [
            (BINARY, Some("192.0.2.7:50000")),
            (
                b"PROXY TCP4 192.0.2.7 10.0.0.1 50000 20000\r\n",
                Some("192.0.2.7:50000"),
            ),
            (
                b"PROXY TCP6 2001:db8::7 ::1 50000 20000\r\n",
                Some("[2001:db8::7]:50000"),
            ),
            (b"PROXY UNKNOWN\r\n", None),
            (b"\r\n\r\n\0\r\nQUIT\n\x20\0\0\0", None),
        ] {
            let (bytes, client) = (header.len(), client.map(|client| client.parse().unwrap()));
            for arrived in 0..bytes {
                assert_eq!(
                    Balanced::parse(&header[..arrived]),
                    Balanced::Incomplete,
                    "{arrived} of {header:?}"
                );
            }
            let with_more = [header, b"\x16\x03\xff\r\n"].concat();
            assert_eq!(Balanced::parse(&with_more), Balanced::Header { bytes, client });
        }
    }

    #[test]
    fn requests_are_no_headers_and_broken_headers_are_no_requests() {
        for first in [&b"PING\r\n"[..], b"*1\r\n", b"\x16\x03\x01", b"\r\nPING"] {
            assert_eq!(Balanced::parse(first), Balanced::Absent);
        }
        let endless = [b"PROXY ", &[b'x'; Balanced::BYTES_MAX][..]].concat();
        let other_version = [&BINARY[..12], b"\x31", &BINARY[13..]].concat();
        for first in [
            &b"PROXY TCP4 a b 1 2\r\n"[..],
            "PROXY \rä\r\n".as_bytes(),
            &endless,
            &other_version,
        ] {
            assert_eq!(Balanced::parse(first), Balanced::Invalid);
        }
    }
}
