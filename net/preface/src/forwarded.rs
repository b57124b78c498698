//! First bytes on a connection from a forwarding data node to a replica, in version 2 of the PROXY protocol
//! (<https://www.haproxy.org/download/3.0/doc/proxy-protocol.txt>). They name the client, the sender and the shard: the sender may have old
//! news, and the port may belong to another cluster by now. Leaves to the replica's listener the deadline, and whom to believe.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};

use tenure_types::StreamId;

/// Start of every header.
const SIGNATURE: &[u8] = b"\r\n\r\n\0\r\nQUIT\n";

/// Version 2 with the command PROXY, TCP over IPv6, and the length of the rest. IPv4 addresses are mapped to IPv6, so that there is only one
/// form.
const PROXY: [u8; 4] = [0x21, 0x21, 0, 55];

/// The same with the command LOCAL, for a connection without a client. Its addresses are zeros.
const LOCAL: [u8; 4] = [0x20, 0x21, 0, 55];

/// Size of two addresses and two ports.
const ADDRESSES_BYTES: usize = 36;

/// Start of the last field: the first type for own purposes, and the length of the ids of stream and sender.
const IDS: [u8; 3] = [0xe0, 0, 16];

/// Header of a connection from a forwarding node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Header {
    /// Addresses of the client. `None`: the connection carries the heartbeats of the sender.
    pub forwarded: Option<Forwarded>,
    /// Stream of the shard that the sender wants to reach.
    pub stream: StreamId,
    /// Sender.
    pub forwarder: ForwarderId,
}

/// Addresses of a forwarded client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Forwarded {
    /// Address of the client.
    pub client: SocketAddr,
    /// Stable address to which it connected.
    pub to: SocketAddr,
}

/// Random id of a forwarding process. Another one after each start, and never shown to clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ForwarderId(pub u64);

impl Header {
    /// Length of every header.
    pub const BYTES: usize = SIGNATURE.len() + PROXY.len() + ADDRESSES_BYTES + IDS.len() + 16;

    /// Returns the bytes of the header.
    pub fn encode(self) -> Vec<u8> {
        let (command, addresses) = match self.forwarded {
            Some(Forwarded { client, to }) => {
                let ports = [client.port().to_be_bytes(), to.port().to_be_bytes()].concat();
                (PROXY, [&mapped(client), &mapped(to), &ports[..]].concat())
            }
            None => (LOCAL, vec![0; ADDRESSES_BYTES]),
        };
        let (stream, forwarder) = (self.stream.to_bits().to_be_bytes(), self.forwarder.0.to_be_bytes());
        [SIGNATURE, &command, &addresses, &IDS, &stream, &forwarder].concat()
    }

    /// Returns the header in these bytes, or `None` if they are no header of ours.
    pub fn parse(bytes: &[u8; Self::BYTES]) -> Option<Self> {
        let (command, rest) = bytes.strip_prefix(SIGNATURE)?.split_first_chunk()?;
        let (addresses, ids) = rest.split_first_chunk::<ADDRESSES_BYTES>()?;
        let (ips, ports) = addresses.split_at(32);
        let address = |at: usize| {
            let ip = IpAddr::from(*ips.as_chunks::<16>().0.get(at)?).to_canonical();
            Some(SocketAddr::new(ip, u16::from_be_bytes(*ports.as_chunks().0.get(at)?)))
        };
        let forwarded = match *command {
            PROXY => Some(Forwarded {
                client: address(0)?,
                to: address(1)?,
            }),
            LOCAL if *addresses == [0; ADDRESSES_BYTES] => None,
            _ => return None,
        };
        let ids = ids.strip_prefix(&IDS)?.as_chunks().0;
        Some(Self {
            forwarded,
            stream: StreamId::from_bits(u64::from_be_bytes(*ids.first()?)),
            forwarder: ForwarderId(u64::from_be_bytes(*ids.get(1)?)),
        })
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
        let mut header = Header {
            forwarded: Some(Forwarded {
                client: "192.0.2.7:50000".parse().unwrap(),
                to: "[2001:db8::1]:6379".parse().unwrap(),
            }),
            stream: StreamId::new(GroupId::new(2), 3),
            forwarder: ForwarderId(4),
        };
        let expected = b"\x0d\x0a\x0d\x0a\x00\x0d\x0a\x51\x55\x49\x54\x0a\x21\x21\x00\x37\
            \0\0\0\0\0\0\0\0\0\0\xff\xff\xc0\x00\x02\x07\x20\x01\x0d\xb8\0\0\0\0\0\0\0\0\0\0\0\x01\xc3\x50\x18\xeb\
            \xe0\x00\x10\0\0\0\x02\0\0\0\x03\0\0\0\0\0\0\0\x04";
        assert_eq!(header.encode(), expected);
        assert_eq!(Header::parse(expected), Some(header));
        header.forwarded = None;
        assert_eq!(header.encode()[12], 0x20, "the command LOCAL");
        assert_eq!(Header::parse(&header.encode().try_into().unwrap()), Some(header));
    }
}
