//! Addresses of a client whose connection a data node forwards: the first bytes on the connection to the replica, in version 2 of the PROXY
//! protocol (<https://www.haproxy.org/download/3.0/doc/proxy-protocol.txt>). They also name the shard, because the sender may have old news,
//! and the port may belong to another cluster by now. Leaves to the replica's listener the deadline, and whom to believe.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};

use tenure_types::StreamId;

/// Start of every header: the signature, version 2 with the command PROXY, TCP over IPv6, and the length of the rest. IPv4 addresses are
/// mapped to IPv6, so that there is only one form.
const PREFIX: [u8; 16] = *b"\r\n\r\n\0\r\nQUIT\n\x21\x21\0\x2f";

/// Start of the last field: the first type for own purposes, and the length of a stream id.
const STREAM: [u8; 3] = [0xe0, 0, 8];

/// Addresses of a forwarded client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Forwarded {
    /// Address of the client.
    pub client: SocketAddr,
    /// Stable address to which it connected.
    pub to: SocketAddr,
}

impl Forwarded {
    /// Length of every header.
    pub const HEADER_BYTES: usize = PREFIX.len() + 36 + STREAM.len() + 8;

    /// Returns the header that precedes the bytes of a client of this stream's shard.
    pub fn header(self, stream: StreamId) -> [u8; Self::HEADER_BYTES] {
        let mut header = [0; Self::HEADER_BYTES];
        let ports = [self.client.port().to_be_bytes(), self.to.port().to_be_bytes()].concat();
        let stream = stream.to_bits().to_be_bytes();
        let parts = [
            &PREFIX[..],
            &mapped(self.client),
            &mapped(self.to),
            &ports,
            &STREAM,
            &stream,
        ];
        for (place, byte) in header.iter_mut().zip(parts.into_iter().flatten()) {
            *place = *byte;
        }
        header
    }

    /// Returns the addresses and the stream in a header, or `None` if the bytes are no header of ours.
    pub fn parse(header: &[u8; Self::HEADER_BYTES]) -> Option<(Self, StreamId)> {
        let (ips, rest) = header.strip_prefix(&PREFIX)?.split_at(32);
        let (ports, stream) = rest.split_at(4);
        let stream = stream.strip_prefix(&STREAM)?.try_into().ok()?;
        let (ips, ports) = (ips.as_chunks::<16>().0, ports.as_chunks::<2>().0);
        let address = |at: usize| {
            let ip = IpAddr::from(*ips.get(at)?).to_canonical();
            Some(SocketAddr::new(ip, u16::from_be_bytes(*ports.get(at)?)))
        };
        let forwarded = Self {
            client: address(0)?,
            to: address(1)?,
        };
        Some((forwarded, StreamId::from_bits(u64::from_be_bytes(stream))))
    }
}

fn mapped(address: SocketAddr) -> [u8; 16] {
    let ip: Ipv6Addr = match address.ip() {
        IpAddr::V4(ip) => ip.to_ipv6_mapped(),
        IpAddr::V6(ip) => ip,
    };
    ip.octets()
}

#[cfg(test)]
mod tests {
    use tenure_types::GroupId;

    use super::*;

    #[test]
    fn a_header_has_the_format_of_the_proxy_protocol() {
        let forwarded = Forwarded {
            client: "192.0.2.7:50000".parse().unwrap(),
            to: "[2001:db8::1]:6379".parse().unwrap(),
        };
        let stream = StreamId::new(GroupId::new(2), 3);
        let header = forwarded.header(stream);
        let expected = b"\x0d\x0a\x0d\x0a\x00\x0d\x0a\x51\x55\x49\x54\x0a\x21\x21\x00\x2f\
            \0\0\0\0\0\0\0\0\0\0\xff\xff\xc0\x00\x02\x07\x20\x01\x0d\xb8\0\0\0\0\0\0\0\0\0\0\0\x01\xc3\x50\x18\xeb\
            \xe0\x00\x08\0\0\0\x02\0\0\0\x03";
        assert_eq!(header, *expected, "{}", header.escape_ascii());
        assert_eq!(Forwarded::parse(&header), Some((forwarded, stream)));
    }
}
