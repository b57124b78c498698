//! First bytes of a connection, which anybody can send: the ClientHello of TLS, and the header of the PROXY protocol.
//! Guarantees that no bytes cause a panic. Leaves sockets and deadlines to the data node, so that a fuzzer needs neither.

mod balanced;
mod forwarded;
mod hello;

pub use balanced::Balanced;
pub use forwarded::{Forwarded, ForwarderId, Header, PeerKey, Purpose};
pub use hello::{Hello, HelloParser, InvalidHello};
