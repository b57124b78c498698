//! Parsers: the processes that read the data of a tenant. That of a data node is the tenant's own process.
//! Guarantees that only `inside` reads RDB files, and that it needs nothing but one socket.

mod inside;
mod messages;
mod peer;

pub use self::inside::{Loaded, load_newest};
pub(crate) use self::messages::{Answer, Request};
pub use self::peer::ParserError;
pub(crate) use self::peer::{Patience, Peer};
