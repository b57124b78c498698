//! First bytes on a connection from a forwarding data node to a replica, in version 2 of the PROXY protocol
//! (<https://www.haproxy.org/download/3.0/doc/proxy-protocol.txt>). They name the client, the sender and the shard: the sender may have old
//! news, and the port may belong to another cluster by now. The sender signs them with a key that only it and the receiver know. Leaves to
//! the replica's listener the deadline, and the keys.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};

use ring::hmac;
use tenure_types::{NodeId, StreamId};

/// Start of every header.
const SIGNATURE: &[u8] = b"\r\n\r\n\0\r\nQUIT\n";

/// Version 2 with the command PROXY, TCP over IPv6, and the length of the rest. IPv4 addresses are mapped to IPv6, so that there is only one
/// form.
const PROXY: [u8; 4] = [0x21, 0x21, 0, 95];

/// The same with the command LOCAL, for a connection without a client. Its addresses are zeros.
const LOCAL: [u8; 4] = [0x20, 0x21, 0, 95];

/// Size of two addresses and two ports.
const ADDRESSES_BYTES: usize = 36;

/// Start of the last field: the first type for own purposes, and the length of three ids and the proof.
const IDS: [u8; 3] = [0xe0, 0, 56];

/// The same for a client of a reader URL. Version 0.1.0 doesn't know this type, and so never lets such a client write.
const READER_IDS: [u8; 3] = [0xe1, 0, 56];

/// The same for a client that only gets an error. Version 0.1.0 closes the connection.
const REFUSED_IDS: [u8; 3] = [0xe2, 0, 56];

/// The same for a client above the limit of connections.
const OVER_LIMIT_IDS: [u8; 3] = [0xe3, 0, 56];

/// Size of the proof.
const PROOF_BYTES: usize = 32;

/// Header of a connection from a forwarding node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Header {
    /// Addresses of the client. `None`: the connection carries the heartbeats of the sender.
    pub forwarded: Option<Forwarded>,
    /// Stream of the shard that the sender wants to reach.
    pub stream: StreamId,
    /// Process of the sender.
    pub forwarder: ForwarderId,
    /// Node of the sender.
    pub node: NodeId,
    /// HMAC-SHA256 of all bytes before it. Zeros if the sender has no key for the receiver.
    pub proof: [u8; PROOF_BYTES],
}

/// Key that two data nodes share.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct PeerKey(pub [u8; 32]);

impl std::fmt::Debug for PeerKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("PeerKey")
    }
}

/// Addresses of a forwarded client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Forwarded {
    /// Address of the client.
    pub client: SocketAddr,
    /// Stable address to which it connected.
    pub to: SocketAddr,
    /// Service that it is forwarded for.
    pub purpose: Purpose,
}

/// Service for which a client is forwarded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum Purpose {
    /// The client came by the URL, and needs the primary.
    Primary,
    /// The client came by the reader URL.
    Reader,
    /// No replica has taken the client in time. It gets the reason as an error, which the sender can't encrypt.
    Refusal,
    /// The tenant has too many connections at the sender. The client gets that as an error.
    OverLimit,
}

impl Forwarded {
    /// Returns the addresses of a client that needs the primary.
    pub const fn new(client: SocketAddr, to: SocketAddr) -> Self {
        Self {
            client,
            to,
            purpose: Purpose::Primary,
        }
    }
}

/// Random id of a forwarding process. Another one after each start, and never shown to clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub struct ForwarderId(pub u64);

impl Header {
    /// Length of every header.
    pub const BYTES: usize = SIGNATURE.len() + PROXY.len() + ADDRESSES_BYTES + IDS.len() + 24 + PROOF_BYTES;

    /// Returns a header that only names a stream, for a port that replicas share. Its sender is no forwarding node.
    pub const fn naming(stream: StreamId) -> Self {
        Self {
            forwarded: None,
            stream,
            forwarder: ForwarderId(0),
            node: NodeId::new(0),
            proof: [0; PROOF_BYTES],
        }
    }

    /// Returns the header with the proof of this key.
    #[must_use]
    pub fn signed(mut self, key: PeerKey) -> Self {
        let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key.0), &self.content());
        self.proof.copy_from_slice(tag.as_ref());
        self
    }

    /// Whether the sender has this key.
    pub fn is_signed_by(&self, key: PeerKey) -> bool {
        hmac::verify(&hmac::Key::new(hmac::HMAC_SHA256, &key.0), &self.content(), &self.proof).is_ok()
    }

    /// Returns the bytes of the header.
    pub fn encode(self) -> Vec<u8> {
        [&self.content()[..], &self.proof].concat()
    }

    /// Returns the bytes before the proof.
    fn content(&self) -> Vec<u8> {
        let (command, addresses) = match self.forwarded {
            Some(Forwarded { client, to, .. }) => {
                let ports = [client.port().to_be_bytes(), to.port().to_be_bytes()].concat();
                (PROXY, [&mapped(client), &mapped(to), &ports[..]].concat())
            }
            None => (LOCAL, vec![0; ADDRESSES_BYTES]),
        };
        let ids = [self.stream.to_bits(), self.forwarder.0, self.node.get()].map(u64::to_be_bytes);
        let kind = match self.forwarded.map(|forwarded| forwarded.purpose) {
            None | Some(Purpose::Primary) => IDS,
            Some(Purpose::Reader) => READER_IDS,
            Some(Purpose::Refusal) => REFUSED_IDS,
            Some(Purpose::OverLimit) => OVER_LIMIT_IDS,
        };
        [SIGNATURE, &command, &addresses, &kind, ids.as_flattened()].concat()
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
        let (kind, ids) = ids.split_first_chunk()?;
        let forwarded = match (*command, *kind) {
            (PROXY, _) => Some(Forwarded {
                client: address(0)?,
                to: address(1)?,
                purpose: match *kind {
                    IDS => Purpose::Primary,
                    READER_IDS => Purpose::Reader,
                    REFUSED_IDS => Purpose::Refusal,
                    OVER_LIMIT_IDS => Purpose::OverLimit,
                    _ => return None,
                },
            }),
            (LOCAL, IDS) if *addresses == [0; ADDRESSES_BYTES] => None,
            _ => return None,
        };
        let ids = ids.as_chunks().0;
        Some(Self {
            forwarded,
            stream: StreamId::from_bits(u64::from_be_bytes(*ids.first()?)),
            forwarder: ForwarderId(u64::from_be_bytes(*ids.get(1)?)),
            node: NodeId::new(u64::from_be_bytes(*ids.get(2)?)),
            proof: *bytes.last_chunk()?,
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

    fn header() -> Header {
        Header {
            forwarded: Some(Forwarded {
                client: "192.0.2.7:50000".parse().unwrap(),
                to: "[2001:db8::1]:6379".parse().unwrap(),
                purpose: Purpose::Primary,
            }),
            stream: StreamId::new(GroupId::new(2), 3),
            forwarder: ForwarderId(4),
            node: NodeId::new(5),
            proof: [b'p'; 32],
        }
    }

    #[test]
    fn a_header_has_the_format_of_the_proxy_protocol() {
        let mut header = header();
        let expected = b"\x0d\x0a\x0d\x0a\x00\x0d\x0a\x51\x55\x49\x54\x0a\x21\x21\x00\x5f\
            \0\0\0\0\0\0\0\0\0\0\xff\xff\xc0\x00\x02\x07\x20\x01\x0d\xb8\0\0\0\0\0\0\0\0\0\0\0\x01\xc3\x50\x18\xeb\
            \xe0\x00\x38\0\0\0\x02\0\0\0\x03\0\0\0\0\0\0\0\x04\0\0\0\0\0\0\0\x05pppppppppppppppppppppppppppppppp";
        assert_eq!(header.encode(), expected);
        assert_eq!(Header::parse(expected), Some(header));
        for (purpose, kind) in [
            (Purpose::Reader, 0xe1),
            (Purpose::Refusal, 0xe2),
            (Purpose::OverLimit, 0xe3),
        ] {
            header.forwarded.as_mut().unwrap().purpose = purpose;
            assert_eq!(header.encode()[52], kind);
            assert_eq!(Header::parse(&header.encode().try_into().unwrap()), Some(header));
        }
        header.forwarded = None;
        assert_eq!(header.encode()[12], 0x20, "the command LOCAL");
        assert_eq!(Header::parse(&header.encode().try_into().unwrap()), Some(header));
    }

    #[test]
    fn the_proof_covers_every_byte_of_a_header() {
        let key = PeerKey([1; 32]);
        let signed = header().signed(key);
        assert!(signed.is_signed_by(key) && !signed.is_signed_by(PeerKey([2; 32])));
        for at in 0..Header::BYTES {
            let mut bytes: [u8; Header::BYTES] = signed.encode().try_into().unwrap();
            bytes[at] ^= 1;
            assert!(
                Header::parse(&bytes).is_none_or(|changed| !changed.is_signed_by(key)),
                "byte {at}"
            );
        }
    }
}
